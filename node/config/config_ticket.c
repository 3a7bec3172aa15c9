/* Peers that are described by a ticket, and this node's name towards them. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "node/config/config_internal.h"
#include "node/sys/target.h"

#define FLAG_SECTION "relay"

static tf_err read_ticket_file(tf_ticket *out, tf_slice value, char why[TF_WHY_MAX])
{
    char path[TF_CONFIG_PATH_MAX];
    char text[2 * TF_TICKET_TEXT_MAX];
    (void)snprintf(path, sizeof(path), "%.*s", (int)value.len, (const char *)value.data);
    if (tf_ticket_is_meant(path)) {
        return tf_why(why, "expected the path of a file; use ticket = for the ticket itself");
    }
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    const ssize_t len = fd < 0 ? -1 : read(fd, text, sizeof(text));
    tf_err err = len < 0 ? tf_why(why, "cannot read %s: %s", tf_quote(value).text, strerror(errno))
                         : tf_ticket_parse(out, tf_slice_of(text, (size_t)len), why);
    if (fd >= 0) {
        (void)close(fd);
    }
    tf_wipe(text, sizeof(text));
    return err;
}

tf_err tf_config_set_ticket_key(tf_config_peer *peer, config_type type, tf_slice value, char why[TF_WHY_MAX])
{
    if (type == CONFIG_TYPE_URI_OPTIONS) {
        (void)snprintf(peer->options, sizeof(peer->options), "%.*s", (int)value.len, (const char *)value.data);
        return value.len < sizeof(peer->options) ? TF_OK : tf_why(why, "longer than %u bytes", TF_URI_TEXT_MAX - 1);
    }
    if (peer->has_ticket) {
        return tf_why(why, "set either ticket or ticket_file");
    }
    peer->has_ticket = true;
    return type == CONFIG_TYPE_TICKET ? tf_ticket_parse(&peer->ticket, value, why)
                                      : read_ticket_file(&peer->ticket, value, why);
}

tf_err tf_config_set_relays(tf_config_peer *peer, const tf_relay_list *relays, char why[TF_WHY_MAX])
{
    char text[TF_URI_TEXT_MAX];
    tf_err err = tf_relay_list_uri(relays, peer->options, text, why);
    err = err != TF_OK ? err : tf_target_parse_literal(&peer->uri, text, why);
    if (err == TF_OK) {
        peer->key = peer->uri.node;
        peer->has_uri = true;
        peer->standby |= peer->uri.standby;
    }
    return err;
}

bool tf_config_check_ticket(config_parser *p, size_t at)
{
    static const tf_node_id none;
    tf_config_peer *peer = &p->config->peers[at];
    const unsigned line = p->peer_lines[at].head;
    char why[TF_WHY_MAX];
    if (!peer->has_ticket) {
        if (peer->options[0] != '\0') {
            tf_config_complain(p, line, "peer \"%s\": options needs a ticket; a uri takes options after ?", peer->name);
        }
        return peer->options[0] == '\0';
    }
    if (peer->has_uri || !tf_node_id_eq(&peer->key, &none)) {
        tf_config_complain(p, line, "peer \"%s\": the ticket names the relay, so remove key and uri", peer->name);
        return false;
    }
    if (tf_config_set_relays(peer, &peer->ticket.relays, why) != TF_OK) {
        tf_config_complain(p, line, "peer \"%s\": options: %s", peer->name, why);
        return false;
    }
    const char *warning = tf_target_link_warning(&peer->uri);
    if (warning != NULL) {
        tf_config_warn(p, line, "options: %s", warning);
    }
    return true;
}

void tf_config_add_enrolling_peer(config_parser *p)
{
    tf_config *config = p->config;
    for (size_t i = 0; i < config->peer_count; i++) {
        if (strcmp(config->peers[i].name, FLAG_SECTION) == 0 ||
            tf_relay_list_has(&p->enroll->relays, &config->peers[i].key)) {
            tf_config_complain(p, p->peer_lines[i].head,
                               "peer \"%s\" conflicts with --enroll, which adds [peer \"" FLAG_SECTION
                               "\"] for the ticket's relay; put the ticket into a section instead",
                               config->peers[i].name);
            return;
        }
    }
    (void)snprintf(p->head, sizeof(p->head), "peer \"" FLAG_SECTION "\"");
    p->line = 0;
    tf_config_begin_section(p);
    if (p->in_section) {
        tf_config_peer *peer = &config->peers[config->peer_count - 1];
        peer->ticket = *p->enroll;
        peer->has_ticket = peer->join = peer->from_flag = true;
    }
}

bool tf_config_joins(const tf_config *config)
{
    for (size_t i = 0; i < config->peer_count; i++) {
        if (config->peers[i].join) {
            return true;
        }
    }
    return false;
}

bool tf_config_continues_on_damage(const tf_config *config)
{
    return config->store.has_on_damage ? config->store.continues_on_damage : tf_config_joins(config);
}

bool tf_config_is_isolated(const tf_config *config)
{
    return config->on_rename == TF_ON_RENAME_STOP && config->renamed[0] != '\0';
}

bool tf_config_own_name(const tf_config *config, const tf_config_peer *peer, char out[TF_PEER_NAME_MAX + 1])
{
    const char *name = config->name;
    if (peer != NULL && (peer->enrolled_name[0] != '\0' || peer->ticket.name[0] != '\0')) {
        name = peer->enrolled_name[0] != '\0' ? peer->enrolled_name : peer->ticket.name;
    }
    memcpy(out, name, TF_PEER_NAME_MAX + 1);
    return out[0] != '\0' || tf_host_peer_name(out);
}
