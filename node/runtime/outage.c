#include "node/runtime/outage.h"

#include "node/runtime/connection.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/store_watch.h"

/* If the database itself fails or returns, the other relays notice within these times, and no peer should move. */
#define DOWN_FOR (3 * TF_SECOND)
#define UP_FOR (2 * TF_SECOND)

struct tf_outage {
    tf_node *node;
    bool is_down;
    bool is_shedding;
    bool is_holding;
    tf_time lasts_at; /* when that state has lasted for DOWN_FOR or UP_FOR */
    tf_timer timer;
    tf_list watchers;
    tf_map by_key; /* the beginning of a key -> watcher, chained */
    size_t watcher_count;
};

typedef struct watcher {
    tf_list_node in_list;
    tf_chain same_key;
    tf_outage *outage;
    tf_stream *stream;
    uint64_t key;
    tf_time interval;
    tf_timer timer;
    tf_store_report sent;
} watcher;

bool tf_outage_is_down(const tf_outage *outage)
{
    return outage->is_down;
}

bool tf_outage_is_lasting(const tf_outage *outage)
{
    return outage->is_down && tf_edge_now() >= outage->lasts_at;
}

/* -- watchers ------------------------------------------------------------------------------------------------------ */

static tf_store_report report_of(const tf_outage *outage)
{
    const bool works = !outage->is_down && tf_edge_now() >= outage->lasts_at && !outage->node->draining;
    return works ? TF_WATCH_STORE_WORKS : TF_WATCH_STORE_DOWN;
}

static void free_watcher(watcher *w)
{
    w->outage->watcher_count--;
    tf_chain_remove(&w->outage->by_key, w->key, &w->same_key);
    tf_list_remove(&w->in_list);
    tf_timer_stop(&w->timer);
    tf_stream_free(w->stream);
    tf_free(w->outage->node->mem, w, sizeof(*w));
}

static void send_report(void *ctx)
{
    watcher *w = ctx;
    if (tf_stream_room(w->stream) == 0) {
        free_watcher(w);
        return;
    }
    w->sent = report_of(w->outage);
    tf_stream_write(w->stream, tf_slice_of(&(uint8_t){(uint8_t)w->sent}, 1));
    tf_timer_set(&w->timer, tf_edge_now() + w->interval);
}

static void on_readable(void *ctx, tf_stream *stream)
{
    (void)stream;
    free_watcher(ctx);
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream, (void)end;
    free_watcher(ctx);
}

static bool has_room(const tf_outage *outage, uint64_t key)
{
    const tf_node *node = outage->node;
    size_t count = 0;
    for (const tf_chain *at = tf_chain_first(&outage->by_key, key); at != NULL; at = at->next) {
        count++;
    }
    return count < node->limits.instances && outage->watcher_count + tf_connections_count(node) < node->limits.peers;
}

void tf_outage_add_watcher(tf_outage *outage, tf_stream **stream, const tf_node_id *key, tf_time interval)
{
    static const tf_stream_ops ops = {.readable = on_readable, .ended = on_ended};
    watcher *w = tf_alloc(outage->node->mem, sizeof(*w));
    if (w == NULL) {
        return;
    }
    *w = (watcher){.outage = outage, .stream = *stream, .interval = interval};
    memcpy(&w->key, key->bytes, sizeof(w->key));
    if (!has_room(outage, w->key) || tf_chain_add(&outage->by_key, w->key, &w->same_key) != TF_OK) {
        tf_free(outage->node->mem, w, sizeof(*w));
        return;
    }
    *stream = NULL;
    outage->watcher_count++;
    tf_list_append(&outage->watchers, &w->in_list);
    tf_stream_set_owner(w->stream, &ops, w);
    tf_timer_init(&w->timer, outage->node, send_report, w);
    tf_timer_set(&w->timer, 0);
}

/* -- sessions ------------------------------------------------------------------------------------------------------ */

bool tf_outage_is_shedding(const tf_outage *outage)
{
    return outage->is_shedding;
}

bool tf_outage_sheds(const tf_outage *outage, const tf_node_id *key)
{
    const tf_known_key *known = outage->is_shedding || outage->is_holding ? tf_node_find_key(outage->node, key) : NULL;
    return known != NULL && known->kind == TF_KNOWN_ENROLLED;
}

static void shed(const tf_outage *outage)
{
    for (tf_connection *c = tf_connection_next(outage->node, NULL), *next = NULL; c != NULL; c = next) {
        next = c->next;
        if (!c->agreed.dialler && tf_outage_sheds(outage, &c->peer_id)) {
            tf_connection_close(c, TF_CLOSE_DRAINING, TF_OUTAGE_REASON);
        }
    }
    outage->node->awake = true;
}

void tf_outage_set_holding(tf_outage *outage, bool is_on)
{
    const bool begins = is_on && !outage->is_holding;
    outage->is_holding = is_on;
    if (begins) {
        shed(outage);
    }
}

void tf_outage_review_key(tf_outage *outage, const tf_node_id *key)
{
    if (tf_outage_sheds(outage, key) && tf_connection_next_of(outage->node, key, NULL) != NULL) {
        shed(outage);
    }
}

void tf_outage_set_shedding(tf_outage *outage, bool is_on)
{
    tf_node *node = outage->node;
    if (is_on == outage->is_shedding) {
        return;
    }
    outage->is_shedding = is_on;
    if (!is_on) {
        tf_log_event(node->config.log, TF_LOG_INFO, "shedding_ended", NULL);
        return;
    }
    TF_LOG(node->config.log, TF_LOG_WARN, "shedding_peers", NULL,
           tf_log_str("reason", "the database is unreachable from here, and another relay reaches it"));
    shed(outage);
}

/* The next WELCOME has the news. */
static void close_outdated_streams(const tf_outage *outage)
{
    for (tf_connection *c = NULL; (c = tf_connection_next(outage->node, c)) != NULL;) {
        const tf_agreed *agreed = &c->agreed;
        if (!agreed->dialler && (agreed->features & TF_FEATURE_FAILOVER) != 0 &&
            agreed->is_store_down != outage->is_down) {
            tf_connection_request_handshake(c);
        }
    }
}

static void on_timer(void *ctx)
{
    tf_outage *outage = ctx;
    if (tf_edge_now() < outage->lasts_at) {
        tf_timer_set(&outage->timer, outage->lasts_at);
    }
    if (!outage->is_down || tf_outage_is_lasting(outage)) {
        close_outdated_streams(outage);
    }
    const tf_store_report report = report_of(outage);
    for (tf_list_node *at = outage->watchers.head.next; at != &outage->watchers.head; at = at->next) {
        watcher *w = TF_CONTAINER(at, watcher, in_list);
        if (w->sent != report) {
            tf_timer_set(&w->timer, 0);
        }
    }
}

void tf_outage_review(tf_outage *outage)
{
    const tf_store *store = &outage->node->store;
    const bool is_down = !store->table->sharing->is_reachable(store->ctx);
    if (is_down != outage->is_down) {
        outage->is_down = is_down;
        outage->lasts_at = tf_edge_now() + (is_down ? DOWN_FOR : UP_FOR);
        tf_outage_set_shedding(outage, false);
        tf_timer_set(&outage->timer, 0);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_outage *tf_outage_new(tf_node *node)
{
    tf_outage *outage = tf_alloc(node->mem, sizeof(*outage));
    if (outage != NULL) {
        outage->node = node;
        tf_list_init(&outage->watchers);
        tf_map_init(&outage->by_key, node->mem, node->instance);
        tf_timer_init(&outage->timer, node, on_timer, outage);
    }
    return outage;
}

void tf_outage_free(tf_outage *outage)
{
    if (outage == NULL) {
        return;
    }
    for (tf_list_node *first; (first = tf_list_first(&outage->watchers)) != NULL;) {
        free_watcher(TF_CONTAINER(first, watcher, in_list));
    }
    tf_map_clear(&outage->by_key);
    tf_timer_stop(&outage->timer);
    tf_free(outage->node->mem, outage, sizeof(*outage));
}
