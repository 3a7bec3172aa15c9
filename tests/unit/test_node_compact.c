/* node/rpc/compact: messages come back exactly, repeated strings are cheap, and the state is small. */
#include <stdio.h>

#include "tests/support/check_main.h"
#include "tests/support/compact_pair.h"

#define BODY 20u
#define START_MS UINT64_C(1800000000000)

typedef enum kind { SEND, ACK, ACTIVITY, CONFIRM, SENDS, ACTIVITIES, KINDS } kind;

/* An activity, whose fields also make the other kinds of message. */
typedef struct item {
    tf_activity activity;
    char client_id[TF_CLIENT_ID_MAX + 1];
    char id[TF_ACTIVITY_ID_MAX + 1];
    char meta[400];
} item;

static compact_pair pair;
static tf_batch batch;
static uint8_t message[TF_COMPACT_MAX];
static const uint8_t body[400] = {1, 2, 3};

static void make_item(item *it, uint64_t seq, unsigned sender, unsigned topic)
{
    (void)snprintf(it->client_id, sizeof(it->client_id), "%016x-%llu", sender, (unsigned long long)seq);
    (void)snprintf(it->id, sizeof(it->id), "0123456789abcdef-%llu", (unsigned long long)seq);
    (void)snprintf(it->meta, sizeof(it->meta), "{\"topic\":\"car/%u/gps\"}", topic);
    it->activity = (tf_activity){.epoch = UINT64_C(0x0123456789abcdef),
                                 .seq = seq,
                                 .id = tf_slice_str(it->id),
                                 .client_id = tf_slice_str(it->client_id),
                                 .timestamp_ms = START_MS + 1000 * seq,
                                 .body = tf_slice_of(body, BODY),
                                 .meta = tf_slice_str(topic > 0 ? it->meta : "")};
    memcpy(it->activity.sender.bytes, &sender, sizeof(sender));
}

static tf_args_send send_of(const tf_activity *a)
{
    return (tf_args_send){.client_id = a->client_id, .body = a->body, .meta = a->meta, .expires_ms = a->expires_ms};
}

static void write_map(tf_writer *w, kind k, const tf_activity *a, bool unusual)
{
    tf_args_send send = send_of(a);
    send.has_origin = unusual;
    send.origin = a->sender;
    send.hops = unusual ? 2 : 0;
    const tf_result_ack ack = {
        .client_id = a->client_id, .id = a->id, .seq = a->seq, .timestamp_ms = a->timestamp_ms, .duplicate = unusual};
    if (k == SEND) {
        tf_args_send_write(w, &send);
    } else if (k == ACK) {
        tf_result_ack_write(w, &ack);
    } else if (k == ACTIVITY) {
        tf_activity_write(w, a);
    } else if (k == CONFIRM) {
        tf_args_confirm_write(w, &(tf_args_confirm){.epoch = a->epoch, .next = a->seq});
    } else {
        tf_wr_bytes(w, tf_batch_args(&batch));
    }
}

/* `unusual` adds the rarer optional fields. The batch kinds take `batch`. */
static tf_slice make_message(kind k, const tf_activity *a, bool unusual)
{
    static const char *const methods[KINDS] = {"send", NULL, "activity", "confirm", "sends", "activities"};
    static uint8_t map[TF_BATCH_LARGE];
    tf_writer w;
    tf_wr_init(&w, map, sizeof(map));
    write_map(&w, k, a, unusual);
    tf_slice args = tf_slice_of(map, tf_wr_len(&w));
    tf_ref promise = 4 * a->seq + 2;
    tf_wr_init(&w, message, sizeof(message));
    if (k == ACK) {
        tf_message_write_resolve_head(&w, a->seq, 1, 1);
        tf_message_write_told(&w, &(tf_told){.ref = promise, .mode = TF_RESOLUTION_DATA, .data = args});
    } else {
        bool has_result = k == SEND || k == SENDS || (k == CONFIRM && unusual);
        tf_message_write_deliver(&w, a->seq, 1,
                                 &(tf_deliver){5, tf_slice_str(methods[k]), args, NULL, 0, has_result, promise, {0}});
    }
    ck_assert(tf_wr_ok(&w));
    return tf_slice_of(message, tf_wr_len(&w));
}

static void add_to_batch(kind k, const tf_activity *a)
{
    tf_args_send send = send_of(a);
    (void)(k == SENDS ? tf_batch_add_send(&batch, &send) : tf_batch_add_activity(&batch, a));
}

/* The size of the last of 200 messages, in which `topics` alternate. */
static size_t steady_size(kind k, unsigned topics)
{
    item it = {0};
    size_t size = 0;
    size_t items = k >= SENDS ? 10 : 1;
    compact_pair_init(&pair);
    for (uint64_t seq = 99900; seq < 99900 + 200 * items;) {
        tf_batch_init(&batch, TF_BATCH_SMALL);
        for (size_t i = 0; i < items; i++, seq++) {
            make_item(&it, seq, 1, topics == 0 ? 0 : 1 + (unsigned)(seq % topics));
            add_to_batch(k, &it.activity);
        }
        size = compact_pair_pass(&pair, make_message(k, &it.activity, false), NULL);
    }
    ck_assert(topics > 0 || pair.sender_heap.live_bytes <= 400);
    compact_pair_clear(&pair);
    return size;
}

START_TEST(compact_lone_messages_add_a_few_bytes_to_the_body)
{
    ck_assert_uint_eq(steady_size(SEND, 0), BODY + 6);
    ck_assert_uint_eq(steady_size(ACK, 0), 7);
    ck_assert_uint_eq(steady_size(ACTIVITY, 0), BODY + 10);
    ck_assert_uint_eq(steady_size(CONFIRM, 0), 5);
}
END_TEST

START_TEST(compact_alternating_topics_cost_a_few_bytes)
{
    ck_assert_uint_eq(steady_size(SEND, 48), steady_size(SEND, 0) + 1);
    ck_assert_uint_eq(steady_size(ACTIVITY, 48), steady_size(ACTIVITY, 0) + 1);
    ck_assert_uint_le(steady_size(SENDS, 100), steady_size(SENDS, 0) + 40);
    ck_assert_uint_le(steady_size(ACTIVITIES, 100), steady_size(ACTIVITIES, 0) + 40);
}
END_TEST

START_TEST(compact_metas_that_never_repeat_displace_nothing)
{
    item it = {0};
    compact_pair_init(&pair);
    make_item(&it, 1, 1, 1);
    (void)compact_pair_pass(&pair, make_message(SEND, &it.activity, false), NULL);
    for (unsigned seq = 2; seq <= 1000; seq++) {
        make_item(&it, seq, 1, seq);
        (void)compact_pair_pass(&pair, make_message(SEND, &it.activity, false), NULL);
    }
    make_item(&it, 1001, 1, 1);
    ck_assert_uint_eq(compact_pair_pass(&pair, make_message(SEND, &it.activity, false), NULL), BODY + 7);
    ck_assert_uint_le(pair.receiver_heap.live_bytes, 6000);
    compact_pair_clear(&pair);
}
END_TEST

static void draw_item(item *it, tf_test_random *random, uint64_t *seq, unsigned variety)
{
    static const char *const odd_ids[] = {"9", "99", "a", "a-009", "a-010", "b~17~4~00ff", "-"};
    tf_activity *a = &it->activity;
    *seq = tf_test_random_chance(random, 1, 20) ? tf_test_random_below(random, 2000) : *seq + 1;
    make_item(it, *seq, (unsigned)tf_test_random_below(random, variety),
              (unsigned)tf_test_random_below(random, variety));
    a->body.len = tf_test_random_below(random, sizeof(body)) >> tf_test_random_below(random, 8);
    a->expires_ms = tf_test_random_chance(random, 1, 4) ? tf_test_random_u64(random) >> 2 : 0;
    if (tf_test_random_chance(random, 1, 5)) {
        a->client_id = tf_slice_str(odd_ids[tf_test_random_below(random, sizeof(odd_ids) / sizeof(odd_ids[0]))]);
    }
    if (tf_test_random_chance(random, 1, 20)) {
        a->meta = tf_slice_of(body, 250 + tf_test_random_below(random, 8));
    }
}

/* A piece of the batch, as a part would hold it. */
static void pass_excerpt(tf_test_random *random)
{
    tf_batch_values values;
    tf_slice args = tf_batch_args(&batch);
    size_t from = tf_test_random_below(random, args.len);
    size_t len = 1 + tf_test_random_below(random, args.len - from);
    tf_batch_find_values(args, &values);
    memcpy(message + 3, args.data + from, len);
    (void)compact_pair_pass(&pair, tf_slice_of(message, 3 + len), &(tf_excerpt){&values, from, 3});
}

static void pass_any(tf_test_random *random, uint64_t *seq, unsigned variety)
{
    item it = {0};
    kind k = (kind)tf_test_random_below(random, KINDS);
    tf_batch_init(&batch, TF_BATCH_LARGE);
    for (uint64_t i = k >= SENDS ? 2 + tf_test_random_below(random, 20) : 1; i > 0; i--) {
        draw_item(&it, random, seq, variety);
        add_to_batch(k, &it.activity);
    }
    if (k >= SENDS && tf_test_random_chance(random, 1, 2)) {
        pass_excerpt(random);
        return;
    }
    tf_slice bytes = make_message(k, &it.activity, tf_test_random_chance(random, 1, 4));
    if (tf_test_random_chance(random, 1, 4)) { /* an application may use the same methods with other arguments */
        message[tf_test_random_below(random, bytes.len)] = (uint8_t)tf_test_random_u64(random);
    }
    (void)compact_pair_pass(&pair, bytes, NULL);
}

START_TEST(compact_any_sequence_comes_back_even_if_the_sender_lacks_memory)
{
    static const unsigned varieties[] = {2, 30, 150};
    for (uint64_t seed = 0; seed < 12; seed++) {
        tf_test_random random;
        uint64_t seq = 0;
        tf_test_random_init(&random, seed);
        compact_pair_init(&pair);
        for (unsigned i = 0; i < 300; i++) {
            if (seed % 2 == 1 && i % 10 == 0) {
                tf_test_heap_fail_at(&pair.sender_heap, tf_test_random_below(&random, 4), i % 20 == 0);
            }
            pass_any(&random, &seq, varieties[seed % 3]);
        }
        ck_assert_uint_eq(pair.receiver.strings.count, pair.sender.strings.count);
        ck_assert(seed % 6 != 2 || pair.receiver.strings.count == TF_STRING_SLOTS);
        compact_pair_clear(&pair);
    }
}
END_TEST

static tf_err decode(tf_slice bytes)
{
    tf_slice restored;
    compact_pair_init(&pair);
    tf_err err = tf_compact_decode(&pair.receiver, bytes, pair.restored, &restored);
    compact_pair_clear(&pair);
    return err;
}

START_TEST(compact_malformed_message_is_refused)
{
    static const char *const rows[] = {
        "60 00 05 00",                         /* unknown form */
        "01 00",                               /* a patch with options */
        "41 00 05 02 ff 01 07",                /* unknown option */
        "40 00 05 02 ff 01 07 00",             /* a surplus byte */
        "40 00 05 02 ff 02 07",                /* a missing byte */
        "40 00 05 01 ff 01 07",                /* a negative number */
        "40 00 05 02 00",                      /* an empty slot */
        "40 00 05 02 7f",                      /* no such slot */
        "40 00 05 02 81 00 01 07",             /* a slot out of order */
        "40 00 05 02 80 01 01 07",             /* shares more than the slot has */
        "40 00 05 02 80 00 00",                /* an empty string */
        "20 00 04 80 00 01 61 00 00",          /* "a" has no successor */
        "20 00 04 80 00 01 61 81 00 01 62 00", /* an id without a seq */
    };
    ck_assert_int_eq(decode(tf_slice_of(message, tf_test_unhex("40 00 05 02 ff 01 07", message, 16))), TF_OK);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        size_t len = tf_test_unhex(rows[i], message, sizeof(message));
        ck_assert_msg(decode(tf_slice_of(message, len)) == TF_ERR_PEER_SYNTAX, "%s", rows[i]);
    }
}
END_TEST

/* Each further pair of zeroes is an empty run and a reference to the 128 bytes in slot 0. */
START_TEST(compact_expansion_is_bounded)
{
    memset(message, 0, sizeof(message));
    size_t first = tf_test_unhex("00 00 80 00 80", message, sizeof(message)) + 128;
    size_t copies = TF_COMPACT_MAX / 128;
    ck_assert_int_eq(decode(tf_slice_of(message, first + 2 * (copies - 1))), TF_OK);
    ck_assert_int_eq(decode(tf_slice_of(message, first + 2 * copies)), TF_ERR_PEER_LIMIT);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {compact_lone_messages_add_a_few_bytes_to_the_body,
                                  compact_alternating_topics_cost_a_few_bytes,
                                  compact_metas_that_never_repeat_displace_nothing,
                                  compact_any_sequence_comes_back_even_if_the_sender_lacks_memory,
                                  compact_malformed_message_is_refused,
                                  compact_expansion_is_bounded,
                                  NULL};
    return tf_test_run("node/compact", tests);
}
