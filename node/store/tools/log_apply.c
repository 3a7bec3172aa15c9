#include "node/store/tools/log_apply.h"

#include "node/base/name.h"
#include "node/store/log/log_reader.h"
#include "proto/map.h"

#define BATCH_BYTES ((size_t)4 * 1024 * 1024 + TF_RECORD_MAX) /* of records in one transaction */
#define NO_CHANNEL UINT64_MAX

/* One pass over the log. */
typedef struct pass {
    tf_db *db;
    tf_map heads;           /* channel number -> head, in the index and the records so far */
    tf_map tables;          /* the numbers of the channels that a check does not count */
    tf_check_report *check; /* when checking */
    uint8_t *batch;         /* when applying: the records whose slices the index needs until the commit */
    size_t batch_len;       /* 0: no batch is open */
} pass;

static uint64_t head_of(const pass *p, uint64_t number)
{
    uint64_t head = NO_CHANNEL;
    (void)tf_map_get(&p->heads, number, &head);
    return head;
}

/* Loads the heads and the applied LSN of the index. */
static tf_err load_index(pass *p, const tf_mem *mem, uint64_t *applied)
{
    uint64_t position = 0;
    tf_store_channel channel;
    tf_map_init(&p->heads, mem, 0);
    tf_map_init(&p->tables, mem, 0);
    tf_err err = tf_db_applied(p->db, applied);
    while (err == TF_OK && (err = tf_db_channel_next(p->db, &position, &channel)) == TF_OK) {
        err = tf_map_put(&p->heads, channel.number, channel.head);
        err = err == TF_OK && tf_name_is_internal(channel.name) ? tf_map_put(&p->tables, channel.number, 0) : err;
    }
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

static bool can_be(uint64_t number)
{
    return number >= 1 && number < TF_STORE_NUMBER_END;
}

/* Does it change anything? */
static bool is_void(const pass *p, const tf_store_op *op)
{
    uint64_t head = head_of(p, op->channel);
    if (op->kind == TF_STORE_CREATE) {
        return head != NO_CHANNEL || !can_be(op->channel);
    }
    if (op->kind == TF_STORE_POSITION) {
        return false;
    }
    return head == NO_CHANNEL || (op->kind == TF_STORE_APPEND && op->message.seq <= head);
}

/* Updates the heads for an op that is not void. */
static tf_err track(pass *p, const tf_store_op *op)
{
    if (op->kind == TF_STORE_CREATE || op->kind == TF_STORE_APPEND) {
        return tf_map_put(&p->heads, op->channel, op->kind == TF_STORE_CREATE ? 0 : op->message.seq);
    }
    if (op->kind == TF_STORE_DELETE) {
        (void)tf_map_remove(&p->heads, op->channel);
    }
    return TF_OK;
}

/* Passes each record or damaged range to `visit` (may be NULL), which stops the pass with TF_ERR_CLOSED. TF_ERR_AGAIN:
 * a segment was recycled while it was read. */
static tf_err read_log(pass *p, tf_err (*visit)(pass *, const tf_log_item *), const tf_log_reader_config *config,
                       tf_log_apply_report *report, char why[TF_WHY_MAX])
{
    tf_log_reader *reader = NULL;
    tf_log_item item = {.type = TF_LOG_RECORD};
    *report = (tf_log_apply_report){.last = config->from, .durable = config->from};
    tf_err err = tf_log_reader_new(&reader, config, why);
    if (err != TF_OK) {
        return err;
    }
    report->durable = tf_log_reader_durable(reader);
    while (err == TF_OK && (err = tf_log_reader_next(reader, &item)) == TF_OK) {
        err = visit == NULL ? TF_OK : visit(p, &item);
        if (item.type == TF_LOG_RECORD) {
            report->records++;
            report->last = item.record.lsn;
        }
    }
    if (err == TF_ERR_USAGE) {
        (void)tf_why(why, "the commit log has records written by a newer version");
    }
    report->unreadable = tf_log_reader_report(reader)->unreadable;
    tf_log_reader_free(reader);
    return err == TF_ERR_CLOSED ? TF_OK : err;
}

tf_err tf_log_look(uint64_t applied, const tf_files *files, const tf_mem *mem, tf_log_apply_report *report,
                   char why[TF_WHY_MAX])
{
    const tf_log_reader_config config = {.files = *files, .mem = mem, .from = applied, .live = true};
    return read_log(NULL, NULL, &config, report, why);
}

/* -- applying ------------------------------------------------------------------------------------------------------ */

static tf_err commit(pass *p)
{
    bool is_open = p->batch_len > 0;
    p->batch_len = 0;
    return is_open ? tf_db_apply_commit(p->db) : TF_OK;
}

/* The record's bytes stay until the commit: it is read again from the copy. */
static tf_err apply_item(pass *p, const tf_log_item *item)
{
    tf_log_record record;
    if (item->type == TF_LOG_DAMAGE) {
        return TF_ERR_CLOSED;
    }
    if (is_void(p, &item->record.op)) {
        return TF_OK;
    }
    tf_err err = p->batch_len + item->bytes.len > BATCH_BYTES ? commit(p) : TF_OK;
    if (err == TF_OK && p->batch_len == 0) {
        err = tf_db_apply_begin(p->db);
    }
    if (err != TF_OK) {
        return err;
    }
    uint8_t *copy = memcpy(p->batch + p->batch_len, item->bytes.data, item->bytes.len);
    err = tf_record_read_trusted(tf_slice_of(copy, item->bytes.len), &record);
    TF_ASSERT(err == TF_OK); /* the reader has read it */
    err = tf_db_apply_op(p->db, item->record.lsn, &record.op);
    p->batch_len = err == TF_OK ? p->batch_len + item->bytes.len : 0; /* an error ends the batch */
    return err == TF_OK ? track(p, &record.op) : err;
}

tf_err tf_log_apply(tf_db *db, const tf_files *files, const tf_mem *mem, tf_log_apply_report *report,
                    char why[TF_WHY_MAX])
{
    pass p = {.db = db, .batch = tf_alloc(mem, BATCH_BYTES)};
    if (p.batch == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_log_reader_config config = {.files = *files, .mem = mem, .live = true};
    tf_err err = load_index(&p, mem, &config.from);
    if (err == TF_OK) {
        err = read_log(&p, apply_item, &config, report, why);
        err = err == TF_OK || err == TF_ERR_AGAIN ? commit(&p) : err;
    }
    if (p.batch_len > 0) {
        tf_db_apply_abort(db);
    }
    tf_free(mem, p.batch, BATCH_BYTES);
    tf_map_clear(&p.heads);
    tf_map_clear(&p.tables);
    return err;
}

/* -- the check ----------------------------------------------------------------------------------------------------- */

/* Why a record does not fit the index and the records before it. NULL: it does. */
static const char *misfit(const pass *p, const tf_store_op *op)
{
    uint64_t head = head_of(p, op->channel);
    if (op->kind == TF_STORE_CREATE) {
        return can_be(op->channel) ? NULL : "invalid channel number";
    }
    if (head == NO_CHANNEL && op->kind != TF_STORE_POSITION) {
        return "a change refers to an unknown channel";
    }
    bool skips = op->kind == TF_STORE_APPEND && (op->skip != TF_SKIP_NONE ? op->seq : op->message.seq) > head + 1;
    return skips ? "messages of a channel before this change are lost" : NULL;
}

static tf_err check_item(pass *p, const tf_log_item *item)
{
    if (item->type == TF_LOG_DAMAGE) {
        tf_check_add_text(p->check, TF_CHECK_LOG, item->damage.first, item->damage.last, "unreadable changes");
        return TF_OK;
    }
    const tf_store_op *op = &item->record.op;
    const char *problem = misfit(p, op);
    if (problem != NULL) {
        tf_check_add_text(p->check, TF_CHECK_LOG, item->record.lsn, item->record.lsn, problem);
    }
    if (is_void(p, op)) {
        return TF_OK;
    }
    if ((op->kind == TF_STORE_CREATE && tf_name_is_internal(op->name)) || tf_map_get(&p->tables, op->channel, NULL)) {
        tf_err err = tf_map_put(&p->tables, op->channel, 0);
        return err == TF_OK ? track(p, op) : err;
    }
    p->check->channels += op->kind == TF_STORE_CREATE ? 1u : 0u;
    p->check->channels -= op->kind == TF_STORE_DELETE ? 1u : 0u;
    p->check->messages += op->kind == TF_STORE_APPEND && op->skip == TF_SKIP_NONE ? 1u : 0u;
    return track(p, op);
}

tf_err tf_log_check(tf_db *db, const tf_files *files, const tf_mem *mem, tf_check_report *report, char why[TF_WHY_MAX])
{
    pass p = {.db = db, .check = report};
    tf_log_apply_report log = {0};
    tf_log_reader_config config = {.files = *files, .mem = mem};
    tf_err err = load_index(&p, mem, &config.from);
    if (err == TF_OK) {
        err = read_log(&p, check_item, &config, &log, why);
    } else if (err == TF_ERR_DAMAGED) {
        err = TF_OK; /* of the index, which was told: nothing can be compared with it */
    }
    report->log_records = log.records;
    if (err == TF_OK && log.unreadable > 0) {
        tf_check_add_text(report, TF_CHECK_LOG, 0, 0, "unreadable segment");
        report->has_bad_segment = true;
    }
    tf_map_clear(&p.heads);
    tf_map_clear(&p.tables);
    return err;
}
