#include "node/config/config_relays.h"

#define ENROLLED_PEER "relay"

size_t tf_config_peer_keys(const tf_config_peer *peer, tf_node_id out[TF_URI_RELAYS_MAX])
{
    out[0] = peer->key;
    return peer->has_uri && peer->uri.alternative_count > 0 ? tf_target_relay_ids(&peer->uri, out) : 1;
}

bool tf_config_peers_share_key(const tf_config_peer *a, const tf_config_peer *b)
{
    return tf_node_id_eq(&a->key, &b->key) || (a->has_uri && tf_target_has_relay(&a->uri, &b->key)) ||
           (b->has_uri && tf_target_has_relay(&b->uri, &a->key)) ||
           (a->has_uri && b->has_uri && tf_targets_share_relay(&a->uri, &b->uri));
}

size_t tf_config_count_keys(const tf_config *config, const tf_config_access *access)
{
    tf_node_id keys[TF_URI_RELAYS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < access->count; i++) {
        count += tf_config_peer_keys(&config->peers[access->peers[i]], keys);
    }
    return count;
}

static tf_err check_list(const tf_config *config, const tf_config_access *access, bool may_enroll, char why[TF_WHY_MAX])
{
    for (size_t i = 0; i < access->groups.count; i++) {
        const char *entry = access->groups.items[i];
        const char *at = strchr(entry, '@');
        const tf_config_peer *peer = at != NULL ? tf_config_peer_named(config, tf_slice_str(at + 1)) : NULL;
        bool is_enrolled = at != NULL && strcmp(at + 1, ENROLLED_PEER) == 0;
        if (at != NULL && peer == NULL && !(is_enrolled && may_enroll)) {
            return tf_why(why, "group %s: there is no [peer %s]%s", tf_quote(tf_slice_str(entry)).text,
                          tf_quote(tf_slice_str(at + 1)).text, is_enrolled ? " and no --enroll" : "");
        }
        if (peer != NULL && !peer->join) {
            return tf_why(why, "group %s: only a joined relay names callers; set join = yes in [peer %s]",
                          tf_quote(tf_slice_str(entry)).text, tf_quote(tf_slice_str(at + 1)).text);
        }
    }
    return TF_OK;
}

tf_err tf_config_check_groups(const tf_config *config, bool may_enroll, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < config->channel_count; i++) {
        const tf_config_channel *channel = &config->channels[i];
        err = check_list(config, &channel->read, may_enroll, why);
        err = err != TF_OK ? err : check_list(config, &channel->write, may_enroll, why);
        err = err != TF_OK ? err : check_list(config, &channel->manage, may_enroll, why);
    }
    for (size_t i = 0; err == TF_OK && i < config->service_count; i++) {
        err = check_list(config, &config->services[i].allow, may_enroll, why);
    }
    return err;
}
