/* What the devices publish, and the checks of each message that they receive. */
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

#define SHORT_BODY 16u
#define STORM_PACE 8u /* so that most faults meet a message in flight */
#define FLOOD_BURST 100u
#define TRACE_BURST 15u    /* exceeds SHORT_QUEUE and DEPOT_SHARE within the shortest incident */
#define RECORDER_WINDOW 4u /* with so many unacknowledged, it skips frames */

circumstances traffic_circumstances(const fleet *f, const message *m)
{
    return fleet_circumstances(f, m->name) | (streams[m->stream].expires ? BIT(EXPIRES) : 0) |
           (m->is_before_restore ? BIT(BEFORE_RESTORE) : 0);
}

bool traffic_may_come_from_copy(const fleet *f, const message *m)
{
    uint64_t count = 0;
    uint64_t bytes = 0;
    const message *from = m;
    if (streams[m->stream].channel == MERGED && m > &f->ledger.messages[f->shift.first_message]) {
        from = &f->ledger.messages[f->shift.first_message]; /* earlier ones of another source can be stored after it */
    }
    for (const message *n = from; m->is_in_copy && n <= &f->ledger.messages[f->ledger.last]; n++) {
        if (n->name == m->name && streams[n->stream].channel == streams[m->stream].channel) {
            count++;
            bytes += n->size + OVERHEAD;
        }
    }
    return (HAS(f->plan->setup, SHORT_QUEUES) && count + RETAINED_TOPICS > SHORT_QUEUE) ||
           (f->readers != NULL && count > READ_KEPT) ||
           (HAS(f->plan->setup, SMALL_DEPOT) && bytes >= (uint64_t)DEPOT_SHARE);
}

bool traffic_may_be_set_aside(const fleet *f, const message *m)
{
    /* After these, a bridge may have started anew, and then does not know that the broker takes this size. */
    const circumstances restarts = BIT(DEPOT_RESTART) | BIT(DEPOT_REFUSES) | BIT(STORM) | BIT(RESTORE);
    return m->stream == SCAN && (!f->shift.broker_knows_scans || (f->shift.so_far & restarts) != 0);
}

/* -- receiving ----------------------------------------------------------------------------------------------------- */

static bool is_guest(const device *d)
{
    return d == &d->fleet->depots[0].guest || d == &d->fleet->depots[1].guest;
}

static bool is_broker(const device *d)
{
    return d == &d->fleet->broker;
}

circumstances device_place(const device *d)
{
    if (d->vehicle != NULL) {
        return BIT(AT_VEHICLE);
    }
    return is_broker(d) ? BIT(AT_BROKER) : BIT(AT_DEPOT);
}

bool traffic_is_for(const device *d, const message *m)
{
    const channel_id channel = streams[m->stream].channel;
    if (d->vehicle != NULL && d == &d->vehicle->logger) {
        return m->name == d->vehicle->name && (m->stream == MARK || !HAS(d->fleet->plan->setup, SHARED_CARDS));
    }
    if (d->vehicle != NULL) {
        return m->name == d->vehicle->name && (channel == COMMANDS || m->stream == CABIN);
    }
    return channel == ALARMS || (!is_guest(d) && (channel == DATA || (channel == IMAGES && !is_broker(d))));
}

/* Whether the incident was already going on at that time, and still is. */
static bool is_within(const fleet *f, circumstance kind, unsigned name, tf_time at)
{
    const incident *i = fleet_incident(f, kind, name);
    return i != NULL && at > f->shift.began_at + i->from + TF_SECOND;
}

static bool is_authorized(const device *d, const message *m, tf_slice topic)
{
    char expected[64];
    const fleet *f = d->fleet;
    if (d->vehicle != NULL) {
        return tf_slice_eq(topic, tf_slice_str(streams[m->stream].topic));
    }
    FORMAT(expected, "%scars/car%u/%s", is_broker(d) ? "fleet/" : "", m->name, streams[m->stream].topic);
    return tf_slice_eq(topic, tf_slice_str(expected)) && !is_within(f, MAY_NOT_WRITE, m->name, m->sent_at) &&
           !(is_guest(d) && is_within(f, GUEST_BARRED, m->name, world_now()));
}

static bool may_be_late(const device *d, const message *m)
{
    const fleet *f = d->fleet;
    if (IS_RETAINED(m->stream)) { /* a copy can pass a newer value, which is then copied too */
        return true;
    }
    if (m->sent_at <= d->reset_at || (is_broker(d) && traffic_may_be_set_aside(f, m))) {
        return true;
    }
    return d->vehicle == NULL && traffic_may_come_from_copy(f, m);
}

static bool is_informed(const vehicle *v)
{
    return v->informed_at > v->machine.booted_at;
}

/* From then on, the vehicle knows the error of all messages of this boot. */
static void inform(vehicle *v)
{
    ledger *l = &v->fleet->ledger;
    for (message *m = &l->messages[l->last]; !is_informed(v) && m > l->messages && m->sent_at >= v->machine.booted_at;
         m--) {
        m->is_of_informed_boot |= m->vehicle == v->index && m->booted_at == v->machine.booted_at;
    }
    v->informed_at = world_now();
}

static void note_contact(vehicle *v, const message *m)
{
    if (v->machine.relay != NULL && m->booted_at == v->machine.booted_at && m->acked_at != 0) {
        inform(v);
    }
}

static bool take_message(device *d, const tf_mqtt_packet *publish)
{
    fleet *f = d->fleet;
    const uint32_t number = ledger_identify(&f->ledger, publish->payload);
    const message *m = &f->ledger.messages[number];
    const circumstances given = traffic_circumstances(f, m) | device_place(d);
    const char *text = ledger_describe(&f->ledger, number);
    const char *name = is_broker(d) ? "broker" : d->mqtt.config.name;
    if (is_broker(d) && m->stream == DEBUG) {
        return !HAS(f->shift.active, REFUSED_TOPIC);
    }
    world_log("%s gets %s", name, text);
    if (!traffic_is_for(d, m) || !is_authorized(d, m, publish->topic)) {
        found(UNAUTHORIZED, given, "%s gets %s as %.*s", name, text, (int)publish->topic.len, publish->topic.data);
    }
    if (d->arrivals[number] != 0) {
        if (publish->qos == 2 && m->sent_at > d->reset_at) {
            found(REPEATED, given, "%s gets %s", name, text);
        }
        return true;
    }
    if (d->vehicle == NULL && streams[m->stream].direction == UP) {
        note_contact(&f->vehicles[m->vehicle], m);
    }
    if (streams[m->stream].expires && m->acked_at != 0 && world_now() > m->acked_at + LIFETIME + MINUTE &&
        !fleet_may_misjudge_age(d->fleet, m)) {
        found(EXPIRED_DELIVERED, given, "%s gets %s", name, text);
    }
    if (number < d->newest[m->vehicle][m->stream] && !may_be_late(d, m)) {
        found(REORDERED, given, "%s gets %s", name, text);
    }
    d->newest[m->vehicle][m->stream] = number;
    d->arrivals[number] = world_now();
    f->shift.broker_knows_scans |= is_broker(d) && m->stream == SCAN && !HAS(f->shift.so_far, BROKER_RESETS);
    return true;
}

static bool on_message(void *ctx, const tf_mqtt_packet *publish)
{
    device *d = ctx;
    if (is_broker(d)) {
        retained_take(d->fleet, &d->fleet->at_broker, publish, "fleet/", NAMES_MAX);
    }
    const bool is_clearing = publish->payload.len == 0;
    return is_clearing || take_message(d, publish);
}

static void on_ack(void *ctx, uint32_t number)
{
    const device *d = ctx;
    message *m = &d->fleet->ledger.messages[number];
    m->acked_at = world_now();
    if (d->vehicle == NULL) {
        return;
    }
    const machine *relay = &d->vehicle->machine;
    if (llabs(relay->clock_error_ms) > llabs(m->clock_error_ms)) {
        m->clock_error_ms = relay->clock_error_ms;
    }
    m->is_of_informed_boot &= m->booted_at == relay->booted_at; /* otherwise it is unknown which boot has stored it */
}

static void on_session_lost(void *ctx)
{
    const device *d = ctx;
    const unsigned name = d->vehicle != NULL ? d->vehicle->name : NAMES_MAX;
    found(SESSION_LOST, fleet_circumstances(d->fleet, name) | device_place(d), "%s", d->mqtt.config.name);
}

void device_init(device *d, fleet *f, const vehicle *v, mqtt_config config)
{
    const bool receives = config.filter != NULL || config.name == NULL;
    config.version = receives && HAS(f->plan->setup, OLD_MQTT) ? TF_MQTT_V311 : TF_MQTT_V5;
    config.on_message = on_message;
    config.on_ack = on_ack;
    config.on_session_lost = on_session_lost;
    config.ctx = d;
    d->fleet = f;
    d->vehicle = v;
    d->arrivals = receives ? world_alloc(MESSAGES_MAX * sizeof(tf_time)) : NULL;
    mqtt_init(&d->mqtt, &config);
}

void device_clear(device *d)
{
    mqtt_clear(&d->mqtt);
    free(d->arrivals);
}

/* -- publishing ---------------------------------------------------------------------------------------------------- */

static mqtt *publisher_of(vehicle *v, stream_id id)
{
    fleet *f = v->fleet;
    if (HAS(f->plan->setup, SHARED_CARDS) && IS_RECORDED(id)) {
        return &v->recorder.mqtt;
    }
    if (streams[id].direction != DOWN) {
        return &v->sensors.mqtt;
    }
    return id == ORDER ? &f->broker.mqtt : &f->depots[id % f->depot_count].dispatcher.mqtt;
}

/* Unlike the MQTT listener, a channel also takes commands for a name that is not enrolled. */
static bool is_of_wrong_sender(const fleet *f, stream_id id)
{
    return id == RECALL && f->plan->clocks.has_wrong_sender &&
           (f->shift.plan->incidents & (CHANGES_STORE | BIT(ENROLLMENT))) == 0;
}

static bool publish(vehicle *v, stream_id id, uint32_t size)
{
    char topic[64];
    uint8_t expiry[TF_MQTT_NUMBER_PROPERTY_MAX];
    tf_writer properties;
    const stream *s = &streams[id];
    ledger *l = &v->fleet->ledger;
    if (!mqtt_can_publish(publisher_of(v, id)) ||
        (s->channel == VIDEOS && mqtt_count_unacked(&v->recorder.mqtt) >= RECORDER_WINDOW)) {
        return false;
    }
    FORMAT(topic, "%scars/car%u/%s", id == ORDER ? "orders/" : "", v->name, s->topic);
    tf_wr_init(&properties, expiry, sizeof(expiry));
    if (s->expires) {
        tf_mqtt_property_write_number(&properties, TF_MQTT_PROP_MESSAGE_EXPIRY, LIFETIME / TF_SECOND);
    }
    const message m = {.stream = id,
                       .name = v->name,
                       .vehicle = s->direction != DOWN ? v->index : 0,
                       .size = size,
                       .sent_at = world_now(),
                       .clock_error_ms = v->machine.clock_error_ms,
                       .booted_at = v->machine.booted_at,
                       .is_of_informed_boot = is_informed(v)};
    const tf_mqtt_packet packet = {.qos = s->qos,
                                   .retain = IS_RETAINED(id),
                                   .topic = tf_slice_str(s->direction == DOWN ? topic : s->topic),
                                   .properties = tf_slice_of(expiry, tf_wr_len(&properties)),
                                   .payload = ledger_add(l, &m)};
    if (is_of_wrong_sender(v->fleet, id)) {
        sender_publish(&v->fleet->sender, l->last, packet.payload);
    } else {
        mqtt_publish(publisher_of(v, id), packet, l->last);
    }
    return true;
}

static bool is_flowing(const vehicle *v, stream_id id)
{
    const fleet *f = v->fleet;
    if (streams[id].channel == VIDEOS && !HAS(f->plan->setup, SHARED_CARDS)) {
        return false;
    }
    if (streams[id].only_in != 0) {
        const circumstances present = streams[id].fills_shift ? f->shift.plan->incidents : f->shift.active;
        return v == f->shift.focus && (present & streams[id].only_in) != 0;
    }
    if (IS_RETAINED(id)) { /* a later value would hide the loss of one in a long outage */
        return !HAS(f->shift.plan->incidents, ENROLLMENT) && !HAS(fleet_circumstances(f, v->name), LONG_OUTAGE);
    }
    /* The broker gets an ack even if the name is not enrolled. */
    return id != ORDER || (f->shift.plan->incidents & (BIT(ENROLLMENT) | BIT(REMOVE))) == 0;
}

static uint32_t draw_size(stream_id id)
{
    const bool clears = IS_RETAINED(id) && world_draw(3) == 0;
    return clears ? 0 : streams[id].size;
}

static unsigned burst_of(const fleet *f, stream_id id)
{
    if (id == COUNTER) {
        return HAS(f->plan->setup, SMALL_DEPOT) ? MQTT_WINDOW : FLOOD_BURST;
    }
    return id == TRACE ? TRACE_BURST : 1;
}

static void publish_if_due(vehicle *v, stream_id id)
{
    fleet *f = v->fleet;
    const stream *s = &streams[id];
    tf_time *next_at = &f->shift.next_at[v->index][id];
    if (world_now() < *next_at || !is_flowing(v, id)) {
        return;
    }
    for (unsigned count = burst_of(f, id); count > 0; count--) {
        (void)publish(v, id, draw_size(id));
    }
    const tf_time pause = world_draw(2 * (unsigned)s->period) / (HAS(f->shift.active, STORM) ? STORM_PACE : 1);
    *next_at = world_now() + (s->only_in != 0 ? s->period : pause);
}

void traffic_tick(fleet *f)
{
    for (EACH_VEHICLE(v, f)) {
        const machine *relay = &v->machine;
        if (relay->relay != NULL && relay->synchronized_at > relay->started_at &&
            world_now() > relay->synchronized_at + TF_SECOND) {
            inform(v);
        }
        for (stream_id id = 0; id < STREAM_COUNT; id++) {
            publish_if_due(v, id);
        }
    }
}

void traffic_change_values(vehicle *v)
{
    for (stream_id id = DOOR; id < STREAM_COUNT; id++) {
        (void)publish(v, id, draw_size(id));
    }
}

bool traffic_round(fleet *f, bool is_final)
{
    bool is_complete = true;
    for (EACH_VEHICLE(v, f)) {
        for (stream_id id = 0; v->role == MEMBER && id < STREAM_COUNT; id++) {
            if (streams[id].only_in == 0 && !IS_RETAINED(id) && (is_final ? !streams[id].expires : is_flowing(v, id))) {
                is_complete &= publish(v, id, SHORT_BODY);
            }
        }
        if (is_final && v->role == MEMBER && is_flowing(v, VIDEO)) {
            is_complete &= publish(v, VIDEO, streams[VIDEO].size);
        }
    }
    return is_complete;
}
