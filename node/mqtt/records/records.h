/* A durable map from (kind, key) to a value, kept in a table (node/fleet/table.h). Changes are committed in the order in
 * which they were made, and a crash keeps a prefix of them, each one whole. They are retried until the store takes them.
 * The changes of one turn share a commit. Each relay of a shared store has its own records. ../README.md has the format.
 *
 * The map is for writing and for reading back at a start: keep the working state elsewhere. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_RECORDS_RECORDS_H
#define TF_NODE_MQTT_RECORDS_RECORDS_H

#include "node/base/list.h"
#include "node/fleet/table.h"

#define TF_MQTT_RECORD_KEY_MAX ((size_t)256 << 10)
#define TF_MQTT_RECORD_VALUE_MAX ((size_t)4 << 20)
#define TF_MQTT_RECORDS_BACKLOG ((size_t)8 << 20) /* bytes of uncommitted changes above which puts fail */
/* Request numbers that a start skips: more than an earlier process may still have applied. */
#define TF_MQTT_RESTART_GAP 65536u
#define TF_MQTT_DIGEST_LEN 32u

/* The numbers are stored. A shared store has room for 14 kinds. */
typedef enum tf_mqtt_record_kind {
    TF_MQTT_RECORD_SESSION,
    TF_MQTT_RECORD_FILTER,
    TF_MQTT_RECORD_POSITION,
    TF_MQTT_RECORD_OUTBOUND,
    TF_MQTT_RECORD_SHARED,
    TF_MQTT_RECORD_INBOUND,
    TF_MQTT_RECORD_WILL,
    TF_MQTT_RECORD_RETAINED,
    TF_MQTT_RECORD_CHECKPOINT,
    TF_MQTT_RECORD_ERAS,
    TF_MQTT_RECORD_QUEUED,
    TF_MQTT_RECORD_CLAIM = 13,
    TF_MQTT_RECORD_KINDS
} tf_mqtt_record_kind;

typedef struct tf_mqtt_records tf_mqtt_records;

/* The table under the records. records_node.h provides the real one. */
typedef struct tf_mqtt_records_table {
    /* The committed rows. NULL: they are not loaded yet. */
    const tf_rows *(*rows)(void *ctx);
    /* Appends a request, whose result is passed to tf_mqtt_records_answer later. The ticket 0 is a purge. An error
     * counts as a refusal by the store. */
    tf_err (*request)(void *ctx, tf_slice request, uint64_t ticket);
    /* A hash for long keys, which clients cannot make collide. */
    void (*digest)(tf_slice key, uint8_t out[TF_MQTT_DIGEST_LEN]);
    void *ctx;
} tf_mqtt_records_table;

typedef struct tf_mqtt_records_config {
    const tf_mem *mem;
    tf_node_id node_id;
    void (*wake)(void *ctx); /* asks for tf_mqtt_records_run */
    void *ctx;
    tf_mqtt_records_table table;
    bool is_sole_relay; /* the store is not shared, so its records stay ours when the key changes */
    /* Optional, with the table's ctx. True while the table will soon take requests again, so that they had better wait. */
    bool (*is_paused)(void *ctx);
} tf_mqtt_records_config;

/* TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_records_new(tf_mqtt_records **out, const tf_mqtt_records_config *config);
/* Uncommitted changes may be lost. Cancel all waiters first. NULL is fine. */
void tf_mqtt_records_free(tf_mqtt_records *records);

/* Sends the changes so far and calls the waiters that are due. Returns its next deadline. */
tf_time tf_mqtt_records_run(tf_mqtt_records *records, tf_time now);

/* -- reading ------------------------------------------------------------------------------------------------------- */

/* It stays true. The wake callback is called when it becomes true. */
bool tf_mqtt_records_are_loaded(const tf_mqtt_records *records);

/* The slices are borrowed. It may put and remove. An error ends the iteration. */
typedef tf_err tf_mqtt_record_visit(void *ctx, tf_slice key, tf_slice value);

/* Visits this relay's committed records of a kind, in the order of their last put. After damage to the store any record
 * may be missing, and values may be malformed. TF_ERR_NOMEM, or the visitor's error. */
TF_MUST_CHECK tf_err tf_mqtt_records_each(const tf_mqtt_records *records, tf_mqtt_record_kind kind,
                                          tf_mqtt_record_visit *visit, void *ctx);
/* For a shared store. Visits the record with this key of each other relay, whose number is in *relay meanwhile. */
TF_MUST_CHECK tf_err tf_mqtt_records_find_others(const tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key,
                                                 uint64_t *relay, tf_mqtt_record_visit *visit, void *ctx);
/* Like tf_mqtt_records_each, for that relay. */
TF_MUST_CHECK tf_err tf_mqtt_records_each_of(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind,
                                             tf_mqtt_record_visit *visit, void *ctx);

/* -- writing ------------------------------------------------------------------------------------------------------- */

/* Copies the key and the value, which is `count` slices joined. The first put creates the table.
 * TF_ERR_LIMIT_BYTES: the backlog is full, or a length is above its maximum. TF_ERR_NOMEM. Then nothing has changed. */
TF_MUST_CHECK tf_err tf_mqtt_records_put_parts(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key,
                                               const tf_slice *parts, size_t count);
TF_MUST_CHECK tf_err tf_mqtt_records_put(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key,
                                         tf_slice value);
/* A full backlog does not stop it, so remove only what was put or loaded. TF_ERR_NOMEM: nothing has changed. */
TF_MUST_CHECK tf_err tf_mqtt_records_remove(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key);

/* Bytes of uncommitted changes. 0: everything is committed. */
size_t tf_mqtt_records_backlog(const tf_mqtt_records *records);
/* The number of uncommitted changes. */
uint64_t tf_mqtt_records_waiting(const tf_mqtt_records *records);
/* True from a refusal or a timeout until the next commit. Postpone changes that are only periodic. */
bool tf_mqtt_records_are_stalled(const tf_mqtt_records *records);
/* True if they are stalled, and sending them again has not helped. */
bool tf_mqtt_records_stay_stalled(const tf_mqtt_records *records);
/* True if they are stalled by a full store. */
bool tf_mqtt_records_are_full(const tf_mqtt_records *records);
/* How often they have been sent again. While they are stalled, it grows a few times a second. */
uint64_t tf_mqtt_records_retries(const tf_mqtt_records *records);

/* Embed one, zeroed, for each thing that waits for a commit. */
typedef struct tf_mqtt_waiter tf_mqtt_waiter;
struct tf_mqtt_waiter {
    tf_list_node in_records;
    uint64_t until;
    void (*done)(tf_mqtt_waiter *waiter, bool is_committed);
};

typedef enum tf_mqtt_patience {
    TF_MQTT_UNTIL_COMMITTED,
    TF_MQTT_UNLESS_STALLED /* `done` gets false if the records are or become stalled; the changes are still retried */
} tf_mqtt_patience;

/* Calls `done` once, from a later tf_mqtt_records_run, when all changes made so far are committed. Waiters of one
 * patience are called in order. `done` may call anything here but free and run. Waiting again replaces the wait. */
void tf_mqtt_records_wait(tf_mqtt_records *records, tf_mqtt_waiter *waiter, tf_mqtt_patience patience,
                          void (*done)(tf_mqtt_waiter *waiter, bool is_committed));

static inline bool tf_mqtt_waiter_is_waiting(const tf_mqtt_waiter *waiter)
{
    return tf_list_has(&waiter->in_records);
}

/* One that is not waiting is fine. */
static inline void tf_mqtt_waiter_cancel(tf_mqtt_waiter *waiter)
{
    tf_list_remove(&waiter->in_records);
}

/* -- records that their owner has in memory ------------------------------------------------------------------------ */

/* Names the replica that has the rows, if it is partial (table.h). */
void tf_mqtt_records_set_partial(tf_mqtt_records *records, tf_table *replica);
/* Like tf_mqtt_records_each, but a partial table then drops each record from its memory. `visit` may be NULL. */
TF_MUST_CHECK tf_err tf_mqtt_records_take(tf_mqtt_records *records, tf_mqtt_record_kind kind,
                                          tf_mqtt_record_visit *visit, void *ctx);
/* True if the table's log needs compaction. Then put every taken record again, and call tf_mqtt_records_end_rewrite when
 * that is committed. `taken_bytes` is about their size. */
bool tf_mqtt_records_begin_rewrite(tf_mqtt_records *records, uint64_t taken_bytes);
void tf_mqtt_records_end_rewrite(tf_mqtt_records *records);

/* -- sharing a store ----------------------------------------------------------------------------------------------- */

/* Names a committed record. `id` starts with its kind, and is short even if its key is long. */
typedef struct tf_mqtt_record_ref {
    uint64_t relay;
    tf_slice id;
} tf_mqtt_record_ref;

/* These run outside a turn, before the answer to any later change of this relay. They may only read the records. */
typedef struct tf_mqtt_records_watcher {
    void (*changed)(void *ctx, tf_mqtt_record_ref ref, bool exists);
    /* A relay has committed the request with this number. */
    void (*wrote)(void *ctx, uint64_t relay, uint64_t number);
    void *ctx;
} tf_mqtt_records_watcher;

/* What has happened to this relay's committed records behind its back. */
typedef struct tf_mqtt_records_upsets {
    bool were_lost;   /* a failover or a restore may have undone changes, also those of other relays */
    bool were_purged; /* another relay has removed some */
} tf_mqtt_records_upsets;

/* This relay's number. */
uint64_t tf_mqtt_records_relay(const tf_mqtt_records *records);
/* About the number of its next request. */
uint64_t tf_mqtt_records_number(const tf_mqtt_records *records);
void tf_mqtt_records_digest(const tf_mqtt_records *records, tf_slice bytes, uint8_t out[TF_MQTT_DIGEST_LEN]);

/* There is one watcher, which a zeroed one removes. */
void tf_mqtt_records_watch(tf_mqtt_records *records, tf_mqtt_records_watcher watcher);
/* Reports every relay and every record to the watcher. */
void tf_mqtt_records_report_all(const tf_mqtt_records *records);
/* True if the watcher was told of every change that can be read. Otherwise it is about to be. */
bool tf_mqtt_records_are_reported(const tf_mqtt_records *records);
/* Call it when tf_table_take_rewind is true. The numbers of requests cannot show every loss, because the store repeats a
 * commit that a failover has interrupted. */
void tf_mqtt_records_rewound(tf_mqtt_records *records);
/* Since the last call. */
tf_mqtt_records_upsets tf_mqtt_records_take_upsets(tf_mqtt_records *records);

/* These visit one committed record of any relay, if it exists. TF_ERR_NOMEM, or the visitor's error. */
TF_MUST_CHECK tf_err tf_mqtt_records_read(const tf_mqtt_records *records, tf_mqtt_record_ref ref,
                                          tf_mqtt_record_visit *visit, void *ctx);
TF_MUST_CHECK tf_err tf_mqtt_records_find(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind,
                                          tf_slice key, tf_mqtt_record_visit *visit, void *ctx);
bool tf_mqtt_records_has(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind, tf_slice key);

/* Like tf_mqtt_records_remove, for the id of one of this relay's records. */
TF_MUST_CHECK tf_err tf_mqtt_records_remove_id(tf_mqtt_records *records, tf_slice id);
/* Makes a change that changes nothing, for other relays to see. A full backlog does not stop it. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_records_touch(tf_mqtt_records *records);

/* Removes a record of another relay, unless that relay writes first. A failure is not retried. False: an earlier purge
 * is under way, and the wake callback follows. */
bool tf_mqtt_records_purge(tf_mqtt_records *records, tf_mqtt_record_ref ref);
/* The same for some of that relay's records of a kind. True: it has none left. Otherwise call it again later. */
bool tf_mqtt_records_purge_all(tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind);

/* -- for the table ------------------------------------------------------------------------------------------------- */

/* The result of a request. It only queues work. */
void tf_mqtt_records_answer(tf_mqtt_records *records, uint64_t ticket, tf_table_result result, uint32_t outcome);
/* A change of the rows. A shared table must report those of relays, and one that has a watcher those of all kinds. */
void tf_mqtt_records_changed(tf_mqtt_records *records, const tf_row_change *change);

#endif
