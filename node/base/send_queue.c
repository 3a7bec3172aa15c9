#include "node/base/send_queue.h"

#define RETRY_AFTER_MAX_MS 60000u

static tf_queued *send_at(const tf_send_queue *queue, tf_list_node *node)
{
    return node == &queue->sends.head ? NULL : TF_CONTAINER(node, tf_queued, in_queue);
}

tf_queued *tf_send_queue_next(const tf_send_queue *queue, const tf_queued *send)
{
    return send_at(queue, send == NULL ? queue->sends.head.next : send->in_queue.next);
}

tf_queued *tf_send_queue_waiting(const tf_send_queue *queue)
{
    return send_at(queue, queue->cursor);
}

size_t tf_send_queue_allowance(const tf_send_queue *queue)
{
    return queue->resend_at != TF_NEVER || queue->in_flight >= queue->window ? 0 : queue->window - queue->in_flight;
}

static void restart(tf_send_queue *queue, size_t window)
{
    queue->cursor = queue->sends.head.next;
    queue->window = window;
    queue->resend_at = TF_NEVER;
}

void tf_send_queue_init(tf_send_queue *queue, const tf_send_handlers *handlers)
{
    *queue = (tf_send_queue){.handlers = handlers};
    tf_list_init(&queue->sends);
    restart(queue, SIZE_MAX);
}

void tf_send_queue_add(tf_send_queue *queue, tf_queued *send, tf_time now)
{
    send->sent_since = now;
    queue->waiting_bytes += send->size;
    tf_list_append(&queue->sends, &send->in_queue);
    if (queue->cursor == &queue->sends.head) {
        queue->cursor = &send->in_queue;
    }
}

static void land(tf_send_queue *queue, tf_queued *send)
{
    queue->in_flight -= send->is_in_flight;
    queue->waiting_bytes += send->is_in_flight ? send->size : 0;
    send->is_in_flight = false;
}

void tf_send_queue_remove(tf_send_queue *queue, tf_queued *send)
{
    queue->window += send->is_in_flight && queue->window < SIZE_MAX;
    land(queue, send);
    queue->waiting_bytes -= tf_list_has(&send->in_queue) ? send->size : 0;
    if (queue->cursor == &send->in_queue) {
        queue->cursor = send->in_queue.next;
    }
    tf_list_remove(&send->in_queue);
}

void tf_send_queue_sent(tf_send_queue *queue, tf_queued *send, tf_time now)
{
    tf_send_queue_remove(queue, send);
    tf_list_insert(queue->cursor, &send->in_queue);
    send->is_in_flight = true;
    queue->in_flight++;
    if (!send->was_sent && queue->transit != 0) {
        send->was_sent = true;
        send->sent_since = now;
    }
}

void tf_send_queue_reset(tf_send_queue *queue)
{
    for (tf_list_node *node = queue->sends.head.next; node != queue->cursor; node = node->next) {
        land(queue, TF_CONTAINER(node, tf_queued, in_queue));
    }
    restart(queue, SIZE_MAX);
}

static tf_time expires_at(const tf_send_queue *queue, const tf_queued *send)
{
    return send == NULL || send->drop_at == 0 ? TF_NEVER : send->drop_at - tf_time_min(send->drop_at, queue->lead);
}

/* A resend must arrive while the receiver still knows the client id, or the message could be stored twice (S2). */
static tf_time too_old_at(const tf_send_queue *queue, const tf_queued *send)
{
    if (!send->was_sent || queue->dedup_age_ms == 0 || queue->dedup_age_ms >= TF_NEVER / TF_MS) {
        return TF_NEVER;
    }
    tf_time age = queue->dedup_age_ms * TF_MS;
    return tf_time_add(send->sent_since, age - tf_time_min(age, tf_time_add(queue->transit, send->sent_before)));
}

static tf_time retried_out_at(const tf_send_queue *queue, const tf_queued *send)
{
    bool is_limited = queue->retry_limit != 0 && send->refused_for != TF_REFUSAL_NONE;
    return is_limited ? tf_time_add(send->refused_since, queue->retry_limit) : TF_NEVER;
}

static tf_send_fate fate_of(const tf_send_queue *queue, const tf_queued *send, tf_time now)
{
    tf_time too_old = too_old_at(queue, send);
    tf_time retried_out = retried_out_at(queue, send);
    if (now >= expires_at(queue, send)) {
        return TF_SEND_EXPIRED;
    }
    if (now < tf_time_min(too_old, retried_out)) {
        return TF_SEND_KEPT;
    }
    return too_old < retried_out ? TF_SEND_TOO_OLD : TF_SEND_RETRIED_OUT;
}

bool tf_send_queue_may_join(const tf_send_queue *queue, const tf_queued *send, size_t before, tf_time now)
{
    return send != NULL && before < tf_send_queue_allowance(queue) && fate_of(queue, send, now) == TF_SEND_KEPT;
}

static void pause_until(tf_send_queue *queue, tf_time due)
{
    queue->resend_at = queue->resend_at == TF_NEVER ? due : tf_time_max(queue->resend_at, due);
}

/* A caller may stop at the retry limit. So no later send goes in the same turn, or it could be stored unreported. */
static void let_caller_stop(tf_send_queue *queue, tf_send_fate fate, tf_time now)
{
    const bool has_several = queue->sends.head.next != queue->sends.head.prev;
    if (fate == TF_SEND_RETRIED_OUT && has_several) {
        pause_until(queue, now + 1);
    }
}

tf_send_fate tf_send_queue_retry(tf_send_queue *queue, tf_queued *send, tf_time now, tf_refusal cause,
                                 uint64_t after_ms)
{
    land(queue, send);
    send->refused_since = send->refused_for == TF_REFUSAL_NONE ? now : send->refused_since;
    send->refused_for = cause != TF_REFUSAL_NONE ? cause : TF_REFUSAL_UNAVAILABLE;
    tf_send_fate fate = fate_of(queue, send, now);
    if (fate == TF_SEND_KEPT || fate == TF_SEND_EXPIRED) { /* later sends would meet the same refusal */
        pause_until(queue, tf_time_add(now, (after_ms < RETRY_AFTER_MAX_MS ? after_ms : RETRY_AFTER_MAX_MS) * TF_MS));
    }
    let_caller_stop(queue, fate, now);
    return fate;
}

void tf_send_queue_hold(const tf_send_queue *queue, tf_queued *first, tf_time now, tf_refusal cause)
{
    for (tf_queued *send = first; queue->retry_limit != 0 && send != NULL; send = tf_send_queue_next(queue, send)) {
        if (send->refused_for == TF_REFUSAL_NONE) {
            send->refused_since = now;
            send->refused_for = cause;
        }
    }
}

/* Sends are given up in their order, except that expired ones do not wait for the answers to earlier ones. */
static tf_time first_overdue(const tf_send_queue *queue, tf_queued **out)
{
    tf_queued *oldest = tf_send_queue_next(queue, NULL);
    tf_time at = TF_NEVER;
    if (oldest != NULL && !oldest->is_in_flight) {
        at = tf_time_min(expires_at(queue, oldest),
                         tf_time_min(too_old_at(queue, oldest), retried_out_at(queue, oldest)));
    }
    tf_queued *waiting = tf_send_queue_waiting(queue);
    *out = expires_at(queue, waiting) < at ? waiting : oldest;
    return tf_time_min(at, expires_at(queue, waiting));
}

tf_time tf_send_queue_deadline(const tf_send_queue *queue)
{
    tf_queued *send = NULL;
    return tf_time_min(first_overdue(queue, &send), queue->in_flight == 0 ? queue->resend_at : TF_NEVER);
}

tf_err tf_send_queue_tick(tf_send_queue *queue, tf_time now)
{
    tf_queued *send = NULL;
    tf_err err = TF_OK;
    if (queue->in_flight == 0 && now >= queue->resend_at) {
        restart(queue, queue->transit != 0 ? 1 : SIZE_MAX);
    }
    while (err == TF_OK && now >= first_overdue(queue, &send)) {
        const tf_send_fate fate = fate_of(queue, send, now);
        let_caller_stop(queue, fate, now);
        err = queue->handlers->give_up(send, fate);
    }
    return err;
}

tf_err tf_send_queue_step(tf_send_queue *queue, tf_time now)
{
    tf_err err = tf_send_queue_tick(queue, now);
    tf_queued *send = tf_send_queue_waiting(queue);
    if (err != TF_OK || send == NULL || tf_send_queue_allowance(queue) == 0) {
        return err != TF_OK ? err : TF_ERR_AGAIN;
    }
    tf_send_fate fate = fate_of(queue, send, now);
    if (fate == TF_SEND_RETRIED_OUT) { /* a tick reports it after the answers to earlier sends */
        let_caller_stop(queue, fate, now);
        return TF_ERR_AGAIN;
    }
    return fate == TF_SEND_KEPT ? queue->handlers->submit(queue, send) : queue->handlers->give_up(send, fate);
}
