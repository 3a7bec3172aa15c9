/* The rules for sending a spool to a channel of a peer, which `pub` and the library share: who owns the spool, how much
 * of it is in flight, and what happens to a message that is refused. */
#ifndef TF_NODE_RUNTIME_SPOOLER_H
#define TF_NODE_RUNTIME_SPOOLER_H

#include <stdio.h>

#include "node/runtime/spool_dir.h"
#include "node/spool/spool.h"
#include "node/sys/target.h"
#include "node/twofold.h"

typedef struct tf_spooler_config {
    const tf_spool_dir *dir; /* locked */
    const tf_node *node;
    const tf_target *uri;
    uint64_t bytes_max;      /* see tf_spool_config */
    bool takes_over;         /* see tf_spool_owner */
    bool makes_subdirectory; /* for a channel that has no spool yet */
    bool is_borrowed;        /* the parent of this process holds the locks */
} tf_spooler_config;

typedef struct tf_spool_part {
    char folder[TF_SPOOL_FOLDER_MAX];
    char *path; /* for `pub`, which never changes its root */
    tf_disk_files *disk;
    tf_spool *spool;
} tf_spool_part;

/* A channel has two parts while messages wait in both layouts. The subdirectory is then the first. */
typedef struct tf_spooler {
    const tf_spooler_config *config;
    tf_spool_part parts[2];
    size_t count;
    uint64_t damaged; /* messages that were found to be lost */
    uint64_t extra;   /* by which the window has grown */
    bool is_stale;    /* the files may differ from the state in memory */
} tf_spooler;

/* The spool to send from, and the one to append to. */
static inline tf_spool *tf_spooler_out(const tf_spooler *spooler)
{
    return spooler->parts[0].spool;
}

static inline tf_spool *tf_spooler_in(const tf_spooler *spooler)
{
    return spooler->parts[spooler->count - 1].spool;
}

/* Finds or creates the spool of a channel. The config must outlive it. Fails like tf_spool_open. */
TF_MUST_CHECK tf_err tf_spooler_open(tf_spooler *spooler, const tf_spooler_config *config, tf_slice channel,
                                     char why[TF_WHY_MAX]);
void tf_spooler_close(tf_spooler *spooler);
/* Gives up the descriptors. Until it is resumed, calls that need the disk fail without effect, and it takes no messages.
 * is_stale: resuming must read the files again. */
void tf_spooler_suspend(tf_spooler *spooler, bool is_stale);
TF_MUST_CHECK tf_err tf_spooler_resume(tf_spooler *spooler, tf_slice channel, char why[TF_WHY_MAX]);
/* These two keep the descriptors while another process may use the spool. False: suspend it as stale. */
void tf_spooler_unlock(const tf_spooler *spooler);
bool tf_spooler_relock(const tf_spooler *spooler);

/* As for a spool, over both parts. */
tf_spool_stats tf_spooler_get_stats(const tf_spooler *spooler);
TF_MUST_CHECK tf_err tf_spooler_put(const tf_spooler *spooler, const tf_spool_message *message, bool at_once);
TF_MUST_CHECK tf_err tf_spooler_note(tf_spooler *spooler, bool durably);

/* The priority and metered setting of the messages that wait. An empty spool forgets them. The file `traffic` has the
 * priority's number, a space, 1 if the sends avoid metered routes or else 0, and a newline. */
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
