/* The front end that decides when a relay with a fallback tries something else: a start in place of the lifeline,
 * or the URIs that last connected in place of changed ones, and back. It also reports the fallback's state. */
#ifndef TF_NODE_RELAY_RETRIES_H
#define TF_NODE_RELAY_RETRIES_H

#include "node/front/front.h"

extern const tf_front_kind tf_retries_front;

/* True if this peer of `config`, which need not be in force yet, is to be dialled at *kept instead of its own URI. */
bool tf_retries_use_kept_uri(const tf_front_host *host, const tf_config *config, const tf_config_peer *peer,
                             tf_target *kept);
/* Call it when a peer may have connected. */
void tf_retries_review(const tf_front_host *host);

#endif
