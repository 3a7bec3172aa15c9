/* A tap reads one channel through a port of its own, with all rights and including expired messages. Pure. */
#ifndef TF_NODE_MQTT_TAP_H
#define TF_NODE_MQTT_TAP_H

#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_tap tf_mqtt_tap;

/* These run inside hub calls, so they must not call the hub or close the tap. */
typedef struct tf_mqtt_tap_kind {
    void (*wake)(tf_mqtt_tap *tap); /* asks for tf_mqtt_tap_serve */
    bool (*has_room)(const tf_mqtt_tap *tap);
    bool (*message)(tf_mqtt_tap *tap, const tf_activity *activity); /* false: offer it again */
    /* The messages from tap->next to before `next` cannot be read. */
    void (*gap)(tf_mqtt_tap *tap, uint64_t next, tf_gap_reason reason);
} tf_mqtt_tap_kind;

/* Embed it, zeroed. The owner only reads it. */
struct tf_mqtt_tap {
    const tf_mqtt_tap_kind *kind;
    tf_hub *hub;
    tf_port *port;       /* NULL: closed */
    tf_channel *channel; /* NULL until an open is answered */
    uint64_t epoch;
    uint64_t head;    /* when the open was answered */
    uint64_t next;    /* 0: not reading */
    int64_t clock_ms; /* tf_stored_clock of the message that is being delivered */
    tf_err error;     /* it has ended, and must be closed */
    tf_refusal refusal;
};

/* Opens the channel, and creates it if it is missing. `wake` follows the answer. */
void tf_mqtt_tap_open(tf_mqtt_tap *tap, const tf_mqtt_tap_kind *kind, tf_mqtt_broker *broker, tf_slice channel);
/* Opens the channel that another tap has open, at once. */
void tf_mqtt_tap_open_beside(tf_mqtt_tap *tap, const tf_mqtt_tap_kind *kind, tf_mqtt_broker *broker,
                             const tf_mqtt_tap *other);
/* Starts to read. The tap ends when its channel is deleted or gets another epoch. */
void tf_mqtt_tap_read(tf_mqtt_tap *tap, uint64_t next);
/* Continues at a stored message. False: it is not reading yet, or has ended. Not for its handlers. */
bool tf_mqtt_tap_seek(tf_mqtt_tap *tap, uint64_t next);
/* Delivers a bounded number of messages. True: call it again. */
bool tf_mqtt_tap_serve(tf_mqtt_tap *tap);
/* Zeroes it. One that is closed is fine. */
void tf_mqtt_tap_close(tf_mqtt_tap *tap);

#endif
