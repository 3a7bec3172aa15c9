/* Compact messages: link messages encoded against the earlier ones of their direction (PROTOCOL.md M8 to M11). Pure.
 *
 * This layer lies between the session and the link, which delivers each message once and in order for as long as the
 * session lasts. Other messages may be mixed in freely, because they neither use nor change the state. */
#ifndef TF_NODE_RPC_COMPACT_H
#define TF_NODE_RPC_COMPACT_H

#include "node/rpc/batch.h"
#include "node/rpc/string_table.h"

#define TF_COMPACT_MAX 16384u /* of the message that a compact one stands for */
#define TF_COMPACT_GROWTH (1u + TF_BATCH_VALUES * (2u + TF_STRING_OVERHEAD)) /* while strings are new, at most */
#define TF_COMPACT_ROOM (TF_COMPACT_MAX + TF_COMPACT_GROWTH)
#define TF_COMPACT_NUMBERS 5u

/* One direction of a session. To be embedded, with strings.mem set and the rest zero. It allocates on first use. */
typedef struct tf_compact {
    tf_string_table strings;
    uint64_t numbers[TF_COMPACT_NUMBERS];
} tf_compact;

/* Where a link message holds bytes of a batch: from its offset `at` on, those from the batch's offset `from` on. */
typedef struct tf_excerpt {
    const tf_batch_values *values;
    size_t from;
    size_t at;
} tf_excerpt;

void tf_compact_clear(tf_compact *compact);

/* Returns the compact form, in `room`, or else the message itself. If the peer is not sent a compact form, no later
 * message may be encoded. `excerpt` describes a part (parts.h), and is NULL for a session message. */
tf_slice tf_compact_encode(tf_compact *compact, tf_slice message, const tf_excerpt *excerpt,
                           uint8_t room[TF_COMPACT_ROOM]);

bool tf_is_compact(tf_slice message);
/* *out is a session message or a part, not yet validated, in `room`. TF_ERR_PEER_SYNTAX, TF_ERR_PEER_LIMIT or
 * TF_ERR_NOMEM: the session must end. */
TF_MUST_CHECK tf_err tf_compact_decode(tf_compact *compact, tf_slice in, uint8_t room[TF_COMPACT_ROOM], tf_slice *out);

#endif
