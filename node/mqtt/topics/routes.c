#include "node/mqtt/topics/routes.h"

#include <xxhash.h>

#include "handshake/node_id.h"
#include "node/base/pattern.h"
#include "node/base/text_in.h"
#include "node/mqtt/codec/topic.h"

#define PEER_MARK_LEN (sizeof("{peer}") - 1)

static_assert(TF_PEER_NAME_MAX <= TF_NODE_ID_TEXT_LEN, "a name fits where a node id does");

typedef struct channel_name {
    size_t len;
    uint8_t bytes[TF_CHANNEL_NAME_MAX];
} channel_name;

typedef struct section {
    tf_config_topic_kind kind;
    bool stores_qos0;
    uint8_t min_qos;
    size_t name_at;
    size_t filter_len;
    uint8_t filter[TF_CONFIG_FILTER_MAX];
    channel_name target;                          /* unless the kind is TF_TOPIC_SENDER */
    uint16_t reads[TF_CONFIG_TOPIC_CHANNELS_MAX]; /* indexes of channels */
    size_t read_count;
} section;

/* The last section stands for all other topics. */
struct tf_mqtt_routes {
    const tf_mem *mem;
    tf_mqtt_peers peers;
    const tf_mqtt_past *past;
    bool needs_peers;
    channel_name *channels;
    size_t channel_count;
    size_t channel_room;
    size_t count;
    section sections[];
};

static const tf_mqtt_past no_past = {.is_loaded = true};

static tf_slice filter_of(const section *s)
{
    return tf_slice_of(s->filter, s->filter_len);
}

static void set_name(channel_name *out, tf_slice name)
{
    out->len = name.len;
    memcpy(out->bytes, name.data, name.len);
}

static void add_channel(tf_mqtt_routes *routes, section *s, const char *text)
{
    tf_slice name = tf_text_in(text, TF_CHANNEL_NAME_MAX);
    size_t index = routes->channel_count;
    set_name(&s->target, name);
    if (s->kind == TF_TOPIC_PEER) {
        return;
    }
    if (!tf_mqtt_routes_find_channel(routes, name, &index)) {
        set_name(&routes->channels[routes->channel_count++], name);
    }
    TF_ASSERT(s->read_count < TF_CONFIG_TOPIC_CHANNELS_MAX);
    s->reads[s->read_count++] = (uint16_t)index;
}

static void add_section(tf_mqtt_routes *routes, section *s, const tf_config_topic *topic)
{
    tf_slice filter = tf_text_in(topic->filter, TF_CONFIG_FILTER_MAX);
    *s = (section){
        .kind = topic->kind, .stores_qos0 = topic->store_qos0, .name_at = topic->name_at, .filter_len = filter.len};
    s->min_qos = (uint8_t)topic->min_qos;
    memcpy(s->filter, filter.data, filter.len);
    for (size_t i = 0; i < topic->channels.count; i++) {
        add_channel(routes, s, topic->channels.items[i]);
    }
    routes->needs_peers = routes->needs_peers || s->kind != TF_TOPIC_PLAIN;
}

static size_t size_of(size_t count)
{
    return sizeof(tf_mqtt_routes) + count * sizeof(section);
}

tf_err tf_mqtt_routes_new(tf_mqtt_routes **out, const tf_mem *mem, const tf_config_topic *topics, size_t count,
                          const tf_mqtt_peers *peers)
{
    size_t room = 1;
    for (size_t i = 0; i < count; i++) {
        room += topics[i].channels.count;
    }
    tf_mqtt_routes *routes = tf_alloc(mem, size_of(count + 1));
    if (routes == NULL) {
        return TF_ERR_NOMEM;
    }
    *routes = (tf_mqtt_routes){.mem = mem, .past = &no_past, .count = count + 1, .channel_room = room};
    routes->peers = peers != NULL ? *peers : routes->peers;
    routes->channels = tf_alloc(mem, room * sizeof(channel_name));
    if (routes->channels == NULL) {
        tf_mqtt_routes_free(routes);
        return TF_ERR_NOMEM;
    }
    section *last = &routes->sections[count];
    *last = (section){.kind = TF_TOPIC_PLAIN, .stores_qos0 = true};
    add_channel(routes, last, TF_MQTT_DEFAULT_CHANNEL);
    for (size_t i = 0; i < count; i++) {
        add_section(routes, &routes->sections[i], &topics[i]);
    }
    *out = routes;
    return TF_OK;
}

void tf_mqtt_routes_free(tf_mqtt_routes *routes)
{
    if (routes != NULL) {
        tf_free(routes->mem, routes->channels, routes->channel_room * sizeof(channel_name));
        tf_free(routes->mem, routes, size_of(routes->count));
    }
}

bool tf_mqtt_routes_are_ready(const tf_mqtt_routes *routes)
{
    bool needs_peers = routes->needs_peers;
    for (size_t i = 0; i < routes->past->count; i++) {
        needs_peers = needs_peers || routes->past->eras[i].routes->needs_peers;
    }
    return routes->past->is_loaded &&
           (!needs_peers || routes->peers.are_loaded == NULL || routes->peers.are_loaded(routes->peers.ctx));
}

static const section *last_of(const tf_mqtt_routes *routes)
{
    return &routes->sections[routes->count - 1];
}

static const section *section_for(const tf_mqtt_routes *routes, tf_slice topic)
{
    const section *s = routes->sections;
    while (s != last_of(routes) && !tf_mqtt_filter_matches(filter_of(s), topic)) {
        s++;
    }
    return s;
}

static bool is_system(tf_slice topic)
{
    return topic.len >= 4 && memcmp(topic.data, "$SYS", 4) == 0 && (topic.len == 4 || topic.data[4] == '/');
}

static uint8_t *append(uint8_t *at, const uint8_t *bytes, size_t len)
{
    memcpy(at, bytes, len);
    return at + len;
}

/* -- publishing ---------------------------------------------------------------------------------------------------- */

static const char *publish_to_peer(const tf_mqtt_routes *routes, const section *s, tf_slice topic, tf_mqtt_target *out)
{
    tf_slice rest = tf_slice_of(topic.data + s->name_at, topic.len - s->name_at);
    tf_slice name = rest;
    if (!tf_mqtt_level_next(&rest, &name) || !tf_peer_name_is_valid(name) || routes->peers.has_name == NULL ||
        !routes->peers.has_name(routes->peers.ctx, name)) {
        return "the topic names an unknown peer";
    }
    if (rest.len == 0) {
        return "the topic ends with the peer's name";
    }
    size_t mark = tf_rule_pattern_find_peer(tf_slice_of(s->target.bytes, s->target.len));
    out->channel_len = s->target.len - PEER_MARK_LEN + name.len;
    if (out->channel_len > sizeof(out->channel)) {
        return "the name of the peer's channel is too long";
    }
    uint8_t *at = append(append(out->channel, s->target.bytes, mark), name.data, name.len);
    (void)append(at, s->target.bytes + mark + PEER_MARK_LEN, s->target.len - mark - PEER_MARK_LEN);
    out->topic = rest;
    return NULL;
}

const char *tf_mqtt_routes_publish(const tf_mqtt_routes *routes, tf_slice topic, tf_mqtt_target *out)
{
    const section *s = section_for(routes, topic);
    const char *problem = NULL;
    out->topic = topic;
    out->stores_qos0 = s->stores_qos0;
    out->channel_len = 0;
    if (s->kind == TF_TOPIC_SENDER) {
        problem = "only peers publish the topics of a section with {sender}";
    } else if (s->kind == TF_TOPIC_PEER) {
        problem = publish_to_peer(routes, s, topic, out);
    } else {
        out->channel_len = s->target.len;
        memcpy(out->channel, s->target.bytes, s->target.len);
    }
    return is_system(out->topic) ? "only the relay publishes $SYS topics" : problem;
}

bool tf_mqtt_routes_is_bridged(const tf_mqtt_routes *routes, tf_slice channel, tf_slice topic)
{
    return routes->peers.is_bridged != NULL && routes->peers.is_bridged(routes->peers.ctx, channel, topic);
}

static bool stores_in(const section *s, tf_slice channel)
{
    return s->kind == TF_TOPIC_PLAIN && tf_slice_eq(tf_slice_of(s->target.bytes, s->target.len), channel);
}

bool tf_mqtt_routes_may_strand(const tf_mqtt_routes *routes, tf_slice channel)
{
    bool is_named = false;
    bool covers_all = false;
    for (const section *s = routes->sections; s != last_of(routes); s++) {
        is_named = is_named || stores_in(s, channel);
        covers_all = covers_all || tf_slice_eq(filter_of(s), tf_slice_str("#"));
    }
    return stores_in(last_of(routes), channel) ? !covers_all : is_named;
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

size_t tf_mqtt_routes_channel_count(const tf_mqtt_routes *routes)
{
    return routes->channel_count + routes->past->retired_count;
}

tf_slice tf_mqtt_routes_channel(const tf_mqtt_routes *routes, size_t index)
{
    TF_ASSERT(index < tf_mqtt_routes_channel_count(routes));
    const channel_name *name = index < routes->channel_count ? &routes->channels[index] : NULL;
    size_t at = routes->channel_count;
    for (const tf_mqtt_era *era = routes->past->eras; name == NULL; era++) {
        for (size_t i = 0; name == NULL && i < era->routes->channel_count; i++) {
            name = era->channels[i].is_retired && at++ == index ? &era->routes->channels[i] : NULL;
        }
    }
    return tf_slice_of(name->bytes, name->len);
}

bool tf_mqtt_routes_find_channel(const tf_mqtt_routes *routes, tf_slice channel, size_t *index)
{
    for (size_t i = 0; i < tf_mqtt_routes_channel_count(routes); i++) {
        if (tf_slice_eq(channel, tf_mqtt_routes_channel(routes, i))) {
            *index = i;
            return true;
        }
    }
    return false;
}

static bool reads(const section *s, size_t index)
{
    bool found = false;
    for (size_t i = 0; !found && i < s->read_count; i++) {
        found = s->reads[i] == index;
    }
    return found;
}

static bool has_senders(const tf_mqtt_routes *routes, size_t index)
{
    bool found = false;
    for (size_t i = 0; !found && i < routes->count; i++) {
        found = routes->sections[i].kind == TF_TOPIC_SENDER && reads(&routes->sections[i], index);
    }
    return found;
}

/* Whose messages a filter can match in a channel, in rising order. */
typedef enum breadth { OF_NOBODY, OF_ONE_SENDER, OF_ANYBODY } breadth;

/* The filter overlaps the section's. */
static breadth breadth_in(const section *s, tf_slice filter)
{
    if (s->kind != TF_TOPIC_SENDER) {
        return OF_ANYBODY;
    }
    tf_slice own = filter_of(s);
    tf_slice own_level;
    tf_slice level;
    while (tf_mqtt_level_next(&own, &own_level) && tf_mqtt_level_next(&filter, &level)) {
        const bool is_wildcard = tf_slice_eq(level, tf_slice_str("+")) || tf_slice_eq(level, tf_slice_str("#"));
        if (own_level.data == s->filter + s->name_at && !is_wildcard) {
            return OF_ONE_SENDER;
        }
    }
    return OF_ANYBODY;
}

static breadth breadth_of(const tf_mqtt_routes *routes, size_t index, tf_slice filter)
{
    breadth widest = OF_NOBODY;
    for (const section *s = routes->sections; s != last_of(routes); s++) {
        if (reads(s, index) && tf_mqtt_filters_overlap(filter_of(s), filter)) {
            widest = breadth_in(s, filter);
        }
        if (widest == OF_ANYBODY || tf_mqtt_filter_covers(filter_of(s), filter)) {
            return widest;
        }
    }
    return reads(last_of(routes), index) ? OF_ANYBODY : widest;
}

/* If "cars/{sender}/#" becomes "{sender}/#", then "cars/#" matches only a sender named "cars". That counts as lost. */
tf_mqtt_reach tf_mqtt_routes_reach(const tf_mqtt_routes *routes, size_t index, tf_slice filter)
{
    const breadth now = breadth_of(routes, index, filter);
    for (size_t i = 0; now != OF_ANYBODY && i < routes->past->count; i++) {
        const tf_mqtt_era *era = &routes->past->eras[i];
        size_t then = 0;
        if (tf_mqtt_routes_find_channel(era->routes, tf_mqtt_routes_channel(routes, index), &then) &&
            era->channels[then].seq != 0 && breadth_of(era->routes, then, filter) > now) {
            return TF_MQTT_REACH_FORMERLY;
        }
    }
    return now == OF_NOBODY ? TF_MQTT_REACH_NEVER : TF_MQTT_REACH_NOW;
}

bool tf_mqtt_routes_can_match(const tf_mqtt_routes *routes, size_t index, tf_slice filter)
{
    return tf_mqtt_routes_reach(routes, index, filter) != TF_MQTT_REACH_NEVER;
}

/* A channel's topics depend on its own sections, and on the earlier ones that take topics from them. */
uint64_t tf_mqtt_routes_fingerprint(const tf_mqtt_routes *routes, size_t index)
{
    uint64_t hash = 0;
    for (const section *s = routes->sections; s <= last_of(routes); s++) {
        for (const section *earlier = routes->sections; reads(s, index) && earlier < s; earlier++) {
            if (s == last_of(routes) || tf_mqtt_filters_overlap(filter_of(earlier), filter_of(s))) {
                hash = XXH3_64bits_withSeed(earlier->filter, earlier->filter_len, hash);
            }
        }
        if (reads(s, index)) {
            hash = XXH3_64bits_withSeed(s->filter, s->filter_len, hash + 1 + s->kind + 4 * s->name_at);
        }
    }
    return hash;
}

/* A [peer] section may have a name that is no level, or that would start a reserved topic. */
static tf_slice name_of(const tf_mqtt_routes *routes, size_t index, const tf_node_id *sender,
                        char id[TF_NODE_ID_TEXT_LEN + 1])
{
    tf_slice name = {NULL, 0};
    if (routes->peers.name_of != NULL) {
        name = routes->peers.name_of(routes->peers.ctx, sender, tf_mqtt_routes_channel(routes, index));
    }
    if (name.len == 0 && routes->peers.former_name_of != NULL &&
        routes->peers.former_name_of(routes->peers.ctx, sender, id)) {
        name = tf_text_in(id, TF_PEER_NAME_MAX);
    }
    if (name.len > 0 && name.len <= TF_PEER_NAME_MAX && tf_mqtt_topic_is_valid(name) && name.data[0] != '$' &&
        memchr(name.data, '/', name.len) == NULL) {
        return name;
    }
    tf_node_id_format(sender, id);
    return tf_slice_of(id, TF_NODE_ID_TEXT_LEN);
}

tf_slice tf_mqtt_routes_show(const tf_mqtt_routes *routes, size_t index, const tf_node_id *sender, tf_slice topic,
                             uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX])
{
    static const tf_slice none = {NULL, 0};
    char id[TF_NODE_ID_TEXT_LEN + 1];
    if (topic.len > TF_MQTT_TOPIC_MAX) {
        return none;
    }
    if (!routes->needs_peers || !has_senders(routes, index)) {
        return !is_system(topic) && reads(section_for(routes, topic), index) ? topic : none;
    }
    tf_slice name = name_of(routes, index, sender, id);
    for (const section *s = routes->sections; s != last_of(routes); s++) {
        if (reads(s, index)) {
            uint8_t *at = append(append(room, s->filter, s->name_at), name.data, name.len);
            *at++ = '/';
            tf_slice shown = tf_slice_of(room, (size_t)(append(at, topic.data, topic.len) - room));
            if (section_for(routes, shown) == s) {
                return shown;
            }
        }
    }
    return none;
}

uint8_t tf_mqtt_routes_min_qos(const tf_mqtt_routes *routes, tf_slice shown)
{
    return section_for(routes, shown)->min_qos;
}

bool tf_mqtt_routes_is_removed(const tf_mqtt_routes *routes, tf_slice prefix)
{
    if (prefix.len == 0 || routes->peers.is_removed == NULL) {
        return false;
    }
    size_t start = prefix.len - 1;
    while (start > 0 && prefix.data[start - 1] != '/') {
        start--;
    }
    return routes->peers.is_removed(routes->peers.ctx, tf_slice_of(prefix.data + start, prefix.len - 1 - start));
}

/* -- earlier sections ---------------------------------------------------------------------------------------------- */

void tf_mqtt_routes_set_past(tf_mqtt_routes *routes, const tf_mqtt_past *past)
{
    routes->past = past != NULL ? past : &no_past;
}

bool tf_mqtt_routes_have_past(const tf_mqtt_routes *routes)
{
    return routes->past->count > 0;
}

const tf_mqtt_routes *tf_mqtt_routes_of_era(const tf_mqtt_routes *routes, size_t era, tf_slice channel, size_t *index)
{
    const tf_mqtt_routes *former = era < routes->past->count ? routes->past->eras[era].routes : NULL;
    return former != NULL && tf_mqtt_routes_find_channel(former, channel, index) ? former : NULL;
}

tf_slice tf_mqtt_routes_show_earlier(const tf_mqtt_routes *routes, size_t index, const tf_activity *activity,
                                     tf_slice topic, uint8_t room[TF_MQTT_SHOWN_TOPIC_MAX])
{
    tf_slice channel = tf_mqtt_routes_channel(routes, index);
    tf_slice shown = {NULL, 0};
    for (size_t i = 0; shown.len == 0 && i < routes->past->count; i++) {
        const tf_mqtt_era *era = &routes->past->eras[i];
        size_t then = 0;
        if (tf_mqtt_routes_find_channel(era->routes, channel, &then) && activity->seq <= era->channels[then].seq &&
            activity->timestamp_ms <= era->channels[then].timestamp_ms) {
            shown = tf_mqtt_routes_show(era->routes, then, &activity->sender, topic, room);
        }
    }
    return shown;
}

static bool stores_elsewhere(const tf_mqtt_routes *routes, tf_slice topic, tf_slice channel)
{
    tf_mqtt_target target;
    return tf_mqtt_routes_publish(routes, topic, &target) == NULL &&
           !tf_slice_eq(tf_mqtt_target_channel(&target), channel);
}

bool tf_mqtt_routes_has_moved(const tf_mqtt_routes *routes, tf_slice topic, tf_slice channel, uint64_t seq)
{
    bool was_stored = false; /* by the end of this era */
    for (const tf_mqtt_era *era = routes->past->eras; era < routes->past->eras + routes->past->count; era++) {
        size_t then = 0;
        was_stored |= tf_mqtt_routes_find_channel(era->routes, channel, &then) && seq <= era->channels[then].seq &&
                      era->channels[then].timestamp_ms != 0;
        if (was_stored && stores_elsewhere(era->routes, topic, channel)) {
            return true;
        }
    }
    return stores_elsewhere(routes, topic, channel);
}

bool tf_mqtt_routes_are_equal(const tf_mqtt_routes *a, const tf_mqtt_routes *b)
{
    bool is_equal = a->count == b->count && a->channel_count == b->channel_count;
    for (size_t i = 0; is_equal && i < a->channel_count; i++) {
        is_equal = tf_slice_eq(tf_mqtt_routes_channel(a, i), tf_mqtt_routes_channel(b, i));
    }
    for (const section *s = a->sections, *t = b->sections; is_equal && s != last_of(a); s++, t++) {
        is_equal = s->kind == t->kind && s->name_at == t->name_at && tf_slice_eq(filter_of(s), filter_of(t)) &&
                   s->read_count == t->read_count && memcmp(s->reads, t->reads, sizeof(s->reads)) == 0;
    }
    return is_equal;
}

static void write_text(tf_writer *w, tf_slice text)
{
    tf_wr_var(w, text.len);
    tf_wr_bytes(w, text);
}

void tf_mqtt_routes_write(const tf_mqtt_routes *routes, tf_writer *w)
{
    tf_wr_var(w, routes->count - 1);
    for (const section *s = routes->sections; s != last_of(routes); s++) {
        tf_wr_var(w, s->kind);
        write_text(w, filter_of(s));
        tf_wr_var(w, s->name_at);
        tf_wr_var(w, s->read_count);
        for (size_t i = 0; i < s->read_count; i++) {
            write_text(w, tf_mqtt_routes_channel(routes, s->reads[i]));
        }
    }
}
