/* Compressed messages: their encoding, and their use between a real hub and a real client on a slow link. */
#include "tests/support/check_main.h"
#include "tests/support/compression_pair.h"
#include "tests/support/protocol_md.h"
#include "tests/unit/client_world.h"

#define PACKET 1300u /* crosses in each step */
#define STEP_MS 40u
#define PARTS_LIMIT (4u * 300000u)
#define LARGE 150000u
#define READING 200u
#define CHANNELS (TF_HISTORIES + 2u)

typedef enum content { TEXT, NOISE, MIXED } content;

static tf_codec *codec;

/* The same arguments give the same bytes. They are valid until the next call. */
static tf_slice make(content kind, uint64_t seed, size_t len)
{
    static char bytes[LARGE + READING];
    tf_test_random random;
    tf_test_random_init(&random, seed);
    for (size_t at = 0; at < len;) {
        uint64_t value = tf_test_random_below(&random, UINT64_MAX);
        if (kind == NOISE || (kind == MIXED && (seed + at / 20000) % 2 == 0)) {
            memcpy(bytes + at, &value, sizeof(value));
            at += sizeof(value);
        } else {
            at +=
                (size_t)snprintf(bytes + at, READING, "{\"vehicle\":\"truck-17\",\"status\":\"driving\",\"speed\":%u}",
                                 (unsigned)(value % 10000));
        }
    }
    return tf_slice_of(bytes, len);
}

static void begin_pair(compression_pair *pair)
{
    ck_assert_int_eq(tf_zstd_codec_new(&codec, tf_test_mem()), TF_OK);
    compression_pair_init(pair, codec);
}

static void end_pair(compression_pair *pair)
{
    compression_pair_clear(pair);
    tf_zstd_codec_free(codec);
}

static void pass_random_messages(uint64_t seed)
{
    static const size_t sizes[] = {1, 63, 64, 200, 1100, TF_HISTORY_SIZE - 1, TF_HISTORY_SIZE + 1, 9000};
    compression_pair pair;
    tf_test_random random;
    tf_test_random_init(&random, seed);
    begin_pair(&pair);
    for (uint64_t i = 0; i < 600; i++) {
        uint64_t stream = i / 200 * 5 + tf_test_random_below(&random, CHANNELS);
        size_t len = i % 100 == 0 ? TF_CODEC_MAX + i / 100 % 2 : sizes[tf_test_random_below(&random, 8)];
        tf_slice message = make(tf_test_random_chance(&random, 1, 5) ? NOISE : TEXT, i, len);
        if (tf_test_random_chance(&random, 1, 10)) {
            tf_test_heap_fail_at(&pair.sender_heap, 0, false);
        }
        if (tf_test_random_chance(&random, 1, 4)) {
            (void)tf_compression_pack(pair.sender, stream, message, tf_test_random_below(&random, len));
        } else {
            (void)compression_pair_pass(&pair, stream, message);
        }
    }
    uint64_t saved = tf_compression_get_totals(pair.sender).saved_sent;
    ck_assert(saved > 300000 && saved == tf_compression_get_totals(pair.receiver).saved_received);
    end_pair(&pair);
}

START_TEST(messages_come_back_despite_unsent_ones_and_failed_allocations)
{
    for (uint64_t seed = 0; seed < 3; seed++) {
        pass_random_messages(seed);
    }
}
END_TEST

/* Each message has a secret that only a history can shrink, and zeros so that it is compressed at all. */
START_TEST(size_does_not_depend_on_other_streams)
{
    uint8_t bytes[2000] = {0};
    tf_slice message = tf_slice_of(bytes, sizeof(bytes));
    compression_pair pair;
    begin_pair(&pair);
    memcpy(bytes, make(NOISE, 1, 1000).data, 1000);
    size_t alone = compression_pair_pass(&pair, TF_STREAM_NONE, message);
    ck_assert_uint_eq(compression_pair_pass(&pair, TF_STREAM_NONE, message), alone);
    for (uint64_t stream = 1; stream < 200; stream++) { /* they take over each other's slots */
        ck_assert_uint_eq(compression_pair_pass(&pair, stream, message), alone);
        ck_assert(compression_pair_pass(&pair, stream, message) < 100 || stream > TF_HISTORIES);
    }
    ck_assert_uint_eq(compression_pair_pass(&pair, TF_STREAM_OPAQUE, message), message.len);
    end_pair(&pair);
}
END_TEST

static size_t (*real_compress)(tf_codec *, tf_slice, tf_slice, uint8_t *, size_t);
static size_t attempts;

static size_t counting_compress(tf_codec *self, tf_slice history, tf_slice in, uint8_t *out, size_t cap)
{
    attempts++;
    return real_compress(self, history, in, out, cap);
}

START_TEST(noise_goes_as_it_is_and_is_rarely_tried)
{
    compression_pair pair;
    begin_pair(&pair);
    real_compress = codec->compress;
    codec->compress = counting_compress;
    for (uint64_t i = 0; i < 640; i++) {
        ck_assert_uint_eq(compression_pair_pass(&pair, 1, make(NOISE, i, 1000)), 1000);
    }
    ck_assert_uint_le(attempts, 60);
    ck_assert_uint_lt(compression_pair_pass(&pair, 2, make(TEXT, 0, 1000)), 300);
    for (uint64_t i = 0; i < 15; i++) {
        (void)compression_pair_pass(&pair, 1, make(TEXT, i, 1000));
    }
    ck_assert_uint_lt(compression_pair_pass(&pair, 1, make(TEXT, 0, 1000)), 300);
    end_pair(&pair);
}
END_TEST

START_TEST(protocol_example_is_restored_and_its_corruptions_are_refused)
{
    static const struct {
        size_t at;
        uint8_t value;
        int surplus;
        tf_err err;
    } rows[] = {
        {0, 0xc1, 0, TF_OK},
        {2, 0x00, 0, TF_OK},
        {2, 0x88, 0, TF_OK},
        {2, 0x89, 0, TF_ERR_PEER_SYNTAX},
        {2, 0x80, 0, TF_ERR_PEER_SYNTAX},
        {2, 0x01, 0, TF_ERR_PEER_STATE},
        {3, 0x10, 0, TF_ERR_PEER_LIMIT},
        {4, 0x00, 0, TF_ERR_PEER_SYNTAX},
        {4, 0x6a, 0, TF_ERR_PEER_SYNTAX},
        {4, 0x6c, 0, TF_ERR_PEER_SYNTAX},
        {5, 0x27, 0, TF_ERR_PEER_SYNTAX},  /* a legacy format */
        {23, 0x0f, 0, TF_ERR_PEER_SYNTAX}, /* a run of 120 kB */
        {0, 0xc1, -1, TF_ERR_PEER_SYNTAX},
        {0, 0xc1, -21, TF_ERR_PEER_SYNTAX},
        {0, 0xc1, 8, TF_ERR_PEER_SYNTAX}, /* an empty skippable frame follows */
    };
    ck_assert_int_eq(tf_zstd_codec_new(&codec, tf_test_mem()), TF_OK);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint8_t bytes[64] = {0};
        size_t len = 0;
        tf_slice out = {NULL, 0};
        tf_compression *c = NULL;
        ck_assert(tf_doc_block("compressed part", bytes, sizeof(bytes), &len));
        ck_assert_int_eq(tf_compression_new(&c, codec, tf_test_mem(), TF_MESSAGE_MIN_LIMIT), TF_OK);
        memcpy(bytes + len, (uint8_t[]){0x50, 0x2a, 0x4d, 0x18}, 4);
        bytes[rows[i].at] = rows[i].value;
        tf_err err = tf_compression_unpack(c, tf_slice_of(bytes, len + (size_t)rows[i].surplus), &out);
        ck_assert_msg(err == rows[i].err, "row %zu: %s", i, tf_err_text(err));
        ck_assert(err != TF_OK || (out.len == 107 && tf_part_is_part(out) && out.data[106] == 'a'));
        tf_compression_free(c);
    }
    tf_zstd_codec_free(codec);
}
END_TEST

/* -- on a connection ----------------------------------------------------------------------------------------------- */

enum { PUBLISHER, SUBSCRIBER };

typedef struct scene {
    client_world cw;
    size_t slow;      /* the client whose link is slow in the direction of the messages */
    content kind;     /* of all bodies */
    uint64_t crossed; /* the slow link */
    size_t answers;   /* acks and refusals */
    size_t activities;
    uint64_t got[CHANNELS]; /* the last seq, by the subscriber's handle */
} scene;

static scene s;

static world_end *slow_end(bool is_sender)
{
    return &s.cw.pairs[s.slow]->end[(s.slow == SUBSCRIBER) == is_sender];
}

static void connect_slowly(void)
{
    cw_connect(&s.cw, s.slow);
    slow_end(false)->blocked = true; /* step() moves this direction */
    slow_end(false)->conn->parts.limit = PARTS_LIMIT;
    slow_end(true)->conn->scheduler.transfers.pool_size = PARTS_LIMIT / TF_TRANSFER_POOLS;
}

static void begin(size_t slow, content kind, bool compress)
{
    memset(&s, 0, sizeof(s));
    s.slow = slow;
    s.kind = kind;
    ck_assert_int_eq(tf_zstd_codec_new(&codec, tf_test_mem()), TF_OK);
    cw_begin(&s.cw, 1, &(tf_hub_config){.max_in_flight = 1024});
    s.cw.w.codec = compress ? codec : NULL;
    (void)cw_client(&s.cw, NULL);
    (void)cw_client(&s.cw, NULL);
    cw_connect(&s.cw, 1 - slow);
    connect_slowly();
}

static void end(void)
{
    ck_assert_uint_eq(s.cw.server->failures + s.cw.nodes[PUBLISHER]->failures + s.cw.nodes[SUBSCRIBER]->failures, 0);
    cw_end(&s.cw);
    tf_zstd_codec_free(codec);
}

/* The meta holds the seed of the body. */
static void take_events(void)
{
    tf_client_event event;
    while (tf_client_next_event(s.cw.clients[PUBLISHER], &event)) {
        s.answers += event.type == TF_CLIENT_ACK || event.type == TF_CLIENT_REFUSED;
    }
    while (tf_client_next_event(s.cw.clients[SUBSCRIBER], &event)) {
        uint16_t seed = 0;
        if (event.type == TF_CLIENT_ACTIVITY) {
            ck_assert(event.seq == ++s.got[event.channel] && event.meta.len == sizeof(seed));
            memcpy(&seed, event.meta.data, sizeof(seed));
            ck_assert(tf_slice_eq(event.body, make(s.kind, seed, event.body.len)));
            s.activities++;
        }
    }
}

static void step(void)
{
    uint8_t bytes[PACKET];
    size_t consumed = 0;
    world *w = &s.cw.w;
    w->now += STEP_MS * TF_MS;
    w->wall_ms += STEP_MS;
    size_t len = tf_link_pull_stream(slow_end(true)->conn->link, w->now, bytes, sizeof(bytes));
    ck_assert(tf_link_recv_stream(slow_end(false)->conn->link, w->now, tf_slice_of(bytes, len), &consumed) == TF_OK);
    s.crossed += len;
    world_tick(w);
    world_settle(w);
    take_events();
}

#define AWAIT(condition)                                                                                               \
    for (size_t steps = 0; !(condition); steps++) {                                                                    \
        ck_assert_uint_lt(steps, 5000);                                                                                \
        step();                                                                                                        \
    }

/* Both clients get the same handle. */
static size_t open_channel(const char *name)
{
    cw_subscribe(&s.cw, SUBSCRIBER, cw_open(&s.cw, SUBSCRIBER, name), TF_FROM_FIRST, 0, true);
    return cw_open(&s.cw, PUBLISHER, name);
}

static void publish(size_t channel, uint16_t seed, size_t len, tf_time drop_at)
{
    tf_send send = {.body = make(s.kind, seed, len), .meta = tf_slice_of(&seed, sizeof(seed)), .drop_at = drop_at};
    ck_assert_int_eq(tf_client_send(s.cw.clients[PUBLISHER], s.cw.w.now, channel, &send), TF_OK);
}

typedef struct outcome {
    uint64_t crossed;
    uint64_t alarm_delay; /* the longest, in bytes that crossed meanwhile */
} outcome;

static outcome run_backlog(size_t slow, content kind, size_t len, bool compress)
{
    outcome result = {0};
    uint16_t count = (uint16_t)(2 * (size_t)LARGE / len);
    begin(slow, kind, compress);
    size_t bulk = open_channel("bulk");
    size_t alarm = open_channel("alarm");
    for (uint16_t i = 0; i < count; i++) {
        publish(bulk, i, len, 0);
    }
    AWAIT(s.crossed > 12000);
    for (uint16_t i = 1; s.got[bulk] < count; i++) {
        uint64_t before = s.crossed;
        publish(alarm, i, 20, 0);
        AWAIT(s.got[alarm] == i);
        result.alarm_delay = s.crossed - before > result.alarm_delay ? s.crossed - before : result.alarm_delay;
    }
    result.crossed = s.crossed;
    end();
    return result;
}

START_TEST(backlog_shrinks_and_delays_an_alarm_no_more)
{
    static const struct {
        content kind;
        size_t len;
        uint64_t percent;
    } rows[] = {{TEXT, READING, 20}, {TEXT, LARGE, 20}, {NOISE, 2000, 100}, {MIXED, LARGE, 80}};
    for (size_t i = 0; i < 2 * sizeof(rows) / sizeof(rows[0]); i++) {
        outcome plain = run_backlog(i % 2, rows[i / 2].kind, rows[i / 2].len, false);
        outcome packed = run_backlog(i % 2, rows[i / 2].kind, rows[i / 2].len, true);
        ck_assert_uint_le(packed.crossed, plain.crossed * rows[i / 2].percent / 100);
        ck_assert_uint_le(packed.alarm_delay, plain.alarm_delay);
    }
}
END_TEST

START_TEST(lone_live_messages_use_their_channels_history)
{
    begin(SUBSCRIBER, TEXT, true);
    size_t channel = open_channel("live");
    for (uint16_t i = 1; i <= 20; i++) {
        s.crossed = 0;
        publish(channel, 7, 1000, 0);
        AWAIT(s.got[channel] == i);
    }
    ck_assert_uint_lt(s.crossed, 100);
    end();
}
END_TEST

static void run_with_faults(uint64_t seed)
{
    static const size_t sizes[] = {10, READING, READING, READING, READING, 1500, 5000, 30000};
    const uint16_t count = 200;
    tf_test_random random;
    char name[] = "a";
    tf_test_random_init(&random, seed);
    begin(seed % 2, MIXED, true);
    for (size_t i = 0; i < CHANNELS; i++, name[0]++) {
        (void)open_channel(name);
    }
    for (uint16_t i = 0; i < count; i++) {
        tf_time drop_at = tf_test_random_chance(&random, 1, 3) ? s.cw.w.now + 10 * (STEP_MS * TF_MS) : 0;
        publish(tf_test_random_below(&random, CHANNELS), i, sizes[tf_test_random_below(&random, 8)], drop_at);
        step();
        if (tf_test_random_chance(&random, 1, 50)) {
            cw_lose(&s.cw, s.slow);
            connect_slowly();
        }
    }
    AWAIT(s.answers == count);
    for (size_t i = 0; i < CHANNELS; i++) {
        name[0] = (char)('a' + i);
        AWAIT(s.got[i] == store_head(s.cw.server, name));
    }
    ck_assert_uint_gt(s.activities, count / 2);
    ck_assert_uint_gt(tf_compression_get_totals(slow_end(true)->conn->compression).saved_sent, 0);
    end();
}

START_TEST(expiry_and_lost_sessions_corrupt_nothing)
{
    for (uint64_t seed = 0; seed < 4; seed++) {
        run_with_faults(seed);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        messages_come_back_despite_unsent_ones_and_failed_allocations,
        size_does_not_depend_on_other_streams,
        noise_goes_as_it_is_and_is_rarely_tried,
        protocol_example_is_restored_and_its_corruptions_are_refused,
        backlog_shrinks_and_delays_an_alarm_no_more,
        lone_live_messages_use_their_channels_history,
        expiry_and_lost_sessions_corrupt_nothing,
        NULL,
    };
    return tf_test_run_waiting("node/rpc compression", tests);
}
