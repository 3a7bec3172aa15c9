/* Deferred sends share one commit every few seconds, unless somebody needs them sooner: any other change takes them
 * along, and a reader of their channel causes the commit. A bridge of this node causes it only for a message that it
 * would send now, and never in a channel of low priority. Nothing waits while other hubs share the store, because
 * their readers are unknown. Pure. */
#ifndef TF_NODE_HUB_DEFER_H
#define TF_NODE_HUB_DEFER_H

#include "node/hub/port.h"

/* A commit of deferred sends begins at most this long after the first of them. */
#define TF_HUB_DEFER_MAX (5 * TF_SECOND)

/* Tells which messages a bridge waits for. To be embedded. Its functions must not call the hub. */
typedef struct tf_carrier {
    bool (*can_send)(const struct tf_carrier *carrier);
    bool (*carries)(const struct tf_carrier *carrier, const tf_activity *message); /* NULL: it carries all */
    uint64_t examined; /* the hub's count of deferred sends when it last asked */
    bool is_push;      /* to a relay, which tells its time before anything is sent */
} tf_carrier;

/* Deferred sends go to the store as soon as it is free. Run the hub afterwards. Handlers may call it. */
void tf_hub_hurry(tf_hub *hub);

/* -- for the hub --------------------------------------------------------------------------------------------------- */

struct tf_pending;
struct tf_hub_request;

bool tf_hub_defer_init(tf_hub *hub);
void tf_hub_defer_free(tf_hub *hub);
/* A change was queued for the next group. */
void tf_hub_defer_gathered(tf_hub *hub, const struct tf_pending *pending);
/* A deferred send was committed or refused. */
void tf_hub_defer_left(tf_hub *hub);
/* A send to the channel that was deferred since the carrier was last asked must be committed for it. */
bool tf_hub_defer_is_needed_by(const tf_hub *hub, const tf_channel *channel, tf_carrier *carrier);
/* No group is open. True: all that has gathered may go on waiting. */
bool tf_hub_defer_holds(tf_hub *hub);
/* Nothing is gathered any more. */
void tf_hub_defer_end(tf_hub *hub);
/* Before a request that reads. True: it must wait for the sends that were deferred before it. */
bool tf_hub_defer_request(const tf_port_call *call, struct tf_hub_request *request);
bool tf_hub_defer_blocks(tf_hub *hub, const struct tf_hub_request *request);
/* Requests may be waiting for the group that has come back. */
bool tf_hub_defer_is_awaited(const tf_hub *hub);
void tf_hub_defer_tick(tf_hub *hub);
tf_time tf_hub_defer_deadline(const tf_hub *hub);

#endif
