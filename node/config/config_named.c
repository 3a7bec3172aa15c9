/* uri = NAME@PEER: a member of the relay in another [peer] section. A saved remote called PEER takes precedence. */
#include <stdio.h>

#include "node/config/config_internal.h"
#include "node/config/config_relays.h"
#include "node/sys/named_uri.h"
#include "node/sys/uri_remotes.h"

static tf_slice member_of(const char *text)
{
    return tf_slice_of(text, strcspn(text, "@"));
}

bool tf_config_may_name_section(const char *uri)
{
    const char *at = strchr(uri, '@');
    if (at == NULL || !tf_peer_name_is_valid(member_of(uri))) {
        return false;
    }
    const bool is_name = tf_peer_name_is_valid(tf_slice_of(at + 1, strcspn(at + 1, "?")));
    return is_name && !tf_remotes_has(at + 1) && !tf_remotes_means_local(at + 1);
}

/* A later section's ticket has not been turned into a URI yet. */
static tf_err format_relay(const tf_config_peer *relay, char out[TF_URI_TEXT_MAX], char why[TF_WHY_MAX])
{
    if (relay->has_ticket && !relay->has_uri) {
        return tf_relay_list_uri(&relay->ticket.relays, relay->options, out, why);
    }
    tf_target uri = relay->uri;
    tf_target_prefer_address(&uri);
    if (!relay->has_uri || uri.via_count > 0) {
        return tf_why(why, "[peer \"%s\"] needs a ticket, or a uri with the relay's address", relay->name);
    }
    (void)tf_target_format_secret(&uri, out);
    return TF_OK;
}

tf_err tf_config_resolve_named_uri(const tf_config *config, const tf_config_peer *peer, tf_target *out,
                                   char why[TF_WHY_MAX])
{
    const tf_slice member = member_of(peer->named_uri);
    const char *section = peer->named_uri + member.len + 1;
    const size_t len = strcspn(section, "?");
    const tf_config_peer *relay = tf_config_peer_named(config, tf_slice_of(section, len));
    if (relay == NULL) {
        return tf_why(why,
                      "unknown remote \"%.*s\": expected the name of a [peer] section, or one from 'twofold remote ls'",
                      (int)len, section);
    }
    char text[TF_URI_TEXT_MAX];
    tf_err err = format_relay(relay, text, why);
    if (err == TF_OK && section[len] == '?') {
        err = tf_remotes_override(text, section + len + 1, why);
    }
    if (err == TF_OK) {
        err = tf_target_parse_literal(out, text, why);
    }
    if (err == TF_OK) {
        tf_target_to_member(out, member);
    }
    return err;
}

void tf_config_update_named_uris(tf_config *config)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        tf_config_peer *peer = &config->peers[i];
        tf_target uri;
        if (peer->named_uri[0] == '\0' || tf_config_resolve_named_uri(config, peer, &uri, NULL) != TF_OK) {
            continue;
        }
        if (tf_target_member_name(&peer->uri) == NULL) {
            tf_target_pin_member(&uri, &peer->key);
        }
        peer->uri = uri;
        peer->key = uri.node;
    }
}
