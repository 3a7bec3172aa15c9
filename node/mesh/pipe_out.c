/* Outgoing messages of pipes. One that finds the session's queue full stays due until the next visit. */
#include "node/mesh/pipe_internal.h"
#include "node/rpc/calls_map.h"

#define ENVELOPE 256u /* room in a message for everything but the bytes */
#define CHUNK_MIN 1024u
#define BURST (5 * TF_MS)
#define INTERACTIVE 512u /* output this small, such as a keystroke, does not wait for bulk data to be acked */
#define GROWTH_SHARE 16u /* credit cannot be taken back, so one pipe gets only this fraction of what is left */

static tf_time round_trip(const tf_conn *conn)
{
    tf_time rtt = tf_link_slots_srtt(conn->link);
    return rtt != 0 ? rtt : TF_RTT_INITIAL;
}

static tf_writer begin(const tf_pipe *pipe, size_t pairs)
{
    tf_writer w;
    tf_wr_init(&w, pipe->pipes->rpc->scratch, pipe->pipes->rpc->scratch_size);
    tf_mp_wr_map(&w, pairs);
    return w;
}

static tf_err deliver(const tf_pipe *pipe, tf_slice method, const tf_writer *w)
{
    tf_rpc *rpc = pipe->pipes->rpc;
    tf_router_send send = {.target = pipe->remote.local, .method = method, .args = {rpc->scratch, tf_wr_len(w)}};
    return tf_router_deliver(rpc->router, rpc->now, &send, NULL);
}

static tf_err send_offset(const tf_pipe *pipe, tf_slice method, uint64_t offset)
{
    tf_writer w = begin(pipe, 1);
    tf_calls_write_uint(&w, LIT("offset"), offset);
    return deliver(pipe, method, &w);
}

static tf_err send_open(tf_pipe *pipe)
{
    tf_rpc *rpc = pipe->pipes->rpc;
    if (tf_flow_bind(pipe, 0) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    tf_writer w = begin(pipe, pipe->info.datagrams ? 3 : 2);
    tf_calls_write_str(&w, LIT("service"), pipe->info.service);
    if (pipe->info.datagrams) {
        tf_calls_write_uint(&w, LIT("flow"), pipe->flow.id);
    }
    tf_calls_write_bool(&w, LIT("check"), pipe->check_only);
    tf_router_send send = {.target = tf_hub_peer_root(pipe->group->conn),
                           .method = LIT("pipe"),
                           .args = {rpc->scratch, tf_wr_len(&w)},
                           .refs = &(tf_mention){pipe->object.local, TF_REF_OBJECT},
                           .ref_count = pipe->check_only ? 0 : 1,
                           .want_result = true};
    tf_err err = tf_router_deliver(rpc->router, rpc->now, &send, &pipe->promise);
    return err == TF_OK ? tf_map_put(&rpc->requests, pipe->promise, (uintptr_t)&pipe->answer) : err;
}

static tf_err send_relays(tf_pipe *pipe)
{
    tf_writer w = begin(pipe, 1);
    tf_calls_write_bin(&w, LIT("tags"), tf_slice_of(pipe->relays.bytes, pipe->relays.len));
    tf_err err = deliver(pipe, LIT("relays"), &w);
    pipe->relays_due = err != TF_OK;
    return err;
}

static bool has_data(const tf_pipe *pipe)
{
    return pipe->output.len > 0 && pipe->sent < pipe->send_limit;
}

static tf_err send_data(tf_pipe *pipe, size_t most)
{
    const tf_conn *conn = pipe->group->conn;
    tf_slice bytes = tf_pipe_buffer_peek(&pipe->output);
    most = tf_pipe_min(most, conn->config.session.remote.max_message - ENVELOPE);
    bytes.len = tf_pipe_min(tf_pipe_min(bytes.len, most), pipe->send_limit - pipe->sent);
    tf_writer w = begin(pipe, 2);
    tf_calls_write_uint(&w, LIT("offset"), pipe->sent);
    tf_calls_write_bin(&w, LIT("bytes"), bytes);
    tf_err err = deliver(pipe, LIT("data"), &w);
    if (err == TF_OK) {
        pipe->sent += bytes.len;
        tf_pipe_buffer_drop(&pipe->output, conn->rpc->mem, bytes.len);
        tf_pipe_flight_sent(&pipe->group->flight, conn->rpc->now, tf_session_sent(conn->session), tf_wr_len(&w));
        tf_pipe_notify(pipe);
    }
    return err;
}

/* Output that has credit goes first: it often explains the abort. */
static tf_err send_abort(tf_pipe *pipe)
{
    tf_err err = TF_OK;
    while (err == TF_OK && has_data(pipe)) {
        err = send_data(pipe, SIZE_MAX);
    }
    tf_writer w = begin(pipe, 2);
    tf_calls_write_str(&w, LIT("code"), pipe->info.code);
    tf_calls_write_str(&w, LIT("message"), pipe->info.text);
    err = err == TF_OK ? deliver(pipe, LIT("abort"), &w) : err;
    if (err == TF_OK) {
        tf_pipe_finish(pipe);
    }
    return err;
}

/* Doubles a window that was consumed within a few round trips. */
static void tune_window(tf_pipe *pipe, uint64_t consumed)
{
    tf_pipe_group *group = pipe->group;
    tf_time now = pipe->pipes->rpc->now;
    if (consumed - pipe->tuned_offset < pipe->window) {
        return;
    }
    size_t larger = tf_pipe_min(2 * pipe->window, (TF_PIPE_GROWTH - group->growth) / GROWTH_SHARE);
    tf_time rtt = tf_time_max(round_trip(group->conn), group->flight.base == TF_NEVER ? 0 : group->flight.base);
    if (now - pipe->tuned_at < 4 * (rtt + TF_SESSION_ACK_DELAY) && larger > pipe->window) {
        group->growth += larger - pipe->window;
        pipe->window = larger;
    }
    pipe->tuned_offset = consumed;
    pipe->tuned_at = now;
}

/* Credit goes out in small steps, since it also carries the acknowledgements that pace the sender. */
static tf_err send_credit(tf_pipe *pipe)
{
    uint64_t consumed = pipe->received - pipe->input.len;
    tune_window(pipe, consumed);
    uint64_t limit = consumed + pipe->window;
    if (limit - pipe->receive_limit < TF_PIPE_WINDOW / 2) {
        return TF_OK;
    }
    tf_err err = send_offset(pipe, LIT("credit"), limit);
    pipe->receive_limit = err == TF_OK ? limit : pipe->receive_limit;
    return err;
}

/* May destroy the pipe, but only when it returns TF_OK. */
static tf_err send_control(tf_pipe *pipe)
{
    if (pipe->remote.local == TF_LOCAL_NONE) {
        return pipe->info.state == TF_PIPE_OPENING && pipe->promise == TF_LOCAL_NONE ? send_open(pipe) : TF_OK;
    }
    tf_flow_flush(pipe);
    if (pipe->info.state == TF_PIPE_FAILED) {
        return send_abort(pipe);
    }
    tf_err err = pipe->relays_due ? send_relays(pipe) : TF_OK;
    if (err != TF_OK) {
        return err;
    }
    err = pipe->info.input_ended ? TF_OK : send_credit(pipe);
    const tf_pipe_flight *flight = &pipe->group->flight;
    if (err == TF_OK && has_data(pipe) && pipe->output.len <= INTERACTIVE && flight->bytes < 2 * flight->budget) {
        err = send_data(pipe, INTERACTIVE);
    }
    if (has_data(pipe) && !tf_list_has(&pipe->in_sending)) {
        tf_list_append(&pipe->group->sending, &pipe->in_sending);
    }
    if (err == TF_OK && pipe->output_ended && pipe->output.len == 0 && !pipe->end_sent) {
        err = send_offset(pipe, LIT("end"), pipe->sent);
        pipe->end_sent = err == TF_OK;
    }
    if (err != TF_OK || !pipe->end_sent) {
        return err;
    }
    if (pipe->owner.ready == NULL && pipe->info.input_ended) {
        tf_pipe_destroy(pipe);
    } else if (pipe->owner.ready == NULL) {
        tf_pipe_fail(pipe, LIT("aborted"), LIT("the peer stopped reading"));
    } else if (pipe->info.input_ended) {
        tf_pipe_release(pipe);
    }
    return TF_OK;
}

/* Each pipe gets one attempt, so that an open that waits for the peer's limits blocks no other pipe. */
static tf_err send_due(tf_pipe_group *group)
{
    tf_list_node last = {0};
    tf_err err = TF_OK;
    tf_list_append(&group->due, &last);
    while (err == TF_OK && group->due.head.next != &last) {
        tf_list_node *node = group->due.head.next;
        tf_list_remove(node);
        err = send_control(TF_CONTAINER(node, tf_pipe, in_due));
        if (err == TF_ERR_AGAIN || err == TF_ERR_LIMIT_ITEMS) {
            tf_list_append(&group->due, node);
            err = TF_OK;
        }
    }
    tf_list_remove(&last);
    return err;
}

/* Sends do not limit their queue by delay. Pipes may match that queue, or they would starve behind it. */
static size_t flight_limit(const tf_pipe_group *group)
{
    const tf_conn *conn = group->conn;
    tf_link_stats stats;
    tf_link_get_stats(conn->link, &stats);
    uint64_t queued = stats.ring_bytes + tf_session_out_bytes(conn->session);
    uint64_t others = queued > group->flight.bytes ? queued - group->flight.bytes : 0;
    return tf_pipe_min((size_t)conn->config.link.send_window_bytes / 4 * 3,
                       others > group->flight.budget ? others : group->flight.budget);
}

/* Spreads the limit over a round trip. Unpaced TCP would send it in one burst after a late ack, and lose part of it. */
static tf_err send_paced(tf_pipe *pipe, size_t limit)
{
    tf_pipe_group *group = pipe->group;
    tf_time now = pipe->pipes->rpc->now;
    uint64_t before = pipe->sent;
    tf_err err = send_data(pipe, CHUNK_MIN + limit / 8);
    tf_time rtt = tf_time_min(group->flight.base, round_trip(group->conn));
    group->pace_at = tf_time_max(group->pace_at, now - tf_time_min(now, BURST)) + (pipe->sent - before) * rtt / limit;
    return err;
}

tf_err tf_pipe_group_send(tf_pipe_group *group)
{
    const tf_conn *conn = group->conn;
    tf_pipe_flight *flight = &group->flight;
    tf_pipe_flight_acked(flight, conn->rpc->now, tf_session_peer_processed(conn->session), round_trip(conn));
    tf_list_remove(&group->in_paced);
    tf_err err = send_due(group);
    size_t limit = tf_list_is_empty(&group->sending) ? 0 : flight_limit(group);
    while (err == TF_OK && !tf_list_is_empty(&group->sending) && flight->bytes < limit) {
        tf_pipe *pipe = TF_CONTAINER(group->sending.head.next, tf_pipe, in_sending);
        if (group->pace_at > conn->rpc->now) {
            tf_list_append(&pipe->pipes->paced, &group->in_paced);
            break;
        }
        err = has_data(pipe) ? send_paced(pipe, limit) : TF_OK;
        tf_list_remove(&pipe->in_sending);
        if (has_data(pipe)) {
            tf_list_append(&group->sending, &pipe->in_sending);
        } else if (pipe->output_ended) {
            tf_pipe_schedule(pipe);
        }
    }
    return err == TF_ERR_AGAIN ? TF_OK : err;
}
