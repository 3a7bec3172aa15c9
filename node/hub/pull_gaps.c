#include "node/hub/pull_gaps.h"

#include "node/hub/hub_internal.h"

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

static void report(tf_hub *hub, const tf_pending *cursor, uint64_t messages, uint64_t next)
{
    uint8_t digits[2][20];
    const tf_slice parts[] = {
        tf_slice_of(digits[0], tf_decimal(messages, digits[0])), tf_slice_str(" of the messages before seq "),
        tf_slice_of(digits[1], tf_decimal(next, digits[1])), tf_slice_str(" expired or were deleted unfetched")};
    tf_hub_report(hub, "pull_missed", &cursor->origin, tf_channel_name(cursor->channel), parts,
                  sizeof(parts) / sizeof(parts[0]));
    if (hub->observe_misses != NULL) {
        hub->observe_misses(hub->miss_observer, &cursor->origin, messages);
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
    report(hub, cursor, messages, g->list[passed - 1].next);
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
