/* After a shift has settled: reads the channels of the depot and the vehicles, and accounts for every acked message. */
#include <stdlib.h>

#include "tests/sim/fleet/fleet.h"

#define DEPOT_AGE (30 * DAY)     /* max_age in depot.conf */
#define CLONE_ALTERNATIONS 3u    /* fewer could be a rollback */
#define DETOUR (15 * TF_SECOND)  /* enough to move to another relay, or to give up on a refused message */
#define PATIENT (90 * TF_SECOND) /* on poor links */

/* One pass over the channels of a machine. */
typedef struct reading {
    fleet *fleet;
    const vehicle *vehicle; /* NULL: the depot */
    uint32_t newest[VEHICLES_MAX][STREAM_COUNT];
    bool was_clone; /* the sender of the last message in the data channel */
    unsigned alternations;
} reading;

/* What was published after a message, and so may have pushed it out of its channel. */
typedef struct newer {
    uint64_t count;
    uint64_t bytes;
} newer;

static void report(const fleet *f, symptom what, circumstances facts, const message *m)
{
    found(what, traffic_circumstances(f, m) | facts, "%s",
          ledger_describe(&f->ledger, (uint32_t)(m - f->ledger.messages)));
}

static bool is_of_this_shift(const fleet *f, const message *m)
{
    return m >= &f->ledger.messages[f->shift.first_message];
}

/* -- what the stores have ------------------------------------------------------------------------------------------ */

static bool has_had_key(const vehicle *v, const char *id)
{
    bool has_had = strcmp(v->machine.id, id) == 0;
    for (unsigned i = 0; i < v->former_id_count; i++) {
        has_had |= strcmp(v->former_ids[i], id) == 0;
    }
    return has_had;
}

/* True if the rules on whose clock counts leave no excuse for a wrong source_time. */
static bool must_have_right_time(const fleet *f, const message *m)
{
    const plan_clocks *clocks = &f->plan->clocks;
    const circumstances given = fleet_circumstances(f, m->name);
    const bool is_confirmed = !clocks->vehicles.lacks_ntp || clocks->vehicles.has_hardware_clock;
    if (m->clock_error_ms == 0) {
        return is_confirmed || !HAS(given, DEPOT_CLOCK_WAS_AHEAD);
    }
    if (!m->is_of_informed_boot || (given & DEPOT_CLOCK_WAS_WRONG) != 0) {
        return false;
    }
    const bool only_resumes = (given & (BIT(CLOCK_WAS_AHEAD) | BIT(CLOCK_WAS_BEHIND))) == 0;
    return fleet_has_reliable_depot(f) || (only_resumes && !clocks->vehicles.has_hardware_clock);
}

/* The depot's time comes over a slow link, and an error below a minute is not corrected. */
static int64_t time_slack_ms(const message *m)
{
    const int64_t error_ms = llabs(m->clock_error_ms);
    if (error_ms == 0) {
        return 1000;
    }
    return 5000 + (error_ms < 65000 ? error_ms : 0);
}

static void check_at_depot(reading *r, message *m, const tf_event *event)
{
    char channel[64];
    const fleet *f = r->fleet;
    const vehicle *from = &f->vehicles[m->vehicle];
    const char *topic = streams[m->stream].topic;
    FORMAT(channel, "cars/car%u/%.*s", m->name, (int)strcspn(topic, "/"), topic);
    if (strcmp(tf_event_text(event, "channel"), channel) != 0 || !has_had_key(from, tf_event_text(event, "sender")) ||
        m->sent_at >= from->cut_off_at) {
        report(f, UNAUTHORIZED, BIT(AT_DEPOT), m);
    }
    const int64_t time_ms = (int64_t)tf_event_number(event, "source_time") - SIM_EPOCH_MS;
    const bool has_right_time = must_have_right_time(f, m);
    const int64_t slack_ms = time_slack_ms(m);
    if (m->stored_in == 0 && m->acked_at != 0 && has_right_time && !IS_RETAINED(m->stream) &&
        (time_ms < (int64_t)(m->sent_at / TF_MS) - slack_ms || time_ms > (int64_t)(m->acked_at / TF_MS) + slack_ms)) {
        report(f, WRONG_TIME, BIT(AT_DEPOT), m);
    }
    if (streams[m->stream].channel == DATA && m->name == f->shift.focus->name &&
        r->was_clone != (from == f->shift.clone)) {
        r->was_clone = !r->was_clone;
        r->alternations++;
    }
    m->stored_in = f->audits;
}

static void check_on_vehicle(const reading *r, message *m)
{
    const fleet *f = r->fleet;
    const vehicle *v = r->vehicle;
    m->held_in = f->audits;
    if (streams[m->stream].direction != DOWN) {
        return;
    }
    if (m->name != v->name || m->sent_at >= v->cut_off_at) {
        report(f, UNAUTHORIZED, BIT(AT_VEHICLE), m);
    }
    if (!is_of_this_shift(f, m) && m->store != 0 && m->store != v->store && !IS_RETAINED(m->stream)) {
        report(f, OLD_COMMAND, 0, m);
    }
    m->store = v->store;
}

static void check_order(const reading *r, const message *m, uint32_t number)
{
    const fleet *f = r->fleet;
    const circumstances place = r->vehicle != NULL ? BIT(AT_VEHICLE) : BIT(AT_DEPOT);
    if (m->seen_in == f->readings) {
        report(f, REPEATED, place, m);
    } else if (number < r->newest[m->vehicle][m->stream] && (r->vehicle != NULL || !traffic_may_come_from_copy(f, m))) {
        report(f, REORDERED, place, m);
    }
}

static void on_stored(void *ctx, const tf_event *event)
{
    reading *r = ctx;
    const fleet *f = r->fleet;
    tf_slice body;
    body.data = tf_event_bytes(event, "body", &body.len);
    if (body.len == 0) { /* retained.c checks the effect of a clearing */
        return;
    }
    const uint32_t number = ledger_identify(&f->ledger, body);
    message *m = &f->ledger.messages[number];
    if (!IS_RETAINED(m->stream)) { /* a relay appends those again, with a new time, to get them across a gap */
        check_order(r, m, number);
    }
    m->seen_in = f->readings;
    r->newest[m->vehicle][m->stream] = number;
    if (r->vehicle != NULL) {
        check_on_vehicle(r, m);
    } else {
        check_at_depot(r, m, event);
        billing_check_row(f->billing, event, number);
    }
}

static void read_store(fleet *f, shell *s, const vehicle *v)
{
    reading r = {.fleet = f, .vehicle = v};
    if (v != NULL && v->role != MEMBER) { /* no depot tells it the time, so the subscription might wait */
        machine_install_ntp(s->machine);
    }
    const shell_command sub = {"alice", .pattern = v != NULL ? "*" : "cars/*", .on_message = on_stored, .ctx = &r};
    f->readings++;
    REQUIRE(shell_run(s, &sub));
    if (r.alternations >= CLONE_ALTERNATIONS && !f->shift.has_key_conflict) {
        found(CLONE_UNNOTICED, fleet_circumstances(f, f->shift.focus->name), "%u alternations", r.alternations);
    }
}

/* -- delays -------------------------------------------------------------------------------------------------------- */

/* Slow and dead routes, noisy neighbors, wrong clocks, reloads and all incidents of other vehicles excuse no delay. */
static tf_time allowed_delay(const message *m, circumstances given)
{
    const direction way = streams[m->stream].direction;
    const bool passes_broker = HAS(given, AT_BROKER) || m->stream == ORDER;
    circumstances excuses = INTERRUPTS | (way == UP ? BIT(MAY_NOT_WRITE) : BIT(AGENT_SLEEPS));
    if (passes_broker) {
        excuses |= BIT(BROKER_DOWN) | BIT(BROKER_RESETS);
    } else if (HAS(given, TWO_RELAYS) && (given & (BIT(RELAY_UNLISTED) | BIT(DEAD_ROUTE) | BIT(SLOW_ROUTE))) == 0) {
        excuses &= ~BIT(DEPOT_RESTART);
    }
    if (m->stream == PHOTO) { /* it waits behind the video of the same client */
        excuses |= BIT(CLOSED_CHANNEL);
    }
    if ((given & excuses) != 0) {
        return TF_NEVER;
    }
    if ((given & POOR_LINKS) != 0) {
        return PATIENT;
    }
    return HAS(given, DEPOT_RESTART) || (passes_broker && HAS(given, REFUSED_TOPIC)) ? DETOUR : PROMPT;
}

static void check_delay(const fleet *f, const message *m, circumstances place, tf_time arrived_at)
{
    const circumstances given = traffic_circumstances(f, m) | place;
    for (EACH_VEHICLE(v, f)) {
        if (v->name == m->name && v->was_full && !HAS(given, SHARED_CARDS)) {
            return;
        }
    }
    if (arrived_at != TF_NEVER && arrived_at - m->sent_at > allowed_delay(m, given)) {
        found(LATE, given, "%s took %.1f s", ledger_describe(&f->ledger, (uint32_t)(m - f->ledger.messages)),
              (double)(arrived_at - m->sent_at) / TF_SECOND);
    }
}

/* -- what is missing ----------------------------------------------------------------------------------------------- */

/* Returns the time of arrival, or TF_NEVER. */
static tf_time check_delivery(const device *d, const message *m)
{
    const fleet *f = d->fleet;
    const tf_time arrived_at = d->arrivals[m - f->ledger.messages];
    const bool is_owed = d == &f->broker ? m->stream != DEBUG : m->sent_at > d->mqtt.subscribed_at;
    if (arrived_at == 0 && is_owed && traffic_is_for(d, m)) {
        found(NOT_DELIVERED, traffic_circumstances(f, m) | device_place(d), "%s lacks %s",
              d == &f->broker ? "broker" : d->mqtt.config.name,
              ledger_describe(&f->ledger, (uint32_t)(m - f->ledger.messages)));
    }
    return arrived_at != 0 ? arrived_at : TF_NEVER;
}

/* True if the vehicle may have deleted the message although the depot lacks it. */
static bool may_be_trimmed(const fleet *f, const message *m, newer after)
{
    const circumstances given = traffic_circumstances(f, m);
    const bool has_limits = HAS(given, SHORT_QUEUES) && streams[m->stream].channel != MERGED;
    if (has_limits && after.count + RETAINED_TOPICS > SHORT_QUEUE) { /* their copies count too */
        return true;
    }
    if (has_limits && HAS(given, LONG_OUTAGE) && world_now() > m->sent_at + SHORT_AGE) {
        return true;
    }
    return m->is_before_restore && f->vehicles[m->vehicle].has_deleted_sent;
}

/* The depot's retention has deleted the message. */
static void check_loss_to_broker(const fleet *f, const message *m)
{
    bool has_reached_depot = false;
    const size_t number = (size_t)(m - f->ledger.messages);
    for (unsigned i = 0; i < f->depot_count; i++) {
        has_reached_depot |= f->depots[i].backend.arrivals[number] != 0;
    }
    const bool is_owed =
        has_reached_depot && traffic_is_for(&f->broker, m) && m->stream != DEBUG && !m->is_before_restore;
    if (is_owed && f->broker.arrivals[number] == 0 && is_of_this_shift(f, m) && !f->shift.has_logged_loss) {
        report(f, LOSS_NOT_REPORTED, BIT(AT_BROKER), m);
    }
}

/* With keep_unread, a full depot deletes what its readers have had. An earlier audit has checked that they did. */
static bool has_given_way(const fleet *f, const message *m)
{
    return f->shift.was_trimmed[m->name][m->stream] && m->stored_in != 0;
}

/* Beside keep_unread, the age too deletes only what an earlier audit has checked. */
static bool is_too_old(const fleet *f, const message *m)
{
    const bool has_age = !HAS(f->plan->setup, NO_LIMITS) && f->readers == NULL;
    return has_age && world_now() > m->sent_at + DEPOT_AGE && (m->stored_in != 0 || HAS(f->plan->setup, SMALL_DEPOT));
}

static void account_for_push(fleet *f, message *m, newer after)
{
    const circumstances setup = f->plan->setup;
    /* The sources of a merged channel have no common order, so earlier messages can push this one out too. */
    const bool exceeds_share = after.bytes >= (uint64_t)DEPOT_SHARE || streams[m->stream].channel == MERGED;
    if (m->stored_in != f->audits && !readers_have_had(f->readers, m)) {
        m->is_written_off = true;
        if (is_too_old(f, m) || has_given_way(f, m) || (HAS(setup, SMALL_DEPOT) && exceeds_share) ||
            (m->stored_in == 0 && f->vehicles[m->vehicle].role != MEMBER)) {
            check_loss_to_broker(f, m);
            return;
        }
        if (m->stored_in == 0 && m->held_in != f->audits && may_be_trimmed(f, m, after)) {
            world_log("lost on its vehicle: %s", ledger_describe(&f->ledger, (uint32_t)(m - f->ledger.messages)));
            f->losses[m->name]++;
        } else {
            report(f, NOT_STORED, BIT(AT_DEPOT), m);
        }
    } else if (is_of_this_shift(f, m)) {
        tf_time first = TF_NEVER;
        for (EACH_DEPOT(d, f)) {
            first = tf_time_min(first, check_delivery(&d->backend, m));
            (void)check_delivery(&d->logger, m);
        }
        check_delay(f, m, BIT(AT_DEPOT), first);
        check_delay(f, m, BIT(AT_BROKER), check_delivery(&f->broker, m));
    }
}

/* A card that is short of space may delete a command, which must reach the agent all the same. */
static bool may_have_trimmed(const vehicle *v, const message *m)
{
    const bool has_arrived = v->agent.arrivals[m - v->fleet->ledger.messages] != 0;
    const bool is_due = v->role == MEMBER && world_now() < m->sent_at + COMMAND_AGE;
    return v->has_trimmed_commands && v->name == m->name && (has_arrived || is_due);
}

/* It was sent to a parked vehicle, and has waited at the depot for too long. */
static bool is_stale(const fleet *f, const message *m, tf_time arrived_at)
{
    const bool is_after_traffic = m->sent_at > f->shift.began_at + BUSY_TIME + TF_SECOND;
    return is_after_traffic && !IS_RETAINED(m->stream) && arrived_at != TF_NEVER &&
           arrived_at > m->sent_at + COMMAND_AGE + HOUR;
}

static void account_for_command(const vehicle *v, const message *m)
{
    const fleet *f = v->fleet;
    if (m->store == v->store) {
        const tf_time arrived_at = check_delivery(&v->agent, m);
        check_delay(f, m, BIT(AT_VEHICLE), arrived_at);
        (void)check_delivery(&v->logger, m);
        if (is_stale(f, m, arrived_at)) {
            report(f, EXPIRED_DELIVERED, BIT(AT_VEHICLE), m);
        }
    } else if (m->store == 0 && world_now() < m->sent_at + COMMAND_AGE) {
        report(f, NOT_STORED, BIT(AT_VEHICLE), m);
    } else if (m->store == 0 && !v->has_logged_loss) {
        report(f, LOSS_NOT_REPORTED, BIT(AT_VEHICLE), m);
    }
}

static void account_for(fleet *f, message *m, newer after)
{
    const stream *s = &streams[m->stream];
    m->is_written_off |= s->expires && fleet_may_misjudge_age(f, m);
    if (m->acked_at == 0 || m->size == 0 || m->is_written_off || (s->expires && world_now() > m->sent_at + LIFETIME)) {
        return;
    }
    if (s->direction == UP) {
        account_for_push(f, m, after);
    }
    for (EACH_VEHICLE(v, f)) {
        if (s->direction == DOWN && m->store == 0 && may_have_trimmed(v, m)) {
            m->store = v->store;
        }
        if (v->role != MEMBER || v->name != m->name || !is_of_this_shift(f, m)) {
            continue;
        }
        if (s->direction == DOWN) {
            account_for_command(v, m);
        } else if (m->vehicle == v->index) {
            check_delay(f, m, BIT(AT_VEHICLE), check_delivery(&v->agent, m));
            (void)check_delivery(&v->logger, m);
        }
    }
}

void audit(fleet *f)
{
    newer after[NAMES_MAX][CHANNEL_COUNT] = {0};
    world_log("== the operator audits");
    f->audits++;
    readers_catch_up(f->readers);
    billing_catch_up(f->billing);
    read_store(f, &f->depots[f->audits % f->depot_count].shell, NULL);
    readers_lose_database(f->readers);
    for (EACH_VEHICLE(v, f)) {
        read_store(f, &v->shell, v);
    }
    for (message *m = &f->ledger.messages[f->ledger.last]; m > f->ledger.messages; m--) {
        newer *n = &after[m->name][streams[m->stream].channel];
        n->count++;
        n->bytes += m->size + OVERHEAD;
        account_for(f, m, *n);
    }
    for (unsigned name = 0; name < NAMES_MAX; name++) {
        if (f->losses[name] > 0 && operator_reported_losses(f, name) < f->losses[name]) {
            found(LOSS_NOT_REPORTED, fleet_circumstances(f, name) | BIT(AT_DEPOT), "car%u has lost %u messages", name,
                  f->losses[name]);
        }
    }
}
