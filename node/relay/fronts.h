/* The relay's table of front ends. */
#ifndef TF_NODE_RELAY_FRONTS_H
#define TF_NODE_RELAY_FRONTS_H

#include "node/front/front.h"

/* These call the function of the same name in each front end. */
void tf_fronts_check(const tf_config *config, tf_findings *findings);
TF_MUST_CHECK tf_err tf_fronts_start(tf_front_host *host, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_fronts_prepare(const tf_front_host *host, const tf_config *config, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_fronts_reload(const tf_front_host *host, bool is_accepted);
void tf_fronts_drain(const tf_front_host *host);
bool tf_fronts_are_drained(const tf_front_host *host);
void tf_fronts_free(tf_front_host *host);

#endif
