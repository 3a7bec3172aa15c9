/* The sends of a join, from arrival to answer (G7). The hub judges each send and keeps the order guard. This file decides
 * when a send is submitted, and whether the gateway or the client retries it after a refusal. */
#include "node/base/keep.h"
#include "node/gateway/internal.h"

#define GUARD_WINDOWS 4u

typedef struct queued_send {
    tf_list_node in_list;
    tf_list *list; /* waiting, submitted or held */
    tf_gw_request request;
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

static queued_send *send_at(tf_list_node *node)
{
    return TF_CONTAINER(node, queued_send, in_list);
}

/* A NULL list frees the send. */
static void move(queued_send *send, tf_list *list)
{
    tf_gw_join *join = send->request.join;
    tf_gw_conn *conn = join->conn;
    conn->submitted = conn->submitted + (list == &join->submitted) - (send->list == &join->submitted);
    conn->waiting = conn->waiting + (list == &join->waiting) - (send->list == &join->waiting);
    tf_list_remove(&send->in_list);
    send->list = list;
    if (list != NULL) {
        tf_list_append(list, &send->in_list);
    } else {
        conn->send_bytes -= send->size;
        tf_free(tf_edge_mem(), send, send->size);
    }
}

/* True if the client had been told to retry this id. */
static bool forget_refusal(tf_gw_join *join, tf_slice id)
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
static tf_slice note_refusal(tf_gw_join *join, tf_slice id)
{
    bool fits = join->refused_count < GUARD_WINDOWS * (size_t)join->conn->gateway->window;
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

static bool waits_for_room(const tf_gw_request *request)
{
    return !request->conn->is_phoenix || request->is_post || request->client_id.len == 0;
}

static bool has_room(const tf_gw_join *join)
{
    return join->conn->submitted < join->conn->gateway->window;
}

static bool is_submitting(const tf_gw_join *join)
{
    return join->error == TF_OK && !join->overflowed;
}

/* The answer may come, and free the send, before this returns. */
static void submit(queued_send *send)
{
    tf_gw_join *join = send->request.join;
    tf_port_call call = tf_gw_join_call(join, send);
    tf_args_send args = send->args;
    move(send, &join->submitted);
    tf_gw_join_note(join, tf_hub_send(&call, &args));
}

static void submit_waiting(tf_gw_join *join)
{
    while (is_submitting(join) && tf_list_is_empty(&join->held) && !tf_list_is_empty(&join->waiting)) {
        queued_send *send = send_at(join->waiting.head.next);
        if (waits_for_room(&send->request) && !has_room(join)) {
            return;
        }
        submit(send);
    }
}

static queued_send *next_retry(const tf_gw_join *join)
{
    for (tf_list_node *at = join->held.head.next; at != &join->held.head; at = at->next) {
        queued_send *send = send_at(at);
        tf_slice id = send->args.client_id;
        if (tf_port_guard_allows(join->port, join->channel, id) ||
            !tf_port_guard_lists(join->port, join->channel, id)) {
            return send;
        }
    }
    return NULL;
}

tf_time tf_gw_sends_run(tf_gw_join *join, tf_time now)
{
    for (queued_send *send; is_submitting(join) && has_room(join) && (send = next_retry(join)) != NULL;) {
        if (now < join->retry_at) {
            return join->retry_at;
        }
        submit(send);
    }
    submit_waiting(join);
    return TF_NEVER;
}

void tf_gw_sends_add(const tf_gw_request *request, tf_slice body, tf_slice meta)
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_gw_conn *conn = request->conn;
    tf_gw_join *join = request->join;
    tf_slice id = request->client_id;
    if (id.len == 0) {
        id = tf_slice_of(made, tf_client_id_make(conn->instance, ++conn->ids_made, made));
    }
    tf_slice reply_to = tf_slice_of(request->reply_to, request->reply_to == NULL ? 0 : strlen(request->reply_to) + 1);
    size_t size = sizeof(queued_send) + id.len + body.len + meta.len + reply_to.len;
    queued_send *send = tf_alloc(tf_edge_mem(), size);
    if (send == NULL) {
        tf_gw_conn_out_of_memory(conn);
        return;
    }
    *send = (queued_send){.request = *request, .size = size};
    uint8_t *at = send->bytes;
    send->args.client_id = tf_keep(&at, id);
    send->args.body = tf_keep(&at, body);
    send->args.meta = tf_keep(&at, meta);
    send->request.client_id.data = send->args.client_id.data;
    send->request.reply_to = reply_to.len == 0 ? NULL : (const char *)tf_keep(&at, reply_to).data;
    conn->send_bytes += size;
    if (is_submitting(join) && forget_refusal(join, id)) {
        submit(send); /* its place in the order is before all that wait */
    } else {
        move(send, &join->waiting);
        submit_waiting(join);
    }
}

static queued_send *take_answer(tf_local promise)
{
    queued_send *send = (queued_send *)(uintptr_t)promise;
    tf_gw_conn *conn = send->request.conn;
    if (conn->paused && evbuffer_get_length(conn->socket.out) == 0) {
        conn->heard_at = tf_edge_now(); /* the client is waiting for the relay, not idle */
    }
    (void)forget_refusal(send->request.join, send->args.client_id);
    return send;
}

void tf_gw_sends_acked(const tf_port_ack *ack)
{
    queued_send *send = take_answer(ack->promise);
    send->request.join->retry_at = 0;
    tf_gw_ack(&send->request, &ack->result);
    move(send, NULL);
}

void tf_gw_sends_refused(tf_local promise, const tf_result_refusal *refusal)
{
    queued_send *send = take_answer(promise);
    tf_gw_join *join = send->request.join;
    tf_slice id = send->args.client_id;
    join->overflowed = join->overflowed || tf_port_guard_has_overflowed(join->port, join->channel);
    /* The hub refuses without a guard entry when this port already waits for the same id. */
    bool is_guarded = join->overflowed || tf_port_guard_lists(join->port, join->channel, id);
    bool waits = tf_refusal_find(refusal->code) == TF_REFUSAL_TOO_MANY_IN_FLIGHT &&
                 (waits_for_room(&send->request) || !is_guarded);
    if (refusal->retryable && (waits || send->request.client_id.len == 0)) {
        join->retry_at = tf_time_add(tf_edge_now(), tf_time_max(refusal->retry_after_ms, 1) * TF_MS);
        move(send, &join->held);
        return;
    }
    tf_gw_refuse(&send->request, refusal, refusal->retryable ? note_refusal(join, id) : tf_slice_of(NULL, 0));
    move(send, NULL);
}

bool tf_gw_sends_are_advancing(const tf_gw_join *join)
{
    return !tf_list_is_empty(&join->submitted) || next_retry(join) != NULL ||
           (!tf_list_is_empty(&join->waiting) && tf_list_is_empty(&join->held));
}

void tf_gw_sends_clear(tf_gw_join *join)
{
    tf_list *lists[] = {&join->waiting, &join->submitted, &join->held};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        while (!tf_list_is_empty(lists[i])) {
            move(send_at(lists[i]->head.next), NULL);
        }
    }
    while (!tf_list_is_empty(&join->refused)) {
        (void)forget_refusal(join, TF_CONTAINER(join->refused.head.next, refused_id, in_list)->id);
    }
}
