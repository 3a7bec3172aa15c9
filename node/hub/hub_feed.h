/* Subscriptions: their beginning and end, the fan-out of new messages, and replay from the store (S8, S10). */
#ifndef TF_NODE_HUB_FEED_H
#define TF_NODE_HUB_FEED_H

#include "node/hub/hub_pending.h"
#include "node/rpc/source.h"

/* The part of a subscription that says where its output goes. */
typedef struct tf_outlet {
    tf_object object;      /* exported to the subscriber: it ends the subscription by dropping it */
    tf_watch sink;         /* an object of its peer. These two and output_until belong to the peer binding */
    uint64_t output_until; /* the session's count of sent messages after its last activity */
    tf_port *port;
    tf_channel *channel;
    struct tf_carrier *carrier; /* the binding of a local bridge sets it: see hub_defer.h */
    bool takes_copies;          /* of retained values (node/base/copy_id.h); a binding may set it */
    tf_source source;           /* awake while it lags, if its port has a connection */
} tf_outlet;

static inline tf_outlet *tf_subscription_outlet(tf_subscription *subscription)
{
    return (tf_outlet *)subscription;
}

bool tf_hub_feeds_init(tf_port *port);
void tf_hub_feeds_free(tf_port *port);
void tf_hub_feeds_update_traffic(tf_port *port);
/* Iterates over a port's subscriptions; start with NULL. */
tf_subscription *tf_hub_next_subscription(const tf_port *port, const tf_subscription *after);
/* It continues at this seq, which is not above the head. False: it has not begun, or is over. Not for its handlers. */
bool tf_hub_subscription_seek(tf_subscription *subscription, uint64_t next);
/* The name of its cursor; empty if it has none. */
tf_slice tf_subscription_durable(const tf_subscription *subscription);
/* Its cursor is durable: it is answered, and begins. Errors are of its connection. */
TF_MUST_CHECK tf_err tf_hub_subscription_begin(const tf_waiter *waiter);
/* The waiter for its cursor has left. */
void tf_hub_subscription_unwait(tf_subscription *subscription);
/* It ends for that reason (static) once its subscriber was told. */
void tf_hub_subscription_over(tf_subscription *subscription, tf_slice reason);
/* The channel has a new epoch. */
void tf_hub_restart_subscriptions(const tf_channel *channel, bool had_epoch);
/* tf_hub_subscription_over for all of a channel. */
void tf_hub_end_subscriptions(const tf_channel *channel, tf_slice reason);
/* Subscriptions that wait for the time (tf_hub_awaits_time) look at their next message again. */
tf_time tf_hub_feed_deadline(const tf_hub *hub);
void tf_hub_feed_tick(tf_hub *hub);
/* The head moves without a fan-out: all live subscriptions continue from the store. */
void tf_hub_set_all_lagging(tf_channel *channel);
/* A subscription of a port that is not patient has read all of the channel, and waits for its deferred sends. */
bool tf_hub_has_waiting_reader(const tf_channel *channel);
/* A program subscribes to it without a cursor. The subscriptions of the MQTT listener, which are patient, do not count. */
bool tf_hub_has_follower(const tf_channel *channel);
/* Delivers the messages among these committed changes to their live subscribers. Entries may be NULL. */
void tf_hub_fan_out(tf_hub *hub, tf_pending *const *changes, size_t count);
/* Feeds the lagging subscriptions of the port while its queue has room; about `budget` messages. False: the budget ended
 * it. */
bool tf_hub_feed(tf_hub *hub, tf_port *port, size_t budget);
/* id: where its id is put; *out points there. NULL: the id is left empty. */
void tf_hub_activity(const tf_channel *channel, const tf_stored *stored, uint8_t id[TF_ACTIVITY_ID_MAX],
                     tf_activity *out);

#endif
