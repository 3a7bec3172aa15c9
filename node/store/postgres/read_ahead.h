/* Chooses the length of a page of messages. Searches and checks need one message, so only a reader that has come to the
 * end of a page gets a longer one. The cache cannot tell that: with many channels, the page has left it by then. */
#ifndef TF_NODE_STORE_POSTGRES_READ_AHEAD_H
#define TF_NODE_STORE_POSTGRES_READ_AHEAD_H

#include "proto/map.h"

/* Zero-initialize it. */
typedef struct tf_pg_read_ahead {
    tf_map rows; /* of the next page, by a hash of its channel and first seq */
} tf_pg_read_ahead;

void tf_pg_read_ahead_clear(tf_pg_read_ahead *ahead);
/* The last of a page's `rows` messages was read, and `next` follows it. */
void tf_pg_read_ahead_note(tf_pg_read_ahead *ahead, uint64_t channel, uint64_t next, uint64_t rows);
/* The most rows for a page that starts at `seq`. It uses up the note, so a page that is evicted unread returns short. */
uint64_t tf_pg_read_ahead_take(tf_pg_read_ahead *ahead, uint64_t channel, uint64_t seq);

#endif
