#include "paths/link_receipt.h"

#include "paths/link_private.h"
#include "proto/map.h"

/* One map holds all state. The low bits of a key tell its kind:
 *   a sequence       by seq: the receipt's id, above the bits of the routes that have delivered the segment
 *   KEY_RECEIPT      by id: the receipt
 *   KEY_FRAME + leg  by the stream's count of frames: the key of the segment in that frame */
#define KEY_BITS 3u
#define KEY_RECEIPT TF_SEQUENCES
#define KEY_FRAME (KEY_RECEIPT + 1u)
#define ROUTE_BITS ((unsigned)TF_RECEIPT_ROUTES)

static_assert(KEY_FRAME + TF_LEGS_MAX <= 1u << KEY_BITS, "each kind of key has a number");

typedef struct copies {
    uint32_t delivered; /* segments */
    uint32_t flying;
    bool had_joined;      /* when the receipt was opened, or in time to carry a segment */
    tf_copy_fate failure; /* the latest; TF_COPY_UNUSED: none */
} copies;

typedef struct receipt {
    uint32_t segments;
    bool is_incomplete;           /* memory ran out, so some confirmations are missed */
    uint64_t first[TF_SEQUENCES]; /* its segments lie in this range, among others */
    uint64_t end[TF_SEQUENCES];
    copies routes[TF_RECEIPT_ROUTES];
} receipt;

struct tf_link_receipts {
    tf_map map;
    uint64_t last_id;
    uint64_t selected;
    uint64_t settled[TF_LEGS_MAX]; /* frames of each stream that are confirmed or have failed */
};

static const char *const names[][2] = {
    [TF_COPY_UNUSED] = {"left_out", "unused"},   [TF_COPY_JOINING] = {"left_out", "joining"},
    [TF_COPY_STANDBY] = {"left_out", "standby"}, [TF_COPY_NOT_NEEDED] = {"left_out", "not_needed"},
    [TF_COPY_DELIVERED] = {"delivered", ""},     [TF_COPY_UNCONFIRMED] = {"unconfirmed", ""},
    [TF_COPY_LOST] = {"failed", "packet_lost"},  [TF_COPY_CLOSED] = {"failed", "connection_closed"},
    [TF_COPY_DOWN] = {"failed", "route_down"}};

const char *tf_copy_state(tf_copy_fate fate)
{
    return names[fate][0];
}

const char *tf_copy_reason(tf_copy_fate fate)
{
    return names[fate][1];
}

static uint64_t key_of(unsigned kind, uint64_t number)
{
    return number << KEY_BITS | kind;
}

static receipt *find(const tf_link_receipts *all, uint64_t id)
{
    uint64_t value = 0;
    return all != NULL && tf_map_get(&all->map, key_of(KEY_RECEIPT, id), &value) ? (receipt *)(uintptr_t)value : NULL;
}

/* NULL: the segment has no receipt. */
static receipt *owner_of(const tf_link_receipts *all, uint64_t segment, uint64_t *value)
{
    return tf_map_get(&all->map, segment, value) ? find(all, *value >> ROUTE_BITS) : NULL;
}

/* --- what the slots report --- */

void tf_link_receipts_queued(tf_link_bond *bond, const tf_link_ring *ring, uint64_t first)
{
    tf_link_receipts *all = bond->receipts;
    receipt *r = find(all, all->selected);
    if (r == NULL) {
        return;
    }
    if (r->first[ring->sequence] == r->end[ring->sequence]) {
        r->first[ring->sequence] = first;
    }
    r->end[ring->sequence] = tf_link_ring_end(ring);
    for (uint64_t seq = first; seq != r->end[ring->sequence]; seq++) {
        r->segments++;
        r->is_incomplete |= tf_map_put(&all->map, key_of(ring->sequence, seq), all->selected << ROUTE_BITS) != TF_OK;
    }
}

void tf_link_receipts_sent(tf_link *link, tf_route route, tf_sequence sequence, uint64_t seq)
{
    tf_link_receipts *all = link->bond->receipts;
    uint64_t value = 0;
    receipt *r = owner_of(all, key_of(sequence, seq), &value);
    if (r == NULL) {
        return;
    }
    r->routes[tf_plan_route_id(&link->plan, route)].flying++;
    r->routes[tf_plan_route_id(&link->plan, route)].had_joined = true;
    if (route == TF_ROUTE_STREAM) {
        uint64_t frame = key_of(KEY_FRAME + link->leg.id, link->stream.written);
        r->is_incomplete |= tf_map_put(&all->map, frame, key_of(sequence, seq)) != TF_OK;
    }
}

static void land(tf_link *link, tf_route route, uint64_t segment, tf_copy_fate fate)
{
    tf_link_receipts *all = link->bond->receipts;
    uint64_t value = 0;
    receipt *r = owner_of(all, segment, &value);
    if (r == NULL) {
        return;
    }
    copies *own = &r->routes[tf_plan_route_id(&link->plan, route)];
    own->flying--;
    if (fate != TF_COPY_DELIVERED) {
        own->failure = fate;
    } else if ((value & tf_plan_route_bit(&link->plan, route)) == 0) {
        bool is_noted = tf_map_put(&all->map, segment, value | tf_plan_route_bit(&link->plan, route)) == TF_OK;
        own->delivered += is_noted ? 1 : 0;
        r->is_incomplete |= !is_noted;
    }
}

void tf_link_receipts_landed(tf_link *link, tf_sequence sequence, uint64_t seq, bool lost)
{
    land(link, TF_ROUTE_DATAGRAM, key_of(sequence, seq), lost ? TF_COPY_LOST : TF_COPY_DELIVERED);
}

static void settle_frames(tf_link *link, uint64_t count, tf_copy_fate fate)
{
    tf_link_receipts *all = link->bond->receipts;
    uint64_t *settled = &all->settled[link->leg.id];
    while (*settled < count) {
        uint64_t frame = key_of(KEY_FRAME + link->leg.id, ++*settled);
        uint64_t segment = 0;
        if (tf_map_get(&all->map, frame, &segment)) {
            (void)tf_map_remove(&all->map, frame);
            land(link, TF_ROUTE_STREAM, segment, fate);
        }
    }
}

void tf_link_receipts_counted(tf_link *link, const tf_route_count *count)
{
    if (link->stream.up && count->generation == link->stream.generation) {
        settle_frames(link, tf_time_min(count->first + count->repeats, link->stream.written), TF_COPY_DELIVERED);
    }
}

void tf_link_receipts_stream_down(tf_link *link)
{
    settle_frames(link, link->stream.written, TF_COPY_CLOSED);
    link->bond->receipts->settled[link->leg.id] = 0;
}

void tf_link_receipts_free(tf_link_bond *bond)
{
    tf_link_receipts *all = bond->receipts;
    uint64_t key = 0;
    uint64_t value = 0;
    if (all == NULL) {
        return;
    }
    for (size_t position = 0; tf_map_next(&all->map, &position, &key, &value);) {
        if (key == key_of(KEY_RECEIPT, key >> KEY_BITS)) {
            tf_free(bond->config.mem, (receipt *)(uintptr_t)value, sizeof(receipt));
        }
    }
    tf_map_clear(&all->map);
    tf_free(bond->config.mem, all, sizeof(*all));
    bond->receipts = NULL;
}

/* --- what the owner asks --- */

static tf_link_receipts *receipts_new(const tf_link_bond *bond)
{
    tf_link_receipts *all = tf_alloc(bond->config.mem, sizeof(*all));
    if (all == NULL) {
        return NULL;
    }
    tf_map_init(&all->map, bond->config.mem, 0); /* the peer chooses no key */
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        all->settled[leg->leg.id] = leg->stream.up ? leg->stream.written : 0;
    }
    return all;
}

uint64_t tf_link_receipt_open(tf_link *link)
{
    tf_link_bond *bond = link->bond;
    if (bond->receipts == NULL) {
        bond->receipts = receipts_new(bond);
    }
    tf_link_receipts *all = bond->receipts;
    receipt *r = all != NULL ? tf_alloc(bond->config.mem, sizeof(*r)) : NULL;
    if (r == NULL) {
        return 0;
    }
    if (tf_map_put(&all->map, key_of(KEY_RECEIPT, all->last_id + 1), (uintptr_t)r) != TF_OK) {
        tf_free(bond->config.mem, r, sizeof(*r));
        return 0;
    }
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            r->routes[tf_plan_route_id(&leg->plan, route)].had_joined = tf_link_route_is_live(&leg->routes[route]);
        }
    }
    return ++all->last_id;
}

void tf_link_receipt_select(tf_link *link, uint64_t id)
{
    if (link->bond->receipts != NULL) {
        link->bond->receipts->selected = id;
    }
}

static tf_copy_fate fate_of(const tf_link *leg, tf_route route, const receipt *r)
{
    const copies *own = &r->routes[tf_plan_route_id(&leg->plan, route)];
    tf_verdict verdict = leg->routes[route].verdict;
    if (own->delivered == r->segments && r->segments > 0) {
        return TF_COPY_DELIVERED;
    }
    if (own->flying > 0 || r->is_incomplete) {
        return verdict == TF_VERDICT_DOWN ? TF_COPY_DOWN : TF_COPY_UNCONFIRMED;
    }
    if (own->failure != TF_COPY_UNUSED) {
        return own->failure;
    }
    if (!tf_plan_may_send_data(&leg->plan, route) || verdict == TF_VERDICT_ABSENT) {
        return TF_COPY_UNUSED;
    }
    if (verdict == TF_VERDICT_DOWN || verdict == TF_VERDICT_JOINING) {
        return verdict == TF_VERDICT_DOWN ? TF_COPY_DOWN : TF_COPY_JOINING;
    }
    if (tf_plan_holds(&leg->plan, route)) {
        return TF_COPY_STANDBY;
    }
    return own->had_joined ? TF_COPY_NOT_NEEDED : TF_COPY_JOINING;
}

tf_time tf_link_receipt_ask(tf_link *link, tf_time now, uint64_t id)
{
    tf_link_enter(link, now);
    const receipt *r = find(link->bond->receipts, id);
    tf_time wait = TF_PROBE_MIN;
    for (tf_link *leg = link->bond->legs; r != NULL && leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            tf_link_route *slot = &leg->routes[route];
            if (fate_of(leg, route, r) != TF_COPY_UNCONFIRMED) {
                continue;
            }
            /* The answer to a probe brings the acks that the peer has deferred. One that is under way may be older
             * than the copy. */
            wait = tf_time_max(wait, tf_link_rtt_probe(&slot->rtt) + (slot->probing ? TF_REPLY_ACK_DELAY : 0));
            if (slot->probing) {
                tf_link_route_traffic(slot); /* another one follows */
            } else {
                tf_link_route_probe(slot, now);
            }
        }
    }
    return now + wait;
}

/* Until the link ack comes, a route may still send its copy. */
static bool is_unacked(const tf_link_ring *ring, const receipt *r)
{
    uint64_t end = r->end[ring->sequence];
    return r->first[ring->sequence] != end && (int64_t)(end - ring->floor) > 0;
}

bool tf_link_receipt_is_pending(const tf_link *link, uint64_t id)
{
    const tf_link_bond *bond = link->bond;
    const receipt *r = find(bond->receipts, id);
    if (r == NULL) {
        return false;
    }
    bool is_pending = is_unacked(&bond->ring, r) || (bond->bulk != NULL && is_unacked(bond->bulk, r));
    for (const tf_link *leg = bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            is_pending = is_pending || fate_of(leg, route, r) == TF_COPY_UNCONFIRMED;
        }
    }
    return is_pending;
}

tf_receipt tf_link_receipt_take(tf_link *link, uint64_t id)
{
    tf_link_receipts *all = link->bond->receipts;
    tf_receipt out = {0};
    receipt *r = find(all, id);
    if (r == NULL) {
        return out;
    }
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            out.fates[tf_plan_route_id(&leg->plan, route)] = (uint8_t)fate_of(leg, route, r);
        }
        out.count = (uint8_t)tf_time_max(out.count, tf_plan_route_id(&leg->plan, TF_ROUTE_COUNT));
    }
    for (unsigned sequence = 0; sequence < TF_SEQUENCES; sequence++) {
        for (uint64_t seq = r->first[sequence]; seq != r->end[sequence]; seq++) {
            uint64_t value = 0;
            if (owner_of(all, key_of(sequence, seq), &value) == r) {
                (void)tf_map_remove(&all->map, key_of(sequence, seq));
            }
        }
    }
    (void)tf_map_remove(&all->map, key_of(KEY_RECEIPT, id));
    tf_free(link->bond->config.mem, r, sizeof(*r));
    return out;
}
