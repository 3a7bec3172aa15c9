/* The folder of `receive`. Parts are written to drafts in FOLDER/.twofold, and a draft takes its name only when it has
 * the right hash and is on the disk. Writing a part again does no harm, so a crash needs no repair.
 *
 * Changes are made in batches, which share their syncs: begin, write parts, sync, place the whole files, sync, end.
 * The functions that return int give 0, or an errno that is a fault of this machine. */
#ifndef TF_NODE_CLI_RECEIVE_FOLDER_H
#define TF_NODE_CLI_RECEIVE_FOLDER_H

#include <sys/types.h>

#include "node/cli/file_part.h"

#define TF_RECEIVE_BATCH_MAX 64u /* parts */

typedef struct tf_destination_entry {
    int fd;
    char name[TF_SUBFOLDER_MAX + 1];
} tf_destination_entry;

typedef struct tf_destination {
    int root;
    int drafts;
    mode_t umask;
    tf_destination_entry unsynced[TF_RECEIVE_BATCH_MAX]; /* open drafts, or open subfolders */
    size_t unsynced_count;
    bool has_new_draft;
} tf_destination;

/* One part on its way into the folder. */
typedef struct tf_arrival {
    tf_file_part part;
    tf_hash draft;
    char subfolder[TF_SUBFOLDER_MAX + 1]; /* "": none */
    bool is_whole;                        /* it is the last part, and the draft has the right hash */
    const char *fault;                    /* why the file is not in place; NULL: it is */
} tf_arrival;

/* Creates the folder and its parents if they are missing. Close it also after a failure. */
int tf_destination_open(tf_destination *folder, const char *path);
void tf_destination_close(tf_destination *folder);
/* False: it has no place for drafts, so it is new to `receive`. */
bool tf_destination_was_used(const tf_destination *folder);
int tf_destination_prepare(tf_destination *folder);

/* Other receivers in this folder wait from the beginning of a batch to its end. */
void tf_destination_begin(const tf_destination *folder);
void tf_destination_end(const tf_destination *folder);

/* A part is not written if its predecessors are missing, or if its file is larger than the file system. Sets
 * `is_whole`, and in the latter case `fault`. */
int tf_destination_write(tf_destination *folder, tf_arrival *arrival, tf_slice body);
int tf_destination_sync(tf_destination *folder);
/* For a last part. Sets `fault`. */
int tf_destination_place(tf_destination *folder, tf_arrival *arrival);

#endif
