/* Service names of circuits and lookup records: any input that is accepted is the only encoding of its value. */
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
    return 0;
}
