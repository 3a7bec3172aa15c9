/* A lane stores one publisher's messages in one channel, in order. It opens or creates the channel, and retries every
 * retryable refusal without limit. The owner may read the fields. Pure. */
#ifndef TF_NODE_MQTT_LANE_H
#define TF_NODE_MQTT_LANE_H

#include "node/base/send_queue.h"
#include "node/mqtt/access/author.h"
#include "node/mqtt/receipt.h"

typedef struct tf_mqtt_lane tf_mqtt_lane;

/* The owner embeds it, and keeps the slices valid until it is finished. */
typedef struct tf_mqtt_send {
    tf_queued queued;
    tf_mqtt_id id;
    tf_slice body;
    tf_slice meta;
    uint64_t expires_ms; /* by the unstepped clock (node/rpc/peer_clock.h) */
    bool is_qos0;        /* nobody sends it again, so a shutdown stores it and all before it */
    bool may_defer;      /* see node/hub/hub_defer.h */
    bool is_dry;         /* it only passes the rate limits, and is not stored */
    bool is_doubtful;    /* the lane sets it: an attempt that has failed may have stored it all the same */
} tf_mqtt_send;

/* All but `admit` may run inside the hub. */
typedef struct tf_mqtt_lane_handlers {
    /* Asks for a call of tf_mqtt_lane_run. */
    void (*wake)(tf_mqtt_lane *lane);
    /* Before each attempt. TF_ERR_AGAIN holds the lane until its next run. Any other error refuses the send. */
    tf_err (*admit)(tf_mqtt_lane *lane, tf_mqtt_send *send);
    /* The send has left the lane. TF_REFUSAL_NONE: it is stored. */
    void (*finished)(tf_mqtt_lane *lane, tf_mqtt_send *send, tf_refusal refusal);
} tf_mqtt_lane_handlers;

struct tf_mqtt_lane {
    tf_list_node in_owner;
    const tf_mqtt_lane_handlers *handlers;
    void *owner;
    tf_mqtt_author *author; /* the origin of all its sends */
    tf_port *port;
    tf_channel *channel; /* NULL: it is not open */
    tf_send_queue sends;
    uint64_t refusals;
    uint64_t max_in_flight;
    size_t qos0_count;
    tf_time open_at;
    tf_err error;
    tf_refusal open_refusal;
    tf_refusal delay;   /* why its sends are held up, or TF_REFUSAL_NONE */
    bool is_probing;    /* the store has failed, so only one send is tried */
    bool is_sending;    /* it is inside tf_hub_send */
    bool has_new_delay; /* the owner resets this and the next */
    bool must_retry;    /* there was a retryable refusal */
    size_t name_len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
};

/* NULL: out of memory. */
tf_mqtt_lane *tf_mqtt_lane_new(tf_mqtt_author *author, tf_slice channel, const tf_mqtt_lane_handlers *handlers,
                               void *owner);
/* Its sends are not finished, and not touched. */
void tf_mqtt_lane_free(tf_mqtt_lane *lane);
/* The send is submitted in a later run. */
void tf_mqtt_lane_add(tf_mqtt_lane *lane, tf_mqtt_send *send);
/* Takes out a send that is not in flight, without `finished`. */
void tf_mqtt_lane_withdraw(tf_mqtt_lane *lane, tf_mqtt_send *send);
/* Submits what it can, and returns the next deadline. */
tf_time tf_mqtt_lane_run(tf_mqtt_lane *lane);

static inline tf_slice tf_mqtt_lane_name(const tf_mqtt_lane *lane)
{
    return tf_slice_of(lane->name, lane->name_len);
}

static inline bool tf_mqtt_lane_is_empty(const tf_mqtt_lane *lane)
{
    return tf_list_is_empty(&lane->sends.sends);
}

static inline bool tf_mqtt_lane_has_failed(const tf_mqtt_lane *lane)
{
    return lane->delay == TF_REFUSAL_STORE_FULL || lane->delay == TF_REFUSAL_UNAVAILABLE;
}

#endif
