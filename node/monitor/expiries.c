#include "node/monitor/expiries.h"

#include <stdlib.h>

#include "node/hub/hub_expiry.h"
#include "node/hub/hub_time.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define WINDOW_MAX 4096u                 /* messages of one channel; far more than a vehicle's commands */
#define WINDOW_BYTES ((uint64_t)4 << 20) /* so that a backlog of large messages causes little reading */
#define ROOM_MAX ((size_t)1 << 20)       /* messages of all channels, at 8 bytes each */
#define READERS_MAX 16u                  /* channels that wait for the store, whose open reads are limited */
#define READ_POLL (5 * TF_MS)            /* the store announces a finished read only to ports */
#define PATIENCE (5 * TF_SECOND)         /* then the store is unreachable, and the next status tries again */

/* Consecutive messages of one channel. */
typedef struct window {
    tf_list_node in_all;
    tf_list_node in_unread;
    uint64_t number;
    uint64_t epoch;
    uint64_t first;
    size_t size;
    size_t known;
    int64_t *expires_ms;  /* `size` of them; 0: never */
    uint64_t followed_in; /* the latest round */
    size_t name_len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
} window;

struct tf_expiries {
    tf_node *node;
    tf_node_view view;
    tf_map by_number;
    tf_list all;
    tf_list unread;
    size_t room; /* the sum of the sizes */
    uint64_t clock_version;
    uint64_t rounds;
    tf_timer poll;
    tf_time gives_up_at;
};

static window *find(const tf_expiries *e, uint64_t number)
{
    uint64_t value = 0;
    return tf_map_get(&e->by_number, number, &value) ? (window *)(uintptr_t)value : NULL;
}

static void free_window(tf_expiries *e, window *w)
{
    (void)tf_map_remove(&e->by_number, w->number);
    tf_list_remove(&w->in_all);
    tf_list_remove(&w->in_unread);
    e->room -= w->size;
    free(w->expires_ms);
    free(w);
}

static void free_windows(tf_expiries *e)
{
    for (tf_list_node *first; (first = tf_list_first(&e->all)) != NULL;) {
        free_window(e, TF_CONTAINER(first, window, in_all));
    }
}

/* False: it waits for the store. */
static bool read_window(tf_expiries *e, window *w)
{
    const tf_store *store = e->view.store;
    const tf_slice name = tf_slice_of(w->name, w->name_len);
    tf_store_channel channel;
    if (store->table->channel_find(store->ctx, name, &channel) != TF_OK || channel.number != w->number) {
        return true;
    }
    for (; w->known < w->size && w->first + w->known <= channel.head; w->known++) {
        tf_stored message;
        const tf_store_presence presence = store->table->read(store->ctx, w->number, w->first + w->known, &message);
        if (presence == TF_STORE_LATER) {
            return false;
        }
        w->expires_ms[w->known] = presence == TF_STORE_HERE ? tf_hub_expiry(e->view.hub, name, &message) : 0;
        e->gives_up_at = tf_edge_now() + PATIENCE;
    }
    return true;
}

static void on_poll(void *ctx)
{
    tf_expiries *e = ctx;
    size_t readers = 0;
    (void)tf_local_hub_enter(e->node);
    for (tf_list_node *at = e->unread.head.next, *next = NULL; at != &e->unread.head && readers++ < READERS_MAX;
         at = next) {
        next = at->next;
        if (read_window(e, TF_CONTAINER(at, window, in_unread))) {
            tf_list_remove(at);
        }
    }
    if (!tf_list_is_empty(&e->unread) && tf_edge_now() < e->gives_up_at) {
        tf_timer_set(&e->poll, tf_edge_now() + READ_POLL);
    }
}

/* NULL: no memory. */
static window *get_window(tf_expiries *e, const tf_store_channel *channel)
{
    window *w = find(e, channel->number);
    if (w != NULL) {
        return w;
    }
    w = calloc(1, sizeof(*w));
    if (w == NULL || tf_map_put(&e->by_number, channel->number, (uintptr_t)w) != TF_OK) {
        free(w);
        return NULL;
    }
    w->number = channel->number;
    w->name_len = channel->name.len;
    memcpy(w->name, channel->name.data, w->name_len);
    tf_list_append(&e->all, &w->in_all);
    return w;
}

/* Keeps the expiries that are still inside. False: there is no room. */
static bool move_window(tf_expiries *e, window *w, uint64_t epoch, uint64_t first, size_t size)
{
    if (epoch == w->epoch && first == w->first && size == w->size) {
        return true;
    }
    int64_t *expires_ms = e->room - w->size + size <= ROOM_MAX ? calloc(size, sizeof(int64_t)) : NULL;
    if (expires_ms == NULL) {
        return false;
    }
    size_t kept = 0;
    if (epoch == w->epoch && first >= w->first && first < w->first + w->known && first + size >= w->first + w->known) {
        kept = (size_t)(w->first + w->known - first);
        memcpy(expires_ms, w->expires_ms + (first - w->first), kept * sizeof(int64_t));
    }
    free(w->expires_ms);
    e->room += size - w->size;
    w->expires_ms = expires_ms;
    w->epoch = epoch;
    w->first = first;
    w->size = size;
    w->known = kept;
    return true;
}

void tf_expiries_follow(tf_expiries *e, const tf_store_channel *channel, uint64_t first)
{
    if (e->clock_version != tf_hub_clock_version(e->view.hub)) {
        e->clock_version = tf_hub_clock_version(e->view.hub);
        free_windows(e);
    }
    const uint64_t affordable = 1 + WINDOW_BYTES / (1 + channel->bytes / (channel->head + 1 - channel->first));
    uint64_t size = channel->head + 1 - first;
    if (size > affordable || size > WINDOW_MAX) {
        size = affordable < WINDOW_MAX ? affordable : WINDOW_MAX;
    }
    window *w = get_window(e, channel);
    if (w == NULL) {
        return;
    }
    if (!move_window(e, w, channel->epoch, channel->head + 1 - size, (size_t)size)) {
        free_window(e, w);
        return;
    }
    w->followed_in = e->rounds;
    if (w->known < w->size && !tf_list_has(&w->in_unread)) {
        tf_list_append(&e->unread, &w->in_unread);
    }
    if (w->known < w->size && !tf_timer_is_set(&e->poll)) {
        e->gives_up_at = tf_edge_now() + PATIENCE;
        if (read_window(e, w)) {
            tf_list_remove(&w->in_unread);
        } else {
            tf_timer_set(&e->poll, tf_edge_now() + READ_POLL);
        }
    }
}

uint64_t tf_expiries_count(const tf_expiries *e, const tf_store_channel *channel, uint64_t first)
{
    const window *w = find(e, channel->number);
    uint64_t count = 0;
    for (size_t i = w != NULL ? w->known : 0; i > 0 && w->first + i > first; i--) {
        count += tf_hub_has_expired(e->view.hub, w->expires_ms[i - 1]);
    }
    return count;
}

uint64_t tf_expiries_begin_round(tf_expiries *e)
{
    return ++e->rounds;
}

void tf_expiries_sweep(tf_expiries *e, uint64_t round)
{
    for (tf_list_node *at = e->all.head.next, *next = NULL; at != &e->all.head; at = next) {
        window *w = TF_CONTAINER(at, window, in_all);
        next = at->next;
        if (w->followed_in < round) {
            free_window(e, w);
        }
    }
}

tf_expiries *tf_expiries_new(tf_node *node)
{
    tf_expiries *e = malloc(sizeof(*e));
    if (e != NULL) {
        *e = (tf_expiries){.node = node, .view = tf_node_inspect(node)};
        tf_map_init(&e->by_number, e->view.mem, e->view.instance);
        tf_list_init(&e->all);
        tf_list_init(&e->unread);
        tf_timer_init(&e->poll, node, on_poll, e);
    }
    return e;
}

void tf_expiries_free(tf_expiries *e)
{
    if (e != NULL) {
        free_windows(e);
        tf_timer_stop(&e->poll);
        tf_map_clear(&e->by_number);
        free(e);
    }
}
