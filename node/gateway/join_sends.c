/* The sends of a join, from arrival to answer (G7). The hub judges each send and keeps the order guard. This file decides
 * when a send is submitted, and whether the relay or the client retries it after a refusal. */
#include "node/base/keep.h"
#include "node/base/send_room.h"
#include "node/gateway/join_internal.h"
#include "node/sys/edge_mem.h"

#define GUARD_WINDOWS 4u
#define SHARED_WINDOW_MIN 4u             /* a smaller window is a strict limit for the connection */
#define SEND_BYTES_MAX ((size_t)4 << 20) /* input pauses at this much in unanswered sends */
#define WAITING_MAX 1024u                /* and at this many sends that wait for the window */

typedef struct queued_send {
    tf_queued queued;
    tf_join *join;
    tf_join_send message;
    tf_args_send args;
    size_t size;
    uint8_t bytes[];
} queued_send;

/* The guard stores only hashes, so the ids are kept here. */
typedef struct refused_id {
    tf_list_node in_list;
    tf_slice id;
    uint8_t bytes[TF_CLIENT_ID_MAX];
} refused_id;

static queued_send *send_of(tf_queued *queued)
{
    return TF_CONTAINER(queued, queued_send, queued);
}

static bool is_new(const tf_queued *queued)
{
    return !queued->is_in_flight && queued->refused_for == TF_REFUSAL_NONE;
}

static void discard(queued_send *send)
{
    tf_caller *caller = send->join->caller;
    caller->submitted -= send->queued.is_in_flight;
    caller->waiting -= is_new(&send->queued);
    caller->send_bytes -= send->size;
    tf_send_queue_remove(&send->join->sends, &send->queued);
    tf_free(tf_edge_mem(), send, send->size);
}

/* True if the client had been told to retry this id. */
static bool forget_refusal(tf_join *join, tf_slice id)
{
    for (tf_list_node *at = join->refused.head.next; at != &join->refused.head; at = at->next) {
        refused_id *entry = TF_CONTAINER(at, refused_id, in_list);
        if (tf_slice_eq(entry->id, id)) {
            tf_list_remove(at);
            tf_free(tf_edge_mem(), entry, sizeof(*entry));
            join->refused_count--;
            return true;
        }
    }
    return false;
}

/* Returns the id that the guard is waiting for, if the client has to send it. */
static tf_slice note_refusal(tf_join *join, tf_slice id)
{
    bool fits = join->refused_count < GUARD_WINDOWS * (size_t)join->caller->window;
    refused_id *entry = fits ? tf_alloc(tf_edge_mem(), sizeof(*entry)) : NULL;
    if (entry == NULL) {
        join->overflowed = true;
    } else {
        entry->id = tf_keep(&(uint8_t *){entry->bytes}, id);
        tf_list_append(&join->refused, &entry->in_list);
        join->refused_count++;
    }
    for (tf_list_node *at = join->refused.head.next; at != &join->refused.head; at = at->next) {
        tf_slice oldest = TF_CONTAINER(at, refused_id, in_list)->id;
        if (tf_port_guard_allows(join->port, join->channel, oldest)) {
            return oldest;
        }
    }
    return tf_slice_of(NULL, 0);
}

/* Quiet joins may exceed the connection's window, up to twice its size. */
bool tf_join_sends_fit_window(const tf_join *join, size_t total, size_t own)
{
    size_t window = join->caller->window;
    size_t reserve = window < SHARED_WINDOW_MIN ? 0 : window;
    return tf_send_window_has_room(window + reserve, reserve, total, own);
}

bool tf_join_sends_are_full(const tf_caller *caller)
{
    return caller->send_bytes >= SEND_BYTES_MAX || caller->waiting >= WAITING_MAX;
}

static bool has_room(const tf_join *join)
{
    return tf_join_sends_fit_window(join, join->caller->submitted, join->sends.in_flight) &&
           join->sends.in_flight < join->max_in_flight;
}

static bool is_submitting(const tf_join *join)
{
    return join->error == TF_OK && !join->overflowed;
}

/* The answer may come, and free the send, before this returns. */
static void submit(queued_send *send)
{
    tf_join *join = send->join;
    tf_port_call call = tf_join_call(join, send);
    tf_args_send args = send->args;
    join->caller->waiting -= is_new(&send->queued);
    join->caller->submitted++;
    tf_send_queue_sent(&join->sends, &send->queued, 0); /* without transit, the time is not used */
    tf_join_note(join, tf_hub_send(&call, &args));
}

/* The guard may be waiting for a resend by the client. Refused sends follow its order, and new ones wait for them all. */
static queued_send *choose(const tf_join *join, tf_queued *first)
{
    for (tf_queued *at = first; at != NULL; at = tf_send_queue_next(&join->sends, at)) {
        tf_slice id = send_of(at)->args.client_id;
        if (is_new(at)) {
            return at == first ? send_of(at) : NULL;
        }
        if (tf_port_guard_allows(join->port, join->channel, id) ||
            !tf_port_guard_lists(join->port, join->channel, id)) {
            return send_of(at);
        }
    }
    return NULL;
}

static tf_err submit_next(tf_send_queue *queue, tf_queued *first)
{
    tf_join *join = TF_CONTAINER(queue, tf_join, sends);
    queued_send *send = is_submitting(join) ? choose(join, first) : NULL;
    if (send == NULL || ((!is_new(first) || send->message.waits_for_room) && !has_room(join))) {
        return TF_ERR_AGAIN;
    }
    submit(send);
    return TF_OK;
}

void tf_join_sends_init(tf_join *join)
{
    static const tf_send_handlers handlers = {.submit = submit_next};
    tf_send_queue_init(&join->sends, &handlers);
    tf_list_init(&join->refused);
}

/* Sends that wait for an unavailable home can keep the input paused for hours, and the other joins with it. */
static bool blocks_others(const tf_join *join)
{
    const tf_queued *oldest = tf_send_queue_next(&join->sends, NULL);
    return oldest != NULL && oldest->refused_for == TF_REFUSAL_UNAVAILABLE && join->channel->upstream != NULL &&
           join->caller->join_count > 1 && tf_join_sends_are_full(join->caller) && join->sends.resend_at != TF_NEVER;
}

tf_time tf_join_sends_run(tf_join *join, tf_time now)
{
    while (tf_send_queue_step(&join->sends, now) == TF_OK) {
    }
    if (!join->overflowed && blocks_others(join)) {
        join->overflowed = true;
        join->caller->handlers->wake(join->caller);
    }
    return tf_send_queue_deadline(&join->sends);
}

tf_err tf_join_send_add(tf_join *join, const tf_join_send *message)
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_caller *caller = join->caller;
    tf_slice id = message->client_id;
    if (id.len == 0) {
        id = tf_slice_of(made, tf_client_id_make(caller->instance, ++caller->ids_made, made));
    }
    size_t size = sizeof(queued_send) + id.len + message->body.len + message->meta.len + message->context.len;
    queued_send *send = tf_alloc(tf_edge_mem(), size);
    if (send == NULL) {
        return TF_ERR_NOMEM;
    }
    *send = (queued_send){.join = join, .message = *message, .size = size};
    uint8_t *at = send->bytes;
    send->args.client_id = tf_keep(&at, id);
    send->args.body = send->message.body = tf_keep(&at, message->body);
    send->args.meta = send->message.meta = tf_keep(&at, message->meta);
    send->message.client_id.data = send->args.client_id.data;
    send->message.context = tf_keep(&at, message->context);
    caller->send_bytes += size;
    caller->waiting++;
    tf_send_queue_add(&join->sends, &send->queued, 0);
    if (is_submitting(join) && forget_refusal(join, id)) {
        submit(send); /* its place in the order is before all that wait */
    } else {
        (void)tf_join_sends_run(join, tf_edge_now());
    }
    return TF_OK;
}

static queued_send *take_answer(tf_local promise)
{
    queued_send *send = (queued_send *)(uintptr_t)promise;
    (void)forget_refusal(send->join, send->args.client_id);
    return send;
}

void tf_join_sends_acked(const tf_port_ack *ack)
{
    queued_send *send = take_answer(ack->promise);
    send->join->caller->handlers->acked(send->join, &send->message, &ack->result);
    discard(send);
}

void tf_join_sends_refused(tf_local promise, const tf_result_refusal *refusal)
{
    queued_send *send = take_answer(promise);
    tf_join *join = send->join;
    tf_slice id = send->args.client_id;
    join->overflowed = join->overflowed || tf_port_guard_has_overflowed(join->port, join->channel);
    /* The hub refuses without a guard entry when this port already waits for the same id. */
    bool is_guarded = join->overflowed || tf_port_guard_lists(join->port, join->channel, id);
    tf_refusal cause = tf_refusal_find(refusal->code);
    bool waits = cause == TF_REFUSAL_TOO_MANY_IN_FLIGHT && (send->message.waits_for_room || !is_guarded);
    if (refusal->retryable && (waits || send->message.client_id.len == 0)) {
        join->caller->submitted--;
        join->caller->handlers->delayed(join);
        (void)tf_send_queue_retry(&join->sends, &send->queued, tf_edge_now(), cause,
                                  tf_time_max(refusal->retry_after_ms, 1));
        return;
    }
    tf_slice waiting_for = refusal->retryable ? note_refusal(join, id) : tf_slice_of(NULL, 0);
    join->caller->handlers->refused(join, &send->message, refusal, waiting_for);
    discard(send);
}

bool tf_join_is_sending(const tf_join *join)
{
    return join->sends.in_flight > 0 || choose(join, tf_send_queue_next(&join->sends, NULL)) != NULL;
}

void tf_join_sends_clear(tf_join *join)
{
    for (tf_queued *queued; (queued = tf_send_queue_next(&join->sends, NULL)) != NULL;) {
        discard(send_of(queued));
    }
    while (!tf_list_is_empty(&join->refused)) {
        (void)forget_refusal(join, TF_CONTAINER(join->refused.head.next, refused_id, in_list)->id);
    }
}
