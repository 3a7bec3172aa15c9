/* The relays that a configuration names: the several keys of a peer with or=, and PEER in group:GROUP@PEER. */
#ifndef TF_NODE_CONFIG_CONFIG_RELAYS_H
#define TF_NODE_CONFIG_CONFIG_RELAYS_H

#include "node/config/config.h"
#include "node/sys/relays.h"

/* The peer's key, or with or= the keys of all its relays. Returns their number. */
size_t tf_config_peer_keys(const tf_config_peer *peer, tf_node_id out[TF_URI_RELAYS_MAX]);
bool tf_config_peers_share_key(const tf_config_peer *a, const tf_config_peer *b);
/* The number of keys of the peers in a list. */
size_t tf_config_count_keys(const tf_config *config, const tf_config_access *access);

/* After tf_config_set_relays: each uri = NAME@PEER takes the new relays of PEER. */
void tf_config_update_named_uris(tf_config *config);

/* Checks that PEER in each group:GROUP@PEER is a joined relay. Call it after the flags have been applied, or else with
 * may_enroll, which accepts the peer that --enroll adds. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_config_check_groups(const tf_config *config, bool may_enroll, char why[TF_WHY_MAX]);

#endif
