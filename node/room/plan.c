#include "node/room/plan.h"

/* With less than 18 default segments free, a disk store writes each message three times. */
#define HEADROOM_SHARE 6u
#define HEADROOM_MAX ((uint64_t)160 << 20)
#define LEFT_TO_OTHERS 10u            /* delete_sent leaves a tenth of what the store could take to other programs */
#define SEGMENTS_KEPT 6u              /* so much may still be in the commit log, where a trim frees nothing, */
#define KEPT_MAX ((uint64_t)32 << 20) /* but no more than the log holds ahead of the index */
#define SPARED_IN_MEMORY 4u           /* of the headroom; deleting so little would hardly help another channel */
#define SEGMENTS_ALLOCATED 4u         /* three that the log writes out in advance, and the spare */
#define SMALL_MAX ((uint64_t)4 << 20) /* a quarter of a default segment, which the log has even on a full disk */
#define REFUSED_SHARE 4u              /* a few rounds free enough for any message, and the rest can refill a depot */
#define LIMIT_SLACK 16u               /* retention leaves a channel a little below its limit */
#define CROWDED_LEAST 3u              /* of the headroom; half of that still holds three default segments */
#define OVERRUN_SHARE 2u              /* of max_size; so far beyond it, senders wait for the trims */
#define SMALLEST_TRIM 64u             /* of the headroom; less is not worth a flush */

typedef struct channels {
    tf_room_share *list;
    size_t count;
    uint64_t spared; /* of each channel that delete_sent does not apply to */
} channels;

typedef uint64_t sum_at_level(const channels *all, uint64_t level);

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t most(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t above(uint64_t value, uint64_t level)
{
    return value > level ? value - level : 0;
}

uint64_t tf_room_headroom(uint64_t size)
{
    return least(size / HEADROOM_SHARE, HEADROOM_MAX);
}

/* What the store could take. Sizes are estimates, so their sum can exceed the disk. */
static uint64_t usable_by(const tf_room_facts *facts, const channels *all)
{
    uint64_t usable = facts->free;
    for (size_t i = 0; i < all->count; i++) {
        usable += all->list[i].size + all->list[i].arriving + all->list[i].keys;
    }
    return least(usable, facts->size);
}

/* Where other files fill most of a disk, the whole headroom would leave little to the channels. */
static uint64_t room_to_keep(const tf_room_facts *facts, const channels *all)
{
    const uint64_t usable = usable_by(facts, all);
    const uint64_t headroom = tf_room_headroom(facts->size);
    if (facts->segment_size == 0 || usable >= facts->size / 2) {
        return headroom;
    }
    return most(tf_room_headroom(usable), headroom / CROWDED_LEAST);
}

/* The headroom comes on top of the tenth, because the store goes on growing until a trim has freed its space. */
static uint64_t free_to_keep(const tf_room_facts *facts, uint64_t usable)
{
    const bool shares_a_disk = facts->deletes_sent && facts->segment_size != 0;
    return tf_room_headroom(facts->size) + (shares_a_disk ? usable / LEFT_TO_OTHERS : 0);
}

bool tf_room_is_ample(const tf_room_facts *facts)
{
    return !facts->was_refused && facts->free >= free_to_keep(facts, facts->size);
}

/* The lowest level up to `high` at which a sum that rises with the level reaches `wanted`. */
static uint64_t find_level(const channels *all, sum_at_level *sum, uint64_t wanted, uint64_t high)
{
    uint64_t low = 0;
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        if (sum(all, middle) < wanted) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* -- what is deleted ----------------------------------------------------------------------------------------------- */

static uint64_t offer_of(const channels *all, const tf_room_share *share)
{
    return share->is_sent ? share->unclaimed : above(share->unclaimed, all->spared);
}

static uint64_t offered_up_to(const channels *all, uint64_t level)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < all->count; i++) {
        sum += least(offer_of(all, &all->list[i]), level);
    }
    return sum;
}

/* Cuts the largest offers down to one level, so that a quiet channel keeps its messages. */
static void take(const channels *all, uint64_t offered, uint64_t amount)
{
    const uint64_t level = find_level(all, offered_up_to, offered - amount, offered);
    for (size_t i = 0; i < all->count; i++) {
        all->list[i].taken = above(offer_of(all, &all->list[i]), level);
    }
}

static uint64_t spared_up_to(const channels *all, uint64_t level)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < all->count; i++) {
        sum += all->list[i].is_sent ? 0 : least(all->list[i].unclaimed, level);
    }
    return sum;
}

static uint64_t bytes_in_log(const tf_room_facts *facts)
{
    return least(least(SEGMENTS_KEPT * facts->segment_size, KEPT_MAX), facts->size / 8 * 3);
}

/* Messages outside delete_sent may have no copy elsewhere, so their newest stay even on a full disk. */
static uint64_t find_spared(const tf_room_facts *facts, const channels *all)
{
    const uint64_t in_memory = facts->was_refused ? 0 : tf_room_headroom(facts->size) / SPARED_IN_MEMORY;
    const uint64_t total = facts->segment_size != 0 ? bytes_in_log(facts) : in_memory;
    return find_level(all, spared_up_to, total, total);
}

/* The newest messages stay, unless delete_sent can prevent a refusal with them. */
static uint64_t bytes_kept(const tf_room_facts *facts)
{
    const bool is_tight = facts->was_refused || facts->free < tf_room_headroom(facts->size) / 2;
    return facts->deletes_sent && is_tight ? 0 : bytes_in_log(facts);
}

/* A round frees half the headroom more than is lacking, so that rounds are rare. */
static uint64_t bytes_wanted(const tf_room_facts *facts, const channels *all, uint64_t offered)
{
    const uint64_t headroom = tf_room_headroom(facts->size);
    const uint64_t for_refusal = facts->was_refused ? least(offered / REFUSED_SHARE + 1, headroom) : 0;
    if (facts->free < headroom) {
        return most(facts->overrun + headroom - facts->free + headroom / 2, for_refusal);
    }
    /* A slow card may still be freeing what earlier rounds have deleted. */
    const uint64_t lacking = facts->is_rising ? 0 : above(free_to_keep(facts, usable_by(facts, all)), facts->free);
    return most(lacking > 0 ? least(lacking, headroom) + headroom / 2 : 0, for_refusal);
}

/* -- what is large ------------------------------------------------------------------------------------------------- */

static uint64_t held_by_those_up_to(const channels *all, uint64_t level)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < all->count; i++) {
        const uint64_t held = tf_room_held(&all->list[i]);
        sum += held <= level ? held : 0;
    }
    return sum;
}

/* A channel is large if it holds more than the room. So are many smaller ones that exceed it together. The limit is
 * half their size, because otherwise they would take turns as the smallest, and fill the store.
 *
 * The log's segments take their space in any case. So no channel is to blame while all are small beside them, and a
 * small one can go on when another program has left no room at all. */
static uint64_t find_large(const channels *all, uint64_t room, uint64_t segment_size)
{
    const uint64_t in_one_segment = least(segment_size, KEPT_MAX) / 4 * 3; /* the rest is for quiet channels */
    const uint64_t blameless = most(least(SEGMENTS_ALLOCATED * segment_size, SMALL_MAX), in_one_segment);
    if (held_by_those_up_to(all, UINT64_MAX) <= blameless) {
        return most(room, blameless);
    }
    const uint64_t fits = most(room, least(segment_size, SMALL_MAX));
    return find_level(all, held_by_those_up_to, fits + 1, 2 * fits) / 2;
}

/* A refusal would keep a ring buffer from its limit, where it makes its own room, and so would last for ever. */
static void find_bounded(const channels *all, const tf_room_plan *plan, uint64_t headroom)
{
    uint64_t growth = 0;
    for (size_t i = 0; i < all->count; i++) {
        const tf_room_share *share = &all->list[i];
        growth += tf_room_held(share) > plan->large_above && share->growth <= plan->room ? share->growth : 0;
    }
    const uint64_t allowed = growth <= plan->room ? plan->room : 0;
    for (size_t i = 0; i < all->count; i++) {
        tf_room_share *share = &all->list[i];
        const bool is_at_limit = share->growth <= least(share->size, headroom) / LIMIT_SLACK;
        share->is_bounded = is_at_limit || (tf_room_held(share) > plan->large_above && share->growth <= allowed);
    }
}

/* -- pulls with low priority --------------------------------------------------------------------------------------- */

/* Their unread messages may grow until they equal the room that is left. Messages count as room if a later plan could
 * delete them. Where none is unread, waiting would not help, so one message may pass. */
static uint64_t left_for_low(const tf_room_facts *facts, const channels *all)
{
    uint64_t unclaimed = 0;
    uint64_t unread = 0;
    for (size_t i = 0; i < all->count; i++) {
        unclaimed += all->list[i].unclaimed;
        unread += all->list[i].low;
    }
    const uint64_t deletable = above(unclaimed, facts->deletes_sent ? 0 : bytes_in_log(facts));
    const uint64_t room = above(facts->free + facts->freeing + deletable, facts->overrun);
    return most(above(room, unread) / 2, unread == 0 ? 1 : 0);
}

/* -- the plan ------------------------------------------------------------------------------------------------------ */

tf_room_plan tf_room_make_plan(const tf_room_facts *facts, tf_room_share *shares, size_t count)
{
    const uint64_t headroom = tf_room_headroom(facts->size);
    const bool is_pressed = facts->free < headroom || facts->was_refused;
    channels all = {shares, count, .spared = UINT64_MAX};
    uint64_t kept = bytes_kept(facts);
    if (is_pressed) {
        all.spared = find_spared(facts, &all);
        kept = above(kept, spared_up_to(&all, all.spared));
    }
    const uint64_t offered = offered_up_to(&all, UINT64_MAX);
    const uint64_t deletable = above(offered, kept);
    const uint64_t wanted = bytes_wanted(facts, &all, offered);
    const bool is_worth_it = facts->was_refused || deletable >= headroom / SMALLEST_TRIM;
    tf_room_plan plan = {.room = above(facts->free + facts->freeing + deletable, facts->overrun),
                         .headroom = room_to_keep(facts, &all),
                         .for_low = left_for_low(facts, &all),
                         .wants_space = wanted > 0};
    /* While the store is still deleting, a deeper cut would only delay the moment at which it returns the space. */
    const uint64_t allowed = facts->was_refused ? deletable : above(deletable, facts->left_before);
    const uint64_t amount = is_worth_it ? least(wanted, allowed) : 0;
    take(&all, offered, amount);
    plan.left = deletable - amount;
    if (facts->overrun > facts->size / OVERRUN_SHARE) {
        plan.room = 0;
    }
    for (size_t i = 0; i < count; i++) {
        plan.taken += shares[i].taken;
    }
    /* The keys of tiny messages outgrow what a trim frees. */
    plan.is_exhausted = facts->free < headroom / 2 || (facts->free < headroom && deletable < wanted / 2);
    plan.large_above = find_large(&all, plan.room, facts->segment_size);
    find_bounded(&all, &plan, headroom);
    return plan;
}
