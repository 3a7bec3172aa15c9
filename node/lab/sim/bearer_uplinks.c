/* The uplinks of a bearer: their interfaces, and the race of the first connection. */
#include "node/base/uplinks.h"
#include "node/lab/sim/bearer_internal.h"

static const size_t nothing[NET_ENDS] = {0, 0};
static const tf_time never[NET_ENDS] = {TF_NEVER, TF_NEVER};

bool bearer_has_uplinks(const bearer *b)
{
    return b->all->uplinks.count > 0;
}

static bool is_metered(const bearer *b)
{
    return (b->all->uplinks.metered >> b->index & 1u) != 0;
}

bool bearer_is_online(const bearer *b)
{
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        const bearer_end *e = &leg->ends[0];
        if (e->link != NULL && (tf_link_live_routes(e->link) & e->agreed.send_routes) != 0) {
            return true;
        }
    }
    return false;
}

bool bearer_is_costly(const bearer *b)
{
    return is_metered(b) && bearer_is_online(b);
}

void bearer_set_uplinks(bearer *b, const bearer_uplinks *uplinks)
{
    TF_ASSERT(!bearer_has_uplinks(b) && uplinks->count <= TF_LEGS_MAX);
    b->all->uplinks = *uplinks;
    for (; b->index + 1 < uplinks->count; b = b->next) {
        bearer_side *const sides[NET_ENDS] = {b->ends[0].side, b->ends[1].side};
        b->next = bearer_leg_new(b->all, tf_test_random_u64(net_random(b->net)), sides);
        b->next->index = b->index + 1;
    }
}

bearer *bearer_uplink(const bearer *b, unsigned index)
{
    bearer *leg = b->all->first;
    while (leg != NULL && leg->index != index) {
        leg = leg->next;
    }
    return leg;
}

void bearer_set_portal(bearer *b, bool on)
{
    if (on && !b->portal) { /* it resets the stream when the dialler next sends, and a handshake at once */
        const tf_time learns[NET_ENDS] = {b->dial.state == DIAL_ANSWER ? 0 : TF_NEVER, TF_NEVER};
        bearer_cut(b, nothing, learns);
    }
    b->portal = on;
}

void bearer_set_absent(bearer *b, bool on)
{
    if (on == b->absent) {
        return;
    }
    b->absent = on;
    if (!on) {
        (void)tf_dial_soon(&b->dial.policy, bearer_now(b));
        return;
    }
    bearer_cut(b, nothing, never);
    if (b->dial.policy.dialling) {
        bearer_dial_failed(b);
    }
    if (b->ends[0].link != NULL) {
        b->ends[0].to = 0;
        tf_link_datagram_down(b->ends[0].link, bearer_now(b));
        bearer_broke(b, 0, b->ends[0].stream_id);
        bearer_touch(b, 0);
    }
}

tf_time bearer_head_start(const bearer *b)
{
    size_t present = 0;
    size_t before = 0;
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        bool precedes = is_metered(leg) != is_metered(b) ? is_metered(b) : leg->index < b->index;
        before += precedes && !leg->absent ? 1 : 0;
        present += leg->absent ? 0 : 1;
    }
    return before == 0 ? 0 : before * tf_uplinks_head_start(TF_DIAL_LIMIT, present);
}

bool bearer_take_turn(bearer *b)
{
    if (b->all->legs_known) {
        return true;
    }
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        if (bearer_has_sent_hello(leg)) {
            return false;
        }
    }
    b->all->winner = b->index;
    return true;
}

tf_leg_offer bearer_leg_offer(bearer *b)
{
    bearer_shared *all = b->all;
    unsigned id = b->index == all->winner ? 0 : b->index + (b->index < all->winner ? 1 : 0);
    unsigned copies = all->uplinks.copies != 0 ? all->uplinks.copies : TF_ROUTE_COUNT;
    return (tf_leg_offer){.present = true,
                          .id = id,
                          .attempt = all->attempt,
                          .counter = ++all->hellos,
                          .rank = b->index,
                          .copies = bearer_has_uplinks(b) ? copies : 0,
                          .metered = is_metered(b),
                          .bond = all->uplinks.bond,
                          .max_delay_ms = (uint32_t)(all->uplinks.max_delay / TF_MS)};
}

bearer *bearer_leg_of(const bearer *b, unsigned end, unsigned id)
{
    bearer *leg = b->all->first;
    while (leg != NULL && (leg->ends[end].link == NULL || leg->ends[end].agreed.leg.id != id)) {
        leg = leg->next;
    }
    return leg;
}
