/* Lists enrolled peers and open invitations. Only their sort keys are copied at once; each record is looked up and
 * written when the client has room for it, and is left out if it has gone by then. */
#include <stdlib.h>

#include "node/relay/enrollment/internal.h"

typedef struct entry {
    char name[TF_PEER_NAME_MAX + 1];
    uint64_t invitation;
    int64_t created_ms;
} entry;

typedef struct listing {
    const tf_registrar *registrar;
    bool has_peers;
    size_t next;
    size_t count;
    entry entries[];
} listing;

static int compare_entries(const void *left, const void *right)
{
    const entry *a = left;
    const entry *b = right;
    int order = (a->created_ms > b->created_ms) - (a->created_ms < b->created_ms);
    return order != 0 ? order : strverscmp(a->name, b->name);
}

/* Consumes the value. Returns `result`, or TF_ERR_NOMEM. */
static tf_err put_line(struct evbuffer *out, json_t *value, tf_err result)
{
    char *text = json_dumps(value, JSON_COMPACT);
    bool ok = text != NULL && evbuffer_add_printf(out, "%s\n", text) > 0;
    json_decref(value);
    free(text);
    return ok ? result : TF_ERR_NOMEM;
}

static tf_err step(void *state, struct evbuffer *out)
{
    listing *l = state;
    const tf_registry_node *registry = l->registrar->registry;
    const tf_rows *rows = tf_registry_node_rows(registry);
    while (l->next < l->count) {
        const entry *at = &l->entries[l->next++];
        tf_registry_peer peer;
        tf_registry_invitation invitation;
        if (l->has_peers && tf_registry_find_name(rows, tf_slice_str(at->name), &peer)) {
            return put_line(out, tf_registrar_peer_json(l->registrar, peer), TF_ERR_AGAIN);
        }
        if (!l->has_peers && tf_registry_find_invitation(rows, at->invitation, &invitation)) {
            return put_line(out, tf_registrar_invitation_json(&invitation), TF_ERR_AGAIN);
        }
    }
    const char *problem = tf_registry_node_problem(registry);
    json_t *warning = problem != NULL ? json_sprintf("the list may be out of date: %s", problem) : NULL;
    return put_line(out, json_pack("{si sb s[o*]}", "v", 1, "ok", true, "warnings", warning), TF_OK);
}

static listing *listing_new(const tf_registrar *r, size_t room, bool has_peers)
{
    listing *l = calloc(1, sizeof(*l) + room * sizeof(entry));
    if (l != NULL) {
        l->registrar = r;
        l->has_peers = has_peers;
    }
    return l;
}

static tf_http_reply reply_of(listing *l)
{
    if (l != NULL) {
        qsort(l->entries, l->count, sizeof(entry), compare_entries);
    }
    return (tf_http_reply){"200 OK", "Content-Type: application/x-ndjson\r\n", NULL, {step, free, l}};
}

tf_http_reply tf_registrar_list_peers(void *front, const tf_http_request *request)
{
    (void)request;
    const tf_registrar *r = front;
    if (!tf_registry_node_is_loaded(r->registry)) {
        return tf_registrar_unavailable(r);
    }
    const tf_rows *rows = tf_registry_node_rows(r->registry);
    size_t room = tf_registry_peer_count(rows);
    listing *l = listing_new(r, room, true);
    tf_registry_peer peer;
    for (const tf_row *at = NULL; l != NULL && l->count < room && tf_registry_next_peer(rows, &at, &peer);) {
        memcpy(l->entries[l->count++].name, peer.name, sizeof(peer.name));
    }
    return reply_of(l);
}

tf_http_reply tf_registrar_list_invitations(void *front, const tf_http_request *request)
{
    (void)request;
    const tf_registrar *r = front;
    if (!tf_registry_node_is_loaded(r->registry)) {
        return tf_registrar_unavailable(r);
    }
    const tf_rows *rows = tf_registry_node_rows(r->registry);
    int64_t now_ms = tf_registry_node_now_ms(r->registry);
    tf_registry_invitation invitation;
    size_t room = 0;
    for (const tf_row *at = NULL; tf_registry_next_invitation(rows, now_ms, &at, &invitation);) {
        room++;
    }
    listing *l = listing_new(r, room, false);
    for (const tf_row *at = NULL; l != NULL && tf_registry_next_invitation(rows, now_ms, &at, &invitation);) {
        l->entries[l->count++] = (entry){.invitation = invitation.id, .created_ms = invitation.created_ms};
    }
    return reply_of(l);
}
