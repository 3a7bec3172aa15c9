/* A cursor whose moves cause no commit of their own: they join the next group that goes to the store. */
#ifndef TF_NODE_HUB_LAZY_CURSOR_H
#define TF_NODE_HUB_LAZY_CURSOR_H

#include "node/base/list.h"
#include "node/hub/hub.h"

/* To be embedded. The owner sets the fields after the first, and keeps their slices valid. */
typedef struct tf_lazy_cursor {
    tf_list_node in_hub;
    tf_slice channel;
    tf_store_cursor value; /* it may move back; it is not stored if its channel has been replaced */
} tf_lazy_cursor;

/* The value has changed. With `is_urgent`, a group starts as soon as the store is free. */
void tf_lazy_cursor_moved(tf_hub *hub, tf_lazy_cursor *cursor, bool is_urgent);
/* Queues a waiting move as an ordinary change. The hub then no longer refers to the cursor. */
void tf_lazy_cursor_flush(tf_hub *hub, tf_lazy_cursor *cursor);
/* The store has the value, or no longer has the channel. */
bool tf_lazy_cursor_is_stored(const tf_hub *hub, const tf_lazy_cursor *cursor);
/* For the hub, before it makes a group. */
void tf_lazy_cursors_gather(tf_hub *hub);

#endif
