/* The bytes that were written to a stream and that the peer has not counted yet, with the times of the writes. The peer
 * counts segments and fragments, which are called frames here. A zeroed struct is empty. Pure. */
#ifndef TF_PATHS_LINK_MARKS_H
#define TF_PATHS_LINK_MARKS_H

#include "paths/link_flight.h"

#define TF_LINK_MARKS 16u

/* Consecutive writes. */
typedef struct tf_link_mark {
    uint32_t frames;
    uint32_t bytes;
    uint32_t flight;  /* after the last write; 0: its ack may be deferred, so it gives no sample */
    uint32_t sent_at; /* of the last write, modulo 2^32 */
} tf_link_mark;

typedef struct tf_link_marks {
    tf_link_mark marks[TF_LINK_MARKS];
    uint32_t first;
    uint32_t count;
    size_t bytes;
    size_t unsampled; /* confirmed since the last sample */
} tf_link_marks;

void tf_link_marks_add(tf_link_marks *marks, tf_time now, size_t frames, size_t bytes, bool deferred);
/* The peer has counted more frames. True: *sample has the newest complete mark, and all bytes since the last sample. */
bool tf_link_marks_confirm(tf_link_marks *marks, tf_time now, uint64_t frames, tf_flight_sample *sample);
/* The bytes of the oldest mark. */
size_t tf_link_marks_oldest(const tf_link_marks *marks);
/* The time of its last write. TF_NEVER: there is none. */
tf_time tf_link_marks_oldest_at(const tf_link_marks *marks, tf_time now);

#endif
