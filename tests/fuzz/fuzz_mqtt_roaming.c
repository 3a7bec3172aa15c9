/* node/mqtt: the records that a relay reads from the others of a shared store: claims, copies of queued messages, and the
 * owners of sessions, wills and receipts. The input is records: kind (1), key length (1), value length (1), key, value. */
#include "node/lab/sim/support.h"
#include "node/mqtt/backlog_shelf.h"
#include "node/mqtt/directory.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/mqtt_table.h"

#define FEED_ID 1u

static void wake(void *ctx)
{
    (void)ctx;
}

static void wake_broker(tf_mqtt_broker *broker)
{
    (void)broker;
}

static void follow(void *directory, tf_mqtt_record_ref ref, bool exists)
{
    tf_mqtt_name name;
    TF_ASSERT(tf_mqtt_directory_update(directory, ref, exists, &name) != TF_ERR_NOMEM);
}

static void ignore_relay(void *ctx, uint64_t relay, uint64_t number)
{
    (void)ctx, (void)relay, (void)number;
}

static tf_err compare_claim(void *ctx, tf_slice key, tf_slice value)
{
    (void)key;
    const tf_mqtt_claim *put = ctx;
    const tf_mqtt_claim got = tf_mqtt_claim_read(value);
    TF_ASSERT(got.state == put->state && got.rank == put->rank && got.held == put->held &&
              got.takeovers == put->takeovers && got.mark_count == put->mark_count &&
              memcmp(got.marks, put->marks, sizeof(got.marks)) == 0);
    return TF_ERR_CLOSED;
}

/* A claim that is accepted can be outranked, and reads the same after it was written. */
static void check_claim(tf_mqtt_records *records, tf_slice value)
{
    const tf_mqtt_name name = {{0}};
    uint8_t *exact = tf_test_exact(value);
    tf_mqtt_claim claim = tf_mqtt_claim_read(tf_slice_of(exact, value.len));
    free(exact);
    if (claim.state == TF_MQTT_CLAIM_NONE) {
        return;
    }
    TF_ASSERT(claim.held <= claim.rank && tf_mqtt_claim_next_rank(claim.rank, true) > claim.rank);
    tf_mqtt_claim_cover(&claim, 1);
    TF_ASSERT(tf_mqtt_claim_covers(&claim, 1) && tf_mqtt_claim_put(records, &name, &claim) == TF_OK);
    (void)tf_mqtt_records_run(records, 0);
    TF_ASSERT(tf_mqtt_records_find(records, 0, TF_MQTT_RECORD_CLAIM, tf_mqtt_name_bytes(&name), compare_claim,
                                   &claim) == TF_ERR_CLOSED);
}

static void adopt_copies(tf_mqtt_broker *broker)
{
    tf_mqtt_feed feed = {.id = FEED_ID, .name = "mqtt", .name_len = 4};
    tf_mqtt_shelves shelves;
    tf_mqtt_shelf shelf;
    uint64_t bytes = 0;
    size_t position = 0;
    tf_mqtt_shelves_init(&shelves, broker);
    tf_mqtt_shelf_init(&shelf, &shelves, &feed);
    TF_ASSERT(tf_mqtt_shelf_adopt(&shelf, 0) == TF_OK);
    for (const tf_mqtt_shelved *copy; (copy = tf_mqtt_shelf_next(&shelf, &position)) != NULL;) {
        const tf_stored *stored = &copy->stored;
        TF_ASSERT(stored->seq > 0 && stored->seq <= INT64_MAX && stored->timestamp_ms >= 0 && stored->expires_ms >= 0);
        TF_ASSERT(stored->client_id.len <= TF_CLIENT_ID_MAX && tf_mqtt_shelf_find(&shelf, stored->seq) == copy);
        bytes += tf_mqtt_shelved_size(stored);
    }
    TF_ASSERT(broker->counters.queued_bytes == bytes);
    tf_mqtt_shelf_clear(&shelf);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice in = tf_slice_of(data, size);
    tf_rows *rows = tf_rows_new(tf_test_mem(), 1, 0);
    tf_test_table table;
    tf_mqtt_directory directory;
    tf_mqtt_broker broker = {.mem = tf_test_mem(), .wake = wake_broker};
    broker.records = tf_test_records(&table, (tf_mqtt_records_config){.mem = broker.mem, .wake = wake}, rows);
    for (size_t i = 0; i < 32 && in.len > 0; i++) {
        const tf_mqtt_record_kind kind = (tf_mqtt_record_kind)(tf_fuzz_u8(&in) % TF_MQTT_RECORD_KINDS);
        const size_t key_len = tf_fuzz_u8(&in);
        const size_t value_len = tf_fuzz_u8(&in);
        const tf_slice key = tf_fuzz_bytes(&in, key_len);
        const tf_slice value = tf_fuzz_bytes(&in, value_len);
        TF_ASSERT(tf_mqtt_records_put(broker.records, kind, key, value) == TF_OK);
        (void)tf_mqtt_records_run(broker.records, 0);
        if (kind == TF_MQTT_RECORD_CLAIM) {
            check_claim(broker.records, value);
        }
    }
    tf_mqtt_directory_init(&directory, &broker);
    tf_mqtt_records_watch(broker.records, (tf_mqtt_records_watcher){follow, ignore_relay, &directory});
    tf_mqtt_records_report_all(broker.records);
    tf_mqtt_directory_clear(&directory);
    adopt_copies(&broker);
    tf_mqtt_records_free(broker.records);
    tf_rows_free(rows);
    TF_ASSERT(tf_test_heap_shared()->live_blocks == 0);
    return 0;
}
