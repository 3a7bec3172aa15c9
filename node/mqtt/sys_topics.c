/* The node, the monitor and other relays name the peers that may have changed, and each turn looks at those only. */
#include "node/mqtt/sys_topics.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/fleet/presence_node.h"
#include "node/hub/hub_table.h"
#include "node/monitor/peers.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/session.h"
#include "node/runtime/grants.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/peer.h"

#define PREFIX "$SYS/twofold/peers/"
#define TURN_PEERS 512u

typedef struct suspect {
    tf_time due;
    char name[64 + 1];
} suspect;

struct tf_mqtt_sys_topics {
    tf_mqtt_broker *broker;
    const tf_front_host *host;
    struct evbuffer *now;   /* suspects */
    struct evbuffer *later; /* suspects whose sessions are too new to judge */
    uint64_t reloads;       /* plus one, at the last look at all peers; 0: look again */
    uint64_t live_relays;   /* their digest at that look */
};

static void add_suspect(tf_mqtt_sys_topics *t, struct evbuffer *queue, tf_slice name, tf_time due)
{
    suspect s = {.due = due};
    if (name.len > 0 && name.len < sizeof(s.name)) {
        memcpy(s.name, name.data, name.len);
        t->reloads = evbuffer_add(queue, &s, sizeof(s)) == 0 ? t->reloads : 0;
    }
}

static void name_changed(void *ctx, const char *name)
{
    tf_mqtt_sys_topics *t = ctx;
    add_suspect(t, t->now, tf_slice_str(name), 0);
    tf_mqtt_wake(t->broker);
}

static void presence_changed(void *ctx, const tf_node_id *key)
{
    tf_mqtt_sys_topics *t = ctx;
    name_changed(t, tf_monitor_name(t->host->monitor, key));
}

/* A relay that dies changes no peer's row. On a shared store there is a turn each second, which notices it by this. */
static uint64_t digest_live_relays(const tf_presence_node *presence)
{
    const uint64_t own_run = tf_presence_node_self(presence)->run;
    uint64_t digest = 0;
    tf_presence_relay relay;
    for (const tf_row *at = NULL; tf_presence_node_next_relay(presence, &at, &relay);) {
        if (relay.is_live && relay.run != own_run) {
            digest ^= relay.run; /* a random number */
        }
    }
    return digest;
}

static void suspect_all(tf_mqtt_sys_topics *t)
{
    tf_mqtt_retained_walk walk = {0};
    tf_mqtt_retained_message m;
    size_t budget = SIZE_MAX;
    size_t count = 0;
    const tf_grant *grants = tf_grants_list(t->host->node, &count);
    for (size_t i = 0; i < count; i++) {
        add_suspect(t, t->now, tf_slice_str(grants[i].name), 0);
    }
    tf_mqtt_retained_begin(t->broker->retained, &walk);
    while (tf_mqtt_retained_next(t->broker->retained, &walk, tf_slice_str(PREFIX "+/#"), &budget, &m) == TF_OK) {
        add_suspect(t, t->now, tf_slice_of(m.topic.data + strlen(PREFIX), m.topic.len - strlen(PREFIX)), 0);
    }
}

/* Empty: no peer has the name. A section that dials can have several keys. */
static const char *state_of(tf_mqtt_sys_topics *t, const char *name)
{
    tf_node *node = t->host->node;
    const tf_known_key *key = tf_node_find_name(node, tf_slice_str(name));
    tf_key_state state = {0};
    size_t count = 0;
    if (key == NULL) {
        return "";
    }
    const tf_grant *grants = tf_peer_find(node, &key->id) != NULL ? tf_grants_list(node, &count) : NULL;
    tf_monitor_add_key_state(t->host->monitor, &key->id, &state);
    for (size_t i = 0; grants != NULL && i < count; i++) {
        if (strcmp(grants[i].name, name) == 0) {
            tf_monitor_add_key_state(t->host->monitor, &grants[i].id, &state);
        }
    }
    tf_presence_holder elsewhere;
    if (!state.works && tf_presence_node_holder(t->host->presence, &key->id, &elsewhere)) {
        state.works = true;
        state.is_degraded = elsewhere.is_degraded;
    }
    if (state.unsure_until != 0) {
        add_suspect(t, t->later, tf_slice_str(name), state.unsure_until);
    }
    return tf_health_name(state.is_degraded ? TF_HEALTH_DEGRADED : state.works ? TF_HEALTH_UP : TF_HEALTH_DOWN);
}

static bool is_retained(tf_mqtt_retained *retained, const tf_mqtt_retained_message *m)
{
    tf_mqtt_retained_walk walk = {0};
    tf_mqtt_retained_message old;
    size_t budget = 2;
    tf_mqtt_retained_begin(retained, &walk);
    bool exists = tf_mqtt_retained_next(retained, &walk, m->topic, &budget, &old) == TF_OK;
    bool is_same = exists ? tf_slice_eq(old.body, m->body) : m->body.len == 0;
    tf_mqtt_retained_end(retained, &walk);
    return is_same;
}

bool tf_mqtt_sys_publish(tf_mqtt_broker *broker, const char *topic, const char *body)
{
    tf_mqtt_retained_message m = {.topic = tf_slice_str(topic),
                                  .body = tf_slice_str(body),
                                  .sender = broker->node_id,
                                  .timestamp_ms = (uint64_t)broker->wall_ms};
    if (!tf_mqtt_topic_is_valid(m.topic) || is_retained(broker->retained, &m)) {
        return true;
    }
    if (tf_mqtt_retained_set_own(broker->retained, &m) != TF_OK) {
        return false;
    }
    tf_mqtt_sessions_announce(broker->sessions, &m);
    return true;
}

static void look_at(tf_mqtt_sys_topics *t, const suspect *s)
{
    char topic[sizeof(PREFIX) + sizeof(s->name)];
    (void)snprintf(topic, sizeof(topic), PREFIX "%s", s->name);
    const char *state = state_of(t, s->name);
    if (state[0] == '\0') {
        tf_mqtt_retained_check_senders(t->broker->retained);
    }
    if (!tf_mqtt_sys_publish(t->broker, topic, state)) {
        add_suspect(t, t->later, tf_slice_str(s->name), t->broker->now + TF_SECOND);
    }
}

/* Returns when the first of the remaining suspects is due. */
static tf_time look_at_due(tf_mqtt_sys_topics *t, struct evbuffer *queue)
{
    suspect s;
    for (size_t i = 0; evbuffer_copyout(queue, &s, sizeof(s)) == (ev_ssize_t)sizeof(s); i++) {
        if (s.due > t->broker->now || i == TURN_PEERS) {
            return tf_time_max(s.due, t->broker->now);
        }
        (void)evbuffer_drain(queue, sizeof(s));
        look_at(t, &s);
    }
    return TF_NEVER;
}

tf_time tf_mqtt_sys_topics_run(tf_mqtt_sys_topics *t)
{
    uint64_t reloads = t->host->reloads.succeeded + t->host->reloads.failed + 1;
    uint64_t live_relays = tf_hub_is_shared(t->broker->hub) ? digest_live_relays(t->host->presence) : 0;
    if (t->reloads != reloads || t->live_relays != live_relays) {
        t->reloads = reloads;
        t->live_relays = live_relays;
        tf_monitor_listen(t->host->monitor, name_changed, t);
        suspect_all(t);
    }
    tf_time deadline = look_at_due(t, t->now);
    return tf_time_min(deadline, look_at_due(t, t->later));
}

tf_mqtt_sys_topics *tf_mqtt_sys_topics_new(tf_mqtt_broker *broker, const tf_front_host *host)
{
    tf_mqtt_sys_topics *t = malloc(sizeof(*t));
    if (t == NULL) {
        return NULL;
    }
    *t = (tf_mqtt_sys_topics){.broker = broker, .host = host, .now = evbuffer_new(), .later = evbuffer_new()};
    if (t->now == NULL || t->later == NULL) {
        tf_mqtt_sys_topics_free(t);
        return NULL;
    }
    tf_node_watch_enrolled(host->node, name_changed, t);
    if (tf_hub_is_shared(broker->hub)) {
        tf_presence_node_watch(host->presence, presence_changed, t);
    }
    return t;
}

void tf_mqtt_sys_topics_free(tf_mqtt_sys_topics *t)
{
    if (t == NULL) {
        return;
    }
    tf_node_watch_enrolled(t->host->node, NULL, NULL);
    tf_monitor_listen(t->host->monitor, NULL, NULL);
    tf_presence_node_watch(t->host->presence, NULL, NULL);
    if (t->now != NULL) {
        evbuffer_free(t->now);
    }
    if (t->later != NULL) {
        evbuffer_free(t->later);
    }
    free(t);
}
