/* Receipts: what became of each route's copy of chosen messages. A copy counts as delivered only on the peer's word for
 * that route: a packet ack, or the stream's count of frames. A link ack says only that some copy arrived.
 * A link that was never asked for a receipt has no state for them. Pure. Not thread-safe. */
#ifndef TF_PATHS_LINK_RECEIPT_H
#define TF_PATHS_LINK_RECEIPT_H

#include "paths/link.h"

#define TF_RECEIPT_ROUTES ((size_t)TF_LEGS_MAX * TF_ROUTE_COUNT)

typedef enum tf_copy_fate {
    TF_COPY_UNUSED, /* the route does not exist, or may not carry our messages */
    TF_COPY_JOINING,
    TF_COPY_STANDBY,
    TF_COPY_NOT_NEEDED, /* another route was first, or carried this part of a backlog */
    TF_COPY_DELIVERED,
    TF_COPY_UNCONFIRMED,
    TF_COPY_LOST,
    TF_COPY_CLOSED,
    TF_COPY_DOWN
} tf_copy_fate;

/* "delivered", "left_out", "failed" or "unconfirmed". */
const char *tf_copy_state(tf_copy_fate fate);
/* Why it was left out or has failed; otherwise empty. */
const char *tf_copy_reason(tf_copy_fate fate);

typedef struct tf_receipt {
    uint8_t count;
    uint8_t fates[TF_RECEIPT_ROUTES]; /* tf_copy_fate, by route id */
} tf_receipt;

/* Returns the id of a new receipt, or 0 without memory. The functions below ignore 0 and ids that were taken. */
uint64_t tf_link_receipt_open(tf_link *link);
/* The messages that are sent from now on belong to this receipt. */
void tf_link_receipt_select(tf_link *link, uint64_t id);
/* The peer has answered its messages. Asks the routes that have not confirmed their copy, and returns when to give up. */
tf_time tf_link_receipt_ask(tf_link *link, tf_time now, uint64_t id);
/* A route may still send or confirm its copy. */
bool tf_link_receipt_is_pending(const tf_link *link, uint64_t id);
/* Returns the state so far, and frees the receipt. */
tf_receipt tf_link_receipt_take(tf_link *link, uint64_t id);

#endif
