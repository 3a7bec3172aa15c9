/* The encoding of batches: several sends, acks or activities in one message (PROTOCOL.md C26 to C29). Pure. */
#ifndef TF_NODE_RPC_BATCH_H
#define TF_NODE_RPC_BATCH_H

#include "node/rpc/calls.h"

#define TF_BATCH_ITEMS 64u
/* With its envelope a small batch fits one segment, so no item waits for a packet that carries only later ones. */
#define TF_BATCH_SMALL ((size_t)TF_SEGMENT_DATA_MAX - 32u)
#define TF_BATCH_LARGE (8u * (size_t)TF_SEGMENT_DATA_MAX - 32u)
#define TF_BATCH_CREDIT 160u /* charged for each follower beside its bytes: about what its encoding saves */

/* A batch that is being written. It must not be moved. */
typedef struct tf_batch {
    tf_writer w;
    size_t count;
    /* Of the last item: */
    uint64_t timestamp_ms;
    tf_node_id sender;
    size_t client_id_len;
    uint8_t client_id[TF_CLIENT_ID_MAX];
    uint8_t bytes[TF_BATCH_LARGE];
} tf_batch;

/* size: at most TF_BATCH_LARGE. Nothing fits a batch of size 0. */
void tf_batch_init(tf_batch *batch, size_t size);
/* These copy an item. False: it does not fit, and nothing changed. Later sends take the origin and hops of the first.
 * Later activities take its epoch and continue its seq and id. A first item must leave about half the room free. */
bool tf_batch_add_send(tf_batch *batch, const tf_args_send *send);
bool tf_batch_add_activity(tf_batch *batch, const tf_activity *activity);
/* The arguments of `sends` or `activities`; with a single item, those of `send` or `activity`. */
tf_slice tf_batch_args(const tf_batch *batch);
/* Restores a batch from a copy of tf_batch_args, only to be sent. False: the copy is of a single item, or empty. */
bool tf_batch_load(tf_batch *batch, tf_slice args);
/* What a batch of activities takes of a subscription's credit. */
size_t tf_batch_cost(const tf_batch *batch);

#define TF_BATCH_VALUES ((size_t)2 * TF_BATCH_ITEMS)

typedef struct tf_batch_value {
    uint16_t at;
    uint16_t len;
} tf_batch_value;

/* The encoded metas and senders of a batch, in order. Later batches tend to repeat them. */
typedef struct tf_batch_values {
    size_t count;
    tf_batch_value items[TF_BATCH_VALUES];
} tf_batch_values;

/* Takes any bytes, and finds nothing unless they start like a batch of ours. */
void tf_batch_find_values(tf_slice args, tf_batch_values *out);

/* Decoded batches. Slices point into the input or into the struct. */
typedef struct tf_sends {
    size_t count;
    tf_args_send items[TF_BATCH_ITEMS];
    uint8_t client_ids[TF_BATCH_ITEMS][TF_CLIENT_ID_MAX];
} tf_sends;

typedef struct tf_activities {
    size_t count;
    size_t cost; /* the sum of `costs` */
    size_t costs[TF_BATCH_ITEMS];
    tf_activity items[TF_BATCH_ITEMS];
    uint8_t client_ids[TF_BATCH_ITEMS][TF_CLIENT_ID_MAX];
    uint8_t ids[TF_BATCH_ITEMS][TF_ACTIVITY_ID_MAX];
} tf_activities;

/* A result of `sends`: acks for `count` sends from `index` on, or the refusal of one. */
typedef struct tf_outcome {
    size_t index;
    size_t count;
    bool is_refusal;
    tf_result_ack ack; /* of the first send */
    tf_result_refusal refusal;
    size_t id_stem; /* the bytes of ack.id before its seq; set by reading */
} tf_outcome;

#define TF_OUTCOME_MAX 1024u /* encoded */

/* TF_ERR_PEER_SYNTAX. tf_activities_read also takes `activity`, as a batch of one. */
TF_MUST_CHECK tf_err tf_sends_read(tf_slice in, tf_sends *out);
TF_MUST_CHECK tf_err tf_activities_read(tf_slice method, tf_slice in, tf_activities *out);
TF_MUST_CHECK tf_err tf_outcome_read(tf_slice in, tf_outcome *out);
void tf_outcome_write(tf_writer *w, const tf_outcome *outcome);
/* The ack of send index + offset, but with the client id of the first. Its id may point to `id`. */
tf_result_ack tf_outcome_ack(const tf_outcome *outcome, size_t offset, uint8_t id[TF_ACTIVITY_ID_MAX]);

#endif
