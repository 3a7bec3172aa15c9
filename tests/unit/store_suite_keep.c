/* What is trimmed and forgotten; finding by time and size. */
#include "tests/unit/store_suite_internal.h"
#include "tests/unit/store_lookup.h"

/* -- trim, forget -------------------------------------------------------------------------------------------------- */

START_TEST(store_trimmed_messages_are_gone_and_keep_their_keys)
{
    suite_begin();
    tf_stored stored;
    uint64_t channel = suite_make_channel("room");
    suite_append_range(channel, 1, 20, 10);
    suite_change(TF_STORE_TRIM, channel, 6);
    for (unsigned round = 0; round < 2; round++) {
        tf_store_channel found = suite_find_channel("room");
        ck_assert(found.first == 6 && found.head == 20 && found.timestamp_ms == 200);
        for (uint64_t seq = 1; seq <= 20; seq++) {
            tf_store_presence presence = suite_read_at(channel, seq, &stored);
            ck_assert_int_eq(presence, seq < 6 ? TF_STORE_GONE : TF_STORE_HERE);
            ck_assert_uint_eq(stored.seq, seq < 6 ? 6 : seq);
            ck_assert(suite_has_key(channel, seq));
        }
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(store_trim_never_goes_back)
{
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    suite_append_range(channel, 1, 10, 10);
    suite_change(TF_STORE_TRIM, channel, 8);
    suite_change(TF_STORE_TRIM, channel, 3);
    suite_change(TF_STORE_TRIM, channel, 1);
    for (unsigned round = 0; round < 2; round++) {
        ck_assert_uint_eq(suite_find_channel("room").first, 8);
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(store_channel_of_which_all_was_trimmed_goes_on)
{
    suite_begin();
    tf_stored stored;
    uint64_t channel = suite_make_channel("room");
    suite_change(TF_STORE_TRIM, channel, 1); /* nothing to trim */
    suite_append_range(channel, 1, 10, 10);
    suite_change(TF_STORE_TRIM, channel, 11);
    for (unsigned round = 0; round < 2; round++) {
        tf_store_channel found = suite_find_channel("room");
        ck_assert(found.first == 11 && found.head == 10 && found.timestamp_ms == 100);
        ck_assert(suite_read_at(channel, 10, &stored) == TF_STORE_GONE && stored.seq == 11);
        ck_assert_uint_eq(lookup_time(suite_it, channel, 0), 11);
        ck_assert_uint_eq(lookup_bytes(suite_it, channel, 1), 11);
        suite_again();
    }
    suite_append_range(channel, 11, 12, 10);
    for (unsigned round = 0; round < 2; round++) {
        ck_assert(suite_find_channel("room").first == 11 && suite_find_channel("room").head == 12);
        ck_assert_int_eq(suite_read_at(channel, 11, &stored), TF_STORE_HERE);
        ck_assert(suite_read_at(channel, 3, &stored) == TF_STORE_GONE && stored.seq == 11);
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(store_bytes_are_of_what_is_kept)
{
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    uint64_t all = 0;
    for (uint64_t seq = 1; seq <= 200; seq++) {
        char id[32];
        ck_assert_int_eq(suite_append_one(channel, seq, 10), TF_REFUSAL_NONE);
        all += suite_id_of(seq, id).len + 10;
        ck_assert_uint_eq(suite_find_channel("room").bytes, all);
    }
    uint64_t kept = 0;
    for (uint64_t seq = 101; seq <= 200; seq++) {
        char id[32];
        kept += suite_id_of(seq, id).len + 10;
    }
    suite_change(TF_STORE_TRIM, channel, 101);
    for (unsigned round = 0; round < 2; round++) {
        uint64_t bytes = suite_find_channel("room").bytes;
        ck_assert_uint_ge(bytes, kept);
        ck_assert_uint_le(bytes, kept + suite_impl->block * 16);
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(store_forgotten_key_is_not_found_and_its_message_is_kept)
{
    suite_begin();
    tf_stored stored;
    uint64_t channel = suite_make_channel("room");
    uint64_t other = suite_make_channel("other");
    suite_append_range(channel, 1, 10, 10);
    suite_append_range(other, 1, 10, 10);
    suite_change(TF_STORE_FORGET, channel, 50); /* timestamps are 10, 20 ... */
    for (unsigned round = 0; round < 2; round++) {
        ck_assert_int_eq(suite_find_channel("room").keys_since_ms, 50);
        for (uint64_t seq = 1; seq <= 10; seq++) {
            ck_assert_int_eq(suite_has_key(channel, seq), seq >= 5);
            ck_assert(suite_has_key(other, seq));
            ck_assert_int_eq(suite_read_at(channel, seq, &stored), TF_STORE_HERE);
        }
        suite_again();
    }
    suite_change(TF_STORE_FORGET, channel, 20); /* never back */
    ck_assert_int_eq(suite_find_channel("room").keys_since_ms, 50);
    ck_assert(!suite_has_key(channel, 4));
    suite_end();
}
END_TEST

START_TEST(store_forgotten_key_is_taken_by_a_new_message)
{
    suite_begin();
    tf_store_key key;
    tf_stored stored;
    uint64_t channel = suite_make_channel("room");
    suite_append_range(channel, 1, 3, 10);
    suite_change(TF_STORE_FORGET, channel, 31);
    tf_store_op op = suite_append_op(channel, 4, 1, tf_slice_str("c-2"), tf_slice_str("another"));
    suite_submit_all(&op, 1);
    for (unsigned round = 0; round < 2; round++) {
        ck_assert_int_eq(suite_find_key(channel, 1, tf_slice_str("c-2"), &key), TF_OK);
        ck_assert(key.seq == 4 && key.digest == tf_store_digest(tf_slice_str("another")));
        ck_assert(suite_read_at(channel, 2, &stored) == TF_STORE_HERE && tf_slice_eq(stored.client_id, tf_slice_str("c-2")));
        ck_assert(!suite_has_key(channel, 1) && !suite_has_key(channel, 3));
        suite_again();
    }
    suite_change(TF_STORE_TRIM, channel, 4); /* the old message goes, the key is the new one's */
    for (unsigned round = 0; round < 2; round++) {
        ck_assert(suite_find_key(channel, 1, tf_slice_str("c-2"), &key) == TF_OK && key.seq == 4);
        suite_again();
    }
    suite_end();
}
END_TEST

/* -- finding ------------------------------------------------------------------------------------------------------- */

START_TEST(store_time_finds_the_first_kept_message_not_older)
{
    static const struct {
        int64_t time;
        uint64_t seq;
    } rows[] = {{INT64_MIN, 3}, {0, 3}, {30, 3}, {31, 4}, {40, 4}, {50, 5}, {51, 6}, {INT64_MAX, 6}};
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    ck_assert_uint_eq(lookup_time(suite_it, channel, 5), 1);
    suite_append_range(channel, 1, 5, 1);
    ck_assert_uint_eq(lookup_time(suite_it, channel, 5), 1);
    suite_change(TF_STORE_TRIM, channel, 3);
    for (unsigned round = 0; round < 2; round++) {
        for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
            ck_assert_uint_eq(lookup_time(suite_it, channel, rows[i].time), rows[i].seq);
        }
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(store_messages_of_one_time_are_found_from_the_first)
{
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    for (uint64_t seq = 1; seq <= 9; seq++) {
        char id[32];
        tf_store_op op = suite_append_op(channel, seq, 1, suite_id_of(seq, id), tf_slice_str("x"));
        op.message.timestamp_ms = (int64_t)((seq + 2) / 3); /* 1 1 1 2 2 2 3 3 3 */
        suite_submit_all(&op, 1);
    }
    for (int64_t time = 0; time <= 4; time++) {
        uint64_t expected = time <= 1 ? 1 : (uint64_t)(time - 1) * 3 + 1;
        ck_assert_uint_eq(lookup_time(suite_it, channel, time), expected);
    }
    suite_end();
}
END_TEST

START_TEST(store_bytes_find_the_newest_messages_that_fit)
{
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    for (uint64_t seq = 1; seq <= 300; seq++) { /* each of 10 bytes */
        char id[32];
        (void)snprintf(id, sizeof(id), "%08llu", (unsigned long long)seq);
        tf_store_op op = suite_append_op(channel, seq, 1, tf_slice_of(id, 8), tf_slice_str("xy"));
        suite_submit_all(&op, 1);
    }
    suite_change(TF_STORE_TRIM, channel, 51);
    for (unsigned round = 0; round < 2; round++) {
        for (uint64_t bytes = 0; bytes <= 3100; bytes += 5) {
            uint64_t exact = bytes / 10 >= 250 ? 51 : 301 - bytes / 10;
            uint64_t found = lookup_bytes(suite_it, channel, bytes);
            ck_assert_msg(found <= exact && found + suite_impl->block >= exact && found >= 51, "%llu bytes: %llu",
                          (unsigned long long)bytes, (unsigned long long)found);
        }
        suite_again();
    }
    suite_end();
}
END_TEST

START_TEST(o9_deleted_channel_leaves_nothing)
{
    tf_store_channel found;
    uint64_t before = 0;
    suite_begin();
    uint64_t other = suite_make_channel("other");
    suite_append_range(other, 1, 3, 10);
    for (unsigned round = 0; round < 4; round++) {
        uint64_t channel = suite_make_channel("room");
        ck_assert(channel > before && !suite_has_key(channel, 1) && suite_cursor_at(channel, 1, "c") == 0);
        tf_store_op cursor = suite_cursor_op(channel, 1, "c", 2);
        suite_append_range(channel, 1, 10, 10);
        suite_submit_all(&cursor, 1);
        if (round & 1) {
            suite_again();
        }
        suite_change(TF_STORE_DELETE, channel, 0);
        if (round & 2) {
            suite_again();
        }
        ck_assert(suite_it.table->channel_find(suite_it.ctx, tf_slice_str("room"), &found) == TF_ERR_CLOSED);
        before = channel;
    }
    tf_store_stats stats;
    suite_it.table->get_stats(suite_it.ctx, &stats);
    ck_assert(stats.channels == 1 && stats.messages == 3 && suite_has_key(other, 3));
    suite_end();
}
END_TEST

START_TEST(store_keeps_the_last_timeline)
{
    static const char *const timelines[] = {"first", "the second", ""};
    suite_begin();
    uint64_t channel = suite_make_channel("room");
    for (uint64_t i = 0; i < 3; i++) {
        char id[32];
        tf_store_op op = suite_append_op(channel, i + 1, 1, suite_id_of(i + 1, id), tf_slice_str("body"));
        op.timeline = tf_slice_str(timelines[i]);
        suite_submit_all(&op, 1);
    }
    for (unsigned round = 0; round < 2; round++) {
        ck_assert(tf_slice_eq(suite_find_channel("room").timeline, tf_slice_str("the second")));
        suite_again();
    }
    suite_end();
}
END_TEST

static void skip_range(uint64_t channel, uint64_t first, uint64_t last, tf_skip reason)
{
    tf_store_op op = {.kind = TF_STORE_APPEND, .channel = channel, .seq = first, .message.seq = last, .skip = reason};
    suite_submit_all(&op, 1);
}

START_TEST(n8_gaps_of_any_length_keep_their_neighbours)
{
    const uint64_t far = (uint64_t)1 << 40;
    tf_store_op op = {.kind = TF_STORE_CREATE, .name = tf_slice_str("copy"), .is_mirror = true};
    tf_stored stored;
    tf_store_stats stats;
    suite_begin();
    suite_submit_all(&op, 1);
    skip_range(op.channel, 1, 9, TF_SKIP_TRIMMED);
    suite_append_range(op.channel, 10, 12, 8);
    skip_range(op.channel, 13, far - 1, TF_SKIP_TRIMMED);
    suite_append_range(op.channel, far, far + 1, 8);
    skip_range(op.channel, far + 2, far + 2, TF_SKIP_TOO_LARGE);
    for (unsigned round = 0; round < 4; round++) {
        tf_store_channel state = suite_find_channel("copy");
        ck_assert(tf_store_is_mirror(&state) && state.first == (round < 2 ? 10 : 500) && state.head == far + 2);
        ck_assert(state.gaps.count == 2 && state.gaps.at[1].reason == TF_SKIP_TOO_LARGE);
        ck_assert(suite_read_at(op.channel, 12, &stored) == (round < 2 ? TF_STORE_HERE : TF_STORE_GONE));
        ck_assert(suite_read_at(op.channel, 1000, &stored) == TF_STORE_GONE && stored.seq == far);
        ck_assert(suite_read_at(op.channel, far, &stored) == TF_STORE_HERE && stored.timestamp_ms == (int64_t)far * 10);
        ck_assert(!suite_has_key(op.channel, far));
        ck_assert(!suite_it.table->damage_next(suite_it.ctx, &(size_t){0}, &(tf_store_damage){0}));
        uint64_t by_time = lookup_time(suite_it, op.channel, 121);
        ck_assert(by_time > 12 && by_time <= far && lookup_bytes(suite_it, op.channel, 1000) <= far);
        suite_it.table->get_stats(suite_it.ctx, &stats);
        ck_assert_uint_eq(stats.messages, round < 2 ? 5 : 2);
        if (round == 1) {
            suite_change(TF_STORE_TRIM, op.channel, 500);
        } else {
            suite_again();
        }
    }
    suite_end();
}
END_TEST

START_TEST(n9_replaced_channel_becomes_an_archive)
{
    tf_store_op op = {.kind = TF_STORE_CREATE, .name = tf_slice_str("room"), .archive = tf_slice_str("old"), .epoch = 5};
    tf_store_cursor moved;
    suite_begin();
    op.replaces = suite_make_channel("room");
    suite_append_range(op.replaces, 1, 3, 8);
    tf_store_op cursor = suite_cursor_op(op.replaces, 1, "reader", 3);
    suite_submit_all(&cursor, 1);
    suite_submit_all(&op, 1);
    for (unsigned round = 0; round < 2; round++) {
        tf_store_channel old = suite_find_channel("old");
        tf_store_channel fresh = suite_find_channel("room");
        ck_assert(old.number == op.replaces && old.closed && old.head == 3 && suite_count_cursors(old.number) == 1);
        ck_assert(suite_it.table->cursor_next(suite_it.ctx, old.number, &(size_t){0}, &moved) && moved.next == 3);
        ck_assert(fresh.number == op.channel && !fresh.closed && fresh.head == 0 && fresh.epoch == 5);
        ck_assert(suite_it.table->cursor_next(suite_it.ctx, fresh.number, &(size_t){0}, &moved));
        ck_assert(moved.next == 1 && moved.epoch != 5);
        suite_again();
    }
    suite_end();
}
END_TEST

static tf_position position_at(const tf_position_key *key)
{
    return tf_positions_get(suite_it.table->positions(suite_it.ctx), key);
}

START_TEST(store_position_moves_with_its_messages_and_outlives_the_channel)
{
    suite_begin();
    const uint64_t channel = suite_make_channel("c");
    const tf_position first = {.key = {tf_sender_of("car1", NULL), 7}, .generation = 1, .next = 3, .lost = 2};
    suite_submit_all(&(tf_store_op){.kind = TF_STORE_POSITION, .position = first}, 1);
    const char *const ids[] = {"b~1~4~00000000000000a4", "c-2", "b~1~7~f0000000000000a7"};
    tf_store_op ops[3];
    for (size_t i = 0; i < 3; i++) {
        ops[i] = suite_append_op(channel, i + 1, 1, tf_slice_str(ids[i]), tf_slice_str("x"));
    }
    ops[0].position.key = ops[2].position.key = first.key;
    ops[0].expected = ops[2].expected = tf_position_stamp(&first);
    suite_submit_all(ops, 3);
    if (suite_is_shared()) {
        suite_submit(ops, 1);
        ck_assert_int_eq(ops[0].outcome, TF_REFUSAL_CLIENT_ID_CONFLICT);
    }
    suite_again();
    ck_assert(suite_find_channel("c").head == 3 && suite_has_key(channel, 2));
    ck_assert_int_eq(suite_find_key(channel, 1, tf_slice_str(ids[2]), &(tf_store_key){0}), TF_ERR_CLOSED);
    suite_change(TF_STORE_DELETE, channel, 0);
    suite_again();
    const tf_position moved = position_at(&first.key);
    ck_assert(moved.last.seq == 7 && moved.last.hash == 0xf0000000000000a7u && moved.next == 8);
    const tf_push_totals totals = tf_positions_totals(suite_it.table->positions(suite_it.ctx), &first.key.sender);
    ck_assert(totals.positions == 1 && totals.lost == 2 && totals.expired == 3);
    tf_store_op drop = {.kind = TF_STORE_POSITION, .position.key = first.key, .expected = tf_position_stamp(&moved)};
    suite_submit_all(&drop, 1);
    suite_again();
    ck_assert_uint_eq(position_at(&first.key).generation, 0);
    suite_end();
}
END_TEST

const TTest *const *suite_tests_keep(void)
{
    static const TTest *tests[15];
    const TTest *const filled[] = {
        store_trimmed_messages_are_gone_and_keep_their_keys,
        store_trim_never_goes_back,
        o9_deleted_channel_leaves_nothing,
        store_channel_of_which_all_was_trimmed_goes_on,
        store_bytes_are_of_what_is_kept,
        store_forgotten_key_is_not_found_and_its_message_is_kept,
        store_forgotten_key_is_taken_by_a_new_message,
        store_time_finds_the_first_kept_message_not_older,
        store_messages_of_one_time_are_found_from_the_first,
        store_bytes_find_the_newest_messages_that_fit,
        store_position_moves_with_its_messages_and_outlives_the_channel,
        /* The last three do not apply to a shared store. */
        store_keeps_the_last_timeline,
        n8_gaps_of_any_length_keep_their_neighbours,
        n9_replaced_channel_becomes_an_archive,
    };
    for (size_t i = 0; i < sizeof(filled) / sizeof(filled[0]) - (suite_is_shared() ? 3 : 0); i++) {
        tests[i] = filled[i];
    }
    return tests;
}
