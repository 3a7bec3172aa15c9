#include "node/client/client_calls.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/client/client_internal.h"

#define PAUSE_FIRST (100 * TF_MS) /* between lookups of a missing name: a local server is back about this soon */
#define PAUSE_MAX (2 * TF_SECOND)
/* After a relay's restart, a server redials within 3 s. The rest is for its handshake on a slow link. */
#define RETURN_SPAN (7 * TF_SECOND)
#define NAMES_KEPT 65536u /* several objects on each vehicle of a large fleet; beyond it, all are forgotten */

typedef struct tf_client_calls {
    tf_list callees;
    tf_map by_promise;
    tf_map found; /* the hash of a name -> the last session that had it */
    size_t bytes;
} tf_client_calls;

/* A name for which calls wait. */
typedef struct callee {
    tf_list_node in_callees;
    tf_list calls;
    size_t unasked; /* calls that need a lookup */
    tf_time pause;  /* not 0: the last lookup failed, and only the first call repeats it */
    tf_time retry_at;
    uint64_t hash;
    size_t len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
} callee;

typedef enum call_state { UNASKED, ASKING, FOUND } call_state;

typedef struct waiting_call {
    tf_request request;
    tf_list_node in_calls;
    callee *callee;
    call_state state;
    tf_local object; /* held while it is FOUND */
    struct tf_held *message;
    tf_local promise;
    tf_time deadline;
    size_t bytes;
    bool is_lookup;
    bool outlasts_server;
} waiting_call;

static callee *callee_at(const tf_client *client, tf_list_node *node)
{
    return node == &client->calls->callees.head ? NULL : TF_CONTAINER(node, callee, in_callees);
}

static callee *first_callee(const tf_client *client)
{
    return client->calls == NULL ? NULL : callee_at(client, client->calls->callees.head.next);
}

static waiting_call *call_at(const callee *c, tf_list_node *node)
{
    return node == &c->calls.head ? NULL : TF_CONTAINER(node, waiting_call, in_calls);
}

static waiting_call *first_call(const callee *c)
{
    return call_at(c, c->calls.head.next);
}

static waiting_call *next_call(const waiting_call *call)
{
    return call_at(call->callee, call->in_calls.next);
}

/* -- the end of a call --------------------------------------------------------------------------------------------- */

/* Gives up its lookup or its object. */
static void unask(tf_client *client, waiting_call *call)
{
    if (call->state == FOUND) {
        tf_router_release(client->rpc->router, client->rpc->now, call->object);
    }
    if (call->state != UNASKED) {
        tf_client_request_forget(&call->request);
        call->state = UNASKED;
        call->callee->unasked++;
    }
}

/* Its callee stays until the next sweep. */
static void forget(tf_client *client, waiting_call *call)
{
    unask(client, call);
    call->callee->unasked--;
    tf_list_remove(&call->in_calls);
    (void)tf_map_remove(&client->calls->by_promise, call->promise);
    client->calls->bytes -= call->bytes;
    tf_router_discard(client->rpc->router, call->message);
    tf_free(client->rpc->mem, call, sizeof(*call));
}

static void reject(tf_client *client, waiting_call *call, tf_slice code, tf_slice message)
{
    if (tf_hub_reject(client->rpc, client->rpc->now, call->promise, code, message) != TF_OK) {
        tf_hub_abandon(client->rpc, call->promise, TF_CODE_OVERLOADED);
    }
    forget(client, call);
}

static void abandon(tf_client *client, waiting_call *call, tf_code code)
{
    tf_hub_abandon(client->rpc, call->promise, code);
    forget(client, call);
}

static void sweep(tf_client *client)
{
    for (callee *c = first_callee(client), *next = NULL; c != NULL; c = next) {
        next = callee_at(client, c->in_callees.next);
        if (tf_list_is_empty(&c->calls)) {
            tf_list_remove(&c->in_callees);
            tf_free(client->rpc->mem, c, sizeof(*c));
        }
    }
}

/* -- the application ----------------------------------------------------------------------------------------------- */

static tf_err open_calls(tf_client *client)
{
    const tf_rpc *rpc = client->rpc;
    if (client->calls == NULL) {
        client->calls = tf_alloc(rpc->mem, sizeof(*client->calls));
        if (client->calls == NULL) {
            return TF_ERR_NOMEM;
        }
        tf_list_init(&client->calls->callees);
        tf_map_init(&client->calls->by_promise, rpc->mem, rpc->hash_key);
        tf_map_init(&client->calls->found, rpc->mem, rpc->hash_key);
    }
    return tf_map_reserve(&client->calls->by_promise, 1);
}

/* NULL: no memory. */
static callee *open_callee(tf_client *client, tf_slice name)
{
    const uint64_t hash = XXH3_64bits(name.data, name.len);
    sweep(client);
    for (callee *c = first_callee(client); c != NULL; c = callee_at(client, c->in_callees.next)) {
        if (c->hash == hash && tf_slice_eq(tf_slice_of(c->name, c->len), name)) {
            return c;
        }
    }
    callee *c = tf_alloc(client->rpc->mem, sizeof(*c));
    if (c != NULL) {
        *c = (callee){.hash = hash, .len = name.len};
        memcpy(c->name, name.data, name.len);
        tf_list_init(&c->calls);
        tf_list_append(&client->calls->callees, &c->in_callees);
    }
    return c;
}

static tf_err park(tf_rpc *rpc, waiting_call *call, tf_router_send send, bool is_awaited)
{
    if (call->is_lookup) {
        send.method = tf_slice_str("lookup");
    }
    tf_err err = tf_router_park(rpc->router, rpc->now, &send, &call->message, &call->promise);
    if (err == TF_OK && is_awaited) {
        err = tf_hub_hold(rpc, call->promise, NULL);
    }
    if (err != TF_OK) {
        tf_router_discard(rpc->router, call->message);
    }
    return err;
}

tf_err tf_client_call(tf_client *client, tf_time now, const tf_named_call *named, tf_local *promise)
{
    tf_hub_clock(client->rpc, now);
    if (!tf_channel_name_is_valid(named->name)) {
        return TF_ERR_USAGE;
    }
    tf_err err = client->is_stopped ? TF_ERR_CLOSED : open_calls(client);
    if (err != TF_OK) {
        return err;
    }
    if (client->calls->by_promise.count >= TF_APP_ITEMS || client->calls->bytes >= TF_APP_BYTES) {
        return TF_ERR_AGAIN;
    }
    callee *c = open_callee(client, named->name);
    waiting_call *call = c == NULL ? NULL : tf_alloc(client->rpc->mem, sizeof(*call));
    if (call == NULL) {
        return TF_ERR_NOMEM;
    }
    *call = (waiting_call){.request = {.kind = TF_REQUEST_LOOKUP},
                           .callee = c,
                           .deadline = named->send.deadline,
                           .bytes = named->send.args.len + named->send.ref_count * sizeof(tf_mention),
                           .is_lookup = named->send.method.data == NULL,
                           .outlasts_server = named->outlasts_server};
    err = park(client->rpc, call, named->send, promise != NULL);
    if (err != TF_OK) {
        tf_free(client->rpc->mem, call, sizeof(*call));
        return err;
    }
    TF_ASSERT(tf_map_put(&client->calls->by_promise, call->promise, (uintptr_t)call) == TF_OK);
    tf_list_append(&c->calls, &call->in_calls);
    c->unasked++;
    client->calls->bytes += call->bytes;
    if (call->deadline != 0) {
        tf_client_wake_at(client, call->deadline);
    }
    tf_client_wake(client);
    if (promise != NULL) {
        *promise = call->promise;
    }
    return TF_OK;
}

bool tf_client_cancel_call(tf_client *client, tf_time now, tf_local promise)
{
    uint64_t value = 0;
    tf_hub_clock(client->rpc, now);
    if (client->calls == NULL || !tf_map_get(&client->calls->by_promise, promise, &value)) {
        return tf_router_recall(client->rpc->router, promise, tf_code_rejection(TF_CODE_CANCELLED));
    }
    abandon(client, (waiting_call *)(uintptr_t)value, TF_CODE_CANCELLED);
    tf_client_wake(client);
    return true;
}

bool tf_client_call_may_have_run(tf_slice rejection)
{
    /* An answer can be too large, or overflow a queue on its way back. A handler may pass the last three on. */
    const tf_slice undecided[] = {
        tf_slice_str("disconnected"),      tf_slice_str("unknown"), tf_slice_str("failed"),    tf_slice_str("internal"),
        tf_slice_str("message_too_large"), tf_slice_str("timeout"), tf_slice_str("cancelled"), tf_slice_str("closed")};
    for (size_t i = 0; i < sizeof(undecided) / sizeof(undecided[0]); i++) {
        if (tf_router_has_code(rejection, undecided[i])) {
            return true;
        }
    }
    return tf_slice_eq(rejection, tf_code_rejection(TF_CODE_OVERLOADED));
}

bool tf_client_has_calls(const tf_client *client)
{
    return client->calls != NULL && client->calls->by_promise.count > 0;
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

/* False: there is no room. An ack brings us here again. */
static bool send_call(tf_client *client, waiting_call *call)
{
    tf_rpc *rpc = client->rpc;
    const tf_answer itself = {.promise = call->promise, .object = {call->object, TF_REF_OBJECT}};
    const tf_err err = call->is_lookup ? tf_hub_resolve(rpc, rpc->now, &itself, 1)
                                       : tf_router_unpark(rpc->router, rpc->now, call->message, call->object);
    if (err == TF_OK) {
        forget(client, call);
    } else if (err != TF_ERR_AGAIN) {
        abandon(client, call, err == TF_ERR_LIMIT_BYTES ? TF_CODE_MESSAGE_TOO_LARGE : TF_CODE_OVERLOADED);
    }
    return err != TF_ERR_AGAIN;
}

static tf_err ask(tf_client *client, waiting_call *call)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_args_name_write(&w, &(tf_args_name){tf_slice_of(call->callee->name, call->callee->len)});
    TF_ASSERT(tf_wr_ok(&w));
    const tf_router_send send = {.target = tf_session_peer_root(client->conn->session),
                                 .method = tf_slice_str("lookup"),
                                 .args = tf_slice_of(bytes, tf_wr_len(&w)),
                                 .want_result = true};
    tf_err err = tf_session_expect_calls(client->conn->session, client->rpc->now);
    err = err != TF_OK ? err : tf_client_request(client, &call->request, &send);
    if (err == TF_OK) {
        call->state = ASKING;
        call->callee->unasked--;
    }
    return err;
}

static tf_err push_callee(tf_client *client, callee *c)
{
    waiting_call *call = first_call(c);
    while (call != NULL && call->state == FOUND && send_call(client, call)) {
        call = first_call(c);
    }
    if (c->pause != 0) {
        return call != NULL && call->state == UNASKED && client->rpc->now >= c->retry_at ? ask(client, call) : TF_OK;
    }
    tf_err err = TF_OK;
    for (; err == TF_OK && call != NULL && c->unasked > 0; call = next_call(call)) {
        err = call->state == UNASKED ? ask(client, call) : TF_OK;
    }
    return err;
}

tf_err tf_client_calls_push(tf_client *client)
{
    for (callee *c = first_callee(client); c != NULL; c = callee_at(client, c->in_callees.next)) {
        const tf_err err = push_callee(client, c);
        if (err != TF_OK && err != TF_ERR_AGAIN) {
            return err;
        }
    }
    sweep(client);
    return TF_OK;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

tf_err tf_client_lookup_answered(tf_request *request, const tf_router_event *event)
{
    tf_client *client = request->client;
    const waiting_call *asker = TF_CONTAINER(request, waiting_call, request);
    callee *c = asker->callee;
    if (event->kind != TF_RESOLUTION_DATA || event->ref_count != 1 || event->refs[0].kind != TF_REF_OBJECT) {
        return TF_ERR_PEER_SYNTAX;
    }
    /* Earlier calls whose lookups failed must not be overtaken, so they take this object too. */
    for (waiting_call *call = first_call(c); asker->state != FOUND; call = next_call(call)) {
        if (call->state != FOUND) {
            unask(client, call);
            c->unasked--;
            call->state = FOUND;
            call->object = event->refs[0].local;
            tf_router_hold(client->rpc->router, call->object);
        }
    }
    c->pause = 0;
    if (client->calls->found.count >= NAMES_KEPT) {
        tf_map_clear(&client->calls->found);
    }
    return tf_map_put(&client->calls->found, c->hash, client->stats.sessions);
}

static bool is_expected_back(const tf_client *client, const waiting_call *call)
{
    uint64_t session = 0;
    if (!tf_map_get(&client->calls->found, call->callee->hash, &session)) {
        return false;
    }
    const bool may_be_reconnecting =
        session != client->stats.sessions && client->rpc->now - client->bound_at < RETURN_SPAN;
    return call->outlasts_server || may_be_reconnecting;
}

void tf_client_lookup_refused(tf_request *request, const tf_result_refusal *refusal)
{
    tf_client *client = request->client;
    waiting_call *call = TF_CONTAINER(request, waiting_call, request);
    callee *c = call->callee;
    const bool is_missing = tf_refusal_find(refusal->code) == TF_REFUSAL_NOT_FOUND;
    if (!refusal->retryable && !(is_missing && is_expected_back(client, call))) {
        if (is_missing) {
            (void)tf_map_remove(&client->calls->found, c->hash);
            c->pause = 0; /* the other calls need not take turns any more */
        }
        reject(client, call, refusal->code, refusal->message);
        return;
    }
    unask(client, call);
    if (c->pause == 0 || client->rpc->now >= c->retry_at) {
        c->pause = tf_time_min(tf_time_max(2 * c->pause, PAUSE_FIRST), PAUSE_MAX);
        c->retry_at = refusal->retryable ? tf_client_retry_at(client, refusal) : client->rpc->now + c->pause;
        tf_client_wake_at(client, c->retry_at);
    }
}

/* -- time, and the end --------------------------------------------------------------------------------------------- */

static void expire(tf_client *client, waiting_call *call)
{
    if (!tf_call_is_late(call->deadline, client->rpc->now)) {
        tf_client_wake_at(client, call->deadline != 0 ? call->deadline : TF_NEVER);
    } else if (call->callee->pause != 0 && is_expected_back(client, call)) {
        reject(client, call, tf_slice_str(TF_CALL_EXPIRED), tf_slice_str("the object is no longer published"));
    } else {
        abandon(client, call, TF_CODE_CALL_EXPIRED);
    }
}

void tf_client_calls_tick(tf_client *client)
{
    for (callee *c = first_callee(client); c != NULL; c = callee_at(client, c->in_callees.next)) {
        for (waiting_call *call = first_call(c), *next = NULL; call != NULL; call = next) {
            next = next_call(call);
            expire(client, call);
        }
        if (c->pause != 0 && client->rpc->now < c->retry_at) {
            tf_client_wake_at(client, c->retry_at);
        }
        tf_client_wake(client);
    }
}

void tf_client_calls_reset(tf_client *client)
{
    for (callee *c = first_callee(client); c != NULL; c = callee_at(client, c->in_callees.next)) {
        c->pause = 0;
        for (waiting_call *call = first_call(c); call != NULL; call = next_call(call)) {
            unask(client, call);
        }
    }
}

void tf_client_calls_stop(tf_client *client, const tf_result_refusal *refusal)
{
    for (callee *c = first_callee(client); c != NULL; c = callee_at(client, c->in_callees.next)) {
        for (waiting_call *call = first_call(c), *next = NULL; call != NULL; call = next) {
            next = next_call(call);
            reject(client, call, refusal->code, refusal->message);
        }
    }
    sweep(client);
}

void tf_client_calls_clear(tf_client *client)
{
    if (client->calls == NULL) {
        return;
    }
    tf_client_calls_stop(
        client, &(tf_result_refusal){.code = tf_slice_str("closed"), .message = tf_slice_str("the peer was freed")});
    tf_map_clear(&client->calls->by_promise);
    tf_map_clear(&client->calls->found);
    tf_free(client->rpc->mem, client->calls, sizeof(*client->calls));
}
