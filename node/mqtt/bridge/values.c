#include "node/mqtt/bridge/values.h"

#include <stdlib.h>

#include "node/hub/hub_time.h"
#include "node/mqtt/front.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/server.h"
#include "node/runtime/local_inbox.h"
#include "proto/map.h"

#define TOPICS_PER_CALL 4096u /* about a millisecond */
#define REPLACED UINT64_MAX

struct tf_mqtt_values {
    const tf_mqtt_bridge_context *context;
    tf_slice channel;
    uint64_t done;
    uint64_t read;
    tf_mqtt_broker *listener; /* NULL: there is none. The relay frees it after the bridges */
    /* With a listener. */
    size_t rule;
    bool is_walking;
    tf_mqtt_retained_walk walk;
    /* Without. */
    tf_map last_seqs; /* by the hash of the topic */
    bool has_last_seqs;
    bool holds_event; /* the caller is using it */
    uint64_t next;
    tf_local_channel *local;
    tf_inbox inbox;
    tf_list ready; /* unused, because each call looks at the inbox */
};

static tf_mqtt_broker *listener_of(const tf_mqtt_bridge_context *context)
{
    tf_mqtt_server *server = tf_fronts_find(context->host, &tf_mqtt_front);
    return server != NULL && tf_mqtt_server_is_running(server) ? &server->broker : NULL;
}

bool tf_mqtt_values_is_overtaken(const tf_mqtt_bridge_context *context, const tf_mqtt_outgoing *message)
{
    const tf_slice channel = tf_slice_str(message->source);
    const tf_mqtt_broker *listener = tf_mqtt_routes_have_past(context->routes) ? listener_of(context) : NULL;
    if (listener == NULL || tf_mqtt_retained_position(listener->retained, channel) <= message->seq) {
        return false;
    }
    const tf_slice topic = tf_mqtt_outgoing_local_topic(message);
    tf_mqtt_retained_message current;
    if (tf_mqtt_retained_find_sent(listener->retained, topic, 0, &current)) {
        return !tf_slice_eq(current.channel, channel);
    }
    return message->payload.len > 0 && tf_mqtt_routes_has_moved(context->routes, topic, channel, message->seq);
}

bool tf_mqtt_values_are_behind(const tf_mqtt_bridge_context *context)
{
    const tf_mqtt_broker *listener = tf_mqtt_routes_have_past(context->routes) ? listener_of(context) : NULL;
    const tf_store *store = context->view.store;
    for (size_t route = 0; listener != NULL && route < tf_mqtt_routes_channel_count(context->routes); route++) {
        const tf_slice name = tf_mqtt_routes_channel(context->routes, route);
        tf_store_channel stored;
        if (store->table->channel_find(store->ctx, name, &stored) == TF_OK &&
            tf_mqtt_retained_position(listener->retained, name) <= stored.head) {
            return true;
        }
    }
    return false;
}

tf_mqtt_values *tf_mqtt_values_new(const tf_mqtt_bridge_context *context, const char *channel, uint64_t done,
                                   uint64_t read)
{
    tf_mqtt_values *values = malloc(sizeof(*values));
    if (values == NULL) {
        return NULL;
    }
    *values = (tf_mqtt_values){.context = context, .channel = tf_slice_str(channel), .done = done, .read = read};
    values->listener = listener_of(context);
    tf_map_init(&values->last_seqs, context->view.mem, context->view.instance);
    tf_list_init(&values->ready);
    return values;
}

static void stop_reading(tf_mqtt_values *values)
{
    tf_local_free(values->local);
    tf_list_remove(&values->inbox.in_ready);
    values->local = NULL;
    values->next = 0;
}

void tf_mqtt_values_free(tf_mqtt_values *values)
{
    if (values == NULL) {
        return;
    }
    if (values->is_walking) {
        tf_mqtt_retained_end(values->listener->retained, &values->walk);
    }
    stop_reading(values);
    tf_map_clear(&values->last_seqs);
    free(values);
}

/* -- from the listener --------------------------------------------------------------------------------------------- */

/* A retained message has no client id, so its origin and topic show that it was pulled. */
static bool is_wanted(const tf_mqtt_values *values, const tf_mqtt_retained_message *m, uint64_t position)
{
    const tf_mqtt_bridge_context *context = values->context;
    const tf_mqtt_bridge_settings *settings = context->settings;
    bool was_pulled = tf_node_id_eq(&m->sender, &context->owner) &&
                      tf_mqtt_bridge_rule_for(settings, TF_BRIDGE_PULL, m->topic) != NULL;
    bool is_passed = m->seq < values->done || m->seq >= position; /* the latter is of an earlier epoch */
    return tf_slice_eq(m->channel, values->channel) && is_passed && !was_pulled &&
           tf_mqtt_bridge_rule_for(settings, TF_BRIDGE_PUSH, m->topic) ==
               &settings->rules[TF_BRIDGE_PUSH][values->rule];
}

static bool convert(const tf_mqtt_values *values, const tf_mqtt_retained_message *m, tf_mqtt_message_room *room,
                    tf_mqtt_message *out)
{
    tf_mqtt_meta meta;
    if (tf_mqtt_meta_read(m->meta, &room->meta, &meta) != NULL) {
        return false;
    }
    *out = (tf_mqtt_message){.topic = m->topic,
                             .body = m->body,
                             .properties = meta.properties,
                             .qos = m->qos,
                             .retain = true,
                             .time_ms = m->prefix_len > 0 ? m->timestamp_ms : 0,
                             .expires_ms = tf_expiry_shift(tf_mqtt_retained_expiry(m, values->listener),
                                                           -tf_hub_stepped(values->context->view.hub))};
    return true;
}

/* A listener that is behind the bridge may have a value that the bridge has already replaced. */
static tf_mqtt_values_result next_of_listener(tf_mqtt_values *values, uint64_t read, tf_mqtt_message_room *room,
                                              tf_mqtt_message *out)
{
    const tf_mqtt_bridge_settings *settings = values->context->settings;
    tf_mqtt_retained *retained = values->listener->retained;
    const uint64_t position = tf_mqtt_retained_position(retained, values->channel);
    if (position < read) {
        return TF_MQTT_VALUES_WAITING;
    }
    for (size_t budget = TOPICS_PER_CALL; values->rule < settings->rule_counts[TF_BRIDGE_PUSH];) {
        tf_mqtt_retained_message m;
        if (!values->is_walking) {
            tf_mqtt_retained_begin(retained, &values->walk);
            values->is_walking = true;
        }
        tf_slice filter = tf_slice_str(settings->rules[TF_BRIDGE_PUSH][values->rule].filter);
        tf_err err = tf_mqtt_retained_next(retained, &values->walk, filter, &budget, &m);
        if (err == TF_ERR_AGAIN) {
            return TF_MQTT_VALUES_WORKING;
        }
        if (err != TF_OK) {
            values->is_walking = false;
            values->rule++;
        } else if (is_wanted(values, &m, position) && convert(values, &m, room, out)) {
            return TF_MQTT_VALUES_FOUND;
        }
    }
    return TF_MQTT_VALUES_END;
}

/* -- from the channel ---------------------------------------------------------------------------------------------- */

/* It keeps as many topics as a listener would. */
static void note_last(tf_mqtt_values *values, tf_slice topic, uint64_t seq)
{
    const uint64_t key = XXH3_64bits(topic.data, topic.len);
    uint64_t last = 0;
    bool has_room = values->last_seqs.count < values->context->host->config->mqtt.retained;
    if (tf_map_get(&values->last_seqs, key, &last) ? last < seq : has_room) {
        tf_err err = tf_map_put(&values->last_seqs, key, seq);
        (void)err; /* the topic is then left out */
    }
}

void tf_mqtt_values_replace(tf_mqtt_values *values, tf_slice topic)
{
    if (values->listener == NULL) {
        note_last(values, topic, REPLACED);
    }
}

/* True: *out is the topic's current value, or its clearing. */
static bool take_message(tf_mqtt_values *values, size_t route, const tf_node_event *event, tf_mqtt_message_room *room,
                         tf_mqtt_message *out)
{
    const tf_mqtt_bridge_context *context = values->context;
    if (tf_mqtt_bridge_read(context->routes, route, event, room, out) != NULL || !out->retain ||
        tf_mqtt_bridge_rule_for(context->settings, TF_BRIDGE_PUSH, out->topic) == NULL) {
        return false;
    }
    if (!values->has_last_seqs) {
        note_last(values, out->topic, event->seq);
        return false;
    }
    uint64_t last = 0;
    return tf_map_get(&values->last_seqs, XXH3_64bits(out->topic.data, out->topic.len), &last) && last == event->seq &&
           last < values->done && !tf_mqtt_bridge_has_pulled(context, event);
}

static tf_mqtt_values_result start_reading(tf_mqtt_values *values)
{
    if (values->done <= 1 || (values->has_last_seqs && values->last_seqs.count == 0)) {
        return TF_MQTT_VALUES_END;
    }
    const tf_mqtt_bridge_context *context = values->context;
    if (tf_local_open_as(context->host->node, values->channel, &context->owner, true, &values->local) != TF_OK) {
        return TF_MQTT_VALUES_WAITING;
    }
    tf_inbox_init(&values->inbox, &values->ready, values);
    tf_local_set_inbox(values->local, &values->inbox);
    if (tf_local_subscribe(values->local, TF_START_FIRST, 0) != TF_OK) {
        stop_reading(values);
        return TF_MQTT_VALUES_WAITING;
    }
    return TF_MQTT_VALUES_WORKING;
}

static tf_mqtt_values_result next_of_channel(tf_mqtt_values *values, size_t route, tf_mqtt_message_room *room,
                                             tf_mqtt_message *out)
{
    if (values->local == NULL) {
        return start_reading(values);
    }
    if (values->holds_event) {
        values->holds_event = false;
        tf_local_pop(values->local);
    }
    tf_mqtt_values_result result = TF_MQTT_VALUES_WAITING;
    const uint64_t end = values->has_last_seqs ? values->done : values->read;
    for (const tf_node_event *event; values->next < end; tf_local_pop(values->local)) {
        if ((event = tf_local_peek(values->local)) == NULL) {
            return result;
        }
        if (event->type == TF_EVENT_ENDED || event->type == TF_EVENT_CHANNEL_REFUSED) {
            stop_reading(values);
            return TF_MQTT_VALUES_WAITING;
        }
        result = TF_MQTT_VALUES_WORKING;
        values->next = event->seq + (event->type == TF_EVENT_ACTIVITY);
        if (event->type == TF_EVENT_ACTIVITY && take_message(values, route, event, room, out)) {
            values->holds_event = true;
            return TF_MQTT_VALUES_FOUND;
        }
    }
    stop_reading(values);
    if (values->has_last_seqs) {
        return TF_MQTT_VALUES_END;
    }
    values->has_last_seqs = true;
    return start_reading(values);
}

tf_mqtt_values_result tf_mqtt_values_next(tf_mqtt_values *values, size_t route, uint64_t read,
                                          tf_mqtt_message_room *room, tf_mqtt_message *out)
{
    return values->listener != NULL ? next_of_listener(values, read, room, out)
                                    : next_of_channel(values, route, room, out);
}
