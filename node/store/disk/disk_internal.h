/* What the files of the store on disk share. Not for others.
 *
 * disk.c          life, the table's small answers
 * disk_open.c     the start: index, then log
 * disk_commit.c   groups: from the caller to the writer thread and back
 * disk_writer.c   writing a group: asynchronously, or in the writer thread
 * disk_labels.c   the names of channels in each segment
 * disk_applier.c  the applier thread
 * disk_read.c     reading: the tail, the cache of blocks, the reader thread
 * disk_find.c     lookups of keys and positions
 * disk_filter.c   which keys are certainly new; the filler thread
 * disk_holes.c    the search for missing messages
 *
 * Members above the mutex belong to the caller's thread. */
#ifndef TF_NODE_STORE_DISK_INTERNAL_H
#define TF_NODE_STORE_DISK_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "node/store/disk/disk.h"
#include "node/store/disk/key_filter.h"
#include "node/store/disk/tail.h"
#include "node/store/index/db.h"

#define TF_DISK_INDEX "index.db"
#define TF_DISK_SPARE "spare"       /* the file of room that is kept for freeing room */
#define TF_DISK_CLOCK "clock"
#define TF_DISK_TAIL_BLOCKS 1024u   /* groups kept in memory after they were applied */
#define TF_DISK_READS 64u           /* fetches from the index that wait or are done */
#define TF_DISK_AHEAD 6u            /* blocks in one fetch for a fast reader */
#define TF_DISK_CACHE_BLOCKS 256u
#define TF_DISK_THREADS 4u
#define TF_DISK_APPLY_UNIT ((size_t)4 * 1024 * 1024) /* of records: so many, or a segment, are applied at once, */
#define TF_DISK_APPLY_DELAY_MS 500                   /* or what is there after so long */
#define TF_DISK_LAZY_DELAY_MS 60000                  /* the delay for a few small changes, to spare the disk */
#define TF_DISK_RETRY_MS 500                         /* after a failure */

/* A block that was read from the index. */
typedef struct tf_disk_cached {
    tf_db_block *block; /* NULL: the place is free */
    uint64_t channel;
    uint64_t first; /* the block's range, so that a search touches no block */
    uint64_t last;
    uint64_t used; /* when, in reads */
} tf_disk_cached;

/* The latest reads from the cache, as far as they were consecutive. */
typedef struct tf_disk_scan {
    uint64_t channel;
    uint64_t first;
    uint64_t last;
} tf_disk_scan;

typedef struct tf_disk_fetch {
    uint64_t channel;
    uint64_t seq;
    uint64_t ahead_end; /* further blocks are wanted if they begin below this seq */
    tf_err err;         /* of the first block */
    size_t count;
    tf_db_block *blocks[TF_DISK_AHEAD];
    tf_db_gap gap; /* err CLOSED or DAMAGED */
} tf_disk_fetch;

/* The positions in a ring of requests to the reader thread. They only grow: taken <= answered <= asked. */
typedef struct tf_disk_queue {
    uint64_t asked;    /* written under the mutex */
    uint64_t answered; /* under the mutex */
    uint64_t taken;    /* the caller's thread may read the answers below it */
} tf_disk_queue;

typedef struct tf_disk_lookups {
    struct tf_disk_lookup *ring;
    tf_map by_hash; /* hash of a question -> its serial number, while its answer is valid */
    tf_disk_queue queue;
} tf_disk_lookups;

typedef enum tf_disk_fill { TF_FILL_RUNNING, TF_FILL_DONE, TF_FILL_IDLE, TF_FILL_WAITING } tf_disk_fill;

/* Every live key is in `built`, `frozen` or `recent`. */
typedef struct tf_disk_filter {
    tf_key_filter built;  /* from the index */
    tf_key_filter frozen; /* committed before the current rebuild */
    tf_key_filter recent;
    tf_key_filter next;   /* the filler's, while it runs */
    struct tf_disk_top *tops;
    tf_db_key fresh; /* a generated key that is new, like all that follow it in its group; channel 0: none */
    uint8_t fresh_id[TF_CLIENT_ID_MAX];
    uint64_t built_count; /* the filler's, while it runs */
    uint64_t recent_count;
    uint64_t frozen_lsn;  /* the rebuild waits until this is applied */
    bool is_stale;        /* keys were forgotten since the last rebuild */
    _Atomic int fill;     /* tf_disk_fill */
} tf_disk_filter;

/* How many channels the next batch of the applier will touch. */
typedef struct tf_disk_width {
    uint64_t since_lsn; /* the channels that are counted have this as counted_lsn */
    size_t channels;
    size_t before; /* of earlier batches */
} tf_disk_width;

/* The writer's. */
typedef struct tf_disk_labels {
    const tf_store_op *ops; /* that are being written */
    size_t count;
    uint64_t round; /* a new one starts with each segment, and after each failure */
    uint8_t *bytes;
    size_t room;
} tf_disk_labels;

struct tf_disk_store {
    tf_catalog catalog; /* first: some functions of the table are the catalog's */
    tf_disk_store_config config;
    tf_disk_files *own_files; /* NULL: given */
    tf_files files;
    tf_file *lock;
    tf_file *durable; /* of tf_disk_record_durable */
    tf_disk_report report;
    tf_tail tail;
    bool is_evicting; /* more blocks were due to leave the tail than one turn frees */
    tf_disk_filter filter;
    struct tf_disk_holes *holes; /* NULL: the start has searched everything */
    uint64_t late_losses;
    tf_disk_lookups lookups;
    tf_disk_fetch fetches[TF_DISK_READS]; /* a ring */
    tf_disk_queue fetch_queue;
    tf_store_group *group;
    uint64_t groups;
    uint64_t next_number; /* of a new channel */
    tf_disk_cached cached[TF_DISK_CACHE_BLOCKS];
    size_t cached_bytes;
    uint64_t reads;
    tf_disk_scan scan;
    tf_disk_width width;
    int event_fd;
    bool is_writing; /* the group is in an asynchronous write */

    size_t apply_unit;
    uint64_t spare_min; /* the size of the spare while no segment is kept */
    tf_commit_log *log;
    tf_disk_labels labels;
    bool is_open; /* the recovery has succeeded */
    pthread_mutex_t mutex;
    /* Under the mutex from here on. */
    pthread_cond_t to_writer;
    pthread_cond_t to_applier;
    pthread_cond_t to_reader;
    pthread_cond_t to_filler;
    tf_disk_clock clock;
    tf_store_group *work;      /* of the writer */
    tf_tail_block *to_apply;   /* linked by next_to_apply */
    tf_tail_block *to_apply_last;
    size_t to_apply_bytes;
    size_t wide_bytes;         /* that a batch with many channels waits for; only the caller's thread writes it */
    uint64_t to_apply_count;   /* records */
    int64_t to_apply_since_ms; /* of the oldest, on the clock of the condition */
    uint64_t freed;            /* bumped when room may have come: trims, releases */
    uint64_t failures;
    uint64_t floors; /* bumped by each committed op that deletes data */
    tf_store_state log_state;
    tf_store_state db_state;
    char read_problem[TF_WHY_MAX]; /* why a block cannot be fetched; "": all can */
    tf_disk_fetch failed_fetch;    /* that block */
    int64_t failed_ms;
    _Atomic bool stop; /* may be read without the mutex */
    _Atomic bool is_freeing; /* needs no mutex; see tf_disk_space */
    bool clock_changed;
    bool clock_needs_sync;
    bool is_urgent;     /* the queued blocks are applied after the shorter delay */
    bool writer_waits;  /* for released segments */
    unsigned wanted_version; /* unless 0, the writer waits until the applier has raised the index to it, */
    tf_err raise_err;        /* with this result */
    unsigned raised_version; /* the highest so far; only the thread that has the group uses it */
    size_t room_test;   /* the bytes of records that tf_disk_test_room asks about; 0: none */
    tf_err room_result; /* TF_ERR_AGAIN until the writer has tested them */

    tf_tail_block *made; /* the writer's blocks, oldest first; the caller's thread takes them after group_done */
    tf_tail_block **made_end;
    tf_tail_block *started;       /* the group, if tf_commit_log_start has taken it and it is not yet durable */
    _Atomic uint64_t turns;       /* how often log_state or read_problem changed */
    _Atomic uint64_t applied_lsn;
    _Atomic uint64_t unsure_lsn;  /* records below it may be in a segment whose write or sync failed */
    _Atomic uint64_t disk_size;   /* see tf_disk_space */
    _Atomic uint64_t disk_free;
    _Atomic int last_errno;
    _Atomic bool group_done;      /* poll may take the group */
    _Atomic bool is_unrecorded;   /* tf_disk_record_durable is due */
    _Atomic bool caller_sleeps;   /* it wants to be told by event_fd; else it looks by itself */
    _Atomic bool reads_done;      /* a fetch or lookup was finished */
    tf_db *apply_db;
    tf_db *read_db;
    pthread_t threads[TF_DISK_THREADS];
    size_t thread_count; /* that were started */
};

#define TF_DISK_PATH_MAX 4200u

/* So many queued bytes are applied after the shorter delay. The mutex is held. */
static inline size_t tf_disk_small_batch_bytes(const tf_disk_store *store)
{
    return store->wide_bytes > store->apply_unit / 4 ? store->wide_bytes : store->apply_unit / 4;
}

/* So many queued bytes are applied without delay. The mutex is held. */
static inline size_t tf_disk_batch_bytes(const tf_disk_store *store)
{
    return store->wide_bytes > store->apply_unit ? store->wide_bytes : store->apply_unit;
}

/* On a tight disk, the index copies what the log holds. With large segments, that backlog could take all the room of the
 * quiet channels. So with less than this free, the log stops growing, and its backlog counts as used. Six default
 * segments exceed the room at which large channels refuse. */
static inline uint64_t tf_disk_backlog_reserve(const tf_disk_store *store)
{
    return store->config.segment_size > TF_DISK_APPLY_UNIT ? 6 * (uint64_t)TF_LOG_SEGMENT_SIZE : 0;
}

/* -- disk.c -- */
/* The path of SQLite's file. */
const char *tf_disk_index_path(const tf_disk_store *store, char out[TF_DISK_PATH_MAX]);
void tf_disk_notify(const tf_disk_store *store);
int64_t tf_disk_now_ms(void); /* CLOCK_MONOTONIC */
/* Waits for the condition until then (INT64_MAX: for ever). The mutex is held. */
void tf_disk_wait(tf_disk_store *store, pthread_cond_t *condition, int64_t until_ms);
/* Waits TF_DISK_RETRY_MS after a failure, or until the store closes. The mutex is held. */
void tf_disk_pause(tf_disk_store *store, pthread_cond_t *condition);

/* -- disk_open.c -- */
/* Opens the index and the log, and loads their content. */
TF_MUST_CHECK tf_err tf_disk_recover(tf_disk_store *store, char why[TF_WHY_MAX]);

/* -- disk_commit.c -- */
void tf_disk_submit(void *ctx, tf_store_group *group);
bool tf_disk_poll(void *ctx, tf_store_event_type *out);
/* Applies a durable block to the catalog, and queues it for the applier. */
TF_MUST_CHECK tf_err tf_disk_take_block(tf_disk_store *store, tf_tail_block *block);
/* Sets is_urgent. Any thread, without the mutex. */
void tf_disk_hurry(tf_disk_store *store);
tf_tail_block *tf_tail_block_new(size_t count, size_t bytes);
void tf_tail_block_free(tf_tail_block *block);

/* -- disk_labels.c -- */
/* An upper bound for the bytes of labels that an op adds to those of the op before it, which may be NULL. */
size_t tf_disk_labels_bound(const tf_store_op *op, const tf_store_op *before);
/* Names the ops of the next append to the log, whose bounds add up to `bytes`. False: out of memory. */
TF_MUST_CHECK bool tf_disk_labels_prepare(tf_disk_store *store, const tf_store_op *ops, size_t count, size_t bytes);
/* For tf_commit_log_config; ctx is the store. */
tf_slice tf_disk_labels_write(void *ctx, bool is_first);

/* -- disk_writer.c, disk_applier.c, disk_read.c -- */
/* The records of the first `count` ops that are not refused, whose bounds add up to `bytes`. NULL: out of memory. */
tf_tail_block *tf_disk_encode(tf_commit_log *log, const tf_store_op *ops, size_t count, size_t bytes);
/* Records outside the log how far it is durable, so that the loss of its end is noticed (L36). For the recovery and the
 * writer. */
void tf_disk_record_durable(tf_disk_store *store);
/* In the caller's thread: starts to write store->group, or passes it to the writer thread. */
void tf_disk_write(tf_disk_store *store);
tf_err tf_disk_test_room(void *ctx, size_t size);
/* Sets group_done if the asynchronous write has ended well, and passes the group to the writer thread if it has not. */
void tf_disk_check_write(tf_disk_store *store);
void *tf_disk_writer_main(void *ctx);
void *tf_disk_applier_main(void *ctx);
void *tf_disk_reader_main(void *ctx);
tf_store_presence tf_disk_read(void *ctx, uint64_t channel, uint64_t seq, tf_stored *out);
/* Passes the request at queue->asked to the reader thread. */
void tf_disk_ask(tf_disk_store *store, tf_disk_queue *queue);
/* Takes finished fetches into the cache. True: there were some. */
bool tf_disk_take_fetches(tf_disk_store *store);
void tf_disk_cache_clear(tf_disk_store *store);

/* -- disk_find.c -- */
TF_MUST_CHECK tf_err tf_disk_lookups_init(tf_disk_store *store);
void tf_disk_lookups_clear(tf_disk_store *store);
/* In the reader thread, without the mutex: answers the lookup with this serial number. */
void tf_disk_answer(tf_disk_store *store, uint64_t serial);
tf_err tf_disk_find(void *ctx, uint64_t number, const tf_node_id *origin, tf_slice client_id, tf_store_key *out);
uint64_t tf_disk_find_time(void *ctx, uint64_t number, int64_t timestamp_ms);
uint64_t tf_disk_find_bytes(void *ctx, uint64_t number, uint64_t bytes);
tf_err tf_disk_key_usage(void *ctx, uint64_t number, tf_store_key_usage *out);

/* -- disk_filter.c -- */
TF_MUST_CHECK tf_err tf_disk_filter_init(tf_disk_store *store);
void tf_disk_filter_clear(tf_disk_store *store);
/* False: the key may be stored. */
bool tf_disk_filter_is_new(tf_disk_store *store, const tf_db_key *key);
void tf_disk_filter_add(tf_disk_store *store, const tf_db_key *key);
/* Starts a rebuild when one is due. */
void tf_disk_filter_tick(tf_disk_store *store);
void *tf_disk_filler_main(void *ctx);

/* -- disk_holes.c -- */
/* Call it when the catalog has the channels of the index. */
TF_MUST_CHECK tf_err tf_disk_holes_init(tf_disk_store *store);
void tf_disk_holes_clear(tf_disk_store *store);
/* Records a range for which the index has no block. */
void tf_disk_holes_add(tf_disk_store *store, const tf_store_damage *hole);
/* Takes the result of a step, and asks for the next. True: tf_disk_find_damage has an answer. */
bool tf_disk_holes_poll(tf_disk_store *store);
tf_err tf_disk_find_damage(void *ctx, uint64_t channel);
/* These three are the filler's. A step runs without the mutex, and fails if db is NULL. */
bool tf_disk_holes_has_step(const tf_disk_store *store);
bool tf_disk_holes_is_awaited(const tf_disk_store *store);
void tf_disk_holes_step(tf_disk_store *store, tf_db *db);

#endif
