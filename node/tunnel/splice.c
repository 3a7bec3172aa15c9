#include "node/tunnel/splice.h"

#include <stdlib.h>

#include "node/runtime/loop.h"
#include "node/runtime/peer.h"
#include "node/sys/edge_mem.h"

#define SIDES 2u
#define CHECK_EVERY (500 * TF_MS) /* less than it takes to notice a dead route */

typedef struct pipe_pair {
    tf_list_node in_splices;
    tf_pipe *pipes[SIDES]; /* the accepted one, then the one to the member */
    tf_node *node;
    tf_timer check;
} pipe_pair;

static void free_pair(pipe_pair *pair)
{
    tf_pipe_free(pair->pipes[0]);
    tf_pipe_free(pair->pipes[1]);
    tf_timer_stop(&pair->check);
    tf_list_remove(&pair->in_splices);
    free(pair);
}

static bool has_failed(const tf_pipe *pipe)
{
    return tf_pipe_get_info(pipe).state == TF_PIPE_FAILED;
}

static bool is_at_eof(const tf_pipe *pipe)
{
    return tf_pipe_peek(pipe).len == 0 && tf_pipe_get_info(pipe).input_ended;
}

/* False: out of memory. */
static bool pass(tf_pipe *from, tf_pipe *to)
{
    for (tf_slice datagram; tf_flow_receive(from, &datagram);) {
        if (tf_flow_send(to, datagram) == TF_ERR_NOMEM) {
            return false;
        }
    }
    while (tf_pipe_peek(from).len > 0) {
        size_t written = 0;
        const tf_err err = tf_pipe_write(to, tf_pipe_peek(from), &written);
        if (err != TF_OK) {
            return err != TF_ERR_NOMEM;
        }
        tf_pipe_consume(from, written);
    }
    if (is_at_eof(from)) {
        tf_pipe_end(to);
    }
    return true;
}

/* True if the failure of this side ends the splice. Input that had arrived whole is still delivered. */
static bool pass_failure(pipe_pair *pair, size_t side)
{
    const tf_pipe_info info = tf_pipe_get_info(pair->pipes[side]);
    tf_pipe **other = &pair->pipes[1 - side];
    if (info.state != TF_PIPE_FAILED) {
        return false;
    }
    if (info.input_ended && !has_failed(*other)) {
        return is_at_eof(pair->pipes[side]);
    }
    tf_pipe_abort(*other, info.code, info.text);
    *other = NULL;
    return true;
}

static void on_ready(void *user, tf_pipe *pipe)
{
    (void)pipe;
    pipe_pair *pair = user;
    const bool has_memory = pass(pair->pipes[0], pair->pipes[1]) && pass(pair->pipes[1], pair->pipes[0]);
    const bool is_complete = is_at_eof(pair->pipes[0]) && is_at_eof(pair->pipes[1]);
    if (!has_memory || is_complete || pass_failure(pair, 0) || pass_failure(pair, 1)) {
        free_pair(pair);
    }
}

/* True: the pipe was freed. */
static bool refuse_if_away(tf_pipe *pipe, const tf_peer *peer)
{
    const bool is_away = peer == NULL || !tf_peer_is_online(peer);
    if (is_away) {
        tf_pipe_abort(pipe, tf_slice_str("unavailable"), tf_slice_str(TF_MEMBER_IS_AWAY));
    }
    return is_away;
}

/* In an idle session, only the unanswered request shows that the member has gone. */
static void on_check(void *ctx)
{
    pipe_pair *pair = ctx;
    const tf_pipe_info onward = tf_pipe_get_info(pair->pipes[1]);
    if (onward.state != TF_PIPE_OPENING) {
        return;
    }
    if (refuse_if_away(pair->pipes[0], tf_peer_find(pair->node, &onward.peer))) {
        tf_pipe_abort(pair->pipes[1], tf_slice_str("aborted"), tf_slice_str("the caller has given up"));
        pair->pipes[0] = pair->pipes[1] = NULL;
        free_pair(pair);
    } else {
        tf_timer_set(&pair->check, tf_edge_now() + CHECK_EVERY);
    }
}

/* A flow needs no idle timeout here, because the program has its own. */
static tf_err open_onward(pipe_pair *pair, tf_peer *peer, tf_slice service, bool datagrams)
{
    const tf_pipe_handler handler = {on_ready, pair};
    return datagrams ? tf_peer_open_flow(peer, service, 0, &handler, &pair->pipes[1])
                     : tf_peer_open_pipe(peer, service, &handler, &pair->pipes[1]);
}

void tf_splice_start(tf_list *splices, tf_pipe *pipe, tf_peer *peer, tf_slice service)
{
    if (refuse_if_away(pipe, peer)) {
        return;
    }
    pipe_pair *pair = calloc(1, sizeof(*pair));
    if (pair == NULL || open_onward(pair, peer, service, tf_pipe_get_info(pipe).datagrams) != TF_OK) {
        free(pair);
        tf_pipe_abort(pipe, tf_slice_str("overloaded"), tf_slice_str("there is no room for another connection"));
        return;
    }
    pair->pipes[0] = pipe;
    pair->node = tf_peer_node(peer);
    tf_timer_init(&pair->check, pair->node, on_check, pair);
    tf_timer_set(&pair->check, tf_edge_now() + CHECK_EVERY);
    tf_list_append(splices, &pair->in_splices);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, pair});
    on_ready(pair, pipe);
}

void tf_splices_clear(tf_list *splices)
{
    for (tf_list_node *at = splices->head.next; at != &splices->head;) {
        pipe_pair *pair = TF_CONTAINER(at, pipe_pair, in_splices);
        at = at->next;
        free_pair(pair);
    }
}
