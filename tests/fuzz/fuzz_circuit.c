/* Service names of circuits, and records of lookups and callers: each value has exactly one encoding. */
#include "node/base/name.h"
#include "node/mesh/circuit_wire.h"
#include "node/mesh/circuits.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice input = tf_slice_of(data, size);
    uint8_t again[TF_CHANNEL_NAME_MAX];
    tf_circuit_name name;
    tf_lookup_record record;
    if (tf_circuit_name_read(input, &name)) {
        TF_ASSERT(tf_circuits_is_service(input) && tf_channel_name_is_valid(input));
        TF_ASSERT(tf_slice_eq(tf_circuit_name_write(&name, again), input));
    }
    if (tf_lookup_record_read(input, &record)) {
        TF_ASSERT(record.hops <= TF_LOOKUP_HOPS && (record.hops > 0) == (record.result == TF_LOOKUP_PENDING));
        TF_ASSERT(tf_slice_eq(tf_lookup_record_write(&record, again), input));
    }
    tf_caller_record caller;
    uint8_t encoded[TF_CALLER_RECORD_MAX];
    size_t len = 0;
    tf_err err = tf_caller_record_read(input, &caller, &len);
    TF_ASSERT(err != TF_ERR_AGAIN || size < TF_CALLER_RECORD_MAX);
    if (err == TF_OK) {
        TF_ASSERT(tf_slice_eq(tf_caller_record_write(&caller, encoded), tf_slice_of(data, len)));
        TF_ASSERT(tf_caller_record_read(tf_slice_of(data, len - 1), &caller, &len) == TF_ERR_AGAIN);
    }
    return 0;
}
