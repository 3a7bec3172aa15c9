/* The programs that speak MQTT with the relays: clients, and the broker behind the depot. Neither sends a publish twice,
 * so every duplicate in a store is the relay's. */
#ifndef TF_TESTS_SIM_FLEET_MQTT_H
#define TF_TESTS_SIM_FLEET_MQTT_H

#include <event2/buffer.h>

#include "node/mqtt/codec/packet.h"
#include "tests/sim/fleet/world.h"

#define MQTT_PORT 1883u
#define MQTT_WINDOW 512u /* unacknowledged publishes; below the relay's Receive Maximum */
#define MQTT_PASSWORD "secret"

typedef struct mqtt_config {
    sim_host *host; /* of world_add_event_host */
    tf_mqtt_version version;
    const char *name;   /* the client identifier; NULL for the broker */
    const char *user;   /* logs in with MQTT_PASSWORD; NULL for an anonymous client */
    const char *filter; /* of a subscriber; otherwise NULL */
    bool is_transient;  /* a subscriber without a persistent session */
    /* False: the broker refuses the message. */
    bool (*on_message)(void *ctx, const tf_mqtt_packet *publish);
    void (*on_ack)(void *ctx, uint32_t cookie);
    void (*on_session_lost)(void *ctx);
    void *ctx;
} mqtt_config;

/* One end of at most one connection. Only mqtt.c changes it. */
typedef struct mqtt {
    mqtt_config config;
    struct event *dialer;   /* a client's timer, or the broker's listener */
    struct event *readable; /* NULL: there is no connection */
    struct event *writable;
    struct evbuffer *in;
    struct evbuffer *out;
    bool is_on;
    bool is_connected;
    tf_time subscribed_at; /* when the session's subscription was acknowledged; TF_NEVER */
    size_t cuts_at;        /* see mqtt_cut_packets_at */
    unsigned published;
    uint32_t cookies[MQTT_WINDOW]; /* by packet id, less one; 0: free */
    bool is_unreleased[UINT16_MAX + 1];
} mqtt;

/* It is off. */
void mqtt_init(mqtt *m, const mqtt_config *config);
void mqtt_clear(mqtt *m);
/* While it is on, a client keeps dialing 127.0.0.1, and the broker accepts connections. */
void mqtt_switch(mqtt *m, bool is_on);
/* The relay's store was replaced, so the next connection starts a new session. */
void mqtt_forget_session(mqtt *m);
/* From now on the connection ends once this much of a longer packet has arrived. 0: it does not. */
void mqtt_cut_packets_at(mqtt *m, size_t bytes);
bool mqtt_can_publish(const mqtt *m);
unsigned mqtt_count_unacked(const mqtt *m);
/* The cookie is not 0. */
void mqtt_publish(mqtt *m, tf_mqtt_packet publish, uint32_t cookie);

#endif
