/* A table in memory for MQTT records, which commits each change in the next run. */
#ifndef TF_TESTS_SUPPORT_MQTT_TABLE_H
#define TF_TESTS_SUPPORT_MQTT_TABLE_H

#include <xxhash.h>

#include "node/mqtt/records/records_rows.h"

typedef struct tf_test_table {
    tf_rows *rows;
    tf_mqtt_records *records;
} tf_test_table;

static inline const tf_rows *tf_test_table_rows(void *ctx)
{
    return ((const tf_test_table *)ctx)->rows;
}

static inline tf_err tf_test_table_request(void *ctx, tf_slice bytes, uint64_t ticket)
{
    const tf_test_table *table = ctx;
    uint32_t outcome = tf_mqtt_request_apply(table->rows, bytes, 0);
    if (tf_rows_have_failed(table->rows)) {
        return TF_ERR_NOMEM;
    }
    tf_mqtt_records_answer(table->records, ticket, TF_TABLE_APPLIED, outcome);
    return TF_OK;
}

static inline void tf_test_table_digest(tf_slice key, uint8_t out[TF_MQTT_DIGEST_LEN])
{
    tf_writer writer;
    tf_wr_init(&writer, out, TF_MQTT_DIGEST_LEN);
    for (uint64_t seed = 0; tf_wr_left(&writer) > 0; seed++) {
        tf_wr_u64(&writer, XXH3_64bits_withSeed(key.data, key.len, seed));
    }
}

/* The table and the rows must outlive the records. New records on the same rows imitate a restart. */
static inline tf_mqtt_records *tf_test_records(tf_test_table *table, tf_mqtt_records_config config, tf_rows *rows)
{
    table->rows = rows;
    config.table = (tf_mqtt_records_table){tf_test_table_rows, tf_test_table_request, tf_test_table_digest, table};
    TF_ASSERT(tf_mqtt_records_new(&table->records, &config) == TF_OK);
    return table->records;
}

#endif
