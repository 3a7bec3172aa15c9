/* A refusal stalls its queue on that message. The message is set aside only if the fault is its own, which the broker
 * shows by taking others. A broker that refuses everything therefore leaves the backlog where it is, in order. */
#include "node/base/backoff.h"
#include "node/mqtt/bridge/outflow_internal.h"

#define REFUSALS_TO_SET_ASIDE 3u
#define EXCHANGE_BYTES 300u           /* the packets of a PUBLISH and its answer, without the message */
#define READ_AHEAD ((size_t)16 << 20) /* of all queues, in search of a message that the broker takes */
#define PROBES_AT_ONCE 16u            /* after one retry, if each costs only a round trip */
#define PROBES_TO_BELIEVE 3u          /* refused ones, after which the broker seems to refuse everything */
#define RETRY_FOR_NEWS TF_SECOND      /* the longest that a new message waits for its turn as a probe */
#define HURRY_FOR (60 * TF_SECOND)    /* a refused topic usually has more messages, which must not each take seconds */
#define QUOTA_PATIENCE (10 * TF_SECOND) /* a refusal for a quota that lasts longer may be about the message */
#define LINK_PATIENCE (60 * TF_SECOND)  /* a bad link usually recovers by then, and a denied message delays no longer */
#define RIGHT_PATIENCE (60 * TF_SECOND) /* a right seldom depends on the payload, and a brief mistake is over by then */
#define SLOW_SIZE ((size_t)16 << 10)    /* a smaller message crosses even a bad link between two resets */
#define CONNECT_ROUND_TRIPS 8u          /* TCP, TLS, CONNECT and SUBSCRIBE, with a margin */

typedef tf_mqtt_flight flight;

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

static bool is_patient(const tf_mqtt_queue *queue, tf_time now)
{
    return queue->stalled_on == NULL || now < queue->stalled_at + QUOTA_PATIENCE;
}

/* Probes follow a retry at once, so that they seldom overtake a message which the broker would take by now. */
static unsigned probes_after(const tf_mqtt_queue *queue, tf_time now)
{
    if (queue->stall == TF_MQTT_STALL_THROTTLED) {
        return !is_patient(queue, now);
    }
    if (queue->stall == TF_MQTT_STALL_CLOSES) {
        return 1;
    }
    if (head_of(queue)->refusals < REFUSALS_TO_SET_ASIDE - 1) {
        return 0;
    }
    return queue->refused_probes < 4 * PROBES_AT_ONCE ? PROBES_AT_ONCE : 1;
}

static void stall(const tf_mqtt_outflow *outflow, const flight *f, tf_time now, tf_mqtt_stall_kind kind,
                  const tf_mqtt_cause *cause, bool is_at_fault)
{
    tf_mqtt_queue *queue = f->queue;
    if (queue->stalled_on != NULL && f->order > head_of(queue)->order) {
        return;
    }
    queue->stall = kind;
    queue->cause = *cause;
    queue->stalled_on = &f->message;
    queue->failed_at = now;
    queue->has_failed_here = true;
    if (queue->failures == 0) {
        queue->stalled_at = now;
    }
    queue->retry_at = now + pause_of(outflow, queue, now);
    queue->failures++;
    queue->probes = outflow->config.sets_aside && !is_at_fault ? probes_after(queue, now) : 0;
    if (is_at_fault && now < outflow->hurries_until && f->refusals < REFUSALS_TO_SET_ASIDE &&
        kind != TF_MQTT_STALL_THROTTLED) {
        queue->retry_at = now;
    }
}

static bool set_aside(tf_mqtt_outflow *outflow, flight *f, tf_time now, tf_mqtt_stall_kind kind,
                      const tf_mqtt_cause *cause)
{
    if (!tf_mqtt_flight_set_aside(outflow, f, kind, cause)) {
        return false;
    }
    const bool is_denied_with_close = cause->reason == TF_MQTT_NOT_AUTHORIZED && outflow->closes_at_refusals;
    tf_mqtt_suspects_refused(&outflow->suspects, &f->message, now, kind == TF_MQTT_STALL_CLOSES || is_denied_with_close,
                             is_denied_with_close);
    outflow->hurries_until = now + HURRY_FOR;
    return true;
}

/* True if the broker has taken other messages, so the refusal is about this one. */
static bool takes_others(const tf_mqtt_outflow *outflow, const flight *f)
{
    return (f->refusals > 0 && outflow->pace.accepted > f->accepted_before) || f->queue->accepted_order > f->order;
}

/* A quota is usually for the whole connection. So a refusal counts only if all messages since the last one were taken. */
static bool take_throttle(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    bool counts = !is_patient(f->queue, now) && f->own_refusals > 0 && outflow->pace.accepted > f->accepted_before &&
                  outflow->counts.throttled == f->throttles_before;
    tf_mqtt_pace_throttled(&outflow->pace, now);
    f->refusals += counts;
    f->accepted_before = outflow->pace.accepted;
    f->throttles_before = ++outflow->counts.throttled;
    return counts && f->refusals >= REFUSALS_TO_SET_ASIDE;
}

/* A retry that goes alone holds up all other messages for two round trips, so they get as long before the next one. */
static void rest(const tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, tf_time now)
{
    queue->retry_at = now + 2 * outflow->terms.round_trip;
}

/* After a close, the broker may hold a QoS 2 message. Only another attempt under the same id cannot deliver it twice. */
static void fail_retry(tf_mqtt_outflow *outflow, flight *f, tf_time now, tf_mqtt_stall_kind kind)
{
    const bool may_be_held = kind == TF_MQTT_STALL_CLOSES && f->qos == 2 && f->refusals++ == 0;
    const bool may_repeat = kind != TF_MQTT_STALL_CLOSES || f->message.qos > 0;
    rest(outflow, f->queue, now);
    if (kind == TF_MQTT_STALL_CLOSES) { /* the next connection first serves the other queues */
        outflow->is_searching = true;
        f->queue->retry_at = now + CONNECT_ROUND_TRIPS * outflow->terms.round_trip + TF_PROGRESS_SPAN;
    } else if (kind == TF_MQTT_STALL_THROTTLED && f->message.retry == TF_MQTT_RETRY_LIKELY) {
        tf_mqtt_pace_throttled(&outflow->pace, now);
        outflow->counts.throttled++;
        f->queue->retry_at += TF_SECOND; /* a quota by the second has been renewed by then */
    }
    if (may_be_held || (may_repeat && f->message.retry == TF_MQTT_RETRY_LIKELY)) {
        f->message.retry = TF_MQTT_RETRY_DOUBTFUL;
    } else {
        tf_mqtt_flight_decline(outflow, f);
    }
}

void tf_mqtt_refusal_take(tf_mqtt_outflow *outflow, flight *f, tf_time now, tf_mqtt_stall_kind kind,
                          const tf_mqtt_cause *cause)
{
    if (f->message.retry != TF_MQTT_RETRY_NONE) {
        fail_retry(outflow, f, now, kind);
        return;
    }
    bool is_at_fault = tf_mqtt_suspects_judge(&outflow->suspects, &f->message, now) != TF_MQTT_SUSPICION_NONE;
    if (kind == TF_MQTT_STALL_THROTTLED && !is_at_fault) {
        is_at_fault = take_throttle(outflow, f, now);
    } else {
        bool is_too_large = cause->reason == TF_MQTT_PACKET_TOO_LARGE;
        is_at_fault = is_at_fault || takes_others(outflow, f) || (is_too_large && outflow->waiting_bytes >= READ_AHEAD);
        if (f->refusals++ == 0) {
            f->accepted_before = outflow->pace.accepted;
        }
    }
    f->own_refusals++;
    is_at_fault = is_at_fault && outflow->config.sets_aside;
    if (!is_at_fault || f->refusals < REFUSALS_TO_SET_ASIDE || !set_aside(outflow, f, now, kind, cause)) {
        stall(outflow, f, now, kind, cause, is_at_fault);
    }
}

static void search_on(tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    if (outflow->config.sets_aside && queue->failures < REFUSALS_TO_SET_ASIDE) {
        outflow->is_searching = true;
    }
}

/* A probe may have met a broker that refuses everything, so its topic does not become a suspect. */
bool tf_mqtt_refusal_take_last_close(tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_cause *cause)
{
    if (f->message.retry != TF_MQTT_RETRY_NONE) {
        fail_retry(outflow, f, now, TF_MQTT_STALL_CLOSES);
        return true;
    }
    if (!outflow->config.sets_aside || f->closes < TF_MQTT_CLOSES_TO_ISOLATE) {
        return false;
    }
    search_on(outflow, f->queue);
    return f->qos == 0 ? set_aside(outflow, f, now, TF_MQTT_STALL_CLOSES, cause)
                       : tf_mqtt_flight_set_aside(outflow, f, TF_MQTT_STALL_CLOSES, cause);
}

/* A broker of version 3.1.1 denies a topic by closing, which looks like a reset. So the link gets the blame only for a
 * while, and not for a topic that has already outlasted that. */
static bool blames_link(const tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_cause *cause)
{
    const size_t size = f->message.payload.len;
    const bool is_known_size = size > SLOW_SIZE && size <= outflow->suspects.accepted.size;
    const bool is_suspect = tf_mqtt_suspects_judge(&outflow->suspects, &f->message, now) >= TF_MQTT_SUSPICION_CLOSES;
    if (cause->reason != 0 || !is_known_size || is_suspect) {
        return false;
    }
    if (f->excused_until == 0) {
        f->excused_until = now + LINK_PATIENCE;
    }
    return now < f->excused_until;
}

/* Messages that were in flight at several closes go alone, so that the next close shows which one is the cause.
 * Some brokers also close after they have refused a message, which says nothing about those behind it. */
void tf_mqtt_refusal_take_close(tf_mqtt_outflow *outflow, flight *f, tf_time now, const tf_mqtt_cause *cause)
{
    tf_mqtt_queue *queue = f->queue;
    if (!outflow->has_just_refused && f->message.retry != TF_MQTT_RETRY_NONE) {
        fail_retry(outflow, f, now, TF_MQTT_STALL_CLOSES);
        return;
    }
    if (!outflow->has_just_refused && blames_link(outflow, f, now, cause)) {
        f->closes++;
        return;
    }
    search_on(outflow, queue);
    if (outflow->has_just_refused) {
        if (queue->stalled_on != NULL && f != head_of(queue) && queue->refused_probes > 0 && queue->probes == 0) {
            queue->probes = 1; /* the probe was not heard */
        }
    } else if (f->closes++ >= TF_MQTT_CLOSES_TO_ISOLATE) {
        tf_mqtt_refusal_take(outflow, f, now, TF_MQTT_STALL_CLOSES, cause);
    } else {
        f->refusals++;
        f->accepted_before = outflow->pace.accepted;
    }
}

/* Each close interrupts all topics, so a topic that keeps causing them has its three refusals behind it. */
bool tf_mqtt_refusal_screen(tf_mqtt_outflow *outflow, flight *f, tf_time now)
{
    tf_mqtt_suspicion suspicion = tf_mqtt_suspects_judge(&outflow->suspects, &f->message, now);
    if (f->is_released || f->message.retry != TF_MQTT_RETRY_NONE || suspicion < TF_MQTT_SUSPICION_CLOSES) {
        return true;
    }
    if (f->closes < TF_MQTT_CLOSES_TO_ISOLATE) {
        f->closes = TF_MQTT_CLOSES_TO_ISOLATE;
        f->refusals = REFUSALS_TO_SET_ASIDE - 1;
    }
    if (suspicion == TF_MQTT_SUSPICION_DENIED) {
        return !tf_mqtt_flight_set_aside(outflow, f, TF_MQTT_STALL_REFUSED,
                                         &(tf_mqtt_cause){.reason = TF_MQTT_NOT_AUTHORIZED});
    }
    return suspicion != TF_MQTT_SUSPICION_CERTAIN ||
           !tf_mqtt_flight_set_aside(outflow, f, TF_MQTT_STALL_CLOSES, &(tf_mqtt_cause){0});
}

static bool awaits_evidence(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    return outflow->config.sets_aside && queue->stall != TF_MQTT_STALL_NONE && queue->stall != TF_MQTT_STALL_THROTTLED;
}

void tf_mqtt_refusal_note_put(const tf_mqtt_outflow *outflow, const flight *f)
{
    tf_mqtt_queue *queue = f->queue;
    if (awaits_evidence(outflow, queue) && queue->refused_probes < PROBES_TO_BELIEVE) {
        queue->retry_at = tf_time_min(queue->retry_at, queue->failed_at + RETRY_FOR_NEWS);
    }
}

static bool has_refused_another_topic(const tf_mqtt_outflow *outflow, tf_slice topic)
{
    for (const tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        for (const flight *f = NULL; (f = tf_mqtt_flight_next(&queue->waiting, f)) != NULL;) {
            if (f->own_refusals > 0 && !tf_slice_eq(f->message.topic, topic)) {
                return true;
            }
        }
    }
    return false;
}

/* A right is for a topic, and sometimes for the retain flag. A single denied topic may be about one payload instead. */
static bool needs_missing_right(const tf_mqtt_outflow *outflow, const flight *probe, tf_time now)
{
    const tf_mqtt_queue *queue = probe->queue;
    const bool lacks_right = queue->cause.reason == TF_MQTT_NOT_AUTHORIZED && now < queue->stalled_at + RIGHT_PATIENCE;
    const bool needs_same_right = probe->message.retain == head_of(queue)->message.retain;
    return lacks_right && needs_same_right && has_refused_another_topic(outflow, probe->message.topic);
}

/* The broker may take everything again by the next connection. So a probe overtakes its own topic only on a connection
 * that directly follows the failed retry. The first probe keeps its turn, because it ends most stalls. */
static void review_probes(tf_mqtt_outflow *outflow, tf_mqtt_queue *queue, tf_time now, bool follows_retry)
{
    const flight *probe = awaits_evidence(outflow, queue) ? tf_mqtt_refusal_probe(queue) : NULL;
    if (probe == NULL || !tf_mqtt_flight_is_ahead(probe)) {
        return;
    }
    const bool is_late = !follows_retry && queue->refused_probes > 0;
    if (is_late || needs_missing_right(outflow, probe, now)) {
        queue->probes = 0;
        queue->refused_probes++; /* or new messages would hurry the retries for ever */
    } else if (follows_retry) {
        outflow->is_searching = true;
    }
}

void tf_mqtt_refusal_note_disconnect(tf_mqtt_outflow *outflow, tf_time now, bool is_by_broker)
{
    if (is_by_broker && outflow->has_just_refused) {
        outflow->closes_at_refusals = true;
        if (now < outflow->hurries_until) { /* the broker takes the other messages */
            outflow->is_searching = true;
        }
    }
    for (tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        review_probes(outflow, queue, now, is_by_broker && queue->has_failed_here);
        queue->has_failed_here = false;
    }
}

/* The next retry of each stalled message is the last: it is either accepted or set aside. */
void tf_mqtt_refusal_note_accepted(tf_mqtt_outflow *outflow, const flight *f, tf_time now)
{
    if (!f->is_released) { /* otherwise its PUBREC has counted */
        tf_mqtt_pace_accepted(&outflow->pace);
    }
    tf_mqtt_suspects_accepted(&outflow->suspects, &f->message);
    if (f->order > f->queue->accepted_order) {
        f->queue->accepted_order = f->order;
    }
    f->queue->probes = 0;
    if (f->message.retry == TF_MQTT_RETRY_DOUBTFUL) {
        rest(outflow, f->queue, now);
    }
    for (tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        if (awaits_evidence(outflow, queue) && head_of(queue)->refusals >= REFUSALS_TO_SET_ASIDE - 1) {
            queue->retry_at = tf_time_min(queue->retry_at, now);
            queue->probes = 0;
        }
    }
}

/* The first topics of a queue in which the broker has refused a message. */
typedef struct refused_topics {
    size_t count;
    tf_slice topics[PROBES_AT_ONCE];
} refused_topics;

/* Takes the waiting messages in their order. True: an earlier one of its topic was refused. */
static bool follows_refusal(refused_topics *refused, const flight *f)
{
    for (size_t i = 0; i < refused->count; i++) {
        if (tf_slice_eq(refused->topics[i], f->message.topic)) {
            return true;
        }
    }
    if (f->own_refusals > 0 && refused->count < PROBES_AT_ONCE) {
        refused->topics[refused->count++] = f->message.topic;
    }
    return false;
}

/* Lower is better: a message that was refused less often, whose topic was not refused, and whose topic differs earlier.
 * Among equals the oldest goes, which keeps each topic in order, unless a run of large messages in the refused topic has
 * to be passed. */
static uint64_t rank_of(const flight *head, const flight *f, bool is_topic_refused)
{
    tf_slice a = head->message.topic;
    tf_slice b = f->message.topic;
    uint64_t common = 0;
    while (common < a.len && common < b.len && a.data[common] == b.data[common]) {
        common++;
    }
    bool is_alike =
        f->queue->refused_probes > 0 && tf_slice_eq(a, b) && f->message.payload.len >= head->message.payload.len / 2;
    return (uint64_t)f->own_refusals << 32 | (uint64_t)is_topic_refused << 31 | common << 1 | is_alike;
}

flight *tf_mqtt_refusal_probe(tf_mqtt_queue *queue)
{
    if (queue->probes == 0) {
        return NULL;
    }
    const flight *head = head_of(queue);
    flight *best = NULL;
    uint64_t lowest = UINT64_MAX;
    refused_topics refused = {0};
    for (flight *f = NULL; (f = tf_mqtt_flight_next(&queue->waiting, f)) != NULL;) {
        const bool is_topic_refused = follows_refusal(&refused, f);
        uint64_t rank = f == head || f->is_released ? UINT64_MAX : rank_of(head, f, is_topic_refused);
        if (rank < lowest) {
            lowest = rank;
            best = f;
        }
    }
    if (best == NULL) {
        queue->probes = 0;
    } else if (best->own_refusals > 0) {
        queue->probes = 1;
    }
    return best;
}

bool tf_mqtt_refusal_reads_ahead(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    return outflow->config.sets_aside && outflow->waiting_bytes < READ_AHEAD &&
           (queue->stall != TF_MQTT_STALL_THROTTLED || !is_patient(queue, queue->failed_at));
}
