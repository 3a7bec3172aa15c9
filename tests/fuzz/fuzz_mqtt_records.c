/* node/mqtt: the requests and rows of records, and the checkpoints of retained messages in them. The input is items with
 * a type (1) and a length (2): a request, a row (its key length and key first), or the value of a record. */
#include "node/hub/hub.h"
#include "node/lab/sim/support.h"
#include "node/mqtt/records/records_rows.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/topics/routes.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/mqtt_table.h"

static void wake(void *ctx)
{
    (void)ctx;
}

static void wake_broker(tf_mqtt_broker *broker)
{
    (void)broker;
}

static tf_err compare(void *ctx, tf_slice key, tf_slice value)
{
    tf_slice *expected = ctx;
    if (tf_slice_eq(key, expected[0]) && tf_slice_eq(value, expected[1])) {
        return TF_ERR_CLOSED;
    }
    return TF_OK;
}

static void apply(tf_rows *rows, tf_slice request)
{
    uint8_t *exact = tf_test_exact(request);
    uint64_t bytes = tf_rows_bytes(rows);
    uint32_t outcome = tf_mqtt_request_apply(rows, tf_slice_of(exact, request.len), 0);
    TF_ASSERT(outcome == TF_MQTT_REQUEST_APPLIED ? tf_mqtt_request_apply(rows, request, 0) == TF_MQTT_REQUEST_REPEATED
                                                 : tf_rows_bytes(rows) == bytes);
    free(exact);
}

/* Whatever the rows hold, a record that is put can be read. */
static void put(tf_rows *rows, tf_mqtt_record_kind kind, tf_slice key, tf_slice value)
{
    tf_test_table table;
    tf_mqtt_records *records =
        tf_test_records(&table, (tf_mqtt_records_config){.mem = tf_test_mem(), .wake = wake}, rows);
    TF_ASSERT(tf_mqtt_records_put(records, kind, key, value) == TF_OK);
    (void)tf_mqtt_records_run(records, 0);
    TF_ASSERT(tf_mqtt_records_each(records, kind, compare, (tf_slice[]){key, value}) == TF_ERR_CLOSED ||
              tf_mqtt_rows_last_request(rows, 0) > INT64_MAX / 2);
    tf_mqtt_records_free(records);
}

static void load_retained(tf_rows *rows)
{
    tf_mqtt_broker broker = {.mem = tf_test_mem(), .wake = wake_broker};
    tf_test_table table;
    tf_mqtt_retained *retained = NULL;
    tf_hub_config config = {.mem = tf_test_mem(), .rand = tf_test_rand(1)};
    TF_ASSERT(tf_hub_new(&broker.hub, &config) == TF_OK);
    TF_ASSERT(tf_mqtt_routes_new(&broker.routes, broker.mem, NULL, 0, NULL) == TF_OK);
    tf_mqtt_records *records = tf_test_records(&table, (tf_mqtt_records_config){.mem = broker.mem, .wake = wake}, rows);
    TF_ASSERT(tf_mqtt_retained_new(&retained, &broker, records) == TF_OK);
    (void)tf_mqtt_retained_run(retained);
    /* This hub has no channels, so all messages count as deleted. */
    TF_ASSERT(tf_mqtt_retained_is_loaded(retained) && broker.counters.retained == 0);
    TF_ASSERT(broker.counters.retained_bytes == 0);
    tf_mqtt_retained_free(retained);
    tf_mqtt_records_free(records);
    tf_mqtt_routes_free(broker.routes);
    tf_hub_free(broker.hub);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice in = tf_slice_of(data, size);
    tf_rows *rows = tf_rows_new(tf_test_mem(), 1, 0);
    for (size_t i = 0; i < 64 && in.len > 0; i++) {
        unsigned type = tf_fuzz_u8(&in) % 4;
        size_t len = (size_t)tf_fuzz_u8(&in) << 8;
        tf_slice item = tf_fuzz_bytes(&in, len | tf_fuzz_u8(&in));
        tf_slice key = tf_fuzz_bytes(&item, type == 0 ? 0 : tf_fuzz_u8(&item));
        if (type == 0) {
            apply(rows, item);
        } else if (type > 1) {
            put(rows, type == 2 ? TF_MQTT_RECORD_RETAINED : TF_MQTT_RECORD_CHECKPOINT, key, item);
        } else if (tf_row_is_valid(key, item)) {
            tf_rows_put(rows, key, item);
        }
    }
    load_retained(rows);
    tf_rows_free(rows);
    TF_ASSERT(tf_test_heap_shared()->live_blocks == 0);
    return 0;
}
