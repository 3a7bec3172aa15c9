/* What an operator sees of enrollment: records and errors as JSON, metrics, and its part of the status document. */
#include <inttypes.h>
#include <stdarg.h>

#include "handshake/node_id.h"
#include "node/fleet/presence_node.h"
#include "node/relay/enrollment/internal.h"
#include "node/runtime/inspect.h"

static json_t *id_json(const tf_node_id *key)
{
    char text[TF_NODE_ID_TEXT_LEN + 1];
    tf_node_id_format(key, text);
    return json_string(text);
}

static json_t *groups_json(const tf_registry_groups *groups)
{
    json_t *list = json_array();
    for (size_t i = 0; i < groups->count; i++) {
        if (json_array_append_new(list, json_string(groups->names[i])) != 0) {
            json_decref(list);
            return NULL;
        }
    }
    return list;
}

static bool is_connected(const tf_node *node, const tf_node_id *key)
{
    const tf_connection *c = tf_connection_next_of(node, key, NULL);
    while (c != NULL && tf_connection_inspect(c).live == 0) {
        c = tf_connection_next_of(node, key, c);
    }
    return c != NULL;
}

json_t *tf_registrar_peer_json(const tf_registrar *r, tf_registry_peer peer)
{
    char invitation[TF_INVITATION_ID_TEXT_MAX];
    tf_presence_holder elsewhere;
    bool connected =
        is_connected(r->host->node, &peer.key) || tf_presence_node_holder(r->host->presence, &peer.key, &elsewhere);
    tf_registry_node_freshen(r->registry, &peer);
    for (char *c = peer.software; *c != '\0'; c++) { /* the peer chose it */
        *c = (char)(*c >= ' ' && *c <= '~' ? *c : '?');
    }
    tf_key_changes changes;
    tf_admitter_key_changes(r->admitter, &changes);
    json_t *needs_key =
        changes.count > 0 ? json_boolean(tf_admitter_needs_previous_key(r->admitter, &changes, &peer.key)) : NULL;
    return json_pack("{si ss so so ss sb sI sI ss so*}", "v", 1, "name", peer.name, "id", id_json(&peer.key), "groups",
                     groups_json(&peer.groups), "software", peer.software, "connected", connected, "enrolled_ms",
                     (json_int_t)peer.enrolled_ms, "last_seen_ms",
                     (json_int_t)(connected ? tf_registry_node_now_ms(r->registry) : peer.seen_ms), "invitation",
                     tf_invitation_id_text(peer.invitation, invitation), "needs_previous_key", needs_key);
}

json_t *tf_registrar_invitation_json(const tf_registry_invitation *invitation)
{
    char id[TF_INVITATION_ID_TEXT_MAX];
    return json_pack("{si ss ss? so sI sI sb sI so}", "v", 1, "id", tf_invitation_id_text(invitation->id, id), "name",
                     invitation->name[0] != '\0' ? invitation->name : NULL, "groups", groups_json(&invitation->groups),
                     "uses", (json_int_t)invitation->uses, "used", (json_int_t)invitation->used, "replace",
                     invitation->replaces, "created_ms", (json_int_t)invitation->created_ms, "expires_ms",
                     invitation->expires_ms == INT64_MAX ? json_null() : json_integer(invitation->expires_ms));
}

tf_http_reply tf_registrar_error(const char *status, const char *code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    json_t *message = json_vsprintf(format, arguments);
    va_end(arguments);
    return tf_front_json_reply(status,
                               json_pack("{si sb ss so*}", "v", 1, "ok", false, "error", code, "message", message));
}

tf_http_reply tf_registrar_unavailable(const tf_registrar *r)
{
    const char *problem = tf_registry_node_problem(r->registry);
    return tf_registrar_error("503 Service Unavailable", tf_registry_outcome_code(TF_REGISTRY_UNAVAILABLE), "%s%s%s%s",
                              tf_registry_outcome_text(TF_REGISTRY_UNAVAILABLE), problem != NULL ? " (" : "",
                              problem != NULL ? problem : "", problem != NULL ? ")" : "");
}

json_t *tf_registrar_status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match;
    (void)limit;
    const tf_registrar *r = front;
    if (!tf_admitter_is_in_use(r->admitter)) {
        return json_null();
    }
    const tf_rows *rows = tf_registry_node_rows(r->registry);
    tf_registry_invitation invitation;
    json_int_t invitations = 0;
    int64_t now_ms = tf_registry_node_now_ms(r->registry);
    for (const tf_row *at = NULL; tf_registry_next_invitation(rows, now_ms, &at, &invitation);) {
        invitations++;
    }
    tf_relay_list relays;
    tf_admitter_relays(r->admitter, tf_registrar_address(r), &relays);
    json_t *list = json_array();
    for (const tf_uri_via *relay = relays.items; relay < relays.items + relays.count; relay++) {
        char address[TF_ENDPOINT_TEXT_MAX];
        (void)json_array_append_new(list, json_pack("{so ss}", "id", id_json(&relay->node), "address",
                                                    tf_endpoint_format(&relay->address, address)));
    }
    json_t *results = json_object();
    for (size_t i = 0; i < TF_REGISTRY_OUTCOME_COUNT; i++) {
        const uint64_t count = tf_admitter_results(r->admitter, (tf_registry_outcome)i);
        if (count > 0) {
            (void)json_object_set_new(results, tf_registry_outcome_code((tf_registry_outcome)i),
                                      json_integer((json_int_t)count));
        }
    }
    return json_pack("{sI sI ss* so so}", "peers", (json_int_t)tf_registry_peer_count(rows), "invitations", invitations,
                     "problem", tf_admitter_problem(r->admitter), "relays", list, "requests", results);
}

bool tf_registrar_metrics(const void *front, struct evbuffer *out)
{
    const tf_registrar *r = front;
    bool on = r != NULL && tf_admitter_is_in_use(r->admitter);
    bool ok = tf_metrics_head(out, "twofold_enrollment_requests_total", "Answered requests to enroll.");
    for (size_t i = 0; ok && on && i < TF_REGISTRY_OUTCOME_COUNT; i++) {
        ok = evbuffer_add_printf(out, "twofold_enrollment_requests_total{result=\"%s\"} %" PRIu64 "\n",
                                 tf_registry_outcome_code((tf_registry_outcome)i),
                                 tf_admitter_results(r->admitter, (tf_registry_outcome)i)) > 0;
    }
    return ok;
}
