#include "node/relay/enrollment/shedding.h"

#include <stdlib.h>

#include "node/front/connector.h"
#include "node/runtime/acceptor.h"
#include "node/runtime/loop.h"
#include "node/runtime/store_watch.h"
#include "node/sys/edge_mem.h"

#define TICK TF_SECOND /* as often as the store checks its connection */
#define REDIAL (5 * TF_SECOND)

typedef struct other {
    tf_node *node;
    tf_node_id key;
    tf_connector *connector;
    tf_store_watch watch;
    tf_time dial_at;
} other;

struct tf_shedding {
    tf_node *node;
    const tf_admitter *admitter;
    tf_timer timer;
    other others[TF_TICKET_RELAYS_MAX];
};

static void stop(other *o)
{
    tf_connector_free(o->connector);
    o->connector = NULL;
    tf_store_watch_stop(&o->watch);
}

static void on_connected(void *ctx, const tf_connected *result)
{
    other *o = ctx;
    const int fd = result->fd;
    stop(o);
    if (fd >= 0) {
        tf_store_watch_connect(&o->watch, o->node, fd, &o->key, TICK);
    }
}

static void keep_watching(other *o, tf_node *node, const tf_uri_via *relay, tf_time now)
{
    if (o->connector != NULL || now < o->watch.deadline) {
        return;
    }
    stop(o);
    if (now >= o->dial_at) {
        const tf_connector_config config = {.base = tf_node_loop(node),
                                            .mem = tf_edge_mem(),
                                            .type = SOCK_STREAM,
                                            .next_after = TICK,
                                            .done = on_connected,
                                            .ctx = o};
        *o = (other){.node = node, .key = relay->node, .dial_at = now + REDIAL};
        o->connector = tf_connector_new(&config, &relay->address);
    }
}

static void on_tick(void *ctx)
{
    tf_shedding *s = ctx;
    tf_outage *outage = tf_acceptor_outage(s->node);
    const tf_time now = tf_edge_now();
    tf_relay_list relays = {.count = 0};
    bool one_works = false;
    if (tf_outage_is_lasting(outage)) {
        tf_admitter_relays(s->admitter, NULL, &relays);
    }
    for (size_t i = 0; i < TF_TICKET_RELAYS_MAX; i++) {
        if (i < relays.count) {
            keep_watching(&s->others[i], s->node, &relays.items[i], now);
        } else {
            stop(&s->others[i]);
        }
        one_works = one_works || s->others[i].watch.report == TF_WATCH_STORE_WORKS;
    }
    tf_outage_set_shedding(outage, one_works);
    tf_timer_set(&s->timer, now + TICK);
}

tf_shedding *tf_shedding_new(tf_node *node, const tf_admitter *admitter)
{
    tf_shedding *s = calloc(1, sizeof(*s));
    if (s != NULL) {
        s->node = node;
        s->admitter = admitter;
        tf_timer_init(&s->timer, node, on_tick, s);
        tf_timer_set(&s->timer, tf_edge_now() + TICK);
    }
    return s;
}

void tf_shedding_free(tf_shedding *shedding)
{
    if (shedding == NULL) {
        return;
    }
    for (size_t i = 0; i < TF_TICKET_RELAYS_MAX; i++) {
        stop(&shedding->others[i]);
    }
    tf_timer_stop(&shedding->timer);
    free(shedding);
}
