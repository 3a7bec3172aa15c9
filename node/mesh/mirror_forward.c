/* Forwards sends to the home under their origin, in order and across sessions (N10). */
#include "node/mesh/mirror_internal.h"
#include "proto/mp.h"

#define HOPS_MAX 8u
#define FORWARDS_MAX 4096u /* per home; leaves results for the other calls */
#define FORWARD_BYTES ((size_t)32 << 20)
#define NO_RELAY_RIGHT "the home does not let this mirror forward sends; set relay = yes in the home's [peer] section"

typedef struct forward {
    tf_home_call call;
    tf_list_node in_mirror;
    tf_pending *send;
    uint64_t hops;
    tf_time first_sent;
    bool is_in_doubt; /* an earlier attempt got no answer, and may be stored */
    bool is_guarded;  /* it is behind a refused send, and must not be sent again by us */
} forward;

static forward *forward_at(tf_list_node *node)
{
    return TF_CONTAINER(node, forward, in_mirror);
}

tf_refusal tf_mirror_judge(const tf_channel *channel, const tf_args_send *send, tf_slice *message)
{
    const tf_home *home = tf_mirror_of(channel)->call.home;
    if (send->hops >= HOPS_MAX) {
        *message = tf_slice_str("the send passed 8 mirrors without reaching a home; check for a cycle of homes");
        return TF_REFUSAL_FORBIDDEN;
    }
    if (home->conn == NULL || !tf_link_is_live(home->conn->link)) {
        *message = tf_slice_str("the home of this channel is unreachable");
        return TF_REFUSAL_UNAVAILABLE;
    }
    bool is_full = home->forward_count >= FORWARDS_MAX || home->forward_bytes >= FORWARD_BYTES;
    return is_full ? TF_REFUSAL_OVERLOADED : TF_REFUSAL_NONE;
}

tf_err tf_mirror_forward(tf_pending *send, uint64_t hops)
{
    tf_mirror *mirror = tf_mirror_of(send->channel);
    tf_home *home = mirror->call.home;
    forward *f = tf_alloc(home->hub->config.mem, sizeof(*f));
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (forward){.call.home = home, .send = send, .hops = hops + 1};
    home->forward_count++;
    home->forward_bytes += send->size;
    tf_list_append(&mirror->unsent, &f->in_mirror);
    tf_mirror_activate(mirror);
    return TF_OK;
}

/* Frees the forward, and returns its send to be answered. */
static tf_pending *take(forward *f)
{
    tf_home *home = f->call.home;
    tf_pending *send = f->send;
    home->forward_count--;
    home->forward_bytes -= send->size;
    tf_list_remove(&f->in_mirror);
    tf_free(home->hub->config.mem, f, sizeof(*f));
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
    tf_hub *hub = f->call.home->hub;
    uint8_t text[TF_REFUSAL_MESSAGE_MAX];
    tf_result_refusal told = *refusal;
    told.message = name_the_mirror(refusal->message, text);
    tf_hub_forward_refused(hub, take(f), &told);
}

static void give_up(forward *f, tf_slice code, tf_slice message)
{
    refuse(f, &(tf_result_refusal){.code = f->is_in_doubt ? tf_slice_str("unknown") : code, .message = message});
}

void tf_mirror_sends_refuse(tf_mirror *mirror, tf_slice code, tf_slice message)
{
    while (!tf_list_is_empty(&mirror->unsent)) {
        give_up(forward_at(mirror->unsent.head.next), code, message);
    }
}

static void refuse_guarded(tf_mirror *mirror, const tf_result_refusal *refusal)
{
    for (tf_list_node *node = mirror->unsent.head.next; node != &mirror->unsent.head;) {
        forward *f = forward_at(node);
        node = node->next;
        if (f->is_guarded) {
            refuse(f, refusal);
        }
    }
}

/* Puts the sends of the refused one's origin that follow `stop` into their guards, newest first. */
static void guard_after(const tf_list *list, const tf_list_node *stop, const tf_pending *refused, tf_refusal code)
{
    for (tf_list_node *node = list->head.prev; node != stop; node = node->prev) {
        forward *f = forward_at(node);
        if (!f->is_guarded && f->send->instance == refused->instance &&
            tf_node_id_eq(&f->send->origin, &refused->origin)) {
            f->is_guarded = true;
            tf_hub_guard_pending(f->send, code);
        }
    }
}

/* Our next message acknowledges this refusal, which lifts the home's order guard (S7). Ours must be up before that. */
static void refuse_in_order(tf_mirror *mirror, forward *f, const tf_result_refusal *refusal)
{
    tf_refusal code = tf_refusal_find(refusal->code);
    code = tf_refusal_is_retryable(code) ? code : TF_REFUSAL_UNAVAILABLE;
    guard_after(&mirror->unsent, &mirror->unsent.head, f->send, code);
    guard_after(&mirror->sent, f->in_mirror.prev, f->send, code);
    refuse(f, refusal);
    refuse_guarded(mirror, refusal);
}

static tf_err answered(tf_home_call *call, const tf_router_event *result, const tf_result_refusal *refusal)
{
    forward *f = TF_CONTAINER(call, forward, call);
    tf_mirror *mirror = tf_mirror_of(f->send->channel);
    tf_hub *hub = call->home->hub;
    tf_result_ack ack;
    if (refusal == NULL) {
        if (tf_result_ack_read(result->data, &ack) != TF_OK ||
            !tf_slice_eq(ack.client_id, tf_hub_pending_client_id(f->send))) {
            return TF_ERR_PEER_SYNTAX;
        }
        tf_hub_forward_acked(hub, take(f), &ack);
    } else if (refusal->retryable && !f->is_guarded) {
        refuse_in_order(mirror, f, refusal);
    } else {
        refuse(f, refusal);
        if (tf_refusal_find(refusal->code) == TF_REFUSAL_CHANNEL_NOT_FOUND && tf_list_is_empty(&mirror->sent)) {
            tf_mirror_close(mirror);
            tf_mirror_activate(mirror);
        }
    }
    return TF_OK;
}

/* The home may have forgotten the client id by the time a resend arrives (S2). */
static bool is_too_old(const tf_mirror *mirror, const forward *f)
{
    uint64_t limit_ms = mirror->upstream.dedup_age_ms;
    tf_time age = f->call.home->hub->rpc.now - f->first_sent;
    return f->is_in_doubt && limit_ms != 0 && (age + TF_SESSION_TIMEOUT) / TF_MS >= limit_ms;
}

static tf_err push_one(tf_mirror *mirror, forward *f)
{
    const tf_pending *send = f->send;
    tf_writer w = tf_home_args(f->call.home);
    tf_args_send_write(&w, &(tf_args_send){.client_id = tf_hub_pending_client_id(send),
                                           .body = tf_hub_pending_body(send),
                                           .meta = tf_hub_pending_meta(send),
                                           .expires_ms = (uint64_t)send->expires_ms,
                                           .has_origin = true,
                                           .origin = send->origin,
                                           .instance = send->instance,
                                           .hops = f->hops});
    tf_router_send call = {.target = mirror->remote, .method = tf_slice_str("send")};
    tf_err err = tf_home_ask(&f->call, call, &w, answered);
    if (err == TF_ERR_LIMIT_BYTES) {
        give_up(f, tf_refusal_code(TF_REFUSAL_MESSAGE_TOO_LARGE), tf_slice_str("above the home's max_message"));
        return TF_OK;
    }
    if (err == TF_OK) {
        f->first_sent = f->is_in_doubt ? f->first_sent : f->call.home->hub->rpc.now;
        tf_list_remove(&f->in_mirror);
        tf_list_append(&mirror->sent, &f->in_mirror);
    }
    return err;
}

bool tf_mirror_has_sends(const tf_mirror *mirror)
{
    return !tf_list_is_empty(&mirror->unsent);
}

tf_err tf_mirror_sends_push(tf_mirror *mirror)
{
    const tf_home *home = mirror->call.home;
    tf_err err = TF_OK;
    if (!mirror->may_relay && !tf_list_is_empty(&mirror->unsent)) {
        tf_slice text = tf_slice_str(NO_RELAY_RIGHT);
        tf_hub_report(home->hub, "forbidden", &home->id, tf_channel_name(mirror->channel), &text, 1);
        tf_mirror_sends_refuse(mirror, tf_refusal_code(TF_REFUSAL_FORBIDDEN), text);
    }
    while (err == TF_OK && !tf_list_is_empty(&mirror->unsent)) {
        forward *f = forward_at(mirror->unsent.head.next);
        if (is_too_old(mirror, f)) {
            give_up(f, tf_slice_str("unknown"),
                    tf_slice_str("no ack within the home's dedup_age; the message may be stored"));
        } else {
            err = push_one(mirror, f);
        }
    }
    return err;
}

void tf_mirror_sends_reset(tf_mirror *mirror)
{
    while (!tf_list_is_empty(&mirror->sent)) {
        forward *f = forward_at(mirror->sent.head.prev);
        tf_home_cancel(&f->call);
        f->is_in_doubt = true;
        tf_list_remove(&f->in_mirror);
        tf_list_insert(mirror->unsent.head.next, &f->in_mirror);
    }
    refuse_guarded(mirror, &(tf_result_refusal){.code = tf_refusal_code(TF_REFUSAL_UNAVAILABLE),
                                                .message = tf_slice_str("the connection to the home was lost"),
                                                .retryable = true});
}
