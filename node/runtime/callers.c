#include "node/runtime/callers.h"

#include <stdio.h>

#include "node/runtime/connection.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/peer_internal.h"

#define REVIEW_EVERY (500 * TF_MS)
#define UNUSED_FOR (2 * TF_HANDSHAKE_LIMIT) /* a caller may take this long from its circuit to its session */
#define NO_LONGER_LISTED "it is no longer on the list of the group"

struct tf_callers {
    tf_node *node;
    tf_list all;
    tf_timer review; /* runs while there are callers */
    tf_listing_test *test;
    void *test_ctx;
};

typedef struct caller {
    tf_list_node in_all;
    tf_callers *callers;
    tf_caller_record record; /* only the groups that an access list has */
    tf_node_id relay;        /* under which the node knows it; follows the joined peer to another relay */
    tf_pipe *watch;          /* NULL: the relay is not being asked */
    bool is_confirmed;       /* on that pipe */
    tf_time named_at;
    tf_time confirmed_at; /* the relay could last have reported a change */
} caller;

static caller *next_caller(const tf_callers *callers, const caller *after)
{
    tf_list_node *at = after != NULL ? after->in_all.next : callers->all.head.next;
    return at == &callers->all.head ? NULL : TF_CONTAINER(at, caller, in_all);
}

static caller *find_caller(const tf_callers *callers, const tf_node_id *id, const tf_peer *relay)
{
    caller *c = next_caller(callers, NULL);
    while (c != NULL && !(tf_node_id_eq(&c->record.id, id) && tf_peer_find(callers->node, &c->relay) == relay)) {
        c = next_caller(callers, c);
    }
    return c;
}

static void stop_watch(caller *c)
{
    tf_pipe_free(c->watch);
    c->watch = NULL;
    c->is_confirmed = false;
}

static void free_caller(caller *c)
{
    stop_watch(c);
    tf_list_remove(&c->in_all);
    tf_free(c->callers->node->mem, c, sizeof(*c));
}

/* reason: NULL if it has no session. */
static void remove_caller(caller *c, const char *reason)
{
    tf_node *node = c->callers->node;
    const tf_node_id id = c->record.id;
    const tf_node_id relay = c->relay;
    if (reason != NULL) {
        TF_LOG_ABOUT(node, &id, TF_LOG_INFO, "caller_withdrawn", tf_log_str("reason", reason));
    }
    free_caller(c);
    tf_node_withdraw_caller(node, &relay, &id, reason);
}

/* -- the relay's confirmation -------------------------------------------------------------------------------------- */

static void on_watch(void *user, tf_pipe *pipe)
{
    caller *c = user;
    const tf_pipe_info info = tf_pipe_get_info(pipe);
    c->is_confirmed = c->is_confirmed || tf_pipe_peek(pipe).len > 0;
    tf_pipe_consume(pipe, SIZE_MAX);
    if (info.state == TF_PIPE_FAILED && tf_slice_eq(info.code, tf_slice_str(TF_CIRCUIT_WITHDRAWN))) {
        remove_caller(c, "the relay has removed it, or its name or group");
    } else if (info.state == TF_PIPE_FAILED || info.input_ended) {
        stop_watch(c);
    }
}

static void start_watch(caller *c, const tf_peer *relay)
{
    if (c->watch != NULL || !tf_peer_is_online(relay) || (relay->connection->agreed.features & TF_FEATURE_NAMES) == 0) {
        return;
    }
    c->watch = tf_mesh_ask(relay->connection, &(tf_circuit_name){.service = TF_SERVICE_WATCH},
                           &(tf_pipe_handler){on_watch, c});
    if (c->watch != NULL && !tf_circuit_put_caller(c->watch, &c->record)) {
        stop_watch(c);
    }
}

/* The new entry is added first, so that the caller's sessions continue. */
static tf_err register_caller(caller *c, const tf_node_id *relay, const tf_caller_record *record)
{
    tf_node *node = c->callers->node;
    const tf_known_key key = {record->id, TF_KNOWN_CALLER, record->name, record->groups, *relay};
    tf_err err = tf_node_add_key(node, &key);
    if (err != TF_OK) {
        return err;
    }
    if (!tf_node_id_eq(&c->relay, relay)) {
        tf_node_remove_caller(node, &c->relay, &record->id);
    }
    c->relay = *relay;
    return TF_OK;
}

static tf_listing listing_of(const tf_callers *callers, const tf_peer *relay, tf_slice group, const tf_node_id *id)
{
    return callers->test != NULL ? callers->test(callers->test_ctx, relay, group, id) : TF_LISTED;
}

static bool is_still_listed(const caller *c, const tf_peer *relay)
{
    tf_slice list = tf_slice_str(c->record.groups);
    bool is_listed = true;
    for (tf_slice group; is_listed && tf_groups_next(&list, &group);) {
        is_listed = listing_of(c->callers, relay, group, &c->record.id) == TF_LISTED;
    }
    return is_listed;
}

static void review_caller(caller *c, tf_time now)
{
    const tf_node *node = c->callers->node;
    const tf_peer *relay = tf_peer_find(node, &c->relay);
    bool is_joined = relay != NULL && relay->options.join;
    if (is_joined && c->is_confirmed && tf_peer_is_online(relay)) {
        c->confirmed_at = now;
    }
    if (tf_connection_next_of(node, &c->record.id, NULL) == NULL && now >= c->named_at + UNUSED_FOR) {
        remove_caller(c, NULL);
    } else if (!is_joined) {
        remove_caller(c, "this node has left the relay");
    } else if (!is_still_listed(c, relay)) {
        remove_caller(c, NO_LONGER_LISTED);
    } else if (now >= tf_time_add(c->confirmed_at, node->limits.session_timeout)) {
        remove_caller(c, "no relay has confirmed it within session_timeout");
    } else if (register_caller(c, &relay->uri.node, &c->record) == TF_OK) {
        start_watch(c, relay);
    }
}

static void on_review(void *ctx)
{
    tf_callers *callers = ctx;
    tf_time now = tf_edge_now();
    caller *next = NULL;
    for (caller *c = next_caller(callers, NULL); c != NULL; c = next) {
        next = next_caller(callers, c);
        review_caller(c, now);
    }
    tf_timer_set(&callers->review, tf_list_is_empty(&callers->all) ? TF_NEVER : now + REVIEW_EVERY);
}

/* -- new callers --------------------------------------------------------------------------------------------------- */

/* Keeps the groups that give the caller a right here. The loss of another group is no reason to end a session. */
static tf_caller_record with_useful_groups(const tf_callers *callers, const tf_peer *relay,
                                           const tf_caller_record *record, tf_listing *listing)
{
    tf_caller_record kept = *record;
    tf_slice list = tf_slice_str(record->groups);
    size_t len = 0;
    kept.groups[0] = '\0';
    for (tf_slice group; tf_groups_next(&list, &group);) {
        char name[TF_PEER_NAME_MAX + 1];
        (void)snprintf(name, sizeof(name), "%.*s", (int)group.len, (const char *)group.data);
        if (!tf_node_admits_groups(callers->node, &relay->uri.node, name)) {
            continue;
        }
        const tf_listing found = listing_of(callers, relay, group, &record->id);
        if (found == TF_LISTED) {
            len += (size_t)snprintf(kept.groups + len, sizeof(kept.groups) - len, "%s%s", len > 0 ? "," : "", name);
        } else {
            *listing = found;
        }
    }
    return kept;
}

tf_err tf_callers_add(tf_callers *callers, const tf_node_id *relay, const tf_caller_record *record, tf_listing *listing)
{
    tf_node *node = callers->node;
    const tf_peer *via = tf_peer_at(node, relay);
    *listing = TF_LISTED;
    if (via == NULL) {
        return TF_OK;
    }
    const tf_caller_record kept = with_useful_groups(callers, via, record, listing);
    if (kept.groups[0] == '\0') {
        return TF_OK;
    }
    caller *known = find_caller(callers, &kept.id, via);
    caller *c = known != NULL ? known : tf_alloc(node->mem, sizeof(*c));
    if (c == NULL) {
        return TF_ERR_NOMEM;
    }
    if (known == NULL) {
        *c = (caller){.callers = callers, .relay = *relay};
        tf_list_append(&callers->all, &c->in_all);
    }
    tf_err err = register_caller(c, relay, &kept);
    if (err != TF_OK) {
        if (known == NULL) {
            free_caller(c);
        }
        return err;
    }
    if (strcmp(c->record.name, kept.name) != 0 || strcmp(c->record.groups, kept.groups) != 0) {
        stop_watch(c);
        TF_LOG_ABOUT(node, &kept.id, TF_LOG_INFO, "caller_named", tf_log_str("groups", kept.groups),
                     tf_log_node("relay", relay));
    }
    c->record = kept;
    c->named_at = c->confirmed_at = tf_edge_now();
    start_watch(c, via);
    if (!tf_timer_is_set(&callers->review)) {
        tf_timer_set(&callers->review, c->named_at + REVIEW_EVERY);
    }
    return TF_OK;
}

void tf_node_set_listing_test(tf_node *node, tf_listing_test *test, void *ctx)
{
    tf_callers *callers = tf_mesh_callers(node);
    callers->test = test;
    callers->test_ctx = ctx;
}

bool tf_node_has_caller(const tf_node *node, const tf_node_id *id, const tf_peer *via)
{
    return via != NULL && find_caller(tf_mesh_callers(node), id, via) != NULL;
}

void tf_node_forget_caller(tf_node *node, const tf_node_id *id)
{
    caller *next = NULL;
    for (caller *c = next_caller(tf_mesh_callers(node), NULL); c != NULL; c = next) {
        next = next_caller(c->callers, c);
        if (tf_node_id_eq(&c->record.id, id)) {
            remove_caller(c, NO_LONGER_LISTED);
        }
    }
}

void tf_node_report_service(tf_node *node, const tf_node_id *id, tf_slice service)
{
    char line[TF_CHANNEL_NAME_MAX + 2];
    size_t written = 0;
    (void)snprintf(line, sizeof(line), "%.*s\n", (int)service.len, (const char *)service.data);
    for (caller *c = NULL; (c = next_caller(tf_mesh_callers(node), c)) != NULL;) {
        bool fits = tf_node_id_eq(&c->record.id, id) && tf_pipe_get_info(c->watch).room > service.len;
        if (fits && (tf_pipe_write(c->watch, tf_slice_str(line), &written) != TF_OK || written <= service.len)) {
            stop_watch(c);
        }
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_callers *tf_callers_new(tf_node *node)
{
    tf_callers *callers = tf_alloc(node->mem, sizeof(*callers));
    if (callers != NULL) {
        *callers = (tf_callers){.node = node};
        tf_list_init(&callers->all);
        tf_timer_init(&callers->review, node, on_review, callers);
    }
    return callers;
}

void tf_callers_free(tf_callers *callers)
{
    if (callers == NULL) {
        return;
    }
    for (caller *c; (c = next_caller(callers, NULL)) != NULL;) {
        free_caller(c);
    }
    tf_timer_stop(&callers->review);
    tf_free(callers->node->mem, callers, sizeof(*callers));
}
