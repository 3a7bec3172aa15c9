/* The lookups of a store, repeated until they have an answer. No group may be open. */
#ifndef TF_TESTS_UNIT_STORE_LOOKUP_H
#define TF_TESTS_UNIT_STORE_LOOKUP_H

#include <sched.h>

#include "node/store/store.h"

static inline void lookup_wait(tf_store store)
{
    tf_store_event_type type = TF_STORE_GROUP_DONE;
    while (!store.table->poll(store.ctx, &type)) {
        (void)sched_yield();
    }
    TF_ASSERT(type == TF_STORE_READ_READY);
}

static inline tf_err lookup_key(tf_store store, uint64_t channel, const tf_node_id *origin, tf_slice id,
                                tf_store_key *out)
{
    tf_err err = TF_OK;
    while ((err = store.table->find(store.ctx, channel, origin, id, out)) == TF_ERR_AGAIN) {
        lookup_wait(store);
    }
    return err;
}

static inline uint64_t lookup_time(tf_store store, uint64_t channel, int64_t timestamp_ms)
{
    uint64_t seq = 0;
    while ((seq = store.table->find_time(store.ctx, channel, timestamp_ms)) == TF_STORE_SEQ_LATER) {
        lookup_wait(store);
    }
    return seq;
}

static inline uint64_t lookup_bytes(tf_store store, uint64_t channel, uint64_t bytes)
{
    uint64_t seq = 0;
    while ((seq = store.table->find_bytes(store.ctx, channel, bytes)) == TF_STORE_SEQ_LATER) {
        lookup_wait(store);
    }
    return seq;
}

#endif
