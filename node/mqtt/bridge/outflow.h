/* The messages that a bridge sends to its broker, from the moment they are read until they are acknowledged. It chooses
 * the next one, keeps few bytes in flight, resends after a reconnect, and finds the message that a broker rejects. Pure.
 *
 * Each source channel is a queue, which keeps its order. A stalled queue does not delay the others. */
#ifndef TF_NODE_MQTT_BRIDGE_OUTFLOW_H
#define TF_NODE_MQTT_BRIDGE_OUTFLOW_H

#include "node/mqtt/bridge/waiting.h"
#include "node/mqtt/codec/packet.h"

#define TF_MQTT_OUTFLOW_QOS2_IDS 64u /* QoS 2 uses the ids from 1 to this */
#define TF_MQTT_OUTFLOW_IDS 1024u
#define TF_MQTT_EXCHANGES_SAVED 118u
#define TF_MQTT_EXCHANGES_LISTED (TF_MQTT_EXCHANGES_SAVED + 2 * TF_MQTT_OUTFLOW_QOS2_IDS)
#define TF_MQTT_DETAIL_MAX 80u

typedef struct tf_mqtt_outflow tf_mqtt_outflow;

typedef enum tf_mqtt_stall_kind {
    TF_MQTT_STALL_NONE,
    TF_MQTT_STALL_REFUSED,
    TF_MQTT_STALL_TOO_LARGE, /* for the broker's Maximum Packet Size; it was not sent */
    TF_MQTT_STALL_CLOSES,    /* the connection ends each time it is sent */
    TF_MQTT_STALL_THROTTLED  /* the broker reports an exceeded quota or rate */
} tf_mqtt_stall_kind;

/* The broker's explanation. */
typedef struct tf_mqtt_cause {
    uint8_t reason; /* 0: it gave none */
    size_t detail_len;
    uint8_t detail[TF_MQTT_DETAIL_MAX]; /* the start of its Reason String */
} tf_mqtt_cause;

/* To be embedded. The owner sets `priority` and may read the rest. */
typedef struct tf_mqtt_queue {
    tf_priority priority;
    tf_list_node in_outflow;
    tf_mqtt_outflow *outflow;
    tf_list waiting; /* in the order of putting */
    tf_list sent;
    tf_list ahead; /* accepted before an earlier message, so they may have to be repeated after it */
    tf_list aside;
    size_t ahead_bytes;
    size_t sent_count;
    size_t waiting_bytes;
    uint64_t served; /* weighted bytes; the queue that has had the fewest goes next */
    tf_mqtt_stall_kind stall;
    tf_mqtt_cause cause;
    const tf_mqtt_outgoing *stalled_on;
    tf_time retry_at;
    tf_time stalled_at; /* the first of the failures */
    tf_time failed_at;  /* the last */
    unsigned failures;
    uint64_t launched; /* this and the next four count messages; the owner may lower them */
    uint64_t delivered;
    uint64_t set_aside; /* and stored */
    uint64_t expired;
    uint64_t discarded;
} tf_mqtt_queue;

/* What holds for one connection. */
typedef struct tf_mqtt_terms {
    tf_mqtt_version version;
    bool has_session;
    bool has_retain;
    uint8_t max_qos;
    bool is_complete; /* the broker has topic aliases, and announces no missing feature */
    uint32_t max_in_flight;
    uint32_t max_packet;
    tf_time round_trip;
} tf_mqtt_terms;

/* Each callback may be NULL, and must not call the outflow. */
typedef struct tf_mqtt_outflow_config {
    uint32_t rate;   /* messages a second; 0: no limit */
    bool sets_aside; /* otherwise a refused message stalls its queue for good */
    /* Of a retained message that is about to be sent or set aside. True: it loses its retain flag. */
    bool (*is_overtaken)(void *ctx, const tf_mqtt_outgoing *message);
    void (*sent)(void *ctx, const tf_mqtt_packet *publish);
    void (*accepted)(void *ctx, const tf_mqtt_outgoing *message);
    void (*expired)(void *ctx, const tf_mqtt_outgoing *message);
    /* The message is set aside, or stays aside. It is not called for those that follow it, or for the same refusal again. */
    void (*refused)(void *ctx, const tf_mqtt_outgoing *message, tf_mqtt_stall_kind kind, const tf_mqtt_cause *cause);
    void *ctx;
} tf_mqtt_outflow_config;

/* A QoS 2 message, by the low bits of its numbers, and how far it has come. */
typedef struct tf_mqtt_exchange {
    uint32_t channel;
    uint32_t epoch;
    uint32_t seq;
    uint8_t id; /* under which the broker may hold it; 0: the broker has received it */
} tf_mqtt_exchange;

static inline bool tf_mqtt_exchange_is_before(const tf_mqtt_exchange *exchange, uint64_t seq)
{
    return exchange->seq - (uint32_t)seq > UINT32_MAX / 2;
}

/* Of messages, since the start. */
typedef struct tf_mqtt_outflow_counts {
    uint64_t throttled;   /* refusals for a quota */
    uint64_t lowered;     /* sent at a lower QoS than their own */
    uint64_t unretained;  /* sent without their retain flag, which the broker does not support */
    uint64_t unconfirmed; /* of QoS 0, on their way when a connection broke */
    uint64_t qos2_steps;  /* changes of exchanges that a later process has to know */
} tf_mqtt_outflow_counts;

tf_mqtt_cause tf_mqtt_cause_of(const tf_mqtt_packet *packet);

/* NULL: out of memory. */
tf_mqtt_outflow *tf_mqtt_outflow_new(const tf_mem *mem, uint64_t hash_key);
/* Remove its queues first. NULL is fine. */
void tf_mqtt_outflow_free(tf_mqtt_outflow *outflow);
/* Before the first connection. Without it there is no rate, and nothing is set aside. */
void tf_mqtt_outflow_configure(tf_mqtt_outflow *outflow, const tf_mqtt_outflow_config *config);
tf_mqtt_outflow_counts tf_mqtt_outflow_get_counts(const tf_mqtt_outflow *outflow);
tf_mqtt_waiting *tf_mqtt_outflow_waiting(tf_mqtt_outflow *outflow);
/* Of the current or last connection. */
const tf_mqtt_terms *tf_mqtt_outflow_terms(const tf_mqtt_outflow *outflow);

void tf_mqtt_queue_add(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue);
/* Unless the queue is empty, the outflow must not be used again. */
void tf_mqtt_queue_remove(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue);
bool tf_mqtt_queue_has_room(const tf_mqtt_queue *queue);
/* Copies a message. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_queue_put(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, const tf_mqtt_outgoing *message);
/* The seq of the oldest message that is not finished, or that waits to be sent. False: there is none. */
bool tf_mqtt_queue_oldest(const tf_mqtt_queue *queue, uint64_t *seq);
bool tf_mqtt_queue_first_unsent(const tf_mqtt_queue *queue, uint64_t *seq);
/* Gives up the messages below `seq` that are not in flight. */
void tf_mqtt_queue_discard(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, uint64_t seq);

/* Iterates over the messages that were set aside, oldest first; start with NULL. Each holds back its queue's oldest seq. */
const tf_mqtt_outgoing *tf_mqtt_outflow_next_aside(const tf_mqtt_outflow *outflow, const tf_mqtt_outgoing *after);
/* The owner has stored the first of them as `seq`. 0: it cannot. */
void tf_mqtt_outflow_finish_aside(tf_mqtt_outflow *outflow, uint64_t seq);

void tf_mqtt_outflow_connect(tf_mqtt_outflow *outflow, const tf_mqtt_terms *terms);
/* `blame` is NULL, unless a message in flight may have made the broker end the connection. */
void tf_mqtt_outflow_disconnect(tf_mqtt_outflow *outflow, tf_time now, const tf_mqtt_cause *blame);
/* The bridge is about to write DISCONNECT, so the broker reads everything that was sent. */
void tf_mqtt_outflow_leave(tf_mqtt_outflow *outflow);
/* After a disconnect: a prompt new connection helps to find the message that was its cause. */
bool tf_mqtt_outflow_is_searching(const tf_mqtt_outflow *outflow);
/* The next PUBLISH or PUBREL to write, valid until the next call of this function. False: none may go now. */
bool tf_mqtt_outflow_next(tf_mqtt_outflow *outflow, tf_time now, int64_t wall_ms, tf_mqtt_packet *out);
/* Takes PUBACK, PUBREC and PUBCOMP. True: write PUBREL. */
bool tf_mqtt_outflow_answer(tf_mqtt_outflow *outflow, tf_time now, const tf_mqtt_packet *packet);
/* The earliest time after `now` at which a waiting message may become due. */
tf_time tf_mqtt_outflow_deadline(const tf_mqtt_outflow *outflow, tf_time now);

/* For the journal: the open exchanges, then the last completed ones. Returns their number. */
size_t tf_mqtt_outflow_list_exchanges(const tf_mqtt_outflow *outflow, tf_mqtt_exchange out[TF_MQTT_EXCHANGES_LISTED]);
/* Before the first connection: an exchange of an earlier process. An invalid one is ignored. */
void tf_mqtt_outflow_inherit(tf_mqtt_outflow *outflow, const tf_mqtt_exchange *exchange);
/* True if an exchange uses this QoS 2 id. */
bool tf_mqtt_outflow_holds_id(const tf_mqtt_outflow *outflow, uint16_t id);
/* True once after an inherited exchange has lost its message. Release the unused ids before sending anything else. */
bool tf_mqtt_outflow_take_sweep(tf_mqtt_outflow *outflow);

/* When the oldest message in flight was sent. TF_NEVER: there is none. */
tf_time tf_mqtt_outflow_waiting_since(const tf_mqtt_outflow *outflow);
bool tf_mqtt_outflow_has_open_qos2(const tf_mqtt_outflow *outflow);
/* True if a message with this topic and payload waits for its ack. */
bool tf_mqtt_outflow_is_in_flight(const tf_mqtt_outflow *outflow, const tf_mqtt_packet *publish);
/* The size of the largest message that may still be on its way. */
size_t tf_mqtt_outflow_largest(const tf_mqtt_outflow *outflow);

/* QoS 0 has no acks, so PINGRESP shows that such messages have arrived. */
bool tf_mqtt_outflow_wants_ping(const tf_mqtt_outflow *outflow);
void tf_mqtt_outflow_pinged(tf_mqtt_outflow *outflow);
/* Every PINGREQ is answered. */
void tf_mqtt_outflow_ponged(tf_mqtt_outflow *outflow, tf_time now, tf_time round_trip);

#endif
