/* Shared by client.c (life and output), client_connect.c (from CONNECT to CONNACK) and client_input.c (packets). */
#ifndef TF_NODE_MQTT_CLIENT_INTERNAL_H
#define TF_NODE_MQTT_CLIENT_INTERNAL_H

#include "node/mqtt/client.h"
#include "node/mqtt/common/buffer.h"
#include "node/mqtt/publisher.h"
#include "node/mqtt/session.h"

#define TF_MQTT_ENVELOPE 2048u /* what a PUBLISH may have beyond the largest body */
#define TF_MQTT_OUT_OF_MEMORY ((tf_mqtt_fault){TF_MQTT_SERVER_BUSY, "out of memory"})

struct tf_mqtt_clients {
    tf_mqtt_broker *broker;
    tf_mqtt_tasks tasks;
    tf_mqtt_buffers buffers;
    tf_mqtt_publishers *publishers;
    tf_mqtt_refusal_loops refusal_loops;
    tf_mqtt_placement placement; /* scratch space */
};

/* In this order. CONNECT stays at the start of the input until CONNACK is written. */
typedef enum tf_mqtt_client_state {
    TF_MQTT_AWAITING,
    TF_MQTT_LOGGING_IN,
    TF_MQTT_ADMITTING, /* it waits for the broker to be ready, for its session, or for that session's connection */
    TF_MQTT_COMMITTING,
    TF_MQTT_OPEN,
    TF_MQTT_ENDING, /* it takes no input, but earlier packets are still handled and answered */
    TF_MQTT_CLOSED
} tf_mqtt_client_state;

struct tf_mqtt_client {
    tf_mqtt_task task;
    tf_mqtt_clients *clients;
    const tf_mqtt_transport *transport;
    void *owner;
    const struct tf_address *address;
    tf_mqtt_author *author;
    tf_mqtt_session *session;
    tf_mqtt_publisher *publisher;
    tf_mqtt_will *will;
    struct tf_mqtt_hold *hold; /* NULL unless it waits for its session in a shared store */
    tf_list_node in_hold;
    tf_mqtt_waiter waiter;   /* for the will, and later for releases */
    tf_mqtt_buffer input;    /* the start of a packet */
    tf_mqtt_buffer held;     /* whole packets that wait for the publisher or the session */
    tf_mqtt_buffer releases; /* packet ids whose PUBCOMP waits for a commit */
    tf_mqtt_buffer *aliases; /* NULL until one is set */
    size_t missing;          /* bytes that the packet in `input` needs at least */
    size_t excess;           /* bytes to discard after that packet, which was cut short */
    size_t releasing;        /* bytes of `releases` that the waiter covers */
    size_t unread;           /* about the size of the answers since the output last had room */
    tf_time since;           /* the start of the state */
    tf_time heard_at;
    tf_mqtt_fault fault; /* why it ends; none if the client has ended it */
    tf_mqtt_client_state state;
    tf_mqtt_version version; /* 0: unknown */
    uint32_t takeovers;      /* in a row and in quick succession, up to this connection */
    uint16_t keepalive_s;
    uint16_t alias_maximum;   /* this and the next: as announced */
    uint16_t receive_maximum; /* 0: none */
    bool is_v31;
    bool is_id_assigned;
    bool was_present;
    bool is_accepted;
    bool asked_for_expiry;
    bool has_input_ended;
    bool has_left;      /* by a DISCONNECT that cancels the will */
    bool is_cut;        /* it ends without delay */
    bool is_mute;       /* later publishes are not answered */
    bool holds_resend;  /* PUBREL must not pass the held packets */
    bool was_suspended; /* at the last check of the keepalive */
};

static inline tf_mqtt_broker *tf_mqtt_broker_of(const tf_mqtt_client *client)
{
    return client->clients->broker;
}

/* -- client.c ------------------------------------------------------------------------------------------------------ */

extern const tf_mqtt_outlet tf_mqtt_client_outlet;
extern const tf_mqtt_replies tf_mqtt_client_replies;

void tf_mqtt_client_enter(tf_mqtt_client *client, tf_mqtt_client_state state);
void tf_mqtt_client_write(tf_mqtt_client *client, const tf_mqtt_packet *packet);
/* Stops the input, and closes in a later turn. Only the first fault counts. */
void tf_mqtt_client_end(tf_mqtt_client *client, tf_mqtt_fault fault);
/* Call it before a refused publish ends the connection. */
void tf_mqtt_client_note_refusal(const tf_mqtt_client *client);
/* Closes one that is ending, now. Not from its own handlers. */
void tf_mqtt_client_close(tf_mqtt_client *client);
void tf_mqtt_client_log(const tf_mqtt_client *client, tf_mqtt_log_level level, const char *event, const char *why);

/* -- client_connect.c ---------------------------------------------------------------------------------------------- */

/* The input starts with a whole CONNECT. */
void tf_mqtt_connect_start(tf_mqtt_client *client);
/* In the states before TF_MQTT_OPEN. Returns the next deadline. */
tf_time tf_mqtt_connect_run(tf_mqtt_client *client);
/* True while the packets behind CONNECT are read. They are handled only after CONNACK. */
bool tf_mqtt_connect_reads_ahead(const tf_mqtt_client *client);
/* For a newer connection, here or at another relay, that has waited since then. */
bool tf_mqtt_takeover_must_wait(const tf_mqtt_client *rival, tf_time since);
/* Returns the number of quick takeovers in a row. A loop is logged with the address of `named`. */
uint32_t tf_mqtt_takeover_cut(tf_mqtt_client *rival, const tf_mqtt_client *named, tf_time since);

/* -- client_input.c ------------------------------------------------------------------------------------------------ */

/* Handles the packets in `input`, and the end of the stream. */
void tf_mqtt_input_run(tf_mqtt_client *client);
/* Handles the held packets that can go on. `is_forced`: all of them. */
void tf_mqtt_input_take_held(tf_mqtt_client *client, bool is_forced);
void tf_mqtt_input_clear(tf_mqtt_client *client);

#endif
