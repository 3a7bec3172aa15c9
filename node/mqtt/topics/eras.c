/* The record lists the eras, oldest first, and ends with the current one. Each has its sections, and then a seq and a
 * timestamp (8 bytes each) for each channel of its routes. */
#include "node/mqtt/topics/eras.h"

#include "node/base/text_in.h"
#include "node/hub/hub_retention.h"
#include "node/mqtt/codec/topic.h"

#define KEY "sections"
#define OPEN UINT64_MAX

/* The channels of a section that is being read. */
typedef struct names {
    char *items[TF_CONFIG_TOPIC_CHANNELS_MAX];
    char texts[TF_CONFIG_TOPIC_CHANNELS_MAX][TF_CHANNEL_NAME_MAX + 1];
} names;

struct tf_mqtt_eras {
    const tf_mem *mem;
    const tf_hub *hub;
    tf_mqtt_peers peers;
    tf_mqtt_past past;
    tf_mqtt_era current;
    bool is_saved;
};

static size_t channel_count(const tf_mqtt_era *era)
{
    return era->routes == NULL ? 0 : tf_mqtt_routes_channel_count(era->routes);
}

static void clear(const tf_mqtt_eras *eras, tf_mqtt_era *era)
{
    tf_free(eras->mem, era->channels, channel_count(era) * sizeof(*era->channels));
    tf_mqtt_routes_free(era->routes);
    *era = (tf_mqtt_era){0};
}

static tf_err make(const tf_mqtt_eras *eras, const tf_config_topic *topics, size_t count, tf_mqtt_era *out)
{
    *out = (tf_mqtt_era){0};
    if (tf_mqtt_routes_new(&out->routes, eras->mem, topics, count, &eras->peers) != TF_OK ||
        (out->channels = tf_alloc(eras->mem, channel_count(out) * sizeof(*out->channels))) == NULL) {
        clear(eras, out);
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < channel_count(out); i++) {
        out->channels[i] = (tf_mqtt_era_channel){.seq = OPEN, .timestamp_ms = OPEN};
    }
    return TF_OK;
}

/* -- the list ------------------------------------------------------------------------------------------------------ */

static void remove_era(tf_mqtt_eras *eras, size_t index)
{
    tf_mqtt_past *past = &eras->past;
    clear(eras, &past->eras[index]);
    memmove(&past->eras[index], &past->eras[index + 1], (--past->count - index) * sizeof(past->eras[0]));
}

static void succeed(tf_mqtt_eras *eras, tf_mqtt_era next)
{
    if (eras->past.count == TF_MQTT_ERAS_MAX) {
        remove_era(eras, 0);
    }
    if (eras->current.routes != NULL) {
        eras->past.eras[eras->past.count++] = eras->current;
    }
    eras->current = next;
}

bool tf_mqtt_keeps_unread(const tf_hub *hub, tf_slice channel)
{
    const tf_retention *keeps = tf_hub_retention_of(hub, channel);
    return keeps != NULL && (keeps->keep_unread || (keeps->size_spares && keeps->max_count == 0));
}

/* Forgets the channels that have none of the era's messages left. One that is still read stays, because the queues of
 * sessions outlive its retention. False: no channel is left. */
static bool prune_era(const tf_mqtt_eras *eras, const tf_mqtt_era *era)
{
    bool is_needed = false;
    for (size_t i = 0; i < channel_count(era); i++) {
        tf_mqtt_era_channel *end = &era->channels[i];
        tf_store_channel stored;
        size_t index = 0;
        const tf_slice name = tf_mqtt_routes_channel(era->routes, i);
        const tf_err err = tf_hub_find_stored(eras->hub, name, &stored);
        const bool is_read = tf_mqtt_routes_find_channel(eras->current.routes, name, &index);
        const bool is_drained =
            err == TF_OK && stored.first > end->seq && !is_read && !tf_mqtt_keeps_unread(eras->hub, name);
        if (end->seq != OPEN && (err == TF_ERR_CLOSED || is_drained)) {
            end->seq = 0;
        }
        is_needed = is_needed || end->seq != 0;
    }
    return is_needed;
}

/* Each retired channel is marked in the first era that needs it. */
static void mark_retired(tf_mqtt_eras *eras, const tf_mqtt_era *era)
{
    for (size_t i = 0; i < channel_count(era); i++) {
        tf_slice name = tf_mqtt_routes_channel(era->routes, i);
        size_t index = 0;
        bool is_read = tf_mqtt_routes_find_channel(eras->current.routes, name, &index);
        for (const tf_mqtt_era *older = eras->past.eras; !is_read && older < era; older++) {
            is_read = tf_mqtt_routes_find_channel(older->routes, name, &index) && older->channels[index].is_retired;
        }
        era->channels[i].is_retired = !is_read && era->channels[i].seq != 0;
        eras->past.retired_count += era->channels[i].is_retired;
    }
}

static void prune(tf_mqtt_eras *eras)
{
    eras->past.retired_count = 0;
    for (size_t i = 0; i < eras->past.count;) {
        if (prune_era(eras, &eras->past.eras[i])) {
            mark_retired(eras, &eras->past.eras[i++]);
        } else {
            remove_era(eras, i);
        }
    }
}

static tf_err replace_current(tf_mqtt_eras *eras, const tf_config_topic *topics, size_t count)
{
    tf_mqtt_era next;
    tf_err err = make(eras, topics, count, &next);
    if (err == TF_OK && tf_mqtt_routes_are_equal(next.routes, eras->current.routes)) {
        clear(eras, &next);
    } else if (err == TF_OK) {
        succeed(eras, next);
        eras->is_saved = false;
    }
    return err;
}

tf_err tf_mqtt_eras_change(tf_mqtt_eras *eras, const tf_config_topic *topics, size_t count)
{
    prune(eras); /* so that a full list drops no era needlessly */
    tf_err err = replace_current(eras, topics, count);
    prune(eras);
    return err;
}

static void close_channel(const tf_mqtt_eras *eras, tf_slice name, tf_mqtt_era_channel *end)
{
    tf_store_channel stored;
    end->seq = 0;
    end->timestamp_ms = 0;
    if (tf_hub_find_stored(eras->hub, name, &stored) != TF_OK) {
        return;
    }
    if (stored.head > 0) {
        end->seq = stored.head;
        end->timestamp_ms = (uint64_t)stored.timestamp_ms;
    } else if (tf_mqtt_keeps_unread(eras->hub, name)) {
        end->seq = 1; /* this keeps the era, and the timestamp excludes the message that gets this seq */
    }
}

void tf_mqtt_eras_close(tf_mqtt_eras *eras)
{
    for (const tf_mqtt_era *era = eras->past.eras; era < eras->past.eras + eras->past.count; era++) {
        for (size_t i = 0; i < channel_count(era); i++) {
            tf_mqtt_era_channel *end = &era->channels[i];
            if (end->seq == OPEN) {
                close_channel(eras, tf_mqtt_routes_channel(era->routes, i), end);
                eras->is_saved = false;
            }
        }
    }
}

/* -- the record ---------------------------------------------------------------------------------------------------- */

static void read_text(tf_reader *r, char *out, size_t max)
{
    tf_slice text = tf_rd_bytes(r, tf_rd_len(r, max));
    if (text.len > 0) {
        memcpy(out, text.data, text.len);
    }
}

/* The counterpart of tf_mqtt_routes_write, for one zeroed section. */
static void read_section(tf_reader *r, tf_config_topic *topic, names *room)
{
    topic->channels.items = room->items;
    topic->kind = (tf_config_topic_kind)tf_rd_len(r, TF_TOPIC_PEER);
    read_text(r, topic->filter, TF_CONFIG_FILTER_MAX);
    tf_slice filter = tf_text_in(topic->filter, TF_CONFIG_FILTER_MAX);
    topic->name_at = tf_rd_len(r, filter.len);
    topic->channels.count = tf_rd_len(r, TF_CONFIG_TOPIC_CHANNELS_MAX);
    bool is_valid = tf_mqtt_filter_is_valid(filter);
    for (size_t i = 0; i < topic->channels.count; i++) {
        room->items[i] = room->texts[i];
        read_text(r, room->texts[i], TF_CHANNEL_NAME_MAX);
        is_valid = is_valid && tf_channel_name_is_valid(tf_text_in(topic->channels.items[i], TF_CHANNEL_NAME_MAX));
    }
    if (!is_valid) {
        tf_rd_fail(r);
    }
}

static tf_err read_era(tf_mqtt_eras *eras, tf_reader *r)
{
    size_t count = tf_rd_len(r, TF_CONFIG_TOPICS_MAX);
    tf_config_topic *topics = tf_alloc(eras->mem, (count + 1) * sizeof(*topics));
    names *rooms = tf_alloc(eras->mem, (count + 1) * sizeof(*rooms));
    tf_err err = topics == NULL || rooms == NULL ? TF_ERR_NOMEM : TF_OK;
    for (size_t i = 0; err == TF_OK && i < count; i++) {
        read_section(r, &topics[i], &rooms[i]);
    }
    tf_mqtt_era era = {0};
    err = err == TF_OK && tf_rd_ok(r) ? make(eras, topics, count, &era) : err;
    tf_free(eras->mem, topics, (count + 1) * sizeof(*topics));
    tf_free(eras->mem, rooms, (count + 1) * sizeof(*rooms));
    for (size_t i = 0; i < channel_count(&era); i++) {
        era.channels[i].seq = tf_rd_u64(r);
        era.channels[i].timestamp_ms = tf_rd_u64(r);
    }
    if (era.routes != NULL) {
        succeed(eras, era);
    }
    return err;
}

/* It keeps the eras before malformed input. */
static tf_err read_record(void *ctx, tf_slice key, tf_slice value)
{
    (void)key;
    tf_mqtt_eras *eras = ctx;
    tf_err err = TF_OK;
    tf_reader r;
    tf_rd_init(&r, value);
    while (err == TF_OK && tf_rd_ok(&r) && tf_rd_left(&r) > 0) {
        err = read_era(eras, &r);
    }
    return err;
}

tf_err tf_mqtt_eras_load(tf_mqtt_eras *eras, const tf_mqtt_records *records, const tf_config_topic *topics,
                         size_t count)
{
    clear(eras, &eras->current);
    while (eras->past.count > 0) {
        remove_era(eras, 0);
    }
    tf_err err = records == NULL ? TF_OK : tf_mqtt_records_each(records, TF_MQTT_RECORD_ERAS, read_record, eras);
    err = err == TF_OK && eras->current.routes == NULL ? make(eras, NULL, 0, &eras->current) : err;
    err = err == TF_OK ? replace_current(eras, topics, count) : err;
    if (err == TF_OK) {
        tf_mqtt_eras_close(eras);
        prune(eras);
        eras->past.is_loaded = true;
    }
    return err;
}

static void write_era(const tf_mqtt_era *era, tf_writer *w)
{
    tf_mqtt_routes_write(era->routes, w);
    for (size_t i = 0; i < channel_count(era); i++) {
        tf_wr_u64(w, era->channels[i].seq);
        tf_wr_u64(w, era->channels[i].timestamp_ms);
    }
}

/* The oldest eras are left out if the record would be too large. */
tf_err tf_mqtt_eras_save(tf_mqtt_eras *eras, tf_mqtt_records *records)
{
    uint8_t *value = tf_alloc(eras->mem, TF_MQTT_RECORD_VALUE_MAX);
    if (value == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_writer w;
    size_t first = 0;
    do {
        tf_wr_init(&w, value, TF_MQTT_RECORD_VALUE_MAX);
        for (size_t i = first; i < eras->past.count; i++) {
            write_era(&eras->past.eras[i], &w);
        }
        write_era(&eras->current, &w);
    } while (!tf_wr_ok(&w) && first++ < eras->past.count);
    tf_err err = tf_mqtt_records_put(records, TF_MQTT_RECORD_ERAS, tf_slice_of(KEY, sizeof(KEY) - 1),
                                     tf_slice_of(value, tf_wr_len(&w)));
    tf_free(eras->mem, value, TF_MQTT_RECORD_VALUE_MAX);
    eras->is_saved = err == TF_OK;
    return err;
}

bool tf_mqtt_eras_are_saved(const tf_mqtt_eras *eras)
{
    return eras->is_saved;
}

/* -- lifetime ------------------------------------------------------------------------------------------------------ */

tf_mqtt_eras *tf_mqtt_eras_new(const tf_mem *mem, const tf_hub *hub, const tf_mqtt_peers *peers)
{
    tf_mqtt_eras *eras = tf_alloc(mem, sizeof(*eras));
    if (eras != NULL) {
        *eras = (tf_mqtt_eras){.mem = mem, .hub = hub, .peers = *peers, .is_saved = true};
    }
    return eras;
}

void tf_mqtt_eras_free(tf_mqtt_eras *eras)
{
    if (eras == NULL) {
        return;
    }
    clear(eras, &eras->current);
    while (eras->past.count > 0) {
        remove_era(eras, 0);
    }
    tf_free(eras->mem, eras, sizeof(*eras));
}

const tf_mqtt_past *tf_mqtt_eras_past(const tf_mqtt_eras *eras)
{
    return &eras->past;
}

const tf_mqtt_routes *tf_mqtt_eras_current(const tf_mqtt_eras *eras)
{
    return eras->current.routes;
}
