#include "node/mqtt/sys_broker.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/mqtt/sys_topics.h"
#include "proto/version.h"

#define PREFIX "$SYS/broker/"
#define INTERVAL (10 * TF_SECOND) /* Mosquitto's default */

/* A value that finds no memory is published after the next interval. */
static void publish_all(const tf_mqtt_sys_broker *sys, tf_mqtt_broker *broker)
{
    const tf_mqtt_counters *c = &broker->counters;
    const uint64_t offline = c->sessions > c->clients ? c->sessions - c->clients : 0;
    const uint64_t received = c->received + c->not_stored + c->live_only;
    const struct {
        const char *topic;
        uint64_t value;
        const char *unit;
    } rows[] = {{PREFIX "uptime", (broker->now - sys->started_at) / TF_SECOND, " seconds"},
                {PREFIX "clients/connected", c->clients, ""},
                {PREFIX "clients/active", c->clients, ""},
                {PREFIX "clients/disconnected", offline, ""},
                {PREFIX "clients/inactive", offline, ""},
                {PREFIX "clients/total", c->sessions, ""},
                {PREFIX "subscriptions/count", c->subscriptions, ""},
                {PREFIX "retained messages/count", c->retained, ""},
                {PREFIX "messages/received", received, ""},
                {PREFIX "messages/sent", c->delivered, ""},
                {PREFIX "publish/messages/received", received, ""},
                {PREFIX "publish/messages/sent", c->delivered, ""},
                {PREFIX "publish/messages/dropped", c->discarded + c->missed, ""}};
    char body[sizeof("18446744073709551615 seconds")];
    (void)tf_mqtt_sys_publish(broker, PREFIX "version", "twofold version " TF_VERSION);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        (void)snprintf(body, sizeof(body), "%" PRIu64 "%s", rows[i].value, rows[i].unit);
        (void)tf_mqtt_sys_publish(broker, rows[i].topic, body);
    }
}

tf_time tf_mqtt_sys_broker_run(tf_mqtt_sys_broker *sys, tf_mqtt_broker *broker)
{
    if (broker->counters.clients == 0) {
        return TF_NEVER;
    }
    if (broker->now >= sys->due) {
        sys->due = broker->now + INTERVAL;
        publish_all(sys, broker);
    }
    return sys->due;
}
