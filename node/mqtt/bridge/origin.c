/* The id is the time and the seq as in tf_client_id_make, then as much of the source's name as fits. An id cannot have
 * slashes, so a separator precedes each level of the name. */
#include "node/mqtt/bridge/origin.h"

#include "node/base/name.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/hub/trims.h"
#include "proto/amounts.h"

#define SEPARATOR '~'

static tf_slice copy_name(tf_slice name, uint8_t from, uint8_t to, uint8_t *out)
{
    for (size_t i = 0; i < name.len; i++) {
        out[i] = name.data[i] == from ? to : name.data[i];
    }
    return tf_slice_of(out, name.len);
}

tf_slice tf_mqtt_origin_make(const tf_mqtt_outgoing *message, uint8_t room[TF_CLIENT_ID_MAX])
{
    if (message->stored_ms == 0) {
        return tf_slice_of(NULL, 0);
    }
    size_t len = tf_client_id_make((uint64_t)message->stored_ms, message->seq, room);
    room[len++] = SEPARATOR;
    const size_t name_len = tf_size_min(strlen(message->source), TF_CLIENT_ID_MAX - len);
    (void)copy_name(tf_slice_of(message->source, name_len), '/', SEPARATOR, room + len);
    return tf_slice_of(room, len + name_len);
}

/* The source also deletes to gain space, because the bridge has passed the original. So a limit has to account for the
 * deletion. The sizes of the messages that were deleted after it are unknown, and count as its own. */
bool tf_mqtt_origin_is_past_limits(const tf_node_view *view, const tf_node_event *message)
{
    const tf_slice id = message->client_id;
    const uint8_t *separator = memchr(id.data, SEPARATOR, id.len);
    uint64_t stored_ms = 0;
    uint64_t seq = 0;
    if (separator == NULL ||
        !tf_client_id_split(tf_slice_of(id.data, (size_t)(separator - id.data)), &stored_ms, &seq)) {
        return false;
    }
    uint8_t room[TF_CLIENT_ID_MAX];
    const tf_slice levels = tf_slice_of(separator + 1, (size_t)(id.data + id.len - separator - 1));
    const tf_slice name = copy_name(levels, SEPARATOR, '/', room);
    tf_store_channel source;
    if (view->store->table->channel_find(view->store->ctx, name, &source) != TF_OK || seq >= source.first) {
        return false;
    }
    const tf_retention *limits = tf_hub_retention_of(view->hub, name);
    if (limits == NULL || tf_hub_keeps_unread(name, limits)) {
        return false;
    }
    const uint64_t age_ms = tf_excess((uint64_t)tf_hub_wall(view->hub), stored_ms);
    const uint64_t bytes = source.bytes + (source.first - seq) * (id.len + message->meta.len + message->body.len);
    return (limits->max_age_ms != 0 && age_ms >= limits->max_age_ms) ||
           (limits->max_count != 0 && source.head - seq >= limits->max_count) ||
           (limits->max_bytes != 0 && !limits->size_spares && bytes > limits->max_bytes);
}
