/* The file holds the session's identity (8 bytes), the number of filters (2), each filter as an MQTT string, and then
 * the hashes of a topic and of its retained message (8 bytes each). */
#include "node/mqtt/bridge/ledger.h"

#include <stdlib.h>

#include "node/mqtt/codec/topic.h"
#include "node/sys/secret_file.h"
#include "proto/map.h"

#define RETAINED_MAX 100000u
#define FILTERS_SIZE(count) (10 + (size_t)(count) * (2 + TF_MQTT_BRIDGE_FILTER_MAX))
#define RETAINED_SIZE(count) ((size_t)(count)*16)

struct tf_mqtt_ledger {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_remote_filter *filters;
    size_t count;
    size_t saved_count; /* of filters that are not gone */
    tf_map retained;
    bool has_changed;
    char path[TF_PATH_MAX + 64];
};

static tf_slice text_of(const tf_mqtt_remote_filter *filter)
{
    return tf_slice_of(filter->text, filter->len);
}

static size_t count_live(const tf_mqtt_ledger *ledger)
{
    size_t count = 0;
    for (size_t i = 0; i < ledger->count; i++) {
        count += ledger->filters[i].state != TF_MQTT_FILTER_GONE;
    }
    return count;
}

static void add_filter(tf_mqtt_ledger *ledger, tf_slice text, tf_mqtt_filter_state state)
{
    tf_mqtt_remote_filter *filter = &ledger->filters[ledger->count++];
    *filter = (tf_mqtt_remote_filter){.state = state, .len = text.len};
    memcpy(filter->text, text.data, text.len);
}

/* A plain subscription also covers a shared one. */
static bool covers(tf_slice outer, tf_slice inner)
{
    tf_slice outer_group;
    tf_slice inner_group;
    return tf_mqtt_filter_split(outer, &outer_group, &outer) && tf_mqtt_filter_split(inner, &inner_group, &inner) &&
           (outer_group.len == 0 || tf_slice_eq(outer_group, inner_group)) && tf_mqtt_filter_covers(outer, inner);
}

/* A broker may send one copy for each subscription that matches, so a filter that another covers is left out. */
static void want(tf_mqtt_ledger *ledger, const tf_mqtt_bridge_rule *rule)
{
    char joined[TF_MQTT_BRIDGE_FILTER_MAX];
    (void)snprintf(joined, sizeof(joined), "%s%s", rule->prefix, rule->filter);
    tf_slice text = tf_slice_str(joined);
    for (size_t i = ledger->count; i-- > 0;) {
        if (covers(text_of(&ledger->filters[i]), text)) {
            return;
        }
        if (covers(text, text_of(&ledger->filters[i]))) {
            ledger->filters[i] = ledger->filters[--ledger->count];
        }
    }
    add_filter(ledger, text, TF_MQTT_FILTER_WANTED);
}

static void parse(tf_mqtt_ledger *ledger, tf_slice file)
{
    const tf_mqtt_bridge_context *context = ledger->context;
    tf_reader r;
    tf_rd_init(&r, file);
    if (tf_rd_u64(&r) != context->settings->session) {
        return;
    }
    for (size_t left = tf_rd_u16(&r); left > 0; left--) {
        tf_slice text = tf_mqtt_rd_binary(&r);
        if (text.len > TF_MQTT_BRIDGE_FILTER_MAX || !tf_mqtt_filter_is_valid(text)) {
            return;
        }
        size_t at = 0;
        while (at < ledger->count && !tf_slice_eq(text_of(&ledger->filters[at]), text)) {
            at++;
        }
        if (at == ledger->count && at < TF_MQTT_BRIDGE_FILTERS_MAX) {
            add_filter(ledger, text, TF_MQTT_FILTER_OBSOLETE);
        }
        ledger->saved_count++;
    }
    bool has_messages = context->view.directory != NULL || context->view.store->table->sharing != NULL;
    for (tf_err err = TF_OK; has_messages && err == TF_OK && tf_rd_left(&r) >= RETAINED_SIZE(1);) {
        uint64_t topic = tf_rd_u64(&r);
        err = tf_map_put(&ledger->retained, topic, tf_rd_u64(&r));
    }
}

static void load(tf_mqtt_ledger *ledger)
{
    size_t size = FILTERS_SIZE(TF_MQTT_BRIDGE_FILTERS_MAX) + RETAINED_SIZE(RETAINED_MAX);
    FILE *file = fopen(ledger->path, "rbe");
    uint8_t *bytes = file != NULL ? malloc(size) : NULL;
    if (bytes != NULL) {
        parse(ledger, tf_slice_of(bytes, fread(bytes, 1, size, file)));
    }
    free(bytes);
    if (file != NULL) {
        (void)fclose(file);
    }
}

tf_mqtt_ledger *tf_mqtt_ledger_new(const tf_mqtt_bridge_context *context)
{
    const tf_mqtt_bridge_settings *settings = context->settings;
    tf_mqtt_ledger *ledger = calloc(1, sizeof(*ledger));
    tf_mqtt_remote_filter *filters = calloc(TF_MQTT_BRIDGE_FILTERS_MAX, sizeof(*filters));
    if (ledger == NULL || filters == NULL) {
        free(ledger);
        free(filters);
        return NULL;
    }
    ledger->context = context;
    ledger->filters = filters;
    tf_map_init(&ledger->retained, context->view.mem, context->view.instance);
    (void)snprintf(ledger->path, sizeof(ledger->path), "%s/mqtt-bridge-%s", context->host->data, settings->name);
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PULL]; i++) {
        want(ledger, &settings->rules[TF_BRIDGE_PULL][i]);
    }
    load(ledger);
    return ledger;
}

void tf_mqtt_ledger_free(tf_mqtt_ledger *ledger)
{
    if (ledger != NULL) {
        tf_map_clear(&ledger->retained);
        free(ledger->filters);
        free(ledger);
    }
}

tf_mqtt_remote_filter *tf_mqtt_ledger_filters(const tf_mqtt_ledger *ledger, size_t *count)
{
    *count = ledger->count;
    return ledger->filters;
}

static uint64_t hash_of(tf_slice bytes)
{
    return XXH3_64bits(bytes.data, bytes.len);
}

bool tf_mqtt_ledger_has_retained(const tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish)
{
    uint64_t payload = 0;
    return tf_map_get(&ledger->retained, hash_of(publish->topic), &payload) && payload == hash_of(publish->payload);
}

void tf_mqtt_ledger_note_retained(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish)
{
    (void)tf_map_remove(&ledger->retained, hash_of(publish->topic));
    if (ledger->retained.count < RETAINED_MAX) {
        tf_err err = tf_map_put(&ledger->retained, hash_of(publish->topic), hash_of(publish->payload));
        (void)err; /* the message is then stored again */
    }
    ledger->has_changed = true;
}

void tf_mqtt_ledger_forget_retained(tf_mqtt_ledger *ledger)
{
    ledger->has_changed = ledger->has_changed || ledger->retained.count > 0;
    tf_map_clear(&ledger->retained);
}

bool tf_mqtt_ledger_has_changed(const tf_mqtt_ledger *ledger)
{
    return ledger->has_changed || count_live(ledger) != ledger->saved_count;
}

void tf_mqtt_ledger_save(tf_mqtt_ledger *ledger)
{
    char why[TF_WHY_MAX];
    size_t size = FILTERS_SIZE(ledger->count) + RETAINED_SIZE(ledger->retained.count);
    uint8_t *bytes = malloc(size);
    if (bytes == NULL) {
        return;
    }
    ledger->has_changed = false;
    ledger->saved_count = count_live(ledger);
    tf_writer w;
    tf_wr_init(&w, bytes, size);
    tf_wr_u64(&w, ledger->context->settings->session);
    tf_wr_u16(&w, (uint16_t)ledger->saved_count);
    for (size_t i = 0; i < ledger->count; i++) {
        if (ledger->filters[i].state != TF_MQTT_FILTER_GONE) {
            tf_mqtt_wr_binary(&w, text_of(&ledger->filters[i]));
        }
    }
    size_t position = 0;
    for (uint64_t topic, payload; tf_map_next(&ledger->retained, &position, &topic, &payload);) {
        tf_wr_u64(&w, topic);
        tf_wr_u64(&w, payload);
    }
    if (tf_secret_file_replace(ledger->path, tf_slice_of(bytes, tf_wr_len(&w)), why) != TF_OK) {
        TF_MQTT_BRIDGE_LOG(ledger->context, TF_LOG_WARN, "bridge_state_not_saved", tf_log_str("reason", why));
    }
    free(bytes);
}
