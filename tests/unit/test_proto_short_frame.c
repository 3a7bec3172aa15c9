/* proto/short_frame: a short frame means the same as the long one, in a packet and on a stream. */
#include "node/lab/sim/support.h"
#include "proto/short_frame.h"
#include "tests/support/check_main.h"

#define FRAME_MAX 1200u

static const uint8_t data[TF_SEGMENT_DATA_MAX] = {1, 2, 3};

/* Mostly a small step up, as in real traffic. */
static uint64_t advance(tf_test_random *random, uint64_t *value, uint64_t limit)
{
    uint64_t jump = tf_test_random_u64(random) >> tf_test_random_below(random, 64);
    *value = (tf_test_random_chance(random, 1, 50) ? jump : *value + tf_test_random_below(random, 3)) % limit;
    return *value;
}

static tf_frame draw_frame(tf_test_random *random, tf_frame_base *last)
{
    const uint64_t var_limit = (uint64_t)1 << 62;
    tf_frame frame = {.type = TF_FRAME_SEGMENT};
    if (tf_test_random_chance(random, 1, 2)) {
        frame.u.segment.seq = advance(random, &last->seq, UINT64_MAX);
        frame.u.segment.flags = (uint8_t)(tf_test_random_u64(random) & (3u | TF_SEGMENT_REPLY));
        frame.u.segment.data = tf_slice_of(data, 1 + tf_test_random_below(random, sizeof(data)));
        return frame;
    }
    frame.type = TF_FRAME_LINK_ACK;
    frame.u.link_ack = (tf_link_ack){.floor = advance(random, &last->floor, UINT64_MAX - 3), .route_count = 1};
    tf_link_ack *ack = &frame.u.link_ack;
    ack->range_count = tf_test_random_chance(random, 1, 10);
    ack->ranges[0] = (tf_range){ack->floor + 1, ack->floor + 2};
    ack->routes[0].route = (uint8_t)tf_test_random_below(random, TF_ROUTE_COUNT);
    ack->routes[0].bytes = tf_test_random_chance(random, 1, 10);
    ack->routes[0].generation = advance(random, &last->generation, var_limit);
    ack->routes[0].first = advance(random, &last->first, var_limit);
    ack->routes[0].repeats = advance(random, &last->repeats, var_limit);
    return frame;
}

static tf_slice long_form(const tf_frame *frame, uint8_t out[FRAME_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, FRAME_MAX);
    ck_assert(tf_frame_write(&w, frame));
    return tf_slice_of(out, tf_wr_len(&w));
}

/* A write without room and a read of a cut frame come first, and must change nothing. True: it was short. */
static bool pass(tf_test_random *random, const tf_frame *frame, tf_frame_base *out, tf_frame_base *in)
{
    uint8_t bytes[3][FRAME_MAX];
    tf_writer w;
    tf_reader r;
    tf_frame got;
    tf_wr_init(&w, bytes[0], 3);
    ck_assert(!tf_short_frame_write(&w, out, frame) && tf_wr_len(&w) == 0);
    tf_wr_init(&w, bytes[0], FRAME_MAX);
    ck_assert(tf_short_frame_write(&w, out, frame) && tf_wr_len(&w) <= tf_frame_size(frame));
    tf_rd_init(&r, tf_slice_of(bytes[0], tf_test_random_below(random, tf_wr_len(&w))));
    ck_assert(tf_short_frame_read(&r, in, &got) == TF_ERR_AGAIN && r.at == bytes[0]);
    tf_rd_init(&r, tf_slice_of(bytes[0], tf_wr_len(&w)));
    ck_assert(tf_short_frame_read(&r, in, &got) == TF_OK && tf_rd_left(&r) == 0);
    ck_assert(tf_slice_eq(long_form(frame, bytes[1]), long_form(&got, bytes[2])));
    return bytes[0][0] >= 0x80;
}

START_TEST(short_frame_of_any_sequence_comes_back)
{
    unsigned short_ones[2] = {0};
    for (uint64_t seed = 0; seed < 40; seed++) {
        tf_test_random random;
        tf_frame_base bases[3] = {0};
        bool stream = seed % 2 == 1;
        tf_test_random_init(&random, seed);
        for (unsigned i = 0; i < 50; i++) {
            tf_frame frame = draw_frame(&random, &bases[2]);
            short_ones[stream] += pass(&random, &frame, stream ? &bases[0] : NULL, stream ? &bases[1] : NULL);
        }
    }
    ck_assert(short_ones[0] > 500 && short_ones[1] > 500);
}
END_TEST

START_TEST(short_frame_that_is_malformed_is_refused)
{
    static const struct {
        const char *hex;
        tf_frame_base base;
    } rows[] = {
        {"85 00 01 aa", {0}},                                 /* unknown type */
        {"c4 00 00 00 00", {0}},                              /* REPLY on an ack */
        {"81 00 00", {0}},                                    /* no data in half a message */
        {"83 00 44 88", {0}},                                 /* 1160 bytes, known before they arrive */
        {"83 01 01 aa", {.seq = UINT64_MAX - 1}},             /* a seq that does not exist */
        {"84 05 00 00 00", {.floor = UINT64_MAX - 1}},        /* overflow */
        {"84 00 00 ff ff ff ff ff ff ff ff 00", {.first = 1}} /* a count of 2^62 */
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint8_t bytes[16];
        tf_reader r;
        tf_frame frame;
        tf_frame_base base = rows[i].base;
        tf_rd_init(&r, tf_slice_of(bytes, tf_test_unhex(rows[i].hex, bytes, sizeof(bytes))));
        ck_assert_msg(tf_short_frame_read(&r, &base, &frame) == TF_ERR_PEER_SYNTAX, "%s", rows[i].hex);
        ck_assert_mem_eq(&base, &rows[i].base, sizeof(base));
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {short_frame_of_any_sequence_comes_back, short_frame_that_is_malformed_is_refused,
                                  NULL};
    return tf_test_run("proto/short_frame", tests);
}
