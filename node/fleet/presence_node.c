#include "node/fleet/presence_node.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/base/chain.h"
#include "node/base/rate.h"
#include "node/fleet/table_node.h"
#include "node/hub/hub_table.h"
#include "node/runtime/inspect.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define HEARTBEAT (5 * TF_SECOND)
#define SHARED_DELAY (250 * TF_MS)     /* joins the changes at the start of a session into one note */
#define UNSHARED_DELAY (5 * TF_SECOND) /* only the relay's next run reads these notes */
#define RETRY (2 * TF_SECOND)
#define DRAIN_PATIENCE TF_SECOND
#define BATCH_REQUESTS_MAX 64u         /* about 750 notes, which delay other commits little */
#define REFRESH_MS 240000              /* a round trip, a lasting conflict or a refusal is written at most this often */
#define UNWRITTEN_BYTES_MAX (1u << 20) /* an idle peer then causes a few writes a day */

/* Anybody can be refused, so this bounds the writes that strangers cause. */
static const tf_rate_limit refusal_limit = {.per_second = 1, .burst = TF_PRESENCE_REFUSALS_MAX};

/* It exists while the key has a session here, and until the end of that session is written. */
typedef struct entry {
    tf_chain same_hash;
    tf_list_node in_list; /* idle, due or writing */
    tf_list *list;
    tf_presence_note note;
    tf_presence_totals written;      /* by the last request, which may have failed */
    tf_presence_totals growth;       /* since then */
    char name[TF_PEER_NAME_MAX + 1]; /* of the totals; "": there are none */
    bool is_forgotten;
} entry;

typedef struct queued_refusal {
    tf_list_node in_list;
    tf_presence_refusal refusal;
} queued_refusal;

struct tf_presence_node {
    tf_node *node;
    tf_node_view view;
    tf_table_node *table;
    tf_presence_relay self;
    tf_timer timer;
    tf_time write_at; /* TF_NEVER: nothing is due */
    tf_time not_before;
    tf_time drain_until; /* 0: it is not draining */
    size_t unanswered;   /* requests of the current batch */
    bool has_failed;     /* one of them */
    bool is_loaded;
    bool has_replaced; /* the earlier runs of its key, which it leaves alone while one of them holds the key */

    tf_map entries; /* hash of the key -> entry, chained */
    tf_list idle;
    tf_list due;
    tf_list writing;
    tf_list refusals;
    tf_rate refusal_rate;
    void (*changed)(void *ctx, const tf_node_id *key);
    void *listener;
    void (*watch)(void *ctx, const tf_node_id *key);
    void *watcher;
};

static int64_t now_ms(const tf_presence_node *p)
{
    return tf_hub_store_time(p->view.hub, tf_edge_wall_ms());
}

/* A relay that has never invited anyone has no fleet to record. */
static bool is_in_use(const tf_presence_node *p)
{
    return tf_hub_has_table(p->view.hub, tf_slice_str("$registry"));
}

static void write_within(tf_presence_node *p, tf_time delay)
{
    const tf_time at = tf_time_max(tf_edge_now() + delay, p->not_before);
    if (at < p->write_at) {
        p->write_at = at;
        tf_timer_set(&p->timer, at);
    }
}

/* -- notes --------------------------------------------------------------------------------------------------------- */

static uint64_t hash_of(const tf_presence_node *p, const tf_node_id *key)
{
    return XXH3_64bits_withSeed(key->bytes, TF_NODE_ID_LEN, p->self.run);
}

static entry *find_entry(const tf_presence_node *p, const tf_node_id *key)
{
    for (tf_chain *at = tf_chain_first(&p->entries, hash_of(p, key)); at != NULL; at = at->next) {
        entry *e = TF_CONTAINER(at, entry, same_hash);
        if (tf_node_id_eq(&e->note.key, key)) {
            return e;
        }
    }
    return NULL;
}

static entry *first_entry(const tf_list *list)
{
    tf_list_node *first = tf_list_first(list);
    return first == NULL ? NULL : TF_CONTAINER(first, entry, in_list);
}

static void move_to(tf_list *list, entry *e)
{
    if (e->list != list) {
        tf_list_remove(&e->in_list);
        tf_list_append(list, &e->in_list);
        e->list = list;
    }
}

/* NULL: out of memory. */
static entry *get_entry(tf_presence_node *p, const tf_node_id *key)
{
    entry *e = find_entry(p, key);
    if (e != NULL) {
        return e;
    }
    e = tf_alloc(p->view.mem, sizeof(*e));
    if (e == NULL || tf_chain_add(&p->entries, hash_of(p, key), &e->same_hash) != TF_OK) {
        tf_free(p->view.mem, e, sizeof(*e));
        return NULL;
    }
    e->note = (tf_presence_note){.key = *key, .session.run = p->self.run};
    move_to(&p->idle, e);
    return e;
}

static void free_entry(tf_presence_node *p, entry *e)
{
    tf_list_remove(&e->in_list);
    tf_chain_remove(&p->entries, hash_of(p, &e->note.key), &e->same_hash);
    tf_free(p->view.mem, e, sizeof(*e));
}

static bool has_other_rtt(const tf_presence_session *a, const tf_presence_session *b)
{
    const uint64_t noise_us = 20000;
    for (size_t i = 0; i < TF_LEGS_MAX; i++) {
        const uint64_t x = a->uplinks[i].rtt_us;
        const uint64_t y = b->uplinks[i].rtt_us;
        if (x > 2 * y + noise_us || y > 2 * x + noise_us) {
            return true;
        }
    }
    return false;
}

/* A relay that the peer has visited briefly can write an old report with the time of that visit. */
static bool corrects_report(const tf_presence_facts *own, const tf_presence_facts *stored)
{
    const tf_bridge_report *a = &own->report;
    const tf_bridge_report *b = &stored->report;
    return own->has_report && tf_presence_is_earlier(stored->heard_ms, own->heard_ms) &&
           (a->backlog != b->backlog || a->stalled != b->stalled || a->store != b->store || a->warnings != b->warnings);
}

static bool is_news(const tf_presence_node *p, const tf_presence_note *note)
{
    tf_presence_peer peer;
    tf_presence_find_peer(tf_presence_node_rows(p), &note->key, &peer);
    const tf_presence_session *stored = tf_presence_session_of(&peer, p->self.run);
    if (note->session.state == TF_PRESENCE_ENDED || note->facts.conflict_ms > peer.facts.conflict_ms + REFRESH_MS) {
        return true;
    }
    if (stored == NULL) {
        return peer.session_count < TF_PRESENCE_SESSIONS_MAX;
    }
    return stored->digest != note->session.digest || corrects_report(&note->facts, &peer.facts) ||
           (llabs(note->session.heard_ms - stored->heard_ms) > REFRESH_MS && has_other_rtt(stored, &note->session));
}

static void make_due(tf_presence_node *p, entry *e)
{
    move_to(&p->due, e);
    write_within(p, tf_hub_is_shared(p->view.hub) ? SHARED_DELAY : UNSHARED_DELAY);
}

void tf_presence_node_note(tf_presence_node *p, const tf_presence_note *note)
{
    entry *e = get_entry(p, &note->key);
    if (e == NULL) {
        return;
    }
    const uint64_t before = e->note.session.digest;
    e->is_forgotten = false;
    e->note.session = note->session;
    e->note.session.run = p->self.run;
    tf_presence_merge_facts(&e->note.facts, &note->facts, now_ms(p));
    e->note.session.digest = tf_presence_digest(&e->note);
    if (e->note.session.digest != before || note->session.state == TF_PRESENCE_ENDED ||
        (e->list == &p->idle && is_news(p, &e->note))) {
        make_due(p, e);
    }
}

void tf_presence_node_forget(tf_presence_node *p, const tf_node_id *key)
{
    entry *e = get_entry(p, key);
    if (e != NULL) {
        e->is_forgotten = true;
        e->note.session.state = TF_PRESENCE_ENDED;
        make_due(p, e);
    }
}

/* -- totals -------------------------------------------------------------------------------------------------------- */

/* Another relay may have raised them since this one wrote. */
static tf_presence_totals totals_of(const tf_presence_node *p, const entry *e)
{
    const tf_presence_totals stored = tf_presence_find_totals(tf_presence_node_rows(p), tf_slice_str(e->name));
    return tf_presence_totals_sum(tf_presence_totals_max(stored, e->written), e->growth);
}

void tf_presence_node_count(tf_presence_node *p, const tf_node_id *key, const char *name, tf_presence_totals more)
{
    entry *e = get_entry(p, key);
    if (e == NULL) {
        return;
    }
    if (strcmp(e->name, name) != 0) {
        (void)snprintf(e->name, sizeof(e->name), "%s", name);
        e->written = (tf_presence_totals){0};
    }
    e->growth = tf_presence_totals_sum(e->growth, more);
    if (more.missed > 0 || e->growth.bytes >= UNWRITTEN_BYTES_MAX) {
        make_due(p, e);
    }
    if (more.missed > 0) { /* the cursor has moved, so a crash would erase the last trace */
        write_within(p, 0);
    }
}

tf_presence_totals tf_presence_node_totals(const tf_presence_node *p, const tf_node_id *key, const char *name)
{
    const entry *e = tf_hub_is_shared(p->view.hub) ? NULL : find_entry(p, key);
    if (e != NULL && strcmp(e->name, name) == 0) {
        return totals_of(p, e);
    }
    return tf_presence_find_totals(tf_presence_node_rows(p), tf_slice_str(name));
}

static void write_totals(const tf_presence_node *p, entry *e, tf_writer *w)
{
    if (e->name[0] != '\0' && p->is_loaded) {
        e->written = totals_of(p, e);
        e->growth = (tf_presence_totals){0};
        tf_presence_write_totals(w, tf_slice_str(e->name), e->written);
    }
}

/* -- refusals ------------------------------------------------------------------------------------------------------ */

static bool has_room_for(const tf_presence_node *p, const tf_node_id *key)
{
    size_t count = 0;
    for (tf_list_node *at = p->refusals.head.next; at != &p->refusals.head; at = at->next, count++) {
        if (tf_node_id_eq(&TF_CONTAINER(at, queued_refusal, in_list)->refusal.key, key)) {
            return false;
        }
    }
    return count < TF_PRESENCE_REFUSALS_MAX;
}

void tf_presence_node_refused(tf_presence_node *p, const tf_presence_refusal *refusal)
{
    tf_presence_refusal stored;
    const bool is_known = tf_presence_find_refusal(tf_presence_node_rows(p), &refusal->key, &stored);
    const bool keeps_name = is_known && (refusal->name[0] == '\0' || strcmp(refusal->name, stored.name) == 0);
    if (keeps_name && strcmp(stored.reason, refusal->reason) == 0 &&
        llabs(refusal->time_ms - stored.time_ms) < REFRESH_MS) {
        return;
    }
    if (!is_in_use(p) || tf_rate_wait(&p->refusal_rate, &refusal_limit, tf_edge_now(), 1) > 0 ||
        !has_room_for(p, &refusal->key)) {
        return;
    }
    queued_refusal *q = tf_alloc(p->view.mem, sizeof(*q));
    if (q == NULL) {
        return;
    }
    q->refusal = *refusal;
    if (keeps_name) {
        memcpy(q->refusal.name, stored.name, sizeof(stored.name));
    }
    tf_list_append(&p->refusals, &q->in_list);
    tf_rate_take(&p->refusal_rate, &refusal_limit, tf_edge_now(), 1);
    write_within(p, SHARED_DELAY);
}

static bool take_refusal(tf_presence_node *p, tf_presence_refusal *out)
{
    tf_list_node *first = tf_list_first(&p->refusals);
    if (first == NULL) {
        return false;
    }
    queued_refusal *q = TF_CONTAINER(first, queued_refusal, in_list);
    *out = q->refusal;
    tf_list_remove(first);
    tf_free(p->view.mem, q, sizeof(*q));
    return true;
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

static bool has_items(const tf_presence_node *p)
{
    return !tf_list_is_empty(&p->due) || !tf_list_is_empty(&p->refusals);
}

/* A refusal whose write fails is noted again when the peer retries. */
static void write_item(tf_presence_node *p, tf_writer *w)
{
    tf_presence_refusal refusal;
    entry *e = first_entry(&p->due);
    if (take_refusal(p, &refusal)) {
        tf_presence_write_refusal(w, &refusal);
        return;
    }
    TF_ASSERT(e != NULL);
    if (e->is_forgotten) {
        tf_presence_write_removal(w, &e->note.key);
    } else {
        tf_presence_write_note(w, &e->note);
    }
    write_totals(p, e, w);
    move_to(&p->writing, e);
}

static void end_batch(tf_presence_node *p)
{
    for (entry *e; (e = first_entry(&p->writing)) != NULL;) {
        if (!p->has_failed && e->note.session.state == TF_PRESENCE_ENDED) {
            free_entry(p, e);
        } else {
            move_to(p->has_failed ? &p->due : &p->idle, e);
        }
    }
    p->write_at = TF_NEVER;
    if (p->has_failed) {
        p->not_before = tf_edge_now() + RETRY;
    } else {
        p->has_replaced |= p->self.is_starting;
    }
    if (has_items(p)) {
        write_within(p, p->drain_until != 0 ? 0 : SHARED_DELAY);
    } else if (tf_hub_is_shared(p->view.hub) && !p->self.has_stopped) {
        write_within(p, p->has_failed || p->drain_until != 0 ? 0 : HEARTBEAT);
    }
}

/* The reserve of a full disk is left to the registry. */
static bool has_room(const tf_presence_node *p)
{
    tf_store_stats stats = {.state = TF_STORE_WRITABLE};
    if (!tf_hub_is_shared(p->view.hub)) {
        p->view.store->table->get_stats(p->view.store->ctx, &stats);
    }
    return stats.state == TF_STORE_WRITABLE;
}

static void write_batch(void *ctx)
{
    tf_presence_node *p = ctx;
    if (p->unanswered > 0) {
        return;
    }
    p->self.seen_ms = now_ms(p);
    p->self.is_starting = !p->has_replaced && tf_hub_key_tenure(p->view.hub) != TF_KEY_ELSEWHERE;
    p->self.has_stopped = p->drain_until != 0;
    p->has_failed = !is_in_use(p) || !has_room(p);
    while (!p->has_failed && (p->unanswered == 0 || (has_items(p) && p->unanswered < BATCH_REQUESTS_MAX))) {
        uint8_t bytes[TF_TABLE_REQUEST_MAX];
        tf_writer w;
        tf_wr_init(&w, bytes, sizeof(bytes));
        tf_presence_write_relay(&w, &p->self);
        while (has_items(p) && tf_wr_left(&w) >= TF_PRESENCE_ITEM_MAX + TF_PRESENCE_TOTALS_ITEM_MAX) {
            write_item(p, &w);
        }
        p->has_failed = tf_table_node_request(p->table, tf_slice_of(bytes, tf_wr_len(&w)), true, NULL) != TF_OK;
        p->unanswered += !p->has_failed;
    }
    if (p->unanswered == 0) {
        end_batch(p);
    }
}

/* -- handlers of the table ----------------------------------------------------------------------------------------- */

static void on_answer(void *ctx, void *cookie, tf_table_result result, uint32_t outcome)
{
    (void)cookie, (void)outcome;
    tf_presence_node *p = ctx;
    if (result != TF_TABLE_APPLIED) {
        p->has_failed = true;
    }
    if (--p->unanswered == 0) {
        end_batch(p);
    }
}

/* After a restore, the table can lack a session of this relay, or have one that has ended. */
static void on_change(void *ctx, const tf_row_change *change)
{
    tf_presence_node *p = ctx;
    tf_presence_peer peer;
    tf_node_id key;
    if (!tf_presence_key_of(change->after != NULL ? change->after : change->before, &key)) {
        return;
    }
    tf_presence_find_peer(tf_presence_node_rows(p), &key, &peer);
    entry *e = tf_presence_session_of(&peer, p->self.run) != NULL ? get_entry(p, &key) : find_entry(p, &key);
    if (e != NULL && e->list == &p->idle && !p->self.has_stopped && is_news(p, &e->note)) {
        make_due(p, e);
    }
    if (p->changed != NULL) {
        p->changed(p->listener, &key);
    }
    if (p->watch != NULL) {
        p->watch(p->watcher, &key);
    }
}

static void on_settled(void *ctx)
{
    tf_presence_node *p = ctx;
    tf_presence_relay stored;
    p->is_loaded = true;
    if (tf_hub_is_shared(p->view.hub) && p->unanswered == 0 && is_in_use(p) &&
        !tf_presence_find_relay(tf_presence_node_rows(p), p->self.run, &stored)) {
        write_within(p, p->has_replaced ? SHARED_DELAY : 0);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_presence_node_open(tf_presence_node **out, tf_node *node)
{
    const tf_node_view view = tf_node_inspect(node);
    tf_presence_node *p = tf_alloc(view.mem, sizeof(*p));
    if (p == NULL) {
        return TF_ERR_NOMEM;
    }
    *p = (tf_presence_node){.node = node,
                            .view = view,
                            .self = {.key = view.id, .run = tf_rand_u64(tf_edge_rand()), .is_live = true},
                            .write_at = TF_NEVER};
    tf_map_init(&p->entries, view.mem, p->self.run);
    tf_list_init(&p->idle);
    tf_list_init(&p->due);
    tf_list_init(&p->writing);
    tf_list_init(&p->refusals);
    tf_rate_init(&p->refusal_rate, &refusal_limit, tf_edge_now());
    tf_timer_init(&p->timer, node, write_batch, p);
    const tf_table_node_config config = {.name = "$presence",
                                         .rules = tf_presence_rules(),
                                         .changed = on_change,
                                         .answered = on_answer,
                                         .settled = on_settled,
                                         .ctx = p};
    tf_err err = tf_table_node_open(&p->table, node, &config);
    if (err != TF_OK) {
        tf_presence_node_close(p);
        return err;
    }
    *out = p;
    return TF_OK;
}

void tf_presence_node_close(tf_presence_node *p)
{
    if (p == NULL) {
        return;
    }
    tf_table_node_close(p->table);
    tf_timer_stop(&p->timer);
    for (entry *e; (e = first_entry(&p->idle)) != NULL || (e = first_entry(&p->due)) != NULL ||
                   (e = first_entry(&p->writing)) != NULL;) {
        free_entry(p, e);
    }
    for (tf_presence_refusal dropped; take_refusal(p, &dropped);) {
    }
    tf_map_clear(&p->entries);
    tf_free(p->view.mem, p, sizeof(*p));
}

void tf_presence_node_set_name(tf_presence_node *p, const char *name)
{
    (void)snprintf(p->self.name, sizeof(p->self.name), "%s", name);
}

void tf_presence_node_drain(tf_presence_node *p)
{
    p->drain_until = tf_edge_now() + DRAIN_PATIENCE;
    p->not_before = 0;
    for (entry *e; (e = first_entry(&p->idle)) != NULL || (e = first_entry(&p->writing)) != NULL;) {
        make_due(p, e); /* for its totals */
    }
    if (p->write_at != TF_NEVER) {
        write_within(p, 0);
    }
}

bool tf_presence_node_is_drained(const tf_presence_node *p)
{
    return (p->unanswered == 0 && p->write_at > tf_edge_now()) || tf_edge_now() >= p->drain_until;
}

void tf_presence_node_listen(tf_presence_node *p, void (*changed)(void *ctx, const tf_node_id *key), void *ctx)
{
    p->changed = changed;
    p->listener = ctx;
}

void tf_presence_node_watch(tf_presence_node *p, void (*changed)(void *ctx, const tf_node_id *key), void *ctx)
{
    p->watch = changed;
    p->watcher = ctx;
}

/* -- queries ------------------------------------------------------------------------------------------------------- */

bool tf_presence_node_is_loaded(const tf_presence_node *p)
{
    return p->is_loaded;
}

const tf_rows *tf_presence_node_rows(const tf_presence_node *p)
{
    return tf_table_node_rows(p->table);
}

/* Of a written note only the round trips are fresher than the table. */
void tf_presence_node_find_peer(const tf_presence_node *p, const tf_node_id *key, tf_presence_peer *out)
{
    const entry *e = find_entry(p, key);
    tf_presence_find_peer(tf_presence_node_rows(p), key, out);
    const tf_presence_session *stored = tf_presence_session_of(out, p->self.run);
    if (e != NULL && e->list == &p->idle && stored != NULL) {
        memcpy(out->sessions[stored - out->sessions].uplinks, e->note.session.uplinks, sizeof(stored->uplinks));
    } else if (e != NULL) {
        tf_presence_merge(out, &e->note, now_ms(p));
    }
}

/* False: the relay has stopped. All other runs of an unshared store have. */
static bool judge_relay(const tf_presence_node *p, tf_presence_relay *relay)
{
    const bool is_self = relay->run == p->self.run;
    relay->is_live = is_self || llabs(now_ms(p) - relay->seen_ms) < TF_PRESENCE_SILENT_MS;
    return is_self || (tf_hub_is_shared(p->view.hub) && !relay->has_stopped);
}

const tf_presence_relay *tf_presence_node_self(const tf_presence_node *p)
{
    return &p->self;
}

bool tf_presence_node_next_relay(const tf_presence_node *p, const tf_row **at, tf_presence_relay *out)
{
    while (tf_presence_next_relay(tf_presence_node_rows(p), at, out) && !judge_relay(p, out)) {
    }
    return *at != NULL;
}

bool tf_presence_node_holder(const tf_presence_node *p, const tf_node_id *key, tf_presence_holder *out)
{
    tf_presence_peer peer;
    tf_presence_relay relay;
    bool found = false;
    tf_presence_find_peer(tf_presence_node_rows(p), key, &peer);
    for (const tf_presence_session *s = peer.sessions; s < peer.sessions + peer.session_count; s++) {
        if (s->run != p->self.run && s->state > TF_PRESENCE_DOWN && (!found || s->is_exclusive) &&
            tf_presence_find_relay(tf_presence_node_rows(p), s->run, &relay) && judge_relay(p, &relay) &&
            relay.is_live) {
            *out = (tf_presence_holder){relay.key, s->instance, s->is_exclusive, s->state == TF_PRESENCE_DEGRADED};
            found = true;
        }
    }
    return found;
}
