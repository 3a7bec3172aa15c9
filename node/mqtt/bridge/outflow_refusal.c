/* Decides whether the broker has refused a message, rather than reached a quota or lost its connection. A refused message
 * is set aside. Where that is not allowed or not possible, it stalls its queue. */
#include "node/base/backoff.h"
#include "node/mqtt/bridge/outflow_internal.h"
#include "proto/amounts.h"

#define EXCHANGE_BYTES 300u             /* the packets of a PUBLISH and its answer, without the message */
#define QUOTA_PATIENCE (10 * TF_SECOND) /* a refusal for a quota that lasts longer may be about the message */
#define LINK_PATIENCE (60 * TF_SECOND)  /* a bad link usually recovers by then, and a denied message delays no longer */
#define SLOW_SIZE ((size_t)16 << 10)    /* a smaller message crosses even a bad link between two resets */
#define CONNECT_ROUND_TRIPS 8u          /* TCP, TLS, CONNECT and SUBSCRIBE, with a margin */
#define CLOSES_TO_SEARCH 64u            /* in a row; after that, the broker seems to take nothing */
/* The limits of AWS IoT Core, which are the lowest of the common brokers. */
#define USUAL_LEVELS 8u
#define USUAL_TOPIC_LEN 256u
#define USUAL_SIZE 128000u

typedef tf_mqtt_flight flight;

/* -- stalls -------------------------------------------------------------------------------------------------------- */

/* Of a stalled queue. */
static flight *head_of(const tf_mqtt_queue *queue)
{
    return TF_CONTAINER((uintptr_t)queue->stalled_on, flight, message);
}

/* The bytes of one retry of each stalled queue. A new connection counts as a large message. */
static uint64_t cost_of_retries(const tf_mqtt_outflow *outflow)
{
    uint64_t bytes = 0;
    for (const tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        if (queue->stall != TF_MQTT_STALL_NONE && queue->stall != TF_MQTT_STALL_TOO_LARGE) {
            bytes += head_of(queue)->packet_size;
            bytes += queue->stall == TF_MQTT_STALL_CLOSES ? TF_RESEND_SMALL : EXCHANGE_BYTES;
        }
    }
    return bytes;
}

/* MQTT has no way to ask whether a message would be accepted, so the message itself is sent again. */
static tf_time pause_of(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue, tf_time now)
{
    uint64_t cost = queue->stall == TF_MQTT_STALL_TOO_LARGE ? 0 : cost_of_retries(outflow);
    tf_time least =
        queue->stall == TF_MQTT_STALL_THROTTLED ? TF_MQTT_THROTTLE_PAUSE : tf_backoff_restart(queue->failures, now);
    return tf_time_max(least, tf_backoff_resend(now - queue->stalled_at, cost, now));
}

static void stall(const tf_mqtt_outflow *outflow, const flight *f, tf_time now, tf_mqtt_stall_kind kind,
                  const tf_mqtt_cause *cause)
{
    tf_mqtt_queue *queue = f->queue;
    if (queue->stalled_on != NULL && f->order > head_of(queue)->order) {
        return;
    }
    queue->stall = kind;
    queue->cause = *cause;
    queue->stalled_on = &f->message;
    queue->failed_at = now;
    if (queue->failures == 0) {
        queue->stalled_at = now;
    }
    queue->retry_at = now + pause_of(outflow, queue, now);
    queue->failures++;
}

/* -- refusals ------------------------------------------------------------------------------------------------------ */

static bool may_go_aside(const tf_mqtt_outflow *outflow, const flight *f)
{
    return outflow->config.sets_aside || f->message.retry != TF_MQTT_RETRY_NONE;
}

/* A retry that goes alone holds up all other messages, so they get as long before the next one. */
static void give_way(const tf_mqtt_outflow *outflow, const flight *f, tf_time now, bool closes)
{
    if (tf_mqtt_flight_is_risky_retry(outflow, f)) {
        const tf_time round_trip = outflow->terms.round_trip;
        f->queue->retry_at = now + (closes ? CONNECT_ROUND_TRIPS * round_trip + TF_SECOND : 2 * round_trip);
    }
}

/* A quota is usually for the whole connection, so the bridge slows down and the message keeps its place. A doubtful
 * retry must not slow down the other topics each time. */
static bool waits_for_quota(tf_mqtt_outflow *outflow, const flight *f, tf_time now)
{
    if (f->message.retry == TF_MQTT_RETRY_DOUBTFUL) {
        return false;
    }
    tf_mqtt_pace_throttled(&outflow->pace, now);
    outflow->counts.throttled++;
    return f->queue->stalled_on != &f->message || now < f->queue->stalled_at + QUOTA_PATIENCE;
}

void tf_mqtt_refusal_take(tf_mqtt_outflow *outflow, flight *f, tf_time now, tf_mqtt_stall_kind kind,
                          const tf_mqtt_cause *cause)
{
    const tf_mqtt_refusal refusal = {.at = now,
                                     .is_too_large = cause->reason == TF_MQTT_PACKET_TOO_LARGE,
                                     .closes = kind == TF_MQTT_STALL_CLOSES ||
                                               (kind != TF_MQTT_STALL_TOO_LARGE && outflow->closes_at_refusals)};
    if ((kind == TF_MQTT_STALL_THROTTLED && waits_for_quota(outflow, f, now)) || !may_go_aside(outflow, f)) {
        stall(outflow, f, now, kind, cause);
        return;
    }
    if (!refusal.is_too_large && tf_mqtt_flight_is_ahead(f)) { /* it is sent again, unless the older one is set aside */
        return;
    }
    if (!tf_mqtt_waiting_reserve(&outflow->waiting, &f->message) || !tf_mqtt_flight_prepare_aside(outflow, f)) {
        stall(outflow, f, now, kind, cause);
        return;
    }
    if (!f->is_counted && tf_mqtt_waiting_note_aside(&outflow->waiting, &f->message, &refusal) &&
        outflow->config.refused != NULL) {
        outflow->config.refused(outflow->config.ctx, &f->message, kind, cause);
    }
    give_way(outflow, f, now, refusal.closes);
    tf_mqtt_flight_move_aside(outflow, f);
}

bool tf_mqtt_refusal_follow(tf_mqtt_outflow *outflow, flight *f)
{
    if (!tf_mqtt_flight_prepare_aside(outflow, f)) {
        return false;
    }
    if (!f->is_counted) {
        (void)tf_mqtt_waiting_note_aside(&outflow->waiting, &f->message, NULL);
    }
    tf_mqtt_flight_move_aside(outflow, f);
    return true;
}

/* -- closes -------------------------------------------------------------------------------------------------------- */

/* A broker of version 3.1.1 denies a topic by closing, which looks like a reset. A bad link resets large messages most
 * often. And the broker may hold a QoS 2 message, which would arrive twice if it were set aside. */
static bool blames_link(const tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_cause *cause)
{
    const size_t size = f->message.payload.len;
    const bool is_known_size = size > SLOW_SIZE && size <= outflow->accepted.size;
    if (cause->reason != 0 || f->message.may_close || (!is_known_size && f->qos < 2)) {
        return false;
    }
    if (f->excused_until == 0) {
        f->excused_until = now + LINK_PATIENCE;
    }
    return now < f->excused_until;
}

/* Messages that were in flight at several closes go alone, so that the next closes show which one is the cause. The first
 * of those may still be chance. Some brokers close after they have refused a message, which says nothing about others. */
void tf_mqtt_refusal_take_close(tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_cause *cause)
{
    const bool needs_one = f->qos == 0 || (f->qos == 1 && f->message.retry == TF_MQTT_RETRY_DOUBTFUL);
    if (outflow->has_just_refused && f->qos > 0) {
        return;
    }
    f->closes++;
    if (f->qos > 0 && blames_link(outflow, f, now, cause)) {
        return;
    }
    outflow->is_searching = may_go_aside(outflow, f);
    if (f->closes >= TF_MQTT_CLOSES_TO_ISOLATE + (needs_one ? 1 : 2)) {
        tf_mqtt_refusal_take(outflow, f, now, TF_MQTT_STALL_CLOSES, cause);
    }
}

void tf_mqtt_refusal_note_close(tf_mqtt_outflow *outflow)
{
    if (outflow->has_just_refused) {
        outflow->closes_at_refusals = true;
        outflow->is_searching = outflow->config.sets_aside;
    }
    outflow->is_searching = outflow->is_searching && outflow->searches++ < CLOSES_TO_SEARCH;
}

/* -- what the broker takes ----------------------------------------------------------------------------------------- */

static tf_mqtt_shape shape_of(const tf_mqtt_outgoing *message)
{
    tf_mqtt_shape shape = {1, message->topic.len, message->payload.len, message->retain};
    for (size_t i = 0; i < message->topic.len; i++) {
        shape.levels += message->topic.data[i] == '/';
    }
    return shape;
}

void tf_mqtt_refusal_note_accepted(tf_mqtt_outflow *outflow, const flight *f, tf_time now)
{
    const tf_mqtt_shape old = outflow->accepted;
    const tf_mqtt_shape shape = shape_of(&f->message);
    outflow->accepted =
        (tf_mqtt_shape){tf_size_max(old.levels, shape.levels), tf_size_max(old.topic_len, shape.topic_len),
                        tf_size_max(old.size, shape.size), old.retain || shape.retain};
    outflow->searches = 0;
    tf_mqtt_pace_accepted(&outflow->pace);
    give_way(outflow, f, now, false);
}

bool tf_mqtt_refusal_is_likely(const tf_mqtt_outflow *outflow, const flight *f)
{
    const tf_mqtt_shape *accepted = &outflow->accepted;
    const tf_mqtt_shape shape = shape_of(&f->message);
    if (outflow->terms.version != TF_MQTT_V5 &&
        (shape.size > tf_size_max(accepted->size, USUAL_SIZE) || (shape.retain && !accepted->retain))) {
        return true;
    }
    return shape.levels > tf_size_max(accepted->levels, USUAL_LEVELS) ||
           shape.topic_len > tf_size_max(accepted->topic_len, USUAL_TOPIC_LEN);
}
