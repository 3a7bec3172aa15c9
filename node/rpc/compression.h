/* Compressed messages: link messages that stand for a larger one (PROTOCOL.md "Compression"). Pure.
 *
 * A stream is the output of one source (source.h). Its messages are compressed against its own history and no other.
 * A history changes only when the link takes a message, and the link delivers each message once and in order for as
 * long as the session lasts. So nothing that happens above, such as a cancelled part or a resend, can affect it. */
#ifndef TF_NODE_RPC_COMPRESSION_H
#define TF_NODE_RPC_COMPRESSION_H

#include "node/base/codec.h"

#define TF_HISTORIES 8u /* in each direction, for each of the link's sequences */
#define TF_HISTORY_SIZE 4096u
#define TF_COMPRESSED_HEADER 5u

#define TF_STREAM_NONE 0u                  /* each message is compressed alone, if it is large */
#define TF_STREAM_OPAQUE UINT64_MAX        /* never compressed */
#define TF_STREAM_BULK (UINT64_C(1) << 63) /* set in a stream to pack a message for the bulk sequence */

/* Both directions of one session. */
typedef struct tf_compression tf_compression;

/* The bytes by which messages have shrunk since the session began. */
typedef struct tf_compression_totals {
    uint64_t saved_sent;
    uint64_t saved_received;
} tf_compression_totals;

/* max_message: the largest message that we accept. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_compression_new(tf_compression **out, tf_codec *codec, const tf_mem *mem, size_t max_message);
/* NULL is fine. */
void tf_compression_free(tf_compression *c);
tf_compression_totals tf_compression_get_totals(const tf_compression *c);

/* Notes the stream of a session message, which waits in the session's queue. Numbers must not decrease. */
void tf_compression_assign(tf_compression *c, uint64_t number, uint64_t stream);
/* TF_STREAM_NONE if none was noted, or too many others were. Numbers must not decrease. */
uint64_t tf_compression_stream_of(tf_compression *c, uint64_t number);

/* How many bytes of the stream will probably fit into `size` bytes, judging by its last message. At least `size`. */
size_t tf_compression_capacity(const tf_compression *c, uint64_t stream, size_t size);
/* Returns the compressed form in the codec's room. Empty: the message does not shrink, or not to `max` bytes, and the
 * stream's capacity is back at its least. No history changes, so the result need not be sent. */
tf_slice tf_compression_pack(tf_compression *c, uint64_t stream, tf_slice message, size_t max);
/* The link has taken `packed`, the last result of tf_compression_pack. */
void tf_compression_sent(tf_compression *c, uint64_t stream, tf_slice message, tf_slice packed);

bool tf_is_compressed(tf_slice message);
/* *out is a link message, not yet validated, and is valid until tf_compression_release. TF_ERR_PEER_SYNTAX,
 * TF_ERR_PEER_LIMIT, TF_ERR_PEER_STATE or TF_ERR_NOMEM: the session must end. */
TF_MUST_CHECK tf_err tf_compression_unpack(tf_compression *c, tf_slice in, tf_slice *out);
TF_MUST_CHECK tf_err tf_compression_unpack_bulk(tf_compression *c, tf_slice in, tf_slice *out);
void tf_compression_release(tf_compression *c);

#endif
