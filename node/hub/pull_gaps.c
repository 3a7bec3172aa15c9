#include "node/hub/pull_gaps.h"

#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pull_cursor.h"
#include "node/hub/readers.h"

#define GAPS_MAX 32u /* further ones join the last, which only delays their count */

struct tf_pull_gaps {
    size_t count;
    struct {
        uint64_t next;
        uint64_t messages;
    } list[GAPS_MAX];
};

void tf_hub_observe_misses(tf_hub *hub, tf_miss_observer *observe, void *ctx)
{
    hub->observe_misses = observe;
    hub->miss_observer = ctx;
}

void tf_pull_gaps_add(tf_hub *hub, tf_pull_gaps **gaps, uint64_t first, uint64_t next)
{
    tf_pull_gaps *g = *gaps;
    if (g != NULL && first < g->list[g->count - 1].next) {
        first = g->list[g->count - 1].next;
    }
    if (first >= next) {
        return;
    }
    if (g == NULL && (g = *gaps = tf_alloc(hub->config.mem, sizeof(*g))) == NULL) {
        return;
    }
    if (g->count < GAPS_MAX) {
        g->list[g->count++].messages = 0;
    }
    g->list[g->count - 1].next = next;
    g->list[g->count - 1].messages += next - first;
}

static void report(tf_hub *hub, const tf_channel *channel, const tf_node_id *peer, uint64_t messages, uint64_t next)
{
    uint8_t digits[2][20];
    const tf_slice parts[] = {
        tf_slice_of(digits[0], tf_decimal(messages, digits[0])), tf_slice_str(" of the messages before seq "),
        tf_slice_of(digits[1], tf_decimal(next, digits[1])), tf_slice_str(" expired or were deleted unfetched")};
    tf_hub_report(hub, "pull_missed", peer, tf_channel_name(channel), parts, sizeof(parts) / sizeof(parts[0]));
    if (hub->observe_misses != NULL) {
        hub->observe_misses(hub->miss_observer, peer, messages);
    }
}

void tf_pull_gaps_pass(tf_hub *hub, tf_pull_gaps **gaps, const tf_pending *cursor)
{
    tf_pull_gaps *g = *gaps;
    size_t passed = 0;
    uint64_t messages = 0;
    while (g != NULL && passed < g->count && g->list[passed].next <= cursor->seq) {
        messages += g->list[passed++].messages;
    }
    if (passed == 0) {
        return;
    }
    report(hub, cursor->channel, &cursor->origin, messages, g->list[passed - 1].next);
    g->count -= passed;
    memmove(g->list, g->list + passed, g->count * sizeof(g->list[0]));
    if (g->count == 0) {
        tf_pull_gaps_clear(hub, gaps);
    }
}

void tf_pull_gaps_clear(tf_hub *hub, tf_pull_gaps **gaps)
{
    tf_free(hub->config.mem, *gaps, sizeof(**gaps));
    *gaps = NULL;
}

/* -- deleted channels ---------------------------------------------------------------------------------------------- */

struct tf_unfetched_by {
    struct tf_unfetched_by *next;
    tf_node_id peer;
    uint64_t position;
};

/* Removes the peer from the map, because it may have several cursors. */
static void take_position(tf_hub *hub, tf_map *positions, const tf_node_id *peer, tf_unfetched *out)
{
    const uint64_t key = tf_pull_hash(hub->hash_key, peer);
    const uint64_t position = tf_map_value(positions, key);
    struct tf_unfetched_by *by = tf_map_remove(positions, key) ? tf_alloc(hub->config.mem, sizeof(*by)) : NULL;
    if (by != NULL) {
        *by = (struct tf_unfetched_by){out->first, *peer, position};
        out->first = by;
    }
}

void tf_unfetched_find(tf_hub *hub, const tf_channel *channel, tf_unfetched *out)
{
    const tf_store_channel stored = {.name = tf_channel_name(channel), .number = channel->number};
    const tf_node_id *addressee = tf_hub_rights_addressee(hub->rights, stored.name);
    tf_channel_reader reader;
    tf_map positions;
    tf_unfetched_clear(hub, out);
    if (tf_hub_is_latest(hub, stored.name)) {
        return;
    }
    tf_map_init(&positions, hub->config.mem, hub->hash_key);
    if (tf_pull_positions_find(hub, &stored, hub->hash_key, &positions) == TF_OK && addressee != NULL) {
        take_position(hub, &positions, addressee, out);
    }
    for (size_t at = 0; tf_readers_next(hub, stored.number, &at, &reader);) {
        if (tf_hub_rights_knows_as(hub->rights, &reader.cursor.owner, TF_KNOWN_ENROLLED)) {
            take_position(hub, &positions, &reader.cursor.owner, out);
        }
    }
    tf_map_clear(&positions);
}

void tf_unfetched_report(tf_hub *hub, const tf_channel *channel, const tf_unfetched *unfetched)
{
    const uint64_t end = channel->head + 1;
    for (const struct tf_unfetched_by *by = unfetched->first; by != NULL; by = by->next) {
        if (by->position < end) {
            report(hub, channel, &by->peer, end - by->position, end);
        }
    }
}

void tf_unfetched_clear(tf_hub *hub, tf_unfetched *unfetched)
{
    while (unfetched->first != NULL) {
        struct tf_unfetched_by *by = unfetched->first;
        unfetched->first = by->next;
        tf_free(hub->config.mem, by, sizeof(*by));
    }
}
