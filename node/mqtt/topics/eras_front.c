#include "node/mqtt/topics/eras_front.h"

#include <event2/event.h>
#include <stdlib.h>

#include "node/hub/hub_table.h"
#include "node/mqtt/records/records_node.h"
#include "node/mqtt/topics/eras.h"
#include "node/mqtt/topics/peers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/node_api.h"
#include "node/sys/edge_mem.h"

#define POLL (20 * TF_MS)
#define PULL_GRACE TF_SECOND /* for messages that a bridge has pulled, and that are not committed yet */

typedef struct keeper {
    const tf_front_host *host;
    tf_mqtt_eras *eras;
    tf_mqtt_records_node *records; /* NULL until there is something to read or write */
    const size_t *misrouted;       /* NULL without a listener */
    struct event *turn;
    tf_time close_at;
    bool is_draining;
} keeper;

static void wake(void *ctx)
{
    const keeper *k = ctx;
    tf_os->event_active(k->turn);
}

static tf_err open_records(keeper *k)
{
    return k->records != NULL ? TF_OK
                              : tf_mqtt_records_node_open(&k->records, k->host->node, TF_MQTT_TOPICS_TABLE, wake, k);
}

static tf_err load(const keeper *k)
{
    const tf_config_mqtt *own = &k->host->config->mqtt;
    const tf_mqtt_records *records = k->records == NULL ? NULL : tf_mqtt_records_of(k->records);
    if (tf_mqtt_eras_past(k->eras)->is_loaded || (records != NULL && !tf_mqtt_records_are_loaded(records))) {
        return TF_OK;
    }
    return tf_mqtt_eras_load(k->eras, records, own->topics, own->topic_count);
}

static tf_err save(keeper *k)
{
    if (tf_mqtt_eras_are_saved(k->eras)) {
        return TF_OK;
    }
    tf_err err = open_records(k);
    return err == TF_OK && tf_mqtt_records_are_loaded(tf_mqtt_records_of(k->records))
               ? tf_mqtt_eras_save(k->eras, tf_mqtt_records_of(k->records))
               : err;
}

static void on_turn(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what;
    keeper *k = ctx;
    tf_time now = tf_edge_now();
    const bool has_misrouted = k->misrouted != NULL && *k->misrouted > 0;
    if (k->close_at <= now && !has_misrouted) {
        tf_mqtt_eras_close(k->eras);
        k->close_at = TF_NEVER;
    }
    tf_time deadline = TF_NEVER;
    if (load(k) != TF_OK || save(k) != TF_OK || k->close_at != TF_NEVER) {
        deadline = now + POLL;
    }
    if (k->records != NULL) {
        deadline = tf_time_min(deadline, tf_mqtt_records_run(tf_mqtt_records_of(k->records), now));
    }
    tf_front_arm(k->turn, deadline);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    keeper *k = *front = calloc(1, sizeof(*k));
    if (k == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    const tf_hub *hub = tf_node_inspect(host->node).hub;
    tf_mqtt_peers peers = tf_mqtt_peers_of(host);
    *k = (keeper){.host = host,
                  .eras = tf_mqtt_eras_new(tf_edge_mem(), hub, &peers),
                  .turn = evtimer_new(tf_node_loop(host->node), on_turn, k),
                  .close_at = TF_NEVER};
    if (k->eras == NULL || k->turn == NULL ||
        (tf_hub_has_table(hub, tf_slice_str(TF_MQTT_TOPICS_TABLE)) && open_records(k) != TF_OK) || load(k) != TF_OK) {
        return tf_why_failed(TF_ERR_NOMEM, "mqtt", why);
    }
    wake(k);
    return TF_OK;
}

static bool pulls(const tf_config *config)
{
    bool found = false;
    for (size_t i = 0; !found && i < config->bridge_count; i++) {
        found = config->bridges[i].broker.pull.count > 0;
    }
    return found;
}

static tf_err reload(void *front, bool is_accepted)
{
    keeper *k = front;
    const tf_config *config = k->host->config;
    if (!is_accepted || k->is_draining || !tf_mqtt_eras_past(k->eras)->is_loaded) {
        return TF_OK;
    }
    k->close_at = tf_edge_now() + (pulls(config) ? PULL_GRACE : 0);
    wake(k);
    return tf_mqtt_eras_change(k->eras, config->mqtt.topics, config->mqtt.topic_count);
}

static void drain(void *front)
{
    keeper *k = front;
    k->is_draining = true;
}

/* A change that is not committed at the exit is noticed again by the next start. */
static bool is_drained(const void *front)
{
    const keeper *k = front;
    const tf_mqtt_records *records = k->records == NULL ? NULL : tf_mqtt_records_of(k->records);
    return records == NULL || !tf_mqtt_records_are_loaded(records) || tf_mqtt_records_are_stalled(records) ||
           tf_mqtt_records_backlog(records) == 0;
}

static void free_front(void *front)
{
    keeper *k = front;
    tf_mqtt_records_node_close(k->records);
    tf_mqtt_eras_free(k->eras);
    tf_event_free(k->turn);
    free(k);
}

const tf_mqtt_past *tf_mqtt_eras_front_past(const tf_front_host *host)
{
    const keeper *k = tf_fronts_find(host, &tf_mqtt_eras_front);
    TF_ASSERT(k != NULL);
    return tf_mqtt_eras_past(k->eras);
}

bool tf_mqtt_eras_front_is_loaded(const tf_front_host *host)
{
    return tf_mqtt_eras_front_past(host)->is_loaded;
}

bool tf_mqtt_eras_front_may_strand(const tf_front_host *host, tf_slice channel)
{
    const keeper *k = tf_fronts_find(host, &tf_mqtt_eras_front);
    TF_ASSERT(k != NULL);
    const tf_mqtt_past *past = tf_mqtt_eras_past(k->eras);
    for (size_t i = 0; i < past->count; i++) {
        if (tf_mqtt_routes_may_strand(past->eras[i].routes, channel)) {
            return true;
        }
    }
    return tf_mqtt_routes_may_strand(tf_mqtt_eras_current(k->eras), channel);
}

void tf_mqtt_eras_front_await(const tf_front_host *host, const size_t *misrouted)
{
    keeper *k = tf_fronts_find(host, &tf_mqtt_eras_front);
    TF_ASSERT(k != NULL);
    k->misrouted = misrouted;
}

const tf_front_kind tf_mqtt_eras_front = {.name = "mqtt_eras",
                                          .start = start,
                                          .reload = reload,
                                          .drain = drain,
                                          .is_drained = is_drained,
                                          .free = free_front};
