/* The position of a push at its target: how far one sender has come with one source in one target channel. It takes the
 * place of the deduplication keys of those messages, and outlives the channel. Pure. */
#ifndef TF_NODE_STORE_POSITION_H
#define TF_NODE_STORE_POSITION_H

#include "node/base/bridge_id.h"
#include "node/base/name.h"
#include "proto/wire.h"

#define TF_POSITION_NUMBERS 13u                                        /* the fields after the key */
#define TF_POSITION_KEY_MAX (1u + TF_PEER_NAME_MAX + sizeof(uint64_t)) /* this and the next: encoded */
#define TF_POSITION_MAX (TF_POSITION_KEY_MAX + TF_POSITION_NUMBERS * sizeof(uint64_t))

/* An enrolled name, or "=" and a node id, padded with zeros. */
typedef struct tf_sender {
    uint8_t bytes[TF_PEER_NAME_MAX];
} tf_sender;

typedef struct tf_position_key {
    tf_sender sender;
    uint64_t lane; /* a hash of source and target; 0: no key */
} tf_position_key;

typedef struct tf_position {
    tf_position_key key;
    uint64_t generation; /* from 1; it rises when the sender continues with another history. 0: there is no position */
    tf_bridge_mark last; /* the last message that was taken */
    uint64_t next;       /* the messages between `last` and this seq were skipped */
    uint64_t lost;       /* this and the next: all skipped messages */
    uint64_t expired;
    uint64_t left_at;   /* the seq that the previous generation had reached */
    uint64_t conflicts; /* how often a history that was left has come back */
    uint64_t conflict_ms;
    uint64_t moved_ms;
    uint64_t target;  /* a hash of the channel's name */
    uint64_t origin;  /* the first bytes of the key that began this generation */
    uint64_t lost_ms; /* when `lost` last grew */
} tf_position;

/* `name` is NULL unless the key is enrolled. */
tf_sender tf_sender_of(const char *name, const tf_node_id *key);
/* Without its padding. */
tf_slice tf_sender_bytes(const tf_sender *sender);
/* False: the bytes are empty, too long or padded. */
TF_MUST_CHECK bool tf_sender_set(tf_sender *sender, tf_slice bytes);
/* `source` is the hash in the sender's claim. */
tf_position_key tf_position_key_of(const tf_sender *sender, tf_slice target, uint64_t source);
bool tf_position_key_eq(const tf_position_key *a, const tf_position_key *b);

/* A deletion that keeps the target makes the sender start again. Any other only drops an unused position. */
static inline bool tf_position_asks_refill(const tf_position *position)
{
    return position->generation == 0 && position->target != 0;
}

/* Takes a message. The seqs that it passes over count as expired, because a sender announces all other losses. */
void tf_position_advance(tf_position *position, tf_bridge_mark message, int64_t now_ms);
/* Changes whenever the position does. 0: there is no position. positions.sql has the same formula. */
uint64_t tf_position_stamp(const tf_position *position);

/* The fields after the key, in their order. */
void tf_position_get_numbers(const tf_position *position, uint64_t out[TF_POSITION_NUMBERS]);
void tf_position_set_numbers(tf_position *position, const uint64_t numbers[TF_POSITION_NUMBERS]);

/* The stored form (FORMAT.md, L38). */
void tf_position_key_write(tf_writer *w, const tf_position_key *key);
void tf_position_key_read(tf_reader *r, tf_position_key *out);
void tf_position_write(tf_writer *w, const tf_position *position);
void tf_position_read(tf_reader *r, tf_position *out);

#endif
