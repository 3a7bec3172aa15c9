/* Applies what can be read of a log with missing records (L35). Channels whose creation is missing are made from their
 * labels, or as lost-found/NUMBER. */
#include <inttypes.h>
#include <stdio.h>

#include "node/base/numbered.h"
#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"
#include "node/store/index/db_schema.h"
#include "node/store/log/log_reader.h"

#define BATCH_BYTES ((size_t)4 * 1024 * 1024 + TF_RECORD_MAX)
#define LOST_PREFIX "lost-found/"

/* -- names --------------------------------------------------------------------------------------------------------- */

bool tf_db_name_is_lost(const tf_store_channel *channel)
{
    char name[TF_CHANNEL_NAME_MAX];
    size_t len = (size_t)snprintf(name, sizeof(name), LOST_PREFIX "%" PRIu64, channel->number);
    return channel->name.len >= len && memcmp(channel->name.data, name, len) == 0;
}

/* TF_ERR_CLOSED: no channel has the name. */
static tf_err find_holder(tf_db *db, tf_slice name, uint64_t *number)
{
    return tf_db_value(db, TF_DB_CHANNEL_NAMED, (tf_db_args){.blobs = {&name}}, number);
}

/* lost-found/NUMBER, with a suffix if a user has taken that name. */
static tf_err choose_lost_name(tf_db *db, uint64_t number, char name[TF_CHANNEL_NAME_MAX])
{
    uint64_t holder = 0;
    tf_err err = TF_OK;
    (void)snprintf(name, TF_CHANNEL_NAME_MAX, LOST_PREFIX "%" PRIu64, number);
    for (unsigned n = 2; (err = find_holder(db, tf_slice_str(name), &holder)) == TF_OK && holder != number; n++) {
        (void)snprintf(name, TF_CHANNEL_NAME_MAX, LOST_PREFIX "%" PRIu64 "-%u", number, n);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err rename_to(tf_db *db, uint64_t number, tf_slice name)
{
    tf_err err = tf_db_schema_admit_name(db, name);
    return err == TF_OK ? tf_db_change(db, TF_DB_CHANNEL_RENAME, (tf_db_args){{number}, {&name}}) : err;
}

/* Gives an existing channel a name. If two channels claim it, the newer one gets it. */
static tf_err give_name(tf_db *db, uint64_t number, tf_slice name)
{
    char lost[TF_CHANNEL_NAME_MAX];
    uint64_t holder = 0;
    tf_err err = find_holder(db, name, &holder);
    if (err == TF_OK && holder >= number) {
        return TF_OK;
    }
    if (err == TF_OK) {
        err = choose_lost_name(db, holder, lost);
        err = err == TF_OK ? rename_to(db, holder, tf_slice_str(lost)) : err;
    }
    return err == TF_OK || err == TF_ERR_CLOSED ? rename_to(db, number, name) : err;
}

tf_err tf_db_channel_recreate(tf_db *db, const tf_store_op *create)
{
    char lost[TF_CHANNEL_NAME_MAX];
    uint64_t holder = 0;
    tf_store_op op = *create;
    tf_err err = choose_lost_name(db, op.channel, lost);
    op.name = tf_slice_str(lost);
    if (op.replaces != 0 && find_holder(db, op.archive, &holder) != TF_ERR_CLOSED) {
        op.replaces = 0;
    }
    err = err == TF_OK ? tf_db_apply_any(db, &op) : err;
    return err == TF_OK && create->name.len > 0 ? give_name(db, op.channel, create->name) : err;
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

typedef struct channel {
    uint64_t number;
    uint64_t head;
    uint64_t old_head; /* in the index, at the start */
    int64_t timestamp_ms;
    uint64_t holes; /* of the log, when its head was last certain */
    bool was_indexed;
    bool was_lost; /* its name in the index is lost-found/NUMBER */
    bool has_name;
    bool is_mirror;
    bool is_deleted;
    bool is_reused; /* another store's log, in the same folder, has a channel with this number too */
} channel;

typedef struct salvage {
    tf_db *db;
    const tf_db_salvage_config *config;
    tf_check_report *report;
    tf_numbered channels;
    uint64_t holes; /* ranges of missing records so far */
    bool is_atomic; /* one transaction, so that an interruption cannot skip the new epochs */
    uint8_t *batch; /* the records whose slices the index needs until the next flush */
    size_t batch_len;
} salvage;

static channel *add_channel(salvage *s, const channel *state)
{
    channel *c = tf_alloc(s->db->mem, sizeof(*c));
    if (c == NULL || !tf_numbered_add(&s->channels, s->db->mem, state->number, c)) {
        tf_free(s->db->mem, c, sizeof(*c));
        return NULL;
    }
    *c = *state;
    return c;
}

static tf_err load_channels(salvage *s)
{
    uint64_t position = 0;
    tf_store_channel row;
    tf_err err = TF_OK;
    while (err == TF_OK && (err = tf_db_channel_next(s->db, &position, &row)) == TF_OK) {
        const channel c = {.number = row.number,
                           .head = row.head,
                           .old_head = row.head,
                           .timestamp_ms = row.timestamp_ms,
                           .was_indexed = true,
                           .was_lost = tf_db_name_is_lost(&row),
                           .has_name = true,
                           .is_mirror = row.keys_since_ms == TF_STORE_NO_KEYS};
        err = add_channel(s, &c) != NULL ? TF_OK : TF_ERR_NOMEM;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

/* Makes the channel of any op. Only its real creation shows where its numbering stands. */
static tf_err create(salvage *s, const tf_store_op *op, bool is_label, channel **out)
{
    bool has_name = op->kind == TF_STORE_CREATE;
    const channel c = {.number = op->channel,
                       .holes = has_name && !is_label ? s->holes : UINT64_MAX,
                       .has_name = has_name,
                       .is_mirror = op->is_mirror};
    *out = add_channel(s, &c);
    if (*out == NULL) {
        return TF_ERR_NOMEM;
    }
    return tf_db_channel_recreate(s->db, has_name ? op : &(tf_store_op){.kind = TF_STORE_CREATE, .channel = c.number});
}

static tf_err set_epoch(const salvage *s, const channel *c, uint64_t epoch)
{
    return tf_db_apply_any(s->db, &(tf_store_op){.kind = TF_STORE_EPOCH, .channel = c->number, .epoch = epoch});
}

static tf_err learn_name(salvage *s, channel *c, const tf_store_op *label)
{
    c->has_name = true;
    c->is_mirror = label->is_mirror;
    tf_err err = give_name(s->db, c->number, label->name);
    if (err == TF_OK && c->is_mirror) {
        err = tf_db_change(s->db, TF_DB_CHANNEL_FORGET, TF_DB_ARGS(c->number, TF_STORE_NO_KEYS));
        err = err == TF_OK ? set_epoch(s, c, label->epoch) : err;
    }
    return err;
}

/* -- records ------------------------------------------------------------------------------------------------------- */

static tf_err flush(salvage *s)
{
    s->batch_len = 0;
    if (s->is_atomic) {
        return tf_db_apply_flush(s->db);
    }
    tf_err err = tf_db_apply_commit(s->db);
    return err == TF_OK ? tf_db_apply_begin(s->db) : err;
}

static tf_err append(salvage *s, channel *c, const tf_log_item *item)
{
    tf_log_record record;
    tf_stored *m = &record.op.message;
    tf_err err = s->batch_len + item->bytes.len > BATCH_BYTES ? flush(s) : TF_OK;
    uint8_t *copy = memcpy(s->batch + s->batch_len, item->bytes.data, item->bytes.len);
    s->batch_len += item->bytes.len;
    err = err == TF_OK ? tf_record_read_trusted(tf_slice_of(copy, item->bytes.len), &record) : err;
    if (err != TF_OK) {
        return err;
    }
    bool is_message = record.op.skip == TF_SKIP_NONE;
    if (is_message && c->holes != s->holes && !c->is_mirror) { /* a change of its epoch may be missing */
        err = set_epoch(s, c, m->epoch);
    }
    c->holes = s->holes;
    c->head = m->seq;
    c->timestamp_ms = m->timestamp_ms = m->timestamp_ms > c->timestamp_ms ? m->timestamp_ms : c->timestamp_ms;
    err = err == TF_OK ? tf_db_apply_any(s->db, &record.op) : err;
    if (err == TF_OK && is_message && s->config->refers) {
        s->db->appends[s->db->append_count - 1].place = item->place;
    }
    return err;
}

/* A trim shows how far the missing messages went. */
static tf_err trim(salvage *s, channel *c, const tf_store_op *op)
{
    tf_err err = TF_OK;
    if (c->holes != s->holes && op->seq > c->head + 1 && op->seq < TF_STORE_SEQ_END) {
        c->head = op->seq - 1;
        err = tf_db_apply_flush(s->db);
        err = err == TF_OK ? tf_db_change(s->db, TF_DB_CHANNEL_RAISE, TF_DB_ARGS(c->number, c->head, 0)) : err;
    }
    return err == TF_OK ? tf_db_apply_any(s->db, op) : err;
}

static tf_err apply_to(salvage *s, channel *c, const tf_log_item *item)
{
    const tf_store_op *op = &item->record.op;
    bool is_void = c->is_deleted || c->is_reused;
    if (op->kind == TF_STORE_APPEND) {
        is_void = is_void || op->message.seq <= c->head || op->message.seq >= TF_STORE_SEQ_END;
        s->report->left_out += is_void && op->skip == TF_SKIP_NONE ? 1 : 0;
        return is_void ? TF_OK : append(s, c, item);
    }
    if (is_void) {
        return TF_OK;
    }
    if (op->kind == TF_STORE_CREATE) {
        c->is_reused = item->type == TF_LOG_RECORD && !c->was_indexed;
        return c->has_name || c->is_reused ? TF_OK : learn_name(s, c, op);
    }
    c->is_deleted = op->kind == TF_STORE_DELETE;
    return op->kind == TF_STORE_TRIM ? trim(s, c, op) : tf_db_apply_any(s->db, op);
}

static tf_err apply_item(salvage *s, const tf_log_item *item)
{
    const tf_store_op *op = &item->record.op;
    if (item->type == TF_LOG_DAMAGE) {
        s->holes++;
        uint64_t last = item->damage.last < s->config->until ? item->damage.last : s->config->until;
        s->report->log_missing += last - item->damage.first + 1;
        return TF_OK;
    }
    s->report->log_records += item->type == TF_LOG_RECORD ? 1 : 0;
    if (op->kind == TF_STORE_POSITION) {
        return tf_db_apply_any(s->db, op);
    }
    if (op->channel == 0 || op->channel >= TF_STORE_NUMBER_END) {
        return TF_OK;
    }
    channel *c = tf_numbered_find(&s->channels, op->channel);
    if (c != NULL) {
        return apply_to(s, c, item);
    }
    tf_err err = create(s, op, item->type == TF_LOG_LABEL, &c);
    return err != TF_OK || op->kind == TF_STORE_CREATE ? err : apply_to(s, c, item);
}

/* -- all of it ----------------------------------------------------------------------------------------------------- */

/* Reports what a channel has lost. It gets a new epoch if it lost messages, or may have lost its last ones (S10). */
static tf_err finish_channel(salvage *s, const channel *c)
{
    tf_store_channel row;
    tf_store_damage hole;
    uint64_t position = c->old_head + 1;
    bool is_renewed = c->holes != s->holes && !c->is_mirror; /* a mirror fetches its end again */
    tf_err err = tf_db_channel_get(s->db, c->number, &row);
    if (err == TF_OK && !c->has_name && row.first > row.head) {
        return tf_db_apply_any(s->db, &(tf_store_op){.kind = TF_STORE_DELETE, .channel = c->number});
    }
    if (err == TF_OK && !c->was_lost && tf_db_name_is_lost(&row)) {
        tf_check_add_range(s->report, TF_CHECK_NAME, &row, 0, 0);
    }
    while (err == TF_OK && (err = tf_db_hole_next(s->db, c->number, &position, &hole)) == TF_OK) {
        tf_check_add_range(s->report, TF_CHECK_LOST, &row, hole.first, hole.last);
        is_renewed = !c->is_mirror;
    }
    if (err == TF_ERR_CLOSED && is_renewed) {
        uint64_t epoch = 0;
        sqlite3_randomness(sizeof(epoch), &epoch);
        tf_check_add_range(s->report, TF_CHECK_EPOCH, &row, 0, 0);
        return set_epoch(s, c, epoch);
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static tf_err apply_all(salvage *s, tf_log_reader *reader)
{
    const uint64_t until = s->config->until;
    tf_log_item item;
    tf_err err = s->db->has_stand_ins || s->db->has_old_wal ? TF_ERR_FULL : load_channels(s);
    while (err == TF_OK && (err = tf_log_reader_next(reader, &item)) == TF_OK) {
        bool is_beyond = (item.type == TF_LOG_DAMAGE ? item.damage.first : item.record.lsn) > until;
        err = is_beyond ? TF_ERR_CLOSED : apply_item(s, &item);
    }
    err = err == TF_ERR_CLOSED ? tf_db_apply_flush(s->db) : err;
    for (size_t i = 0; i < s->channels.count && err == TF_OK; i++) {
        const channel *c = s->channels.items[i].value;
        err = c->is_deleted ? TF_OK : finish_channel(s, c);
    }
    if (err != TF_OK) {
        return err;
    }
    uint64_t last = tf_log_reader_contents(reader).last;
    s->db->applied = last < until ? last : until;
    return tf_db_apply_commit(s->db);
}

tf_err tf_db_salvage_log(tf_db *db, const tf_db_salvage_config *config, tf_check_report *report, char why[TF_WHY_MAX])
{
    salvage s = {.db = db, .config = config, .report = report, .batch = tf_alloc(db->mem, BATCH_BYTES)};
    tf_log_reader *reader = NULL;
    tf_log_reader_config log = {.files = *db->files, .mem = db->mem, .salvage = true};
    log.durable = config->until == UINT64_MAX ? 0 : config->until;
    (void)tf_why(why, "the commit log cannot be read");
    tf_err err = s.batch == NULL ? TF_ERR_NOMEM : tf_db_applied(db, &log.from);
    err = err == TF_OK ? tf_log_reader_new(&reader, &log, why) : err;
    if (err == TF_OK) {
        s.is_atomic = log.from > 0;
        err = tf_db_apply_begin(db);
        err = err == TF_OK ? apply_all(&s, reader) : err;
        (void)tf_why(why, "the commit log cannot be applied: %s",
                     err == TF_ERR_USAGE    ? "a newer version wrote it"
                     : db->error[0] != '\0' ? db->error
                                            : tf_err_text(err));
    }
    if (db->in_batch) {
        tf_db_apply_abort(db);
    }
    for (size_t i = 0; i < s.channels.count; i++) {
        tf_free(db->mem, s.channels.items[i].value, sizeof(channel));
    }
    tf_numbered_clear(&s.channels, db->mem);
    tf_log_reader_free(reader);
    tf_free(db->mem, s.batch, BATCH_BYTES);
    return err;
}
