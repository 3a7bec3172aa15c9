/* Writes a batch of as many items as fit, reads it back and traps on any difference (C26, C29). */
#ifndef TF_TESTS_SUPPORT_BATCH_TRIP_H
#define TF_TESTS_SUPPORT_BATCH_TRIP_H

#include "node/rpc/batch.h"

/* Both return the number of items that fitted. */
static inline size_t trip_sends(const tf_sends *in, size_t size)
{
    tf_batch batch;
    tf_sends out;
    tf_batch_init(&batch, size);
    while (batch.count < in->count && tf_batch_add_send(&batch, &in->items[batch.count])) {
        TF_ASSERT(tf_batch_args(&batch).len <= size);
    }
    if (batch.count < 2) {
        return batch.count;
    }
    TF_ASSERT(tf_sends_read(tf_batch_args(&batch), &out) == TF_OK && out.count == batch.count);
    for (size_t i = 0; i < out.count; i++) {
        const tf_args_send *a = &in->items[i];
        const tf_args_send *b = &out.items[i];
        TF_ASSERT(tf_slice_eq(a->client_id, b->client_id) && tf_slice_eq(a->body, b->body));
        TF_ASSERT(tf_slice_eq(a->meta, b->meta) && a->expires_ms == b->expires_ms && a->hops == b->hops);
        TF_ASSERT(a->has_origin == b->has_origin && a->instance == b->instance);
    }
    return out.count;
}

static inline size_t trip_activities(const tf_activities *in, size_t size)
{
    tf_batch batch;
    tf_activities out;
    tf_batch_init(&batch, size);
    while (batch.count < in->count && tf_batch_add_activity(&batch, &in->items[batch.count])) {
        TF_ASSERT(tf_batch_args(&batch).len <= size);
    }
    if (batch.count == 0) {
        return 0;
    }
    tf_slice method = tf_slice_str(batch.count == 1 ? "activity" : "activities");
    TF_ASSERT(tf_activities_read(method, tf_batch_args(&batch), &out) == TF_OK && out.count == batch.count);
    size_t cost = 0;
    for (size_t i = 0; i < out.count; i++) {
        const tf_activity *a = &in->items[i];
        const tf_activity *b = &out.items[i];
        TF_ASSERT(a->epoch == b->epoch && a->seq == b->seq && tf_slice_eq(a->id, b->id));
        TF_ASSERT(tf_node_id_eq(&a->sender, &b->sender) && tf_slice_eq(a->client_id, b->client_id));
        TF_ASSERT(a->timestamp_ms == b->timestamp_ms && a->expires_ms == b->expires_ms);
        TF_ASSERT(tf_slice_eq(a->body, b->body) && tf_slice_eq(a->meta, b->meta));
        cost += out.costs[i];
    }
    TF_ASSERT(cost == out.cost && cost == tf_batch_cost(&batch));
    return out.count;
}

#endif
