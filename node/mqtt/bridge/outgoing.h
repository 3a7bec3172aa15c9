/* A message on its way to a bridge's broker. */
#ifndef TF_NODE_MQTT_BRIDGE_OUTGOING_H
#define TF_NODE_MQTT_BRIDGE_OUTGOING_H

#include "proto/types.h"

/* A retry is a message that is read from the channel of refused messages. If the broker refuses it, it stays there. */
typedef enum tf_mqtt_retry {
    TF_MQTT_RETRY_NONE,
    TF_MQTT_RETRY_LIKELY,  /* the broker has just taken a message of its topic */
    TF_MQTT_RETRY_DOUBTFUL /* it needs an ack, which the rest of its topic waits for */
} tf_mqtt_retry;

typedef struct tf_mqtt_outgoing {
    const char *source; /* its channel; borrowed */
    uint64_t channel;   /* this and the next tell a later process which message it is; 0: it is not read again */
    uint64_t epoch;
    uint64_t seq;
    int64_t stored_ms;  /* 0: it is a retained value that is sent again, and `seq` is only its place in the queue */
    int64_t expires_ms; /* 0: never */
    size_t prefix_len;  /* the part of the topic that the push rule has added */
    tf_mqtt_retry retry;
    bool may_close; /* of a retry: the broker may refuse it by ending the connection */
    uint8_t qos;
    bool retain;
    tf_slice topic;
    tf_slice properties;
    tf_slice payload;
} tf_mqtt_outgoing;

static inline tf_slice tf_mqtt_outgoing_local_topic(const tf_mqtt_outgoing *message)
{
    return tf_slice_of(message->topic.data + message->prefix_len, message->topic.len - message->prefix_len);
}

#endif
