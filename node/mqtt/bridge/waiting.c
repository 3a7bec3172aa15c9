#include "node/mqtt/bridge/waiting.h"

#include <xxhash.h>

#include "node/base/backoff.h"
#include "proto/amounts.h"

#define TOPICS_MAX 100000u             /* beyond it, a refused message stalls its channel */
#define PASSES 8u                      /* refused messages in a row that one request tries to get past */
#define NEAR_END 256u                  /* messages; the other topics of a channel wait for at most so many */
#define PASSED_KEY ((uint64_t)1 << 58) /* in the key of a receipt, which must fit 18 digits */
#define EXCHANGE_BYTES 300u            /* the packets of a PUBLISH and its answer, without the message */
#define PAUSE_LEAST TF_SECOND
#define PAUSE_AFTER_CLOSE (5 * TF_SECOND) /* each close interrupts all topics */
#define PAUSE_MOST (3600 * TF_SECOND)
#define EARLY_RATE 32768u /* bytes a second that retries may cost at first, */
#define LASTING_RATE 100u /* and in the long run */
#define NONE TF_MQTT_WAITING_NONE

typedef enum topic_state {
    RESTING,
    DUE,    /* its next message is doubtful */
    TRYING, /* that one is queued */
    FLOWING
} topic_state;

typedef struct topic {
    tf_list_node in_list;
    uint64_t key;
    topic_state state;
    bool holds;      /* later messages follow aside */
    bool may_close;  /* the last refusal has cost a connection, or was in an earlier process */
    bool has_failed; /* this retry has passed a refused message, and the broker has taken none since */
    unsigned passes;
    uint64_t first; /* the oldest message that is left for the next retry */
    uint64_t next;  /* of this retry */
    uint64_t last;
    uint64_t outdated;       /* the broker has a newer retained value than the messages up to here */
    uint64_t passed;         /* the messages before it hold up nothing */
    uint64_t source_seq;     /* of the last message that was set aside */
    size_t queued;           /* retries in the outflow */
    size_t storing;          /* messages that are not committed yet, */
    size_t storing_outdated; /* and the first so many of them are outdated */
    size_t too_large;        /* the smallest such payload in this retry */
    uint64_t cost;           /* the bytes of this retry's refused messages */
    tf_time refused_at;      /* the first time; 0: not in this process */
    tf_time retry_at;
} topic;

static uint64_t key_of(tf_slice name)
{
    return XXH3_64bits(name.data, name.len) >> 6 | 1;
}

static topic *find_key(const tf_mqtt_waiting *w, uint64_t key)
{
    return (topic *)(uintptr_t)tf_map_value(&w->topics, key);
}

static topic *find(const tf_mqtt_waiting *w, tf_slice name)
{
    return w->topics.count == 0 ? NULL : find_key(w, key_of(name));
}

static topic *topic_of(const tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    return find(w, tf_mqtt_outgoing_local_topic(message));
}

/* Of a message that is set aside, or a retry. */
static topic *known_topic_of(const tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    topic *t = topic_of(w, message);
    TF_ASSERT(t != NULL);
    return t;
}

static topic *next_in(const tf_list *list, const topic *after)
{
    tf_list_node *at = after == NULL ? list->head.next : after->in_list.next;
    return at == &list->head ? NULL : TF_CONTAINER(at, topic, in_list);
}

/* A new topic's retry is due. NULL: out of memory. */
static topic *find_or_add(tf_mqtt_waiting *w, tf_slice name)
{
    topic *t = find(w, name);
    if (t != NULL || (t = tf_alloc(w->mem, sizeof(*t))) == NULL) {
        return t;
    }
    *t = (topic){.key = key_of(name), .first = NONE, .next = NONE};
    if (tf_map_put(&w->topics, t->key, (uintptr_t)t) != TF_OK) {
        tf_free(w->mem, t, sizeof(*t));
        return NULL;
    }
    tf_list_append(&w->resting, &t->in_list);
    w->wake_at = 0;
    return t;
}

static void remove_topic(tf_mqtt_waiting *w, topic *t)
{
    (void)tf_map_remove(&w->topics, t->key);
    tf_list_remove(&t->in_list);
    tf_free(w->mem, t, sizeof(*t));
}

void tf_mqtt_waiting_init(tf_mqtt_waiting *w, const tf_mem *mem, uint64_t hash_key)
{
    *w = (tf_mqtt_waiting){.mem = mem, .wake_at = TF_NEVER};
    tf_map_init(&w->marks, mem, hash_key);
    tf_map_init(&w->topics, mem, hash_key);
    tf_list_init(&w->resting);
    tf_list_init(&w->active);
}

void tf_mqtt_waiting_free(tf_mqtt_waiting *w)
{
    for (topic *t; (t = next_in(&w->resting, NULL)) != NULL || (t = next_in(&w->active, NULL)) != NULL;) {
        remove_topic(w, t);
    }
    tf_map_clear(&w->topics);
    tf_map_clear(&w->marks);
}

/* Without memory, a restart forgets the mark. */
static void mark(tf_mqtt_waiting *w, uint64_t key, uint64_t *value, uint64_t seq)
{
    if (seq > *value) {
        *value = seq;
        tf_err err = tf_map_put(&w->marks, key, seq);
        (void)err;
    }
}

/* -- resting and waking -------------------------------------------------------------------------------------------- */

/* MQTT has no way to ask whether a message would be accepted, so the pause grows with the age of the refusal and with
 * the bytes that all topics send in vain. */
static tf_time pause_of(const tf_mqtt_waiting *w, const topic *t, tf_time now)
{
    const tf_time age = now - t->refused_at;
    const uint64_t cost = t->cost + w->topics.count * (t->may_close ? TF_RESEND_SMALL : EXCHANGE_BYTES);
    const tf_time least = (t->may_close ? PAUSE_AFTER_CLOSE : PAUSE_LEAST) + cost * TF_SECOND / EARLY_RATE;
    const tf_time for_cost = tf_time_max(least, tf_time_min(age / 2, cost * TF_SECOND / LASTING_RATE));
    return tf_time_min(tf_time_max(for_cost, tf_backoff_resend(age, cost, now)), PAUSE_MOST);
}

static void rest(tf_mqtt_waiting *w, topic *t, tf_time now)
{
    t->state = RESTING;
    t->first = tf_min(t->first, t->next);
    t->next = NONE;
    t->passes = 0;
    t->has_failed = false;
    t->retry_at = now + pause_of(w, t, now);
    tf_list_remove(&t->in_list);
    tf_list_append(&w->resting, &t->in_list);
    w->wake_at = tf_time_min(w->wake_at, t->retry_at);
}

static void wake(tf_mqtt_waiting *w, topic *t)
{
    t->state = DUE;
    t->next = t->first;
    t->first = NONE;
    t->too_large = SIZE_MAX;
    t->cost = 0;
    tf_list_remove(&t->in_list);
    tf_list_append(&w->active, &t->in_list);
}

uint64_t tf_mqtt_waiting_wake(tf_mqtt_waiting *w, tf_time now, tf_time *deadline)
{
    uint64_t lowest = NONE;
    if (w->has_recovered) {
        w->wake_at = tf_time_min(w->wake_at, now + PAUSE_LEAST);
    }
    if (now >= w->wake_at) {
        tf_time earliest = TF_NEVER;
        for (topic *t = next_in(&w->resting, NULL), *next = NULL; t != NULL; t = next) {
            next = next_in(&w->resting, t);
            if ((w->has_recovered || now >= t->retry_at) && t->queued == 0) {
                wake(w, t);
                lowest = tf_min(lowest, t->next);
            } else {
                earliest = tf_time_min(earliest, t->retry_at);
            }
        }
        w->wake_at = tf_time_max(earliest, now + PAUSE_LEAST);
        w->has_recovered = false;
    }
    *deadline = tf_time_min(*deadline, w->wake_at);
    return lowest;
}

void tf_mqtt_waiting_hurry(tf_mqtt_waiting *w, bool passes)
{
    size_t position = 0;
    for (uint64_t key, value; tf_map_next(&w->topics, &position, &key, &value);) {
        topic *t = (topic *)(uintptr_t)value;
        t->retry_at = 0;
        t->passes = passes ? PASSES : t->passes;
    }
    w->wake_at = 0;
}

/* The reader has offered all of its stored messages to this retry. */
static bool is_read(const tf_mqtt_waiting *w, const topic *t)
{
    return t->state != RESTING && tf_max(t->next, w->position) > t->last;
}

static bool is_finished(const tf_mqtt_waiting *w, const topic *t)
{
    return is_read(w, t) && t->queued == 0 && t->storing == 0;
}

void tf_mqtt_waiting_end_retries(tf_mqtt_waiting *w, tf_time now)
{
    for (topic *t = next_in(&w->active, NULL), *next = NULL; t != NULL; t = next) {
        next = next_in(&w->active, t);
        if (is_finished(w, t) && t->first == NONE) {
            remove_topic(w, t);
        } else if (is_finished(w, t)) {
            t->holds = t->holds && t->has_failed;
            rest(w, t, now);
        }
    }
}

void tf_mqtt_waiting_forget_stored(tf_mqtt_waiting *w)
{
    size_t position = 0;
    for (uint64_t key, value; tf_map_next(&w->topics, &position, &key, &value);) {
        topic *t = (topic *)(uintptr_t)value;
        t->first = t->next = NONE;
        t->last = t->outdated = t->passed = 0;
        t->queued = 0;
        t->state = t->state == RESTING ? RESTING : DUE;
    }
    tf_map_clear(&w->marks);
    tf_mqtt_waiting_hurry(w, false);
}

/* -- the outflow --------------------------------------------------------------------------------------------------- */

/* When a retry is near its end, the topic's new messages wait for it. If they followed aside instead, a busy topic would
 * never return to its own channel. */
tf_mqtt_turn tf_mqtt_waiting_turn(const tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    const topic *t = topic_of(w, message);
    if (w->is_loading) {
        return TF_MQTT_TURN_LATER;
    }
    if (message->retry != TF_MQTT_RETRY_NONE) {
        return t != NULL && t->state == RESTING ? TF_MQTT_TURN_ASIDE : TF_MQTT_TURN_SEND;
    }
    if (t == NULL || !t->holds || (is_finished(w, t) && !t->has_failed)) {
        return TF_MQTT_TURN_SEND;
    }
    const bool is_near_end = t->state != RESTING && tf_excess(t->last, tf_max(t->next, w->position)) < NEAR_END;
    return is_near_end && !t->has_failed ? TF_MQTT_TURN_LATER : TF_MQTT_TURN_ASIDE;
}

bool tf_mqtt_waiting_reserve(tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    const tf_slice name = tf_mqtt_outgoing_local_topic(message);
    return (w->topics.count < TOPICS_MAX ? find_or_add(w, name) : find(w, name)) != NULL;
}

static void leave_queue(topic *t, const tf_mqtt_outgoing *message, topic_state after_trying)
{
    t->queued--;
    if (t->state == TRYING && message->retry == TF_MQTT_RETRY_DOUBTFUL) {
        t->state = after_trying;
    }
}

/* True: the retry continues with the topic's next message. */
static bool passes_over(topic *t, const tf_mqtt_outgoing *message, const tf_mqtt_refusal *refusal)
{
    if (refusal->is_too_large) {
        t->too_large = tf_size_min(t->too_large, message->payload.len);
        return true;
    }
    if (message->seq < t->passed) {
        return true;
    }
    if (t->passes == 0) {
        return false;
    }
    t->passes--;
    t->has_failed = true;
    return true;
}

static bool note_refusal(tf_mqtt_waiting *w, topic *t, const tf_mqtt_outgoing *message, const tf_mqtt_refusal *refusal)
{
    const bool is_retry = message->retry != TF_MQTT_RETRY_NONE;
    const bool begins_to_hold = !is_retry && !refusal->is_too_large && (!t->holds || t->state != RESTING);
    const bool begins = begins_to_hold || t->refused_at == 0;
    if (begins) {
        t->refused_at = refusal->at;
    }
    t->holds = t->holds || begins_to_hold;
    t->may_close = refusal->closes;
    if (begins || t->state != RESTING) {
        t->cost += message->payload.len;
    }
    const bool goes_on = is_retry ? t->state == RESTING || passes_over(t, message, refusal) : !begins;
    if (!goes_on) {
        rest(w, t, refusal->at);
    }
    return begins || (!is_retry && refusal->is_too_large);
}

bool tf_mqtt_waiting_note_aside(tf_mqtt_waiting *w, const tf_mqtt_outgoing *message, const tf_mqtt_refusal *refusal)
{
    topic *t = topic_of(w, message);
    if (message->retry == TF_MQTT_RETRY_NONE) {
        t->storing++;
        t->source_seq = message->seq;
    } else {
        t->first = tf_min(t->first, message->seq);
        leave_queue(t, message, DUE);
    }
    return refusal != NULL && note_refusal(w, t, message, refusal);
}

static void add_seq(topic *t, uint64_t seq)
{
    uint64_t *oldest = t->state == RESTING ? &t->first : &t->next;
    *oldest = *oldest == NONE ? seq : *oldest;
    t->last = tf_max(t->last, seq);
}

void tf_mqtt_waiting_note_stored(tf_mqtt_waiting *w, const tf_mqtt_outgoing *message, uint64_t seq)
{
    topic *t = known_topic_of(w, message);
    t->storing--;
    if (seq != 0) {
        add_seq(t, seq);
    }
    if (t->storing_outdated > 0) {
        t->storing_outdated--;
        mark(w, t->key, &t->outdated, seq);
    }
}

static void outdate_all(tf_mqtt_waiting *w, topic *t)
{
    t->storing_outdated = t->storing;
    mark(w, t->key, &t->outdated, t->last);
}

void tf_mqtt_waiting_note_newer_value(tf_mqtt_waiting *w, tf_slice name)
{
    topic *t = find(w, name);
    if (t != NULL) {
        outdate_all(w, t);
    }
}

void tf_mqtt_waiting_note_accepted(tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    topic *t = topic_of(w, message);
    if (t == NULL) {
        return;
    }
    if (message->retry == TF_MQTT_RETRY_NONE) {
        if (message->retain && message->seq > t->source_seq) {
            outdate_all(w, t);
        }
        return;
    }
    leave_queue(t, message, FLOWING);
    if (t->first > message->seq) { /* a further refusal is a new one */
        w->has_recovered = w->has_recovered || t->refused_at != 0;
        t->refused_at = 0;
        return;
    }
    if (message->retain) {
        mark(w, t->key, &t->outdated, message->seq);
    }
    if (t->has_failed) {
        t->has_failed = false;
        mark(w, t->key | PASSED_KEY, &t->passed, message->seq);
    }
}

void tf_mqtt_waiting_note_expired(tf_mqtt_waiting *w, const tf_mqtt_outgoing *message)
{
    if (message->retry != TF_MQTT_RETRY_NONE) {
        leave_queue(known_topic_of(w, message), message, DUE);
    }
}

/* -- the reader ---------------------------------------------------------------------------------------------------- */

tf_err tf_mqtt_waiting_add(tf_mqtt_waiting *w, tf_slice name, uint64_t seq)
{
    const bool is_new = find(w, name) == NULL;
    topic *t = find_or_add(w, name);
    if (t == NULL) {
        return TF_ERR_NOMEM;
    }
    if (is_new) {
        t->holds = t->may_close = true;
    }
    add_seq(t, seq);
    return TF_OK;
}

void tf_mqtt_waiting_add_mark(tf_mqtt_waiting *w, uint64_t key, uint64_t seq)
{
    topic *t = find_key(w, key & ~PASSED_KEY);
    if (t != NULL) {
        uint64_t *value = (key & PASSED_KEY) != 0 ? &t->passed : &t->outdated;
        *value = tf_max(*value, seq);
    }
}

tf_mqtt_turn tf_mqtt_waiting_offer(const tf_mqtt_waiting *w, tf_slice name, uint64_t seq)
{
    const topic *t = find(w, name);
    if (t == NULL || seq < t->next) {
        return TF_MQTT_TURN_ASIDE;
    }
    return t->state == TRYING ? TF_MQTT_TURN_LATER : TF_MQTT_TURN_SEND;
}

void tf_mqtt_waiting_postpone(tf_mqtt_waiting *w, tf_slice name, tf_time now)
{
    rest(w, find(w, name), now);
}

bool tf_mqtt_waiting_begin_retry(tf_mqtt_waiting *w, tf_mqtt_outgoing *message)
{
    topic *t = known_topic_of(w, message);
    t->next = message->seq + 1;
    if (message->payload.len >= t->too_large) {
        t->first = tf_min(t->first, message->seq);
        return false;
    }
    message->retry = t->state == DUE ? TF_MQTT_RETRY_DOUBTFUL : TF_MQTT_RETRY_LIKELY;
    message->may_close = t->state == DUE && t->may_close;
    message->retain = message->retain && message->seq > t->outdated;
    t->state = t->state == DUE ? TRYING : t->state;
    t->queued++;
    return true;
}

uint64_t tf_mqtt_waiting_next_wanted(const tf_mqtt_waiting *w)
{
    uint64_t lowest = NONE;
    for (const topic *t = NULL; (t = next_in(&w->active, t)) != NULL;) {
        lowest = is_read(w, t) ? lowest : tf_min(lowest, tf_max(t->next, w->position));
    }
    return lowest;
}
