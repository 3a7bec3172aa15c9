/* One pipe: its life and its owner's calls. */
#include "node/base/traffic.h"
#include "node/mesh/pipe_internal.h"

static tf_slice keep(uint8_t *room, size_t cap, tf_slice text)
{
    size_t len = text.data == NULL ? 0 : tf_pipe_min(text.len, cap);
    if (len > 0) {
        memcpy(room, text.data, len);
    }
    return tf_slice_of(room, len);
}

tf_err tf_pipe_new(tf_pipe **out, tf_pipes *pipes, const tf_pipe_request *request)
{
    tf_rpc *rpc = pipes->rpc;
    tf_pipe *pipe = tf_alloc(rpc->mem, sizeof(*pipe));
    if (pipe == NULL) {
        return TF_ERR_NOMEM;
    }
    *pipe = (tf_pipe){.object = {&tf_pipe_kind, tf_router_new_object(rpc->router)},
                      .patience = request->patience,
                      .send_limit = TF_PIPE_WINDOW,
                      .receive_limit = TF_PIPE_WINDOW,
                      .tuned_at = rpc->now,
                      .source = {.kind = &tf_pipe_source_kind},
                      .window = TF_PIPE_WINDOW,
                      .answer = {tf_pipe_answered},
                      .pipes = pipes,
                      .owner = request->owner,
                      .info = {.peer = request->peer, .code = tf_slice_str(""), .text = tf_slice_str("")},
                      .check_only = request->check_only};
    pipe->info.datagrams = request->owner.datagrams;
    pipe->flow.idle = request->idle;
    pipe->info.service = keep(pipe->service, sizeof(pipe->service), request->service);
    tf_list_append(&pipes->all, &pipe->in_all);
    pipes->count++;
    tf_err err = tf_map_put(&rpc->objects, pipe->object.local, (uintptr_t)pipe);
    if (err == TF_OK) {
        err = tf_pipe_join(pipe, request->conn);
    }
    if (err != TF_OK) {
        tf_pipe_destroy(pipe);
        return err;
    }
    *out = pipe;
    return TF_OK;
}

void tf_pipe_release(tf_pipe *pipe)
{
    tf_rpc *rpc = pipe->pipes->rpc;
    if (pipe->promise != TF_LOCAL_NONE) {
        (void)tf_map_remove(&rpc->requests, pipe->promise);
        tf_router_release(rpc->router, rpc->now, pipe->promise);
        pipe->promise = TF_LOCAL_NONE;
    }
    if (pipe->remote.local != TF_LOCAL_NONE) {
        tf_hub_unwatch(rpc, &pipe->remote);
        pipe->remote.local = TF_LOCAL_NONE;
    }
    tf_source_sleep(&pipe->source);
}

void tf_pipe_destroy(tf_pipe *pipe)
{
    tf_rpc *rpc = pipe->pipes->rpc;
    tf_pipe_leave(pipe);
    tf_list_remove(&pipe->in_all);
    tf_list_remove(&pipe->in_ready);
    pipe->pipes->count--;
    (void)tf_map_remove(&rpc->objects, pipe->object.local);
    tf_pipe_buffer_drop(&pipe->input, rpc->mem, SIZE_MAX);
    tf_pipe_buffer_drop(&pipe->output, rpc->mem, SIZE_MAX);
    tf_flow_clear(&pipe->flow);
    tf_free(rpc->mem, pipe, sizeof(*pipe));
}

void tf_pipe_notify(tf_pipe *pipe)
{
    if (pipe->owner.ready != NULL && !tf_list_has(&pipe->in_ready)) {
        tf_list_append(pipe->owner.ready, &pipe->in_ready);
    }
}

tf_pipe *tf_pipe_next_ready(tf_list *ready, tf_pipe_handler *handler)
{
    tf_list_node *node = tf_list_first(ready);
    if (node == NULL) {
        return NULL;
    }
    tf_list_remove(node);
    tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_ready);
    *handler = pipe->owner.handler;
    return pipe;
}

void tf_pipe_schedule(tf_pipe *pipe)
{
    if (pipe->group == NULL || pipe->group->conn == NULL) {
        return;
    }
    if (!tf_list_has(&pipe->in_due)) {
        tf_list_append(&pipe->group->due, &pipe->in_due);
    }
    tf_hub_wake(pipe->group->conn);
}

static bool is_live(const tf_pipe *pipe)
{
    return pipe->info.state == TF_PIPE_OPENING || pipe->info.state == TF_PIPE_OPEN;
}

void tf_pipe_fail(tf_pipe *pipe, tf_slice code, tf_slice text)
{
    if (is_live(pipe)) {
        pipe->info.state = TF_PIPE_FAILED;
        pipe->info.code = keep(pipe->code, sizeof(pipe->code), code.len > 0 ? code : tf_slice_str("aborted"));
        pipe->info.text = keep(pipe->text, sizeof(pipe->text), text);
        tf_pipe_notify(pipe);
        tf_pipe_schedule(pipe);
    }
}

void tf_pipe_finish(tf_pipe *pipe)
{
    if (pipe->owner.ready == NULL) {
        tf_pipe_destroy(pipe);
        return;
    }
    tf_pipe_release(pipe);
    tf_list_remove(&pipe->in_due);
    tf_pipe_buffer_drop(&pipe->output, pipe->pipes->rpc->mem, SIZE_MAX);
    if (is_live(pipe)) {
        pipe->info.state = TF_PIPE_DONE;
        tf_pipe_notify(pipe);
    }
}

tf_pipe_info tf_pipe_get_info(const tf_pipe *pipe)
{
    if (pipe == NULL) {
        return (tf_pipe_info){.state = TF_PIPE_FAILED};
    }
    tf_pipe_info info = pipe->info;
    info.room = is_live(pipe) && !pipe->output_ended ? TF_PIPE_BUFFER - pipe->output.len : 0;
    return info;
}

const tf_relay_tags *tf_pipe_relays(const tf_pipe *pipe)
{
    return &pipe->relays;
}

bool tf_pipe_report_uplink(tf_pipe *pipe, tf_pipe_uplink uplink)
{
    const tf_pipe_uplink *last = &pipe->uplink;
    if (uplink.group == last->group && uplink.metered == last->metered && uplink.once == last->once &&
        uplink.rtt_ms == last->rtt_ms) {
        return false;
    }
    pipe->uplink = uplink;
    pipe->uplink_due = true;
    tf_pipe_schedule(pipe);
    return true;
}

tf_pipe_uplink tf_pipe_peer_uplink(const tf_pipe *pipe)
{
    return pipe->peer_uplink;
}

void tf_pipe_set_handler(tf_pipe *pipe, const tf_pipe_handler *handler)
{
    if (pipe != NULL && handler != NULL && handler->ready != NULL) {
        pipe->owner.handler = *handler;
    }
}

void tf_pipe_reorder(tf_pipe *pipe, tf_priority priority)
{
    pipe->owner.priority = priority;
    tf_pipe_schedule(pipe);
}

tf_err tf_pipe_set_priority(tf_pipe *pipe, tf_priority priority)
{
    if (pipe == NULL || !tf_priority_is_valid(priority)) {
        return TF_ERR_USAGE;
    }
    tf_pipe_reorder(pipe, priority);
    return TF_OK;
}

tf_slice tf_pipe_peek(const tf_pipe *pipe)
{
    return pipe == NULL ? tf_slice_str("") : tf_pipe_buffer_peek(&pipe->input);
}

void tf_pipe_consume(tf_pipe *pipe, size_t len)
{
    if (pipe != NULL && len > 0) {
        tf_pipe_buffer_drop(&pipe->input, pipe->pipes->rpc->mem, len);
        tf_pipe_schedule(pipe);
    }
}

tf_err tf_pipe_write(tf_pipe *pipe, tf_slice bytes, size_t *written)
{
    if (pipe == NULL || written == NULL || !tf_slice_is_valid(bytes)) {
        return TF_ERR_USAGE;
    }
    *written = 0;
    if (!is_live(pipe) || pipe->output_ended) {
        return TF_ERR_CLOSED;
    }
    size_t len = tf_pipe_min(bytes.len, TF_PIPE_BUFFER - pipe->output.len);
    if (len == 0) {
        return bytes.len == 0 ? TF_OK : TF_ERR_AGAIN;
    }
    *written = tf_pipe_buffer_add(&pipe->output, pipe->pipes->rpc->mem, tf_slice_of(bytes.data, len));
    tf_pipe_schedule(pipe);
    return *written > 0 ? TF_OK : TF_ERR_NOMEM;
}

void tf_pipe_end(tf_pipe *pipe)
{
    if (pipe != NULL && !pipe->output_ended) {
        pipe->output_ended = true;
        tf_pipe_schedule(pipe);
    }
}

void tf_pipe_free(tf_pipe *pipe)
{
    if (pipe == NULL) {
        return;
    }
    if (!pipe->output_ended) {
        tf_pipe_fail(pipe, tf_slice_str("aborted"), tf_slice_str("the peer closed the pipe"));
    }
    pipe->owner.ready = NULL;
    tf_list_remove(&pipe->in_ready);
    tf_pipe_consume(pipe, SIZE_MAX);
    if (pipe->remote.local == TF_LOCAL_NONE && pipe->info.state != TF_PIPE_OPENING) {
        tf_pipe_destroy(pipe);
    }
}

void tf_pipe_abort(tf_pipe *pipe, tf_slice code, tf_slice text)
{
    if (pipe != NULL) {
        tf_pipe_fail(pipe, code, text);
        tf_pipe_free(pipe);
    }
}
