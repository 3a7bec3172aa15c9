/* The rules for sending a spool to a channel of a peer, which `pub` and the library share: who owns the spool, how much
 * of it is in flight, and what happens to a message that is refused. */
#ifndef TF_NODE_RUNTIME_SPOOLER_H
#define TF_NODE_RUNTIME_SPOOLER_H

#include <stdio.h>

#include "node/spool/spool.h"
#include "node/sys/target.h"
#include "node/twofold.h"

#define TF_SPOOL_REFUSED_FILE "refused.jsonl"

typedef struct tf_spooler {
    const char *dir;    /* set by the caller, and borrowed */
    uint64_t bytes_max; /* set by the caller; see tf_spool_config */
    tf_disk_files *disk;
    tf_files files;
    tf_spool *spool;
    uint64_t extra; /* by which the window has grown */
} tf_spooler;

/* Creates or opens the directory for this node's sends to a channel at `uri`. Fails like tf_spool_open; close it in any
 * case. */
TF_MUST_CHECK tf_err tf_spooler_open(tf_spooler *spooler, const tf_node *node, const tf_target *uri, tf_slice channel,
                                     bool takes_over, char why[TF_WHY_MAX]);
void tf_spooler_close(tf_spooler *spooler);

/* The priority and metered setting of the messages that wait. An empty spool forgets them. */
tf_traffic tf_spooler_load_traffic(const tf_spooler *spooler);
TF_MUST_CHECK tf_err tf_spooler_save_traffic(const tf_spooler *spooler, tf_traffic traffic, char why[TF_WHY_MAX]);

/* Call it when the channel has been opened, before the node runs. */
void tf_spooler_attach(const tf_spooler *spooler, tf_remote *channel);
/* Call it before putting or sending messages. False: the peer is offline, so send nothing. */
bool tf_spooler_set_window(const tf_spooler *spooler, const tf_peer *peer);
/* The send for a message of tf_spool_next. */
tf_remote_send_args tf_spooler_args(const tf_spool_message *message, uint64_t cookie);
/* Removes a message after its ack, or after a refusal that it need not outlast. */
void tf_spooler_answered(tf_spooler *spooler, uint64_t number, const tf_node_event *event);

/* False: the refusal concerns the sender or the channel and would hit every message, so they all stay in the spool. */
bool tf_spooler_is_refusal_of_one(tf_slice code);
/* Opens the file for messages that cannot be sent. NULL and errno: that failed, or the file has reached its limit. */
FILE *tf_spooler_open_refused(const tf_spooler *spooler);
/* These two take that result, also NULL. The second syncs and closes the file; false and errno: something failed. */
void tf_spooler_append_refused(FILE *file, const tf_spool_message *message, tf_slice code);
bool tf_spooler_close_refused(const tf_spooler *spooler, FILE *file);

#endif
