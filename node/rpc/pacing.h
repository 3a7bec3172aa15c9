/* The pacer of one connection (node/router/deferred.h). It follows each deferred message through these steps:
 *
 * 1. Its bytes are handed to the link. A source's message is deferred with only a tail left. Any other becomes a source
 *    itself, once its predecessor has passed this step, so that reservations at the peer are made in order.
 * 2. The peer acks them.
 * 3. The scheduler admits it to the session, after its predecessor. Pure. */
#ifndef TF_NODE_RPC_PACING_H
#define TF_NODE_RPC_PACING_H

#include "node/base/list.h"
#include "node/router/deferred.h"
#include "node/rpc/transfer.h"

#define TF_JOIN_GROUP_SPAN_MAX (500 * TF_MS) /* a join waits this long for others, to share their packets */

/* When a message follows its body. */
typedef enum tf_join_time {
    TF_JOIN_AT_ONCE,
    TF_JOIN_EARLY, /* on the ack, or as early as on a single uplink */
    TF_JOIN_ON_ACK,
    TF_JOIN_IN_GROUP /* a little later during a backlog, so that joins and their answers share packets */
} tf_join_time;

/* What a turn leaves to be done for its message. */
typedef struct tf_prepared {
    tf_transfer *transfer; /* NULL: the message goes whole */
    uint64_t stream;
    uint64_t receipt; /* 0: none */
    tf_join_time join;
} tf_prepared;

/* To be embedded. */
typedef struct tf_pacing {
    tf_list all;
    tf_list tails;            /* whose last bytes the bulk sequence has yet to take */
    tf_list unacked;          /* in the order of the bulk sequence */
    tf_list ready;            /* in order; one that is not first in its queue is skipped */
    tf_list admitted;         /* before their bytes were acked */
    size_t main_bytes;        /* that prepared messages will add to the main sequence */
    tf_time grouped_at;       /* when acked messages were last made ready */
    uint64_t overtaken_until; /* in the main sequence, after the last one-way message that others have passed */
    bool has_overtaken;       /* overtaken_until is set */
    bool admits_overtaken;    /* between tf_pacing_take_ready and tf_pacing_note_flushed */
} tf_pacing;

extern const tf_pacer tf_conn_pacer;

void tf_pacing_init(tf_pacing *pacing);
/* The router has removed all deferred messages. */
void tf_pacing_clear(tf_conn *conn);
/* Sends tails and notes acks. Errors are those of tf_link_send_bulk, except TF_ERR_AGAIN. */
TF_MUST_CHECK tf_err tf_pacing_advance(tf_conn *conn, bool has_backlog);
bool tf_pacing_has_one_unacked(const tf_pacing *pacing);
/* All messages that wait for an ack have TF_JOIN_EARLY. */
bool tf_pacing_are_all_early(const tf_pacing *pacing);
/* The messages that wait for an ack stop waiting. */
void tf_pacing_skip_acks(tf_conn *conn);
/* All messages stop waiting. */
void tf_pacing_skip_all(tf_conn *conn);
/* Returns a message that must be passed to tf_router_admit, or NULL. The caller gets its transfer. */
tf_deferred *tf_pacing_take_ready(tf_conn *conn, tf_prepared *out);
/* That message has been handed to the link. */
void tf_pacing_note_flushed(tf_conn *conn);
/* Like tf_session_peer_processed, but below the count of sent messages at which any unfinished message was deferred. */
uint64_t tf_pacing_delivered(const tf_conn *conn);

#endif
