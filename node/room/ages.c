#include "node/room/ages.h"

#include <stdlib.h>

#include "node/hub/hub_retention.h"
#include "node/hub/hub_table.h"
#include "node/hub/hub_time.h"
#include "node/runtime/local_hub.h"
#include "node/sys/edge_mem.h"

#define READS_MAX 32u             /* at one time, and in each survey for the readers that have moved */
#define FIRST_POLL (2 * TF_MS)    /* about one read from a card; it doubles */
#define LAST_POLL (2 * TF_SECOND) /* then the next survey tries again */
/* A slow reader has moved at every survey. Its previous timestamp serves meanwhile, if scrapes come this often. */
#define PREVIOUS_LASTS (150 * TF_SECOND)

static void read_timestamp(const tf_ages *ages, const tf_unread_reader *reader, tf_age *age)
{
    const tf_store *store = ages->view.store;
    tf_store_channel channel;
    tf_stored message;
    tf_store_presence presence = TF_STORE_GONE;
    const bool exists = tf_hub_find_stored(ages->view.hub, tf_slice_str(reader->channel), &channel) == TF_OK;
    if (exists && reader->distance > 1 && age->seq <= channel.head) { /* the survey has the newest timestamp */
        presence = store->table->read(store->ctx, channel.number, age->seq, &message);
    }
    age->is_reading = presence == TF_STORE_LATER;
    if (!age->is_reading) {
        age->timestamp_ms = presence == TF_STORE_HERE ? message.timestamp_ms : reader->stored_by_ms;
        age->is_stale = false;
        age->checked_at = tf_edge_now();
    }
}

static void read_timestamps(void *ctx)
{
    tf_ages *ages = ctx;
    for (size_t i = ages->first_reading, reads = 0; i < ages->count && reads < READS_MAX; i++) {
        if (ages->list[i].is_reading) {
            (void)tf_local_hub_enter(ages->node); /* a shared store sends its queries when the hub runs */
            read_timestamp(ages, &ages->unread->readers[i], &ages->list[i]);
            reads += ages->list[i].is_reading;
        }
    }
    while (ages->first_reading < ages->count && !ages->list[ages->first_reading].is_reading) {
        ages->first_reading++;
        ages->poll = FIRST_POLL;
    }
    const bool goes_on = ages->first_reading < ages->count && ages->poll <= LAST_POLL;
    tf_timer_set(&ages->timer, goes_on ? tf_edge_now() + ages->poll : TF_NEVER);
    ages->poll *= 2;
}

static int compare_keys(const void *left, const void *right)
{
    const tf_age *a = left;
    const tf_age *b = right;
    return (a->reader > b->reader) - (a->reader < b->reader);
}

/* The list is sorted by key. */
static tf_age carry_over(const tf_ages *ages, const tf_unread_reader *reader, tf_time now)
{
    tf_age age = {.reader = reader->key};
    const tf_age *previous = ages->count > 0 ? bsearch(&age, ages->list, ages->count, sizeof(age), compare_keys) : NULL;
    if (previous != NULL) {
        age = *previous;
    }
    const uint64_t channel = tf_store_digest(tf_slice_str(reader->channel));
    age.is_stale |= age.channel != channel || age.seq != reader->seq;
    age.channel = channel;
    age.seq = reader->seq;
    if (!age.is_stale) {
        age.checked_at = now;
    } else if (now > age.checked_at + PREVIOUS_LASTS) {
        age.timestamp_ms = 0;
    }
    return age;
}

/* Without memory, no timestamp is known. */
void tf_ages_update(tf_ages *ages)
{
    tf_age *list = calloc(ages->unread->count + 1, sizeof(*list));
    const size_t count = list != NULL ? ages->unread->count : 0;
    const tf_time now = tf_edge_now();
    if (ages->count > 1) {
        qsort(ages->list, ages->count, sizeof(*list), compare_keys);
    }
    for (size_t i = 0, reads = 0; i < count; i++) {
        list[i] = carry_over(ages, &ages->unread->readers[i], now);
        list[i].is_reading = list[i].is_stale && (list[i].timestamp_ms == 0 || reads < READS_MAX);
        reads += list[i].is_reading;
    }
    free(ages->list);
    ages->list = list;
    ages->count = count;
    ages->first_reading = 0;
    ages->poll = FIRST_POLL;
    read_timestamps(ages);
}

uint64_t tf_ages_waited_ms(const tf_ages *ages, size_t index)
{
    const tf_hub *hub = ages->view.hub;
    const int64_t read_ms = index < ages->count ? ages->list[index].timestamp_ms : 0;
    int64_t timestamp_ms = ages->unread->readers[index].stored_by_ms;
    if (read_ms != 0 && read_ms < timestamp_ms) {
        timestamp_ms = read_ms;
    }
    int64_t age_ms = 0;
    if (!tf_hub_clock_age(hub, timestamp_ms, &age_ms)) {
        age_ms = tf_hub_store_time(hub, tf_hub_wall(hub)) - timestamp_ms;
    }
    return age_ms > 0 ? (uint64_t)age_ms : 0;
}

void tf_ages_start(tf_ages *ages, tf_node *node, const tf_unread *unread)
{
    *ages = (tf_ages){.node = node, .view = tf_node_inspect(node), .unread = unread};
    tf_timer_init(&ages->timer, node, read_timestamps, ages);
}

void tf_ages_stop(tf_ages *ages)
{
    tf_timer_stop(&ages->timer);
    free(ages->list);
}
