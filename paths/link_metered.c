#include "paths/link_metered.h"

#include "paths/link_private.h"
#include "paths/plan/budget.h"

#define LATE (500 * TF_MS) /* leaves a second until the route is overdue */

bool tf_link_keeps_bulk_unmetered(const tf_link *link)
{
    return tf_plan_keeps_bulk_unmetered(&link->bond->plan);
}

tf_time tf_link_stream_late_at(const tf_link *leg)
{
    const tf_link_route *stream = &leg->routes[TF_ROUTE_STREAM];
    if (stream->verdict != TF_VERDICT_UP || !stream->outstanding || leg->leg.metered || !tf_link_has_metered_leg(leg)) {
        return TF_NEVER;
    }
    return stream->progress_at + LATE + 2 * stream->rtt.least;
}

void tf_link_stream_crawls(tf_link *leg, tf_time until)
{
    leg->routes[TF_ROUTE_STREAM].crawls_until = until;
}

bool tf_link_has_metered_leg(const tf_link *link)
{
    for (const tf_link *leg = link->bond->legs; leg != NULL; leg = leg->next) {
        if (leg->leg.metered) {
            return true;
        }
    }
    return false;
}

bool tf_link_uses_metered(const tf_link *link)
{
    return tf_plan_uses_metered(&link->bond->plan);
}

void tf_link_mark_small(tf_link *link, tf_time now)
{
    tf_link_bond *bond = link->bond;
    bond->plan.small_end = tf_link_ring_end(&bond->ring);
    if (bond->plan.reserves_main) {
        tf_link_enter(link, now);
        tf_link_replan(link, now);
    }
}

bool tf_link_reserves_main(const tf_link *link)
{
    return link->bond->plan.reserves_main;
}

bool tf_link_receives_bulk(const tf_link *link)
{
    return link->bond->now < link->bond->bulk_until;
}
