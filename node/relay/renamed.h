/* Notices that a node has another name than when it enrolled, which suggests a copied data directory. */
#ifndef TF_NODE_RELAY_RENAMED_H
#define TF_NODE_RELAY_RENAMED_H

#include "node/front/front.h"

/* Sets config->renamed and config->pauses_pulls from the names in the data directory. Call it before the configuration applies. */
void tf_renamed_detect(tf_config *config, const char *data, const tf_node_id *self);
/* Saves the node's name for each new enrollment. Logs a change of name, and reports it to the relays. */
void tf_renamed_review(const tf_front_host *host);

#endif
