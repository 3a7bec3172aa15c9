/* Forwards sends to the home under their origin, in order and across sessions (N10). */
#include "node/client/flight.h"
#include "node/mesh/mirror_internal.h"
#include "proto/mp.h"

#define HOPS_MAX 8u
#define FORWARDS_MAX                                                                                                   \
    4096u /* queued for one channel; also in flight to one home, which leaves results for other calls */
#define FORWARD_BYTES ((size_t)32 << 20)
#define HELD "this channel has metered = no, and the mirror reaches its home only over a metered uplink"
#define NO_RELAY_RIGHT "the home does not let this mirror forward sends; set relay = yes in the home's [peer] section"

typedef struct forward {
    tf_queued queued;
    tf_pending *send;
    uint64_t hops;
    bool is_guarded; /* it is behind a refused send, and must not be sent again by us */
} forward;

typedef struct send_call {
    tf_home_call call;
    tf_list_node in_mirror;
    tf_mirror *mirror;
    tf_flight flight;
    tf_queued *room[];
} send_call;

static forward *forward_of(tf_queued *queued)
{
    return TF_CONTAINER(queued, forward, queued);
}

static forward *forward_at(tf_list_node *node)
{
    return TF_CONTAINER(node, forward, queued.in_queue);
}

static uint64_t size_of(const forward *f)
{
    return f->send->body_len + f->send->meta_len;
}

static bool has_same_origin(const tf_pending *a, const tf_pending *b)
{
    return a->instance == b->instance && tf_node_id_eq(&a->origin, &b->origin);
}

tf_refusal tf_mirror_judge(const tf_channel *channel, const tf_args_send *send, tf_slice *message)
{
    const tf_mirror *mirror = tf_mirror_of(channel);
    const tf_home *home = mirror->call.home;
    if (send->hops >= HOPS_MAX) {
        *message = tf_slice_str("the send passed 8 mirrors without reaching a home; check for a cycle of homes");
        return TF_REFUSAL_FORBIDDEN;
    }
    if (home->conn == NULL || !tf_link_is_live(home->conn->link)) {
        *message = tf_slice_str("the home of this channel is unreachable");
        return TF_REFUSAL_UNAVAILABLE;
    }
    if (tf_source_is_held(&mirror->source, home->conn)) {
        *message = tf_slice_str(HELD);
        return TF_REFUSAL_UNAVAILABLE;
    }
    if (tf_retry_holds(&mirror->send_retry, send->body.len + send->meta.len)) {
        *message = mirror->send_retry.request.code == TF_REFUSAL_STORE_FULL
                       ? tf_slice_str("the store of this channel's home is full; free space or trim a channel there")
                       : tf_slice_str("the home of this channel is temporarily unavailable");
        return mirror->send_retry.request.code;
    }
    bool has_room = tf_send_has_room((tf_send_load){FORWARDS_MAX, FORWARD_BYTES},
                                     (tf_send_load){home->forward_count, home->forward_bytes}, mirror->load,
                                     send->body.len + send->meta.len);
    return has_room ? TF_REFUSAL_NONE : TF_REFUSAL_OVERLOADED;
}

tf_err tf_mirror_forward(tf_pending *send, uint64_t hops)
{
    tf_mirror *mirror = tf_mirror_of(send->channel);
    tf_home *home = mirror->call.home;
    forward *f = tf_alloc(home->rpc->mem, sizeof(*f));
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (forward){.send = send, .hops = hops + 1};
    f->queued.size = sizeof(tf_node_id) + tf_hub_pending_body(send).len + tf_hub_pending_meta(send).len;
    home->forward_count++;
    home->forward_bytes += send->size;
    tf_send_load_add(&mirror->load, (tf_send_load){1, send->size});
    tf_send_queue_add(&mirror->sends, &f->queued, home->rpc->now);
    tf_mirror_activate(mirror);
    return TF_OK;
}

/* Frees the forward, and returns its send to be answered. */
static tf_pending *take(forward *f)
{
    tf_pending *send = f->send;
    tf_mirror *mirror = tf_mirror_of(send->channel);
    tf_home *home = mirror->call.home;
    if (&f->queued == tf_send_queue_waiting(&mirror->sends)) {
        tf_source_cancel(&mirror->source);
    }
    home->forwards_in_flight -= f->queued.is_in_flight;
    home->forward_count--;
    home->forward_bytes -= send->size;
    tf_send_load_remove(&mirror->load, (tf_send_load){1, send->size});
    tf_send_queue_remove(&mirror->sends, &f->queued);
    if (!tf_mirror_has_sends(mirror)) {
        tf_source_sleep(&mirror->source);
    }
    tf_free(home->rpc->mem, f, sizeof(*f));
    return send;
}

/* The home's "this key" is the mirror's, which the sender would take for its own. Other messages stay as they are. */
static tf_slice name_the_mirror(tf_slice message, uint8_t out[TF_REFUSAL_MESSAGE_MAX])
{
    const tf_slice said = tf_slice_str("this key has no ");
    size_t at = 0;
    while (at + said.len <= message.len && memcmp(message.data + at, said.data, said.len) != 0) {
        at++;
    }
    if (at + said.len > message.len) {
        return message;
    }
    const tf_slice parts[] = {tf_slice_str("the home refused the mirror: "), tf_slice_of(message.data, at),
                              tf_slice_str("the mirror's key has no "),
                              tf_slice_of(message.data + at + said.len, message.len - at - said.len)};
    tf_slice text = {out, 0};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        size_t room = TF_REFUSAL_MESSAGE_MAX - text.len;
        size_t len = parts[i].len < room ? parts[i].len : room;
        memcpy(out + text.len, parts[i].data, len);
        text.len += len;
    }
    return tf_utf8_is_valid(text) ? text : message;
}

static void refuse(forward *f, const tf_result_refusal *refusal)
{
    tf_hub *hub = tf_mirror_of(f->send->channel)->call.home->hub;
    uint8_t text[TF_REFUSAL_MESSAGE_MAX];
    tf_result_refusal told = *refusal;
    told.message = name_the_mirror(refusal->message, text);
    tf_hub_forward_refused(hub, take(f), &told);
}

static void refuse_finally(forward *f, tf_slice code, tf_slice message)
{
    refuse(f,
           &(tf_result_refusal){.code = f->queued.was_sent ? tf_slice_str(TF_SEND_UNKNOWN) : code, .message = message});
}

void tf_mirror_sends_refuse(tf_mirror *mirror, tf_slice code, tf_slice message)
{
    while (tf_mirror_has_sends(mirror)) {
        refuse_finally(forward_of(tf_send_queue_waiting(&mirror->sends)), code, message);
    }
}

static tf_err give_up(tf_queued *send, tf_send_fate fate)
{
    TF_ASSERT(fate == TF_SEND_TOO_OLD);
    refuse_finally(forward_of(send), tf_slice_str(TF_SEND_UNKNOWN),
                   tf_slice_str("no ack within the home's dedup_age; the message may be stored"));
    return TF_OK;
}

/* -- retryable refusals: the origin retries, not the mirror -------------------------------------------------------- */

/* Call it for the newest send first. */
static void guard(forward *f, tf_refusal code)
{
    if (!f->is_guarded) {
        f->is_guarded = true;
        tf_hub_guard_pending(f->send, code);
    }
}

static void refuse_guarded(tf_mirror *mirror, const tf_result_refusal *refusal)
{
    for (tf_queued *at = tf_send_queue_waiting(&mirror->sends); at != NULL;) {
        forward *f = forward_of(at);
        at = tf_send_queue_next(&mirror->sends, at);
        if (f->is_guarded) {
            refuse(f, refusal);
        }
    }
}

static void refuse_guarded_as_unavailable(tf_mirror *mirror, tf_slice message)
{
    refuse_guarded(mirror, &(tf_result_refusal){.code = tf_refusal_code(TF_REFUSAL_UNAVAILABLE),
                                                .message = message,
                                                .retryable = true,
                                                .retry_after_ms = tf_refusal_retry_after_ms(TF_REFUSAL_UNAVAILABLE)});
}

/* The sends of a call have one origin, so its first one stands for all. */
static void recall_guarded(const tf_mirror *mirror, const tf_result_refusal *refusal)
{
    const tf_list_node *end = &mirror->send_calls.head;
    for (tf_list_node *node = end->next; node != end; node = node->next) {
        const send_call *c = TF_CONTAINER(node, send_call, in_mirror);
        if (c->room[0] != NULL && forward_of(c->room[0])->is_guarded) {
            tf_rpc_recall_send(c->call.home->rpc, c->call.promise, refusal);
        }
    }
}

/* Our next message acknowledges this refusal, which lifts the home's order guard (S7). Ours must be up before that. */
static void refuse_in_order(tf_mirror *mirror, forward *f, const tf_result_refusal *refusal)
{
    tf_refusal code = tf_refusal_find(refusal->code);
    bool concerns_all_origins = code == TF_REFUSAL_STORE_FULL || code == TF_REFUSAL_UNAVAILABLE;
    if (concerns_all_origins && !tf_retry_holds(&mirror->send_retry, size_of(f))) {
        tf_args_ready request = {tf_channel_name(mirror->channel), TF_READY_SEND, code, size_of(f), 0};
        tf_retry_refused(&mirror->send_retry, &mirror->call.home->retries, &request);
    }
    for (tf_list_node *node = mirror->sends.sends.head.prev; node != f->queued.in_queue.prev; node = node->prev) {
        if (has_same_origin(forward_at(node)->send, f->send)) {
            guard(forward_at(node), tf_refusal_is_retryable(code) ? code : TF_REFUSAL_UNAVAILABLE);
        }
    }
    recall_guarded(mirror, refusal);
    refuse(f, refusal);
    refuse_guarded(mirror, refusal);
}

/* Held sends go back to their origins, so that they occupy no window. Those that may be stored have to stay. */
static void held(tf_source *source)
{
    tf_mirror *mirror = TF_CONTAINER(source, tf_mirror, source);
    const tf_list_node *end = &mirror->sends.sends.head;
    for (tf_list_node *node = end->prev; node != end && !forward_at(node)->queued.was_sent; node = node->prev) {
        guard(forward_at(node), TF_REFUSAL_UNAVAILABLE);
    }
    refuse_guarded_as_unavailable(mirror, tf_slice_str(HELD));
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static tf_slice client_id(tf_queued *send)
{
    return tf_hub_pending_client_id(forward_of(send)->send);
}

static void acked(tf_queued *const *forwards, const tf_outcome *outcome)
{
    tf_mirror *mirror = tf_mirror_of(forward_of(forwards[0])->send->channel);
    tf_hub *hub = mirror->call.home->hub;
    if (!tf_retry_is_waiting(&mirror->send_retry)) {
        tf_retry_succeeded(&mirror->send_retry);
    }
    tf_pending *sends[TF_BATCH_ITEMS];
    tf_port_ack acks[TF_BATCH_ITEMS];
    uint8_t ids[TF_BATCH_ITEMS][TF_ACTIVITY_ID_MAX];
    for (size_t i = 0; i < outcome->count; i++) {
        sends[i] = take(forward_of(forwards[i]));
        acks[i] = (tf_port_ack){sends[i]->first.promise, tf_outcome_ack(outcome, i, ids[i])};
        acks[i].result.client_id = tf_hub_pending_client_id(sends[i]);
    }
    tf_hub_forwards_acked(hub, sends, acks, outcome->count);
}

static tf_err refused(tf_queued *send, const tf_result_refusal *refusal)
{
    forward *f = forward_of(send);
    tf_mirror *mirror = tf_mirror_of(f->send->channel);
    if (refusal->retryable && !f->is_guarded) {
        refuse_in_order(mirror, f, refusal);
        return TF_OK;
    }
    refuse(f, refusal);
    if (tf_refusal_find(refusal->code) == TF_REFUSAL_CHANNEL_NOT_FOUND && mirror->sends.in_flight == 0) {
        tf_mirror_close(mirror);
        tf_mirror_activate(mirror);
    }
    return TF_OK;
}

static size_t call_size(size_t count)
{
    return sizeof(send_call) + count * sizeof(tf_queued *);
}

static void free_call(send_call *c)
{
    tf_home_cancel(&c->call);
    tf_list_remove(&c->in_mirror);
    tf_free(c->call.home->rpc->mem, c, call_size(c->flight.count));
}

static tf_err answered(tf_home_call *call, const tf_router_event *result, const tf_result_refusal *refusal)
{
    static const tf_flight_handlers handlers = {client_id, acked, refused};
    (void)refusal;
    send_call *c = TF_CONTAINER(call, send_call, call);
    tf_list_remove(&c->in_mirror); /* its last refusal may close the mirror */
    tf_err err = tf_flight_resolve(&c->flight, &handlers, call->home->conn, result, &call->awaited, &call->promise);
    if (err == TF_OK && c->flight.open > 0) {
        tf_list_append(&c->mirror->send_calls, &c->in_mirror);
    } else {
        free_call(c);
    }
    return err;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

/* A date by a sender's unknown clock passes unchanged. */
static tf_args_send args_of(const tf_conn *home, const forward *f)
{
    const int64_t ahead_ms =
        f->send->has_lifetime ? tf_session_clock_ahead(&home->session_clock, home->rpc->dating) : 0;
    return (tf_args_send){.client_id = tf_hub_pending_client_id(f->send),
                          .body = tf_hub_pending_body(f->send),
                          .meta = tf_hub_pending_meta(f->send),
                          .expires_ms = (uint64_t)tf_expiry_shift(f->send->expires_ms, ahead_ms),
                          .has_origin = true,
                          .origin = f->send->origin,
                          .instance = f->send->instance,
                          .hops = f->hops};
}

static bool has_window(const tf_mirror *mirror, size_t before)
{
    return tf_send_window_has_room(FORWARDS_MAX, FORWARDS_MAX / TF_SEND_RESERVE_PART,
                                   mirror->call.home->forwards_in_flight + before, mirror->sends.in_flight + before);
}

/* A batch has one origin and number of hops (C27), and its acks go back together. */
static bool may_share_batch(const forward *a, const forward *b)
{
    return has_same_origin(a->send, b->send) && a->hops == b->hops && a->send->first.port == b->send->first.port &&
           (a->send->first.promise == TF_LOCAL_NONE) == (b->send->first.promise == TF_LOCAL_NONE);
}

static void gather(const tf_mirror *mirror, tf_queued *first, tf_batch *batch)
{
    const tf_home *home = mirror->call.home;
    tf_time now = home->rpc->now;
    size_t most = tf_flight_begin_batch(batch, &mirror->source, first, FORWARDS_MAX - home->forwards_in_flight);
    for (tf_queued *at = first; batch->count < most && tf_send_queue_may_join(&mirror->sends, at, batch->count, now);
         at = tf_send_queue_next(&mirror->sends, at)) {
        tf_args_send args = args_of(home->conn, forward_of(at));
        if (!may_share_batch(forward_of(first), forward_of(at)) || !has_window(mirror, batch->count) ||
            !tf_batch_add_send(batch, &args)) {
            return;
        }
    }
}

/* Calls the home with the first `count` waiting sends. */
static tf_err call_home(tf_mirror *mirror, size_t count, const tf_writer *args)
{
    tf_home *home = mirror->call.home;
    send_call *c = tf_alloc(home->rpc->mem, call_size(count));
    if (c == NULL) {
        return TF_ERR_NOMEM;
    }
    *c = (send_call){.call.home = home, .mirror = mirror};
    c->flight = tf_flight_of(&mirror->sends, count, c->room);
    tf_router_send send = {.target = mirror->remote,
                           .method = count > 1 ? tf_slice_str("sends") : tf_slice_str("send")};
    tf_err err = tf_home_ask(&c->call, send, args, answered);
    if (err != TF_OK) {
        free_call(c);
        return err;
    }
    tf_list_append(&mirror->send_calls, &c->in_mirror);
    home->forwards_in_flight += count;
    for (size_t i = 0; i < count; i++) {
        tf_send_queue_sent(&mirror->sends, c->room[i], home->rpc->now);
    }
    return TF_OK;
}

static tf_err submit(tf_send_queue *queue, tf_queued *first)
{
    tf_mirror *mirror = TF_CONTAINER(queue, tf_mirror, sends);
    tf_batch batch;
    if (!has_window(mirror, 0)) {
        return TF_ERR_AGAIN;
    }
    tf_batch_init(&batch, 0);
    if (tf_send_queue_next(queue, first) != NULL && tf_flight_may_batch(mirror->call.home->conn, FORWARDS_MAX)) {
        gather(mirror, first, &batch);
    }
    if (batch.count > 1) {
        return tf_source_offer(&mirror->source, tf_batch_args(&batch)) ? call_home(mirror, batch.count, &batch.w)
                                                                       : TF_OK;
    }
    tf_args_send args = args_of(mirror->call.home->conn, forward_of(first));
    tf_writer w = tf_home_args(mirror->call.home);
    tf_args_send_write(&w, &args);
    tf_err err =
        tf_source_offer(&mirror->source, tf_slice_of(w.start, tf_wr_len(&w))) ? call_home(mirror, 1, &w) : TF_OK;
    if (err == TF_ERR_LIMIT_BYTES) {
        refuse_finally(forward_of(first), tf_refusal_code(TF_REFUSAL_MESSAGE_TOO_LARGE),
                       tf_slice_str("above the home's max_message"));
        return TF_OK;
    }
    return err;
}

static tf_err take_turn(tf_source *source, size_t size)
{
    (void)size;
    tf_mirror *mirror = TF_CONTAINER(source, tf_mirror, source);
    tf_err err = tf_send_queue_step(&mirror->sends, mirror->call.home->rpc->now);
    if (!tf_mirror_has_sends(mirror)) {
        tf_source_sleep(source);
    }
    return err;
}

static uint64_t waiting_bytes(const tf_source *source)
{
    return TF_CONST_CONTAINER(source, tf_mirror, source)->sends.waiting_bytes;
}

static uint64_t allowance(const tf_source *source)
{
    const tf_mirror *mirror = TF_CONST_CONTAINER(source, tf_mirror, source);
    return tf_flight_allowance(&mirror->sends, FORWARDS_MAX, mirror->call.home->forwards_in_flight);
}

void tf_mirror_sends_init(tf_mirror *mirror)
{
    static const tf_send_handlers handlers = {submit, give_up};
    static const tf_source_kind kind = {
        .turn = take_turn, .waiting = waiting_bytes, .allowance = allowance, .held = held};
    tf_send_queue_init(&mirror->sends, &handlers);
    tf_list_init(&mirror->send_calls);
    mirror->source.kind = &kind;
}

bool tf_mirror_has_sends(const tf_mirror *mirror)
{
    return tf_send_queue_waiting(&mirror->sends) != NULL;
}

tf_err tf_mirror_sends_push(tf_mirror *mirror)
{
    const tf_home *home = mirror->call.home;
    if (!tf_mirror_has_sends(mirror)) {
        return TF_OK;
    }
    if (mirror->may_relay) {
        mirror->sends.transit = home->mirrors->session_timeout;
        mirror->sends.dedup_age_ms = mirror->upstream.dedup_age_ms;
        tf_source_wake(&mirror->source, home->conn);
    } else {
        tf_slice text = tf_slice_str(NO_RELAY_RIGHT);
        tf_hub_report(home->hub, "forbidden", &home->id, tf_channel_name(mirror->channel), &text, 1);
        tf_mirror_sends_refuse(mirror, tf_refusal_code(TF_REFUSAL_FORBIDDEN), text);
    }
    return TF_OK;
}

void tf_mirror_sends_reset(tf_mirror *mirror)
{
    for (tf_list_node *node; (node = tf_list_first(&mirror->send_calls)) != NULL;) {
        free_call(TF_CONTAINER(node, send_call, in_mirror));
    }
    mirror->call.home->forwards_in_flight -= mirror->sends.in_flight;
    tf_source_sleep(&mirror->source);
    tf_send_queue_reset(&mirror->sends);
    refuse_guarded_as_unavailable(mirror, tf_slice_str("the connection to the home was lost"));
}
