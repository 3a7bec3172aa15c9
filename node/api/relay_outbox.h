/* The publishes of a blocking client that have returned without an outcome, so that a retry can wait for the queued
 * send instead of adding a copy, and closing can report those that were never stored. */
#ifndef TF_NODE_API_RELAY_OUTBOX_H
#define TF_NODE_API_RELAY_OUTBOX_H

#include "node/base/list.h"
#include "node/twofold.h"
#include "proto/map.h"

typedef struct tf_outbox {
    tf_list sends;
    tf_map by_cookie;
    tf_map by_digest;
    size_t queued;
    size_t refused;
    size_t forgotten; /* refused ones beyond the limit, which are only counted */
} tf_outbox;

void tf_outbox_init(tf_outbox *outbox);
void tf_outbox_clear(tf_outbox *outbox);
/* Remembers a queued send, which has a client id and a cookie. */
void tf_outbox_add(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send);
/* Takes the ack or refusal of any send. True: it was one of these. */
bool tf_outbox_settle(tf_outbox *outbox, const tf_node_event *event);
/* Forgets an earlier attempt of this send. Sets *cookie to its cookie if it is still queued, and otherwise to 0.
 * TF_ERR_PEER_REFUSED, recorded: sending it again could store it twice. */
TF_MUST_CHECK tf_err tf_outbox_take(tf_outbox *outbox, const char *channel, const tf_remote_send_args *send,
                                    uint64_t *cookie);
/* TF_ERR_PEER_REFUSED, recorded, if a send was refused and has not been retried. */
TF_MUST_CHECK tf_err tf_outbox_check(const tf_outbox *outbox);

#endif
