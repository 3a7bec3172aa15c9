#include "node/rpc/turn_order.h"

#define CLASS_RATIO 19 /* bytes of other classes for each byte of a lower class */
#define ROUND_RATIO 3  /* bytes of fresh sources for each byte of the round */
#define FRESH_LEAST 512u
#define OVERDRAFT_LEVELS 2u  /* up to 2 kB */
#define OVERDRAFT_AHEAD 4096 /* bytes by which an overdraft may put a lower class ahead of its share */

size_t tf_turn_order_rank(const tf_source *source)
{
    static const size_t ranks[] = {[TF_PRIORITY_HIGH] = 0, [TF_PRIORITY_NORMAL] = 1, [TF_PRIORITY_LOW] = 2};
    return ranks[source->traffic.priority];
}

void tf_turn_order_init(tf_turn_order *order)
{
    *order = (tf_turn_order){0};
    for (tf_turn_class *c = order->classes; c < order->classes + TF_PRIORITY_COUNT; c++) {
        tf_list_init(&c->round);
        for (size_t level = 0; level < TF_FRESH_LEVELS; level++) {
            tf_list_init(&c->fresh[level]);
        }
    }
}

void tf_turn_order_add(tf_turn_order *order, tf_source *source, uint64_t waiting)
{
    tf_turn_class *c = &order->classes[tf_turn_order_rank(source)];
    tf_list_append(&c->round, &source->in_state);
    c->count++;
    order->count++;
    source->deficit = source->deficit < 0 ? source->deficit : 0;
    source->fresh_left = 0;
    if (waiting > TF_FRESH_MAX) {
        return;
    }
    size_t level = 0;
    while (waiting > (uint64_t)FRESH_LEAST << (2 * level)) {
        level++;
    }
    source->fresh_left = waiting + FRESH_LEAST; /* allows for envelopes and a low estimate */
    tf_list_insert(c->fresh[level].head.next, &source->in_fresh);
}

void tf_turn_order_remove(tf_turn_order *order, tf_source *source)
{
    tf_list_remove(&source->in_state);
    tf_list_remove(&source->in_fresh);
    order->classes[tf_turn_order_rank(source)].count--;
    order->count--;
}

static tf_source *first_fresh(const tf_turn_class *c, size_t levels)
{
    for (size_t level = 0; level < levels; level++) {
        if (!tf_list_is_empty(&c->fresh[level])) {
            return TF_CONTAINER(c->fresh[level].head.next, tf_source, in_fresh);
        }
    }
    return NULL;
}

/* A source gets its quantum when it moves to the end of the round. */
static tf_source *first_in_round(tf_turn_class *c, size_t quantum)
{
    tf_source *source = TF_CONTAINER(c->round.head.next, tf_source, in_state);
    while (source->deficit < 0) {
        source->deficit += (int64_t)quantum;
        tf_list_remove(&source->in_state);
        tf_list_append(&c->round, &source->in_state);
        source = TF_CONTAINER(c->round.head.next, tf_source, in_state);
    }
    return source;
}

static tf_turn next_overdraft(const tf_turn_order *order, size_t top, size_t quantum)
{
    for (size_t rank = top; rank < TF_PRIORITY_COUNT; rank++) {
        const tf_turn_class *c = &order->classes[rank];
        tf_source *source = first_fresh(c, OVERDRAFT_LEVELS);
        bool is_ahead = rank > top && c->owed < -(int64_t)CLASS_RATIO * OVERDRAFT_AHEAD;
        if (source != NULL && !is_ahead && order->overdrawn < (TF_PRIORITY_COUNT - rank) * quantum) {
            return (tf_turn){source, rank, .is_fresh = true, .is_overdraft = true, .is_outranked = rank > top};
        }
    }
    return (tf_turn){0};
}

tf_turn tf_turn_order_next(tf_turn_order *order, size_t quantum, bool has_room)
{
    order->overdrawn = has_room ? 0 : order->overdrawn;
    if (order->count == 0) {
        return (tf_turn){0};
    }
    size_t top = 0;
    while (order->classes[top].count == 0) {
        top++;
    }
    if (!has_room) {
        return next_overdraft(order, top, quantum);
    }
    size_t rank = TF_PRIORITY_COUNT - 1;
    while (rank > top && (order->classes[rank].count == 0 || order->classes[rank].owed <= 0)) {
        rank--;
    }
    tf_turn_class *c = &order->classes[rank];
    tf_source *fresh = first_fresh(c, TF_FRESH_LEVELS);
    if (fresh == NULL || c->count == 1) {
        c->round_owed = 0;
    }
    bool is_fresh = fresh != NULL && c->round_owed <= 0;
    return (tf_turn){is_fresh ? fresh : first_in_round(c, quantum), rank, is_fresh, .is_outranked = rank > top};
}

tf_turn tf_turn_order_next_fresh(const tf_turn_order *order)
{
    for (size_t rank = 0; rank < TF_PRIORITY_COUNT; rank++) {
        tf_source *source = first_fresh(&order->classes[rank], TF_FRESH_LEVELS);
        if (source != NULL) {
            return (tf_turn){source, rank, .is_fresh = true};
        }
    }
    return (tf_turn){0};
}

void tf_turn_order_refund(tf_turn_order *order, size_t unacked)
{
    if (order->overdrawn > unacked) {
        order->overdrawn = unacked;
    }
}

static void charge_classes(tf_turn_order *order, const tf_turn *turn, int64_t bytes)
{
    for (size_t rank = 0; rank < TF_PRIORITY_COUNT; rank++) {
        tf_turn_class *c = &order->classes[rank];
        if (rank == turn->rank) {
            c->owed = turn->is_outranked ? c->owed - CLASS_RATIO * bytes : 0;
        } else if (c->count > 0 || c->owed + bytes < 0) {
            c->owed += bytes;
        } else {
            c->owed = 0;
        }
    }
}

void tf_turn_order_charge(tf_turn_order *order, const tf_turn *turn, size_t bytes)
{
    tf_source *source = turn->source;
    charge_classes(order, turn, (int64_t)bytes);
    order->classes[turn->rank].round_owed += turn->is_fresh ? (int64_t)bytes : -ROUND_RATIO * (int64_t)bytes;
    order->overdrawn += turn->is_overdraft ? bytes : 0;
    if (source == NULL) {
        return;
    }
    source->deficit -= turn->is_fresh ? 0 : (int64_t)bytes;
    source->fresh_left -= bytes < source->fresh_left ? bytes : source->fresh_left;
    if (source->fresh_left == 0) {
        tf_list_remove(&source->in_fresh);
    }
}
