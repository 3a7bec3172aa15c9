/* Two nodes with pipes on a perfect stream, and a way to send messages that a correct node would not. */
#ifndef TF_TESTS_SUPPORT_PIPE_PAIR_H
#define TF_TESTS_SUPPORT_PIPE_PAIR_H

#include "node/hub/hub.h"
#include "node/lab/sim/support.h"
#include "node/mesh/pipe_internal.h"

typedef struct pipe_side {
    tf_test_heap heap;
    tf_list ready;
    tf_hub *hub;
    tf_conn *conn;
    tf_pipes *pipes;
    tf_pipe *pipe; /* of the last pair_open */
} pipe_side;

typedef struct pipe_pair {
    pipe_side side[2];
    tf_time now;
} pipe_pair;

static inline tf_refusal pair_admit(void *ctx, const tf_conn *conn, tf_slice service, tf_pipe_owner *owner)
{
    (void)conn;
    *owner = (tf_pipe_owner){.ready = ctx, .datagrams = tf_slice_eq(service, tf_slice_str("u"))};
    return owner->datagrams || tf_slice_eq(service, tf_slice_str("s")) ? TF_REFUSAL_NONE : TF_REFUSAL_NOT_FOUND;
}

static inline void pair_init(pipe_pair *p)
{
    *p = (pipe_pair){.now = TF_SECOND};
    for (pipe_side *s = p->side; s < p->side + 2; s++) {
        tf_test_heap_init(&s->heap);
        tf_list_init(&s->ready);
        const tf_mem *mem = &s->heap.mem;
        tf_conn_config c = {.mem = mem, .link = {.mem = mem, .rand = tf_test_rand(1)}, .session = {.mem = mem}};
        TF_ASSERT(tf_hub_new(&s->hub, &(tf_hub_config){.mem = mem, .rand = c.link.rand}) == TF_OK);
        TF_ASSERT(tf_pipes_new(&s->pipes, tf_hub_rpc(s->hub), pair_admit, &s->ready) == TF_OK);
        c.link.routes = c.link.send_data = c.link.recv_data = TF_ROUTES_STREAM;
        c.link.recv_window_segments = c.link.send_window_segments = TF_WINDOW_SEGMENTS;
        c.link.recv_window_bytes = c.link.send_window_bytes = TF_WINDOW_BYTES;
        c.link.keepalive = c.link.peer_keepalive = TF_KEEPALIVE;
        c.link.flows = true;
        c.link.recv_max_message = TF_MESSAGE_MAX;
        c.session.local = (tf_session_limits){TF_MESSAGE_MAX, TF_REFS_MAX, TF_PROMISES_MAX, TF_RESULTS_MAX};
        c.session.remote = c.session.local;
        c.session.side = s == p->side ? TF_SIDE_DIALLER : TF_SIDE_ACCEPTOR;
        c.session.refs = tf_hub_refs(s->hub);
        c.session.root = tf_hub_root(s->hub);
        TF_ASSERT(tf_conn_new(&s->conn, &c, p->now) == TF_OK && tf_hub_attach(s->hub, p->now, s->conn) == TF_OK);
        tf_link_stream_up(s->conn->link, p->now, 1);
    }
}

/* Runs long enough for several round trips with delayed acks. */
static inline void pair_run(pipe_pair *p)
{
    uint8_t bytes[TF_STREAM_RECORD];
    for (size_t i = 0; i < 16; i++) {
        pipe_side *s = &p->side[i % 2];
        tf_conn *to = p->side[1 - i % 2].conn;
        p->now += 5 * TF_MS;
        tf_conn_tick(s->conn, p->now);
        tf_hub_wake(s->conn);
        while (tf_hub_run(s->hub, p->now, 1)) {
        }
        for (size_t len; (len = tf_link_pull_stream(s->conn->link, p->now, bytes, sizeof(bytes))) > 0;) {
            if (to->error == TF_OK) {
                to->error = tf_link_recv_stream(to->link, p->now, tf_slice_of(bytes, len), &len);
            }
        }
    }
}

static inline tf_err pair_open(pipe_pair *p)
{
    tf_pipe_handler handler;
    pipe_side *s = p->side;
    tf_pipe_request request = {.conn = s->conn, .service = tf_slice_str("s"), .owner = {.ready = &s->ready}};
    tf_err err = tf_pipes_open(s->pipes, p->now, &request, &s->pipe);
    pair_run(p);
    p->side[1].pipe = tf_pipe_next_ready(&p->side[1].ready, &handler);
    return err;
}

/* Sends `pipe` to the root with a new object, other methods to the pipe. */
static inline tf_err pair_inject_from(const pipe_pair *p, const pipe_side *s, const char *method, tf_slice args)
{
    tf_rpc *rpc = tf_hub_rpc(s->hub);
    tf_local promise = TF_LOCAL_NONE;
    bool opens = strcmp(method, "pipe") == 0;
    if (s->conn->failed || s->pipe == NULL) {
        return TF_ERR_CLOSED;
    }
    tf_router_send send = {.target = opens ? tf_hub_peer_root(s->conn) : s->pipe->remote.local,
                           .method = tf_slice_str(method),
                           .args = args,
                           .refs = &(tf_mention){tf_router_new_object(rpc->router), TF_REF_OBJECT},
                           .ref_count = opens ? 1 : 0,
                           .want_result = opens};
    return tf_hub_call(rpc, p->now, &send, NULL, &promise);
}

static inline tf_err pair_inject(const pipe_pair *p, const char *method, tf_slice args)
{
    return pair_inject_from(p, &p->side[0], method, args);
}

static inline void pair_free(pipe_pair *p)
{
    for (pipe_side *s = p->side; s < p->side + 2; s++) {
        tf_hub_detach(tf_hub_rpc(s->hub), p->now, s->conn);
        tf_conn_free(s->conn);
        tf_pipes_free(s->pipes);
        tf_hub_free(s->hub);
        TF_ASSERT(s->heap.live_blocks == 0);
    }
}

#endif
