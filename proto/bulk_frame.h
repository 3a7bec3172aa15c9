/* The SEGMENT and LINK_ACK of the bulk sequence (PROTOCOL.md W11), for peers that have agreed on the feature "bulk".
 * Pure. Any thread. */
#ifndef TF_PROTO_BULK_FRAME_H
#define TF_PROTO_BULK_FRAME_H

#include "proto/frame.h"

/* True if the next byte starts a bulk frame. */
bool tf_bulk_frame_is_next(const tf_reader *r);

/* Like tf_frame_read and tf_frame_write. Seqs are below 2^62. A segment is never a reply, and an ack has no route counts. */
TF_MUST_CHECK tf_err tf_bulk_frame_read(tf_reader *r, tf_frame *out);
bool tf_bulk_frame_write(tf_writer *w, const tf_frame *frame);

#endif
