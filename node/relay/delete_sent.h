/* The front end for `[store] when_full = delete_sent`. */
#ifndef TF_NODE_RELAY_DELETE_SENT_H
#define TF_NODE_RELAY_DELETE_SENT_H

#include "node/front/front.h"

extern const tf_front_kind tf_delete_sent_front;

#endif
