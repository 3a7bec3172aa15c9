#include "node/mqtt/bridge/suspects.h"

#include <xxhash.h>

#include "proto/amounts.h"
#include "proto/limits.h"

/* The limits of AWS IoT Core, which are the lowest of the common brokers. */
#define USUAL_LEVELS 8u
#define USUAL_TOPIC_LEN 256u
#define USUAL_SIZE 128000u
#define CERTAIN_AFTER 2u             /* messages; one alone may be an accident of its size or content */
#define CERTAIN_FOR (30 * TF_SECOND) /* so a topic costs two connections a minute, and a corrected rule is noticed */

static tf_mqtt_shape shape_of(const tf_mqtt_outgoing *message)
{
    tf_mqtt_shape shape = {1, message->topic.len, message->payload.len, message->retain};
    for (size_t i = 0; i < message->topic.len; i++) {
        shape.levels += message->topic.data[i] == '/';
    }
    return shape;
}

static uint64_t hash_of(const tf_mqtt_outgoing *message)
{
    return XXH3_64bits(message->topic.data, message->topic.len);
}

/* The count if there is none. */
static size_t find(const tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message)
{
    uint64_t topic = suspects->count > 0 ? hash_of(message) : 0;
    size_t at = 0;
    while (at < suspects->count && suspects->list[at].topic != topic) {
        at++;
    }
    return at;
}

/* A smaller message, or one without the retain flag, may be within the broker's limits. */
static bool is_like(const tf_mqtt_suspect *suspect, const tf_mqtt_outgoing *message)
{
    return message->payload.len >= suspect->size && (message->retain || !suspect->retain);
}

static void forget(tf_mqtt_suspects *suspects, size_t at)
{
    suspects->count--;
    memmove(&suspects->list[at], &suspects->list[at + 1], (suspects->count - at) * sizeof(suspects->list[0]));
}

void tf_mqtt_suspects_accepted(tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message)
{
    const tf_mqtt_shape old = suspects->accepted;
    const tf_mqtt_shape shape = shape_of(message);
    suspects->accepted =
        (tf_mqtt_shape){tf_size_max(old.levels, shape.levels), tf_size_max(old.topic_len, shape.topic_len),
                        tf_size_max(old.size, shape.size), old.retain || shape.retain};
    size_t at = find(suspects, message);
    if (at < suspects->count && is_like(&suspects->list[at], message)) {
        forget(suspects, at);
    }
}

void tf_mqtt_suspects_refused(tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message, tf_time now, bool closes,
                              bool is_denied)
{
    tf_mqtt_suspect suspect = {.topic = hash_of(message), .size = SIZE_MAX, .retain = true};
    size_t at = find(suspects, message);
    if (at < suspects->count) {
        suspect = suspects->list[at];
        forget(suspects, at);
    } else if (at == TF_MQTT_SUSPECTS_MAX) {
        forget(suspects, 0);
    }
    if (message->payload.len < suspect.size) {
        suspect.size = message->payload.len;
    }
    suspect.retain = suspect.retain && message->retain;
    suspect.closes += closes && suspect.closes < CERTAIN_AFTER;
    suspect.is_denied = is_denied;
    suspect.refused_at = now;
    suspects->list[suspects->count++] = suspect;
}

/* A right can be granted at any moment, so denied topics are tried as often as half of the dials allow. */
static tf_time certain_for(const tf_mqtt_suspects *suspects, const tf_mqtt_suspect *suspect, tf_time now)
{
    if (!suspect->is_denied) {
        return CERTAIN_FOR;
    }
    tf_time active = 0;
    for (size_t i = 0; i < suspects->count; i++) {
        active += suspects->list[i].is_denied && now < suspects->list[i].refused_at + CERTAIN_FOR;
    }
    return tf_time_min(2 * TF_DIAL_SPACING * active, CERTAIN_FOR);
}

tf_mqtt_suspicion tf_mqtt_suspects_judge(const tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message, tf_time now)
{
    size_t at = find(suspects, message);
    if (at == suspects->count || !is_like(&suspects->list[at], message)) {
        return TF_MQTT_SUSPICION_NONE;
    }
    const tf_mqtt_suspect *suspect = &suspects->list[at];
    if (suspect->closes == CERTAIN_AFTER && now < suspect->refused_at + certain_for(suspects, suspect, now)) {
        return suspect->is_denied ? TF_MQTT_SUSPICION_DENIED : TF_MQTT_SUSPICION_CERTAIN;
    }
    return suspect->closes > 0 ? TF_MQTT_SUSPICION_CLOSES : TF_MQTT_SUSPICION_REFUSED;
}

bool tf_mqtt_suspects_is_unusual(const tf_mqtt_suspects *suspects, const tf_mqtt_outgoing *message,
                                 tf_mqtt_version version)
{
    const tf_mqtt_shape *accepted = &suspects->accepted;
    const tf_mqtt_shape shape = shape_of(message);
    if (version != TF_MQTT_V5 &&
        (shape.size > tf_size_max(accepted->size, USUAL_SIZE) || (shape.retain && !accepted->retain))) {
        return true;
    }
    return shape.levels > tf_size_max(accepted->levels, USUAL_LEVELS) ||
           shape.topic_len > tf_size_max(accepted->topic_len, USUAL_TOPIC_LEN);
}
