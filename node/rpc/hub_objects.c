/* Objects and promises of a program that embeds the node: what it does with them. */
#include "node/rpc/hub_objects.h"

#include "node/rpc/app_internal.h"
#include "node/rpc/service.h"

#define REFUSAL_BYTES 512u

/* -- what it holds ------------------------------------------------------------------------------------------------- */

bool tf_hub_app_init(tf_rpc *rpc)
{
    rpc->app = tf_alloc(rpc->mem, sizeof(*rpc->app));
    if (rpc->app == NULL) {
        return false;
    }
    tf_map_init(&rpc->app->held, rpc->mem, rpc->hash_key);
    tf_list_init(&rpc->app->queue);
    tf_list_init(&rpc->app->lost);
    tf_list_init(&rpc->app->gone);
    return true;
}

tf_app_held *tf_hub_app_find(const tf_rpc *rpc, tf_local local)
{
    uint64_t value = 0;
    return tf_map_get(&rpc->app->held, local, &value) ? (tf_app_held *)(uintptr_t)value : NULL;
}

/* Room for one more, not in the map, whose place there is reserved. */
static tf_err new_held(tf_rpc *rpc, tf_app_held **out)
{
    if (rpc->app->held.count >= TF_APP_HELD_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_err err = tf_map_reserve(&rpc->app->held, 1);
    *out = err == TF_OK ? tf_alloc(rpc->mem, sizeof(**out)) : NULL;
    return *out == NULL ? TF_ERR_NOMEM : TF_OK;
}

/* The router holds it once for this. */
static void add_held(tf_rpc *rpc, tf_app_held *held, tf_local local)
{
    *held = (tf_app_held){.local = local};
    tf_err err = tf_map_put(&rpc->app->held, local, (uintptr_t)held);
    TF_ASSERT(err == TF_OK);
}

tf_app_held *tf_hub_app_get(tf_rpc *rpc, tf_local local)
{
    tf_app_held *held = tf_hub_app_find(rpc, local);
    if (held == NULL && new_held(rpc, &held) == TF_OK) {
        add_held(rpc, held, local);
        tf_router_hold(rpc->router, local);
    }
    return held;
}

static void free_held(tf_rpc *rpc, tf_app_held *held)
{
    tf_list_remove(&held->in_lost);
    if (!held->settled) {
        tf_router_release(rpc->router, rpc->now, held->local);
    } else if (held->kept != NULL) {
        tf_refs_release(tf_router_refs(rpc->router), held->kept);
    }
    tf_free(rpc->mem, held, sizeof(*held));
}

void tf_hub_app_put(tf_rpc *rpc, tf_app_held *held)
{
    if (held->holds > 0 || held->events > 0) {
        return;
    }
    (void)tf_map_remove(&rpc->app->held, held->local);
    free_held(rpc, held);
}

/* Revoked already, and the router has told those who held it then. */
static void tell_revoked(tf_rpc *rpc, tf_app_held *held)
{
    const tf_record *record = tf_refs_find(tf_router_refs(rpc->router), held->local);
    bool is_over = record != NULL && record->state == TF_RECORD_REVOKED && !record->is_noted && !record->is_settling;
    if (is_over && !held->lost) {
        held->lost = true;
        tf_list_append(&rpc->app->lost, &held->in_lost);
    }
}

/* An event names a promise whose SETTLED was pulled before it, so the router reports the resolution again. Answers that
 * name each other are refused, because a program that holds all it receives would hear them for ever. */
static bool settle_again(tf_rpc *rpc, tf_app_held *held)
{
    const bool is_in_call = rpc->app->current != NULL && rpc->app->current->event.type == TF_APP_CALL;
    if (held->kept == NULL || (held->kept->value->ref_count > 0 && !is_in_call)) {
        return false;
    }
    tf_router_hold(rpc->router, held->local);
    tf_refs_release(tf_router_refs(rpc->router), held->kept);
    held->kept = NULL;
    held->settled = false;
    held->told = false;
    return true;
}

tf_err tf_hub_hold(tf_rpc *rpc, tf_local local, void *user)
{
    tf_app_held *held = tf_hub_app_find(rpc, local);
    if (held == NULL) {
        if (!tf_router_is_known(rpc->router, local)) {
            return TF_ERR_USAGE;
        }
        tf_err err = new_held(rpc, &held);
        if (err != TF_OK) {
            return err;
        }
        add_held(rpc, held, local);
        tf_router_hold(rpc->router, local);
    }
    if (held->told && !settle_again(rpc, held)) {
        return TF_ERR_USAGE;
    }
    if (held->holds == 0 && held->revoked == 0) {
        tell_revoked(rpc, held);
    }
    held->holds++;
    held->user = user;
    return TF_OK;
}

void tf_hub_release(tf_rpc *rpc, tf_time now, tf_local local)
{
    tf_app_held *held = tf_hub_app_find(rpc, local);
    tf_hub_clock(rpc, now);
    if (held != NULL && held->holds > 0) {
        held->holds--;
        tf_hub_app_put(rpc, held);
    }
}

/* -- objects of the application ------------------------------------------------------------------------------------ */

static const tf_object_kind app_kind = {.deliver = tf_hub_app_call, .gone = tf_hub_app_gone, .without_conn = true};

static tf_app_object *object_of(const tf_rpc *rpc, tf_local local)
{
    tf_object *object = tf_hub_object(rpc, local);
    return object != NULL && object->kind == &app_kind ? (tf_app_object *)object : NULL;
}

tf_err tf_hub_object_new(tf_rpc *rpc, void *user, tf_local *out)
{
    if (rpc->app->object_count >= TF_APP_OBJECTS_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    tf_app_object *object = tf_alloc(rpc->mem, sizeof(*object));
    if (object == NULL) {
        return TF_ERR_NOMEM;
    }
    *object = (tf_app_object){.object = {&app_kind, tf_router_new_object(rpc->router)}, .user = user};
    tf_err err = tf_map_put(&rpc->objects, object->object.local, (uintptr_t)object);
    if (err != TF_OK) {
        tf_free(rpc->mem, object, sizeof(*object));
        return err;
    }
    rpc->app->object_count++;
    *out = object->object.local;
    return TF_OK;
}

static void free_object(tf_rpc *rpc, tf_app_object *object)
{
    (void)tf_map_remove(&rpc->objects, object->object.local);
    tf_list_remove(&object->in_gone);
    rpc->app->object_count--;
    tf_free(rpc->mem, object, sizeof(*object));
}

void tf_hub_object_free(tf_rpc *rpc, tf_time now, tf_local object)
{
    tf_app_object *known = object_of(rpc, object);
    if (known == NULL) {
        return;
    }
    tf_hub_clock(rpc, now);
    free_object(rpc, known);
    tf_revocation revocation = {.object = object, .data = tf_code_rejection(TF_CODE_REVOKED)};
    tf_err err = tf_router_revoke(rpc->router, now, &revocation);
    /* It was revoked already; or its calls are refused all the same, one by one. */
    TF_ASSERT(err == TF_OK || err == TF_ERR_USAGE || err == TF_ERR_NOMEM);
}

bool tf_hub_object_user(const tf_rpc *rpc, tf_local object, void **user)
{
    const tf_app_object *known = object_of(rpc, object);
    if (known != NULL && user != NULL) {
        *user = known->user;
    }
    return known != NULL;
}

void tf_hub_app_free(tf_rpc *rpc)
{
    if (rpc->app == NULL) {
        return;
    }
    size_t position = 0;
    uint64_t local = 0;
    uint64_t value = 0;
    tf_hub_app_queue_clear(rpc);
    while (tf_map_next(&rpc->app->held, &position, &local, &value)) {
        free_held(rpc, (tf_app_held *)(uintptr_t)value);
    }
    tf_map_clear(&rpc->app->held);
    position = 0;
    while (tf_map_next(&rpc->objects, &position, &local, &value)) {
        tf_object *object = (tf_object *)(uintptr_t)value;
        if (object->kind == &app_kind) {
            tf_free(rpc->mem, object, sizeof(tf_app_object));
        }
    }
    tf_free(rpc->mem, rpc->app, sizeof(*rpc->app));
}

/* -- what it does -------------------------------------------------------------------------------------------------- */

tf_err tf_hub_call(tf_rpc *rpc, tf_time now, const tf_router_send *send, void *user, tf_local *result)
{
    tf_app_held *held = NULL;
    tf_local promise = TF_LOCAL_NONE;
    TF_ASSERT(!send->want_result || result != NULL);
    tf_hub_clock(rpc, now);
    if (send->want_result) {
        tf_err err = new_held(rpc, &held);
        if (err != TF_OK) {
            return err;
        }
    }
    tf_err err = tf_router_deliver(rpc->router, now, send, &promise);
    if (err != TF_OK) {
        tf_free(rpc->mem, held, sizeof(*held));
        return err;
    }
    if (held != NULL) {
        add_held(rpc, held, promise);
        held->holds = 1;
        held->user = user;
        *result = promise;
    }
    return TF_OK;
}

static bool is_promise(const tf_rpc *rpc, const tf_answer *answer)
{
    if (answer->kind != TF_RESOLUTION_OBJECT) {
        return false;
    }
    const tf_record *record = tf_refs_find(tf_router_refs(rpc->router), answer->object.local);
    return record != NULL && record->kind == TF_REF_PROMISE;
}

tf_err tf_hub_resolve(tf_rpc *rpc, tf_time now, const tf_answer *answers, size_t count)
{
    tf_hub_clock(rpc, now);
    return count == 1 && is_promise(rpc, answers)
               ? tf_router_resolve_like(rpc->router, now, answers->promise, answers->object.local)
               : tf_router_resolve(rpc->router, now, answers, count);
}

/* A refusal as bytes; false: it is none. */
static bool write_refusal(const tf_result_refusal *refusal, uint8_t bytes[REFUSAL_BYTES], tf_slice *out)
{
    tf_writer w;
    if (refusal->code.len == 0 || refusal->code.len > TF_REFUSAL_CODE_MAX ||
        refusal->message.len > TF_REFUSAL_MESSAGE_MAX || refusal->client_id.len > 0) {
        return false;
    }
    tf_wr_init(&w, bytes, REFUSAL_BYTES);
    tf_result_refusal_write(&w, refusal);
    TF_ASSERT(tf_wr_ok(&w));
    *out = tf_slice_of(bytes, tf_wr_len(&w));
    return true;
}

tf_err tf_hub_reject(tf_rpc *rpc, tf_time now, tf_local promise, tf_slice code, tf_slice message)
{
    uint8_t bytes[REFUSAL_BYTES];
    tf_answer answer = {.promise = promise, .kind = TF_RESOLUTION_REJECTION};
    tf_result_refusal refusal = {.code = code, .message = message};
    return write_refusal(&refusal, bytes, &answer.data) ? tf_hub_resolve(rpc, now, &answer, 1) : TF_ERR_USAGE;
}

tf_err tf_hub_revoke(tf_rpc *rpc, tf_time now, tf_local object, bool hard, const tf_result_refusal *why)
{
    uint8_t bytes[REFUSAL_BYTES];
    tf_revocation revocation = {.object = object, .hard = hard};
    tf_hub_clock(rpc, now);
    if (object_of(rpc, object) == NULL || !write_refusal(why, bytes, &revocation.data)) {
        return TF_ERR_USAGE;
    }
    return tf_router_revoke(rpc->router, now, &revocation);
}

/* -- what it is ---------------------------------------------------------------------------------------------------- */

bool tf_hub_describe(const tf_rpc *rpc, tf_local local, tf_hub_ref_state *out)
{
    tf_session *owner = NULL;
    *out = (tf_hub_ref_state){.conn = NULL};
    if (!tf_router_describe(rpc->router, local, &owner, &out->exports, &out->is_revoked)) {
        return false;
    }
    out->conn = owner == NULL ? NULL : tf_router_owner(owner);
    out->is_own = tf_hub_object(rpc, local) != NULL || tf_refs_find(tf_router_refs(rpc->router), local)->is_own;
    return true;
}

tf_local tf_hub_peer_root(const tf_conn *conn)
{
    return tf_session_peer_root(conn->session);
}
