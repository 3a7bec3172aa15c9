/* node/mqtt/topics/eras: any stored record loads without a leak, and what is then saved loads as unchanged. */
#include "node/lab/sim/support.h"
#include "node/mqtt/topics/eras.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/mqtt_table.h"

static void wake(void *ctx)
{
    (void)ctx;
}

/* As a start with one section does. True: the record already had that section as the current one. */
static bool load_and_save(const tf_hub *hub, tf_mqtt_records *records)
{
    char name[] = "alarm";
    char *names[] = {name};
    const tf_config_topic topic = {.filter = "a/#", .channels = {.items = names, .count = 1}};
    tf_mqtt_eras *eras = tf_mqtt_eras_new(tf_test_mem(), hub, &(tf_mqtt_peers){0});
    (void)tf_mqtt_records_run(records, 0);
    TF_ASSERT(eras != NULL && tf_mqtt_eras_load(eras, records, &topic, 1) == TF_OK);
    bool was_saved = tf_mqtt_eras_are_saved(eras);
    TF_ASSERT(tf_mqtt_eras_past(eras)->count <= TF_MQTT_ERAS_MAX && tf_mqtt_eras_save(eras, records) == TF_OK);
    tf_mqtt_eras_free(eras);
    return was_saved;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_test_table table;
    tf_hub *hub = NULL;
    tf_rows *rows = tf_rows_new(tf_test_mem(), 1, 0);
    tf_mqtt_records *records =
        tf_test_records(&table, (tf_mqtt_records_config){.mem = tf_test_mem(), .wake = wake}, rows);
    TF_ASSERT(tf_hub_new(&hub, &(tf_hub_config){.mem = tf_test_mem(), .rand = tf_test_rand(1)}) == TF_OK);
    (void)tf_mqtt_records_run(records, 0);
    if (tf_mqtt_records_put(records, TF_MQTT_RECORD_ERAS, tf_slice_str("sections"), tf_slice_of(data, size)) == TF_OK) {
        (void)load_and_save(hub, records);
        TF_ASSERT(load_and_save(hub, records));
    }
    tf_hub_free(hub);
    tf_mqtt_records_free(records);
    tf_rows_free(rows);
    TF_ASSERT(tf_test_heap_shared()->live_blocks == 0);
    return 0;
}
