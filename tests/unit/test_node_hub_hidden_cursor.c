/* node/hub/hidden_cursor: the stored fields of each kind. Existing stores have them, so they must never change. */
#include "node/hub/hidden_cursor.h"
#include "tests/support/check_main.h"

#define HASH UINT64_C(0xfedcba9876543210)
#define TIME_MS INT64_C(1700000000123)

static void assert_fields(tf_store_cursor cursor, const char *name, uint64_t epoch, uint64_t next, int64_t moved_ms)
{
    ck_assert(tf_node_id_eq(&cursor.owner, &(tf_node_id){{0}}));
    ck_assert(tf_node_id_eq(&cursor.owner, &tf_hidden_owner));
    ck_assert(tf_slice_eq(cursor.name, tf_slice_str(name)));
    ck_assert_uint_eq(cursor.epoch, epoch);
    ck_assert_uint_eq(cursor.next, next);
    ck_assert_int_eq(cursor.moved_ms, moved_ms);
}

START_TEST(push_generation_keeps_its_stored_fields)
{
    const tf_push_generation value = {.peer_tag = 0xfedcba98, .number = 0x76543210, .start = 7};
    const tf_store_cursor cursor = tf_push_generation_encode(3, tf_slice_str("bridge:up:0123abcd"), value);
    assert_fields(cursor, "bridge:up:0123abcd", HASH, 7, 0);
    ck_assert_uint_eq(cursor.channel, 3);
    const tf_push_generation decoded = tf_push_generation_decode(&cursor);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(mirror_head_keeps_its_stored_fields)
{
    const tf_seen value = {.seq = 7, .timestamp_ms = TIME_MS, .id_hash = HASH};
    const tf_store_cursor cursor = tf_mirror_head_encode(value);
    assert_fields(cursor, "head", HASH, 8, TIME_MS);
    const tf_seen decoded = tf_mirror_head_decode(&cursor);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(merge_tail_keeps_its_stored_fields)
{
    const tf_merge_tail value = {.seq = 7, .time_ms = TIME_MS};
    const tf_store_cursor cursor = tf_merge_tail_encode(3, value);
    assert_fields(cursor, "merged", TIME_MS, 7, 0);
    ck_assert_uint_eq(cursor.channel, 3);
    const tf_merge_tail decoded = tf_merge_tail_decode(&cursor);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(time_note_keeps_its_stored_fields)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_time_note value = {.first = 1090, .below_ms = TIME_MS, .lag_ms = 5000};
    const tf_store_cursor cursor = tf_time_note_encode(value, name);
    assert_fields(cursor, "time:1090", 5000, TIME_MS, 0);
    const tf_time_note decoded = tf_time_note_decode(&cursor);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(other_hidden_cursors_are_no_time_notes)
{
    static const char *const names[] = {"head", "keys", "merged", "named:0000000000000007", "time:", "time:7x"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const tf_store_cursor cursor = {.name = tf_slice_str(names[i]), .next = TIME_MS};
        ck_assert_uint_eq(tf_time_note_decode(&cursor).first, 0);
    }
}
END_TEST

START_TEST(time_note_of_a_replaced_channel_is_ignored)
{
    tf_store_cursor cursor = {.name = tf_slice_str("time:7"), .next = TIME_MS};
    tf_store_cursor_restart(&cursor, &(tf_store_op){.channel = 4, .epoch = HASH});
    ck_assert_uint_eq(tf_time_note_decode(&cursor).first, 0);
}
END_TEST

START_TEST(key_horizon_keeps_its_stored_fields)
{
    const tf_key_horizon value = {.epoch = HASH, .head = 7, .timestamp_ms = TIME_MS};
    const tf_store_cursor cursor = tf_key_horizon_encode(value);
    assert_fields(cursor, "keys", HASH, 8, TIME_MS);
    const tf_key_horizon decoded = tf_key_horizon_decode(&cursor);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(reader_mark_keeps_its_stored_fields)
{
    uint8_t name[TF_CURSOR_NAME_MAX];
    assert_fields(tf_reader_mark_encode((tf_reader_mark){HASH, true}, name), "named:fedcba9876543210", 0, 1, 0);
    assert_fields(tf_reader_mark_encode((tf_reader_mark){7, false}, name), "named:0000000000000007", 0, 0, 0);
}
END_TEST

START_TEST(added_notes_keep_their_stored_fields)
{
    tf_store_cursor note = tf_first_contact_encode(TIME_MS);
    assert_fields(note, "", 0, 1, TIME_MS);
    ck_assert_int_eq(tf_first_contact_decode(&note), TIME_MS);

    const tf_pull_beginning value = {.epoch = HASH, .seq = 7, .head_time_ms = TIME_MS};
    note = tf_pull_beginning_encode(value);
    assert_fields(note, "", HASH, 7, TIME_MS);
    const tf_pull_beginning decoded = tf_pull_beginning_decode(&note);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(unsent_total_keeps_its_stored_fields)
{
    const tf_unsent_total value = {.store_tag = HASH, .messages = 7, .changed_ms = TIME_MS};
    const tf_store_cursor note = tf_unsent_total_encode(value);
    assert_fields(note, "", HASH, 8, TIME_MS);
    const tf_unsent_total decoded = tf_unsent_total_decode(&note);
    ck_assert_mem_eq(&decoded, &value, sizeof(value));
}
END_TEST

START_TEST(replaced_notes_keep_their_stored_fields)
{
    const tf_noted_position position = {.epoch = HASH, .seq = 7};
    tf_store_cursor note = tf_noted_position_encode(position);
    assert_fields(note, "", HASH, 0, 7);
    const tf_noted_position decoded_position = tf_noted_position_decode(&note);
    ck_assert_mem_eq(&decoded_position, &position, sizeof(position));

    const tf_merge_tail tail = {.seq = 7, .time_ms = TIME_MS};
    note = tf_deleted_tail_encode(tail);
    assert_fields(note, "", TIME_MS, 0, 7);
    const tf_merge_tail decoded_tail = tf_deleted_tail_decode(&note);
    ck_assert_mem_eq(&decoded_tail, &tail, sizeof(tail));

    note = tf_last_drop_encode(TIME_MS);
    assert_fields(note, "", 0, 0, TIME_MS);
    ck_assert_int_eq(tf_last_drop_decode(&note), TIME_MS);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        push_generation_keeps_its_stored_fields, mirror_head_keeps_its_stored_fields,
        merge_tail_keeps_its_stored_fields,      time_note_keeps_its_stored_fields,
        other_hidden_cursors_are_no_time_notes,  time_note_of_a_replaced_channel_is_ignored,
        key_horizon_keeps_its_stored_fields,     reader_mark_keeps_its_stored_fields,
        added_notes_keep_their_stored_fields,    unsent_total_keeps_its_stored_fields,
        replaced_notes_keep_their_stored_fields, NULL,
    };
    return tf_test_run("node/hub/hidden_cursor", tests);
}
