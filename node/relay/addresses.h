/* The listen addresses that this machine does not have. Their sockets are open, and serve them once they appear.
 * This front end reports them, and refuses those that are probably mistyped. */
#ifndef TF_NODE_RELAY_ADDRESSES_H
#define TF_NODE_RELAY_ADDRESSES_H

#include "node/front/front.h"

extern const tf_front_kind tf_addresses_front;

/* True if the machine has one of the configured [listen] addresses. */
bool tf_addresses_can_serve_peers(const tf_config *config, const tf_config_flags *flags);
/* TF_ERR_IO: a missing address of `config` takes the place of one that `earlier` has. */
TF_MUST_CHECK tf_err tf_addresses_check_replaced(const tf_config *config, const tf_config *earlier,
                                                 const tf_config_flags *flags, char why[TF_WHY_MAX]);

#endif
