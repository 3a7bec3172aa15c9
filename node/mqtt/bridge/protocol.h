/* The MQTT client of a bridge, across its connections: CONNECT, subscriptions, keepalive, and the packets of its outflow
 * and its intake. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_BRIDGE_PROTOCOL_H
#define TF_NODE_MQTT_BRIDGE_PROTOCOL_H

#include "node/mqtt/bridge/outflow.h"
#include "proto/limits.h"

#define TF_MQTT_BRIDGE_FILTER_MAX 1024u
#define TF_MQTT_BRIDGE_FILTERS_MAX 256u
#define TF_MQTT_BRIDGE_PACKET_MAX ((size_t)TF_MESSAGE_MAX + 65536) /* a larger PUBLISH is skipped, not buffered */

typedef struct tf_mqtt_protocol tf_mqtt_protocol;

typedef enum tf_mqtt_filter_state {
    TF_MQTT_FILTER_WANTED,
    TF_MQTT_FILTER_REFUSED,  /* it is wanted, and asked for again from time to time */
    TF_MQTT_FILTER_OBSOLETE, /* the session may still have it */
    TF_MQTT_FILTER_GONE
} tf_mqtt_filter_state;

/* A subscription at the broker. */
typedef struct tf_mqtt_remote_filter {
    tf_mqtt_filter_state state;
    bool is_asked;
    tf_mqtt_cause cause; /* of the refusal */
    size_t len;
    uint8_t text[TF_MQTT_BRIDGE_FILTER_MAX];
} tf_mqtt_remote_filter;

typedef enum tf_mqtt_verdict {
    TF_MQTT_VERDICT_STORING, /* tf_mqtt_protocol_settle or tf_mqtt_protocol_decline follows */
    TF_MQTT_VERDICT_DISCARDED,
    TF_MQTT_VERDICT_DECLINED, /* it gets no ack, so the broker keeps it for the next connection */
    TF_MQTT_VERDICT_LATER     /* input pauses, and the message is offered again */
} tf_mqtt_verdict;

/* Everything is borrowed, and the protocol changes the state of the filters. The callbacks must not call it. */
typedef struct tf_mqtt_protocol_config {
    const tf_mem *mem;
    tf_mqtt_outflow *outflow;
    tf_mqtt_version version;
    uint8_t max_qos;
    uint16_t keepalive_s; /* not 0 */
    bool keeps_session;   /* even without filters */
    tf_slice client_id;
    tf_slice user; /* this and the next: empty if there is none */
    tf_slice password;
    tf_mqtt_remote_filter *filters;
    size_t filter_count;
    void (*write)(void *ctx, tf_slice bytes);
    /* `fault` is NULL, or why the message cannot be stored; it then has only a topic, which may be invalid. */
    tf_mqtt_verdict (*message)(void *ctx, const tf_mqtt_packet *publish, const char *fault, uint64_t ticket);
    /* These two may be NULL. The broker has accepted the connection; `marks_live`: live messages may keep their retain
     * flag. And it has granted a subscription. */
    void (*connected)(void *ctx, bool is_persistent, bool marks_live);
    void (*granted)(void *ctx, const tf_mqtt_remote_filter *filter, uint8_t qos);
    void *ctx;
} tf_mqtt_protocol_config;

typedef enum tf_mqtt_phase {
    TF_MQTT_PHASE_OFFLINE,
    TF_MQTT_PHASE_CONNECTING,
    TF_MQTT_PHASE_SUBSCRIBING,
    TF_MQTT_PHASE_ONLINE
} tf_mqtt_phase;

/* Why the last connection ended. */
typedef struct tf_mqtt_ending {
    const char *text; /* static */
    tf_mqtt_cause cause;
    bool is_refusal; /* trying again is unlikely to help */
    bool falls_back; /* the cause may be Mosquitto's bridge flag, which the next connection leaves out */
} tf_mqtt_ending;

/* NULL: out of memory. */
tf_mqtt_protocol *tf_mqtt_protocol_new(const tf_mqtt_protocol_config *config);
/* NULL is fine. */
void tf_mqtt_protocol_free(tf_mqtt_protocol *p);

/* The caller closes the transport when this returns to TF_MQTT_PHASE_OFFLINE. */
tf_mqtt_phase tf_mqtt_protocol_phase(const tf_mqtt_protocol *p);
const tf_mqtt_ending *tf_mqtt_protocol_ending(const tf_mqtt_protocol *p);

/* A transport is open. */
void tf_mqtt_protocol_open(tf_mqtt_protocol *p, tf_time now);
/* The other side has closed or reset the transport. */
void tf_mqtt_protocol_lost(tf_mqtt_protocol *p, tf_time now);
/* Writes DISCONNECT. */
void tf_mqtt_protocol_close(tf_mqtt_protocol *p, tf_time now);

/* Returns the number of bytes used; offer the rest again with further input. *needed is the length that the rest must
 * reach, or 0 if input is paused until a message is settled. */
size_t tf_mqtt_protocol_receive(tf_mqtt_protocol *p, tf_time now, tf_slice input, size_t *needed);
/* The message with this ticket is committed, or discarded for good. */
void tf_mqtt_protocol_settle(tf_mqtt_protocol *p, uint64_t ticket);
/* Changes its verdict to TF_MQTT_VERDICT_DECLINED. False: it has QoS 0, so it is lost. */
bool tf_mqtt_protocol_decline(tf_mqtt_protocol *p, uint64_t ticket);
/* True if this connection has declined no message. Otherwise it ends as soon as that repeats nothing, so that the broker
 * sends those messages again. */
bool tf_mqtt_protocol_recall(tf_mqtt_protocol *p);
/* While offline: the open tickets will not be settled. */
void tf_mqtt_protocol_abandon(tf_mqtt_protocol *p);
/* Messages that were received and are not acknowledged yet. */
uint64_t tf_mqtt_protocol_unsettled(const tf_mqtt_protocol *p);

/* Writes one packet of the outflow. False: none may go now. */
bool tf_mqtt_protocol_send(tf_mqtt_protocol *p, tf_time now, int64_t wall_ms);

/* `undelivered` is the number of written bytes that the transport has not yet delivered. */
void tf_mqtt_protocol_tick(tf_mqtt_protocol *p, tf_time now, size_t undelivered);
tf_time tf_mqtt_protocol_deadline(const tf_mqtt_protocol *p);

/* Starts no further exchange. With `unsubscribes`, it removes its filters from the session. */
void tf_mqtt_protocol_drain(tf_mqtt_protocol *p, tf_time now, bool unsubscribes);
/* A QoS 2 exchange is unfinished on this connection, in either direction. */
bool tf_mqtt_protocol_has_open_qos2(const tf_mqtt_protocol *p);
/* No answer is due in either direction. */
bool tf_mqtt_protocol_is_idle(const tf_mqtt_protocol *p);

#endif
