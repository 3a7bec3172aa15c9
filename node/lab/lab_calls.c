#include "node/lab/lab_calls.h"

#define RETRY (200 * TF_MS) /* between two lookups or two audits */
#define OBJECT_NAME_MAX (sizeof("calls/") + TF_SCENARIO_NAME_MAX)

/* The arguments of a call. */
typedef struct stamp {
    uint32_t flow;
    uint32_t number;
} stamp;

static tf_slice object_name(const tf_lab_calls *c, uint32_t server, char out[OBJECT_NAME_MAX])
{
    (void)snprintf(out, OBJECT_NAME_MAX, "calls/%s", c->player->s->nodes[server].name);
    return tf_slice_str(out);
}

static bool check(const tf_lab_calls *c, tf_err err)
{
    if (err != TF_OK) {
        tf_lab_player_fail(c->player, "cannot call or answer", tf_slice_str(tf_err_text(err)));
    }
    return err == TF_OK;
}

static bool is_own(const tf_lab_calls *c, uint32_t flow)
{
    return c->player->s->calls[flow].flow.client == c->player->node;
}

/* -- objects ------------------------------------------------------------------------------------------------------- */

static void on_echo(void *user, const tf_call_info *call)
{
    const tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_DATA, .data = call->args};
    if (call->result != TF_LOCAL_NONE) {
        (void)check(user, tf_node_resolve(call->node, &answer, 1));
    }
}

static void on_dropped(void *user, tf_local object)
{
    tf_lab_calls *c = user;
    tf_node_unexport(c->node, object);
    c->objects--;
}

static bool new_object(tf_lab_calls *c, tf_mention *out)
{
    out->kind = TF_REF_OBJECT;
    c->objects++;
    return check(c, tf_node_export(c->node, &(tf_object_handler){on_echo, on_dropped, c}, &out->local));
}

static void on_exchange(void *user, const tf_call_info *call)
{
    tf_lab_calls *c = user;
    stamp got = {.flow = UINT32_MAX};
    if (call->args.len == sizeof(got)) {
        memcpy(&got, call->args.data, sizeof(got));
    }
    if (got.flow >= c->player->s->call_count || call->ref_count != 1) {
        tf_lab_player_fail(c->player, "received a call that the lab has not made", call->method);
        return;
    }
    tf_lab_shared_calls *shared = &c->player->shared->calls[got.flow];
    if (got.number >= shared->served) {
        shared->served = got.number + 1;
    } else {
        shared->sums.misordered++;
    }
    const tf_node_message back = {.target = call->refs[0].local, .method = tf_slice_str("echo")};
    tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_OBJECT};
    tf_err err = tf_node_send(c->node, &back, NULL);
    if ((err == TF_ERR_AGAIN || check(c, err)) && new_object(c, &answer.object)) {
        (void)check(c, tf_node_resolve(c->node, &answer, 1));
    }
}

bool tf_lab_calls_begin(tf_lab_calls *c)
{
    const tf_lab_player *p = c->player;
    char name[OBJECT_NAME_MAX];
    tf_local object = TF_LOCAL_NONE;
    bool serves = false;
    for (uint32_t i = 0; i < p->s->call_count; i++) {
        tf_lab_shared_calls *shared = &p->shared->calls[i];
        serves = serves || p->s->calls[i].server == p->node;
        if (is_own(c, i)) { /* the calls that were under way when this client was killed */
            shared->sums.rejected = shared->made - shared->sums.answered;
            atomic_store(&shared->settled, shared->made);
        }
    }
    return !serves || (tf_node_export(c->node, &(tf_object_handler){on_exchange, NULL, c}, &object) == TF_OK &&
                       tf_peer_publish(c->peer, object_name(c, p->node, name), object) == TF_OK);
}

/* -- calling ------------------------------------------------------------------------------------------------------- */

bool tf_lab_calls_are_ready(const tf_lab_calls *c)
{
    const tf_scenario *s = c->player->s;
    for (uint32_t i = 0; i < s->call_count; i++) {
        if (is_own(c, i) && c->callers[i].server == TF_LOCAL_NONE && !s->nodes[s->calls[i].server].is_cold) {
            return false;
        }
    }
    return true;
}

/* False: it must be tried again later. */
static bool call(tf_lab_calls *c, stamp own, tf_local *promise)
{
    tf_mention object;
    tf_node_message echo = {.method = tf_slice_str("echo"), .args = tf_slice_of(&own, sizeof(own))};
    const tf_node_message exchange = {c->callers[own.flow].server, tf_slice_str("exchange"), echo.args, &object, 1};
    if (!new_object(c, &object)) {
        return false;
    }
    tf_err err = tf_node_send(c->node, &exchange, &echo.target);
    if (err == TF_ERR_AGAIN) {
        on_dropped(c, object.local);
        return false;
    }
    if (err == TF_OK) {
        err = tf_node_send(c->node, &echo, promise);
    }
    if (err == TF_ERR_AGAIN) { /* there was room for only the first, so its answer counts */
        *promise = echo.target;
        return true;
    }
    return check(c, err);
}

static tf_time play_flow(tf_lab_calls *c, uint32_t flow, tf_time start, tf_time now)
{
    const tf_scenario_calls *calls = &c->player->s->calls[flow];
    tf_lab_caller *caller = &c->callers[flow];
    uint32_t *made = &c->player->shared->calls[flow].made;
    char name[OBJECT_NAME_MAX];
    if (caller->server == TF_LOCAL_NONE && now >= caller->lookup_at && *made < calls->flow.count &&
        tf_peer_lookup(c->peer, object_name(c, calls->server, name), flow) == TF_OK) {
        caller->lookup_at = TF_NEVER;
    }
    for (; start != 0 && caller->server != TF_LOCAL_NONE && *made < calls->flow.count; ++*made) {
        size_t slot = *made % TF_LAB_CALLS_WINDOW;
        tf_time due = start + tf_scenario_flow_due(&calls->flow, *made);
        if (due > now) {
            return due;
        }
        if (caller->pending[slot].promise != TF_LOCAL_NONE ||
            !call(c, (stamp){flow, *made}, &caller->pending[slot].promise)) {
            break;
        }
        caller->pending[slot].number = *made;
        caller->pending[slot].due = due;
    }
    return TF_NEVER;
}

static void settle(tf_lab_calls *c, uint32_t flow, const tf_node_event *event, tf_time now)
{
    tf_lab_shared_calls *shared = &c->player->shared->calls[flow];
    tf_lab_caller *caller = &c->callers[flow];
    size_t slot = 0;
    while (slot < TF_LAB_CALLS_WINDOW && caller->pending[slot].promise != event->local) {
        slot++;
    }
    if (slot == TF_LAB_CALLS_WINDOW) {
        return;
    }
    const stamp sent = {flow, caller->pending[slot].number};
    if (event->resolution == TF_RESOLUTION_REJECTION) {
        shared->sums.rejected++;
    } else {
        shared->sums.answered++;
        shared->sums.delay_max = tf_time_max(shared->sums.delay_max, now - caller->pending[slot].due);
    }
    if (event->resolution == TF_RESOLUTION_DATA && !tf_slice_eq(event->data, tf_slice_of(&sent, sizeof(sent)))) {
        shared->sums.altered++;
    }
    caller->pending[slot].promise = TF_LOCAL_NONE;
    (void)atomic_fetch_add(&shared->settled, 1);
}

/* -- the tables ---------------------------------------------------------------------------------------------------- */

/* The roots, channels and published objects stay in both tables. A passed object that stays is still in `objects`. */
static uint64_t count_references(const tf_lab_calls *c)
{
    uint64_t objects = 0;
    uint64_t promises = 0;
    tf_node_ref ref;
    for (tf_node_refs_cursor cursor = {0}; tf_node_refs_next(c->node, &cursor, &ref);) {
        if (!ref.is_summary && tf_node_id_eq(&ref.peer, tf_peer_id(c->peer))) {
            bool stays = tf_ref_kind_of(ref.entry.ref) == TF_REF_OBJECT && !ref.entry.is_retired;
            objects += stays ? 1 : 0;
            promises += stays ? 0 : 1;
        }
    }
    uint64_t only_at_relay = c->relay_objects > objects ? c->relay_objects - objects : 0;
    return c->objects + promises + c->relay_promises + only_at_relay;
}

static void ask_relay(tf_lab_calls *c, uint64_t after, tf_time now)
{
    c->audit_at = tf_peer_ask_refs(c->peer, after, 0) == TF_OK ? TF_NEVER : now + RETRY;
}

static void on_table(tf_lab_calls *c, const tf_node_event *event, tf_time now)
{
    tf_result_refs page;
    tf_ref_state state;
    tf_slice bytes;
    c->audit_at = now + RETRY;
    if (event->code.len > 0 || tf_result_refs_read(event->data, &page) != TF_OK) {
        return;
    }
    while (tf_items_next(&page.items, &bytes) && tf_ref_state_read(bytes, &state) == TF_OK) {
        bool is_object = tf_ref_kind_of(state.ref) == TF_REF_OBJECT;
        c->relay_objects += is_object ? 1 : 0;
        c->relay_promises += is_object ? 0 : 1;
    }
    if (page.next != 0) {
        ask_relay(c, page.next, now);
        return;
    }
    c->player->own->references = count_references(c);
    atomic_store(&c->player->own->has_empty_tables, c->player->own->references == 0);
}

/* Sends have promises too, so the audit waits for all traffic. It is repeated until the tables are empty. */
static void audit(tf_lab_calls *c, tf_time now)
{
    tf_lab_shared_client *own = c->player->own;
    if (atomic_load(&own->has_empty_tables) || now < c->audit_at) {
        return;
    }
    if (!tf_lab_shared_is_answered(c->player->shared, c->player->s)) {
        own->references = c->objects;
        return;
    }
    own->references = count_references(c);
    c->relay_objects = 0;
    c->relay_promises = 0;
    ask_relay(c, 0, now);
}

/* -- the loop ------------------------------------------------------------------------------------------------------ */

tf_time tf_lab_calls_play(tf_lab_calls *c, tf_time start, tf_time now)
{
    tf_time next = TF_NEVER;
    for (uint32_t i = 0; i < c->player->s->call_count; i++) {
        if (is_own(c, i)) {
            next = tf_time_min(next, play_flow(c, i, start, now));
        }
    }
    if (tf_scenario_has_calls(c->player->s, c->player->node)) {
        audit(c, now);
    }
    return next;
}

static void on_found(tf_lab_calls *c, const tf_node_event *event, tf_time now)
{
    tf_lab_caller *caller = &c->callers[event->cookie];
    caller->lookup_at = now + RETRY;
    if (event->code.len == 0) {
        caller->server = event->local;
    } else if (tf_slice_eq(event->code, tf_slice_str("forbidden"))) {
        tf_lab_player_fail(c->player, "cannot look up the server in calls/*", event->code);
    }
}

void tf_lab_calls_hear(tf_lab_calls *c, const tf_node_event *event, tf_time now)
{
    if (event->type == TF_EVENT_FOUND) {
        on_found(c, event, now);
    } else if (event->type == TF_EVENT_ANSWER) {
        on_table(c, event, now);
    } else if (event->type == TF_EVENT_PUBLISH_REFUSED) {
        tf_lab_player_fail(c->player, "cannot publish its object in calls/*", event->code);
    }
    for (uint32_t i = 0; i < c->player->s->call_count; i++) {
        tf_lab_caller *caller = &c->callers[i];
        bool is_revoked = event->type == TF_EVENT_REVOKED && event->local == caller->server;
        if (event->type == TF_EVENT_SETTLED) {
            settle(c, i, event, now);
        } else if (caller->server != TF_LOCAL_NONE && (is_revoked || event->type == TF_EVENT_DISCONNECTED)) {
            tf_node_drop(c->node, caller->server);
            caller->server = TF_LOCAL_NONE;
        }
    }
}
