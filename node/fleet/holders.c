#include "node/fleet/holders.h"

#include "node/runtime/loop.h"
#include "node/runtime/other_relays.h"
#include "node/sys/edge_mem.h"

#define DISPUTES_MAX 4096u           /* one for each possible handshake; a further newcomer is checked afterwards */
#define RELAY_WAIT (2 * TF_SECOND)   /* for two commits; a relay that needs longer counts as dead */
#define VERDICT_KEPT (2 * TF_SECOND) /* for a newcomer that has given up its dial and comes again */
#define SWEEP (10 * TF_SECOND)       /* rarely needed, and it looks up every session */

struct tf_holders {
    tf_node *node;
    tf_node_view view;
    tf_registry_node *registry;
    tf_presence_node *presence;
    tf_registry_listener listener;
    tf_list disputes;
    size_t count;
    tf_timer sweep;
};

typedef enum phase {
    PHASE_DEFENDING, /* another relay has claimed the key, and our session is probed */
    PHASE_CHECKING,  /* our session is probed before we claim the key for it, so that a dead one raises no alarm */
    PHASE_CLAIMING,
    PHASE_DECIDED
} phase;

typedef struct dispute {
    tf_list_node in_list;
    tf_holders *holders;
    tf_registry_note claim;
    uint64_t instance; /* of the process at this relay */
    tf_place_probe probe;
    tf_timer timer;
    phase phase;
    tf_place_state verdict;
} dispute;

static dispute *next_dispute(const tf_holders *h, const dispute *after)
{
    tf_list_node *at = after != NULL ? after->in_list.next : h->disputes.head.next;
    return at == &h->disputes.head ? NULL : TF_CONTAINER(at, dispute, in_list);
}

static dispute *find_claim(const tf_holders *h, const tf_node_id *key, uint64_t instance)
{
    dispute *d = next_dispute(h, NULL);
    while (d != NULL &&
           (d->phase == PHASE_DEFENDING || d->instance != instance || !tf_node_id_eq(&d->claim.key, key))) {
        d = next_dispute(h, d);
    }
    return d;
}

static void on_timer(void *ctx);

static dispute *new_dispute(tf_holders *h, const tf_registry_note *claim, uint64_t instance)
{
    dispute *d = h->count < DISPUTES_MAX ? tf_alloc(h->view.mem, sizeof(*d)) : NULL;
    if (d != NULL) {
        *d = (dispute){.holders = h, .claim = *claim, .instance = instance, .verdict = TF_PLACE_UNDECIDED};
        tf_timer_init(&d->timer, h->node, on_timer, d);
        tf_list_append(&h->disputes, &d->in_list);
        h->count++;
    }
    return d;
}

static void free_dispute(dispute *d)
{
    d->holders->count--;
    tf_timer_stop(&d->timer);
    tf_list_remove(&d->in_list);
    tf_free(d->holders->view.mem, d, sizeof(*d));
}

static void enter(dispute *d, phase next, tf_time wait)
{
    d->phase = next;
    tf_timer_set(&d->timer, tf_edge_now() + wait);
}

static void post(const tf_holders *h, tf_registry_note note, tf_registry_note_type type)
{
    note.type = type;
    tf_registry_node_post(h->registry, &note);
}

static tf_connection *session_of(const tf_holders *h, const tf_node_id *key, uint64_t instance)
{
    tf_connection *c = tf_place_holder(h->node, key);
    return c != NULL && tf_connection_inspect(c).agreed->peer_instance == instance ? c : NULL;
}

static int64_t store_time_of(const tf_holders *h, tf_time at)
{
    return tf_registry_node_now_ms(h->registry) - (int64_t)((tf_edge_now() - at) / TF_MS);
}

static int64_t held_since_ms(const tf_holders *h, const tf_connection *c)
{
    return store_time_of(h, tf_place_held_since(c));
}

/* -- claiming ------------------------------------------------------------------------------------------------------ */

/* NULL: no other process holds the key, or nobody can be asked. */
static dispute *new_claim(tf_holders *h, const tf_node_id *key, uint64_t instance)
{
    tf_presence_holder other;
    if (!tf_presence_node_holder(h->presence, key, &other) || !other.is_exclusive || other.instance == instance ||
        tf_registry_node_problem(h->registry) != NULL) {
        return NULL;
    }
    const tf_registry_note claim = {.type = TF_NOTE_CLAIM,
                                    .key = *key,
                                    .relay = other.relay,
                                    .number = tf_rand_u64(tf_edge_rand()),
                                    .instance = other.instance};
    return new_dispute(h, &claim, instance);
}

static void send_claim(dispute *d)
{
    tf_registry_node_post(d->holders->registry, &d->claim);
    enter(d, PHASE_CLAIMING, RELAY_WAIT);
}

static tf_place_state claim_for_newcomer(void *ctx, const tf_node_id *key, uint64_t instance, tf_time accepted_at)
{
    dispute *d = find_claim(ctx, key, instance);
    if (d != NULL) {
        return d->verdict;
    }
    d = new_claim(ctx, key, instance);
    if (d == NULL) {
        return TF_PLACE_FREE;
    }
    d->claim.type = TF_NOTE_NEWCOMER;
    d->claim.time_ms = store_time_of(ctx, accepted_at);
    send_claim(d);
    return TF_PLACE_UNDECIDED;
}

static void review_session(void *ctx, const tf_node_id *key)
{
    tf_holders *h = ctx;
    tf_connection *c = tf_place_holder(h->node, key);
    if (c == NULL) {
        return;
    }
    const uint64_t instance = tf_connection_inspect(c).agreed->peer_instance;
    dispute *d = find_claim(h, key, instance) == NULL ? new_claim(h, key, instance) : NULL;
    if (d != NULL) {
        d->claim.time_ms = held_since_ms(h, c);
        d->probe = tf_place_ask(c);
        enter(d, PHASE_CHECKING, TF_PLACE_PROBE);
    }
}

static void decide(dispute *d, tf_place_state verdict)
{
    d->verdict = verdict;
    enter(d, PHASE_DECIDED, VERDICT_KEPT);
    tf_node_review_place(d->holders->node, &d->claim.key);
}

static void take_answer(dispute *d, unsigned type)
{
    tf_connection *c = session_of(d->holders, &d->claim.key, d->instance);
    if (type == TF_NOTE_PROBING) {
        enter(d, PHASE_CLAIMING, TF_PLACE_PROBE_MAX + RELAY_WAIT);
        return;
    }
    decide(d, type == TF_NOTE_KEPT ? TF_PLACE_HELD : TF_PLACE_FREE);
    if (c != NULL && type == TF_NOTE_KEPT) {
        tf_place_evict(c);
    } else if (c != NULL && type == TF_NOTE_YIELDED) {
        tf_place_contest(c);
    }
}

/* -- defending ----------------------------------------------------------------------------------------------------- */

/* Claims name a relay by its key, so they also reach a second relay with that key. */
static bool is_for_twin(const tf_holders *h, const tf_registry_note *claim)
{
    tf_presence_holder other;
    return tf_presence_node_holder(h->presence, &claim->key, &other) && other.instance == claim->instance &&
           tf_node_id_eq(&other.relay, &h->view.id);
}

static void defend(tf_holders *h, const tf_registry_note *claim)
{
    tf_connection *c = session_of(h, &claim->key, claim->instance);
    if (c == NULL && is_for_twin(h, claim)) {
        return;
    }
    dispute *d = c != NULL ? new_dispute(h, claim, claim->instance) : NULL;
    post(h, *claim, d != NULL ? TF_NOTE_PROBING : TF_NOTE_GONE);
    if (d != NULL) {
        d->probe = tf_place_ask(c);
        enter(d, PHASE_DEFENDING, TF_PLACE_PROBE);
    }
}

/* One of the two loses here, so both cannot stay even if the relays disagree about the time. */
static tf_registry_note_type judge_live_holder(const dispute *d)
{
    tf_connection *c = tf_connection_by_session(d->holders->node, d->probe.session);
    const bool is_earlier = d->claim.time_ms < held_since_ms(d->holders, c);
    if (is_earlier && d->claim.type == TF_NOTE_NEWCOMER) { /* no conflict yet: see tf_place_has_overlapped */
        return TF_NOTE_KEPT;
    }
    if (is_earlier) {
        tf_place_evict(c);
        return TF_NOTE_YIELDED;
    }
    tf_place_contest(c);
    return TF_NOTE_KEPT;
}

/* -- events -------------------------------------------------------------------------------------------------------- */

static void end_probe(dispute *d)
{
    const tf_place_state state = tf_place_decide(d->holders->node, &d->probe);
    if (state == TF_PLACE_UNDECIDED) {
        enter(d, d->phase, TF_PLACE_PROBE);
    } else if (d->phase == PHASE_DEFENDING) {
        post(d->holders, d->claim, state == TF_PLACE_HELD ? judge_live_holder(d) : TF_NOTE_GONE);
        free_dispute(d);
    } else if (state == TF_PLACE_HELD) {
        send_claim(d);
    } else {
        free_dispute(d);
    }
}

static void on_timer(void *ctx)
{
    dispute *d = ctx;
    switch (d->phase) {
    case PHASE_DEFENDING:
    case PHASE_CHECKING:
        end_probe(d);
        return;
    case PHASE_CLAIMING:
        decide(d, TF_PLACE_FREE);
        return;
    case PHASE_DECIDED:
        free_dispute(d);
        return;
    }
    TF_UNREACHABLE();
}

/* A note may have been lost, or a row may have changed while its relay did not count as live. */
static void on_sweep(void *ctx)
{
    tf_holders *h = ctx;
    for (const tf_connection *c = NULL; (c = tf_connection_next(h->node, c)) != NULL;) {
        const tf_node_id key = tf_connection_inspect(c).peer_id;
        review_session(h, &key);
    }
    tf_timer_set(&h->sweep, tf_edge_now() + SWEEP);
}

static void on_note(void *ctx, const tf_registry_note *note)
{
    tf_holders *h = ctx;
    if (note->type == TF_NOTE_CLAIM || note->type == TF_NOTE_NEWCOMER) {
        if (tf_node_id_eq(&note->relay, &h->view.id)) {
            defend(h, note);
        }
        return;
    }
    for (dispute *d = NULL; (d = next_dispute(h, d)) != NULL;) {
        if (d->phase == PHASE_CLAIMING && d->claim.number == note->number) {
            take_answer(d, note->type);
        }
    }
}

static bool is_relay(void *ctx, const tf_node_id *key)
{
    const tf_holders *h = ctx;
    tf_presence_relay relay;
    for (const tf_row *at = NULL; tf_presence_node_next_relay(h->presence, &at, &relay);) {
        if (tf_node_id_eq(&relay.key, key)) {
            return true;
        }
    }
    return false;
}

tf_holders *tf_holders_new(tf_node *node, tf_registry_node *registry, tf_presence_node *presence)
{
    const tf_node_view view = tf_node_inspect(node);
    tf_holders *h = tf_alloc(view.mem, sizeof(*h));
    if (h == NULL) {
        return NULL;
    }
    *h = (tf_holders){.node = node,
                      .view = view,
                      .registry = registry,
                      .presence = presence,
                      .listener = {.noted = on_note, .ctx = h}};
    tf_list_init(&h->disputes);
    tf_timer_init(&h->sweep, node, on_sweep, h);
    tf_timer_set(&h->sweep, tf_edge_now() + SWEEP);
    tf_registry_node_listen(registry, &h->listener);
    tf_presence_node_listen(presence, review_session, h);
    tf_node_set_other_relays(node, &(tf_other_relays){is_relay, claim_for_newcomer, h});
    return h;
}

void tf_holders_free(tf_holders *holders)
{
    if (holders == NULL) {
        return;
    }
    tf_node_set_other_relays(holders->node, NULL);
    tf_presence_node_listen(holders->presence, NULL, NULL);
    tf_list_remove(&holders->listener.in_list);
    tf_timer_stop(&holders->sweep);
    for (dispute *d; (d = next_dispute(holders, NULL)) != NULL;) {
        free_dispute(d);
    }
    tf_free(holders->view.mem, holders, sizeof(*holders));
}
