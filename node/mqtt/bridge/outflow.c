#include "node/base/keep.h"
#include "node/mqtt/bridge/outflow_internal.h"
#include "node/mqtt/codec/meta.h"

#define QUEUE_BYTES ((size_t)32 << 10)
#define WINDOW_LEAST ((size_t)8 << 10)
#define WINDOW_MOST ((size_t)1 << 20)
#define DELAY_TOLERATED (100 * TF_MS) /* on top of twice the shortest round trip */
#define CLASS_WEIGHT 20u              /* a priority gets so many times the bytes of the next */
#define ASIDE_BYTES ((size_t)4 << 20) /* that wait for the store; beyond it, their queues read no further */
#define AHEAD_BYTES ((size_t)1 << 20) /* of one queue; beyond it, each further message replaces one of its topic */
#define QOS0_AGE (2 * TF_SECOND)      /* longer than a round trip on a mobile link */

typedef tf_mqtt_flight flight;

static flight *first_waiting(const tf_mqtt_queue *queue)
{
    return tf_mqtt_flight_next(&queue->waiting, NULL);
}

/* Iterates over `wire` or `aside`; start with NULL. */
static flight *next_in(const tf_list *list, const flight *after)
{
    tf_list_node *at = after == NULL ? list->head.next : after->in_outflow.next;
    return at == &list->head ? NULL : TF_CONTAINER(at, flight, in_outflow);
}

static flight *first_on_wire(const tf_mqtt_outflow *outflow)
{
    return next_in(&outflow->wire, NULL);
}

/* A trial is a QoS 0 message that the broker may well refuse. It goes alone, and a PINGRESP is its ack. NULL: none. */
static flight *trial_of(const tf_mqtt_outflow *outflow)
{
    flight *first = first_on_wire(outflow);
    return first != NULL && first->qos == 0 ? first : NULL;
}

static size_t bytes_in_flight(const tf_mqtt_outflow *outflow)
{
    return outflow->wire_bytes + outflow->qos0.unpinged_bytes + outflow->qos0.pinged_bytes;
}

static bool is_about_a_quota(uint8_t reason)
{
    return reason == TF_MQTT_QUOTA_EXCEEDED || reason == TF_MQTT_RATE_TOO_HIGH;
}

static void raise_to(uint64_t *value, uint64_t least)
{
    if (*value < least) {
        *value = least;
    }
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

/* The ids in flight ascend with their messages, because a start after a crash releases them in that order. Messages
 * that wait behind a refused one do not count, since they keep their ids until that one has had an id. 0: none. */
static uint16_t free_qos2_id(const tf_mqtt_outflow *outflow)
{
    uint16_t lowest = 0;
    for (uint16_t id = TF_MQTT_OUTFLOW_QOS2_IDS; id > 0; id--) {
        const flight *holder = outflow->by_id[id];
        if (!tf_mqtt_outflow_holds_id(outflow, id)) {
            lowest = id;
        } else if (holder != NULL && holder->place == TF_MQTT_SENT) {
            break;
        }
    }
    return lowest;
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
        outflow->counts.qos2_steps += f->qos == 2 && f->id != 0;
    }
    return f->id != 0;
}

static void detach(tf_mqtt_outflow *outflow, flight *f)
{
    if (f->place == TF_MQTT_SENT) {
        f->queue->sent_count--;
        outflow->wire_count--;
        outflow->qos2_count -= f->qos == 2;
        outflow->wire_bytes -= f->packet_size;
    } else if (f->place == TF_MQTT_WAITING) {
        f->queue->waiting_bytes -= f->size;
        outflow->waiting_bytes -= f->size;
    } else if (f->place == TF_MQTT_AHEAD) {
        f->queue->ahead_bytes -= f->size;
    } else {
        outflow->aside_bytes -= f->size;
    }
    tf_list_remove(&f->in_outflow);
    tf_list_remove(&f->in_queue);
}

static void wait_before(flight *f, tf_list_node *at)
{
    f->place = TF_MQTT_WAITING;
    tf_list_insert(at, &f->in_queue);
    f->queue->waiting_bytes += f->size;
    f->queue->outflow->waiting_bytes += f->size;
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

static const flight *oldest_in(const tf_list *list, const flight *oldest)
{
    for (const flight *f = NULL; (f = tf_mqtt_flight_next(list, f)) != NULL;) {
        if (oldest == NULL || f->order < oldest->order) {
            oldest = f;
        }
    }
    return oldest;
}

/* Finishes the accepted messages that are no longer ahead of any other. */
static void settle_ahead(tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    if (tf_list_is_empty(&queue->ahead)) {
        return;
    }
    const flight *oldest = oldest_in(&queue->sent, first_waiting(queue));
    uint64_t before = oldest == NULL ? UINT64_MAX : oldest->order;
    for (flight *f = tf_mqtt_flight_next(&queue->ahead, NULL), *next = NULL; f != NULL; f = next) {
        next = tf_mqtt_flight_next(&queue->ahead, f);
        if (f->order < before) {
            finish(outflow, f);
        }
    }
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
    tf_list *waiting = &f->queue->waiting;
    detach(outflow, f);
    flight *later = first_waiting(f->queue);
    while (later != NULL && later->order < f->order) {
        later = tf_mqtt_flight_next(waiting, later);
    }
    wait_before(f, later != NULL ? &later->in_queue : &waiting->head);
}

/* A stand-in releases the QoS 2 id that the broker may hold. */
bool tf_mqtt_flight_prepare_aside(tf_mqtt_outflow *outflow, flight *f)
{
    if (f->id == 0 || f->qos < 2) {
        return true;
    }
    flight *stand_in = tf_alloc(outflow->mem, sizeof(*stand_in));
    if (stand_in == NULL) {
        return false;
    }
    *stand_in = (flight){
        .queue = f->queue, .message.seq = f->message.seq, .order = f->order, .size = sizeof(*stand_in), .qos = 2};
    wait_before(stand_in, &f->in_queue);
    stand_in->id = f->id;
    outflow->by_id[f->id] = stand_in;
    f->id = 0;
    drop(outflow, stand_in);
    return true;
}

void tf_mqtt_flight_move_aside(tf_mqtt_outflow *outflow, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    if (f->is_counted || f->message.retry != TF_MQTT_RETRY_NONE) {
        finish(outflow, f);
    } else {
        end_stall(f);
        detach(outflow, f);
        release_id(outflow, f);
        f->place = TF_MQTT_ASIDE;
        tf_list_append(&queue->aside, &f->in_queue);
        tf_list_append(&outflow->aside, &f->in_outflow);
        outflow->aside_bytes += f->size;
    }
    settle_ahead(outflow, queue);
}

const tf_mqtt_outgoing *tf_mqtt_outflow_next_aside(const tf_mqtt_outflow *outflow, const tf_mqtt_outgoing *after)
{
    const flight *f = next_in(&outflow->aside, after == NULL ? NULL : TF_CONST_CONTAINER(after, flight, message));
    return f == NULL ? NULL : &f->message;
}

void tf_mqtt_outflow_finish_aside(tf_mqtt_outflow *outflow, uint64_t seq)
{
    flight *f = next_in(&outflow->aside, NULL);
    TF_ASSERT(f != NULL);
    tf_mqtt_waiting_note_stored(&outflow->waiting, &f->message, seq);
    f->queue->set_aside++;
    finish(outflow, f);
}

/* -- queues -------------------------------------------------------------------------------------------------------- */

tf_mqtt_outflow *tf_mqtt_outflow_new(const tf_mem *mem, uint64_t hash_key)
{
    tf_mqtt_outflow *outflow = tf_alloc(mem, sizeof(*outflow));
    if (outflow != NULL) {
        memset(outflow, 0, sizeof(*outflow));
        outflow->mem = mem;
        tf_mqtt_waiting_init(&outflow->waiting, mem, hash_key);
        tf_list_init(&outflow->queues);
        tf_list_init(&outflow->wire);
        tf_list_init(&outflow->aside);
    }
    return outflow;
}

void tf_mqtt_outflow_configure(tf_mqtt_outflow *outflow, const tf_mqtt_outflow_config *config)
{
    outflow->config = *config;
    tf_mqtt_pace_set_rate(&outflow->pace, config->rate);
}

tf_mqtt_outflow_counts tf_mqtt_outflow_get_counts(const tf_mqtt_outflow *outflow)
{
    return outflow->counts;
}

tf_mqtt_waiting *tf_mqtt_outflow_waiting(tf_mqtt_outflow *outflow)
{
    return &outflow->waiting;
}

const tf_mqtt_terms *tf_mqtt_outflow_terms(const tf_mqtt_outflow *outflow)
{
    return &outflow->terms;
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
        tf_mqtt_waiting_free(&outflow->waiting);
        tf_free(outflow->mem, outflow, sizeof(*outflow));
    }
}

void tf_mqtt_queue_add(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue)
{
    *queue = (tf_mqtt_queue){.priority = TF_PRIORITY_NORMAL, .outflow = outflow};
    tf_list_init(&queue->waiting);
    tf_list_init(&queue->sent);
    tf_list_init(&queue->ahead);
    tf_list_init(&queue->aside);
    tf_list_append(&outflow->queues, &queue->in_outflow);
}

void tf_mqtt_queue_remove(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue)
{
    const tf_list *lists[] = {&queue->waiting, &queue->sent, &queue->ahead, &queue->aside};
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (flight *f = tf_mqtt_flight_next(lists[i], NULL), *next = NULL; f != NULL; f = next) {
            next = tf_mqtt_flight_next(lists[i], f);
            finish(outflow, f);
        }
    }
    tf_list_remove(&queue->in_outflow);
}

bool tf_mqtt_queue_has_room(const tf_mqtt_queue *queue)
{
    if (queue->outflow->aside_bytes >= ASIDE_BYTES && !tf_list_is_empty(&queue->aside)) {
        return false;
    }
    return queue->stall == TF_MQTT_STALL_NONE && queue->waiting_bytes < QUEUE_BYTES;
}

tf_err tf_mqtt_queue_put(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, const tf_mqtt_outgoing *message)
{
    size_t size = sizeof(flight) + message->topic.len + message->properties.len + message->payload.len;
    flight *f = tf_alloc(outflow->mem, size);
    if (f == NULL) {
        return TF_ERR_NOMEM;
    }
    *f = (flight){.queue = queue, .message = *message, .order = ++outflow->last_order, .size = size};
    uint8_t *at = f->bytes;
    f->message.topic = tf_keep(&at, message->topic);
    f->message.properties = tf_keep(&at, message->properties);
    f->message.payload = tf_keep(&at, message->payload);
    if (tf_list_is_empty(&queue->waiting) && queue->served < outflow->clock) {
        queue->served = outflow->clock;
    }
    wait_before(f, &queue->waiting.head);
    return TF_OK;
}

bool tf_mqtt_queue_oldest(const tf_mqtt_queue *queue, uint64_t *seq)
{
    const flight *oldest = oldest_in(&queue->aside, oldest_in(&queue->sent, first_waiting(queue)));
    if (oldest != NULL) {
        *seq = oldest->message.seq;
    }
    return oldest != NULL;
}

bool tf_mqtt_queue_first_unsent(const tf_mqtt_queue *queue, uint64_t *seq)
{
    const flight *first = first_waiting(queue);
    if (first != NULL) {
        *seq = first->message.seq;
    }
    return first != NULL;
}

void tf_mqtt_queue_discard(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, uint64_t seq)
{
    for (flight *f = first_waiting(queue), *next = NULL; f != NULL && f->message.seq < seq; f = next) {
        next = tf_mqtt_flight_next(&queue->waiting, f);
        if (!f->is_released) {
            queue->discarded += !f->is_counted;
            drop(outflow, f);
        }
    }
    settle_ahead(outflow, queue);
}

/* -- connections --------------------------------------------------------------------------------------------------- */

/* A broker that has lost the session has also lost the QoS 2 messages that were not released, so they go again. */
void tf_mqtt_outflow_connect(tf_mqtt_outflow *outflow, const tf_mqtt_terms *terms)
{
    outflow->terms = *terms;
    outflow->window = 2 * WINDOW_LEAST;
    outflow->has_just_refused = false;
    tf_mqtt_exchanges_connect(outflow);
    for (unsigned id = 1; id <= TF_MQTT_OUTFLOW_IDS; id++) {
        flight *f = outflow->by_id[id];
        if (f == NULL || (terms->has_session && f->qos <= terms->max_qos)) {
            continue;
        }
        outflow->counts.qos2_steps += f->qos == 2;
        if (f->is_dropped) {
            const tf_mqtt_queue *queue = f->queue;
            finish(outflow, f);
            settle_ahead(outflow, queue);
        } else {
            release_id(outflow, f);
        }
    }
}

static void age_qos0(tf_mqtt_qos0 *qos0, tf_time now)
{
    if (now >= qos0->aging_since + QOS0_AGE) {
        qos0->aged = now >= qos0->sent_at + QOS0_AGE ? qos0->sent : qos0->aging;
        qos0->aging = qos0->sent;
        qos0->aging_since = now;
    }
}

void tf_mqtt_outflow_leave(tf_mqtt_outflow *outflow)
{
    outflow->qos0.confirmed = outflow->qos0.sent;
}

/* A trial that may have arrived must not be sent twice. */
static void give_up(tf_mqtt_outflow *outflow, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    queue->delivered++;
    outflow->counts.unconfirmed++;
    finish(outflow, f);
    settle_ahead(outflow, queue);
}

void tf_mqtt_outflow_disconnect(tf_mqtt_outflow *outflow, tf_time now, const tf_mqtt_cause *blame)
{
    tf_mqtt_qos0 *qos0 = &outflow->qos0;
    bool is_throttled = blame != NULL && is_about_a_quota(blame->reason);
    if (is_throttled && tf_list_is_empty(&outflow->wire)) {
        tf_mqtt_pace_throttled(&outflow->pace, now);
        outflow->counts.throttled++;
    }
    outflow->is_searching = false;
    while (!tf_list_is_empty(&outflow->wire)) {
        flight *f = TF_CONTAINER(outflow->wire.head.prev, flight, in_outflow);
        put_back(outflow, f);
        if (f->qos == 0 && f->message.retry == TF_MQTT_RETRY_NONE && (blame == NULL || is_throttled)) {
            give_up(outflow, f);
        } else if (is_throttled && !f->is_released) {
            tf_mqtt_refusal_take(outflow, f, now, TF_MQTT_STALL_THROTTLED, blame);
        } else if (blame != NULL && !f->is_released) {
            tf_mqtt_refusal_take_close(outflow, f, now, blame);
        }
    }
    if (blame != NULL) {
        tf_mqtt_refusal_note_close(outflow);
        age_qos0(qos0, now);
        raise_to(&qos0->confirmed, qos0->aged);
    }
    outflow->counts.unconfirmed += qos0->sent - qos0->confirmed;
    *qos0 = (tf_mqtt_qos0){.sent = qos0->sent, .confirmed = qos0->sent};
}

bool tf_mqtt_outflow_is_searching(const tf_mqtt_outflow *outflow)
{
    return outflow->is_searching;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

static uint64_t cost_of(const flight *f)
{
    tf_priority priority = f->queue->priority;
    uint64_t cost = f->message.topic.len + f->message.properties.len + f->message.payload.len;
    cost *= priority == TF_PRIORITY_HIGH ? 1 : CLASS_WEIGHT;
    return cost * (priority == TF_PRIORITY_LOW ? CLASS_WEIGHT : 1);
}

/* A message follows its topic aside only when the older ones in flight have done so. */
static tf_mqtt_turn turn_of(const tf_mqtt_outflow *outflow, const flight *f)
{
    const tf_mqtt_turn turn = f->is_released ? TF_MQTT_TURN_SEND : tf_mqtt_waiting_turn(&outflow->waiting, &f->message);
    return turn == TF_MQTT_TURN_ASIDE && tf_mqtt_flight_is_ahead(f) ? TF_MQTT_TURN_LATER : turn;
}

/* A queue that is stalled or slowed down has one message in flight, which nothing can then overtake. NULL: none is due. */
static flight *candidate_of(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue, tf_time now)
{
    const bool is_single = queue->stall != TF_MQTT_STALL_NONE || tf_mqtt_pace_is_slowed(&outflow->pace, now);
    flight *f = first_waiting(queue);
    if (f == NULL || now < queue->retry_at || (is_single && queue->sent_count > 0)) {
        return NULL;
    }
    return turn_of(outflow, f) == TF_MQTT_TURN_LATER ? NULL : f;
}

/* QoS 2 resends go first, because the broker counts them against its Receive Maximum already. So does a message that was
 * over the quota, or other queues could starve it. */
static flight *choose(tf_mqtt_outflow *outflow, tf_time now)
{
    flight *best = NULL;
    uint64_t lowest = UINT64_MAX;
    tf_mqtt_exchanges_claim(outflow, now);
    if (outflow->exchanges.needs_sweep) {
        return NULL;
    }
    for (tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        flight *f = candidate_of(outflow, queue, now);
        if (f == NULL) {
            raise_to(&queue->served, outflow->clock);
            continue;
        }
        bool is_urgent = (f->id != 0 && f->qos == 2) || queue->stall == TF_MQTT_STALL_THROTTLED;
        uint64_t rank = is_urgent ? 0 : queue->served + cost_of(f);
        if (rank < lowest) {
            best = f;
            lowest = rank;
        }
    }
    return best;
}

static bool goes_alone(const tf_mqtt_outflow *outflow, const flight *f)
{
    if (f->closes >= TF_MQTT_CLOSES_TO_ISOLATE || tf_mqtt_flight_is_risky_retry(outflow, f)) {
        return true;
    }
    return f->qos == 0 && (f->message.retry == TF_MQTT_RETRY_DOUBTFUL ||
                           (outflow->config.sets_aside && tf_mqtt_refusal_is_likely(outflow, f)));
}

/* Only version 5 can report a quota. */
static tf_time ramp_of(const tf_mqtt_outflow *outflow)
{
    const flight *first = first_on_wire(outflow);
    bool has_ramp = first != NULL && outflow->terms.version == TF_MQTT_V5;
    return has_ramp ? tf_mqtt_pace_ramp(&outflow->pace, outflow->wire_count, first->sent_at) : 0;
}

/* A broker may pass on a QoS 2 message only at its PUBREL, so a lower QoS in its topic must not come earlier. In 3.1.1,
 * a broker cannot announce how many exchanges may be open, and Mosquitto acknowledges and discards the excess. */
static bool awaits_qos2(const tf_mqtt_outflow *outflow, const flight *f)
{
    for (const flight *open = NULL; outflow->qos2_count > 0 && (open = next_in(&outflow->wire, open)) != NULL;) {
        const bool fills_window = outflow->terms.version == TF_MQTT_V311 && f->qos > 0;
        if (open->qos == 2 && (fills_window || (f->qos < 2 && !open->is_released &&
                                                tf_slice_eq(open->message.topic, f->message.topic)))) {
            return true;
        }
    }
    return false;
}

static bool may_send(const tf_mqtt_outflow *outflow, const flight *f, tf_time now)
{
    const flight *first = first_on_wire(outflow);
    if (now < ramp_of(outflow) || (first != NULL && (goes_alone(outflow, first) || goes_alone(outflow, f)))) {
        return false;
    }
    if (first != NULL && first->closes > 0 && f->qos == 0) { /* another close would lose it */
        return false;
    }
    if (awaits_qos2(outflow, f)) {
        return false;
    }
    size_t window = f->queue->priority == TF_PRIORITY_HIGH ? 2 * outflow->window : outflow->window;
    /* The broker may count inherited exchanges, but their messages may also be behind this one. */
    const size_t open = outflow->wire_count + (first != NULL && f->id == 0 ? outflow->exchanges.reserved_count : 0);
    return bytes_in_flight(outflow) < window && (f->qos == 0 || open < outflow->terms.max_in_flight);
}

static void choose_qos(const tf_mqtt_outflow *outflow, flight *f)
{
    const bool needs_ack = f->message.retry == TF_MQTT_RETRY_DOUBTFUL;
    uint8_t wanted = f->message.qos == 0 && needs_ack ? 1 : f->message.qos;
    if (f->id == 0) {
        f->qos = wanted < outflow->terms.max_qos ? wanted : outflow->terms.max_qos;
    }
}

static void check_retain(const tf_mqtt_outflow *outflow, flight *f)
{
    if (f->message.retain && outflow->config.is_overtaken != NULL) {
        f->message.retain = !outflow->config.is_overtaken(outflow->config.ctx, &f->message);
    }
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

/* The first message of the list that is older than `f`, has its topic, and is not released. `is_sorted`: the list
 * ascends. NULL: none. */
static flight *older_of_topic(const tf_list *list, const flight *f, bool is_sorted)
{
    for (flight *other = NULL; (other = tf_mqtt_flight_next(list, other)) != NULL;) {
        if (other->order < f->order && !other->is_released && tf_slice_eq(other->message.topic, f->message.topic)) {
            return other;
        }
        if (is_sorted && other->order >= f->order) {
            break;
        }
    }
    return NULL;
}

bool tf_mqtt_flight_is_ahead(const flight *f)
{
    return older_of_topic(&f->queue->waiting, f, true) != NULL || older_of_topic(&f->queue->sent, f, false) != NULL;
}

static void keep_ahead(tf_mqtt_outflow *outflow, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    flight *replaced = queue->ahead_bytes >= AHEAD_BYTES ? older_of_topic(&queue->ahead, f, false) : NULL;
    if (replaced != NULL) {
        finish(outflow, replaced);
    }
    detach(outflow, f);
    release_id(outflow, f);
    f->place = TF_MQTT_AHEAD;
    tf_list_append(&queue->ahead, &f->in_queue);
    queue->ahead_bytes += f->size;
}

static void count_delivery(tf_mqtt_outflow *outflow, flight *f)
{
    if (!f->is_counted) {
        f->is_counted = true;
        f->queue->delivered++;
        tf_mqtt_waiting_note_accepted(&outflow->waiting, &f->message);
    }
    if (outflow->config.accepted != NULL) {
        outflow->config.accepted(outflow->config.ctx, &f->message);
    }
}

/* If it comes late, the newer messages of its topic follow once more, so that the topic ends on its newest. QoS 1 allows
 * that. */
static void take_acceptance(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    tf_mqtt_queue *queue = f->queue;
    end_stall(f);
    tf_mqtt_refusal_note_accepted(outflow, f, now);
    count_delivery(outflow, f);
    if (f->qos == 2) {
        tf_mqtt_exchanges_note_completed(outflow, f);
    }
    for (flight *later = tf_mqtt_flight_next(&queue->ahead, NULL), *next = NULL; later != NULL; later = next) {
        next = tf_mqtt_flight_next(&queue->ahead, later);
        if (later->order > f->order && later->sent_as < f->sent_as &&
            tf_slice_eq(later->message.topic, f->message.topic)) {
            put_back(outflow, later);
        }
    }
    if (f->qos == 1 && f->message.qos > 0 && tf_mqtt_flight_is_ahead(f)) {
        keep_ahead(outflow, f);
    } else {
        finish(outflow, f);
    }
    settle_ahead(outflow, queue);
}

static void count_publish(tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_packet *packet)
{
    tf_mqtt_pace_sent(&outflow->pace, now);
    if (!f->is_lowered) {
        outflow->counts.lowered += f->qos < f->message.qos;
        outflow->counts.unretained += f->message.retain && !packet->retain;
        f->is_lowered = f->qos < f->message.qos || f->message.retain != packet->retain;
    }
    if (outflow->config.sent != NULL) {
        outflow->config.sent(outflow->config.ctx, packet);
    }
}

static void launch_unacked(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    tf_mqtt_qos0 *qos0 = &outflow->qos0;
    end_stall(f);
    age_qos0(qos0, now);
    qos0->sent++;
    qos0->sent_at = now;
    qos0->unpinged_bytes += f->packet_size;
    outflow->spent = f;
    if (outflow->terms.max_qos == 0) { /* no better evidence will come */
        tf_mqtt_refusal_note_accepted(outflow, f, now);
    }
    count_delivery(outflow, f);
    settle_ahead(outflow, f->queue);
}

static void launch(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    tf_mqtt_queue *queue = f->queue;
    bool is_alone = goes_alone(outflow, f);
    queue->launched++;
    if (is_alone && f->closes < TF_MQTT_CLOSES_TO_ISOLATE) {
        f->closes = TF_MQTT_CLOSES_TO_ISOLATE;
    }
    raise_to(&outflow->clock, queue->served);
    queue->served += cost_of(f);
    if (bytes_in_flight(outflow) == 0 || f->packet_size > outflow->largest) {
        outflow->largest = f->packet_size;
    }
    detach(outflow, f);
    if (f->qos == 0 && !is_alone) {
        launch_unacked(outflow, f, now);
        return;
    }
    f->place = TF_MQTT_SENT;
    f->sent_at = now;
    f->sent_as = ++outflow->launches;
    f->qos0_before = outflow->qos0.sent;
    tf_list_append(&queue->sent, &f->in_queue);
    tf_list_append(&outflow->wire, &f->in_outflow);
    queue->sent_count++;
    outflow->wire_count++;
    outflow->qos2_count += f->qos == 2;
    outflow->wire_bytes += f->packet_size;
    outflow->is_trial_pinged = false;
}

static void expire(tf_mqtt_outflow *outflow, flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    if (!f->is_counted) {
        queue->expired++;
        tf_mqtt_waiting_note_expired(&outflow->waiting, &f->message);
    }
    if (outflow->config.expired != NULL) {
        outflow->config.expired(outflow->config.ctx, &f->message);
    }
    drop(outflow, f);
    settle_ahead(outflow, queue);
}

bool tf_mqtt_outflow_next(tf_mqtt_outflow *outflow, tf_time now, int64_t wall_ms, tf_mqtt_packet *out)
{
    free_spent(outflow);
    for (flight *f; now >= outflow->pace.next_at && (f = choose(outflow, now)) != NULL;) {
        if (tf_mqtt_exchanges_take_received(outflow, f)) {
            f->qos = 2;
            take_acceptance(outflow, f, now);
            continue;
        }
        if (!f->is_released && f->message.expires_ms != 0 && f->message.expires_ms <= wall_ms) {
            expire(outflow, f);
            continue;
        }
        check_retain(outflow, f);
        if (turn_of(outflow, f) == TF_MQTT_TURN_ASIDE) {
            if (!tf_mqtt_refusal_follow(outflow, f)) {
                return false;
            }
            continue;
        }
        choose_qos(outflow, f);
        outflow->awaits_qos0 = outflow->qos0.confirmed < outflow->qos0.sent && goes_alone(outflow, f);
        if (outflow->awaits_qos0 || !may_send(outflow, f, now)) {
            return false;
        }
        *out = packet_of(outflow, f, wall_ms);
        f->packet_size = tf_mqtt_packet_size(out, outflow->terms.version);
        if (f->packet_size > outflow->terms.max_packet) {
            tf_mqtt_refusal_take(outflow, f, now, TF_MQTT_STALL_TOO_LARGE,
                                 &(tf_mqtt_cause){.reason = TF_MQTT_PACKET_TOO_LARGE});
            continue;
        }
        if (f->qos > 0 && !take_id(outflow, f)) {
            return false;
        }
        out->id = f->id;
        if (out->type == TF_MQTT_PUBLISH) {
            count_publish(outflow, f, now, out);
        }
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
    if (f == NULL || f->place != TF_MQTT_SENT ||
        packet->type != (f->qos == 1 ? TF_MQTT_PUBACK : (f->is_released ? TF_MQTT_PUBCOMP : TF_MQTT_PUBREC))) {
        return false;
    }
    if (packet->type == TF_MQTT_PUBCOMP) {
        const tf_mqtt_queue *queue = f->queue;
        if (f->is_dropped) {
            finish(outflow, f);
            settle_ahead(outflow, queue);
        } else {
            take_acceptance(outflow, f, now);
        }
        return false;
    }
    raise_to(&outflow->qos0.confirmed, f->qos0_before);
    adapt_window(outflow, f->packet_size, now - f->sent_at);
    f->closes = 0;
    if (outflow->has_just_refused) { /* the connection has outlived that */
        outflow->closes_at_refusals = false;
    }
    outflow->has_just_refused = packet->reason >= TF_MQTT_UNSPECIFIED_ERROR;
    if (outflow->has_just_refused) {
        tf_mqtt_cause cause = tf_mqtt_cause_of(packet);
        put_back(outflow, f);
        release_id(outflow, f);
        tf_mqtt_refusal_take(outflow, f, now,
                             is_about_a_quota(cause.reason) ? TF_MQTT_STALL_THROTTLED : TF_MQTT_STALL_REFUSED, &cause);
        return false;
    }
    if (packet->type == TF_MQTT_PUBREC) {
        f->is_released = true;
        outflow->counts.qos2_steps++;
        return true;
    }
    take_acceptance(outflow, f, now);
    return false;
}

tf_time tf_mqtt_outflow_deadline(const tf_mqtt_outflow *outflow, tf_time now)
{
    tf_time due = tf_time_max(outflow->pace.next_at, ramp_of(outflow));
    tf_time deadline = outflow->waiting_bytes > 0 && due > now ? due : TF_NEVER;
    if (outflow->exchanges.inherited_count > 0 && outflow->exchanges.claim_by > now) {
        deadline = tf_time_min(deadline, outflow->exchanges.claim_by);
    }
    for (const tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        if (queue->retry_at > now) {
            deadline = tf_time_min(deadline, queue->retry_at);
        }
    }
    return deadline;
}

tf_time tf_mqtt_outflow_waiting_since(const tf_mqtt_outflow *outflow)
{
    const flight *first = first_on_wire(outflow);
    return first != NULL ? first->sent_at : TF_NEVER;
}

bool tf_mqtt_outflow_has_open_qos2(const tf_mqtt_outflow *outflow)
{
    return outflow->qos2_count > 0;
}

bool tf_mqtt_outflow_is_in_flight(const tf_mqtt_outflow *outflow, const tf_mqtt_packet *publish)
{
    const flight *f = NULL;
    while ((f = next_in(&outflow->wire, f)) != NULL &&
           !(tf_slice_eq(f->message.topic, publish->topic) && tf_slice_eq(f->message.payload, publish->payload))) {
    }
    return f != NULL;
}

size_t tf_mqtt_outflow_largest(const tf_mqtt_outflow *outflow)
{
    return bytes_in_flight(outflow) > 0 ? outflow->largest : 0;
}

bool tf_mqtt_outflow_wants_ping(const tf_mqtt_outflow *outflow)
{
    const size_t bytes = outflow->qos0.unpinged_bytes;
    return 2 * bytes >= outflow->window || (outflow->awaits_qos0 && bytes > 0) || trial_of(outflow) != NULL;
}

void tf_mqtt_outflow_pinged(tf_mqtt_outflow *outflow)
{
    tf_mqtt_qos0 *qos0 = &outflow->qos0;
    qos0->pinged = qos0->sent;
    qos0->pinged_bytes += qos0->unpinged_bytes;
    qos0->unpinged_bytes = 0;
    outflow->is_trial_pinged = true;
}

void tf_mqtt_outflow_ponged(tf_mqtt_outflow *outflow, tf_time now, tf_time round_trip)
{
    tf_mqtt_qos0 *qos0 = &outflow->qos0;
    if (qos0->pinged_bytes > 0) {
        adapt_window(outflow, qos0->pinged_bytes, round_trip);
    }
    qos0->pinged_bytes = 0;
    raise_to(&qos0->confirmed, qos0->pinged);
    flight *trial = trial_of(outflow);
    if (trial != NULL && outflow->is_trial_pinged) {
        take_acceptance(outflow, trial, now);
    }
}
