/* The state that outflow.c, which sends, shares with outflow_refusal.c and outflow_exchanges.c. */
#ifndef TF_NODE_MQTT_BRIDGE_OUTFLOW_INTERNAL_H
#define TF_NODE_MQTT_BRIDGE_OUTFLOW_INTERNAL_H

#include "node/mqtt/bridge/outflow.h"
#include "node/mqtt/bridge/pace.h"

#define TF_MQTT_CLOSES_TO_ISOLATE 2u

/* The list of its queue that holds a flight. */
typedef enum tf_mqtt_place { TF_MQTT_WAITING, TF_MQTT_SENT, TF_MQTT_AHEAD, TF_MQTT_ASIDE } tf_mqtt_place;

typedef struct tf_mqtt_flight {
    tf_list_node in_queue;
    tf_list_node in_outflow; /* `wire` while it is sent, and `aside` */
    tf_mqtt_queue *queue;
    tf_mqtt_outgoing message;
    tf_mqtt_place place;
    uint64_t order; /* ascends within its queue */
    size_t size;
    size_t packet_size;
    tf_time sent_at;
    tf_time excused_until; /* closes are blamed on the link until then; 0: none was */
    uint64_t sent_as;      /* its place among the launches */
    uint64_t qos0_before;  /* the outflow's count when it was sent */
    unsigned closes;       /* connections that ended while it was in flight */
    uint16_t id;           /* 0: none */
    uint8_t qos;           /* as it was sent under that id */
    bool is_counted;       /* as delivered */
    bool is_lowered;
    bool is_released;
    bool is_dropped; /* only its id remains to be released */
    uint8_t bytes[];
} tf_mqtt_flight;

/* Counts of QoS 0 messages since the start. They have no acks, so the answers to later packets confirm them. */
typedef struct tf_mqtt_qos0 {
    uint64_t sent;
    uint64_t pinged;
    uint64_t confirmed;
    uint64_t aged;  /* these were sent so long ago that a broker which closes has read them */
    uint64_t aging; /* and these before `aging_since` */
    tf_time aging_since;
    tf_time sent_at; /* the last */
    size_t unpinged_bytes;
    size_t pinged_bytes;
} tf_mqtt_qos0;

typedef struct tf_mqtt_shape {
    size_t levels;
    size_t topic_len;
    size_t size;
    bool retain;
} tf_mqtt_shape;

/* The QoS 2 exchanges that have no flight. */
typedef struct tf_mqtt_exchanges {
    tf_mqtt_exchange inherited[TF_MQTT_EXCHANGES_SAVED]; /* until their messages are read again */
    size_t inherited_count;
    bool is_reserved[TF_MQTT_OUTFLOW_QOS2_IDS + 1]; /* by one of them */
    size_t reserved_count;
    tf_time claim_by; /* they are abandoned then */
    bool needs_sweep;
    tf_mqtt_exchange completed[TF_MQTT_OUTFLOW_QOS2_IDS]; /* a ring; the stored cursors may not have passed them */
    uint64_t completed_count;
} tf_mqtt_exchanges;

struct tf_mqtt_outflow {
    const tf_mem *mem;
    tf_mqtt_outflow_config config;
    tf_mqtt_terms terms;
    tf_mqtt_outflow_counts counts;
    tf_mqtt_pace pace;
    tf_mqtt_waiting waiting;
    tf_mqtt_shape accepted; /* the largest dimensions that the broker has taken */
    tf_mqtt_qos0 qos0;
    tf_mqtt_exchanges exchanges;
    tf_list queues;
    tf_list wire;  /* flights, in the order of sending */
    tf_list aside; /* flights, in the order of their refusal */
    size_t wire_count;
    size_t qos2_count; /* on the wire */
    size_t wire_bytes;
    size_t waiting_bytes;
    size_t aside_bytes;
    size_t largest;
    size_t window;
    uint64_t clock;      /* `served` of the queue that sent last */
    uint64_t last_order; /* of all queues */
    uint64_t launches;
    unsigned searches; /* since the broker last took a message */
    bool is_searching;
    bool has_just_refused;   /* the last answer on this connection was a refusal */
    bool closes_at_refusals; /* as Mosquitto 2.0.11 does without a queue limit */
    bool is_trial_pinged;
    bool awaits_qos0;      /* a message that goes alone waits until the QoS 0 messages before it are confirmed */
    tf_mqtt_flight *spent; /* the last QoS 0 message, which the caller may still read */
    uint16_t last_id;
    uint8_t expiry[TF_MQTT_NUMBER_PROPERTY_MAX];
    tf_mqtt_flight *by_id[TF_MQTT_OUTFLOW_IDS + 1];
};

/* Iterates over a list of a queue; start with NULL. */
static inline tf_mqtt_flight *tf_mqtt_flight_next(const tf_list *list, const tf_mqtt_flight *after)
{
    tf_list_node *at = after == NULL ? list->head.next : after->in_queue.next;
    return at == &list->head ? NULL : TF_CONTAINER(at, tf_mqtt_flight, in_queue);
}

static inline tf_mqtt_queue *tf_mqtt_queue_next(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *after)
{
    tf_list_node *at = after == NULL ? outflow->queues.head.next : after->in_outflow.next;
    return at == &outflow->queues.head ? NULL : TF_CONTAINER(at, tf_mqtt_queue, in_outflow);
}

static inline bool tf_mqtt_flight_is_risky_retry(const tf_mqtt_outflow *outflow, const tf_mqtt_flight *f)
{
    return f->message.retry == TF_MQTT_RETRY_DOUBTFUL && (f->message.may_close || outflow->closes_at_refusals);
}

/* -- outflow.c ----------------------------------------------------------------------------------------------------- */

/* These two take a waiting flight. False: out of memory. The second hands it to the owner, unless it is stored already. */
bool tf_mqtt_flight_prepare_aside(tf_mqtt_outflow *outflow, tf_mqtt_flight *f);
void tf_mqtt_flight_move_aside(tf_mqtt_outflow *outflow, tf_mqtt_flight *f);
/* True if an older message of its topic still awaits the broker's acceptance. */
bool tf_mqtt_flight_is_ahead(const tf_mqtt_flight *f);

/* -- outflow_exchanges.c ------------------------------------------------------------------------------------------- */

/* The outflow has new terms. */
void tf_mqtt_exchanges_connect(tf_mqtt_outflow *outflow);
/* Gives the next message of each queue the id that it had in an earlier process, and abandons exchanges without a message. */
void tf_mqtt_exchanges_claim(tf_mqtt_outflow *outflow, tf_time now);
/* True once if the broker has received this waiting message from an earlier process. */
bool tf_mqtt_exchanges_take_received(tf_mqtt_outflow *outflow, const tf_mqtt_flight *f);
void tf_mqtt_exchanges_note_completed(tf_mqtt_outflow *outflow, const tf_mqtt_flight *f);

/* -- outflow_refusal.c --------------------------------------------------------------------------------------------- */

/* These three take a waiting flight, which they may set aside. The broker has refused it. */
void tf_mqtt_refusal_take(tf_mqtt_outflow *outflow, tf_mqtt_flight *f, tf_time now, tf_mqtt_stall_kind kind,
                          const tf_mqtt_cause *cause);
/* The broker may have ended the connection while it was in flight. */
void tf_mqtt_refusal_take_close(tf_mqtt_outflow *outflow, tf_mqtt_flight *f, tf_time now, const tf_mqtt_cause *cause);
/* An older message of its topic is aside. False: out of memory. */
bool tf_mqtt_refusal_follow(tf_mqtt_outflow *outflow, tf_mqtt_flight *f);
/* The broker may have ended the connection, and its flights wait again. */
void tf_mqtt_refusal_note_close(tf_mqtt_outflow *outflow);
void tf_mqtt_refusal_note_accepted(tf_mqtt_outflow *outflow, const tf_mqtt_flight *f, tf_time now);
/* True if it exceeds a limit that brokers commonly have and cannot announce, and no such message was accepted yet. */
bool tf_mqtt_refusal_is_likely(const tf_mqtt_outflow *outflow, const tf_mqtt_flight *f);

#endif
