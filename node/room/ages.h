/* Tells how long the readers of a survey have been behind. That takes the timestamp of each one's oldest message, which
 * is read from the store in the background. Until it has come, the age of a newer message stands in for it. */
#ifndef TF_ROOM_AGES_H
#define TF_ROOM_AGES_H

#include "node/room/unread.h"
#include "node/runtime/loop.h"

typedef struct tf_age {
    uint64_t reader; /* its key */
    uint64_t seq;
    uint64_t channel;     /* the digest of its name */
    int64_t timestamp_ms; /* 0: unknown */
    tf_time checked_at;   /* when that timestamp was last right */
    bool is_stale;        /* the timestamp is not that of `seq` */
    bool is_reading;
} tf_age;

/* To be embedded. It must not move. */
typedef struct tf_ages {
    tf_node *node;
    tf_node_view view;
    const tf_unread *unread;
    tf_timer timer;
    tf_time poll;
    tf_age *list; /* in the order of the readers */
    size_t count;
    size_t first_reading; /* no earlier one has a read to do */
} tf_ages;

/* Borrows the survey. */
void tf_ages_start(tf_ages *ages, tf_node *node, const tf_unread *unread);
void tf_ages_stop(tf_ages *ages);
/* Call it after each new survey. */
void tf_ages_update(tf_ages *ages);
/* For the survey's reader with this index, by the hub's clock. */
uint64_t tf_ages_waited_ms(const tf_ages *ages, size_t index);

#endif
