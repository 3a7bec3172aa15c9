#include "node/mqtt/bridge/outflow.h"

#include "node/base/backoff.h"
#include "node/base/keep.h"
#include "node/mqtt/codec/meta.h"

#define QUEUE_BYTES ((size_t)32 << 10)
#define WINDOW_LEAST ((size_t)8 << 10)
#define WINDOW_MOST ((size_t)1 << 20)
#define DELAY_TOLERATED (100 * TF_MS) /* on top of twice the shortest round trip */
#define CLASS_WEIGHT 20u              /* a priority gets so many times the bytes of the next */
#define CLOSES_TO_ISOLATE 2u
#define EXCHANGE_BYTES 300u /* the packets of a PUBLISH and its answer, without the message */

typedef struct flight {
    tf_list_node in_queue;
    tf_list_node in_wire;
    tf_mqtt_queue *queue;
    tf_mqtt_outgoing message;
    size_t size;
    size_t packet_size;
    tf_time sent_at;
    unsigned closes; /* connections that ended while it was in flight */
    uint16_t id;     /* 0: none */
    uint8_t qos;     /* as it was sent under that id */
    bool is_released;
    bool is_dropped; /* only its id remains to be released */
    uint8_t bytes[];
} flight;

struct tf_mqtt_outflow {
    const tf_mem *mem;
    tf_mqtt_terms terms;
    tf_list queues;
    tf_list wire; /* flights, in the order of sending */
    size_t wire_count;
    size_t wire_bytes;
    size_t unpinged_bytes; /* this and the next: of QoS 0 */
    size_t pinged_bytes;
    size_t largest;
    size_t window;
    uint64_t clock; /* `served` of the queue that sent last */
    flight *spent;  /* the last QoS 0 message, which the caller may still read */
    uint16_t last_id;
    uint8_t expiry[TF_MQTT_NUMBER_PROPERTY_MAX];
    flight *by_id[TF_MQTT_OUTFLOW_IDS + 1];
};

static flight *flight_at(const tf_list *list, const tf_list_node *node)
{
    return node == &list->head ? NULL : TF_CONTAINER((uintptr_t)node, flight, in_queue);
}

static flight *first_waiting(const tf_mqtt_queue *queue)
{
    return flight_at(&queue->waiting, queue->waiting.head.next);
}

static flight *first_on_wire(const tf_mqtt_outflow *outflow)
{
    return tf_list_is_empty(&outflow->wire) ? NULL : TF_CONTAINER(outflow->wire.head.next, flight, in_wire);
}

static tf_mqtt_queue *next_queue(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    tf_list_node *at = queue == NULL ? outflow->queues.head.next : queue->in_outflow.next;
    return at == &outflow->queues.head ? NULL : TF_CONTAINER(at, tf_mqtt_queue, in_outflow);
}

static size_t bytes_in_flight(const tf_mqtt_outflow *outflow)
{
    return outflow->wire_bytes + outflow->unpinged_bytes + outflow->pinged_bytes;
}

tf_mqtt_cause tf_mqtt_cause_of(const tf_mqtt_packet *packet)
{
    tf_mqtt_cause cause = {.reason = packet->reason};
    tf_mqtt_property text;
    if (tf_mqtt_properties_find(packet->properties, TF_MQTT_PROP_REASON_STRING, &text) && text.value.len > 0) {
        cause.detail_len = text.value.len < TF_MQTT_DETAIL_MAX ? text.value.len : TF_MQTT_DETAIL_MAX;
        memcpy(cause.detail, text.value.data, cause.detail_len);
    }
    return cause;
}

/* -- flights ------------------------------------------------------------------------------------------------------- */

static void release_id(tf_mqtt_outflow *outflow, flight *f)
{
    outflow->by_id[f->id] = NULL;
    f->id = 0;
    f->is_released = false;
}

/* The ids in use ascend with their messages, because a start after a crash releases them all in that order. 0: none. */
static uint16_t free_qos2_id(const tf_mqtt_outflow *outflow)
{
    uint16_t highest = TF_MQTT_OUTFLOW_QOS2_IDS;
    while (highest > 0 && outflow->by_id[highest] == NULL) {
        highest--;
    }
    return highest < TF_MQTT_OUTFLOW_QOS2_IDS ? (uint16_t)(highest + 1) : 0;
}

static uint16_t free_qos1_id(tf_mqtt_outflow *outflow)
{
    const unsigned count = TF_MQTT_OUTFLOW_IDS - TF_MQTT_OUTFLOW_QOS2_IDS;
    for (unsigned tries = 0; tries < count; tries++) {
        uint16_t id = (uint16_t)(TF_MQTT_OUTFLOW_QOS2_IDS + 1 + outflow->last_id++ % count);
        if (outflow->by_id[id] == NULL) {
            return id;
        }
    }
    return 0;
}

static bool take_id(tf_mqtt_outflow *outflow, flight *f)
{
    if (f->id == 0) {
        f->id = f->qos == 2 ? free_qos2_id(outflow) : free_qos1_id(outflow);
        outflow->by_id[f->id] = f->id != 0 ? f : NULL;
    }
    return f->id != 0;
}

static void detach(tf_mqtt_outflow *outflow, flight *f)
{
    if (tf_list_has(&f->in_wire)) {
        tf_list_remove(&f->in_wire);
        outflow->wire_count--;
        outflow->wire_bytes -= f->packet_size;
    } else {
        f->queue->waiting_bytes -= f->size;
    }
    tf_list_remove(&f->in_queue);
}

static void end_stall(const flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    if (queue->stalled_on == &f->message) {
        queue->stall = TF_MQTT_STALL_NONE;
        queue->stalled_on = NULL;
        queue->retry_at = 0;
        queue->failures = 0;
    }
}

static void finish(tf_mqtt_outflow *outflow, flight *f)
{
    end_stall(f);
    detach(outflow, f);
    release_id(outflow, f);
    tf_free(outflow->mem, f, f->size);
}

/* The broker may hold its QoS 2 id, and would take the next message with that id for a duplicate. */
static void drop(tf_mqtt_outflow *outflow, flight *f)
{
    if (f->id != 0 && f->qos == 2) {
        end_stall(f);
        f->is_released = f->is_dropped = true;
        f->closes = 0;
    } else {
        finish(outflow, f);
    }
}

static void put_back(tf_mqtt_outflow *outflow, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    detach(outflow, f);
    tf_list_node *at = queue->waiting.head.next;
    while (at != &queue->waiting.head && flight_at(&queue->waiting, at)->message.seq < f->message.seq) {
        at = at->next;
    }
    tf_list_insert(at, &f->in_queue);
    queue->waiting_bytes += f->size;
}

/* The bytes of one retry of each stalled queue. A new connection counts as a large message. */
static uint64_t cost_of_retries(const tf_mqtt_outflow *outflow)
{
    uint64_t bytes = 0;
    for (const tf_mqtt_queue *queue = NULL; (queue = next_queue(outflow, queue)) != NULL;) {
        if (queue->stall == TF_MQTT_STALL_REFUSED || queue->stall == TF_MQTT_STALL_CLOSES) {
            bytes += TF_CONST_CONTAINER(queue->stalled_on, flight, message)->packet_size;
            bytes += queue->stall == TF_MQTT_STALL_CLOSES ? TF_RESEND_SMALL : EXCHANGE_BYTES;
        }
    }
    return bytes;
}

/* MQTT has no way to ask whether a message would be accepted, so the message itself is the probe. */
static void stall(const tf_mqtt_outflow *outflow, const flight *f, tf_time now, tf_mqtt_stall_kind kind,
                  const tf_mqtt_cause *cause)
{
    tf_mqtt_queue *queue = f->queue;
    if (queue->stalled_on == NULL || f->message.seq <= queue->stalled_on->seq) {
        queue->stall = kind;
        queue->cause = *cause;
        queue->stalled_on = &f->message;
        if (queue->failures == 0) {
            queue->stalled_at = now;
        }
        uint64_t cost = kind == TF_MQTT_STALL_TOO_LARGE ? 0 : cost_of_retries(outflow);
        queue->retry_at = now + tf_time_max(tf_backoff_restart(queue->failures++, now),
                                            tf_backoff_resend(now - queue->stalled_at, cost, now));
    }
}

/* -- queues -------------------------------------------------------------------------------------------------------- */

tf_mqtt_outflow *tf_mqtt_outflow_new(const tf_mem *mem)
{
    tf_mqtt_outflow *outflow = tf_alloc(mem, sizeof(*outflow));
    if (outflow != NULL) {
        memset(outflow, 0, sizeof(*outflow));
        outflow->mem = mem;
        tf_list_init(&outflow->queues);
        tf_list_init(&outflow->wire);
    }
    return outflow;
}

static void free_spent(tf_mqtt_outflow *outflow)
{
    if (outflow->spent != NULL) {
        tf_free(outflow->mem, outflow->spent, outflow->spent->size);
        outflow->spent = NULL;
    }
}

void tf_mqtt_outflow_free(tf_mqtt_outflow *outflow)
{
    if (outflow != NULL) {
        free_spent(outflow);
        tf_free(outflow->mem, outflow, sizeof(*outflow));
    }
}

void tf_mqtt_queue_add(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue)
{
    *queue = (tf_mqtt_queue){.priority = TF_PRIORITY_NORMAL};
    tf_list_init(&queue->waiting);
    tf_list_init(&queue->sent);
    tf_list_append(&outflow->queues, &queue->in_outflow);
}

void tf_mqtt_queue_remove(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue)
{
    const tf_list *lists[] = {&queue->waiting, &queue->sent};
    for (size_t i = 0; i < 2; i++) {
        for (flight *f = flight_at(lists[i], lists[i]->head.next), *next = NULL; f != NULL; f = next) {
            next = flight_at(lists[i], f->in_queue.next);
            finish(outflow, f);
        }
    }
    tf_list_remove(&queue->in_outflow);
}

bool tf_mqtt_queue_has_room(const tf_mqtt_queue *queue)
{
    return queue->stall == TF_MQTT_STALL_NONE && queue->waiting_bytes < QUEUE_BYTES;
}

tf_err tf_mqtt_queue_put(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, const tf_mqtt_outgoing *message)
{
    size_t size = sizeof(flight) + message->topic.len + message->properties.len + message->payload.len;
    flight *f = tf_alloc(outflow->mem, size);
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (flight){.queue = queue, .message = *message, .size = size};
    uint8_t *at = f->bytes;
    f->message.topic = tf_keep(&at, message->topic);
    f->message.properties = tf_keep(&at, message->properties);
    f->message.payload = tf_keep(&at, message->payload);
    if (tf_list_is_empty(&queue->waiting) && queue->served < outflow->clock) {
        queue->served = outflow->clock;
    }
    tf_list_append(&queue->waiting, &f->in_queue);
    queue->waiting_bytes += size;
    return TF_OK;
}

bool tf_mqtt_queue_oldest(const tf_mqtt_queue *queue, uint64_t *seq)
{
    const flight *oldest = first_waiting(queue);
    for (const flight *f = flight_at(&queue->sent, queue->sent.head.next); f != NULL;
         f = flight_at(&queue->sent, f->in_queue.next)) {
        oldest = oldest == NULL || f->message.seq < oldest->message.seq ? f : oldest;
    }
    if (oldest != NULL) {
        *seq = oldest->message.seq;
    }
    return oldest != NULL;
}

void tf_mqtt_queue_discard(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, uint64_t seq)
{
    for (flight *f = first_waiting(queue), *next = NULL; f != NULL && f->message.seq < seq; f = next) {
        next = flight_at(&queue->waiting, f->in_queue.next);
        if (!f->is_released) {
            queue->discarded++;
            drop(outflow, f);
        }
    }
}

/* -- connections --------------------------------------------------------------------------------------------------- */

/* A broker that has lost the session has also lost the QoS 2 messages that were not released, so they go again. */
void tf_mqtt_outflow_connect(tf_mqtt_outflow *outflow, const tf_mqtt_terms *terms)
{
    outflow->terms = *terms;
    outflow->window = 2 * WINDOW_LEAST;
    for (unsigned id = 1; id <= TF_MQTT_OUTFLOW_IDS; id++) {
        flight *f = outflow->by_id[id];
        if (f == NULL || (terms->has_session && f->qos <= terms->max_qos)) {
            continue;
        }
        if (f->is_dropped) {
            finish(outflow, f);
        } else {
            release_id(outflow, f);
        }
    }
}

/* Messages that were in flight at several closes go alone, so that the next close shows which one is the cause. */
void tf_mqtt_outflow_disconnect(tf_mqtt_outflow *outflow, tf_time now, const tf_mqtt_cause *blame)
{
    while (!tf_list_is_empty(&outflow->wire)) {
        flight *f = TF_CONTAINER(outflow->wire.head.prev, flight, in_wire);
        put_back(outflow, f);
        if (blame != NULL && !f->is_released && f->closes++ >= CLOSES_TO_ISOLATE) {
            stall(outflow, f, now, TF_MQTT_STALL_CLOSES, blame);
        }
    }
    outflow->unpinged_bytes = outflow->pinged_bytes = 0;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static uint64_t cost_of(const flight *f)
{
    tf_priority priority = f->queue->priority;
    uint64_t cost = f->message.topic.len + f->message.properties.len + f->message.payload.len;
    cost *= priority == TF_PRIORITY_HIGH ? 1 : CLASS_WEIGHT;
    return cost * (priority == TF_PRIORITY_LOW ? CLASS_WEIGHT : 1);
}

/* QoS 2 resends go first, because the broker counts them against its Receive Maximum already. */
static flight *choose(tf_mqtt_outflow *outflow, tf_time now)
{
    flight *best = NULL;
    uint64_t lowest = UINT64_MAX;
    for (tf_mqtt_queue *queue = NULL; (queue = next_queue(outflow, queue)) != NULL;) {
        flight *f = first_waiting(queue);
        if (queue->stall != TF_MQTT_STALL_NONE && (now < queue->retry_at || !tf_list_is_empty(&queue->sent))) {
            queue->served = queue->served < outflow->clock ? outflow->clock : queue->served;
        } else if (f != NULL) {
            uint64_t rank = f->id != 0 && f->qos == 2 ? 0 : queue->served + cost_of(f);
            best = rank < lowest ? f : best;
            lowest = rank < lowest ? rank : lowest;
        }
    }
    return best;
}

static bool may_send(const tf_mqtt_outflow *outflow, const flight *f)
{
    const flight *first = first_on_wire(outflow);
    if (first != NULL && (first->closes >= CLOSES_TO_ISOLATE || f->closes >= CLOSES_TO_ISOLATE)) {
        return false;
    }
    size_t window = f->queue->priority == TF_PRIORITY_HIGH ? 2 * outflow->window : outflow->window;
    return bytes_in_flight(outflow) < window && (f->qos == 0 || outflow->wire_count < outflow->terms.max_in_flight);
}

static tf_mqtt_packet packet_of(tf_mqtt_outflow *outflow, const flight *f, int64_t wall_ms)
{
    if (f->is_released) {
        return (tf_mqtt_packet){.type = TF_MQTT_PUBREL};
    }
    tf_writer w;
    tf_wr_init(&w, outflow->expiry, sizeof(outflow->expiry));
    tf_mqtt_expiry_write(&w, f->message.expires_ms, wall_ms);
    return (tf_mqtt_packet){.type = TF_MQTT_PUBLISH,
                            .qos = f->qos,
                            .retain = f->message.retain && outflow->terms.has_retain,
                            .dup = f->id != 0,
                            .topic = f->message.topic,
                            .payload = f->message.payload,
                            .properties = f->message.properties,
                            .properties_after = tf_slice_of(outflow->expiry, tf_wr_len(&w))};
}

static void launch(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    tf_mqtt_queue *queue = f->queue;
    outflow->clock = queue->served > outflow->clock ? queue->served : outflow->clock;
    queue->served += cost_of(f);
    if (bytes_in_flight(outflow) == 0 || f->packet_size > outflow->largest) {
        outflow->largest = f->packet_size;
    }
    detach(outflow, f);
    if (f->qos == 0) {
        end_stall(f);
        queue->delivered++;
        outflow->unpinged_bytes += f->packet_size;
        outflow->spent = f;
        return;
    }
    f->sent_at = now;
    tf_list_append(&queue->sent, &f->in_queue);
    tf_list_append(&outflow->wire, &f->in_wire);
    outflow->wire_count++;
    outflow->wire_bytes += f->packet_size;
}

bool tf_mqtt_outflow_next(tf_mqtt_outflow *outflow, tf_time now, int64_t wall_ms, tf_mqtt_packet *out)
{
    free_spent(outflow);
    for (flight *f; (f = choose(outflow, now)) != NULL;) {
        if (!f->is_released && f->message.expires_ms != 0 && f->message.expires_ms <= wall_ms) {
            f->queue->expired++;
            drop(outflow, f);
            continue;
        }
        if (f->id == 0) {
            f->qos = f->message.qos < outflow->terms.max_qos ? f->message.qos : outflow->terms.max_qos;
        }
        if (!may_send(outflow, f)) {
            return false;
        }
        *out = packet_of(outflow, f, wall_ms);
        f->packet_size = tf_mqtt_packet_size(out, outflow->terms.version);
        if (f->packet_size > outflow->terms.max_packet) {
            stall(outflow, f, now, TF_MQTT_STALL_TOO_LARGE, &(tf_mqtt_cause){.reason = TF_MQTT_PACKET_TOO_LARGE});
            continue;
        }
        if (f->qos > 0 && !take_id(outflow, f)) {
            return false;
        }
        out->id = f->id;
        launch(outflow, f, now);
        return true;
    }
    return false;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

/* The window grows while round trips stay short, and shrinks when bytes queue up somewhere on the path. */
static void adapt_window(tf_mqtt_outflow *outflow, size_t bytes, tf_time round_trip)
{
    tf_time *shortest = &outflow->terms.round_trip;
    *shortest = tf_time_min(*shortest, round_trip);
    if (round_trip <= 2 * *shortest + DELAY_TOLERATED) {
        size_t grown = outflow->window + (2 * bytes_in_flight(outflow) >= outflow->window ? bytes : 0);
        outflow->window = grown < WINDOW_MOST ? grown : WINDOW_MOST;
    } else if (outflow->window > WINDOW_LEAST) {
        outflow->window = outflow->window > WINDOW_LEAST + bytes / 2 ? outflow->window - bytes / 2 : WINDOW_LEAST;
    } else if (bytes_in_flight(outflow) <= WINDOW_LEAST + WINDOW_LEAST / 4) { /* the path has become longer */
        *shortest += *shortest / 8 + TF_MS;
    }
}

bool tf_mqtt_outflow_answer(tf_mqtt_outflow *outflow, tf_time now, const tf_mqtt_packet *packet)
{
    flight *f = packet->id <= TF_MQTT_OUTFLOW_IDS ? outflow->by_id[packet->id] : NULL;
    if (f == NULL || !tf_list_has(&f->in_wire) ||
        packet->type != (f->qos == 1 ? TF_MQTT_PUBACK : (f->is_released ? TF_MQTT_PUBCOMP : TF_MQTT_PUBREC))) {
        return false;
    }
    if (packet->type == TF_MQTT_PUBCOMP) {
        f->queue->delivered += !f->is_dropped;
        finish(outflow, f);
        return false;
    }
    adapt_window(outflow, f->packet_size, now - f->sent_at);
    f->closes = 0;
    if (packet->reason >= TF_MQTT_UNSPECIFIED_ERROR) {
        tf_mqtt_cause cause = tf_mqtt_cause_of(packet);
        put_back(outflow, f);
        release_id(outflow, f);
        stall(outflow, f, now, TF_MQTT_STALL_REFUSED, &cause);
        return false;
    }
    if (packet->type == TF_MQTT_PUBREC) {
        f->is_released = true;
        return true;
    }
    f->queue->delivered++;
    finish(outflow, f);
    return false;
}

tf_time tf_mqtt_outflow_deadline(const tf_mqtt_outflow *outflow, tf_time now)
{
    tf_time deadline = TF_NEVER;
    for (const tf_mqtt_queue *queue = NULL; (queue = next_queue(outflow, queue)) != NULL;) {
        deadline = queue->retry_at > now ? tf_time_min(deadline, queue->retry_at) : deadline;
    }
    return deadline;
}

tf_time tf_mqtt_outflow_waiting_since(const tf_mqtt_outflow *outflow)
{
    const flight *first = first_on_wire(outflow);
    return first != NULL ? first->sent_at : TF_NEVER;
}

size_t tf_mqtt_outflow_largest(const tf_mqtt_outflow *outflow)
{
    return bytes_in_flight(outflow) > 0 ? outflow->largest : 0;
}

bool tf_mqtt_outflow_wants_ping(const tf_mqtt_outflow *outflow)
{
    return 2 * outflow->unpinged_bytes >= outflow->window;
}

void tf_mqtt_outflow_pinged(tf_mqtt_outflow *outflow)
{
    outflow->pinged_bytes += outflow->unpinged_bytes;
    outflow->unpinged_bytes = 0;
}

void tf_mqtt_outflow_ponged(tf_mqtt_outflow *outflow, tf_time round_trip)
{
    if (outflow->pinged_bytes > 0) {
        adapt_window(outflow, outflow->pinged_bytes, round_trip);
    }
    outflow->pinged_bytes = 0;
}
