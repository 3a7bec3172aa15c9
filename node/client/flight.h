/* The sends of one `sends` or `send` call that await their answers (C4, C27, C28). It checks each result and passes it
 * on to the sends. The owner makes the call and waits for its promise. Pure. Not thread-safe. */
#ifndef TF_NODE_CLIENT_FLIGHT_H
#define TF_NODE_CLIENT_FLIGHT_H

#include "node/base/send_queue.h"
#include "node/rpc/batch.h"
#include "node/rpc/handlers.h"
#include "node/rpc/source.h"

/* They must not free the flight, or any send that is still open in it. */
typedef struct tf_flight_handlers {
    tf_slice (*client_id)(tf_queued *send);
    void (*acked)(tf_queued *const *sends, const tf_outcome *outcome); /* outcome->count of them */
    tf_err (*refused)(tf_queued *send, const tf_result_refusal *refusal);
} tf_flight_handlers;

typedef struct tf_flight {
    size_t count;
    size_t open;
    tf_queued **sends; /* NULL: answered */
} tf_flight;

/* Whether the session has enough promises and results for batches, with `window` sends in flight. */
bool tf_flight_may_batch(const tf_conn *conn, size_t window);
/* Initializes the batch of a source's turn, which begins with `first`, and returns the most sends that it may take.
 * window_left: the free places in the sender's window. The batch must be passed to tf_source_offer. */
size_t tf_flight_begin_batch(tf_batch *batch, const tf_source *source, const tf_queued *first, size_t window_left);
/* The allowance of a source (source.h) whose sends are like its next one. `in_flight` counts all that share the window. */
uint64_t tf_flight_allowance(const tf_send_queue *queue, size_t window, size_t in_flight);
/* Takes the first `count` waiting sends. `room` holds that many, and lives as long as the flight. */
tf_flight tf_flight_of(const tf_send_queue *queue, size_t count, tf_queued **room);
/* Applies a result. If sends remain open, `awaited` now waits for the promise *rest, which is held.
 * TF_ERR_PEER_*, TF_ERR_NOMEM, or an error of `refused`: the connection must fail. */
TF_MUST_CHECK tf_err tf_flight_resolve(tf_flight *flight, const tf_flight_handlers *handlers, tf_conn *conn,
                                       const tf_router_event *result, tf_awaited *awaited, tf_local *rest);

#endif
