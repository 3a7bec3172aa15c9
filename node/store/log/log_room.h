/* The state of a commit log, shared by its two files. commit_log.c recovers and writes groups. log_room.c manages the
 * segment files that are not being written: it keeps them within a bound of bytes, and keeps one ready in reserve.
 *
 * Threads: see commit_log.h. The functions below are for the recovery and the writer. */
#ifndef TF_NODE_STORE_LOG_ROOM_H
#define TF_NODE_STORE_LOG_ROOM_H

#include <pthread.h>

#include "node/store/log/commit_log.h"
#include "node/store/log/log_file.h"

#define TF_LOG_PAGE 4096u /* the size of a segment is a multiple of it */
#define TF_LOG_RESERVE 1u /* ready segments that only a group that frees room may take */

typedef struct tf_log_segment {
    uint64_t number;
    uint64_t size;
    uint64_t last; /* the highest LSN in it; 0: none */
    tf_file *file; /* open while the writer has the segment */
    size_t torn;   /* unless 0: it has groups to erase (L19), and this is its position among such segments */
    bool is_ready;
    bool is_marked; /* it is ready, and has the mark of L42 */
    bool bad;       /* it is not to be written again, but removed when it is free */
    bool is_held;   /* the index refers to it: when it is free, it is renamed and leaves the log (L30) */
} tf_log_segment;

/* A group that tf_commit_log_start has given its place, and that is not yet durable. */
typedef struct tf_log_started {
    tf_commit_group group; /* count 0: none */
    tf_slice labels;
    bool is_running;
    bool has_failed;
} tf_log_started;

/* The place after the last group of an earlier process, where the writer may continue (L43). */
typedef struct tf_log_tail {
    uint64_t number; /* of the segment; 0: there is no such place */
    uint64_t offset;
    uint64_t room;    /* bytes from there to the end of the segment */
    bool has_remains; /* they are not all zero */
} tf_log_tail;

struct tf_commit_log {
    tf_commit_log_config config;
    tf_log_files files;
    uint64_t bytes_max;

    /* The writer's. */
    tf_log_reader *reader; /* NULL: the recovery is over */
    tf_log_report report;
    size_t torn_count;       /* segments */
    tf_log_segment current;  /* number 0: none yet */
    uint64_t offset;         /* of the next group in current */
    tf_commit_group pending; /* the group whose outcome is unknown; count 0: none */
    tf_log_started started;
    tf_log_place place;
    tf_log_tail tail;

    _Atomic uint64_t next_lsn; /* all LSNs below it are durable */
    _Atomic uint64_t released; /* changed under the lock */
    _Atomic uint64_t bytes;    /* of all files, the writer's included */
    _Atomic size_t torn_erased;
    _Atomic uint64_t groups;
    _Atomic uint64_t given_up;
    _Atomic uint64_t failures;
    _Atomic int error;
    _Atomic bool is_bulk;

    pthread_mutex_t making; /* held while one makes, recycles or removes a file; taken before lock */
    uint64_t next_number;
    uint64_t grown;       /* with first_size: bytes of the segments that the writer has made */
    bool prepares_early;  /* see tf_commit_log_prepare_early */
    pthread_mutex_t lock; /* over what follows; never held over a call on the disk */
    tf_log_segment *segments;
    size_t count;
    size_t capacity; /* count + taken at least: what was taken can always be given back */
    size_t taken;
    uint64_t held; /* the number of the writer's segment, if that is held */
};

/* Counts a failure and records errno. Returns TF_ERR_FULL and TF_ERR_NOMEM unchanged, and TF_ERR_IO for all others. */
tf_err tf_log_room_failed(tf_commit_log *log, tf_err err);

/* Adds a segment that the recovery has found. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_log_room_add(tf_commit_log *log, const tf_log_segment *segment);

/* Prepares an append: erases the groups that the recovery left out and, unless the append frees room, refills the
 * reserve. Errors as for tf_commit_log_append. */
TF_MUST_CHECK tf_err tf_log_room_admit(tf_commit_log *log, bool frees_room);

/* True if tf_log_room_admit has nothing to do. */
bool tf_log_room_is_ready(tf_commit_log *log);

/* A ready segment with room for a group of `span` bytes (tf_log_group_span), open for writing. It is the caller's until
 * tf_log_room_keep or tf_log_room_drop. */
TF_MUST_CHECK tf_err tf_log_room_take(tf_commit_log *log, uint64_t span, bool frees_room, tf_log_segment *out);
/* Likewise, but a new segment of the smallest size, regardless of bytes_max and keep_free. */
TF_MUST_CHECK tf_err tf_log_room_take_extra(tf_commit_log *log, uint64_t span, tf_log_segment *out);
/* Likewise the segment of `tail`, cleared from there on. False: it has been freed, or cannot be written. */
bool tf_log_room_take_tail(tf_commit_log *log, const tf_log_tail *tail, tf_log_segment *out);
/* Closes and takes back a segment that was written. */
void tf_log_room_keep(tf_commit_log *log, tf_log_segment segment);
/* Closes one that holds nothing that counts, and removes its file. */
void tf_log_room_drop(tf_commit_log *log, tf_log_segment segment);

#endif
