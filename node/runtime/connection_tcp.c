/* Keeps a stream alive on a slow path, where probes wait behind data for longer than the link allows. */
#include "node/base/dial.h"
#include "node/runtime/node_internal.h"

#define CHECK_WHILE_UP (1 * TF_SECOND)
#define CHECK_OTHERWISE (100 * TF_MS)
#define CRAWL_PAUSE (3 * TF_SECOND) /* plus two round trips: the longest gap between two signs of progress */

void tf_connection_check_tcp(tf_connection *c, tf_time now)
{
    bool up = tf_link_verdict(c->link, TF_ROUTE_STREAM) == TF_VERDICT_UP;
    if (up || c->tcp_checked_at == 0) {
        c->mark = (tf_stream_mark){0};
    }
    if (c->stream == NULL || now < c->tcp_checked_at + (up ? CHECK_WHILE_UP : CHECK_OTHERWISE)) {
        return;
    }
    tf_time rtt = tf_stream_rtt(c->stream);
    c->tcp_checked_at = now;
    if (!up && tf_stream_has_crawled(c->stream, &c->mark)) {
        c->crawls_until = now + CRAWL_PAUSE + 2 * rtt;
    }
    tf_stream_set_timeout(c->stream, tf_dial_user_timeout(c->link, rtt, c->node->config.limits.session_timeout));
}

bool tf_connection_is_crawling(const tf_connection *c, tf_time now)
{
    return c->stream != NULL && now < c->crawls_until;
}

tf_routes tf_connection_live_routes(const tf_connection *c)
{
    tf_routes live = tf_link_live_routes(c->link);
    bool crawls = (live & TF_ROUTES_STREAM) == 0 && tf_connection_is_crawling(c, tf_edge_now());
    return crawls ? (tf_routes)(live | TF_ROUTES_STREAM) : live;
}
