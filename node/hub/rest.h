/* A trim costs as much as several messages. Where retention limits many channels, it therefore lets each one rest after
 * a trim: while the excess is below a sixteenth of each limit, and for at most an hour (S12). Pure. */
#ifndef TF_NODE_HUB_REST_H
#define TF_NODE_HUB_REST_H

#include "node/hub/hub.h"

/* The trim after which a channel rests. */
typedef struct tf_rest {
    uint64_t before;     /* where the limits wanted the channel to begin; 0: there was no trim */
    uint64_t appended;   /* tf_store_channel.appended when that was looked up */
    int64_t since_ms;    /* that time, by the steady clock */
    uint64_t generation; /* lets retention end all rests at once */
} tf_rest;

/* The longest rest under these limits, if retention limits so many channels. */
uint64_t tf_rest_length_ms(const tf_retention *keeps, uint64_t channels);
/* False if the trim was refused or delayed, or if the channel has grown too much since. */
bool tf_rest_is_allowed(const tf_rest *rest, const tf_retention *keeps, const tf_store_channel *channel);

#endif
