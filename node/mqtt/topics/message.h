/* A stored message as subscribers and bridged brokers see it. Pure. */
#ifndef TF_NODE_MQTT_TOPICS_MESSAGE_H
#define TF_NODE_MQTT_TOPICS_MESSAGE_H

#include "node/hub/port.h"
#include "node/mqtt/codec/meta.h"
#include "node/mqtt/topics/routes.h"

/* A valid message as subscribers see it. The slices are borrowed for one call. */
typedef struct tf_mqtt_message {
    struct tf_mqtt_feed *feed; /* NULL: it comes from the retained store */
    uint64_t seq;
    tf_slice channel;
    tf_slice topic;    /* with the levels of a {sender} section */
    size_t prefix_len; /* of those levels */
    tf_slice body;
    tf_slice properties; /* in the wire format, without Message Expiry and twofold-time */
    uint8_t qos;
    bool retain;
    bool has_moved;   /* only earlier sections have its topic in this channel */
    bool is_former;   /* the topic is what earlier sections would show, so it may wait but is never sent */
    bool lacks_topic; /* it is former, and has lost its {sender} section without getting another */
    bool was_offline; /* its reader was offline when it was stored */
    bool awaits_time; /* it may have expired while the machine was off */
    bool is_copy;     /* it was delivered early */
    uint64_t number;  /* of a copy, in its feed's log; 0: none */
    struct tf_mqtt_early_log *early; /* not NULL: it is not stored yet, and `seq` is its feed's position */
    tf_node_id sender;
    tf_slice client;     /* for No Local; usually empty */
    uint64_t time_ms;    /* for twofold-time; 0: none */
    uint64_t source_seq; /* for twofold-seq; 0: none */
    int64_t expires_ms;  /* 0: never */
    int64_t wall_ms;     /* the present */
} tf_mqtt_message;

#define TF_MQTT_LACKS_TOPIC                                                                                            \
    "a topic has lost its [topic] section; correct that, or skip such topics with a last "                             \
    "[topic \"unused/{sender}/#\"] for this channel"

typedef struct tf_mqtt_message_room {
    tf_mqtt_meta_room meta;
    uint8_t topic[TF_MQTT_SHOWN_TOPIC_MAX];
} tf_mqtt_message_room;

/* Reads a message of the routes' channel with this index, and leaves `feed` and `wall_ms` to the caller. *out points into
 * the routes, the activity and the room. Returns NULL, or a static text that says why it is not delivered. */
const char *tf_mqtt_message_read(const tf_mqtt_routes *routes, size_t index, const tf_activity *activity,
                                 tf_mqtt_message_room *room, tf_mqtt_message *out);
/* For a message that was read under earlier sections: the current `routes` give a peer's message no topic. */
bool tf_mqtt_message_lacks_topic(const tf_mqtt_message *former, const tf_mqtt_routes *routes, size_t index);
/* Applies min_qos = 1. */
void tf_mqtt_message_raise_qos(tf_mqtt_message *message, const tf_activity *activity);
/* Appends the user property twofold-time, if the message has one. */
void tf_mqtt_message_write_time(const tf_mqtt_message *message, tf_writer *w);
/* The same for twofold-seq. With min_qos a reading can arrive twice, and this tells a repeat from an equal reading. */
void tf_mqtt_message_write_seq(const tf_mqtt_message *message, tf_writer *w);

#endif
