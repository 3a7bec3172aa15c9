/* Changes are packed into numbered requests, which stay here until they are committed. The table applies a request only
 * after the one before it and only once, so after any failure all of them can be sent again. */
#include "node/mqtt/records/records.h"

#include "node/mqtt/records/records_rows.h"

#define WINDOW 256u /* unanswered requests */
#define RETRY (250 * TF_MS)
#define PAUSE_POLL (10 * TF_MS) /* a pause lasts about one query */
/* A purge has the next multiple of this but one as its number. So it is above all that its relay may have sent, and can be
 * told from that relay's own requests. */
#define PURGE_STEP ((uint64_t)1 << 32)
/* One request times out whenever the machine is suspended during its commit. Three in a row mean a failed store. */
#define LASTING_RETRIES 3u

typedef struct request {
    tf_list_node in_list;
    uint64_t ticket;
    size_t changes;
    unsigned sends;
    tf_writer w;
    uint8_t bytes[TF_TABLE_REQUEST_MAX];
} request;

/* The content of a record, to be cut into pieces. */
typedef struct content {
    tf_slice head[2]; /* the length of a long key, and the key */
    const tf_slice *parts;
    size_t index; /* in head, then in parts */
    size_t offset;
} content;

struct tf_mqtt_records {
    tf_mqtt_records_config config;
    tf_table *partial; /* NULL: the table keeps all rows */
    uint64_t key;      /* its first bytes */
    uint64_t relay;    /* of requests; chosen with `base` */
    uint64_t retries;
    uint64_t retries_at_commit;
    uint64_t base; /* a request's number is this plus its ticket; 0: not chosen yet */
    uint64_t tickets;
    uint64_t committed; /* the last ticket */
    tf_list sent;
    tf_list unsent;
    size_t unanswered;
    size_t backlog;
    uint64_t changes;
    bool is_proven;   /* the last answer was a commit; until then requests go one at a time */
    bool must_resend; /* once all are answered */
    bool is_stalled;
    bool is_full;
    tf_time retry_at;
    tf_list waiters[TF_MQTT_UNLESS_STALLED + 1];
    tf_mqtt_records_watcher watcher;
    tf_mqtt_records_upsets upsets;
    tf_writer purge; /* empty: there is none */
    uint64_t purged_relay;
    bool is_purge_sent;
    uint8_t purge_bytes[TF_TABLE_REQUEST_MAX];
};

static request *request_at(tf_list_node *node)
{
    return node == NULL ? NULL : TF_CONTAINER(node, request, in_list);
}

static void free_request(const tf_mqtt_records *records, request *r)
{
    tf_list_remove(&r->in_list);
    tf_free(records->config.mem, r, sizeof(*r));
}

static void free_requests(const tf_mqtt_records *records, tf_list *list)
{
    for (request *r; (r = request_at(tf_list_first(list))) != NULL;) {
        free_request(records, r);
    }
}

static void move_all(tf_list *from, tf_list_node *before)
{
    for (tf_list_node *node; (node = tf_list_first(from)) != NULL;) {
        tf_list_remove(node);
        tf_list_insert(before, node);
    }
}

static const tf_rows *rows_of(const tf_mqtt_records *records)
{
    return records->config.table.rows(records->config.table.ctx);
}

/* Whose records are ours. */
static uint64_t relay_of(const tf_mqtt_records *records)
{
    const tf_rows *rows = rows_of(records);
    uint64_t lowest = records->key;
    uint64_t relay = 0;
    if (!records->config.is_sole_relay || rows == NULL || tf_mqtt_rows_last_request(rows, records->key) != 0) {
        return records->key;
    }
    for (const tf_row *at = NULL; tf_mqtt_rows_next_relay(rows, &at, &relay);) {
        lowest = lowest == records->key || relay < lowest ? relay : lowest;
    }
    return lowest;
}

static void wake(const tf_mqtt_records *records)
{
    records->config.wake(records->config.ctx);
}

tf_err tf_mqtt_records_new(tf_mqtt_records **out, const tf_mqtt_records_config *config)
{
    tf_reader key;
    tf_mqtt_records *records = tf_alloc(config->mem, sizeof(*records));
    if (records == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_rd_init(&key, tf_slice_of(config->node_id.bytes, sizeof(config->node_id.bytes)));
    *records = (tf_mqtt_records){.config = *config, .key = tf_rd_u64(&key)};
    tf_wr_init(&records->purge, records->purge_bytes, sizeof(records->purge_bytes));
    tf_list_init(&records->sent);
    tf_list_init(&records->unsent);
    tf_list_init(&records->waiters[TF_MQTT_UNTIL_COMMITTED]);
    tf_list_init(&records->waiters[TF_MQTT_UNLESS_STALLED]);
    *out = records;
    return TF_OK;
}

void tf_mqtt_records_free(tf_mqtt_records *records)
{
    if (records != NULL) {
        free_requests(records, &records->sent);
        free_requests(records, &records->unsent);
        tf_free(records->config.mem, records, sizeof(*records));
    }
}

/* -- changes ------------------------------------------------------------------------------------------------------- */

/* Returns the first of `count` requests at the end of the queue. A single one has room for `len` bytes. */
static request *make_room(tf_mqtt_records *records, size_t count, size_t len)
{
    tf_list made;
    request *last = tf_list_is_empty(&records->unsent) ? NULL : request_at(records->unsent.head.prev);
    if (count == 1 && last != NULL && last->sends == 0 && tf_wr_left(&last->w) >= TF_MQTT_CHANGE_OVERHEAD + len) {
        return last;
    }
    tf_list_init(&made);
    for (size_t i = 1; i <= count; i++) {
        request *r = tf_alloc(records->config.mem, sizeof(*r));
        if (r == NULL) {
            free_requests(records, &made);
            return NULL;
        }
        r->ticket = records->tickets + i;
        tf_wr_init(&r->w, r->bytes + TF_MQTT_REQUEST_HEADER_LEN, sizeof(r->bytes) - TF_MQTT_REQUEST_HEADER_LEN);
        tf_list_append(&made, &r->in_list);
    }
    request *first = request_at(tf_list_first(&made));
    move_all(&made, &records->unsent.head);
    records->tickets += count;
    records->backlog += count * sizeof(request);
    wake(records);
    return first;
}

static void write_piece(tf_writer *w, content *c, size_t len)
{
    while (len > 0) {
        tf_slice from = c->index < 2 ? c->head[c->index] : c->parts[c->index - 2];
        size_t taken = from.len - c->offset < len ? from.len - c->offset : len;
        if (taken > 0) {
            tf_wr_bytes(w, tf_slice_of(from.data + c->offset, taken));
        }
        len -= taken;
        c->offset += taken;
        if (c->offset == from.len) {
            c->index++;
            c->offset = 0;
        }
    }
    TF_ASSERT(tf_wr_ok(w));
}

tf_err tf_mqtt_records_put_parts(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key,
                                 const tf_slice *parts, size_t count)
{
    uint8_t key_len[8];
    content c = {.parts = parts};
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        len += parts[i].len;
    }
    if (key.len > TF_MQTT_RECORD_KEY_MAX || len > TF_MQTT_RECORD_VALUE_MAX ||
        records->backlog > TF_MQTT_RECORDS_BACKLOG) {
        return TF_ERR_LIMIT_BYTES;
    }
    if (key.len > TF_MQTT_SHORT_KEY_MAX) {
        tf_writer w;
        tf_wr_init(&w, key_len, sizeof(key_len));
        tf_wr_var(&w, key.len);
        c.head[0] = tf_slice_of(key_len, tf_wr_len(&w));
        c.head[1] = key;
        len += tf_wr_len(&w) + key.len;
    }
    tf_mqtt_record_id id = tf_mqtt_record_id_of(&records->config.table, kind, key);
    size_t pieces = len == 0 ? 0 : (len - 1) / TF_MQTT_PIECE_MAX;
    size_t rest = len - pieces * TF_MQTT_PIECE_MAX;
    request *r = make_room(records, pieces + 1, id.len + rest);
    if (r == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < pieces; i++, r = TF_CONTAINER(r->in_list.next, request, in_list)) {
        tf_mqtt_request_write_part(&r->w, i, TF_MQTT_PIECE_MAX);
        write_piece(&r->w, &c, TF_MQTT_PIECE_MAX);
    }
    tf_mqtt_request_write_put(&r->w, &id, pieces, rest);
    write_piece(&r->w, &c, rest);
    r->changes++;
    records->changes++;
    return TF_OK;
}

tf_err tf_mqtt_records_put(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key, tf_slice value)
{
    return tf_mqtt_records_put_parts(records, kind, key, &value, 1);
}

static tf_err remove_record(tf_mqtt_records *records, const tf_mqtt_record_id *id)
{
    request *r = make_room(records, 1, id->len);
    if (r == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_mqtt_request_write_remove(&r->w, id);
    r->changes++;
    records->changes++;
    return TF_OK;
}

tf_err tf_mqtt_records_remove(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key)
{
    tf_mqtt_record_id id = tf_mqtt_record_id_of(&records->config.table, kind, key);
    return remove_record(records, &id);
}

size_t tf_mqtt_records_backlog(const tf_mqtt_records *records)
{
    return records->backlog;
}

uint64_t tf_mqtt_records_waiting(const tf_mqtt_records *records)
{
    return records->changes;
}

bool tf_mqtt_records_are_stalled(const tf_mqtt_records *records)
{
    return records->is_stalled;
}

bool tf_mqtt_records_stay_stalled(const tf_mqtt_records *records)
{
    return records->is_stalled && records->retries - records->retries_at_commit >= LASTING_RETRIES;
}

bool tf_mqtt_records_are_full(const tf_mqtt_records *records)
{
    return records->is_full;
}

uint64_t tf_mqtt_records_retries(const tf_mqtt_records *records)
{
    return records->retries;
}

/* -- commits ------------------------------------------------------------------------------------------------------- */

static void commit_through(tf_mqtt_records *records, uint64_t ticket)
{
    for (request *r; (r = request_at(tf_list_first(&records->sent))) != NULL && r->ticket <= ticket;) {
        records->committed = r->ticket;
        records->changes -= r->changes;
        records->backlog -= sizeof(*r);
        free_request(records, r);
    }
    records->is_proven = true;
    records->retries_at_commit = records->retries;
    records->is_stalled = records->is_full = false;
}

static void end_purge(tf_mqtt_records *records)
{
    tf_wr_init(&records->purge, records->purge_bytes, sizeof(records->purge_bytes));
    records->is_purge_sent = false;
    wake(records);
}

static bool was_overtaken(const tf_mqtt_records *records)
{
    return tf_mqtt_rows_last_request(rows_of(records), records->relay) > records->base + records->tickets;
}

void tf_mqtt_records_answer(tf_mqtt_records *records, uint64_t ticket, tf_table_result result, uint32_t outcome)
{
    if (ticket == 0) {
        end_purge(records);
        return;
    }
    const request *first = request_at(tf_list_first(&records->sent));
    bool is_repeat = result == TF_TABLE_APPLIED && outcome == TF_MQTT_REQUEST_REPEATED;
    bool is_first_try = first != NULL && first->ticket == ticket && first->sends == 1;
    bool is_foreign = is_repeat && (is_first_try || was_overtaken(records));
    records->unanswered--;
    if (is_foreign || (is_repeat && records->base == 0)) {
        records->base = 0; /* a purge, or another process with this key, has used the number */
        records->must_resend = true;
    } else if (is_repeat || (result == TF_TABLE_APPLIED && outcome == TF_MQTT_REQUEST_APPLIED)) {
        commit_through(records, ticket);
    } else if (ticket > records->committed) {
        records->is_full = result == TF_TABLE_STORE_FULL || (records->is_full && records->must_resend);
        records->must_resend = records->is_stalled = true;
    }
    wake(records);
}

static void send_request(tf_mqtt_records *records, request *r)
{
    tf_writer w;
    uint64_t ticket = r->ticket;
    tf_mqtt_request_header header = {records->relay, records->base + ticket, records->base + records->committed};
    tf_wr_init(&w, r->bytes, TF_MQTT_REQUEST_HEADER_LEN);
    tf_mqtt_request_write_header(&w, &header);
    tf_list_remove(&r->in_list);
    tf_list_append(&records->sent, &r->in_list);
    r->sends++;
    records->unanswered++;
    tf_slice bytes = tf_slice_of(r->bytes, TF_MQTT_REQUEST_HEADER_LEN + tf_wr_len(&r->w));
    if (records->config.table.request(records->config.table.ctx, bytes, ticket) != TF_OK) {
        tf_mqtt_records_answer(records, ticket, TF_TABLE_UNAVAILABLE, 0);
    }
}

static void send_requests(tf_mqtt_records *records, tf_time now)
{
    if (records->must_resend && records->unanswered == 0) {
        move_all(&records->sent, records->unsent.head.next);
        records->must_resend = records->is_proven = false;
        records->retry_at = now + RETRY;
        records->retries++;
    }
    if (now < records->retry_at || tf_list_is_empty(&records->unsent) || !tf_mqtt_records_are_loaded(records)) {
        return;
    }
    if (records->config.is_paused != NULL && records->config.is_paused(records->config.table.ctx)) {
        records->retry_at = now + PAUSE_POLL;
        return;
    }
    if (records->base == 0 && !records->must_resend) {
        records->relay = relay_of(records);
        records->base = tf_mqtt_rows_last_request(rows_of(records), records->relay) + TF_MQTT_RESTART_GAP;
    }
    for (request *r; !records->must_resend && records->unanswered < (records->is_proven ? WINDOW : 1) &&
                     (r = request_at(tf_list_first(&records->unsent))) != NULL;) {
        send_request(records, r);
    }
}

void tf_mqtt_records_wait(tf_mqtt_records *records, tf_mqtt_waiter *waiter, tf_mqtt_patience patience,
                          void (*done)(tf_mqtt_waiter *waiter, bool is_committed))
{
    tf_mqtt_waiter_cancel(waiter);
    waiter->until = records->tickets;
    waiter->done = done;
    tf_list_append(&records->waiters[patience], &waiter->in_records);
    if (records->committed == records->tickets || records->is_stalled) {
        wake(records);
    }
}

/* A waiter that waits again is called in a later run. */
static void call_waiters(tf_mqtt_records *records, tf_list *waiters, bool gives_up)
{
    tf_list due;
    tf_list_init(&due);
    for (tf_list_node *node;
         (node = tf_list_first(waiters)) != NULL &&
         (gives_up || TF_CONTAINER(node, tf_mqtt_waiter, in_records)->until <= records->committed);) {
        tf_list_remove(node);
        tf_list_append(&due, node);
    }
    for (tf_list_node *node; (node = tf_list_first(&due)) != NULL;) {
        tf_mqtt_waiter *waiter = TF_CONTAINER(node, tf_mqtt_waiter, in_records);
        tf_list_remove(node);
        waiter->done(waiter, waiter->until <= records->committed);
    }
}

static void send_purge(tf_mqtt_records *records)
{
    tf_slice bytes = tf_slice_of(records->purge_bytes, tf_wr_len(&records->purge));
    if (bytes.len > 0 && !records->is_purge_sent) {
        records->is_purge_sent = true;
        if (records->config.table.request(records->config.table.ctx, bytes, 0) != TF_OK) {
            end_purge(records);
        }
    }
}

tf_time tf_mqtt_records_run(tf_mqtt_records *records, tf_time now)
{
    call_waiters(records, &records->waiters[TF_MQTT_UNTIL_COMMITTED], false);
    call_waiters(records, &records->waiters[TF_MQTT_UNLESS_STALLED], records->is_stalled);
    send_requests(records, now);
    send_purge(records);
    return now < records->retry_at ? records->retry_at : TF_NEVER;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

bool tf_mqtt_records_are_loaded(const tf_mqtt_records *records)
{
    return rows_of(records) != NULL;
}

tf_err tf_mqtt_records_each(const tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_mqtt_record_visit *visit,
                            void *ctx)
{
    return tf_mqtt_records_each_of(records, relay_of(records), kind, visit, ctx);
}

tf_err tf_mqtt_records_each_of(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind,
                               tf_mqtt_record_visit *visit, void *ctx)
{
    tf_mqtt_rows_reader reader = {records->config.mem, rows_of(records), relay, visit, ctx};
    return reader.rows != NULL ? tf_mqtt_rows_each(&reader, kind) : TF_OK;
}

tf_err tf_mqtt_records_find_others(const tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_slice key,
                                   uint64_t *relay, tf_mqtt_record_visit *visit, void *ctx)
{
    tf_mqtt_record_id id = tf_mqtt_record_id_of(&records->config.table, kind, key);
    const tf_rows *rows = rows_of(records);
    tf_err err = TF_OK;
    for (const tf_row *at = NULL; err == TF_OK && rows != NULL && tf_mqtt_rows_next_relay(rows, &at, relay);) {
        tf_mqtt_rows_reader reader = {records->config.mem, rows, *relay, visit, ctx};
        err = *relay != records->key ? tf_mqtt_rows_find(&reader, &id) : TF_OK;
    }
    return err;
}

/* -- records that their owner has in memory ------------------------------------------------------------------------ */

void tf_mqtt_records_set_partial(tf_mqtt_records *records, tf_table *replica)
{
    records->partial = replica;
}

tf_err tf_mqtt_records_take(tf_mqtt_records *records, tf_mqtt_record_kind kind, tf_mqtt_record_visit *visit, void *ctx)
{
    if (records->partial == NULL) {
        return visit != NULL ? tf_mqtt_records_each(records, kind, visit, ctx) : TF_OK;
    }
    tf_rows *rows = tf_table_rows(records->partial);
    tf_mqtt_rows_reader reader = {records->config.mem, rows, relay_of(records), visit, ctx};
    return tf_mqtt_rows_take(rows, &reader, kind);
}

bool tf_mqtt_records_begin_rewrite(tf_mqtt_records *records, uint64_t taken_bytes)
{
    return records->partial != NULL && tf_table_begin_rewrite(records->partial, taken_bytes);
}

/* If the touch fails, the snapshot goes with the next change. */
void tf_mqtt_records_end_rewrite(tf_mqtt_records *records)
{
    tf_table_end_rewrite(records->partial);
    tf_err err = tf_mqtt_records_touch(records);
    (void)err;
}

/* -- sharing a store ----------------------------------------------------------------------------------------------- */

static tf_mqtt_record_id id_from(tf_slice bytes)
{
    tf_mqtt_record_id id = {.len = bytes.len};
    TF_ASSERT(bytes.len >= 2 && bytes.len <= sizeof(id.bytes));
    memcpy(id.bytes, bytes.data, bytes.len);
    return id;
}

uint64_t tf_mqtt_records_relay(const tf_mqtt_records *records)
{
    return relay_of(records);
}

uint64_t tf_mqtt_records_number(const tf_mqtt_records *records)
{
    const uint64_t last = tf_mqtt_rows_last_request(rows_of(records), relay_of(records));
    return (records->base != 0 ? records->base : last + TF_MQTT_RESTART_GAP) + records->tickets;
}

void tf_mqtt_records_digest(const tf_mqtt_records *records, tf_slice bytes, uint8_t out[TF_MQTT_DIGEST_LEN])
{
    records->config.table.digest(bytes, out);
}

void tf_mqtt_records_watch(tf_mqtt_records *records, tf_mqtt_records_watcher watcher)
{
    records->watcher = watcher;
}

static void report(const tf_mqtt_records *records, const tf_row *row, bool exists, bool is_change)
{
    const tf_mqtt_records_watcher *watcher = &records->watcher;
    tf_mqtt_record_id id;
    uint64_t relay = 0;
    uint64_t last = 0;
    if (tf_mqtt_row_read_record(row, &relay, &id)) {
        watcher->changed(watcher->ctx, (tf_mqtt_record_ref){relay, tf_slice_of(id.bytes, id.len)}, exists);
    } else if (tf_mqtt_row_read_relay(row, &relay, &last) && !(is_change && last % PURGE_STEP == 0)) {
        watcher->wrote(watcher->ctx, relay, last);
    }
}

void tf_mqtt_records_report_all(const tf_mqtt_records *records)
{
    for (unsigned kind = 0; kind < TF_ROW_KINDS; kind++) {
        for (const tf_row *row = NULL; (row = tf_rows_next(rows_of(records), kind, row)) != NULL;) {
            report(records, row, true, false);
        }
    }
}

/* A rewind that ends at an earlier purge is not a new one. */
static void note_purge(tf_mqtt_records *records, const tf_row_change *change)
{
    uint64_t relay = 0;
    uint64_t before = 0;
    uint64_t after = 0;
    if (change->before == NULL || !tf_mqtt_row_read_relay(change->before, &relay, &before)) {
        return;
    }
    if (change->after == NULL || !tf_mqtt_row_read_relay(change->after, &relay, &after)) {
        return;
    }
    if (relay == records->key && after >= before && after % PURGE_STEP == 0) {
        records->upsets.were_purged = true;
        wake(records);
    }
}

void tf_mqtt_records_rewound(tf_mqtt_records *records)
{
    records->upsets.were_lost = true;
    wake(records);
}

void tf_mqtt_records_changed(tf_mqtt_records *records, const tf_row_change *change)
{
    if (!tf_mqtt_records_are_loaded(records)) {
        return;
    }
    note_purge(records, change);
    if (records->watcher.changed != NULL) {
        report(records, change->after != NULL ? change->after : change->before, change->after != NULL, true);
    }
}

bool tf_mqtt_records_are_reported(const tf_mqtt_records *records)
{
    return tf_mqtt_records_are_loaded(records) && tf_rows_changes_queued(rows_of(records)) == 0;
}

tf_mqtt_records_upsets tf_mqtt_records_take_upsets(tf_mqtt_records *records)
{
    tf_mqtt_records_upsets upsets = records->upsets;
    records->upsets = (tf_mqtt_records_upsets){0};
    return upsets;
}

tf_err tf_mqtt_records_read(const tf_mqtt_records *records, tf_mqtt_record_ref ref, tf_mqtt_record_visit *visit,
                            void *ctx)
{
    tf_mqtt_record_id id = id_from(ref.id);
    tf_mqtt_rows_reader reader = {records->config.mem, rows_of(records), ref.relay, visit, ctx};
    return reader.rows != NULL ? tf_mqtt_rows_find(&reader, &id) : TF_OK;
}

tf_err tf_mqtt_records_find(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind, tf_slice key,
                            tf_mqtt_record_visit *visit, void *ctx)
{
    tf_mqtt_record_id id = tf_mqtt_record_id_of(&records->config.table, kind, key);
    return tf_mqtt_records_read(records, (tf_mqtt_record_ref){relay, tf_slice_of(id.bytes, id.len)}, visit, ctx);
}

bool tf_mqtt_records_has(const tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind, tf_slice key)
{
    tf_mqtt_record_id id = tf_mqtt_record_id_of(&records->config.table, kind, key);
    return tf_mqtt_records_are_loaded(records) && tf_mqtt_rows_has(rows_of(records), relay, &id);
}

tf_err tf_mqtt_records_remove_id(tf_mqtt_records *records, tf_slice id)
{
    tf_mqtt_record_id copy = id_from(id);
    return remove_record(records, &copy);
}

tf_err tf_mqtt_records_touch(tf_mqtt_records *records)
{
    return make_room(records, 1, 0) != NULL ? TF_OK : TF_ERR_NOMEM;
}

/* The rules apply a request that skips numbers only if the relay's last one is below `committed`. */
bool tf_mqtt_records_purge(tf_mqtt_records *records, tf_mqtt_record_ref ref)
{
    tf_mqtt_record_id id = id_from(ref.id);
    if (tf_wr_len(&records->purge) == 0) {
        uint64_t last = tf_mqtt_rows_last_request(rows_of(records), ref.relay);
        tf_mqtt_request_header header = {ref.relay, (last / PURGE_STEP + 2) * PURGE_STEP, last + 1};
        tf_mqtt_request_write_header(&records->purge, &header);
        records->purged_relay = ref.relay;
        wake(records);
    }
    if (records->is_purge_sent || records->purged_relay != ref.relay ||
        tf_wr_left(&records->purge) < TF_MQTT_CHANGE_OVERHEAD + id.len) {
        return false;
    }
    tf_mqtt_request_write_remove(&records->purge, &id);
    return true;
}

bool tf_mqtt_records_purge_all(tf_mqtt_records *records, uint64_t relay, tf_mqtt_record_kind kind)
{
    if (tf_wr_len(&records->purge) > 0) {
        return false;
    }
    for (const tf_row *row = NULL; (row = tf_rows_next(rows_of(records), kind, row)) != NULL;) {
        tf_mqtt_record_id id;
        uint64_t owner = 0;
        if (tf_mqtt_row_read_record(row, &owner, &id) && owner == relay &&
            !tf_mqtt_records_purge(records, (tf_mqtt_record_ref){relay, tf_slice_of(id.bytes, id.len)})) {
            break;
        }
    }
    return tf_wr_len(&records->purge) == 0;
}
