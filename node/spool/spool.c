#include "node/spool/spool.h"

#include <errno.h>

#include "node/base/list.h"
#include "node/store/log/commit_log.h"
#include "node/store/log/log_file.h"
#include "proto/wire.h"

#define SEGMENTS 256u                      /* that bytes_max is cut into, */
#define SEGMENT_MAX ((uint64_t)1024 * 1024) /* unless they were larger: one is prepared while all else waits */
#define SEGMENT_FIRST ((uint64_t)16 * 1024) /* holds 24 small messages; most channels never have more waiting */
#define CHANNEL 1u                         /* the channel number in records: there is one */

typedef struct entry {
    tf_list_node in_spool;
    uint64_t number;
    bool at_once;
    int64_t sent_ms;
    int64_t expires_ms;
    tf_dating dating;
    uint64_t cookie;
    uint64_t done_behind; /* bytes of later messages that are done, and stay on disk until this one is */
    size_t client_id_len;
    size_t meta_len;
    size_t body_len;
    size_t size; /* of this block */
    uint8_t bytes[];
} entry;

struct tf_spool {
    uint64_t window;
    uint64_t boot;
    tf_files files;
    const tf_mem *mem;
    tf_file *lock;
    tf_commit_log *log;
    tf_spool_state state;
    tf_list entries;    /* by number; those above `durable` are in the batch */
    tf_list_node *next; /* the first that was not taken */
    uint64_t durable;
    uint64_t segment_size;
    uint64_t done_bytes; /* since the last release */
    uint64_t shrunk_bytes; /* of the log, after tf_spool_shrink */
    uint64_t damaged;
    uint64_t missing; /* see tf_spool_stats */
    bool was_used;    /* before this open */
    size_t waiting;
    uint8_t *batch; /* records that are not synced */
    size_t batch_cap;
    size_t batch_len;
    uint32_t batch_count;
};

/* -- entries ------------------------------------------------------------------------------------------------------- */

static entry *entry_at(tf_list_node *node)
{
    return TF_CONTAINER(node, entry, in_spool);
}

static entry *entry_new(tf_spool *spool, const tf_spool_message *message)
{
    size_t size = sizeof(entry) + message->client_id.len + message->meta.len + message->body.len;
    entry *e = tf_alloc(spool->mem, size);
    if (e == NULL) {
        return NULL;
    }
    *e = (entry){.number = message->number,
                 .sent_ms = message->sent_ms,
                 .expires_ms = message->expires_ms,
                 .dating = message->dating,
                 .cookie = message->cookie,
                 .client_id_len = message->client_id.len,
                 .meta_len = message->meta.len,
                 .body_len = message->body.len,
                 .size = size};
    uint8_t *at = e->bytes;
    const tf_slice parts[] = {message->client_id, message->meta, message->body};
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (parts[i].len > 0) {
            memcpy(at, parts[i].data, parts[i].len);
        }
        at += parts[i].len;
    }
    return e;
}

static void entry_append(tf_spool *spool, entry *e)
{
    tf_list_append(&spool->entries, &e->in_spool);
    if (spool->next == &spool->entries.head) {
        spool->next = &e->in_spool;
    }
}

static bool is_same(const entry *a, const entry *b)
{
    return a->number == b->number && a->size == b->size && memcmp(a->bytes, b->bytes, a->client_id_len) == 0;
}

static void entry_free(tf_spool *spool, entry *e)
{
    if (spool->next == &e->in_spool) {
        spool->next = e->in_spool.next;
    }
    tf_list_remove(&e->in_spool);
    tf_free(spool->mem, e, e->size);
}

/* -- datings, in two fields that release 0.8 leaves zero and ignores ----------------------------------------------- */

static void write_dating(const tf_spool *spool, tf_dating dating, tf_stored *out)
{
    if (dating.is_known) {
        tf_writer w;
        tf_wr_init(&w, out->origin.bytes, sizeof(out->origin.bytes));
        tf_wr_u64(&w, (uint64_t)dating.skew_ms);
        tf_wr_u64(&w, spool->state.progress.behind_ms);
        out->instance = spool->boot;
    }
}

static tf_dating read_dating(const tf_spool *spool, const tf_stored *stored)
{
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(stored->origin.bytes, sizeof(stored->origin.bytes)));
    const int64_t skew_ms = (int64_t)tf_rd_u64(&r);
    const uint64_t behind_ms = tf_rd_u64(&r);
    const bool is_of_this_boot = spool->boot != 0 && stored->instance == spool->boot;
    const bool is_valid = skew_ms > -TF_TIME_END_MS && skew_ms < TF_TIME_END_MS;
    if (is_of_this_boot && is_valid) {
        return (tf_dating){.skew_ms = skew_ms, .is_known = true};
    }
    return (tf_dating){.behind_ms = behind_ms < TF_TIME_END_MS ? (int64_t)behind_ms : 0};
}

/* -- open ---------------------------------------------------------------------------------------------------------- */

static tf_err take_lock(tf_spool *spool, char why[TF_WHY_MAX])
{
    tf_err err = spool->files.table->lock(spool->files.ctx, "lock", &spool->lock);
    if (err == TF_ERR_USAGE) {
        (void)tf_why(why, "in use by another process");
        return TF_ERR_AGAIN;
    }
    if (err != TF_OK) {
        (void)tf_why(why, "cannot lock: %s", strerror(errno));
    }
    return err;
}

static tf_err open_log(tf_spool *spool, const tf_spool_config *config, char why[TF_WHY_MAX])
{
    uint64_t bytes = config->bytes_max == 0 ? TF_SPOOL_BYTES : config->bytes_max;
    TF_ASSERT(bytes >= TF_SPOOL_BYTES_MIN && bytes <= TF_SPOOL_BYTES_MAX);
    spool->segment_size = bytes / SEGMENTS / 4096u * 4096u;
    if (spool->segment_size < TF_LOG_SEGMENT_SIZE_MIN) {
        spool->segment_size = TF_LOG_SEGMENT_SIZE_MIN;
    } else if (spool->segment_size > SEGMENT_MAX) {
        spool->segment_size = SEGMENT_MAX;
    }
    tf_commit_log_config log = {.files = config->files,
                                .mem = config->mem,
                                .rand = config->rand,
                                .segment_size = spool->segment_size,
                                .first_size = SEGMENT_FIRST,
                                .segments_max = bytes / spool->segment_size};
    (void)tf_why(why, "cannot open the log");
    tf_err err = tf_commit_log_open(&spool->log, &log, spool->state.progress.answered, why);
    if (err != TF_OK && err != TF_ERR_USAGE) {
        (void)tf_why(why, "cannot open the log: %s", strerror(errno));
    }
    return err;
}

/* A message that an earlier process left. */
static tf_err recover_one(tf_spool *spool, const tf_log_record *record)
{
    const tf_stored *m = &record->op.message;
    const tf_spool_progress *progress = &spool->state.progress;
    if (record->op.kind != TF_STORE_APPEND) {
        return TF_OK;
    }
    tf_spool_message message = {.number = record->lsn,
                                .client_id = m->client_id,
                                .meta = m->meta,
                                .body = m->body,
                                .expires_ms = m->expires_ms,
                                .dating = read_dating(spool, m)};
    if (m->epoch != 0) {
        message.sent_ms = m->timestamp_ms;
    } else if (record->lsn <= progress->sent_to) {
        message.sent_ms = progress->sent_ms;
    }
    entry *e = entry_new(spool, &message);
    if (e == NULL) {
        return TF_ERR_NOMEM;
    }
    e->at_once = m->epoch != 0;
    entry_append(spool, e);
    spool->waiting++;
    return TF_OK;
}

/* Without the progress, only the messages before the oldest segment count as answered: segments are freed whole and
 * oldest first. If that segment does not begin with the first readable record, at least one message of it is damaged. */
static void assume_freed(tf_spool *spool, const tf_log_item *first)
{
    bool begins_segment = first->place.offset == TF_LOG_SEGMENT_HEADER + TF_LOG_GROUP_HEADER;
    spool->missing = begins_segment || spool->damaged == 0 ? spool->damaged : spool->damaged - 1;
    spool->damaged -= spool->missing;
    spool->state.progress.answered = spool->missing;
}

static tf_err recover(tf_spool *spool, char why[TF_WHY_MAX])
{
    tf_log_item item;
    tf_err err = TF_OK;
    bool knows_start = spool->state.has_progress;
    while (err == TF_OK) {
        err = tf_commit_log_next(spool->log, &item);
        if (err == TF_OK && item.type == TF_LOG_DAMAGE) {
            spool->damaged += item.damage.last - item.damage.first + 1;
        } else if (err == TF_OK) {
            if (!knows_start) {
                assume_freed(spool, &item);
            }
            knows_start = true;
            err = recover_one(spool, &item.record);
        }
    }
    if (err == TF_ERR_CLOSED) {
        spool->durable = tf_commit_log_next_lsn(spool->log) - 1;
        spool->was_used = spool->durable > 0;
        return TF_OK;
    }
    if (err == TF_ERR_USAGE) {
        return tf_why(why, "written by a newer version of twofold");
    }
    (void)tf_why(why, "cannot read the log: %s", err == TF_ERR_NOMEM ? "out of memory" : strerror(errno));
    return err;
}

/* Records how far the log is synced. It is written after the log, so a crash can only leave it too low. After a failure
 * the next write of the progress includes it. */
static void note_spooled(tf_spool *spool, bool durably)
{
    if (durably || spool->state.progress.spooled != spool->durable) {
        spool->state.progress.spooled = spool->durable;
        tf_err ignored = tf_spool_state_keep(&spool->state, durably);
        (void)ignored;
    }
}

/* Counts the messages that are missing from the end of the log. New messages will reuse their numbers, so a segment that
 * somebody has removed must not come back (L41). */
static void check_end(tf_spool *spool)
{
    tf_spool_progress *progress = &spool->state.progress;
    uint64_t end = progress->spooled > progress->sent_to ? progress->spooled : progress->sent_to;
    if (end > spool->durable) {
        (void)spool->files.table->sync_dir(spool->files.ctx, TF_LOG_FOLDER);
        spool->damaged += end - spool->durable;
        progress->sent_to = progress->sent_to < spool->durable ? progress->sent_to : spool->durable;
    }
    note_spooled(spool, end > spool->durable);
}

static uint64_t log_bytes(const tf_spool *spool)
{
    tf_commit_log_stats log;
    tf_commit_log_get_stats(spool->log, &log);
    return log.bytes;
}

/* Segments that are wanted soon; one that cannot be had now is made when it is needed, or that fails. The log removes a
 * segment of another size out of turn. The other free segments then go too, so that no hole remains. */
static void prepare(tf_spool *spool)
{
    tf_err err = TF_OK;
    while (err == TF_OK && tf_commit_log_wants_prepare(spool->log)) {
        uint64_t before = log_bytes(spool);
        err = tf_commit_log_prepare(spool->log);
        if (log_bytes(spool) < before && before - log_bytes(spool) != spool->segment_size) {
            tf_commit_log_shrink(spool->log, false);
        }
    }
}

/* If that is durable, the log may reuse the segments of the answered messages. */
static tf_err note_answered(tf_spool *spool, bool durably)
{
    tf_list_node *first = tf_list_first(&spool->entries);
    uint64_t answered = first == NULL ? spool->durable : entry_at(first)->number - 1;
    uint64_t before = spool->state.progress.answered;
    tf_err err = TF_OK;
    if (answered > before || (durably && spool->state.dirty)) {
        spool->state.progress.answered = answered;
        err = tf_spool_state_keep(&spool->state, durably);
    }
    if (err != TF_OK) {
        spool->state.progress.answered = before;
    } else if (durably) {
        spool->done_bytes = 0;
        tf_commit_log_release(spool->log, spool->state.progress.answered);
    }
    return err;
}

tf_err tf_spool_open(tf_spool **out, const tf_spool_config *config, char why[TF_WHY_MAX])
{
    tf_spool *spool = tf_alloc(config->mem, sizeof(*spool));
    if (spool == NULL) {
        (void)tf_why(why, "out of memory");
        return TF_ERR_NOMEM;
    }
    *spool =
        (tf_spool){.files = config->files, .mem = config->mem, .boot = config->boot, .shrunk_bytes = SEGMENT_FIRST};
    tf_list_init(&spool->entries);
    spool->next = &spool->entries.head;
    tf_err err = config->is_locked ? TF_OK : take_lock(spool, why);
    if (err == TF_OK) {
        err = tf_spool_state_open(&spool->state, &spool->files, why);
    }
    if (err == TF_OK) {
        err = open_log(spool, config, why);
    }
    if (err == TF_OK) {
        err = recover(spool, why);
    }
    if (err == TF_OK) {
        err = tf_spool_state_claim(&spool->state, &config->owner, spool->waiting == 0, why);
    }
    if (err != TF_OK) {
        tf_spool_close(spool);
        return err;
    }
    check_end(spool);
    *out = spool;
    return TF_OK;
}

void tf_spool_close(tf_spool *spool)
{
    tf_list_node *node = NULL;
    if (spool == NULL) {
        return;
    }
    while ((node = tf_list_first(&spool->entries)) != NULL) {
        entry_free(spool, entry_at(node));
    }
    tf_commit_log_close(spool->log);
    tf_spool_state_close(&spool->state);
    tf_files_close(&spool->files, spool->lock);
    tf_free(spool->mem, spool->batch, spool->batch_cap);
    tf_free(spool->mem, spool, sizeof(*spool));
}

void tf_spool_add_relay(tf_spool *spool, const tf_node_id *relay)
{
    tf_spool_state_add_relay(&spool->state, relay);
}

void tf_spool_keep_reserve(tf_spool *spool)
{
    tf_commit_log_prepare_early(spool->log);
}

void tf_spool_free_reserve(tf_spool *spool)
{
    tf_commit_log_shrink(spool->log, true);
}

bool tf_spool_is_small(const tf_spool *spool)
{
    return log_bytes(spool) < 2 * spool->segment_size;
}

void tf_spool_shrink(tf_spool *spool)
{
    TF_ASSERT(spool->batch_count == 0);
    tf_free(spool->mem, spool->batch, spool->batch_cap);
    spool->batch = NULL;
    spool->batch_cap = 0;
    if (spool->waiting == 0 && log_bytes(spool) > spool->shrunk_bytes && note_answered(spool, true) == TF_OK) {
        tf_spool_free_reserve(spool);
        spool->shrunk_bytes = log_bytes(spool);
    }
}

/* Marks the messages from `node` up to the number `last` as done, and returns the node after them. */
static tf_list_node *skip_done(tf_spool *spool, tf_list_node *node, uint64_t last)
{
    while (node != &spool->entries.head && entry_at(node)->number <= last) {
        const uint64_t number = entry_at(node)->number;
        node = node->next;
        tf_spool_done(spool, number);
    }
    return node;
}

void tf_spool_continue(tf_spool *spool, const tf_spool *earlier)
{
    if (tf_commit_log_key(spool->log) != tf_commit_log_key(earlier->log)) { /* its numbers mean other messages */
        return;
    }
    tf_list_node *node = spool->entries.head.next;
    bool is_taken = true;
    for (tf_list_node *old = earlier->entries.head.next; old != &earlier->entries.head; old = old->next) {
        is_taken = is_taken && old != earlier->next;
        node = skip_done(spool, node, entry_at(old)->number - 1);
        if (node != &spool->entries.head && is_same(entry_at(node), entry_at(old))) {
            entry_at(node)->cookie = entry_at(old)->cookie;
            node = node->next;
            spool->next = is_taken ? node : spool->next;
        } else if (node != &spool->entries.head && entry_at(node)->number == entry_at(old)->number) {
            return; /* numbers were reused after damage */
        }
    }
    (void)skip_done(spool, node, earlier->durable);
}

bool tf_spool_catch_up(tf_spool *spool, bool can_reopen)
{
    const tf_spool_state before = spool->state;
    if (!tf_spool_state_reload(&spool->state)) {
        return false;
    }
    const uint64_t answered = spool->state.progress.answered;
    (void)skip_done(spool, spool->entries.head.next, answered);
    return !can_reopen || (spool->state.serial == before.serial && answered == before.progress.answered);
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

/* Room for a record in the batch. */
static tf_err reserve(tf_spool *spool, size_t need)
{
    if (spool->batch_len + need <= spool->batch_cap) {
        return TF_OK;
    }
    size_t usual = tf_commit_log_group_usual(spool->log);
    size_t wanted = spool->batch_len + need;
    if (spool->batch_count > 0 && wanted > usual) {
        return TF_ERR_AGAIN;
    }
    size_t most = need > usual ? need : usual;
    size_t cap = 2 * wanted < most ? 2 * wanted : most;
    uint8_t *batch = tf_alloc(spool->mem, cap);
    if (batch == NULL) {
        return TF_ERR_NOMEM;
    }
    if (spool->batch_len > 0) {
        memcpy(batch, spool->batch, spool->batch_len);
    }
    tf_free(spool->mem, spool->batch, spool->batch_cap);
    spool->batch = batch;
    spool->batch_cap = cap;
    return TF_OK;
}

/* The highest number that may be handed out now. */
static uint64_t reach(const tf_spool *spool)
{
    tf_list_node *first = tf_list_first(&spool->entries);
    return first == NULL || spool->window == 0 ? UINT64_MAX : entry_at(first)->number - 1 + spool->window;
}

tf_err tf_spool_put(tf_spool *spool, const tf_spool_message *message, int64_t now_ms, bool at_once)
{
    at_once = at_once && spool->durable + spool->batch_count < reach(spool);
    tf_store_op op = {.kind = TF_STORE_APPEND,
                      .channel = CHANNEL,
                      .message = {.seq = spool->durable + spool->batch_count + 1,
                                  .epoch = at_once ? 1 : 0,
                                  .timestamp_ms = now_ms,
                                  .expires_ms = message->expires_ms,
                                  .client_id = message->client_id,
                                  .meta = message->meta,
                                  .body = message->body}};
    write_dating(spool, message->dating, &op.message);
    size_t bound = tf_record_bound(&op);
    tf_err err = reserve(spool, bound);
    if (err != TF_OK) {
        return err;
    }
    tf_spool_message kept = *message;
    kept.number = op.message.seq;
    kept.sent_ms = 0;
    entry *e = entry_new(spool, &kept);
    if (e == NULL) {
        return TF_ERR_NOMEM;
    }
    e->at_once = at_once;
    entry_append(spool, e);
    spool->batch_len += tf_record_write(spool->batch + spool->batch_len, spool->batch_cap - spool->batch_len,
                                        tf_commit_log_key(spool->log), kept.number, &op);
    spool->batch_count++;
    return TF_OK;
}

tf_err tf_spool_sync(tf_spool *spool)
{
    if (spool->batch_count == 0) {
        return TF_OK;
    }
    if (!spool->state.dirty) { /* a new serial tells tf_spool_catch_up of this write, even if the process dies in it */
        tf_err ignored = tf_spool_state_keep(&spool->state, false);
        (void)ignored;
    }
    tf_commit_group group = {.records = tf_slice_of(spool->batch, spool->batch_len), .count = spool->batch_count};
    tf_err err = tf_commit_log_append(spool->log, &group);
    uint64_t worth_a_sync = err == TF_ERR_FULL ? 1 : spool->segment_size; /* bytes of answered messages */
    bool frees = spool->done_bytes >= worth_a_sync || spool->waiting == 0;
    if ((err == TF_ERR_AGAIN || err == TF_ERR_FULL) && frees && note_answered(spool, true) == TF_OK) {
        err = tf_commit_log_append(spool->log, &group);
    }
    if (err != TF_OK) {
        return err;
    }
    spool->durable += spool->batch_count;
    spool->waiting += spool->batch_count;
    spool->batch_count = 0;
    spool->batch_len = 0;
    note_spooled(spool, false);
    prepare(spool);
    return TF_OK;
}

bool tf_spool_fills_segment(const tf_spool *spool, const tf_spool_message *next)
{
    const tf_store_op op = {.kind = TF_STORE_APPEND,
                            .message = {.client_id = next->client_id, .meta = next->meta, .body = next->body}};
    return spool->batch_count > 0 && tf_commit_log_fits(spool->log, spool->batch_len) &&
           !tf_commit_log_fits(spool->log, spool->batch_len + tf_record_bound(&op));
}

bool tf_spool_make_room(tf_spool *spool, size_t bytes)
{
    tf_err err = tf_commit_log_make_place(spool->log, bytes);
    if (err != TF_OK && note_answered(spool, true) == TF_OK) {
        err = tf_commit_log_make_place(spool->log, bytes);
    }
    return err != TF_ERR_FULL && err != TF_ERR_AGAIN; /* the sync reports other failures */
}

void tf_spool_drop_unsynced(tf_spool *spool)
{
    for (; spool->batch_count > 0; spool->batch_count--) {
        entry_free(spool, entry_at(spool->entries.head.prev));
    }
    spool->batch_len = 0;
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

void tf_spool_set_window(tf_spool *spool, uint64_t window)
{
    spool->window = window;
}

void tf_spool_set_last_ack(tf_spool *spool, uint64_t seq, int64_t timestamp_ms, int64_t now_ms)
{
    spool->state.progress.behind_ms = timestamp_ms > now_ms ? (uint64_t)timestamp_ms - (uint64_t)now_ms : 0;
    spool->state.progress.ack_seq = seq;
    spool->state.progress.ack_ms = timestamp_ms;
}

const tf_spool_progress *tf_spool_get_progress(const tf_spool *spool)
{
    return &spool->state.progress;
}

/* Everything that is durable and within the window may have been sent from now on. */
static tf_err note_sending(tf_spool *spool, int64_t now_ms)
{
    tf_spool_progress before = spool->state.progress;
    tf_spool_progress *progress = &spool->state.progress;
    if (progress->answered >= progress->sent_to) {
        progress->sent_ms = now_ms; /* none of those that were noted earlier is left */
    }
    progress->sent_to = spool->durable < reach(spool) ? spool->durable : reach(spool);
    tf_err err = tf_spool_state_keep(&spool->state, true);
    if (err != TF_OK) {
        spool->state.progress = before;
    }
    return err;
}

static tf_spool_message message_of(const entry *e)
{
    return (tf_spool_message){
        .number = e->number,
        .client_id = tf_slice_of(e->bytes, e->client_id_len),
        .meta = tf_slice_of(e->bytes + e->client_id_len, e->meta_len),
        .body = tf_slice_of(e->bytes + e->client_id_len + e->meta_len, e->body_len),
        .expires_ms = e->expires_ms,
        .sent_ms = e->sent_ms,
        .dating = e->dating,
        .cookie = e->cookie,
    };
}

bool tf_spool_peek(const tf_spool *spool, tf_spool_message *out)
{
    if (spool->next == &spool->entries.head || entry_at(spool->next)->number > spool->durable) {
        return false;
    }
    *out = message_of(entry_at(spool->next));
    return true;
}

tf_err tf_spool_next(tf_spool *spool, int64_t now_ms, tf_spool_message *out)
{
    entry *e = spool->next == &spool->entries.head ? NULL : entry_at(spool->next);
    if (e == NULL || e->number > spool->durable || e->number > reach(spool)) {
        return TF_ERR_CLOSED;
    }
    if (!e->at_once && e->number > spool->state.progress.sent_to) {
        tf_err err = note_sending(spool, now_ms);
        if (err != TF_OK) {
            return err;
        }
    }
    *out = message_of(e);
    return TF_OK;
}

void tf_spool_take(tf_spool *spool)
{
    TF_ASSERT(spool->next != &spool->entries.head);
    spool->next = spool->next->next;
}

/* Answers come in the order of the sends but for few: the first ones are looked at first. */
static entry *find(tf_spool *spool, uint64_t number)
{
    bool is_untaken = spool->next != &spool->entries.head && entry_at(spool->next)->number <= number;
    tf_list_node *node = is_untaken ? spool->next : spool->entries.head.next;
    for (; node != &spool->entries.head; node = node->next) {
        entry *e = entry_at(node);
        if (e->number >= number) {
            return e->number == number && number <= spool->durable ? e : NULL;
        }
    }
    return NULL;
}

tf_spool_message tf_spool_get(tf_spool *spool, uint64_t number)
{
    const entry *e = find(spool, number);
    TF_ASSERT(e != NULL);
    return message_of(e);
}

bool tf_spool_find_taken(const tf_spool *spool, tf_slice client_id, tf_spool_message *out)
{
    for (tf_list_node *node = spool->entries.head.next; node != spool->next; node = node->next) {
        *out = message_of(entry_at(node));
        if (tf_slice_eq(out->client_id, client_id)) {
            return true;
        }
    }
    return false;
}

void tf_spool_rewind(tf_spool *spool, int64_t sent_ms)
{
    for (tf_list_node *node = spool->entries.head.next; node != spool->next; node = node->next) {
        if (entry_at(node)->sent_ms == 0) {
            entry_at(node)->sent_ms = sent_ms;
        }
    }
    spool->next = spool->entries.head.next;
}

void tf_spool_each_unsynced(tf_spool *spool, void (*visit)(void *ctx, const tf_spool_message *message), void *ctx)
{
    for (tf_list_node *node = spool->entries.head.next; node != &spool->entries.head; node = node->next) {
        tf_spool_message message = message_of(entry_at(node));
        if (message.number > spool->durable) {
            visit(ctx, &message);
        }
    }
}

void tf_spool_done(tf_spool *spool, uint64_t number)
{
    entry *e = find(spool, number);
    if (e == NULL) {
        return;
    }
    tf_list_node *before = e->in_spool.prev;
    *(before == &spool->entries.head ? &spool->done_bytes : &entry_at(before)->done_behind) += e->size + e->done_behind;
    spool->waiting--;
    entry_free(spool, e);
}

tf_err tf_spool_note(tf_spool *spool, bool durably)
{
    bool frees = spool->done_bytes > 0;
    durably = durably || spool->done_bytes >= spool->segment_size;
    tf_err err = note_answered(spool, durably);
    if (err == TF_OK && durably && frees) {
        prepare(spool);
    }
    return err;
}

void tf_spool_get_stats(const tf_spool *spool, tf_spool_stats *out)
{
    *out = (tf_spool_stats){.waiting = spool->waiting,
                            .unsynced = spool->batch_count,
                            .damaged = spool->damaged,
                            .bytes = log_bytes(spool),
                            .lost_owner = spool->was_used && !spool->state.has_owner,
                            .lost_progress = spool->was_used && !spool->state.has_progress,
                            .missing = spool->missing};
}

int tf_spool_errno(const tf_spool *spool)
{
    return tf_commit_log_errno(spool->log);
}
