/* Which packet numbers of one generation were received: what a packet ack says (RFC 9000 §13.2.3 in spirit).
 *
 * At most TF_ACK_RANGES_MAX ranges; the oldest is forgotten first, and so is one that was told often enough. A number that
 * is forgotten makes the peer send again what is then a repeat, never more. The table is allocated when more than
 * TF_LINK_NUMBERS_INLINE ranges are needed; if that fails, the oldest range is forgotten. Not thread-safe. */
#ifndef TF_PATHS_LINK_NUMBERS_H
#define TF_PATHS_LINK_NUMBERS_H

#include "proto/frame.h"

#define TF_LINK_NUMBERS_INLINE 2u

typedef struct tf_link_numbers_entry {
    tf_range range;
    uint8_t told; /* acks that the range was in since it changed */
} tf_link_numbers_entry;

typedef struct tf_link_numbers {
    const tf_mem *mem;
    size_t count;
    tf_link_numbers_entry few[TF_LINK_NUMBERS_INLINE]; /* descending, not touching */
    tf_link_numbers_entry *many; /* replaces `few` once more are needed: TF_ACK_RANGES_MAX entries, or NULL */
    tf_time largest_at;          /* when the largest number came */
} tf_link_numbers;

void tf_link_numbers_init(tf_link_numbers *numbers, const tf_mem *mem);
void tf_link_numbers_free(tf_link_numbers *numbers);
/* Frees the allocated table if the ranges fit inline. */
void tf_link_numbers_trim(tf_link_numbers *numbers);

/* True: the number is not the successor of the largest one, something is missing or came late: ack at once. */
bool tf_link_numbers_add(tf_link_numbers *numbers, tf_time now, uint64_t number);
/* Fills ranges and delay; at least one number was added. */
void tf_link_numbers_fill(tf_link_numbers *numbers, tf_time now, tf_packet_ack *ack);

#endif
