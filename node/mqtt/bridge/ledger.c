/* The file holds the session's identity (8 bytes), the number of filters (2), each filter as an MQTT string, and then
 * the hashes of a topic and of its retained message (8 bytes each), the second XORed with the tag of its channel's anchor.
 * A file of release 0.3 ends there. Now a topic hash of 0 follows (8), then 1 if the broker has had the session and
 * otherwise 0 (4), the number of push rules whose retained messages it has (4), a hash of each (8), and the anchors.
 * After an anchor of zeros come the filter and prefix of each push rule, current
 * or removed, as MQTT strings. */
#include "node/mqtt/bridge/ledger.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/base/pattern.h"
#include "node/mqtt/bridge/anchors.h"
#include "node/mqtt/codec/topic.h"
#include "node/sys/data_dir.h"
#include "node/sys/edge_mem.h"
#include "proto/map.h"

#define RETAINED_MAX 100000u
#define FILTERS_SIZE(count) (10 + (size_t)(count) * (2 + TF_MQTT_BRIDGE_FILTER_MAX))
#define RETAINED_SIZE(count) ((size_t)(count) * 16)
#define END_OF_ANCHORS_SIZE 34u
#define RULES_SIZE (END_OF_ANCHORS_SIZE + (2 + sizeof(tf_mqtt_bridge_rule)) * 2 * TF_BRIDGE_RULES_MAX)
#define FILE_SIZE(filters, retained, anchors)                                                                          \
    (FILTERS_SIZE(filters) + RETAINED_SIZE((retained) + 1) + 8 * (size_t)TF_BRIDGE_RULES_MAX +                         \
     TF_MQTT_ANCHORS_SIZE(anchors) + RULES_SIZE)
#define FILE_MAX FILE_SIZE(TF_MQTT_BRIDGE_FILTERS_MAX, RETAINED_MAX, TF_MQTT_ANCHORS_MAX)
#define END_OF_RETAINED 0u
#define REPLAYS_WITHIN (5 * TF_SECOND) /* of each other; a later one is stored again, which does no harm */

static_assert(TF_BRIDGE_RULES_MAX <= 64, "each push rule has a bit");

struct tf_mqtt_ledger {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_remote_filter *filters;
    size_t count;
    size_t saved_count; /* of filters that are not gone */
    tf_map retained;
    tf_mqtt_anchors anchors;
    tf_map seen;         /* the topics whose replay has come on this connection, or is not to be expected */
    tf_map pulled_after; /* by topic: the channel's head when a retained message was last pulled */
    tf_time replays_until;
    uint64_t sent_rules;
    bool marks_live;
    bool has_grant; /* on this connection */
    bool has_had_session;
    bool has_changed;
    bool is_volatile; /* a retained message has changed, so the file has none until the last save */
    tf_data_path path;
    size_t saved_rule_count;
    size_t removed_count;
    tf_mqtt_bridge_rule removed[TF_BRIDGE_RULES_MAX];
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

static uint64_t hash_of(tf_slice bytes)
{
    return XXH3_64bits(bytes.data, bytes.len);
}

static uint64_t hash_of_rule(const tf_mqtt_bridge_rule *rule)
{
    return XXH3_64bits_withSeed(rule->filter, strlen(rule->filter), hash_of(tf_slice_str(rule->prefix)));
}

/* The push rules that send retained messages. */
static uint64_t all_rules(const tf_mqtt_ledger *ledger)
{
    const tf_mqtt_bridge_settings *settings = ledger->context->settings;
    size_t count = settings->rule_counts[TF_BRIDGE_PUSH];
    return settings->retain && count > 0 ? UINT64_MAX >> (64 - count) : 0;
}

static bool is_target(const tf_config *config, tf_slice channel)
{
    bool found = false;
    for (size_t at = 0; !found && at <= config->mqtt.topic_count; at++) {
        const char *target = tf_config_mqtt_target(config, at);
        found = target != NULL && tf_rule_pattern_matches(tf_slice_str(target), channel, NULL);
    }
    return found;
}

/* An upgrade from release 0.3 should not repeat retained messages, unless the store was restored. */
static void assume_anchors(tf_mqtt_ledger *ledger)
{
    const tf_store *store = ledger->context->view.store;
    tf_store_channel channel;
    for (uint64_t position = 0; store->table->channel_next(store->ctx, &position, &channel);) {
        if (is_target(ledger->context->host->config, channel.name)) {
            tf_mqtt_anchors_assume(&ledger->anchors, &channel);
        }
    }
    ledger->has_changed = true;
}

static void parse_session(tf_mqtt_ledger *ledger, tf_reader *r)
{
    const tf_mqtt_bridge_settings *settings = ledger->context->settings;
    ledger->has_had_session = tf_rd_u32(r) != 0;
    for (uint32_t left = tf_rd_u32(r); left > 0 && tf_rd_ok(r); left--) {
        uint64_t hash = tf_rd_u64(r);
        uint64_t bits = 0;
        for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
            bits |= (uint64_t)(hash_of_rule(&settings->rules[TF_BRIDGE_PUSH][i]) == hash) << i;
        }
        bits &= all_rules(ledger);
        ledger->sent_rules |= bits;
        ledger->has_changed = ledger->has_changed || bits == 0;
    }
}

static void parse_rules(tf_mqtt_ledger *ledger, tf_reader *r)
{
    const tf_mqtt_bridge_settings *settings = ledger->context->settings;
    for (; ledger->removed_count < TF_BRIDGE_RULES_MAX; ledger->saved_rule_count++) {
        tf_mqtt_bridge_rule *rule = &ledger->removed[ledger->removed_count];
        const tf_slice filter = tf_mqtt_rd_binary(r);
        const tf_slice prefix = tf_mqtt_rd_binary(r);
        const bool fits = filter.len < sizeof(rule->filter) && prefix.len < sizeof(rule->prefix);
        if (!tf_rd_ok(r) || !fits || !tf_mqtt_filter_is_valid(filter)) {
            return;
        }
        (void)snprintf(rule->filter, sizeof(rule->filter), "%.*s", (int)filter.len, (const char *)filter.data);
        (void)snprintf(rule->prefix, sizeof(rule->prefix), "%.*s", (int)prefix.len, (const char *)prefix.data);
        bool is_removed = true;
        for (size_t i = 0; is_removed && i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
            is_removed = hash_of_rule(&settings->rules[TF_BRIDGE_PUSH][i]) != hash_of_rule(rule);
        }
        ledger->removed_count += is_removed;
    }
}

static void parse_retained(tf_mqtt_ledger *ledger, tf_reader *r)
{
    const tf_node_view *view = &ledger->context->view;
    while (tf_rd_left(r) >= RETAINED_SIZE(1)) {
        uint64_t topic = tf_rd_u64(r);
        if (topic == END_OF_RETAINED) {
            parse_session(ledger, r);
            (void)tf_mqtt_anchors_read(&ledger->anchors, r); /* messages without an anchor are stored again */
            parse_rules(ledger, r);
            return;
        }
        if (ledger->retained.count == RETAINED_MAX || tf_map_put(&ledger->retained, topic, tf_rd_u64(r)) != TF_OK) {
            return;
        }
    }
    bool is_durable = view->directory != NULL || view->store->table->sharing != NULL;
    if (is_durable && tf_rd_end(r) == TF_OK) {
        ledger->has_had_session = ledger->saved_count > 0;
        ledger->sent_rules = all_rules(ledger);
        assume_anchors(ledger);
    }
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
    parse_retained(ledger, &r);
}

static void load(tf_mqtt_ledger *ledger)
{
    struct stat about;
    bool fits = stat(ledger->path.text, &about) == 0 && about.st_size > 0 && about.st_size <= (off_t)FILE_MAX;
    uint8_t *bytes = fits ? malloc((size_t)about.st_size) : NULL;
    if (bytes != NULL) {
        parse(ledger, tf_data_read(ledger->path.text, bytes, (size_t)about.st_size));
    }
    free(bytes);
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
    tf_map_init(&ledger->seen, context->view.mem, context->view.instance);
    tf_map_init(&ledger->pulled_after, context->view.mem, context->view.instance);
    ledger->path = tf_data_path_with(context->host->data, TF_MQTT_BRIDGE_FILES, settings->stored_name);
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PULL]; i++) {
        want(ledger, &settings->rules[TF_BRIDGE_PULL][i]);
    }
    tf_mqtt_anchors_init(&ledger->anchors, context->view.mem, tf_edge_rand(), context->view.store);
    load(ledger);
    ledger->has_changed |= ledger->saved_rule_count != settings->rule_counts[TF_BRIDGE_PUSH] + ledger->removed_count;
    return ledger;
}

void tf_mqtt_ledger_free(tf_mqtt_ledger *ledger)
{
    if (ledger != NULL) {
        tf_map_clear(&ledger->seen);
        tf_map_clear(&ledger->pulled_after);
        tf_mqtt_anchors_clear(&ledger->anchors);
        tf_map_clear(&ledger->retained);
        free(ledger->filters);
        free(ledger);
    }
}

uint64_t tf_mqtt_ledger_read_session(const char *data, const char *stored_name)
{
    const tf_data_path path = tf_data_path_with(data, TF_MQTT_BRIDGE_FILES, stored_name);
    uint8_t start[sizeof(uint64_t)];
    tf_reader r;
    tf_rd_init(&r, tf_data_read(path.text, start, sizeof(start)));
    return tf_rd_u64(&r);
}

tf_mqtt_remote_filter *tf_mqtt_ledger_filters(const tf_mqtt_ledger *ledger, size_t *count)
{
    *count = ledger->count;
    return ledger->filters;
}

tf_time tf_mqtt_ledger_verify(tf_mqtt_ledger *ledger)
{
    bool has_broken = false;
    return tf_mqtt_anchors_verify(&ledger->anchors, &has_broken);
}

/* -- the session --------------------------------------------------------------------------------------------------- */

bool tf_mqtt_ledger_connect(tf_mqtt_ledger *ledger, tf_time now, bool has_session, bool is_persistent, bool marks_live)
{
    const bool is_lost = ledger->has_had_session && is_persistent && !has_session;
    if (ledger->has_had_session != is_persistent || (!has_session && ledger->sent_rules != 0)) {
        ledger->has_changed = true;
    }
    if (!has_session) {
        ledger->sent_rules = 0;
    }
    ledger->has_had_session = is_persistent;
    ledger->marks_live = marks_live;
    ledger->has_grant = false;
    ledger->replays_until = now + REPLAYS_WITHIN;
    tf_map_clear(&ledger->seen);
    return is_lost;
}

void tf_mqtt_ledger_note_grant(tf_mqtt_ledger *ledger, tf_time now)
{
    ledger->has_grant = true;
    ledger->replays_until = now + REPLAYS_WITHIN;
}

tf_time tf_mqtt_ledger_replays_until(const tf_mqtt_ledger *ledger)
{
    return ledger->replays_until;
}

uint64_t tf_mqtt_ledger_unsent_rules(const tf_mqtt_ledger *ledger)
{
    return all_rules(ledger) & ~ledger->sent_rules;
}

void tf_mqtt_ledger_note_sent_rules(tf_mqtt_ledger *ledger)
{
    ledger->has_changed = ledger->has_changed || ledger->sent_rules != all_rules(ledger);
    ledger->sent_rules = all_rules(ledger);
}

void tf_mqtt_ledger_note_gap(tf_mqtt_ledger *ledger)
{
    ledger->has_changed = ledger->has_changed || ledger->sent_rules != 0;
    ledger->sent_rules = 0;
}

const tf_mqtt_bridge_rule *tf_mqtt_ledger_removed_rule(const tf_mqtt_ledger *ledger, size_t at)
{
    return at < ledger->removed_count ? &ledger->removed[at] : NULL;
}

void tf_mqtt_ledger_forget_removed(tf_mqtt_ledger *ledger)
{
    ledger->has_changed = ledger->has_changed || ledger->removed_count > 0;
    ledger->removed_count = 0;
}

/* -- retained messages --------------------------------------------------------------------------------------------- */

static bool holds(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel)
{
    uint64_t tag = 0;
    uint64_t noted = 0;
    return tf_mqtt_anchors_find(&ledger->anchors, channel, &tag) &&
           tf_map_get(&ledger->retained, hash_of(publish->topic), &noted) && noted == (hash_of(publish->payload) ^ tag);
}

/* In plain 3.1.1, the retain flag marks exactly the messages that every SUBSCRIBE sends again. If it also marks live ones,
 * only a topic's first message can be a replay, not counting those that the session had queued before the SUBACK. */
bool tf_mqtt_ledger_take_replay(tf_mqtt_ledger *ledger, tf_time now, const tf_mqtt_packet *publish, tf_slice channel)
{
    const uint64_t topic = hash_of(publish->topic);
    const bool is_known = publish->payload.len > 0 && holds(ledger, publish, channel);
    if (!ledger->marks_live) {
        return is_known;
    }
    if (now >= ledger->replays_until || ledger->seen.count == RETAINED_MAX || tf_map_get(&ledger->seen, topic, NULL)) {
        return false;
    }
    ledger->replays_until = now + REPLAYS_WITHIN;
    return (is_known || ledger->has_grant) && tf_map_put(&ledger->seen, topic, 0) == TF_OK && is_known;
}

/* An outdated entry in the file would hide a change back to its value after a crash. Saving each change costs too much. */
static void forget_topic(tf_mqtt_ledger *ledger, tf_slice topic)
{
    if (ledger->retained.count > 0 && tf_map_remove(&ledger->retained, hash_of(topic)) && !ledger->is_volatile) {
        ledger->is_volatile = true;
        tf_mqtt_ledger_save(ledger);
    }
}

static void note_value(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel)
{
    uint64_t tag = 0;
    if (holds(ledger, publish, channel)) {
        return;
    }
    forget_topic(ledger, publish->topic);
    if (publish->payload.len > 0 && ledger->retained.count < RETAINED_MAX &&
        tf_mqtt_anchors_prepare(&ledger->anchors, channel, &tag)) {
        tf_err err = tf_map_put(&ledger->retained, hash_of(publish->topic), hash_of(publish->payload) ^ tag);
        (void)err; /* the message is then stored again */
        ledger->has_changed = ledger->has_changed || !ledger->is_volatile;
    }
}

static bool find_channel(const tf_mqtt_ledger *ledger, tf_slice name, tf_store_channel *out)
{
    const tf_store *store = ledger->context->view.store;
    return store->table->channel_find(store->ctx, name, out) == TF_OK && out->head > 0;
}

void tf_mqtt_ledger_note_retained(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel)
{
    tf_store_channel stored;
    note_value(ledger, publish, channel);
    if (ledger->context->settings->rule_counts[TF_BRIDGE_PUSH] > 0 && ledger->pulled_after.count < RETAINED_MAX &&
        find_channel(ledger, channel, &stored)) {
        tf_err err = tf_map_put(&ledger->pulled_after, hash_of(publish->topic), stored.head);
        (void)err; /* it matters only if both sides change the topic at once */
    }
}

/* If the two sides' messages have crossed, the channel ends on the pulled one, so the replay has to be stored. */
void tf_mqtt_ledger_note_pushed(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish, tf_slice channel, uint64_t seq)
{
    tf_store_channel stored;
    uint64_t head = 0;
    bool has_crossed = tf_map_get(&ledger->pulled_after, hash_of(publish->topic), &head) && seq <= head;
    if (has_crossed || !find_channel(ledger, channel, &stored)) {
        forget_topic(ledger, publish->topic);
        return;
    }
    note_value(ledger, publish, channel);
    tf_mqtt_ledger_note_commit(ledger, channel, stored.head, stored.timestamp_ms);
}

void tf_mqtt_ledger_note_live(tf_mqtt_ledger *ledger, const tf_mqtt_packet *publish)
{
    forget_topic(ledger, publish->topic);
}

void tf_mqtt_ledger_note_commit(tf_mqtt_ledger *ledger, tf_slice channel, uint64_t seq, int64_t timestamp_ms)
{
    if (tf_mqtt_anchors_move(&ledger->anchors, channel, seq, timestamp_ms) && !ledger->is_volatile) {
        ledger->has_changed = true;
    }
}

void tf_mqtt_ledger_forget_retained(tf_mqtt_ledger *ledger)
{
    ledger->has_changed = ledger->has_changed || ledger->retained.count > 0;
    tf_map_clear(&ledger->retained);
}

/* -- the file ------------------------------------------------------------------------------------------------------ */

bool tf_mqtt_ledger_has_changed(const tf_mqtt_ledger *ledger)
{
    return ledger->has_changed || count_live(ledger) != ledger->saved_count;
}

static void write_session(const tf_mqtt_ledger *ledger, tf_writer *w)
{
    const tf_mqtt_bridge_settings *settings = ledger->context->settings;
    tf_wr_u32(w, ledger->has_had_session);
    tf_wr_u32(w, (uint32_t)__builtin_popcountll(ledger->sent_rules));
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
        if ((ledger->sent_rules >> i & 1) != 0) {
            tf_wr_u64(w, hash_of_rule(&settings->rules[TF_BRIDGE_PUSH][i]));
        }
    }
}

static void write_rules(const tf_mqtt_bridge_rule *rules, size_t count, tf_writer *w)
{
    for (size_t i = 0; i < count; i++) {
        tf_mqtt_wr_binary(w, tf_slice_str(rules[i].filter));
        tf_mqtt_wr_binary(w, tf_slice_str(rules[i].prefix));
    }
}

void tf_mqtt_ledger_save(tf_mqtt_ledger *ledger)
{
    static const uint8_t end_of_anchors[END_OF_ANCHORS_SIZE];
    const tf_mqtt_bridge_settings *settings = ledger->context->settings;
    char why[TF_WHY_MAX];
    size_t size = FILE_SIZE(ledger->count, ledger->retained.count, ledger->anchors.by_name.count);
    uint8_t *bytes = malloc(size);
    if (bytes == NULL) {
        return;
    }
    ledger->has_changed = false;
    ledger->saved_count = count_live(ledger);
    tf_writer w;
    tf_wr_init(&w, bytes, size);
    tf_wr_u64(&w, settings->session);
    tf_wr_u16(&w, (uint16_t)ledger->saved_count);
    for (size_t i = 0; i < ledger->count; i++) {
        if (ledger->filters[i].state != TF_MQTT_FILTER_GONE) {
            tf_mqtt_wr_binary(&w, text_of(&ledger->filters[i]));
        }
    }
    size_t position = 0;
    for (uint64_t topic, payload;
         !ledger->is_volatile && tf_map_next(&ledger->retained, &position, &topic, &payload);) {
        tf_wr_u64(&w, topic);
        tf_wr_u64(&w, payload);
    }
    tf_wr_u64(&w, END_OF_RETAINED);
    write_session(ledger, &w);
    tf_mqtt_anchors_write(&ledger->anchors, &w);
    tf_wr_bytes(&w, tf_slice_of(end_of_anchors, sizeof(end_of_anchors)));
    write_rules(settings->rules[TF_BRIDGE_PUSH], settings->rule_counts[TF_BRIDGE_PUSH], &w);
    write_rules(ledger->removed, ledger->removed_count, &w);
    if (tf_secret_file_replace(ledger->path.text, tf_slice_of(bytes, tf_wr_len(&w)), why) != TF_OK) {
        TF_MQTT_BRIDGE_LOG(ledger->context, TF_LOG_WARN, "bridge_state_not_saved", tf_log_str("reason", why));
        if (ledger->is_volatile) {
            (void)unlink(ledger->path.text); /* its retained messages are outdated */
        }
    }
    free(bytes);
}

void tf_mqtt_ledger_close(tf_mqtt_ledger *ledger)
{
    if (ledger->is_volatile || ledger->retained.count > 0 || tf_mqtt_ledger_has_changed(ledger)) {
        ledger->is_volatile = false;
        tf_mqtt_ledger_save(ledger);
    }
}
