/* Keeps a stream alive on a slow path, where probes wait behind data for longer than the link allows. */
#include "node/base/dial.h"
#include "node/runtime/node_internal.h"

#define CHECK_WHILE_UP (1 * TF_SECOND)
#define CHECK_OTHERWISE (100 * TF_MS)
#define CRAWL_PAUSE (3 * TF_SECOND) /* plus two round trips: the longest gap between two signs of progress */

static bool has_one_path(const tf_leg *leg)
{
    return leg->has_to && tf_address_same_host(&leg->to, tf_stream_remote(leg->stream)) &&
           strcmp(tf_peer_interface(leg, TF_ROUTE_STREAM), tf_peer_interface(leg, TF_ROUTE_DATAGRAM)) == 0;
}

void tf_leg_check_tcp(tf_leg *leg, tf_time now)
{
    bool up = tf_link_verdict(leg->link, TF_ROUTE_STREAM) == TF_VERDICT_UP;
    if (up || leg->tcp_checked_at == 0) {
        leg->mark = (tf_stream_mark){0};
    }
    if (leg->stream == NULL || now < leg->tcp_checked_at + (up ? CHECK_WHILE_UP : CHECK_OTHERWISE)) {
        return;
    }
    tf_time rtt = tf_stream_rtt(leg->stream);
    leg->tcp_checked_at = now;
    if (!up && tf_stream_has_crawled(leg->stream, &leg->mark)) {
        leg->crawled_at = now;
        leg->crawls_until = now + CRAWL_PAUSE + 2 * rtt;
    }
    if (up || now < leg->crawls_until) {
        tf_link_stream_shares_path(leg->link, !has_one_path(leg) ? 0 : up ? now + CRAWL_PAUSE : leg->crawls_until);
    }
    tf_time session_timeout = leg->connection->node->limits.session_timeout;
    tf_stream_set_timeout(leg->stream,
                          tf_dial_user_timeout(leg->link, rtt, session_timeout, tf_leg_is_crawling(leg, now)));
}

bool tf_leg_is_crawling(const tf_leg *leg, tf_time now)
{
    return leg->stream != NULL && now < leg->crawls_until;
}

tf_routes tf_leg_live_routes(const tf_leg *leg)
{
    tf_routes live = tf_link_live_routes(leg->link);
    bool crawls = (live & TF_ROUTES_STREAM) == 0 && tf_leg_is_crawling(leg, tf_edge_now());
    return crawls ? (tf_routes)(live | TF_ROUTES_STREAM) : live;
}
