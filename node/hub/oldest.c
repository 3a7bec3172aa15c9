#include "node/hub/oldest.h"

#include "node/base/text_in.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"

#define AGE_MAX_MS ((int64_t)1 << 39) /* 17 years; older messages count as equally old */
#define PRECISION 8u                  /* ordering the last eighth of the bytes is not worth more lookups */

void tf_oldest_begin(tf_oldest *search, const tf_hub *hub, tf_oldest_range *ranges, size_t count, uint64_t bytes)
{
    int64_t now_ms = tf_hub_ago(hub, 0);
    *search = (tf_oldest){.ranges = ranges,
                          .count = count,
                          .wanted = bytes,
                          .tolerance = bytes / PRECISION,
                          .low_ms = now_ms - AGE_MAX_MS,
                          .high_ms = now_ms + 1};
}

static uint64_t undecided_bytes(const tf_oldest *search)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < search->count; i++) {
        bytes += (search->ranges[i].high - search->ranges[i].low) * search->ranges[i].bytes_each;
    }
    return bytes;
}

/* Sets range->probed to its first seq that was stored after that time. False: the store is reading. */
static bool probe(tf_oldest *search, const tf_hub *hub, tf_oldest_range *range, int64_t steady_ms)
{
    tf_store_channel stored;
    uint64_t seq = range->low;
    if (range->low < range->high && tf_hub_find_stored(hub, TF_TEXT_IN(range->name), &stored) == TF_OK &&
        stored.number == range->number) {
        if (search->asked_ms == 0) {
            search->asked_ms = tf_hub_messages_floor(hub, &stored, steady_ms);
        }
        if (search->asked_ms > 0) {
            seq = hub->store.table->find_time(hub->store.ctx, range->number, search->asked_ms);
        }
    }
    if (seq == TF_STORE_SEQ_LATER) {
        return false;
    }
    search->asked_ms = 0;
    range->probed = seq < range->low ? range->low : (seq < range->high ? seq : range->high);
    return true;
}

static void halve(tf_oldest *search, int64_t middle_ms)
{
    uint64_t older = 0;
    for (size_t i = 0; i < search->count; i++) {
        older += (search->ranges[i].probed - search->ranges[i].low) * search->ranges[i].bytes_each;
    }
    bool are_chosen = older < search->wanted;
    for (tf_oldest_range *range = search->ranges; range < search->ranges + search->count; range++) {
        if (are_chosen) {
            range->low = range->probed;
        } else {
            range->high = range->probed;
        }
    }
    if (are_chosen) {
        search->wanted -= older;
        search->low_ms = middle_ms;
    } else {
        search->high_ms = middle_ms;
    }
    search->probed = 0;
}

/* The undecided messages are all needed, or about equally old. */
static void choose_rest(tf_oldest *search)
{
    for (size_t i = 0; i < search->count && search->wanted > 0; i++) {
        tf_oldest_range *range = &search->ranges[i];
        uint64_t bytes = (range->high - range->low) * range->bytes_each;
        if (bytes > search->wanted) {
            bytes = search->wanted;
        }
        range->low += (bytes + range->bytes_each - 1) / range->bytes_each;
        search->wanted -= bytes;
    }
}

bool tf_oldest_run(tf_oldest *search, const tf_hub *hub)
{
    while (search->high_ms - search->low_ms > 1 && undecided_bytes(search) > search->wanted + search->tolerance) {
        int64_t middle_ms = search->low_ms + (search->high_ms - search->low_ms) / 2;
        for (; search->probed < search->count; search->probed++) {
            if (!probe(search, hub, &search->ranges[search->probed], middle_ms)) {
                return false;
            }
        }
        halve(search, middle_ms);
    }
    choose_rest(search);
    return true;
}
