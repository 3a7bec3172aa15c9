/* The spools of a peer that has the option `spool`. All its sends go through them.
 *
 * A channel costs little: only those that were used recently have descriptors, and only those whose turn it is to send
 * are open at the peer. */
#ifndef TF_NODE_RUNTIME_SPOOLS_H
#define TF_NODE_RUNTIME_SPOOLS_H

#include "node/base/dating.h"
#include "node/sys/target.h"
#include "node/twofold.h"

typedef struct tf_spools tf_spools;

/* Gives the peer its spools, and opens those that an earlier process has left. `why` explains a failure.
 * TF_ERR_PEER_REFUSED: messages wait for another key or relay, and `takes_over` is false; or TF_SPOOL_AWAITS_RELAY. */
TF_MUST_CHECK tf_err tf_spools_open(tf_peer *peer, const tf_target *uri, const char *dir, uint64_t bytes_max,
                                    bool takes_over, char why[TF_WHY_MAX]);
/* NULL: the peer has none. The functions below accept that, except those for puts and tf_spools_next_event. */
tf_spools *tf_peer_spools(const tf_peer *peer);
tf_spools *tf_remote_spools(const tf_remote *channel);
void tf_spools_close(tf_spools *spools);
/* Gives a channel that was not open the traffic settings of its waiting messages. */
void tf_spools_opened(const tf_spools *spools, tf_remote *channel);

/* The child of a fork locks the spools when it first uses them. It keeps their open files, which it may be unable to open
 * again, unless another process has changed them. A parent with a thread releases the spools for it. Any other parent
 * cannot, so the child works under that parent's lock for as long as it lasts. */
void tf_spools_release(tf_spools *spools);
/* For a client with such a thread, before each use. TF_ERR_USAGE: another process has them. */
TF_MUST_CHECK tf_err tf_spools_acquire(tf_spools *spools, char why[TF_WHY_MAX]);

/* Takes a valid send, and returns when it is on the disk. After a failure it is not queued, except possibly after
 * TF_ERR_IO. TF_ERR_AGAIN: its spool is full; TF_EVENT_ROOM follows. */
TF_MUST_CHECK tf_err tf_spools_put(tf_spools *spools, tf_remote *channel, const tf_remote_send_args *send,
                                   tf_dating dating, char why[TF_WHY_MAX]);
/* Between these two, tf_spools_put takes messages of one channel without a sync, and the node must not run. A put that
 * fails leaves the earlier ones, and may work alone. The commit's result applies to all of them, as that of a put. */
void tf_spools_begin(tf_spools *spools);
TF_MUST_CHECK tf_err tf_spools_commit(tf_spools *spools, char why[TF_WHY_MAX]);
/* Sends what is due, after the hub has run. Returns the time of the next call. */
tf_time tf_spools_run(tf_spools *spools, tf_time now);
/* Replaces tf_remote_next_event for their peer. */
bool tf_spools_next_event(tf_spools *spools, tf_node_event *out);

typedef struct tf_spools_stats {
    size_t waiting;
    size_t unsent;  /* of those, the ones that are not in the peer's send queues */
    size_t refused; /* of those that wait, the ones that a refusal holds up */
    uint64_t bytes; /* on the disk, for the channels with waiting messages */
} tf_spools_stats;

tf_spools_stats tf_spools_get_stats(const tf_spools *spools);

#endif
