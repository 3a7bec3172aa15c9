/* The strings that one direction of a session remembers, and the references to them in compact messages (PROTOCOL.md
 * M9). The sender and the receiver each have a table. They stay equal if every reference is read once, in order. Pure. */
#ifndef TF_NODE_RPC_STRING_TABLE_H
#define TF_NODE_RPC_STRING_TABLE_H

#include "proto/wire.h"

#define TF_STRING_SLOTS 127u
#define TF_STRING_MAX 255u
#define TF_STRING_NO_SLOT TF_STRING_SLOTS
#define TF_STRING_OVERHEAD 3u /* of a reference to fewer than 16384 bytes, at most */

typedef enum tf_string_kind {
    TF_STRING_VALUE, /* expected to repeat. Only the whole of it is matched, so sizes do not reveal a part */
    TF_STRING_ID     /* expected to count up */
} tf_string_kind;

/* To be embedded, with `mem` set and the rest zero. */
typedef struct tf_string_table {
    const tf_mem *mem;
    struct tf_string_slot *slots;
    size_t count;
    size_t capacity;
    /* Only the sender uses these. */
    uint32_t uses;
    uint32_t misses;
    uint8_t *seen; /* a Bloom filter of strings that got no slot */
} tf_string_table;

void tf_string_table_clear(tf_string_table *table);

/* Chooses a slot for the string; tf_string_table_write must follow. TF_STRING_NO_SLOT: the string is too long or
 * unlikely to repeat, or memory ran out. Writing it is then optional. */
size_t tf_string_table_place(tf_string_table *table, tf_string_kind kind, tf_slice string);
void tf_string_table_write(tf_string_table *table, tf_writer *w, tf_string_kind kind, size_t slot, tf_slice string);

/* *out is valid until the next read. TF_ERR_PEER_SYNTAX or TF_ERR_NOMEM: the session must end. */
TF_MUST_CHECK tf_err tf_string_table_read(tf_string_table *table, tf_reader *r, tf_string_kind kind, tf_slice *out);

/* The number of decimal digits at the end of the text. */
size_t tf_trailing_digits(tf_slice text);

#endif
