#include "node/mqtt/bridge/outbox.h"

#include "node/base/keep.h"
#include "node/mqtt/codec/meta.h"

#define QUEUE_BYTES ((size_t)32 << 10)
#define WINDOW_LEAST ((size_t)8 << 10)
#define WINDOW_MOST ((size_t)1 << 20)
#define DELAY_TOLERATED (100 * TF_MS) /* on top of twice the shortest round trip */
#define CLASS_WEIGHT 20u              /* a priority gets so many times the bytes of the next */
#define CLOSES_TO_ISOLATE 2u
#define RETRY_LEAST (500 * TF_MS)
#define RETRY_MOST (16 * TF_SECOND)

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

struct tf_mqtt_outbox {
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
    flight *by_id[TF_MQTT_OUTBOX_IDS + 1];
};

static flight *flight_at(const tf_list *list, const tf_list_node *node)
{
    return node == &list->head ? NULL : TF_CONTAINER((uintptr_t)node, flight, in_queue);
}

static flight *first_waiting(const tf_mqtt_queue *queue)
{
    return flight_at(&queue->waiting, queue->waiting.head.next);
}

static flight *first_on_wire(const tf_mqtt_outbox *outbox)
{
    return tf_list_is_empty(&outbox->wire) ? NULL : TF_CONTAINER(outbox->wire.head.next, flight, in_wire);
}

static tf_mqtt_queue *next_queue(const tf_mqtt_outbox *outbox, const tf_mqtt_queue *queue)
{
    tf_list_node *at = queue == NULL ? outbox->queues.head.next : queue->in_outbox.next;
    return at == &outbox->queues.head ? NULL : TF_CONTAINER(at, tf_mqtt_queue, in_outbox);
}

static size_t bytes_in_flight(const tf_mqtt_outbox *outbox)
{
    return outbox->wire_bytes + outbox->unpinged_bytes + outbox->pinged_bytes;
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

static void release_id(tf_mqtt_outbox *outbox, flight *f)
{
    outbox->by_id[f->id] = NULL;
    f->id = 0;
    f->is_released = false;
}

static bool take_id(tf_mqtt_outbox *outbox, flight *f)
{
    unsigned first = f->qos == 2 ? 1 : TF_MQTT_OUTBOX_QOS2_IDS + 1;
    unsigned count = f->qos == 2 ? TF_MQTT_OUTBOX_QOS2_IDS : TF_MQTT_OUTBOX_IDS - TF_MQTT_OUTBOX_QOS2_IDS;
    for (unsigned tries = 0; f->id == 0 && tries < count; tries++) {
        uint16_t id = (uint16_t)(first + outbox->last_id++ % count);
        if (outbox->by_id[id] == NULL) {
            outbox->by_id[id] = f;
            f->id = id;
        }
    }
    return f->id != 0;
}

static void detach(tf_mqtt_outbox *outbox, flight *f)
{
    if (tf_list_has(&f->in_wire)) {
        tf_list_remove(&f->in_wire);
        outbox->wire_count--;
        outbox->wire_bytes -= f->packet_size;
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

static void finish(tf_mqtt_outbox *outbox, flight *f)
{
    end_stall(f);
    detach(outbox, f);
    release_id(outbox, f);
    tf_free(outbox->mem, f, f->size);
}

/* The broker may hold its QoS 2 id, and would take the next message with that id for a duplicate. */
static void drop(tf_mqtt_outbox *outbox, flight *f)
{
    if (f->id != 0 && f->qos == 2) {
        end_stall(f);
        f->is_released = f->is_dropped = true;
        f->closes = 0;
    } else {
        finish(outbox, f);
    }
}

static void put_back(tf_mqtt_outbox *outbox, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    detach(outbox, f);
    tf_list_node *at = queue->waiting.head.next;
    while (at != &queue->waiting.head && flight_at(&queue->waiting, at)->message.seq < f->message.seq) {
        at = at->next;
    }
    tf_list_insert(at, &f->in_queue);
    queue->waiting_bytes += f->size;
}

static void stall(const flight *f, tf_time now, tf_mqtt_stall_kind kind, const tf_mqtt_cause *cause)
{
    tf_mqtt_queue *queue = f->queue;
    if (queue->stalled_on == NULL || f->message.seq <= queue->stalled_on->seq) {
        queue->stall = kind;
        queue->cause = *cause;
        queue->stalled_on = &f->message;
        queue->retry_at = now + tf_time_min(RETRY_LEAST << queue->failures, RETRY_MOST);
        queue->failures += queue->failures < 8;
    }
}

/* -- queues -------------------------------------------------------------------------------------------------------- */

tf_mqtt_outbox *tf_mqtt_outbox_new(const tf_mem *mem)
{
    tf_mqtt_outbox *outbox = tf_alloc(mem, sizeof(*outbox));
    if (outbox != NULL) {
        memset(outbox, 0, sizeof(*outbox));
        outbox->mem = mem;
        tf_list_init(&outbox->queues);
        tf_list_init(&outbox->wire);
    }
    return outbox;
}

static void free_spent(tf_mqtt_outbox *outbox)
{
    if (outbox->spent != NULL) {
        tf_free(outbox->mem, outbox->spent, outbox->spent->size);
        outbox->spent = NULL;
    }
}

void tf_mqtt_outbox_free(tf_mqtt_outbox *outbox)
{
    if (outbox != NULL) {
        free_spent(outbox);
        tf_free(outbox->mem, outbox, sizeof(*outbox));
    }
}

void tf_mqtt_queue_add(tf_mqtt_outbox *outbox, tf_mqtt_queue *queue)
{
    *queue = (tf_mqtt_queue){.priority = TF_PRIORITY_NORMAL};
    tf_list_init(&queue->waiting);
    tf_list_init(&queue->sent);
    tf_list_append(&outbox->queues, &queue->in_outbox);
}

void tf_mqtt_queue_remove(tf_mqtt_outbox *outbox, tf_mqtt_queue *queue)
{
    const tf_list *lists[] = {&queue->waiting, &queue->sent};
    for (size_t i = 0; i < 2; i++) {
        for (flight *f = flight_at(lists[i], lists[i]->head.next), *next = NULL; f != NULL; f = next) {
            next = flight_at(lists[i], f->in_queue.next);
            finish(outbox, f);
        }
    }
    tf_list_remove(&queue->in_outbox);
}

bool tf_mqtt_queue_has_room(const tf_mqtt_queue *queue)
{
    return queue->stall == TF_MQTT_STALL_NONE && queue->waiting_bytes < QUEUE_BYTES;
}

tf_err tf_mqtt_queue_put(tf_mqtt_outbox *outbox, tf_mqtt_queue *queue, const tf_mqtt_outgoing *message)
{
    size_t size = sizeof(flight) + message->topic.len + message->properties.len + message->payload.len;
    flight *f = tf_alloc(outbox->mem, size);
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (flight){.queue = queue, .message = *message, .size = size};
    uint8_t *at = f->bytes;
    f->message.topic = tf_keep(&at, message->topic);
    f->message.properties = tf_keep(&at, message->properties);
    f->message.payload = tf_keep(&at, message->payload);
    if (tf_list_is_empty(&queue->waiting) && queue->served < outbox->clock) {
        queue->served = outbox->clock;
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

void tf_mqtt_queue_discard(tf_mqtt_outbox *outbox, tf_mqtt_queue *queue, uint64_t seq)
{
    for (flight *f = first_waiting(queue), *next = NULL; f != NULL && f->message.seq < seq; f = next) {
        next = flight_at(&queue->waiting, f->in_queue.next);
        if (!f->is_released) {
            queue->discarded++;
            drop(outbox, f);
        }
    }
}

/* -- connections --------------------------------------------------------------------------------------------------- */

/* A broker that has lost the session has also lost the QoS 2 messages that were not released, so they go again. */
void tf_mqtt_outbox_connect(tf_mqtt_outbox *outbox, const tf_mqtt_terms *terms)
{
    outbox->terms = *terms;
    outbox->window = 2 * WINDOW_LEAST;
    for (unsigned id = 1; id <= TF_MQTT_OUTBOX_IDS; id++) {
        flight *f = outbox->by_id[id];
        if (f == NULL || (terms->has_session && f->qos <= terms->max_qos)) {
            continue;
        }
        if (f->is_dropped) {
            finish(outbox, f);
        } else {
            release_id(outbox, f);
        }
    }
}

/* Messages that were in flight at several closes go alone, so that the next close shows which one is the cause. */
void tf_mqtt_outbox_disconnect(tf_mqtt_outbox *outbox, tf_time now, const tf_mqtt_cause *blame)
{
    while (!tf_list_is_empty(&outbox->wire)) {
        flight *f = TF_CONTAINER(outbox->wire.head.prev, flight, in_wire);
        put_back(outbox, f);
        if (blame != NULL && !f->is_released && f->closes++ >= CLOSES_TO_ISOLATE) {
            stall(f, now, TF_MQTT_STALL_CLOSES, blame);
        }
    }
    outbox->unpinged_bytes = outbox->pinged_bytes = 0;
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
static flight *choose(tf_mqtt_outbox *outbox, tf_time now)
{
    flight *best = NULL;
    uint64_t lowest = UINT64_MAX;
    for (tf_mqtt_queue *queue = NULL; (queue = next_queue(outbox, queue)) != NULL;) {
        flight *f = first_waiting(queue);
        if (queue->stall != TF_MQTT_STALL_NONE && (now < queue->retry_at || !tf_list_is_empty(&queue->sent))) {
            queue->served = queue->served < outbox->clock ? outbox->clock : queue->served;
        } else if (f != NULL) {
            uint64_t rank = f->id != 0 && f->qos == 2 ? 0 : queue->served + cost_of(f);
            best = rank < lowest ? f : best;
            lowest = rank < lowest ? rank : lowest;
        }
    }
    return best;
}

static bool may_send(const tf_mqtt_outbox *outbox, const flight *f)
{
    const flight *first = first_on_wire(outbox);
    if (first != NULL && (first->closes >= CLOSES_TO_ISOLATE || f->closes >= CLOSES_TO_ISOLATE)) {
        return false;
    }
    size_t window = f->queue->priority == TF_PRIORITY_HIGH ? 2 * outbox->window : outbox->window;
    return bytes_in_flight(outbox) < window && (f->qos == 0 || outbox->wire_count < outbox->terms.max_in_flight);
}

static tf_mqtt_packet packet_of(tf_mqtt_outbox *outbox, const flight *f, int64_t wall_ms)
{
    if (f->is_released) {
        return (tf_mqtt_packet){.type = TF_MQTT_PUBREL};
    }
    tf_writer w;
    tf_wr_init(&w, outbox->expiry, sizeof(outbox->expiry));
    tf_mqtt_expiry_write(&w, f->message.expires_ms, wall_ms);
    return (tf_mqtt_packet){.type = TF_MQTT_PUBLISH,
                            .qos = f->qos,
                            .retain = f->message.retain && outbox->terms.has_retain,
                            .dup = f->id != 0,
                            .topic = f->message.topic,
                            .payload = f->message.payload,
                            .properties = f->message.properties,
                            .properties_after = tf_slice_of(outbox->expiry, tf_wr_len(&w))};
}

static void launch(tf_mqtt_outbox *outbox, flight *f, tf_time now)
{
    tf_mqtt_queue *queue = f->queue;
    outbox->clock = queue->served > outbox->clock ? queue->served : outbox->clock;
    queue->served += cost_of(f);
    if (bytes_in_flight(outbox) == 0 || f->packet_size > outbox->largest) {
        outbox->largest = f->packet_size;
    }
    detach(outbox, f);
    if (f->qos == 0) {
        end_stall(f);
        queue->delivered++;
        outbox->unpinged_bytes += f->packet_size;
        outbox->spent = f;
        return;
    }
    f->sent_at = now;
    tf_list_append(&queue->sent, &f->in_queue);
    tf_list_append(&outbox->wire, &f->in_wire);
    outbox->wire_count++;
    outbox->wire_bytes += f->packet_size;
}

bool tf_mqtt_outbox_next(tf_mqtt_outbox *outbox, tf_time now, int64_t wall_ms, tf_mqtt_packet *out)
{
    free_spent(outbox);
    for (flight *f; (f = choose(outbox, now)) != NULL;) {
        if (!f->is_released && f->message.expires_ms != 0 && f->message.expires_ms <= wall_ms) {
            f->queue->expired++;
            drop(outbox, f);
            continue;
        }
        if (f->id == 0) {
            f->qos = f->message.qos < outbox->terms.max_qos ? f->message.qos : outbox->terms.max_qos;
        }
        if (!may_send(outbox, f)) {
            return false;
        }
        *out = packet_of(outbox, f, wall_ms);
        f->packet_size = tf_mqtt_packet_size(out, outbox->terms.version);
        if (f->packet_size > outbox->terms.max_packet) {
            stall(f, now, TF_MQTT_STALL_TOO_LARGE, &(tf_mqtt_cause){.reason = TF_MQTT_PACKET_TOO_LARGE});
            continue;
        }
        if (f->qos > 0 && !take_id(outbox, f)) {
            return false;
        }
        out->id = f->id;
        launch(outbox, f, now);
        return true;
    }
    return false;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

/* The window grows while round trips stay short, and shrinks when bytes queue up somewhere on the path. */
static void adapt_window(tf_mqtt_outbox *outbox, size_t bytes, tf_time round_trip)
{
    tf_time *shortest = &outbox->terms.round_trip;
    *shortest = tf_time_min(*shortest, round_trip);
    if (round_trip <= 2 * *shortest + DELAY_TOLERATED) {
        size_t grown = outbox->window + (2 * bytes_in_flight(outbox) >= outbox->window ? bytes : 0);
        outbox->window = grown < WINDOW_MOST ? grown : WINDOW_MOST;
    } else if (outbox->window > WINDOW_LEAST) {
        outbox->window = outbox->window > WINDOW_LEAST + bytes / 2 ? outbox->window - bytes / 2 : WINDOW_LEAST;
    } else if (bytes_in_flight(outbox) <= WINDOW_LEAST + WINDOW_LEAST / 4) { /* the path has become longer */
        *shortest += *shortest / 8 + TF_MS;
    }
}

bool tf_mqtt_outbox_answer(tf_mqtt_outbox *outbox, tf_time now, const tf_mqtt_packet *packet)
{
    flight *f = packet->id <= TF_MQTT_OUTBOX_IDS ? outbox->by_id[packet->id] : NULL;
    if (f == NULL || !tf_list_has(&f->in_wire) ||
        packet->type != (f->qos == 1 ? TF_MQTT_PUBACK : (f->is_released ? TF_MQTT_PUBCOMP : TF_MQTT_PUBREC))) {
        return false;
    }
    if (packet->type == TF_MQTT_PUBCOMP) {
        f->queue->delivered += !f->is_dropped;
        finish(outbox, f);
        return false;
    }
    adapt_window(outbox, f->packet_size, now - f->sent_at);
    f->closes = 0;
    if (packet->reason >= TF_MQTT_UNSPECIFIED_ERROR) {
        tf_mqtt_cause cause = tf_mqtt_cause_of(packet);
        put_back(outbox, f);
        release_id(outbox, f);
        stall(f, now, TF_MQTT_STALL_REFUSED, &cause);
        return false;
    }
    if (packet->type == TF_MQTT_PUBREC) {
        f->is_released = true;
        return true;
    }
    f->queue->delivered++;
    finish(outbox, f);
    return false;
}

tf_time tf_mqtt_outbox_deadline(const tf_mqtt_outbox *outbox, tf_time now)
{
    tf_time deadline = TF_NEVER;
    for (const tf_mqtt_queue *queue = NULL; (queue = next_queue(outbox, queue)) != NULL;) {
        deadline = queue->retry_at > now ? tf_time_min(deadline, queue->retry_at) : deadline;
    }
    return deadline;
}

tf_time tf_mqtt_outbox_waiting_since(const tf_mqtt_outbox *outbox)
{
    const flight *first = first_on_wire(outbox);
    return first != NULL ? first->sent_at : TF_NEVER;
}

size_t tf_mqtt_outbox_largest(const tf_mqtt_outbox *outbox)
{
    return bytes_in_flight(outbox) > 0 ? outbox->largest : 0;
}

bool tf_mqtt_outbox_wants_ping(const tf_mqtt_outbox *outbox)
{
    return 2 * outbox->unpinged_bytes >= outbox->window;
}

void tf_mqtt_outbox_pinged(tf_mqtt_outbox *outbox)
{
    outbox->pinged_bytes += outbox->unpinged_bytes;
    outbox->unpinged_bytes = 0;
}

void tf_mqtt_outbox_ponged(tf_mqtt_outbox *outbox, tf_time round_trip)
{
    if (outbox->pinged_bytes > 0) {
        adapt_window(outbox, outbox->pinged_bytes, round_trip);
    }
    outbox->pinged_bytes = 0;
}
