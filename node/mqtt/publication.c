#include "node/mqtt/publication.h"

#include "node/mqtt/codec/meta.h"
#include "node/mqtt/codec/topic.h"

tf_mqtt_fault tf_mqtt_publication_place(const tf_mqtt_publication *publication, tf_mqtt_placement *out)
{
    const tf_mqtt_broker *broker = publication->author->broker;
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(publication->author);
    if (publication->topic.len > TF_MQTT_TOPIC_MAX) {
        return (tf_mqtt_fault){TF_MQTT_TOPIC_INVALID, "the topic is longer than 4096 bytes"};
    }
    const char *problem = tf_mqtt_routes_publish(broker->routes, publication->topic, &out->target);
    if (problem != NULL) {
        return (tf_mqtt_fault){TF_MQTT_NOT_AUTHORIZED, problem};
    }
    if (!tf_mqtt_author_may_publish(publication->author, tf_mqtt_target_channel(&out->target), publication->topic)) {
        return (tf_mqtt_fault){TF_MQTT_NOT_AUTHORIZED, "the client has no right to publish to this topic"};
    }
    tf_mqtt_meta meta = {.topic = out->target.topic,
                         .qos = publication->qos,
                         .retain = publication->retain,
                         .properties = publication->properties,
                         .user = tf_mqtt_user_name(identity->user),
                         .client = publication->names_client ? identity->client_id : tf_slice_of(NULL, 0)};
    out->meta_len = tf_mqtt_meta_write(&meta, out->meta);
    if (out->meta_len == 0) {
        return (tf_mqtt_fault){TF_MQTT_PACKET_TOO_LARGE, "the topic and properties exceed 16 KiB of metadata"};
    }
    if (!TF_SEND_FITS(publication->body.len, out->meta_len, broker->limits.max_body)) {
        return (tf_mqtt_fault){TF_MQTT_PACKET_TOO_LARGE, "the message is larger than [limits] max_message allows"};
    }
    return (tf_mqtt_fault){0};
}

bool tf_mqtt_is_bridge_state(tf_slice topic)
{
    return topic.data[0] == '$' && tf_mqtt_filter_matches(tf_slice_str("$SYS/broker/connection/+/state"), topic);
}
