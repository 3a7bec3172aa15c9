/* node/fleet/presence and presence_node. */
#include "node/fleet/presence_node.h"
#include "node/sys/edge_mem.h"
#include "tests/unit/registry_world.h"

#define RELAYS 3u
#define FLEET 10000u

static tf_presence_note note_of(uint32_t key, tf_presence_state state, int64_t heard_ms, uint64_t backlog)
{
    return (tf_presence_note){
        .key = key_of(key),
        .session = {.state = state, .heard_ms = heard_ms, .uplinks = {{TF_PRESENCE_UPLINK_UP, 30000, false}}},
        .facts = {.heard_ms = heard_ms, .has_report = true, .report.backlog = backlog}};
}

static void apply(tf_rows *rows, uint32_t run, int64_t now_ms, const tf_presence_note *note)
{
    uint8_t bytes[TF_TABLE_REQUEST_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_presence_write_relay(&w, &(tf_presence_relay){.key = key_of(run), .run = run, .seen_ms = now_ms});
    tf_presence_write_note(&w, note);
    TF_ASSERT(tf_presence_rules().apply(rows, tf_slice_of(bytes, tf_wr_len(&w)), 0) == 0);
}

static uint32_t draw(uint32_t *seed, uint32_t bound)
{
    *seed = *seed * 1664525u + 1013904223u;
    return (*seed >> 16) % bound;
}

/* The vehicle moves between relays, which write what they know at any later time. */
static void check_moves(uint32_t seed)
{
    tf_rows *rows = tf_rows_new(tf_edge_mem(), seed, 0);
    tf_presence_note known[RELAYS] = {0};
    tf_presence_peer peer;
    uint64_t newest = 0;
    for (int64_t step = 1; step <= 100; step++) {
        known[draw(&seed, RELAYS)] = note_of(1, (tf_presence_state)draw(&seed, 4), step * 1000, (uint64_t)step);
        const uint32_t writer = draw(&seed, RELAYS);
        const tf_presence_note *note = &known[writer];
        if (!note->facts.has_report) {
            continue;
        }
        apply(rows, writer, step * 1000, note);
        if (note->facts.report.backlog > newest) {
            newest = note->facts.report.backlog;
        }
        tf_presence_find_peer(rows, &note->key, &peer);
        const tf_presence_session *session = tf_presence_session_of(&peer, writer);
        TF_ASSERT((session != NULL ? session->state : TF_PRESENCE_ENDED) == note->session.state);
        TF_ASSERT(peer.facts.report.backlog == newest && peer.session_count <= RELAYS);
    }
    tf_rows_free(rows);
}

START_TEST(latest_contact_decides_in_any_order)
{
    for (uint32_t seed = 1; seed <= 100; seed++) {
        check_moves(seed);
    }
}
END_TEST

START_TEST(report_follows_a_corrected_clock)
{
    tf_rows *rows = tf_rows_new(tf_edge_mem(), 1, 0);
    tf_presence_peer peer;
    const tf_presence_note ahead = note_of(1, TF_PRESENCE_UP, 900000, 1);
    const tf_presence_note corrected = note_of(1, TF_PRESENCE_UP, 1000, 2);
    apply(rows, 1, 900000, &ahead);
    apply(rows, 1, 1000, &corrected);
    tf_presence_find_peer(rows, &ahead.key, &peer);
    ck_assert(peer.facts.report.backlog == 2 && peer.facts.heard_ms == 1000);
    tf_rows_free(rows);
}
END_TEST

START_TEST(largest_notes_from_too_many_relays_fit)
{
    tf_rows *rows = tf_rows_new(tf_edge_mem(), 1, 0);
    tf_presence_peer peer;
    tf_presence_note note = note_of(1, TF_PRESENCE_UP, INT64_MAX / 16, UINT64_MAX);
    note.facts.conflict_ms = note.facts.clock_s = note.facts.heard_ms;
    note.facts.report.stalled = UINT32_MAX;
    memset(note.facts.report.reason, 'x', TF_BRIDGE_REASON_MAX);
    memset(note.session.reason, 'x', sizeof(note.session.reason) - 1);
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        note.session.uplinks[i].rtt_us = UINT32_MAX;
    }
    for (uint32_t run = 0; run <= TF_PRESENCE_RELAYS_MAX; run++) {
        apply(rows, run, note.facts.heard_ms, &note);
    }
    tf_presence_find_peer(rows, &note.key, &peer);
    ck_assert_uint_eq(peer.session_count, TF_PRESENCE_SESSIONS_MAX);
    ck_assert_uint_eq(tf_rows_count(rows, TF_PRESENCE_RELAY), TF_PRESENCE_RELAYS_MAX);
    tf_rows_free(rows);
}
END_TEST

START_TEST(totals_keep_their_maximum_in_any_order)
{
    const tf_slice name = tf_slice_str("a-name-of-the-greatest-length-0123456789");
    tf_rows *rows = tf_rows_new(tf_edge_mem(), 1, 0);
    uint64_t highest = 0;
    for (uint32_t step = 0, seed = 1; step < 200; step++) {
        uint8_t bytes[TF_TABLE_REQUEST_MAX];
        tf_writer w;
        const uint64_t value = (uint64_t)draw(&seed, step + 1) << 40;
        tf_wr_init(&w, bytes, sizeof(bytes));
        tf_presence_write_relay(&w, &(tf_presence_relay){.run = step % RELAYS});
        const size_t before = tf_wr_len(&w);
        tf_presence_write_totals(&w, name, (tf_presence_totals){value, value / 2, UINT64_MAX});
        TF_ASSERT(tf_wr_len(&w) - before <= TF_PRESENCE_TOTALS_ITEM_MAX);
        TF_ASSERT(tf_presence_rules().apply(rows, tf_slice_of(bytes, tf_wr_len(&w)), 0) == 0);
        highest = value > highest ? value : highest;
        const tf_presence_totals found = tf_presence_find_totals(rows, name);
        TF_ASSERT(found.bytes == highest && found.metered_bytes == highest / 2 && found.missed == (uint64_t)1 << 53);
    }
    tf_rows_free(rows);
}
END_TEST

static size_t changes;

static void count_change(void *ctx, const tf_node_id *key)
{
    (void)ctx, (void)key;
    changes++;
}

static uint64_t stored_backlog(const tf_presence_node *presence, tf_node_id key)
{
    tf_presence_peer peer;
    tf_presence_find_peer(tf_presence_node_rows(presence), &key, &peer);
    return peer.facts.report.backlog;
}

/* Every key is noted with a new time and round trip, and the last one with a new backlog. A refusal hurries the write. */
static void note_fleet(tf_presence_node *presence, uint32_t round)
{
    for (uint32_t key = 1; key <= FLEET; key++) {
        tf_presence_note note = note_of(key, TF_PRESENCE_UP, tf_edge_wall_ms(), key == FLEET ? round : 0);
        note.session.uplinks[0].rtt_us += round;
        tf_presence_node_note(presence, &note);
    }
    tf_presence_node_refused(presence, &(tf_presence_refusal){.key = key_of(FLEET + round)});
    UNTIL(stored_backlog(presence, key_of(FLEET)) == round && changes >= FLEET + round - 1)
}

START_TEST(only_changed_rows_are_written)
{
    tf_presence_node *presence = NULL;
    start(HOST, (tf_node_config){.accept_any = true});
    open_registry(HOST);
    OK(tf_presence_node_open(&presence, nodes[HOST]));
    tf_presence_node_listen(presence, count_change, NULL);
    EXPECT(HOST, inviting(1, "", 1, NULL), "ok");
    note_fleet(presence, 1);
    note_fleet(presence, 2);
    ck_assert_uint_eq(changes, FLEET + 1);
    tf_presence_node_close(presence);
    finish_relays();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {latest_contact_decides_in_any_order,    report_follows_a_corrected_clock,
                                  largest_notes_from_too_many_relays_fit, totals_keep_their_maximum_in_any_order,
                                  only_changed_rows_are_written,          NULL};
    return tf_test_run_waiting("fleet/presence", tests);
}
