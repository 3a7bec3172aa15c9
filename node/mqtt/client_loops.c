#include "node/mqtt/client_loops.h"

#define LOOP_CLOSES 3u             /* two may be separate mistakes */
#define PAUSE_MAX (60 * TF_SECOND) /* twice the longest wait of a Mosquitto bridge before it reconnects */

/* A long name is cut between two characters. Control characters are replaced, since a metric cannot escape them. */
static void copy_name(char out[TF_MQTT_LOOP_NAME_MAX + 1], tf_slice name)
{
    size_t len = name.len < TF_MQTT_LOOP_NAME_MAX ? name.len : TF_MQTT_LOOP_NAME_MAX;
    while (len > 0 && len < name.len && (name.data[len] & 0xC0) == 0x80) {
        len--;
    }
    for (size_t i = 0; i < len; i++) {
        out[i] = (char)(name.data[i] < ' ' ? '?' : name.data[i]);
    }
    out[len] = '\0';
}

/* copy_name fills a zeroed array, so whole arrays can be compared. */
static bool is_same_client(const tf_mqtt_refusal_loop *a, const tf_mqtt_refusal_loop *b)
{
    const bool has_same_id =
        (a->is_id_assigned && b->is_id_assigned) || memcmp(a->client_id, b->client_id, sizeof(a->client_id)) == 0;
    return has_same_id && memcmp(a->user, b->user, sizeof(a->user)) == 0;
}

bool tf_mqtt_refusal_loops_note(tf_mqtt_refusal_loops *loops, const tf_mqtt_identity *identity, bool is_id_assigned,
                                tf_time now)
{
    tf_mqtt_refusal_loop noted = {.is_id_assigned = is_id_assigned, .closes = 1, .ends_at = now + PAUSE_MAX};
    copy_name(noted.client_id, identity->client_id);
    copy_name(noted.user, tf_mqtt_user_name(identity->user));
    tf_mqtt_refusal_loop *vacant = NULL;
    for (tf_mqtt_refusal_loop *at = loops->list; at < loops->list + TF_MQTT_LOOPS_MAX; at++) {
        if (now >= at->ends_at) {
            vacant = at;
        } else if (is_same_client(at, &noted)) {
            at->ends_at = noted.ends_at;
            return ++at->closes >= LOOP_CLOSES;
        }
    }
    if (vacant != NULL) {
        *vacant = noted;
    }
    return false;
}

const tf_mqtt_refusal_loop *tf_mqtt_refusal_loops_next(const tf_mqtt_refusal_loops *loops,
                                                       const tf_mqtt_refusal_loop *after, tf_time now)
{
    const tf_mqtt_refusal_loop *end = loops->list + TF_MQTT_LOOPS_MAX;
    for (const tf_mqtt_refusal_loop *at = after == NULL ? loops->list : after + 1; at < end; at++) {
        if (now < at->ends_at && at->closes >= LOOP_CLOSES) {
            return at;
        }
    }
    return NULL;
}
