/* A merge between a writer and two keepers that die, lag, and are trimmed, wiped and rolled back. The model numbers all
 * messages in the order in which they were written, so the target is right if its numbers rise. */
#include "node/base/bridge_id.h"
#include "node/bridge/merge.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define SEEDS 500u
#define STEPS 2000u
#define MESSAGES_MAX 1024u
#define SOURCES 3u /* the first is the writer */

enum { TRIMS = 1, FORKS = 2, CLOCK_JUMPS = 4, FORGOTTEN_KEYS = 8 };

typedef struct member {
    tf_merge_source source;
    unsigned log[MESSAGES_MAX];
    unsigned first; /* this and the next four: indices of the log */
    unsigned end;
    unsigned known; /* the end, as far as the reader has heard */
    unsigned read;
    unsigned cursor;
    bool is_online;
    bool is_subscribed;
} member;

typedef struct model {
    tf_test_random random;
    unsigned seed;
    unsigned faults;
    tf_time now;
    uint64_t clock_ms;
    tf_merge merge;
    member members[SOURCES];
    tf_place places[MESSAGES_MAX]; /* by number, from 1 */
    unsigned written;
    unsigned sends[MESSAGES_MAX];
    unsigned send_count;
    bool is_stored[MESSAGES_MAX];
    bool has_key[MESSAGES_MAX];
    unsigned last_stored;
    unsigned stored_count;
    uint64_t lost;
} model;

static unsigned draw(model *m, unsigned bound)
{
    return (unsigned)tf_test_random_below(&m->random, bound);
}

/* -- the reader ---------------------------------------------------------------------------------------------------- */

static void commit(model *m)
{
    for (unsigned i = 0; i < m->send_count; i++) {
        const unsigned number = m->sends[i];
        m->is_stored[number] = m->has_key[number] = true;
        m->last_stored = number;
        m->stored_count++;
        tf_merge_answered(&m->merge, m->merge.sender, m->places[number]);
    }
    m->send_count = 0;
}

static void unsubscribe(model *m, member *from)
{
    if (m->merge.sender == &from->source) {
        const bool may_fail = (m->faults & (TRIMS | FORKS)) == 0; /* otherwise a gap could count twice */
        m->send_count = may_fail ? draw(m, m->send_count + 1) : m->send_count;
        commit(m);
    }
    tf_merge_reset(&m->merge, &from->source);
    from->is_subscribed = false;
}

static void restart_reader(model *m)
{
    for (unsigned i = 0; i < SOURCES; i++) {
        unsubscribe(m, &m->members[i]);
    }
    tf_merge_init(&m->merge);
    tf_merge_set_tail(&m->merge, m->places[m->last_stored]);
    for (unsigned i = 0; i < SOURCES; i++) {
        tf_merge_join(&m->merge, &m->members[i].source, i == 0);
    }
}

static tf_merge_verdict judge(model *m, member *from, unsigned number)
{
    const member *writer = &m->members[0];
    tf_merge_offered(&from->source, m->places[number]);
    if (tf_merge_judge(&m->merge, &from->source) == TF_MERGE_LOOK_UP) {
        from->source.offer.key = m->has_key[number] ? TF_MERGE_KEY_FOUND : TF_MERGE_KEY_ABSENT;
    }
    const tf_merge_verdict verdict = tf_merge_judge(&m->merge, &from->source);
    tf_merge_outlook outlook = {.writer = TF_MERGE_WRITER_AWAY, .patience = TF_MERGE_PATIENCE};
    if (writer->is_online) {
        const bool is_idle = writer->is_subscribed && writer->read >= writer->known;
        outlook.writer = is_idle ? TF_MERGE_WRITER_IDLE : TF_MERGE_WRITER_BUSY;
    }
    tf_time until = TF_NEVER;
    return verdict == TF_MERGE_GAP ? tf_merge_judge_gap(&m->merge, &from->source, &outlook, m->now, &until) : verdict;
}

static void take(model *m, member *from, unsigned number)
{
    const member *writer = &m->members[0];
    const unsigned previous = m->send_count > 0 ? m->sends[m->send_count - 1] : m->last_stored;
    const bool has_one_history = (m->faults & FORKS) == 0;
    for (unsigned i = writer->first; has_one_history && writer->is_online && i < writer->end; i++) {
        if (writer->log[i] > previous && writer->log[i] < number) {
            ck_abort_msg("seed %u skips %u, which the writer has", m->seed, writer->log[i]);
        }
    }
    /* Across histories, these two cannot be told from new messages of a clock that has gone back. */
    const bool looks_new = from->source.has_forked || m->places[number].seq == m->places[previous].seq + 1;
    const bool is_repeat = m->is_stored[number] && (has_one_history || !m->has_key[number]); /* or the store drops it */
    if (is_repeat || (number <= previous && (has_one_history || !looks_new))) {
        ck_abort_msg("seed %u has %u after %u", m->seed, number, previous);
    }
    m->sends[m->send_count++] = number;
    m->lost += tf_merge_took(&m->merge, &from->source, m->now, writer->is_online);
}

static void subscribe(model *m, member *from)
{
    from->is_subscribed = true;
    from->read = from->cursor;
    from->known = from->end;
    if (from->source.is_writer) {
        tf_merge_writer_subscribed(&m->merge, &from->source, m->places[from->end > 0 ? from->log[from->end - 1] : 0]);
    }
}

static void read_next(model *m, member *from)
{
    if (!from->is_online) {
        return;
    }
    if (!from->is_subscribed) {
        subscribe(m, from);
    }
    if (from->read < from->first && from->source.offer.place.seq == 0) {
        tf_merge_omitted(&from->source, from->first - from->read, true);
        from->read = from->first;
    }
    if (from->read == from->end) {
        return;
    }
    from->known = from->known > from->read ? from->known : from->read + 1;
    const tf_merge_verdict verdict = judge(m, from, from->log[from->read]);
    if (verdict == TF_MERGE_TAKE) {
        take(m, from, from->log[from->read++]);
    } else if (verdict == TF_MERGE_ASK_WRITER) {
        unsubscribe(m, &m->members[0]);
    } else if (verdict != TF_MERGE_WAIT) {
        m->lost += tf_merge_skipped(&m->merge, &from->source, m->now, true);
        from->read++;
    }
}

/* -- the sources --------------------------------------------------------------------------------------------------- */

static void write_message(model *m)
{
    member *writer = &m->members[0];
    writer->log[writer->end++] = ++m->written;
    m->clock_ms += draw(m, 3);
    m->places[m->written] = (tf_place){writer->end, m->clock_ms};
}

static void copy_from_writer(const member *writer, member *keeper)
{
    for (unsigned i = writer->first; i < writer->end; i++) {
        if (keeper->end == 0 || writer->log[i] > keeper->log[keeper->end - 1]) {
            keeper->log[keeper->end++] = writer->log[i];
        }
    }
}

static void wipe_or_roll_back(model *m, member *which)
{
    unsubscribe(m, which);
    which->end = draw(m, 2) * draw(m, which->end + 1);
    which->first = which->first < which->end ? which->first : which->end;
    which->cursor = draw(m, (which->cursor < which->end ? which->cursor : which->end) + 1);
    m->clock_ms++;
}

static void cause_fault(model *m, member *which)
{
    const unsigned kind = draw(m, 10);
    if (kind == 0) {
        restart_reader(m);
    } else if (kind == 1 && (!which->source.is_writer || (m->faults & FORKS) != 0)) {
        wipe_or_roll_back(m, which);
    } else if (kind <= 3 && (m->faults & TRIMS) != 0) {
        which->first += draw(m, which->end - which->first + 1);
    } else if (kind == 4 && (m->faults & CLOCK_JUMPS) != 0) {
        m->clock_ms = draw(m, 4) * (uint64_t)TF_CLOCK_SET_MS + draw(m, 1000);
    } else if (kind == 5 && (m->faults & FORGOTTEN_KEYS) != 0) {
        memset(m->has_key, 0, sizeof(m->has_key));
    } else {
        unsubscribe(m, which);
        which->is_online = !which->is_online;
    }
}

static void step(model *m)
{
    member *which = &m->members[draw(m, SOURCES)];
    const unsigned kind = draw(m, 20);
    if (kind == 0) {
        cause_fault(m, which);
    } else if (kind == 1) {
        write_message(m);
    } else if (kind == 2 && !which->source.is_writer) {
        copy_from_writer(&m->members[0], which);
    } else if (kind == 3) {
        m->now += draw(m, 8) * TF_SECOND;
    } else if (kind <= 6) {
        commit(m);
    } else if (kind == 7 && which->is_subscribed && m->merge.sender != &which->source) {
        which->cursor = which->read;
    } else {
        read_next(m, which);
    }
}

static void deliver_new_message(model *m)
{
    write_message(m);
    for (unsigned i = 0; m->last_stored != m->written; i++) {
        if (i == STEPS) {
            ck_abort_msg("seed %u does not deliver its last message", m->seed);
        }
        m->members[i % SOURCES].is_online = true;
        read_next(m, &m->members[i % SOURCES]);
        commit(m);
        m->now += TF_SECOND;
    }
}

static void run_seeds(unsigned faults)
{
    static model m;
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        m = (model){.seed = seed, .faults = faults, .now = TF_SECOND, .clock_ms = TF_CLOCK_SET_MS};
        tf_test_random_init(&m.random, seed);
        restart_reader(&m);
        deliver_new_message(&m);
        for (unsigned i = 0; i < STEPS; i++) {
            step(&m);
        }
        deliver_new_message(&m);
        if ((faults & FORKS) == 0) {
            ck_assert_msg(m.stored_count + m.lost == m.written, "seed %u miscounts its losses", seed);
        }
        for (unsigned i = 0; (faults & TRIMS) == 0 && i < m.members[0].end; i++) {
            ck_assert_msg(m.is_stored[m.members[0].log[i]], "seed %u lacks %u", seed, m.members[0].log[i]);
        }
    }
}

START_TEST(merge_is_complete_and_in_order_whatever_the_clock)
{
    run_seeds(CLOCK_JUMPS);
}
END_TEST

START_TEST(merge_skips_only_what_no_connected_writer_has_and_counts_it)
{
    run_seeds(TRIMS | FORGOTTEN_KEYS);
}
END_TEST

START_TEST(merge_keeps_the_order_across_wipes_and_rollbacks_of_the_writer)
{
    run_seeds(FORKS);
    run_seeds(TRIMS | FORKS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {merge_is_complete_and_in_order_whatever_the_clock,
                                  merge_skips_only_what_no_connected_writer_has_and_counts_it,
                                  merge_keeps_the_order_across_wipes_and_rollbacks_of_the_writer, NULL};
    return tf_test_run("node/merge", tests);
}
