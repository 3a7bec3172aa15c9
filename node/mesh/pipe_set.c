/* The pipes of a node, and the connections that they belong to. */
#include "node/base/name.h"
#include "node/mesh/pipe_internal.h"
#include "paths/link_metered.h"

static void group_init(tf_pipe_group *group, tf_conn *conn)
{
    group->conn = conn;
    tf_list_init(&group->pipes);
    tf_list_init(&group->due);
}

void tf_pipe_leave(tf_pipe *pipe)
{
    tf_pipe_release(pipe);
    tf_list_remove(&pipe->in_due);
    tf_list_remove(&pipe->in_group);
    if (pipe->group != NULL) {
        tf_flow_unbind(pipe);
        pipe->group->count--;
        pipe->group->growth -= pipe->window - TF_PIPE_WINDOW;
        pipe->group = NULL;
    }
}

tf_err tf_pipe_join(tf_pipe *pipe, tf_conn *conn)
{
    tf_rpc *rpc = pipe->pipes->rpc;
    if (conn != NULL && conn->pipes == NULL) {
        conn->pipes = tf_alloc(rpc->mem, sizeof(*conn->pipes));
        if (conn->pipes == NULL) {
            return TF_ERR_NOMEM;
        }
        group_init(conn->pipes, conn);
        tf_list_append(&pipe->pipes->groups, &conn->pipes->in_groups);
    }
    tf_pipe_group *group = conn != NULL ? conn->pipes : &pipe->pipes->waiting;
    if (group->count == TF_PIPES_MAX) {
        return TF_ERR_LIMIT_ITEMS;
    }
    if (conn == NULL && pipe->give_up_at == 0) {
        pipe->give_up_at = tf_time_add(rpc->now, pipe->patience);
    }
    tf_pipe_leave(pipe);
    pipe->group = group;
    group->count++;
    tf_list_append(&group->pipes, &pipe->in_group);
    tf_pipe_schedule(pipe);
    return TF_OK;
}

static void disconnect(tf_pipe *pipe, tf_slice text)
{
    tf_pipe_leave(pipe);
    tf_pipe_fail(pipe, tf_slice_str("disconnected"), text);
    tf_pipe_finish(pipe);
}

/* A relay reports the change to the other end of each circuit. */
static void follow_metering(tf_pipe_group *group)
{
    const bool is_metered = tf_link_uses_metered(group->conn->link);
    if (is_metered == group->is_metered) {
        return;
    }
    group->is_metered = is_metered;
    TF_LIST_FOR_EACH (at, &group->pipes) {
        tf_pipe *pipe = TF_CONTAINER(at, tf_pipe, in_group);
        if (pipe->peer_uplink.group != 0) {
            tf_pipe_notify(pipe);
        }
    }
}

static tf_err visit(tf_service *service, tf_conn *conn, bool *more)
{
    (void)more;
    tf_list_node *head = &((tf_pipes *)(void *)service)->waiting.pipes.head;
    for (tf_list_node *node = head->next; conn->client != NULL && node != head;) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        node = node->next;
        if (tf_node_id_eq(&pipe->info.peer, tf_conn_peer(conn)) && tf_pipe_join(pipe, conn) != TF_OK) {
            break; /* retried at the next visit */
        }
    }
    tf_flows_deliver(conn);
    if (conn->pipes == NULL) {
        return TF_OK;
    }
    follow_metering(conn->pipes);
    return tf_pipe_group_send(conn->pipes);
}

void tf_pipes_redirect(tf_pipes *pipes, const tf_node_id *from, const tf_node_id *to)
{
    for (tf_list_node *node = pipes->waiting.pipes.head.next; node != &pipes->waiting.pipes.head; node = node->next) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        if (tf_node_id_eq(&pipe->info.peer, from)) {
            pipe->info.peer = *to;
        }
    }
}

void tf_pipes_abandon(tf_pipes *pipes, const tf_node_id *peer)
{
    for (tf_list_node *node = pipes->waiting.pipes.head.next; node != &pipes->waiting.pipes.head;) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        node = node->next;
        if (tf_node_id_eq(&pipe->info.peer, peer)) {
            disconnect(pipe, tf_slice_str("the peer was closed"));
        }
    }
}

static void group_free(tf_pipe_group *group)
{
    for (tf_list_node *node; (node = tf_list_first(&group->pipes)) != NULL;) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        bool can_retry = pipe->info.state == TF_PIPE_OPENING && pipe->patience > 0; /* it has sent no data */
        if (!can_retry || tf_pipe_join(pipe, NULL) != TF_OK) {
            disconnect(pipe, tf_slice_str("the session with the peer has ended"));
        }
    }
    tf_list_remove(&group->in_groups);
    group->conn->pipes = NULL;
    tf_free(group->conn->rpc->mem, group, sizeof(*group));
}

static void detached(tf_service *service, tf_conn *conn)
{
    (void)service;
    group_free(conn->pipes);
}

static void tick(tf_service *service)
{
    tf_pipes *pipes = (tf_pipes *)(void *)service;
    tf_flows_tick(pipes);
    for (tf_list_node *node = pipes->waiting.pipes.head.next; node != &pipes->waiting.pipes.head;) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        node = node->next;
        if (pipe->give_up_at <= pipes->rpc->now) {
            disconnect(pipe, tf_slice_str("the peer could not be reached within the connect timeout"));
        }
    }
}

static tf_time deadline(const tf_service *service)
{
    const tf_pipes *pipes = (const tf_pipes *)(const void *)service;
    const tf_list_node *head = &pipes->waiting.pipes.head;
    tf_time first = pipes->sweep_at;
    for (tf_list_node *node = head->next; node != head; node = node->next) {
        first = tf_time_min(first, TF_CONTAINER(node, tf_pipe, in_group)->give_up_at);
    }
    return first;
}

tf_err tf_pipes_new(tf_pipes **out, tf_rpc *rpc, tf_pipe_admit *admit, void *ctx)
{
    tf_pipes *pipes = tf_alloc(rpc->mem, sizeof(*pipes));
    if (pipes == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_service service = {.visit = visit, .detached = detached, .tick = tick, .deadline = deadline};
    *pipes = (tf_pipes){.hooks = {service, tf_pipe_requested}, .rpc = rpc, .admit = admit, .ctx = ctx};
    pipes->sweep_at = TF_NEVER;
    tf_list_init(&pipes->all);
    tf_list_init(&pipes->groups);
    group_init(&pipes->waiting, NULL);
    tf_list_append(&rpc->clients, &pipes->hooks.service.in_clients);
    rpc->pipes = &pipes->hooks;
    *out = pipes;
    return TF_OK;
}

void tf_pipes_free(tf_pipes *pipes)
{
    if (pipes == NULL) {
        return;
    }
    for (tf_list_node *node; (node = tf_list_first(&pipes->groups)) != NULL;) {
        group_free(TF_CONTAINER(node, tf_pipe_group, in_groups));
    }
    for (tf_list_node *node; (node = tf_list_first(&pipes->all)) != NULL;) {
        tf_pipe_destroy(TF_CONTAINER(node, tf_pipe, in_all));
    }
    tf_list_remove(&pipes->hooks.service.in_clients);
    pipes->rpc->pipes = NULL;
    tf_free(pipes->rpc->mem, pipes, sizeof(*pipes));
}

static void review(tf_pipes *pipes, tf_pipe *pipe)
{
    tf_pipe_owner owner;
    if (!pipe->accepted || pipe->group == NULL) {
        return;
    }
    tf_refusal refusal = pipes->admit(pipes->ctx, pipe->group->conn, pipe->info.service, &owner);
    if (refusal != TF_REFUSAL_NONE && !tf_refusal_is_retryable(refusal)) {
        pipe->group->withdrawn_at = pipes->rpc->now;
        tf_pipe_buffer_drop(&pipe->output, pipes->rpc->mem, SIZE_MAX);
        tf_pipe_fail(pipe, tf_refusal_code(refusal), tf_slice_str("access to the service was withdrawn"));
    }
}

void tf_pipes_review(tf_pipes *pipes)
{
    for (tf_list_node *node = pipes->all.head.next; node != &pipes->all.head; node = node->next) {
        review(pipes, TF_CONTAINER(node, tf_pipe, in_all));
    }
}

void tf_pipes_review_conn(tf_pipes *pipes, const tf_conn *conn)
{
    if (conn->pipes == NULL) {
        return;
    }
    for (tf_list_node *node = conn->pipes->pipes.head.next; node != &conn->pipes->pipes.head;) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_group);
        node = node->next;
        review(pipes, pipe);
    }
}

void tf_pipes_set_priority(tf_pipes *pipes, tf_slice service, tf_priority priority)
{
    for (tf_list_node *node = pipes->all.head.next; node != &pipes->all.head; node = node->next) {
        tf_pipe *pipe = TF_CONTAINER(node, tf_pipe, in_all);
        if (pipe->accepted && tf_slice_eq(pipe->info.service, service)) {
            tf_pipe_reorder(pipe, priority);
        }
    }
}

bool tf_pipes_have_withdrawn_output(const tf_conn *conn, tf_time now)
{
    const tf_pipe_group *group = conn->pipes;
    return group != NULL && group->older.is_set && group->older.sent_at <= group->withdrawn_at &&
           now > tf_time_add(group->older.sent_at, TF_SECOND);
}

void tf_pipes_flush(tf_pipes *pipes)
{
    pipes->closing = true;
    for (tf_list_node *node = pipes->all.head.next; node != &pipes->all.head; node = node->next) {
        tf_pipe_schedule(TF_CONTAINER(node, tf_pipe, in_all));
    }
}

size_t tf_pipes_count(const tf_pipes *pipes)
{
    return pipes->count;
}

uint64_t tf_pipes_dropped(const tf_pipes *pipes)
{
    return pipes->dropped;
}

tf_err tf_pipes_open(tf_pipes *pipes, tf_time now, const tf_pipe_request *request, tf_pipe **out)
{
    tf_pipe_request checked = *request;
    if (!tf_channel_name_is_valid(request->service)) {
        return TF_ERR_USAGE;
    }
    if (checked.conn != NULL && (checked.conn->failed || checked.conn->rpc == NULL)) {
        checked.conn = NULL;
    }
    tf_hub_clock(pipes->rpc, now);
    return tf_pipe_new(out, pipes, &checked);
}
