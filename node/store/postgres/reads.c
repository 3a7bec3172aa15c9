#include "node/store/postgres/reads.h"

#define CACHE_BYTES ((size_t)32 << 20) /* more than the pages of one job */
#define OPEN_MAX (2 * (size_t)TF_PG_ASKED_MAX)

/* See reads.sql. As an argument, the setting is made before the function runs. */
#define READ_PAGE_SQL                                                                                                  \
    "SELECT * FROM twofold.read_page($1, $2 + 0 * length(set_config('twofold.page_rows', $3::text, true)))"

/* Counts the oldest keys, and assumes that later messages have a key as often. Pushed ones have none. The count needs
 * only the index key_age. A seq needs a page of the table, so it is read for three timestamps only. */
#define COUNT_KEYS_SQL                                                                                                 \
    "WITH live AS NOT MATERIALIZED (SELECT seq, stored_ms FROM twofold.key WHERE channel = $1 AND seq > 0 AND "        \
    "stored_ms >= (SELECT keys_since_ms FROM twofold.channel WHERE id = $1)), "                                        \
    "oldest AS (SELECT count(*) AS keys, min(stored_ms) AS from_ms, max(stored_ms) AS to_ms "                          \
    "FROM (SELECT stored_ms FROM live ORDER BY stored_ms FETCH FIRST 4096 ROWS WITH TIES) o) "                         \
    "SELECT keys * (newest + 1 - low) / greatest(high + 1 - low, 1) FROM oldest, "                                     \
    "LATERAL (SELECT min(seq) AS low FROM live WHERE stored_ms = from_ms) l, "                                         \
    "LATERAL (SELECT max(seq) AS high FROM live WHERE stored_ms = to_ms) h, "                                          \
    "(SELECT max(seq) AS newest FROM live WHERE stored_ms = (SELECT max(stored_ms) FROM live)) n"

static void drop(tf_pg_reads *reads, tf_pg_question *q)
{
    reads->bytes -= q->answer != NULL ? tf_libpq.resultMemorySize(q->answer) : 0;
    reads->open_count -= q->stage == TF_PG_WANTED || q->stage == TF_PG_ASKED;
    tf_libpq.clear(q->answer);
    *q = (tf_pg_question){0};
}

void tf_pg_reads_clear(tf_pg_reads *reads)
{
    for (size_t i = 0; i < TF_PG_QUESTIONS; i++) {
        drop(reads, &reads->questions[i]);
    }
    reads->asked_count = 0;
    tf_pg_read_ahead_clear(&reads->ahead);
}

/* NULL: no question is at that stage. */
static tf_pg_question *oldest(tf_pg_reads *reads, tf_pg_stage stage)
{
    tf_pg_question *found = NULL;
    for (tf_pg_question *q = reads->questions; q < reads->questions + TF_PG_QUESTIONS; q++) {
        found = q->stage == stage && (found == NULL || q->used < found->used) ? q : found;
    }
    return found;
}

static bool matches(const tf_pg_question *q, tf_pg_kind kind, uint64_t channel, uint64_t value)
{
    return q->stage != TF_PG_UNUSED && q->kind == kind && q->channel == channel &&
           (q->value == value || value - q->value < q->covered);
}

/* The answered question, or NULL. Then it is open, unless too many are: the caller asks again after each answer. */
static tf_pg_question *ask(tf_pg_reads *reads, tf_pg_kind kind, uint64_t channel, uint64_t value)
{
    bool is_open = false;
    for (size_t i = 0; i < TF_PG_QUESTIONS; i++) {
        tf_pg_question *q = &reads->questions[(reads->last_page + i) % TF_PG_QUESTIONS];
        if (matches(q, kind, channel, value) && q->stage == TF_PG_ANSWERED) {
            q->used = ++reads->uses;
            return q;
        }
        is_open = is_open || matches(q, kind, channel, value);
    }
    if (!is_open && reads->open_count < OPEN_MAX) {
        tf_pg_question *q = oldest(reads, TF_PG_UNUSED);
        q = q != NULL ? q : oldest(reads, TF_PG_ANSWERED);
        TF_ASSERT(q != NULL);
        drop(reads, q);
        *q = (tf_pg_question){
            .stage = TF_PG_WANTED, .kind = kind, .channel = channel, .value = value, .used = ++reads->uses};
        reads->open_count++;
    }
    return NULL;
}

static bool read_message(tf_pg_row *row, tf_stored *out)
{
    out->epoch = tf_pg_get(row);
    out->timestamp_ms = (int64_t)tf_pg_get(row);
    out->expires_ms = (int64_t)tf_pg_get(row);
    out->instance = tf_pg_get(row);
    bool has_origin = tf_pg_get_node(row, &out->origin);
    out->client_id = tf_pg_get_bytes(row);
    out->meta = tf_pg_get_bytes(row);
    out->body = tf_pg_get_bytes(row);
    return has_origin && out->client_id.len >= 1 && out->client_id.len <= TF_CLIENT_ID_MAX && out->timestamp_ms >= 0 &&
           out->expires_ms >= 0 && TF_SEND_FITS(out->body.len, out->meta.len, TF_BODY_MAX);
}

tf_store_presence tf_pg_reads_message(tf_pg_reads *reads, const tf_store_channel *channel, uint64_t seq, tf_stored *out)
{
    const tf_pg_question *page = ask(reads, TF_PG_PAGE, channel->number, seq);
    if (page == NULL) {
        return TF_STORE_LATER;
    }
    reads->last_page = (size_t)(page - reads->questions);
    if (seq + 1 == page->value + page->covered) {
        tf_pg_read_ahead_note(&reads->ahead, channel->number, seq + 1, page->covered);
    }
    tf_pg_row row = {.result = page->answer, .index = (int)(seq - page->value)};
    uint64_t first = tf_pg_get(&row);
    out->seq = tf_pg_get(&row);
    if (out->seq == seq && read_message(&row, out)) {
        return TF_STORE_HERE;
    }
    uint64_t next = seq < first ? first : out->seq + (out->seq == seq);
    out->seq = next > seq && next <= channel->head ? next : channel->head + 1;
    return seq < first ? TF_STORE_GONE : TF_STORE_DAMAGED;
}

bool tf_pg_reads_number(tf_pg_reads *reads, tf_pg_kind kind, uint64_t channel, uint64_t value, uint64_t *out)
{
    tf_pg_question *q = ask(reads, kind, channel, value);
    if (q != NULL) {
        *out = tf_pg_scalar(q->answer);
        drop(reads, q);
    }
    return q != NULL;
}

void tf_pg_reads_send(tf_pg_reads *reads, tf_pg_link *link, tf_pg_args *args)
{
    static const char *const statements[] = {[TF_PG_PAGE] = READ_PAGE_SQL,
                                             [TF_PG_TIME] = "SELECT twofold.find_seq($1, $2, false)",
                                             [TF_PG_BYTES] = "SELECT twofold.find_seq($1, $2, true)",
                                             [TF_PG_KEYS] = COUNT_KEYS_SQL};
    tf_pg_question *q = NULL;
    while (reads->asked_count < reads->open_count && reads->asked_count < TF_PG_ASKED_MAX &&
           (q = oldest(reads, TF_PG_WANTED)) != NULL) {
        q->stage = TF_PG_ASKED;
        reads->asked[reads->asked_count++] = q;
        tf_pg_args_begin(args, "iii");
        tf_pg_put(args, q->channel);
        tf_pg_put(args, q->value);
        tf_pg_put(args, q->kind == TF_PG_PAGE ? tf_pg_read_ahead_take(&reads->ahead, q->channel, q->value) : 0);
        tf_pg_link_send(link, statements[q->kind], args);
    }
}

static uint64_t consecutive_rows(const tf_pg_question *page)
{
    int count = 0;
    while (tf_pg_get(&(tf_pg_row){page->answer, count, 1}) == page->value + (uint64_t)count) {
        count++;
    }
    return (uint64_t)count;
}

bool tf_pg_reads_take(tf_pg_reads *reads, tf_pg_link *link)
{
    bool any = reads->asked_count > 0;
    for (size_t i = 0; i < reads->asked_count; i++) {
        tf_pg_question *q = reads->asked[i];
        q->answer = link->results[i];
        link->results[i] = NULL;
        q->stage = TF_PG_ANSWERED;
        q->covered = q->kind == TF_PG_PAGE ? consecutive_rows(q) : 0;
        q->used = ++reads->uses;
        reads->open_count--;
        reads->bytes += tf_libpq.resultMemorySize(q->answer);
    }
    reads->asked_count = 0;
    for (tf_pg_question *q; reads->bytes > CACHE_BYTES && (q = oldest(reads, TF_PG_ANSWERED)) != NULL;) {
        drop(reads, q);
    }
    return any;
}

void tf_pg_reads_tick(tf_pg_reads *reads)
{
    for (tf_pg_question *q = reads->questions; q < reads->questions + TF_PG_QUESTIONS; q++) {
        if (q->stage == TF_PG_ANSWERED && q->used <= reads->uses_at_tick) {
            drop(reads, q);
        }
    }
    reads->uses_at_tick = reads->uses;
}
