/* proto/short_frame: any bytes are read without a fault, and what is read comes back from both forms.
 * Input: one byte of decisions, then the frames of a stream or of a packet. */
#include "node/lab/sim/support.h"
#include "proto/short_frame.h"
#include "tests/fuzz/fuzz.h"

#define FRAME_MAX (TF_FRAME_HEADER + TF_FRAME_PAYLOAD_MAX)

static tf_slice long_form(const tf_frame *frame, uint8_t out[FRAME_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, FRAME_MAX);
    TF_ASSERT(tf_frame_write(&w, frame));
    return tf_slice_of(out, tf_wr_len(&w));
}

static void assert_comes_back(const tf_frame *frame, tf_frame_base *out, tf_frame_base *in)
{
    static uint8_t bytes[3][FRAME_MAX];
    tf_writer w;
    tf_reader r;
    tf_frame again;
    tf_slice expected = long_form(frame, bytes[0]);
    tf_rd_init(&r, expected);
    TF_ASSERT(tf_frame_read(&r, &again) == TF_OK);
    tf_wr_init(&w, bytes[1], expected.len);
    TF_ASSERT(tf_short_frame_write(&w, out, frame));
    tf_rd_init(&r, tf_slice_of(bytes[1], tf_wr_len(&w)));
    TF_ASSERT(tf_short_frame_read(&r, in, &again) == TF_OK && tf_rd_left(&r) == 0);
    TF_ASSERT(tf_slice_eq(long_form(&again, bytes[2]), expected));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice input = tf_slice_of(data, size);
    bool stream = tf_fuzz_u8(&input) % 2 == 1;
    uint8_t *exact = tf_test_exact(input);
    tf_frame_base bases[3] = {0};
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(exact, input.len));
    for (;;) {
        tf_frame frame;
        const uint8_t *start = r.at;
        const tf_frame_base before = bases[0];
        if (tf_short_frame_read(&r, stream ? &bases[0] : NULL, &frame) != TF_OK) {
            TF_ASSERT(r.at == start && memcmp(&before, &bases[0], sizeof(before)) == 0);
            break;
        }
        assert_comes_back(&frame, stream ? &bases[1] : NULL, stream ? &bases[2] : NULL);
    }
    free(exact);
    return 0;
}
