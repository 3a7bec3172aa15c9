/* References of the program that embeds the node: its objects with their handlers, what it sends, resolves and
 * holds. */
#include "node/runtime/node_objects.h"

#include "node/client/client_calls.h"
#include "node/rpc/hub_objects.h"
#include "node/runtime/arguments.h"
#include "node/runtime/node_internal.h"
#include "node/runtime/node_pipes.h"
#include "node/sys/edge_mem.h"

/* Copies of the texts of a tf_node_revoke_for_good. */
typedef struct revocation {
    bool is_hard;
    size_t code_len;
    size_t message_len;
    uint8_t code[TF_REFUSAL_CODE_MAX];
    uint8_t message[TF_REFUSAL_MESSAGE_MAX];
} revocation;

typedef struct tf_node_object {
    tf_list_node in_node;
    tf_object_handler handler;
    tf_local local;
    revocation *revoked; /* NULL: it takes calls */
} tf_node_object;

/* What was done is written in the next turn, which is not to be waited for. */
static tf_err done(tf_node *node, tf_err err)
{
    node->awake = node->awake || err == TF_OK;
    return err;
}

/* -- objects ------------------------------------------------------------------------------------------------------- */

static tf_err export(tf_node *node, const tf_object_handler *handler, tf_local *object)
{
    if (node == NULL || object == NULL) {
        return TF_ERR_USAGE;
    }
    tf_node_object *made = tf_alloc(node->mem, sizeof(*made));
    if (made == NULL) {
        return TF_ERR_NOMEM;
    }
    made->handler = *handler;
    tf_err err = tf_hub_object_new(node->rpc, made, &made->local);
    if (err != TF_OK) {
        tf_free(node->mem, made, sizeof(*made));
        return err;
    }
    tf_list_append(&node->objects, &made->in_node);
    *object = made->local;
    return TF_OK;
}

tf_err tf_node_export(tf_node *node, const tf_object_handler *handler, tf_local *object)
{
    return handler == NULL || handler->called == NULL ? TF_ERR_USAGE : export(node, handler, object);
}

tf_err tf_node_export_events(tf_node *node, tf_local *object)
{
    return export(node, &(tf_object_handler){0}, object);
}

static void object_free(tf_node *node, tf_node_object *object)
{
    tf_list_remove(&object->in_node);
    tf_free(node->mem, object->revoked, sizeof(*object->revoked));
    tf_free(node->mem, object, sizeof(*object));
}

void tf_node_unexport(tf_node *node, tf_local object)
{
    if (node == NULL) {
        return;
    }
    void *user = NULL;
    if (tf_hub_object_user(node->rpc, object, &user)) {
        tf_hub_object_free(node->rpc, tf_edge_now(), object);
        object_free(node, user);
        (void)done(node, TF_OK);
    }
}

void tf_node_objects_free(tf_node *node)
{
    while (!tf_list_is_empty(&node->objects)) {
        object_free(node, TF_CONTAINER(node->objects.head.next, tf_node_object, in_node));
    }
}

/* -- what it does -------------------------------------------------------------------------------------------------- */

static tf_router_send send_of(const tf_node_message *message, tf_time now, tf_time timeout)
{
    return (tf_router_send){.target = message->target,
                            .method = message->method,
                            .args = message->args,
                            .refs = message->refs,
                            .ref_count = message->ref_count,
                            .deadline = timeout == TF_NEVER ? 0 : tf_time_max(tf_time_add(now, timeout), 1)};
}

tf_err tf_node_send_within(tf_node *node, const tf_node_message *message, tf_time timeout, tf_local *result)
{
    if (node == NULL || !tf_node_message_is_valid(message)) {
        return TF_ERR_USAGE;
    }
    const tf_time now = tf_edge_now();
    tf_router_send send = send_of(message, now, timeout);
    send.want_result = result != NULL;
    return done(node, tf_hub_call(node->rpc, now, &send, NULL, result));
}

tf_err tf_node_send(tf_node *node, const tf_node_message *message, tf_local *result)
{
    return tf_node_send_within(node, message, TF_NEVER, result);
}

tf_err tf_peer_start_call(tf_peer *peer, const tf_peer_message *message, tf_local *result)
{
    if (peer == NULL || !tf_node_message_is_valid(&message->call)) {
        return TF_ERR_USAGE;
    }
    const tf_time now = tf_edge_now();
    const tf_named_call call = {message->name, send_of(&message->call, now, message->timeout), message->outlasts_server};
    return done(tf_peer_node(peer), tf_client_call(tf_peer_client(peer), now, &call, result));
}

bool tf_peer_cancel_call(tf_peer *peer, tf_local promise)
{
    if (peer == NULL || !tf_client_cancel_call(tf_peer_client(peer), tf_edge_now(), promise)) {
        return false;
    }
    (void)done(tf_peer_node(peer), TF_OK);
    return true;
}

bool tf_call_may_have_run(tf_slice rejection)
{
    return tf_client_call_may_have_run(rejection);
}

bool tf_node_can_pass(const tf_node *node, tf_local local)
{
    tf_hub_ref_state state;
    return tf_hub_object_user(node->rpc, local, NULL) || tf_hub_describe(node->rpc, local, &state);
}

static bool has_no_kind(const tf_answer *answer)
{
    return answer->kind == TF_RESOLUTION_OBJECT && answer->object.local == TF_LOCAL_NONE;
}

tf_err tf_node_resolve(tf_node *node, const tf_answer *answers, size_t count)
{
    tf_answer *copy = NULL;
    if (node == NULL) {
        return TF_ERR_USAGE;
    }
    for (size_t i = 0; answers != NULL && count <= TF_REFS_PER_MESSAGE && i < count; i++) {
        if (!has_no_kind(&answers[i])) {
            continue;
        }
        if (copy == NULL) {
            copy = tf_alloc(node->mem, count * sizeof(*copy));
            if (copy == NULL) {
                return TF_ERR_NOMEM;
            }
            answers = memcpy(copy, answers, count * sizeof(*copy));
        }
        copy[i].kind = TF_RESOLUTION_DATA;
    }
    tf_err err =
        tf_answers_are_valid(answers, count) ? tf_hub_resolve(node->rpc, tf_edge_now(), answers, count) : TF_ERR_USAGE;
    tf_free(node->mem, copy, count * sizeof(*copy));
    return done(node, err);
}

tf_err tf_node_reject(tf_node *node, tf_local promise, tf_slice code, tf_slice message)
{
    uint8_t text[TF_REJECTION_MAX];
    tf_rejection rejection = {.code = code, .message = message};
    tf_answer answer = {.promise = promise, .kind = TF_RESOLUTION_REJECTION};
    answer.data = tf_slice_of(text, tf_rejection_write(text, &rejection));
    return answer.data.len == 0 ? TF_ERR_USAGE : tf_node_resolve(node, &answer, 1);
}

tf_err tf_node_revoke(tf_node *node, tf_local object, bool hard, tf_slice code, tf_slice message)
{
    if (node == NULL || !tf_slice_is_valid(code) || !tf_slice_is_valid(message)) {
        return TF_ERR_USAGE;
    }
    tf_result_refusal why = {.code = code, .message = message};
    return done(node, tf_hub_revoke(node->rpc, tf_edge_now(), object, hard, &why));
}

tf_err tf_node_revoke_for_good(tf_node *node, tf_local object, bool hard, tf_slice code, tf_slice message)
{
    void *user = NULL;
    if (node == NULL || !tf_hub_object_user(node->rpc, object, &user)) {
        return TF_ERR_USAGE;
    }
    tf_node_object *own = user;
    if (own->revoked != NULL && (own->revoked->is_hard || !hard)) {
        return TF_ERR_USAGE;
    }
    revocation *copy = tf_alloc(node->mem, sizeof(*copy));
    tf_err err = copy == NULL ? TF_ERR_NOMEM : tf_node_revoke(node, object, hard, code, message);
    if (err != TF_OK) {
        tf_free(node->mem, copy, sizeof(*copy));
        return err;
    }
    *copy = (revocation){.is_hard = hard, .code_len = code.len, .message_len = message.len};
    memcpy(copy->code, code.data, code.len);
    if (message.len > 0) {
        memcpy(copy->message, message.data, message.len);
    }
    tf_free(node->mem, own->revoked, sizeof(*own->revoked));
    own->revoked = copy;
    return TF_OK;
}

tf_err tf_node_hold(tf_node *node, tf_local local)
{
    if (node == NULL) {
        return TF_ERR_USAGE;
    }
    return done(node, tf_hub_hold(node->rpc, local, NULL));
}

void tf_node_drop(tf_node *node, tf_local local)
{
    if (node == NULL) {
        return;
    }
    tf_hub_release(node->rpc, tf_edge_now(), local);
    (void)done(node, TF_OK);
}

/* -- what happens -------------------------------------------------------------------------------------------------- */

int tf_call_time_left(const tf_node *node)
{
    if (node == NULL || node->call_deadline == 0) {
        return TF_FOREVER;
    }
    const tf_time now = tf_edge_now();
    return (int)tf_time_min((tf_time_max(node->call_deadline, now) - now) / TF_MS, INT32_MAX);
}

/* A call can wait long for the program to pull it. True: it was rejected, or has no promise to reject. */
static bool refuse_call(tf_node *node, const tf_app_event *event)
{
    const revocation *revoked = ((const tf_node_object *)event->user)->revoked;
    tf_err err = TF_OK;
    if (revoked != NULL) {
        err = tf_node_reject(node, event->result, tf_slice_of(revoked->code, revoked->code_len),
                             tf_slice_of(revoked->message, revoked->message_len));
    } else if (tf_call_is_late(event->deadline, tf_edge_now())) {
        const tf_slice late = tf_code_rejection(TF_CODE_CALL_EXPIRED);
        err = tf_node_resolve(node, &(tf_answer){event->result, TF_RESOLUTION_REJECTION, .data = late}, 1);
    } else {
        return false;
    }
    (void)err; /* without memory, the caller gets no answer */
    return true;
}

/* True: the object has no handler, so *out is an event for the program. */
static bool deliver_call(tf_node *node, const tf_app_event *event, tf_node_event *out)
{
    const tf_object_handler *handler = &((const tf_node_object *)event->user)->handler;
    node->call_deadline = event->deadline;
    if (handler->called == NULL) {
        *out = (tf_node_event){.type = (tf_node_event_type)TF_EVENT_CALLED,
                               .object = {event->local, TF_REF_OBJECT},
                               .local = event->result,
                               .name = event->method,
                               .data = event->args,
                               .refs = event->refs,
                               .ref_count = event->ref_count,
                               .sender = event->has_from ? event->from : (tf_node_id){{0}}};
        return true;
    }
    tf_call_info info = {.node = node,
                         .object = event->local,
                         .method = event->method,
                         .args = event->args,
                         .refs = event->refs,
                         .ref_count = event->ref_count,
                         .result = event->result,
                         .has_caller = event->has_from,
                         .caller = event->from};
    handler->called(handler->user, &info);
    return false;
}

static bool deliver_drop(const tf_app_event *event, tf_node_event *out)
{
    const tf_object_handler *handler = &((const tf_node_object *)event->user)->handler;
    if (handler->called == NULL) {
        *out = (tf_node_event){.type = (tf_node_event_type)TF_EVENT_DROPPED, .object = {event->local, TF_REF_OBJECT}};
        return true;
    }
    if (handler->dropped != NULL) {
        handler->dropped(handler->user, event->local);
    }
    return false;
}

bool tf_node_next_object_event(tf_node *node, tf_node_event *out)
{
    tf_app_event event;
    bool found = false;
    tf_services_dispatch(node);
    while (!found && tf_hub_next_app_event(node->rpc, &event)) {
        switch (event.type) {
        case TF_APP_CALL:
            found = !refuse_call(node, &event) && deliver_call(node, &event, out);
            break;
        case TF_APP_GONE:
            found = deliver_drop(&event, out);
            break;
        case TF_APP_SETTLED:
        case TF_APP_REVOKED:
            *out = (tf_node_event){.type = event.type == TF_APP_SETTLED ? TF_EVENT_SETTLED : TF_EVENT_REVOKED,
                                   .local = event.local,
                                   .resolution = event.kind,
                                   .object = event.object,
                                   .data = event.data,
                                   .refs = event.refs,
                                   .ref_count = event.ref_count,
                                   .hard = event.hard};
            found = true;
            break;
        }
    }
    return found;
}
