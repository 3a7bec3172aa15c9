#include "node/bridge/awaited.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/hub/hub_mirror.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"
#include "node/runtime/inspect.h"
#include "proto/map.h"

/* The maps are by channel number, and have only the channels that are pushed. */
struct tf_awaited_survey {
    const tf_awaited_config *config;
    tf_node_view view;
    tf_map bridges;  /* a bit for each */
    tf_map backlogs; /* the largest */
};

static uint64_t value_of(const tf_map *map, uint64_t channel)
{
    uint64_t value = 0;
    return tf_map_get(map, channel, &value) ? value : 0;
}

/* False: out of memory. */
static bool add_pushes(tf_awaited_survey *s, const tf_bridge_view *bridge, uint64_t bit)
{
    tf_bridge_channel lane;
    tf_store_channel stored;
    for (const void *position = NULL; bridge->next_channel(bridge->bridge, &position, &lane);) {
        if (lane.direction != TF_BRIDGE_PUSH ||
            tf_hub_find_stored(s->view.hub, tf_slice_str(lane.source), &stored) != TF_OK) {
            continue;
        }
        if (tf_map_put(&s->bridges, stored.number, value_of(&s->bridges, stored.number) | bit) != TF_OK ||
            (lane.backlog > value_of(&s->backlogs, stored.number) &&
             tf_map_put(&s->backlogs, stored.number, lane.backlog) != TF_OK)) {
            return false;
        }
    }
    return true;
}

tf_awaited_survey *tf_awaited_survey_new(const tf_awaited_config *config)
{
    tf_bridge_view bridge;
    tf_awaited_survey *s = malloc(sizeof(*s));
    if (s == NULL) {
        return NULL;
    }
    *s = (tf_awaited_survey){.config = config, .view = tf_node_inspect(config->node)};
    tf_map_init(&s->bridges, s->view.mem, s->view.instance);
    tf_map_init(&s->backlogs, s->view.mem, s->view.instance);
    for (size_t i = 0; config->bridge_at(config->ctx, i, &bridge); i++) {
        if (!add_pushes(s, &bridge, (uint64_t)1 << i)) {
            tf_awaited_survey_free(s);
            return NULL;
        }
    }
    return s;
}

void tf_awaited_survey_free(tf_awaited_survey *survey)
{
    if (survey != NULL) {
        tf_map_clear(&survey->bridges);
        tf_map_clear(&survey->backlogs);
        free(survey);
    }
}

bool tf_awaited_is_pushed(const tf_awaited_survey *survey, uint64_t channel)
{
    return value_of(&survey->bridges, channel) != 0;
}

/* A running push knows its progress better than its cursor, which a full store may have refused to move. */
static bool is_cursor_of_push(const tf_awaited_survey *s, uint64_t bridges, const tf_store_cursor *cursor)
{
    char prefix[TF_CURSOR_NAME_MAX + 1];
    tf_bridge_view bridge;
    if (!tf_node_id_eq(&cursor->owner, &s->view.id) && !tf_node_id_eq(&cursor->owner, s->config->broker_owner)) {
        return false;
    }
    for (size_t i = 0; s->config->bridge_at(s->config->ctx, i, &bridge); i++) {
        size_t len = (size_t)snprintf(prefix, sizeof(prefix), "bridge:%s", bridge.name);
        if ((bridges >> i & 1) != 0 && cursor->name.len >= len && memcmp(cursor->name.data, prefix, len) == 0 &&
            (cursor->name.len == len || cursor->name.data[len] == ':')) {
            return true;
        }
    }
    return false;
}

void tf_awaited_add(tf_awaited_from *awaited, const tf_store_channel *channel, uint64_t seq, const char *reader)
{
    const uint64_t first_stored = seq > channel->first ? seq : channel->first;
    awaited->has_reader = true;
    if (first_stored < awaited->seq) {
        awaited->seq = first_stored;
        (void)tf_why(awaited->reason, "%.*s waits for %s", (int)channel->name.len, (const char *)channel->name.data,
                     reader);
    }
}

void tf_awaited_find(const tf_awaited_survey *survey, const tf_store_channel *channel, tf_awaited_from *out)
{
    const tf_store *store = survey->view.store;
    const uint64_t bridges = value_of(&survey->bridges, channel->number);
    const uint64_t backlog = value_of(&survey->backlogs, channel->number);
    tf_store_cursor cursor;
    char reader[TF_WHY_MAX];
    *out = (tf_awaited_from){.seq = channel->head + 1};
    if (bridges != 0) {
        tf_awaited_add(out, channel, backlog <= channel->head ? channel->head + 1 - backlog : 1, "its bridge");
    }
    for (size_t position = 0; store->table->cursor_next(store->ctx, channel->number, &position, &cursor);) {
        if (!tf_hub_is_head_cursor(&cursor.owner) && !is_cursor_of_push(survey, bridges, &cursor)) {
            (void)tf_why(reader, "the cursor %s", tf_quote(cursor.name).text);
            tf_awaited_add(out, channel, cursor.epoch == channel->epoch ? cursor.next : 1, reader);
        }
    }
    if (out->seq > channel->first && tf_pattern_cursors_await(survey->view.hub, channel->number, channel->name)) {
        tf_awaited_add(out, channel, 1, "a durable pattern subscription");
    }
}
