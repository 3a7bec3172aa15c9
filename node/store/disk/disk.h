/* The embedded store of a relay (S11): a commit log in front (commit_log.h), SQLite behind it (db.h), and in memory the
 * channels, the newest messages and what tells new keys from old ones (catalog.h, tail.h, key_filter.h).
 *
 * The caller's thread never waits for the disk. It commits small groups itself where the files can do that
 * asynchronously. Four threads do the rest: the writer commits groups, the applier moves them into SQLite and frees the
 * log, the reader fetches blocks and answers lookups, and the filler builds the filter of keys and searches a large
 * index for holes. With nothing to do all of them sleep (P9).
 *
 * A directory belongs to one store at a time. Files in it: `lock`, `log/`, `index.db` with SQLite's own
 * beside it, `spare` (room that is kept for freeing room), `clock`. All calls by the thread that calls the table. */
#ifndef TF_NODE_STORE_DISK_H
#define TF_NODE_STORE_DISK_H

#include "node/store/log/commit_log.h"
#include "node/store/log/files.h"
#include "node/store/store.h"
#include "node/sys/why.h"

typedef struct tf_disk_store tf_disk_store;

/* A limit of 0 means its default. */
typedef struct tf_disk_store_config {
    const char *directory; /* exists; for SQLite. "": its names are those of `vfs` */
    const tf_files *files; /* the same directory, for all else; NULL: its real files */
    const char *vfs;       /* SQLite's; NULL: its default */
    const tf_mem *mem;     /* used by the caller's thread only */
    const tf_rand *rand;   /* at open only */
    uint64_t segment_size; /* of the log: TF_LOG_SEGMENT_SIZE, or less on a small file system */
    uint64_t segments_max; /* TF_LOG_SEGMENTS */
    uint64_t tail_bytes;   /* of messages that are in memory although the index has them: 8 MiB */
    uint64_t cache_bytes;  /* of blocks of the index that are being read: 16 MiB */
    uint64_t channels_max; /* TF_CHANNELS_MAX */
    bool no_async_commit;  /* the writer thread makes every commit */
} tf_disk_store_config;

/* The content of the file `clock`, which the store does not interpret. It is rarely synced, so it may be old or torn. */
typedef struct tf_disk_clock {
    uint8_t bytes[512];
} tf_disk_clock;

/* What the start found. */
typedef struct tf_disk_report {
    uint64_t replayed;      /* records of the log that the index had not */
    uint64_t torn;          /* groups at the log's end that were cut off: never acked */
    uint64_t damaged;       /* LSNs of acked changes that are lost */
    uint64_t new_epochs;    /* channels that got another epoch, since the end of their numbering may be lost (S10) */
    uint64_t channels;
    uint64_t messages;
    char unreadable[TF_WHY_MAX]; /* unless "": a kept segment cannot be opened, and why */
    tf_disk_clock clock; /* zeros if there is none */
} tf_disk_report;

/* The store's file system, as it was after the store last wrote or deleted something. */
typedef struct tf_disk_space {
    uint64_t size; /* 0: unknown */
    uint64_t free; /* equal to `size` until the start has removed the files that it no longer needs */
    uint64_t segment_size;
    bool is_freeing; /* it is still deleting, and the file shrinks only at the end of that */
} tf_disk_space;

/* Opens or makes the store. TF_ERR_USAGE: another process has it, it was written by a later version, a limit is out of
 * its bounds; TF_ERR_DAMAGED: the index is unusable, or would hide messages of the log (L34); TF_ERR_FULL, TF_ERR_IO,
 * TF_ERR_NOMEM. why says what was wrong, and what would be right. */
TF_MUST_CHECK tf_err tf_disk_store_open(tf_disk_store **out, const tf_disk_store_config *config, char why[TF_WHY_MAX]);
/* Waits until what is committed is in SQLite (as far as the disk lets it; else the next start replays the log), and ends
 * the threads. A group that is open stays without an outcome. NULL is fine. */
void tf_disk_store_close(tf_disk_store *store);

tf_store tf_disk_store_get(tf_disk_store *store);
const tf_disk_report *tf_disk_store_report(const tf_disk_store *store);
/* The channels that are still to be searched for missing messages since the start. Any thread. */
size_t tf_disk_store_unchecked(const tf_disk_store *store);
/* The messages that were already missing at the start, but were found later. */
uint64_t tf_disk_store_late_losses(const tf_disk_store *store);
/* The store's eventfd, which is signalled when `poll` may have news. Nothing reads it, so watch it edge-triggered. */
int tf_disk_store_fd(const tf_disk_store *store);
/* How often the state (tf_store_stats) has changed: cheap to ask. */
uint64_t tf_disk_store_turns(const tf_disk_store *store);
/* The index has no room for what is committed. Appends succeed until the log is used up too. */
bool tf_disk_store_is_index_full(tf_disk_store *store);
tf_disk_space tf_disk_store_space(tf_disk_store *store);
/* Updates that now. It may wait for a network file system. Any thread. */
void tf_disk_store_measure(tf_disk_store *store);
/* poll would have a group to give. */
bool tf_disk_store_has_news(const tf_disk_store *store);
/* Call with true before waiting for the descriptor, and look at has_news once more then; with false when awake: it is not
 * written to meanwhile. Begins as true. */
void tf_disk_store_set_sleeping(tf_disk_store *store, bool sleeping);
/* Why the store is not writable, or could not apply what is committed: errno of the last failure; 0: none. */
int tf_disk_store_errno(tf_disk_store *store);
/* True: stored messages cannot be read although they are not damaged, and why has the file and the reason. The store is
 * TF_STORE_UNAVAILABLE until the read succeeds. */
bool tf_disk_store_read_problem(tf_disk_store *store, char why[TF_WHY_MAX]);
/* Writes the file `clock` in the background, at the latest when the store closes. */
void tf_disk_store_save_clock(tf_disk_store *store, const tf_disk_clock *clock, bool sync);

#endif
