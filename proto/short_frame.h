/* The short forms of SEGMENT and LINK_ACK (PROTOCOL.md W10), for peers that have agreed on the feature "compact".
 * These functions also handle every other frame, in its usual form. Pure. Any thread. */
#ifndef TF_PROTO_SHORT_FRAME_H
#define TF_PROTO_SHORT_FRAME_H

#include "proto/frame.h"

/* What the numbers in a short frame are added to. Each direction of a stream has one, which starts at zero. */
typedef struct tf_frame_base {
    uint64_t seq;
    uint64_t floor;
    uint64_t generation;
    uint64_t first;
    uint64_t repeats;
} tf_frame_base;

/* Like tf_frame_read and tf_frame_write. `stream` advances only on success. It is NULL for a frame in a packet, which
 * depends on no other frame. A short frame is written where one can express `frame`. */
TF_MUST_CHECK tf_err tf_short_frame_read(tf_reader *r, tf_frame_base *stream, tf_frame *out);
bool tf_short_frame_write(tf_writer *w, tf_frame_base *stream, const tf_frame *frame);

#endif
