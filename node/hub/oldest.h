/* Finds the oldest messages of several channels that together have about a given size. Age is measured as for
 * retention, so a wrong clock does not change the order. Pure. */
#ifndef TF_NODE_HUB_OLDEST_H
#define TF_NODE_HUB_OLDEST_H

#include "node/hub/port.h"

/* The messages of one channel that may be chosen. The caller sets all but `probed`. */
typedef struct tf_oldest_range {
    uint64_t number;     /* of the channel */
    uint64_t bytes_each; /* on average */
    uint64_t low;        /* at the start the first seq, and at the end the first that is not chosen */
    uint64_t high;       /* nothing from here on is chosen */
    uint64_t probed;
    char name[TF_CHANNEL_NAME_MAX + 1];
} tf_oldest_range;

/* A bisection of the time at which the messages were stored. */
typedef struct tf_oldest {
    tf_oldest_range *ranges; /* borrowed */
    size_t count;
    size_t probed;   /* ranges that have the answer for the current time */
    uint64_t wanted; /* bytes, beyond those before `low` */
    uint64_t tolerance;
    int64_t low_ms; /* this and the next: on the steady clock */
    int64_t high_ms;
    int64_t asked_ms; /* the timestamp that the store is looking up; 0: none */
} tf_oldest;

void tf_oldest_begin(tf_oldest *search, const tf_hub *hub, tf_oldest_range *ranges, size_t count, uint64_t bytes);
/* True: every `low` is final. False: the store is reading, so call it again later. */
bool tf_oldest_run(tf_oldest *search, const tf_hub *hub);

#endif
