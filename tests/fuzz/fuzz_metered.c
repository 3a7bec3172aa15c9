/* The file `metered`. The input lacks the checksum, which mutations would almost never get right. */
#include <xxhash.h>

#include "node/relay/meter/usage.h"
#include "proto/wire.h"
#include "tests/fuzz/fuzz.h"

#define RESET_DAY 14u

static void check_round_trip(const tf_meter_usage *usage)
{
    uint8_t first[TF_METER_FILE_MAX];
    uint8_t second[TF_METER_FILE_MAX];
    tf_meter_usage again;
    const tf_slice written = tf_meter_usage_write(usage, first);
    TF_ASSERT(tf_meter_usage_read(&again, written));
    TF_ASSERT(tf_slice_eq(written, tf_meter_usage_write(&again, second)));
}

static void run(tf_slice file)
{
    tf_meter_usage usage = {.current.total = 1};
    if (!tf_meter_usage_read(&usage, file)) {
        TF_ASSERT(usage.current.total == 1 && usage.other_count == 0 && usage.last.count == 0);
        return;
    }
    check_round_trip(&usage);
    const uint64_t before = usage.current.total;
    tf_meter_reading after_boot = usage.last;
    after_boot.boot++;
    (void)tf_meter_usage_count(&usage, &after_boot, RESET_DAY);
    TF_ASSERT(usage.current.total >= before && usage.current.total <= TF_METER_TOTAL_MAX);
    tf_meter_usage_set_date(&usage, (tf_date){2027, 1, 20}, RESET_DAY);
    TF_ASSERT(tf_period_next_reset(usage.current.date, RESET_DAY).month == 2);
    check_round_trip(&usage);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t file[TF_METER_FILE_MAX];
    tf_writer w;
    run(tf_slice_of(data, size));
    tf_wr_init(&w, file, sizeof(file));
    tf_wr_bytes(&w, tf_slice_of(data, size));
    tf_wr_u64(&w, XXH3_64bits(data, size));
    if (tf_wr_ok(&w)) {
        run(tf_slice_of(file, tf_wr_len(&w)));
    }
    return 0;
}
