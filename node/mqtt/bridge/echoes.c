#include "node/mqtt/bridge/echoes.h"

#include <xxhash.h>

#define EXPECT_FOR (10 * TF_SECOND) /* a broker's queue and a slow link together */
#define ECHOES_TO_DOUBT 3u          /* a client that repeats a message or two is no reason to discard its next */
#define SILENCES_TO_TRUST 8u        /* a broker that echoes leaves out the messages that it refuses */

static tf_mqtt_echo *entry_at(tf_mqtt_echoes *echoes, uint64_t at)
{
    return &echoes->ring[at % TF_MQTT_ECHOES_MAX];
}

static uint64_t hash_of(const tf_mqtt_packet *publish)
{
    uint64_t topic = XXH3_64bits(publish->topic.data, publish->topic.len);
    return XXH3_64bits_withSeed(publish->payload.data, publish->payload.len, topic) | 1;
}

static void conclude(tf_mqtt_echoes *echoes, tf_mqtt_echoing echoing)
{
    echoes->echoing = echoing;
    echoes->against = 0;
}

static void expire(tf_mqtt_echoes *echoes, tf_time now)
{
    for (; echoes->first < echoes->next; echoes->first++) {
        const tf_mqtt_echo *echo = entry_at(echoes, echoes->first);
        if (echo->hash != 0 && now < echo->until) {
            return;
        }
        if (echo->hash != 0 && (echoes->echoing != TF_MQTT_ECHOING_YES || ++echoes->against == SILENCES_TO_TRUST)) {
            conclude(echoes, TF_MQTT_ECHOING_NO);
        }
    }
}

static tf_mqtt_echo *find(tf_mqtt_echoes *echoes, const tf_mqtt_packet *publish)
{
    uint64_t hash = echoes->first < echoes->next ? hash_of(publish) : 0;
    for (uint64_t at = echoes->first; at < echoes->next; at++) {
        if (entry_at(echoes, at)->hash == hash) {
            return entry_at(echoes, at);
        }
    }
    return NULL;
}

void tf_mqtt_echoes_connect(tf_mqtt_echoes *echoes, tf_time now, bool is_complete)
{
    if (echoes->echoing == TF_MQTT_ECHOING_UNKNOWN && is_complete) {
        conclude(echoes, TF_MQTT_ECHOING_NO);
    }
    for (uint64_t at = echoes->first; echoes->echoing == TF_MQTT_ECHOING_YES && at < echoes->next; at++) {
        entry_at(echoes, at)->until = now + EXPECT_FOR;
    }
}

void tf_mqtt_echoes_expect(tf_mqtt_echoes *echoes, tf_time now, const tf_mqtt_packet *publish)
{
    expire(echoes, now);
    if (echoes->next - echoes->first == TF_MQTT_ECHOES_MAX) {
        expire(echoes, entry_at(echoes, echoes->first)->until);
    }
    *entry_at(echoes, echoes->next++) = (tf_mqtt_echo){hash_of(publish), now + EXPECT_FOR};
}

bool tf_mqtt_echoes_match(tf_mqtt_echoes *echoes, tf_time now, const tf_mqtt_packet *publish)
{
    expire(echoes, now);
    return find(echoes, publish) != NULL;
}

bool tf_mqtt_echoes_take(tf_mqtt_echoes *echoes, const tf_mqtt_packet *publish, bool is_unacked)
{
    tf_mqtt_echo *echo = find(echoes, publish);
    TF_ASSERT(echo != NULL);
    echo->hash = 0;
    if (echoes->echoing == TF_MQTT_ECHOING_NO && !is_unacked && ++echoes->against <= ECHOES_TO_DOUBT) {
        return false;
    }
    conclude(echoes, TF_MQTT_ECHOING_YES);
    return true;
}
