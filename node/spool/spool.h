/* Sends that are to outlive the process: a directory of its own in which they are written and synced before they go, and
 * kept until they were answered (P1 as the sender sees it). Not for: sending them.
 *
 * Life: open; what an earlier process left comes out first. put any number of messages and sync: then they are durable, in
 * this order, and next hands them out, oldest first. done when one was acked, or refused for good; when all before it are
 * done, too, it is gone. What was handed out and not done is handed out again by the next process, under its client id: at
 * most its ack says `duplicate` then.
 *
 * Bytes on disk: a commit log (node/store/log/commit_log.h, one append a message: the LSN is its number, the epoch is 1 if it
 * could be sent at once; with an expiry, the instance names the boot, and the origin begins with the skew of its dating and the
 * progress's behind_ms, both big-endian) and the file of node/spool/spool_state.h. All messages that are not done are in memory, too: both are
 * bounded by bytes_max. Calls wait for the disk. One thread. */
#ifndef TF_NODE_SPOOL_H
#define TF_NODE_SPOOL_H

#include "node/base/dating.h"
#include "node/spool/spool_state.h"
#include "node/store/log/files.h"
#include "node/sys/why.h"

typedef struct tf_spool tf_spool;

#define TF_SPOOL_BYTES ((uint64_t)64 << 20)
#define TF_SPOOL_BYTES_MIN ((uint64_t)4 << 20)
#define TF_SPOOL_BYTES_MAX ((uint64_t)4 << 30)

typedef struct tf_spool_config {
    tf_files files;      /* outlives the spool */
    const tf_mem *mem;
    const tf_rand *rand; /* used by open only */
    uint64_t bytes_max;  /* of the log's files; 0: TF_SPOOL_BYTES; from TF_SPOOL_BYTES_MIN to TF_SPOOL_BYTES_MAX */
    tf_spool_owner owner;
    uint64_t boot;  /* only datings of this boot are recovered; 0: none */
    bool is_locked; /* the caller keeps other processes out */
} tf_spool_config;

typedef struct tf_spool_message {
    uint64_t number; /* out: from 1, ascending */
    tf_slice client_id;
    tf_slice meta;
    tf_slice body;
    int64_t expires_ms; /* 0: never */
    tf_dating dating;   /* of expires_ms */
    int64_t sent_ms;    /* out: it may have been sent, but not before this time; 0: it was not sent yet */
    uint64_t cookie;    /* the caller's; kept only in memory, so 0 for a message of an earlier process */
} tf_spool_message;

/* TF_ERR_AGAIN: another process has it open; TF_ERR_PEER_REFUSED: it has another owner; TF_ERR_USAGE: it has a later
 * version; TF_SPOOL_AWAITS_RELAY; TF_ERR_NOMEM, IO, FULL. why says what was wrong.
 * An empty spool accepts another owner. A missing or damaged state file is rebuilt. */
TF_MUST_CHECK tf_err tf_spool_open(tf_spool **out, const tf_spool_config *config, char why[TF_WHY_MAX]);
/* What was put and not synced is lost. NULL is fine. */
void tf_spool_close(tf_spool *spool);
/* Records another key of the owner's relay, without a sync. After a failure, the next call tries again. */
void tf_spool_add_relay(tf_spool *spool, const tf_node_id *relay);
/* The reserve is two spare segments, which take about 1,000 small messages after another program has filled the disk. A
 * spool makes it once it has grown, or after this call at its next sync, as far as the disk has room. */
void tf_spool_keep_reserve(tf_spool *spool);
void tf_spool_free_reserve(tf_spool *spool);
/* True if all its segments together are smaller than a reserve. */
bool tf_spool_is_small(const tf_spool *spool);
/* Frees the write buffer and, if nothing waits, the spare segments. Nothing may be unsynced. */
void tf_spool_shrink(tf_spool *spool);
/* For a spool that was opened again: copies the cookies of its messages, and which of them were taken or done. */
void tf_spool_continue(tf_spool *spool, const tf_spool *earlier);
/* Call it after another process may have had the spool. False: it must be opened again. If the caller cannot do that, a
 * spool from which the other process has only sent messages stays usable. */
bool tf_spool_catch_up(tf_spool *spool, bool can_reopen);

/* Takes a message (bytes are copied); durable after the next sync that says so. now_ms: the time; at_once: it is sent as
 * soon as it is durable, so that next need not note it. TF_ERR_AGAIN: sync first; TF_ERR_NOMEM: not taken. Client id, meta
 * and body are within their limits, asserted. */
TF_MUST_CHECK tf_err tf_spool_put(tf_spool *spool, const tf_spool_message *message, int64_t now_ms, bool at_once);
/* Makes durable all that was put. TF_ERR_FULL: the disk has no room; TF_ERR_AGAIN: bytes_max is met, something must be done
 * first; TF_ERR_NOMEM: what was put stays put, sync again later. TF_ERR_IO: the disk failed, the spool cannot be used any
 * more (what was put may or may not be found by the next process; it has not been handed out). */
TF_MUST_CHECK tf_err tf_spool_sync(tf_spool *spool);

/* True if the unsynced messages fit into the current segment, but not with this one. A sync now keeps the rest of that
 * segment from being wasted. */
bool tf_spool_fills_segment(const tf_spool *spool, const tf_spool_message *next);
/* Prepares space for a sync of so many bytes. False: the disk or the spool is full. */
bool tf_spool_make_room(tf_spool *spool, size_t bytes);
/* Forgets what was put and not synced. */
void tf_spool_drop_unsynced(tf_spool *spool);

/* Hands out at most so many messages beyond those that are done (0: no limit). Only those count as possibly sent. */
void tf_spool_set_window(tf_spool *spool, uint64_t window);
/* Keeps the relay's last ack with the progress; see tf_remote_set_last_ack. */
void tf_spool_set_last_ack(tf_spool *spool, uint64_t seq, int64_t timestamp_ms, int64_t now_ms);
const tf_spool_progress *tf_spool_get_progress(const tf_spool *spool);
/* The oldest durable message that was not taken; valid until the next call. TF_ERR_CLOSED: none. TF_ERR_IO, FULL, NOMEM:
 * it could not be noted that it is sent: do not send it, ask again later. */
TF_MUST_CHECK tf_err tf_spool_next(tf_spool *spool, int64_t now_ms, tf_spool_message *out);
/* The same message regardless of the window, without noting it as sent. It may be passed to done. False: none. */
bool tf_spool_peek(const tf_spool *spool, tf_spool_message *out);
/* It was sent. */
void tf_spool_take(tf_spool *spool);
/* A message that was taken and is not done. Its slices are valid until it is done. */
tf_spool_message tf_spool_get(tf_spool *spool, uint64_t number);
/* The oldest such message with this client id. False: there is none. */
bool tf_spool_find_taken(const tf_spool *spool, tf_slice client_id, tf_spool_message *out);
/* Hands those messages out again. Unless sent_ms is 0, they may have arrived, and were not sent before that time. */
void tf_spool_rewind(tf_spool *spool, int64_t sent_ms);
/* Passes each message that was put and not synced to `visit`, oldest first. */
void tf_spool_each_unsynced(tf_spool *spool, void (*visit)(void *ctx, const tf_spool_message *message), void *ctx);
/* The message of that number was answered for good. One that is done or unknown: no-op. */
void tf_spool_done(tf_spool *spool, uint64_t number);
/* Notes how far all is done, and frees what it can. Cheap when there is nothing new; durable only when that frees something,
 * or if asked for. TF_ERR_IO, FULL, NOMEM: some may come as duplicates in the next process, nothing worse. */
TF_MUST_CHECK tf_err tf_spool_note(tf_spool *spool, bool durably);

typedef struct tf_spool_stats {
    size_t waiting;    /* durable and not done */
    size_t unsynced;   /* put and not synced */
    uint64_t damaged;  /* messages of an earlier process that cannot be read any more */
    uint64_t bytes;    /* on disk */
    bool lost_owner;    /* the state file of a used spool did not say whose it is */
    bool lost_progress; /* nor which messages were answered */
    uint64_t missing;   /* with lost_progress: messages before the oldest segment, which count as answered */
} tf_spool_stats;

void tf_spool_get_stats(const tf_spool *spool, tf_spool_stats *out);
/* Of the last call on the disk that failed for sync. */
int tf_spool_errno(const tf_spool *spool);

#endif
