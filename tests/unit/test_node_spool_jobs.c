/* node/spool: a series of short jobs on one spool, which meet kills and power cuts (L40 to L43). */
#include "node/store/log/commit_log.h"
#include "tests/unit/spool_world.h"

#define SMALL 100u
#define LARGE 14000u /* it never fits into the first segment */
#define FIRST_SEGMENT "log/0000000000000001.log"
#define SECOND_SEGMENT "log/0000000000000002.log"

typedef enum fate {
    IN_DOUBT, /* its sync has not returned, and no later job has looked */
    WAITING,  /* every job must find it */
    ANSWERED, /* a job may still find it, and must then know that it was sent */
    GONE      /* no job may find it */
} fate;

typedef struct series {
    world w;
    unsigned count; /* of the messages so far, which are numbered from 1 */
    fate fates[MESSAGES];
    bool may_report_loss; /* the test has removed a file, and no job has ended since */
} series;

typedef struct job {
    unsigned messages; /* in one group */
    size_t size;
    bool is_online;
    bool is_of_release; /* see write_like_release */
} job;

static const job offline = {.messages = 1, .size = SMALL};
static const job online = {.messages = 1, .size = SMALL, .is_online = true};

/* -- jobs ---------------------------------------------------------------------------------------------------------- */

static void change_fates(series *s, fate from, fate to)
{
    for (unsigned i = 1; i <= s->count; i++) {
        s->fates[i] = s->fates[i] == from ? to : s->fates[i];
    }
}

/* A message in doubt is decided by the first job that looks. */
static void check_contents(series *s)
{
    tf_spool_message message;
    const tf_spool_stats stats = stats_of(&s->w);
    ck_assert(s->may_report_loss || (stats.damaged == 0 && !stats.lost_owner && !stats.lost_progress));
    for (unsigned i = 1; i <= s->count; i++) {
        const bool is_found = tf_spool_peek(s->w.spool, &message) && check_message(&message) == i;
        if (is_found) {
            ck_assert_msg(s->fates[i] != GONE, "message %u has come back", i);
            ck_assert_msg(s->fates[i] != ANSWERED || message.sent_ms != 0, "message %u counts as unsent", i);
            s->fates[i] = s->fates[i] == IN_DOUBT ? WAITING : s->fates[i];
            tf_spool_take(s->w.spool);
        } else {
            ck_assert_msg(s->fates[i] != WAITING, "message %u is lost", i);
            s->fates[i] = GONE;
        }
    }
    ck_assert(!tf_spool_peek(s->w.spool, &message));
    tf_spool_rewind(s->w.spool, 0);
}

static bool add_messages(series *s, job j)
{
    for (unsigned i = 0; i < j.messages; i++) {
        s->fates[++s->count] = IN_DOUBT;
        ck_assert_int_eq(put(&s->w, s->count, j.size, false), TF_OK);
    }
    if (tf_spool_sync(s->w.spool) != TF_OK) {
        return false;
    }
    change_fates(s, IN_DOUBT, WAITING);
    return true;
}

static void send_all(series *s)
{
    tf_spool_message message;
    while (tf_spool_next(s->w.spool, NOW_MS, &message) == TF_OK) {
        s->fates[check_message(&message)] = ANSWERED;
        tf_spool_take(s->w.spool);
        tf_spool_done(s->w.spool, message.number);
    }
}

static void append_message(series *s, tf_commit_log *log, size_t size)
{
    static uint8_t bytes[2 * LARGE];
    const tf_spool_message m = message_of(++s->count, size);
    const uint64_t lsn = tf_commit_log_next_lsn(log);
    const tf_store_op op = {
        .kind = TF_STORE_APPEND,
        .channel = 1,
        .message = {.seq = lsn, .expires_ms = m.expires_ms, .client_id = m.client_id, .meta = m.meta, .body = m.body}};
    const size_t len = tf_record_write(bytes, sizeof(bytes), tf_commit_log_key(log), lsn, &op);
    const tf_commit_group group = {.records = tf_slice_of(bytes, len), .count = 1};
    s->fates[s->count] = tf_commit_log_append(log, &group) == TF_OK ? WAITING : IN_DOUBT;
}

/* Release 0.8 treats a spool's log as the store does: it starts another segment, and marks no unused one. */
static void write_like_release(series *s, size_t size)
{
    const tf_commit_log_config config = {.files = tf_lossy_files_get(s->w.lossy),
                                         .mem = s->w.mem,
                                         .rand = tf_test_rand(3),
                                         .segment_size = TF_LOG_SEGMENT_SIZE_MIN};
    tf_spool_state state;
    tf_commit_log *log = NULL;
    tf_log_item item;
    tf_err err = tf_spool_state_open(&state, &config.files, NULL);
    err = err == TF_OK ? tf_commit_log_open(&log, &config, state.progress.answered, NULL) : err;
    while (err == TF_OK) {
        err = tf_commit_log_next(log, &item);
    }
    if (err == TF_ERR_CLOSED) {
        append_message(s, log, size);
    }
    tf_commit_log_close(log);
    tf_spool_state_close(&state);
}

static void run(series *s, job j)
{
    if (j.is_of_release) {
        write_like_release(s, j.size);
        return;
    }
    if (world_open(&s->w) == TF_OK && !tf_lossy_files_is_off(s->w.lossy)) {
        check_contents(s);
        tf_spool_keep_reserve(s->w.spool);
        const bool is_added = add_messages(s, j);
        if (is_added && j.is_online) {
            send_all(s);
        }
        if (is_added && tf_spool_note(s->w.spool, true) == TF_OK && !tf_lossy_files_is_off(s->w.lossy)) {
            change_fates(s, j.is_online ? ANSWERED : GONE, GONE);
            s->may_report_loss = false;
        }
    }
    world_close(&s->w);
}

/* Kills the job at that operation on the disk. False: it ended before. */
static bool run_until(series *s, job j, uint64_t operation)
{
    tf_lossy_files_stop_at(s->w.lossy, operation);
    run(s, j);
    const bool was_killed = tf_lossy_files_is_off(s->w.lossy);
    tf_lossy_files_kill(s->w.lossy);
    return was_killed;
}

static void begin(series *s)
{
    *s = (series){0};
    world_begin(&s->w);
}

static void cut_power_and_end(series *s, uint64_t seed)
{
    tf_lossy_files_crash(s->w.lossy, seed);
    ck_assert_int_eq(world_open(&s->w), TF_OK);
    check_contents(s);
    world_end(&s->w);
}

static tf_lossy_counts counts_of(const series *s)
{
    tf_lossy_counts counts;
    tf_lossy_files_get_counts(s->w.lossy, &counts);
    return counts;
}

static uint64_t count_syncs(series *s, job j)
{
    const uint64_t before = counts_of(s).syncs;
    run(s, j);
    return counts_of(s).syncs - before;
}

/* -- cost ---------------------------------------------------------------------------------------------------------- */

/* The job that fills a segment also prepares another, and the next job may have to clear a recycled one. */
START_TEST(job_makes_five_syncs_unless_a_segment_is_full)
{
    series s;
    unsigned more = 0;
    begin(&s);
    run(&s, online);
    for (unsigned i = 0; i < 1000; i++) {
        const uint64_t syncs = count_syncs(&s, online);
        ck_assert_uint_le(syncs, 7);
        more += syncs > 5 ? 1 : 0;
    }
    ck_assert_uint_le(more, 6);
    world_end(&s.w);
}
END_TEST

START_TEST(backlog_costs_a_job_neither_syncs_nor_a_segment)
{
    series s;
    begin(&s);
    for (unsigned i = 0; i < 5; i++) {
        run(&s, (job){.messages = 10, .size = LARGE});
    }
    const uint64_t bytes = counts_of(&s).bytes;
    for (unsigned i = 0; i < 20; i++) {
        ck_assert_uint_eq(count_syncs(&s, offline), 4);
    }
    ck_assert_uint_eq(counts_of(&s).bytes, bytes);
    cut_power_and_end(&s, 1);
}
END_TEST

/* -- what a killed job finds --------------------------------------------------------------------------------------- */

static void find_nothing(series *s)
{
    (void)s;
}

/* Somebody has removed the folder of an unused log. */
static void find_no_folder(series *s)
{
    const tf_files files = tf_lossy_files_get(s->w.lossy);
    tf_spool_owner owner = {.channel = tf_slice_str(s->w.channel)};
    tf_spool_state state;
    memset(owner.identity.bytes, 1, TF_NODE_ID_LEN);
    memset(owner.relay.bytes, s->w.relay, TF_NODE_ID_LEN);
    ck_assert_int_eq(tf_spool_state_open(&state, &files, NULL), TF_OK);
    ck_assert_int_eq(tf_spool_state_claim(&state, &owner, true, NULL), TF_OK);
    tf_spool_state_close(&state);
}

static void find_waiting(series *s)
{
    run(s, offline);
}

/* Leaves the group of a job at that offset as a power cut would, with one byte wrong and without a mark after it. */
static void tear(series *s, job j, const char *segment, uint64_t offset, uint64_t wrong)
{
    static uint8_t progress[3 * TF_LOG_SEGMENT_HEADER];
    static const uint8_t zeros[TF_LOG_BLOCK];
    const tf_files files = tf_lossy_files_get(s->w.lossy);
    tf_file *file = NULL;
    tf_log_group group;
    tf_log_segment_header header;
    memcpy(progress, tf_lossy_files_bytes(s->w.lossy, TF_SPOOL_STATE_FILE).data, sizeof(progress));
    run(s, j);
    ck_assert_int_eq(tf_files_open(&files, TF_SPOOL_STATE_FILE, TF_FILE_WRITE, &file), TF_OK);
    ck_assert_int_eq(tf_files_write(&files, file, 0, tf_slice_of(progress, sizeof(progress))), TF_OK);
    tf_files_close(&files, file);
    const tf_slice bytes = tf_lossy_files_bytes(s->w.lossy, segment);
    ck_assert_int_eq(tf_log_segment_read(bytes, &header), TF_OK);
    ck_assert(tf_log_group_find(bytes, header.key, header.number, &offset, &group) && group.count == j.messages);
    ck_assert_int_eq(tf_files_open(&files, segment, TF_FILE_WRITE, &file), TF_OK);
    const uint64_t end = offset + tf_log_group_span(group.size);
    ck_assert_int_eq(tf_files_write(&files, file, end, tf_slice_of(zeros, sizeof(zeros))), TF_OK);
    tf_files_close(&files, file);
    tf_lossy_files_settle(s->w.lossy);
    ck_assert(tf_lossy_files_flip(s->w.lossy, segment, offset + wrong, 1));
    for (unsigned i = 0; i < j.messages; i++) {
        s->fates[s->count - i] = GONE;
    }
}

#define AFTER_ONE_JOB (TF_LOG_SEGMENT_HEADER + 2 * TF_LOG_BLOCK) /* its group and its mark */
#define IN_FIRST_RECORD (TF_LOG_GROUP_HEADER + SMALL)

static void find_torn_end(series *s)
{
    run(s, offline);
    tear(s, (job){.messages = 4, .size = SMALL}, FIRST_SEGMENT, AFTER_ONE_JOB, IN_FIRST_RECORD);
}

/* If its erasure is undone, this group hides what a later job has added to the first segment (L15). */
static void find_torn_segment(series *s)
{
    run(s, offline);
    tear(s, (job){.messages = 1, .size = LARGE}, SECOND_SEGMENT, TF_LOG_SEGMENT_HEADER, IN_FIRST_RECORD);
}

static void remove_file(series *s, const char *name)
{
    const tf_files files = tf_lossy_files_get(s->w.lossy);
    ck_assert_int_eq(files.table->remove(files.ctx, name), TF_OK);
    s->may_report_loss = true;
}

static void find_no_state(series *s)
{
    run(s, offline);
    remove_file(s, TF_SPOOL_STATE_FILE);
}

static void find_no_last_segment(series *s)
{
    run(s, offline);
    run(s, (job){.messages = 1, .size = LARGE});
    remove_file(s, SECOND_SEGMENT);
    s->fates[s->count] = IN_DOUBT;
}

/* -- kills and power cuts ------------------------------------------------------------------------------------------ */

typedef struct scenario {
    void (*find)(series *s);
    job killed;
    job next;
} scenario;

/* Runs the first job up to that operation. Returns the writes and syncs so far, or 0 if the job ended before. */
static uint64_t begin_with_kill(series *s, const scenario *row, uint64_t operation)
{
    begin(s);
    row->find(s);
    const bool was_killed = run_until(s, row->killed, operation);
    return was_killed ? 1 + counts_of(s).writes + counts_of(s).syncs : 0;
}

/* The first job is killed at each write and sync. For each of those, the power fails at each operation of the next. */
static void kill_and_cut_power(const scenario *row)
{
    series s;
    uint64_t seed = 0;
    for (uint64_t kill = 0, before = UINT64_MAX; before != 0; kill++) {
        const uint64_t changes = begin_with_kill(&s, row, kill);
        cut_power_and_end(&s, seed++);
        bool goes_on = changes != before;
        for (uint64_t cut = 0; goes_on; cut++) {
            (void)begin_with_kill(&s, row, kill);
            goes_on = run_until(&s, row->next, cut);
            cut_power_and_end(&s, seed++);
        }
        before = changes;
    }
}

START_TEST(job_after_a_killed_one_outlasts_a_power_cut)
{
    const job large = {.messages = 1, .size = LARGE};
    const job release = {.size = SMALL, .is_of_release = true};
    const scenario rows[] = {
        {find_nothing, offline, large},        {find_no_folder, offline, offline},
        {find_no_state, offline, offline},     {find_no_last_segment, offline, offline},
        {find_waiting, online, large},         {find_waiting, release, offline},
        {find_torn_end, offline, offline},     {find_torn_end, release, large},
        {find_torn_segment, offline, offline}, {find_torn_segment, release, offline},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        kill_and_cut_power(&rows[i]);
    }
}
END_TEST

/* The body size at which the next message ends its group's first block. */
static size_t size_that_fills_a_block(const series *s)
{
    uint8_t bytes[TF_LOG_BLOCK];
    const tf_spool_message m = message_of(s->count + 1, SMALL);
    const tf_store_op op = {
        .kind = TF_STORE_APPEND,
        .channel = 1,
        .message = {.seq = 2, .expires_ms = m.expires_ms, .client_id = m.client_id, .meta = m.meta, .body = m.body}};
    return SMALL + TF_LOG_BLOCK - TF_LOG_GROUP_HEADER - tf_record_write(bytes, sizeof(bytes), 1, 2, &op);
}

/* Leaves a group of two messages that has lost its header. Its second record begins its second block. */
static job find_remains(series *s)
{
    begin(s);
    run(s, offline);
    const job pair = {.messages = 2, .size = size_that_fills_a_block(s)};
    tear(s, pair, FIRST_SEGMENT, AFTER_ONE_JOB, 0);
    return pair;
}

/* Kills the job at that operation. True: it has written a message whose record has the size of the lost one. */
static bool writes_again(series *s, job pair, uint64_t operation)
{
    char id[16];
    while (s->count % 3 != 1) { /* the size of the meta repeats with every third message */
        s->fates[++s->count] = GONE;
    }
    (void)snprintf(id, sizeof(id), "c-%u", s->count + 1);
    (void)run_until(s, pair, operation);
    const tf_slice bytes = tf_lossy_files_bytes(s->w.lossy, FIRST_SEGMENT);
    return memmem(bytes.data, bytes.len, id, strlen(id)) != NULL;
}

/* Whether a first job is killed at some operation or not, the power fails while the next one writes its group. */
START_TEST(remains_of_a_torn_group_do_not_complete_another)
{
    series s;
    for (uint64_t kill = 0;; kill++) {
        const bool is_too_late = writes_again(&s, find_remains(&s), kill);
        world_end(&s.w);
        if (is_too_late) {
            break;
        }
        for (uint64_t cut = 0, seed = 0; seed < 48;) {
            const job pair = find_remains(&s);
            (void)writes_again(&s, pair, kill);
            const bool has_written = writes_again(&s, pair, cut);
            cut_power_and_end(&s, 48 * kill + seed);
            cut += has_written ? 0 : 1;
            seed += has_written ? 1 : 0;
        }
    }
}
END_TEST

START_TEST(random_jobs_lose_and_repeat_nothing)
{
    for (uint64_t seed = 0; seed < 10; seed++) {
        series s;
        tf_test_random random;
        tf_test_random_init(&random, seed);
        begin(&s);
        run(&s, offline);
        for (unsigned i = 0; i < 300; i++) {
            const job j = {.messages = (unsigned)tf_test_random_below(&random, 4),
                           .size = SMALL + (size_t)tf_test_random_below(&random, seed % 2 == 0 ? LARGE : 10 * SMALL),
                           .is_online = tf_test_random_chance(&random, 1, 2),
                           .is_of_release = tf_test_random_chance(&random, 1, 8)};
            (void)run_until(&s, j, 30 + tf_test_random_below(&random, 70));
            if (tf_test_random_chance(&random, 1, 3)) {
                tf_lossy_files_crash(s.w.lossy, tf_test_random_below(&random, UINT32_MAX));
            }
        }
        cut_power_and_end(&s, seed);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        job_makes_five_syncs_unless_a_segment_is_full, backlog_costs_a_job_neither_syncs_nor_a_segment,
        job_after_a_killed_one_outlasts_a_power_cut,   remains_of_a_torn_group_do_not_complete_another,
        random_jobs_lose_and_repeat_nothing,           NULL,
    };
    return tf_test_run_waiting("node/spool, jobs", tests);
}
