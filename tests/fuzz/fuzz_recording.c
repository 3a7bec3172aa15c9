/* A recording is either refused with a line and a printable cause, or each round of its replay offers 1500 bytes for each
 * line. Input: the file. */
#include <stdlib.h>

#include "node/lab/sim/recording.h"
#include "tests/fuzz/fuzz.h"

static void check_round(const tf_recording *recording, uint64_t round)
{
    uint64_t period = recording->times[recording->count - 1];
    uint64_t bytes = 0;
    for (uint64_t ms = round * period + 1; ms <= (round + 1) * period;) {
        tf_slot slot = tf_recording_next(recording, ms);
        TF_ASSERT(slot.ms >= ms && slot.bytes > 0);
        bytes += slot.bytes;
        ms = slot.ms + 1;
    }
    TF_ASSERT(bytes == recording->count * TF_RECORDING_BYTES_PER_LINE);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_recording recording = {.times = malloc(tf_recording_room(size) * sizeof(*recording.times))};
    tf_recording_error error;
    TF_ASSERT(recording.times != NULL);
    if (tf_recording_parse(&recording, tf_slice_of(data, size), &error)) {
        check_round(&recording, 0);
        check_round(&recording, size);
    } else {
        TF_ASSERT(error.line >= 1 && error.line <= size + 1 && error.text[0] != '\0');
        for (const char *at = error.text; *at != '\0'; at++) {
            TF_ASSERT(*at >= ' ' && *at <= '~');
        }
    }
    free(recording.times);
    return 0;
}
