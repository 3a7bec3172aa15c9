#include "node/store/postgres/read_ahead.h"

#include <xxhash.h>

#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define ROWS_FIRST 32u    /* they cost the server about as much as the statement itself */
#define ROWS_GROWTH 4u    /* a long read needs only two more statements */
#define ROWS_MAX 512u     /* the default of twofold.read_page */
#define NOTES_MAX 100000u /* enough for two backends of 10,000 vehicles with four channels each */

/* A collision only changes the length of a page. */
static uint64_t key_of(uint64_t channel, uint64_t seq)
{
    const uint64_t place[] = {channel, seq};
    return XXH3_64bits(place, sizeof(place));
}

void tf_pg_read_ahead_clear(tf_pg_read_ahead *ahead)
{
    if (ahead->rows.mem != NULL) {
        tf_map_clear(&ahead->rows);
    }
}

void tf_pg_read_ahead_note(tf_pg_read_ahead *ahead, uint64_t channel, uint64_t next, uint64_t rows)
{
    const uint64_t longer = tf_min(ROWS_GROWTH * rows, ROWS_MAX);
    if (longer <= ROWS_FIRST) {
        return;
    }
    if (ahead->rows.mem == NULL) {
        tf_map_init(&ahead->rows, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    }
    const tf_err err = tf_map_put(&ahead->rows, key_of(channel, next), longer);
    if (err != TF_OK || ahead->rows.count > NOTES_MAX) { /* readers that stop leave their notes behind */
        tf_map_clear(&ahead->rows);
    }
}

uint64_t tf_pg_read_ahead_take(tf_pg_read_ahead *ahead, uint64_t channel, uint64_t seq)
{
    const uint64_t key = key_of(channel, seq);
    const uint64_t rows = tf_map_value(&ahead->rows, key);
    (void)tf_map_remove(&ahead->rows, key);
    return tf_max(rows, ROWS_FIRST);
}
