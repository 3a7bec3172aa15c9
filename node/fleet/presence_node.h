/* The table of presence.h in the store of a node. It keeps this relay's latest note of each connected key, and writes
 * those that differ from the table, in batches. So the table also recovers from a restore or a lost commit. On a shared
 * store it writes a heartbeat. Nothing is written before the store has a registry. */
#ifndef TF_NODE_FLEET_PRESENCE_NODE_H
#define TF_NODE_FLEET_PRESENCE_NODE_H

#include "node/fleet/presence.h"
#include "node/twofold.h"

#define TF_PRESENCE_SILENT_MS 15000 /* a relay counts as live for three heartbeats */

typedef struct tf_presence_node tf_presence_node;

/* The node must have a store. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_presence_node_open(tf_presence_node **out, tf_node *node);
/* Before the node is closed. NULL is fine. */
void tf_presence_node_close(tf_presence_node *presence);
/* Sets the relay's public HOST:PORT, or "". */
void tf_presence_node_set_name(tf_presence_node *presence, const char *name);
/* Writes the remaining notes and totals, and then that this relay has stopped. It gives up after a second. */
void tf_presence_node_drain(tf_presence_node *presence);
bool tf_presence_node_is_drained(const tf_presence_node *presence);

/* These four only queue work. Without memory the news is dropped. The session's run and digest are filled in. */
void tf_presence_node_note(tf_presence_node *presence, const tf_presence_note *note);
void tf_presence_node_count(tf_presence_node *presence, const tf_node_id *key, const char *name,
                            tf_presence_totals more);
void tf_presence_node_forget(tf_presence_node *presence, const tf_node_id *key);
void tf_presence_node_refused(tf_presence_node *presence, const tf_presence_refusal *refusal);

/* False until the table has been read once, or found not to exist. */
bool tf_presence_node_is_loaded(const tf_presence_node *presence);
/* For the queries of presence.h. Valid until the current callback of the event loop returns. */
const tf_rows *tf_presence_node_rows(const tf_presence_node *presence);
/* The row of a key, including this relay's unwritten note. */
void tf_presence_node_find_peer(const tf_presence_node *presence, const tf_node_id *key, tf_presence_peer *out);
/* In a shared store they leave out what is unwritten, so that all relays show the same. */
tf_presence_totals tf_presence_node_totals(const tf_presence_node *presence, const tf_node_id *key, const char *name);
const tf_presence_relay *tf_presence_node_self(const tf_presence_node *presence);
/* Sets `is_live`, and leaves out relays that have stopped. One that has fallen silent stays for a week. */
bool tf_presence_node_next_relay(const tf_presence_node *presence, const tf_row **at, tf_presence_relay *out);

typedef struct tf_presence_holder {
    tf_node_id relay;
    uint64_t instance; /* of the peer */
    bool is_exclusive;
    bool is_degraded;
} tf_presence_holder;

/* True if another live relay has a working session of the key. An exclusive session is preferred. */
bool tf_presence_node_holder(const tf_presence_node *presence, const tf_node_id *key, tf_presence_holder *out);
/* `changed` is called from the event loop when any relay has changed the row of a key. NULL removes it. */
void tf_presence_node_listen(tf_presence_node *presence, void (*changed)(void *ctx, const tf_node_id *key), void *ctx);
/* The same for a second listener, which only reports the change. */
void tf_presence_node_watch(tf_presence_node *presence, void (*changed)(void *ctx, const tf_node_id *key), void *ctx);

#endif
