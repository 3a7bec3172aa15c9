/* The front end for `[store] when_full = delete_sent`. While the store lacks room, it trims the oldest messages that
 * every push has delivered and that no durable reader still needs. */
#ifndef TF_NODE_RELAY_DELETE_SENT_H
#define TF_NODE_RELAY_DELETE_SENT_H

#include "node/front/front.h"

extern const tf_front_kind tf_delete_sent_front;

#endif
