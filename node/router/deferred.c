#include "node/router/deferred.h"

#include "node/router/router_internal.h"
#include "proto/clist.h"
#include "proto/mp.h"

typedef struct queue {
    tf_router_peer *peer;
    uint64_t key;
    size_t bytes;
    tf_list messages; /* never empty */
    tf_list_node in_peer;
} queue;

struct tf_deferred {
    tf_list_node in_queue;
    tf_list_node in_expiring; /* if it has a deadline */
    queue *queue;
    void *state;
    tf_record *record; /* held: the target of a call, or the promise of an answer */
    tf_held *call;     /* NULL: an answer */
    tf_booking booking;
};

static uint64_t calls_key(tf_local target)
{
    return 2 * target;
}

static uint64_t answers_key(const tf_record *promise)
{
    return 2 * (promise->callee != TF_LOCAL_NONE ? promise->callee : promise->local) + 1;
}

static queue *find(const tf_router_peer *peer, uint64_t key)
{
    uint64_t value = 0;
    bool found = peer != NULL && peer->deferred.by_key.count > 0 && tf_map_get(&peer->deferred.by_key, key, &value);
    return found ? (queue *)(uintptr_t)value : NULL;
}

static tf_deferred *message_at(const queue *q, tf_list_node *node)
{
    return node == &q->messages.head ? NULL : TF_CONTAINER(node, tf_deferred, in_queue);
}

static tf_deferred *first_call(const tf_router_peer *peer, tf_local target)
{
    const queue *q = find(peer, calls_key(target));
    return q == NULL ? NULL : message_at(q, q->messages.head.next);
}

static tf_deferred *after(const tf_deferred *message)
{
    return message_at(message->queue, message->in_queue.next);
}

static void *state_of(const tf_deferred *message)
{
    return message == NULL ? NULL : message->state;
}

void tf_router_set_pacer(tf_session *session, const tf_pacer *pacer)
{
    tf_router_peer *peer = tf_router_peer_of(session);
    peer->deferred.pacer = pacer;
    tf_map_init(&peer->deferred.by_key, peer->router->mem, peer->router->hash_key);
    tf_list_init(&peer->deferred.queues);
}

tf_slice tf_deferred_body(const tf_deferred *message)
{
    return message->call != NULL ? message->call->parcel.args : message->record->value->data;
}

bool tf_deferred_has_result(const tf_deferred *message)
{
    return message->call != NULL && message->call->parcel.result != NULL;
}

tf_time tf_deferred_deadline(const tf_deferred *message)
{
    return message->call != NULL ? message->call->parcel.deadline : 0;
}

size_t tf_deferred_queue_bytes(const tf_deferred *message)
{
    return message->queue->bytes;
}

void *tf_deferred_previous(const tf_deferred *message)
{
    return state_of(message_at(message->queue, message->in_queue.prev));
}

void *tf_deferred_next(const tf_deferred *message)
{
    return state_of(after(message));
}

bool tf_deferred_is_wanted(const tf_deferred *message)
{
    return message->call != NULL || tf_session_is_withheld(message->queue->peer->session, message->record);
}

bool tf_router_has_deferred(const tf_router *r, tf_local target)
{
    const tf_record *record = tf_refs_find(&r->refs, target);
    return record != NULL && first_call(tf_router_peer_of(record->owner), target) != NULL;
}

void tf_router_order_answer(tf_router *r, tf_local result, tf_local callee)
{
    tf_record *promise = tf_refs_find(&r->refs, result);
    if (promise != NULL) {
        promise->callee = callee;
    }
}

/* -- queues -------------------------------------------------------------------------------------------------------- */

static queue *open_queue(tf_router_peer *peer, uint64_t key)
{
    queue *q = find(peer, key);
    if (q != NULL) {
        return q;
    }
    q = tf_alloc(peer->router->mem, sizeof(*q));
    if (q == NULL || tf_map_put(&peer->deferred.by_key, key, (uintptr_t)q) != TF_OK) {
        tf_free(peer->router->mem, q, sizeof(*q));
        return NULL;
    }
    *q = (queue){.peer = peer, .key = key};
    tf_list_init(&q->messages);
    tf_list_append(&peer->deferred.queues, &q->in_peer);
    return q;
}

static void unlink_message(tf_deferred *message)
{
    queue *q = message->queue;
    tf_router_peer *peer = q->peer;
    q->bytes -= tf_deferred_body(message).len;
    tf_list_remove(&message->in_queue);
    tf_list_remove(&message->in_expiring);
    if (tf_list_is_empty(&q->messages)) {
        (void)tf_map_remove(&peer->deferred.by_key, q->key);
        tf_list_remove(&q->in_peer);
        tf_free(peer->router->mem, q, sizeof(*q));
    }
    tf_refs_release(&peer->router->refs, message->record);
    tf_free(peer->router->mem, message, sizeof(*message));
}

/* NULL: no memory. */
static tf_deferred *add(tf_router_peer *peer, uint64_t key, tf_record *record, tf_held *call)
{
    TF_ASSERT(peer->deferred.pacer != NULL); /* without one, no queue is ever opened */
    tf_deferred *message = tf_alloc(peer->router->mem, sizeof(*message));
    queue *q = message == NULL ? NULL : open_queue(peer, key);
    if (q == NULL) {
        tf_free(peer->router->mem, message, sizeof(*message));
        return NULL;
    }
    *message = (tf_deferred){.queue = q, .record = record, .call = call};
    tf_refs_hold(record);
    tf_list_append(&q->messages, &message->in_queue);
    q->bytes += tf_deferred_body(message).len;
    message->state = peer->deferred.pacer->added(peer->owner, message);
    if (message->state == NULL) {
        unlink_message(message);
        return NULL;
    }
    return message;
}

/* Frees the message, and returns its call. Its record stays valid until idle records are taken. */
static tf_held *take(tf_deferred *message)
{
    tf_router_peer *peer = message->queue->peer;
    tf_held *call = message->call;
    void *state = message->state;
    void *next = tf_deferred_next(message);
    if (call == NULL) {
        peer->deferred.answers--;
    } else {
        tf_session_unbook(peer->session, &message->booking);
        if (call->parcel.result != NULL) {
            call->parcel.result->deferred = NULL;
        }
    }
    unlink_message(message);
    peer->deferred.pacer->removed(peer->owner, state, next);
    return call;
}

static void reject(tf_router *r, tf_deferred *message, tf_value *value)
{
    tf_held *call = take(message);
    if (call != NULL) {
        tf_router_reject(r, call->parcel.result, value);
        tf_router_held_free(r, call);
    }
}

/* -- deadlines (D17) ----------------------------------------------------------------------------------------------- */

static tf_deferred *expiring_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_deferred, in_expiring);
}

/* Calls mostly come in the order of their deadlines, so the search starts at the end. */
static void schedule_expiry(tf_router *r, tf_deferred *message)
{
    const tf_time deadline = tf_deferred_deadline(message);
    tf_list_node *earlier = r->expiring.head.prev;
    while (earlier != &r->expiring.head && tf_deferred_deadline(expiring_at(earlier)) > deadline) {
        earlier = earlier->prev;
    }
    tf_list_insert(earlier->next, &message->in_expiring);
}

tf_time tf_router_next_expiry(const tf_router *r)
{
    return tf_list_is_empty(&r->expiring) ? TF_NEVER : tf_deferred_deadline(expiring_at(r->expiring.head.next));
}

void tf_router_expire_deferred(tf_router *r)
{
    while (tf_router_next_expiry(r) <= r->now) {
        reject(r, expiring_at(r->expiring.head.next), tf_refs_standard(&r->refs, TF_CODE_CALL_EXPIRED));
    }
}

/* -- entering the session ------------------------------------------------------------------------------------------ */

/* A call has booked its room, so only memory can run out. The session then ends, and no later call overtakes it. */
static void admit(tf_router *r, tf_deferred *message)
{
    if (tf_call_is_late(tf_deferred_deadline(message), r->now)) {
        reject(r, message, tf_refs_standard(&r->refs, TF_CODE_CALL_EXPIRED));
        return;
    }
    tf_router_peer *peer = message->queue->peer;
    tf_record *record = message->record;
    tf_booking booking = message->booking;
    tf_held *call = take(message);
    if (call == NULL) {
        tf_session_announce_withheld(peer->session, record);
        return;
    }
    tf_err err = peer->failed ? TF_ERR_CLOSED : tf_router_send_over(r, &call->parcel, record, &booking);
    if (err != TF_OK) {
        tf_router_fail(peer, err);
        tf_router_reject(r, call->parcel.result, tf_refs_standard(&r->refs, TF_CODE_DISCONNECTED));
    }
    tf_router_held_free(r, call);
}

void tf_router_admit(tf_router *r, tf_time now, tf_deferred *message)
{
    TF_ASSERT(r->turn == NULL && tf_deferred_previous(message) == NULL);
    tf_router_clock(r, now);
    admit(r, message);
    (void)tf_router_settle_all(r);
    tf_router_flush(r);
}

static void admit_calls(tf_router *r, const tf_record *target)
{
    for (tf_deferred *message; (message = first_call(tf_router_peer_of(target->owner), target->local)) != NULL;) {
        admit(r, message);
    }
}

/* -- deferring ----------------------------------------------------------------------------------------------------- */

static tf_err defer_call(tf_router_peer *to, const tf_parcel *parcel, tf_record *target, tf_pace pace)
{
    tf_router *r = to->router;
    tf_booking booking;
    tf_delivery delivery = tf_router_delivery_of(parcel, target);
    if (target->kind == TF_REF_PROMISE && tf_router_holds_too_much(r, parcel->from)) {
        return TF_ERR_AGAIN; /* a fence would add this call to those */
    }
    tf_err err = tf_session_book(to->session, &delivery, pace == TF_PACE_BEGUN, &booking);
    if (err != TF_OK) {
        return err;
    }
    tf_held *call = tf_router_copy(r, parcel);
    tf_deferred *message = call == NULL ? NULL : add(to, calls_key(target->local), target, call);
    if (message == NULL) {
        tf_router_held_free(r, call);
        tf_session_unbook(to->session, &booking);
        return TF_ERR_NOMEM;
    }
    message->booking = booking;
    if (parcel->deadline != 0) {
        schedule_expiry(r, message);
    }
    if (parcel->result != NULL) {
        parcel->result->deferred = message;
    }
    return TF_OK;
}

tf_err tf_router_send_or_defer(tf_router_peer *to, const tf_parcel *parcel, tf_record *target)
{
    const tf_pacer *pacer = to->deferred.pacer;
    const tf_outgoing call = {parcel->args.len, parcel->deadline, parcel->from != NULL || parcel->deadline != 0};
    tf_pace pace = pacer == NULL ? TF_PACE_NOW : pacer->pace(to->owner, call);
    if (parcel->overtakes || (pace == TF_PACE_NOW && first_call(to, target->local) == NULL)) {
        return tf_router_send_over(to->router, parcel, target, NULL);
    }
    /* D9: a call that returns to its sender precedes our ack of it, which any message may carry. */
    bool returns = parcel->from == to;
    tf_err err = returns ? TF_OK : defer_call(to, parcel, target, pace);
    if (returns || err == TF_ERR_USAGE) {
        admit_calls(to->router, target);
        return tf_router_send_over(to->router, parcel, target, NULL);
    }
    return err;
}

static bool answer_waits(const tf_router_peer *peer, const tf_record *promise)
{
    if (peer == NULL || peer->failed || peer->deferred.pacer == NULL || peer->deferred.answers >= TF_RESULTS_MAX) {
        return false;
    }
    if (find(peer, answers_key(promise)) != NULL) {
        return true;
    }
    if (promise->value->kind != TF_RESOLUTION_DATA) {
        return false;
    }
    const tf_outgoing answer = {.len = promise->value->data.len, .is_for_program = promise->callee != TF_LOCAL_NONE};
    return peer->deferred.pacer->pace(peer->owner, answer) != TF_PACE_NOW;
}

void tf_router_defer_answers(tf_router *r, tf_record *promise)
{
    const tf_record *object = promise->value->object;
    if (object != NULL && object->owner != NULL && tf_session_knows(object->owner, promise)) {
        admit_calls(r, object); /* D9: once told, its host calls the object directly */
    }
    for (const tf_clist_entry *entry = promise->exports; entry != NULL; entry = entry->export_next) {
        tf_router_peer *peer = tf_router_peer_of(entry->session);
        if (answer_waits(peer, promise) && add(peer, answers_key(promise), promise, NULL) != NULL) {
            peer->deferred.answers++;
            tf_session_withhold(peer->session, promise);
        }
    }
}

/* -- changes while a call waits ------------------------------------------------------------------------------------ */

/* A promise became an object of the same peer. Its calls keep the bytes that they have sent ahead. */
static bool rename_queue(queue *q, const tf_record *promise)
{
    tf_router_peer *peer = q->peer;
    tf_record *object = promise->state == TF_RECORD_RESOLVED ? promise->value->object : NULL;
    if (object == NULL || object->owner != peer->session || object->state != TF_RECORD_LIVE ||
        first_call(peer, object->local) != NULL ||
        tf_map_put(&peer->deferred.by_key, calls_key(object->local), (uintptr_t)q) != TF_OK) {
        return false;
    }
    (void)tf_map_remove(&peer->deferred.by_key, q->key);
    q->key = calls_key(object->local);
    for (tf_deferred *message = first_call(peer, object->local); message != NULL; message = after(message)) {
        tf_refs_release(&peer->router->refs, message->record);
        tf_refs_hold(object);
        message->record = object;
    }
    return true;
}

void tf_router_redirect_deferred(tf_router_peer *peer, tf_record *target)
{
    tf_router *r = peer->router;
    queue *q = find(peer, calls_key(target->local));
    if (q == NULL || rename_queue(q, target)) {
        return;
    }
    for (tf_deferred *message; (message = first_call(peer, target->local)) != NULL;) {
        if (target->kind == TF_REF_OBJECT) {
            reject(r, message, target->value);
        } else {
            tf_router_wait_for(r, target, take(message));
        }
    }
    (void)tf_router_settle_all(r); /* before the application can make another call */
}

bool tf_router_has_code(tf_slice rejection, tf_slice code)
{
    tf_reader r;
    tf_rd_init(&r, rejection);
    for (size_t pairs = tf_mp_rd_map(&r, rejection.len); pairs > 0 && tf_rd_ok(&r); pairs--) {
        if (tf_slice_eq(tf_mp_rd_str(&r, rejection.len), tf_slice_str("code"))) {
            return tf_slice_eq(tf_mp_rd_str(&r, rejection.len), code);
        }
        tf_mp_skip(&r);
    }
    return false;
}

static void reject_with(tf_router *r, tf_deferred *message, tf_slice rejection)
{
    tf_value *value = tf_value_new(&r->refs, TF_RESOLUTION_REJECTION, NULL, rejection, NULL, 0);
    reject(r, message, value != NULL ? value : tf_refs_standard(&r->refs, TF_CODE_OVERLOADED));
    tf_value_release(&r->refs, value);
}

void tf_router_guard_deferred(tf_router_peer *peer, const tf_record *result, tf_slice rejection)
{
    tf_deferred *message = first_call(peer, result->callee);
    if (message == NULL || !tf_router_has_code(rejection, tf_slice_str("overloaded"))) {
        return;
    }
    for (tf_deferred *next = NULL; message != NULL; message = next) {
        next = after(message);
        if (message->call->parcel.result != NULL) {
            reject_with(peer->router, message, rejection);
        }
    }
}

bool tf_router_recall(tf_router *r, tf_local result, tf_slice rejection)
{
    const tf_record *promise = tf_refs_find(&r->refs, result);
    if (promise == NULL || promise->deferred == NULL) {
        return false;
    }
    reject_with(r, promise->deferred, rejection);
    return true;
}

void tf_router_recall_notices(tf_session *session, tf_local target)
{
    tf_router_peer *peer = tf_router_peer_of(session);
    for (tf_deferred *message = first_call(peer, target), *next = NULL; message != NULL; message = next) {
        next = after(message);
        if (message->booking.share == 0 && message->call->parcel.result == NULL) {
            tf_router_held_free(peer->router, take(message));
        }
    }
}

void tf_router_end_deferred(tf_router_peer *peer)
{
    tf_router *r = peer->router;
    if (peer->deferred.pacer == NULL) {
        return;
    }
    for (tf_list_node *node; (node = tf_list_first(&peer->deferred.queues)) != NULL;) {
        const queue *q = TF_CONTAINER(node, queue, in_peer);
        reject(r, TF_CONTAINER(q->messages.head.next, tf_deferred, in_queue),
               tf_refs_standard(&r->refs, TF_CODE_DISCONNECTED));
    }
    tf_map_clear(&peer->deferred.by_key);
}
