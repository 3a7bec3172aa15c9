/* The front end that runs node/room for a relay. Its member of the status is that of `[store] when_full = delete_sent`. */
#ifndef TF_NODE_RELAY_ROOM_H
#define TF_NODE_RELAY_ROOM_H

#include "node/front/front.h"
#include "node/room/room.h"

extern const tf_front_kind tf_room_front;

tf_room_config tf_relay_room_config(const tf_front_host *host);
/* See tf_room_status. */
tf_store_space tf_relay_space(const tf_front_host *host);

#endif
