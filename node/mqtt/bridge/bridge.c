#include "node/mqtt/bridge/bridge.h"

#include <stdlib.h>

#include "node/base/backoff.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/bridge/aside.h"
#include "node/mqtt/bridge/echoes.h"
#include "node/mqtt/bridge/journal.h"
#include "node/mqtt/bridge/problem.h"
#include "node/mqtt/bridge/pull.h"
#include "node/mqtt/bridge/push.h"
#include "node/mqtt/bridge/resend.h"
#include "node/mqtt/bridge/socket.h"
#include "node/mqtt/bridge/values.h"
#include "node/mqtt/codec/topic.h"
#include "node/rpc/bridge_report.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define DRAIN_LIMIT (3 * TF_SECOND)
#define READ_LIMIT (5 * TF_SECOND) /* the first connection waits at most so long for the retained values to be read */
#define READ_POLL (20 * TF_MS)     /* they usually take a few turns */
#define SAVE_EVERY (5 * TF_SECOND)
#define BACKOFF_MOST (15 * TF_SECOND)
#define REPORT_EVERY (60 * TF_SECOND) /* conditions that can apply to every message */

typedef enum tally_kind { THROTTLED, LOWERED, UNRETAINED, ECHOES, TALLIES } tally_kind;

/* How much of a counter the log has reported. */
typedef struct tally {
    uint64_t count;
    tf_time report_at;
} tally;

struct tf_mqtt_bridge {
    tf_mqtt_bridge_context context;
    tf_mqtt_ledger *ledger;
    tf_mqtt_outflow *outflow;
    tf_mqtt_journal *journal;
    tf_mqtt_protocol *protocol;
    tf_mqtt_push *push;
    tf_mqtt_pull *pull;
    tf_mqtt_aside *aside;
    tf_mqtt_resend *resend;
    tf_mqtt_socket *socket; /* NULL: it waits for `dial_at` */
    bool is_open;           /* the protocol runs on the socket */
    bool is_online;
    bool awaits_store; /* before it dials */
    bool has_stored;   /* in this run */
    bool has_gap;      /* after which the retained messages have yet to be sent again */
    size_t needed;     /* of input */
    tf_backoff backoff;
    tf_time read_by;
    tf_time dial_at;
    tf_time save_at;
    tf_time drain_by; /* TF_NEVER: it is not draining */
    tf_mqtt_problem refusal;
    tf_mqtt_problem filter_refusal;
    tf_mqtt_problem message_refusal; /* the broker has taken no message since */
    char offline_because[TF_WHY_MAX];
    char last_refusal[TF_WHY_MAX];
    bool overlaps; /* a pull may match what a push sends */
    uint64_t sessions_lost;
    uint64_t lowered_filters;
    uint64_t echo_count;
    uint64_t unconfirmed;
    tally tallies[TALLIES];
    tf_mqtt_echoes echoes;
};

static void on_write(void *ctx, tf_slice bytes)
{
    const tf_mqtt_bridge *bridge = ctx;
    tf_mqtt_socket_write(bridge->socket, bytes, tf_mqtt_journal_is_behind(bridge->journal));
}

static bool is_echo(tf_mqtt_bridge *bridge, const tf_mqtt_packet *publish)
{
    return tf_mqtt_echoes_match(&bridge->echoes, tf_edge_now(), publish) &&
           tf_mqtt_echoes_take(&bridge->echoes, publish, tf_mqtt_outflow_is_in_flight(bridge->outflow, publish));
}

static tf_mqtt_verdict on_message(void *ctx, const tf_mqtt_packet *publish, const char *fault, uint64_t ticket)
{
    tf_mqtt_bridge *bridge = ctx;
    if (fault == NULL && is_echo(bridge, publish)) {
        bridge->echo_count++;
        return TF_MQTT_VERDICT_DISCARDED;
    }
    tf_mqtt_verdict verdict = tf_mqtt_pull_take(bridge->pull, publish, fault, ticket);
    bridge->has_stored = bridge->has_stored || verdict == TF_MQTT_VERDICT_STORING;
    return verdict;
}

static uint64_t unsent_rules(const tf_mqtt_bridge *bridge)
{
    return tf_mqtt_outflow_terms(bridge->outflow)->has_retain ? tf_mqtt_ledger_unsent_rules(bridge->ledger) : 0;
}

static void on_connected(void *ctx, bool is_persistent, bool marks_live)
{
    tf_mqtt_bridge *bridge = ctx;
    const tf_mqtt_bridge_context *context = &bridge->context;
    const tf_mqtt_terms *terms = tf_mqtt_outflow_terms(bridge->outflow);
    const tf_time now = tf_edge_now();
    if (tf_mqtt_ledger_connect(bridge->ledger, now, terms->has_session, is_persistent, marks_live)) {
        bridge->sessions_lost++;
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_session_lost", tf_log_str("broker", context->settings->uri),
                           tf_log_str("reason", context->settings->rule_counts[TF_BRIDGE_PULL] > 0
                                                    ? "messages that the broker had queued for the pull are gone"
                                                    : "the broker may have lost retained messages too"));
    }
    tf_mqtt_echoes_connect(&bridge->echoes, now, terms->is_complete);
    uint64_t unsent = unsent_rules(bridge);
    if (unsent != 0 && (!terms->has_session || !tf_mqtt_push_owes_values(bridge->push))) {
        tf_mqtt_push_send_values(bridge->push, unsent);
    }
}

static void on_granted(void *ctx, const tf_mqtt_remote_filter *filter, uint8_t qos)
{
    tf_mqtt_bridge *bridge = ctx;
    tf_mqtt_ledger_note_grant(bridge->ledger, tf_edge_now());
    const bool is_unacknowledged = qos == 0 && bridge->context.settings->max_qos > 0;
    if (qos < tf_mqtt_outflow_terms(bridge->outflow)->max_qos || is_unacknowledged) {
        bridge->lowered_filters++;
        TF_MQTT_BRIDGE_LOG(&bridge->context, TF_LOG_WARN, "bridge_qos_lowered",
                           tf_log_bytes("filter", tf_slice_of(filter->text, filter->len)), tf_log_uint("qos", qos),
                           tf_log_str("reason", "the broker has granted the subscription a lower QoS"));
    }
}

static bool comes_back(const tf_mqtt_bridge *bridge, tf_slice topic)
{
    return bridge->overlaps && tf_mqtt_bridge_pulled_topic(bridge->context.settings, topic).len > 0;
}

static bool is_overtaken(void *ctx, const tf_mqtt_outgoing *message)
{
    const tf_mqtt_bridge *bridge = ctx;
    return tf_mqtt_values_is_overtaken(&bridge->context, message);
}

static void on_sent(void *ctx, const tf_mqtt_packet *publish)
{
    tf_mqtt_bridge *bridge = ctx;
    if (comes_back(bridge, publish->topic)) {
        tf_mqtt_echoes_expect(&bridge->echoes, tf_edge_now(), publish);
    }
}

static void settle_retry(void *ctx, const tf_mqtt_outgoing *message)
{
    const tf_mqtt_bridge *bridge = ctx;
    if (message->retry != TF_MQTT_RETRY_NONE) {
        tf_mqtt_resend_settle(bridge->resend, message);
    }
}

static void on_accepted(void *ctx, const tf_mqtt_outgoing *message)
{
    tf_mqtt_bridge *bridge = ctx;
    settle_retry(bridge, message);
    tf_mqtt_problem_clear(&bridge->message_refusal, &bridge->context, bridge->context.settings->uri);
    if (message->retain && comes_back(bridge, message->topic)) {
        const tf_mqtt_packet publish = {.topic = message->topic, .payload = message->payload};
        tf_mqtt_ledger_note_pushed(bridge->ledger, &publish, tf_slice_str(message->source), message->seq);
    }
}

static void on_refused(void *ctx, const tf_mqtt_outgoing *message, tf_mqtt_stall_kind kind, const tf_mqtt_cause *cause)
{
    tf_mqtt_bridge *bridge = ctx;
    const tf_mqtt_bridge_context *context = &bridge->context;
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "%s", tf_mqtt_stall_text(kind));
    tf_mqtt_cause_append(cause, reason);
    TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_refused", tf_log_str("source", message->source),
                       tf_log_uint("seq", message->seq), tf_log_bytes("topic", message->topic),
                       tf_log_str("reason", reason), tf_log_str("moved_to", context->settings->refused_channel));
    tf_mqtt_refusal_describe(message, kind, cause, bridge->last_refusal);
    const bool holds_topic = message->retry == TF_MQTT_RETRY_NONE && cause->reason != TF_MQTT_PACKET_TOO_LARGE;
    if (holds_topic && !tf_mqtt_problem_is_set(&bridge->message_refusal)) {
        tf_mqtt_problem_set(&bridge->message_refusal, context, context->settings->uri, tf_mqtt_stall_code(kind),
                            bridge->last_refusal);
    }
}

static bool has_overlap(const tf_mqtt_bridge *bridge)
{
    const tf_mqtt_bridge_settings *settings = bridge->context.settings;
    size_t count = 0;
    const tf_mqtt_remote_filter *filters = tf_mqtt_ledger_filters(bridge->ledger, &count);
    for (size_t i = 0; i < settings->rule_counts[TF_BRIDGE_PUSH]; i++) {
        char pushed[TF_MQTT_BRIDGE_FILTER_MAX];
        const tf_mqtt_bridge_rule *rule = &settings->rules[TF_BRIDGE_PUSH][i];
        (void)snprintf(pushed, sizeof(pushed), "%s%s", rule->prefix, rule->filter);
        for (size_t n = 0; n < count; n++) {
            const tf_mqtt_remote_filter *filter = &filters[n];
            if (filter->state == TF_MQTT_FILTER_WANTED &&
                tf_mqtt_filters_overlap(tf_slice_of(filter->text, filter->len), tf_slice_str(pushed))) {
                return true;
            }
        }
    }
    return false;
}

tf_mqtt_bridge *tf_mqtt_bridge_new(const tf_mqtt_bridge_context *context)
{
    const tf_mqtt_bridge_settings *settings = context->settings;
    tf_mqtt_bridge *bridge = calloc(1, sizeof(*bridge));
    if (bridge == NULL) {
        return NULL;
    }
    bridge->context = *context;
    bridge->drain_by = TF_NEVER;
    bridge->ledger = tf_mqtt_ledger_new(&bridge->context);
    bridge->outflow = tf_mqtt_outflow_new(context->view.mem, context->view.instance);
    if (bridge->ledger != NULL && bridge->outflow != NULL) {
        tf_mqtt_outflow_configure(bridge->outflow, &(tf_mqtt_outflow_config){.rate = settings->rate,
                                                                             .sets_aside = !settings->stalls,
                                                                             .is_overtaken = is_overtaken,
                                                                             .sent = on_sent,
                                                                             .accepted = on_accepted,
                                                                             .expired = settle_retry,
                                                                             .refused = on_refused,
                                                                             .ctx = bridge});
        bridge->overlaps = has_overlap(bridge);
        /* A session shows whether the broker still has the retained messages that were pushed. */
        tf_mqtt_protocol_config config = {.mem = context->view.mem,
                                          .outflow = bridge->outflow,
                                          .version = settings->version,
                                          .max_qos = settings->max_qos,
                                          .keepalive_s = settings->keepalive_s,
                                          .keeps_session = settings->retain,
                                          .client_id = tf_slice_str(settings->client_id),
                                          .user = tf_slice_str(settings->user),
                                          .password = tf_slice_str(settings->password),
                                          .write = on_write,
                                          .message = on_message,
                                          .connected = on_connected,
                                          .granted = on_granted,
                                          .ctx = bridge};
        config.filters = tf_mqtt_ledger_filters(bridge->ledger, &config.filter_count);
        bridge->protocol = tf_mqtt_protocol_new(&config);
        bridge->journal = tf_mqtt_journal_new(&bridge->context, bridge->outflow);
        bridge->push = tf_mqtt_push_new(&bridge->context, bridge->outflow, bridge->ledger);
        bridge->pull = tf_mqtt_pull_new(&bridge->context, bridge->ledger);
        bridge->aside = tf_mqtt_aside_new(&bridge->context, bridge->outflow);
        bridge->resend = tf_mqtt_resend_new(&bridge->context, bridge->outflow);
    }
    if (bridge->protocol == NULL || bridge->push == NULL || bridge->pull == NULL || bridge->aside == NULL ||
        bridge->resend == NULL || bridge->journal == NULL) {
        tf_mqtt_bridge_free(bridge);
        return NULL;
    }
    bridge->read_by = tf_edge_now() + READ_LIMIT;
    return bridge;
}

static bool needs_saving(const tf_mqtt_bridge *bridge)
{
    return tf_mqtt_ledger_has_changed(bridge->ledger) && tf_mqtt_protocol_unsettled(bridge->protocol) == 0;
}

void tf_mqtt_bridge_free(tf_mqtt_bridge *bridge)
{
    if (bridge == NULL) {
        return;
    }
    if (bridge->protocol != NULL) {
        tf_mqtt_protocol_close(bridge->protocol, tf_edge_now());
        if (tf_mqtt_protocol_unsettled(bridge->protocol) == 0) {
            tf_mqtt_ledger_close(bridge->ledger);
        }
    }
    tf_mqtt_socket_free(bridge->socket);
    tf_mqtt_journal_free(bridge->journal);
    tf_mqtt_resend_free(bridge->resend);
    tf_mqtt_aside_free(bridge->aside);
    tf_mqtt_pull_free(bridge->pull);
    tf_mqtt_push_free(bridge->push);
    tf_mqtt_protocol_free(bridge->protocol);
    tf_mqtt_outflow_free(bridge->outflow);
    tf_mqtt_ledger_free(bridge->ledger);
    free(bridge);
}

void tf_mqtt_bridge_set_routes(tf_mqtt_bridge *bridge, const tf_mqtt_routes *routes)
{
    bridge->context.routes = routes;
    tf_mqtt_push_reload(bridge->push);
}

/* -- the connection ------------------------------------------------------------------------------------------------ */

static void drop_socket(tf_mqtt_bridge *bridge, tf_time now)
{
    tf_mqtt_socket_free(bridge->socket);
    bridge->socket = NULL;
    bridge->is_open = bridge->is_online = false;
    tf_backoff_down(&bridge->backoff, now);
    bridge->dial_at = now + tf_backoff_until_allowed(&bridge->backoff, now);
}

static void go_offline(tf_mqtt_bridge *bridge, tf_time now, const char *why, bool is_refusal)
{
    const tf_mqtt_bridge_context *context = &bridge->context;
    char printable[TF_WHY_MAX];
    tf_bridge_reason_set(printable, tf_slice_str(why));
    if (is_refusal) {
        tf_mqtt_problem_set(&bridge->refusal, context, context->settings->uri, tf_slice_str("refused"), why);
    } else if (bridge->drain_by == TF_NEVER && strcmp(printable, bridge->offline_because) != 0) {
        bridge->refusal = (tf_mqtt_problem){0};
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_offline", tf_log_str("broker", context->settings->uri),
                           tf_log_str("reason", printable));
    }
    memcpy(bridge->offline_because, printable, sizeof(printable));
    bool is_searching = bridge->is_online && tf_mqtt_outflow_is_searching(bridge->outflow);
    drop_socket(bridge, now);
    if (!is_searching) {
        bridge->dial_at = now + tf_backoff_next(&bridge->backoff, tf_edge_rand(), now, BACKOFF_MOST);
    }
    if (is_refusal) {
        tf_time pause = tf_backoff_refused(&bridge->backoff, now, TF_COSTLY_PAUSE_MAX, context->view.instance ^ now);
        bridge->dial_at = tf_time_max(bridge->dial_at, now + pause);
    }
}

/* The broker's own explanation counts more than the socket's. */
static void hang_up(tf_mqtt_bridge *bridge, tf_time now)
{
    char why[TF_WHY_MAX];
    bool is_refusal = false;
    const char *problem = tf_mqtt_socket_problem(bridge->socket, &is_refusal);
    bool has_ending = bridge->is_open && tf_mqtt_protocol_phase(bridge->protocol) == TF_MQTT_PHASE_OFFLINE;
    tf_mqtt_protocol_lost(bridge->protocol, now);
    if (bridge->is_open && tf_mqtt_protocol_ending(bridge->protocol)->falls_back) {
        TF_MQTT_BRIDGE_LOG(&bridge->context, TF_LOG_DEBUG, "bridge_falls_back",
                           tf_log_str("reason", "the broker did not accept Mosquitto's bridge flag"));
        drop_socket(bridge, now);
        return;
    }
    if (has_ending || problem == NULL) {
        const tf_mqtt_ending *ending = tf_mqtt_protocol_ending(bridge->protocol);
        (void)tf_why(why, "%s", ending->text);
        tf_mqtt_cause_append(&ending->cause, why);
        is_refusal = ending->is_refusal;
    } else {
        (void)tf_why(why, "%s", problem);
    }
    go_offline(bridge, now, why, is_refusal);
}

static void note_online(tf_mqtt_bridge *bridge, tf_time now)
{
    const tf_mqtt_bridge_context *context = &bridge->context;
    bridge->is_online = true;
    bridge->offline_because[0] = '\0';
    tf_backoff_up(&bridge->backoff, now);
    tf_mqtt_problem_clear(&bridge->refusal, context, context->settings->uri);
    TF_MQTT_BRIDGE_LOG(context, TF_LOG_INFO, "bridge_online", tf_log_str("broker", context->settings->uri),
                       tf_log_str("client_id", context->settings->client_id));
}

static void check_filters(tf_mqtt_bridge *bridge)
{
    const tf_mqtt_bridge_context *context = &bridge->context;
    size_t count = 0;
    const tf_mqtt_remote_filter *filters = tf_mqtt_ledger_filters(bridge->ledger, &count);
    for (size_t n = 0; n < count; n++) {
        const tf_mqtt_remote_filter *filter = &filters[n];
        if (filter->state == TF_MQTT_FILTER_REFUSED) {
            char why[TF_WHY_MAX];
            (void)tf_why(why, "the broker refused the subscription to %s",
                         tf_quote(tf_slice_of(filter->text, filter->len)).text);
            tf_mqtt_cause_append(&filter->cause, why);
            tf_mqtt_problem_set(&bridge->filter_refusal, context, context->settings->uri, tf_slice_str("refused"), why);
            return;
        }
    }
    tf_mqtt_problem_clear(&bridge->filter_refusal, context, context->settings->uri);
}

static void receive(tf_mqtt_bridge *bridge, tf_time now)
{
    tf_mqtt_socket *socket = bridge->socket;
    tf_mqtt_protocol *protocol = bridge->protocol;
    tf_mqtt_socket_state state = tf_mqtt_socket_run(socket, now, bridge->needed);
    if (state == TF_MQTT_SOCKET_OPEN && !bridge->is_open) {
        bridge->is_open = true;
        tf_mqtt_protocol_open(protocol, now);
    }
    if (bridge->is_open) {
        tf_slice input = tf_mqtt_socket_input(socket);
        tf_mqtt_socket_consume(socket, tf_mqtt_protocol_receive(protocol, now, input, &bridge->needed));
        check_filters(bridge);
    }
    if (state == TF_MQTT_SOCKET_OPEN && now >= tf_mqtt_protocol_deadline(protocol)) {
        tf_mqtt_protocol_tick(protocol, now, tf_mqtt_socket_undelivered(socket));
    }
    if (state == TF_MQTT_SOCKET_ENDED ||
        (bridge->is_open && tf_mqtt_protocol_phase(protocol) == TF_MQTT_PHASE_OFFLINE)) {
        hang_up(bridge, now);
    } else if (!bridge->is_online && tf_mqtt_protocol_phase(protocol) == TF_MQTT_PHASE_ONLINE) {
        note_online(bridge, now);
    }
}

/* While a shared store is down, the bridge loses its lease, and with it the progress that it could not save. */
static uint64_t allowance_of(const tf_mqtt_bridge *bridge)
{
    const tf_store *store = bridge->context.view.store;
    if (store->table->sharing == NULL) {
        return UINT64_MAX;
    }
    const uint64_t unsaved = tf_mqtt_push_unsaved(bridge->push) + tf_mqtt_resend_unsaved(bridge->resend);
    return store->table->sharing->is_reachable(store->ctx) ? tf_excess(TF_MQTT_UNSAVED_MAX, unsaved) : 0;
}

/* True: more may be sent at once. */
static bool transmit(tf_mqtt_bridge *bridge, tf_time now)
{
    int64_t wall_ms = tf_edge_wall_ms() - tf_hub_stepped(bridge->context.view.hub); /* as in the expiries */
    bool has_sent = false;
    tf_mqtt_socket_flush(bridge->socket, bridge->needed > 0);
    uint64_t allowance = allowance_of(bridge);
    while (allowance > 0 && tf_mqtt_socket_has_room(bridge->socket) &&
           tf_mqtt_protocol_send(bridge->protocol, now, wall_ms)) {
        allowance--;
        has_sent = true;
    }
    if (has_sent) {
        tf_mqtt_socket_flush(bridge->socket, bridge->needed > 0);
    }
    return has_sent;
}

/* Each save covers the output that is held when it starts. */
static void save_exchanges(tf_mqtt_bridge *bridge)
{
    if (tf_mqtt_journal_is_busy(bridge->journal)) {
        return;
    }
    tf_mqtt_journal_save(bridge->journal);
    if (tf_mqtt_socket_release(bridge->socket, !tf_mqtt_journal_is_behind(bridge->journal))) {
        tf_mqtt_socket_flush(bridge->socket, bridge->needed > 0);
    }
}

static void dial(tf_mqtt_bridge *bridge, tf_time now)
{
    if (!tf_mqtt_journal_is_loaded(bridge->journal) ||
        (now < bridge->read_by && tf_mqtt_values_are_behind(&bridge->context))) {
        bridge->dial_at = now + READ_POLL;
        return;
    }
    tf_time wait = tf_mqtt_ledger_verify(bridge->ledger);
    bridge->awaits_store = wait > 0;
    if (bridge->awaits_store) {
        bridge->dial_at = now + wait;
        return;
    }
    tf_backoff_dial(&bridge->backoff, now);
    bridge->socket = tf_mqtt_socket_new(&bridge->context);
    bridge->needed = 0;
    if (bridge->socket == NULL) {
        go_offline(bridge, now, "out of memory", false);
    }
}

static void disconnect(tf_mqtt_bridge *bridge, tf_time now)
{
    tf_mqtt_protocol_close(bridge->protocol, now);
    if (bridge->socket != NULL) {
        go_offline(bridge, now, "the bridge has disconnected", false);
    }
}

/* Logs what the counters have gained: the first message at once, and then sums. */
static void report_counts(tf_mqtt_bridge *bridge, tf_time now, tf_time *deadline)
{
    static const char *const texts[TALLIES][2] = {
        [THROTTLED] = {"bridge_throttled", "the broker reports an exceeded quota, so the bridge slows down; set rate"},
        [LOWERED] = {"bridge_qos_lowered", "their QoS exceeds max_qos or the broker's Maximum QoS"},
        [UNRETAINED] = {"bridge_unretained", "the broker has no retained messages; set retain = no"},
        [ECHOES] = {"bridge_echoes", "the broker ignores No Local, so the bridge discards what it sends back"}};
    const tf_mqtt_outflow_counts counts = tf_mqtt_outflow_get_counts(bridge->outflow);
    const uint64_t totals[TALLIES] = {counts.throttled, counts.lowered, counts.unretained, bridge->echo_count};
    for (size_t i = 0; i < TALLIES; i++) {
        tally *t = &bridge->tallies[i];
        if (totals[i] > t->count && now < t->report_at && bridge->drain_by == TF_NEVER) {
            *deadline = tf_time_min(*deadline, t->report_at);
        } else if (totals[i] > t->count) {
            TF_MQTT_BRIDGE_LOG(&bridge->context, TF_LOG_WARN, texts[i][0],
                               tf_log_uint("messages", totals[i] - t->count), tf_log_str("reason", texts[i][1]));
            *t = (tally){totals[i], now + REPORT_EVERY};
        }
    }
    if (counts.unconfirmed > bridge->unconfirmed) {
        TF_MQTT_BRIDGE_LOG(&bridge->context, TF_LOG_WARN, "bridge_lost",
                           tf_log_uint("messages", counts.unconfirmed - bridge->unconfirmed),
                           tf_log_str("reason", "the connection broke while they were on their way at QoS 0"));
        bridge->unconfirmed = counts.unconfirmed;
    }
}

/* The ledger remembers the gap across a restart. */
static void send_values_after_gap(tf_mqtt_bridge *bridge)
{
    if (tf_mqtt_push_take_gap(bridge->push)) {
        tf_mqtt_ledger_note_gap(bridge->ledger);
        bridge->has_gap = true;
    }
    if (bridge->has_gap && bridge->is_online && unsent_rules(bridge) != 0) {
        tf_mqtt_push_send_values(bridge->push, unsent_rules(bridge));
        bridge->has_gap = false;
    }
}

/* Where both sides may have a retained message, the broker's comes first, and is then not pushed back. */
static bool run_push(tf_mqtt_bridge *bridge, tf_time now, tf_time *deadline)
{
    tf_time values_at = bridge->overlaps ? tf_mqtt_ledger_replays_until(bridge->ledger) : 0;
    tf_mqtt_push_hold_values(bridge->push, bridge->is_online ? values_at : TF_NEVER);
    bool has_worked = tf_mqtt_aside_run(bridge->aside, now, deadline);
    has_worked = tf_mqtt_resend_run(bridge->resend, now, bridge->is_online, deadline) || has_worked;
    has_worked = tf_mqtt_push_run(bridge->push, now, bridge->is_online, deadline) || has_worked;
    if (tf_mqtt_outflow_waiting(bridge->outflow)->topics.count == 0) {
        tf_mqtt_problem_clear(&bridge->message_refusal, &bridge->context, bridge->context.settings->uri);
    }
    send_values_after_gap(bridge);
    if (bridge->is_online && tf_mqtt_ledger_unsent_rules(bridge->ledger) != 0 &&
        !tf_mqtt_push_owes_values(bridge->push)) {
        tf_mqtt_ledger_note_sent_rules(bridge->ledger);
    }
    return has_worked;
}

static tf_time next_deadline(const tf_mqtt_bridge *bridge, tf_time now)
{
    tf_time deadline = needs_saving(bridge) ? bridge->save_at : TF_NEVER;
    deadline = tf_time_min(deadline, bridge->drain_by > now ? bridge->drain_by : TF_NEVER);
    if (bridge->socket == NULL) {
        return tf_time_min(deadline, bridge->drain_by == TF_NEVER ? bridge->dial_at : TF_NEVER);
    }
    deadline = tf_time_min(deadline, tf_mqtt_socket_deadline(bridge->socket));
    deadline = tf_time_min(deadline, tf_mqtt_outflow_deadline(bridge->outflow, now));
    return tf_time_min(deadline, tf_mqtt_protocol_deadline(bridge->protocol));
}

bool tf_mqtt_bridge_run(tf_mqtt_bridge *bridge, tf_time now, tf_time *deadline)
{
    bridge->has_stored = false;
    if (!tf_mqtt_pull_run(bridge->pull, bridge->protocol, now, deadline)) {
        disconnect(bridge, now);
        tf_mqtt_protocol_abandon(bridge->protocol);
    }
    if (now >= bridge->save_at && needs_saving(bridge)) {
        tf_mqtt_ledger_save(bridge->ledger);
        bridge->save_at = bridge->is_online ? now + SAVE_EVERY : now;
    }
    if (bridge->socket == NULL && bridge->drain_by == TF_NEVER && now >= bridge->dial_at) {
        dial(bridge, now);
    }
    if (bridge->socket != NULL) {
        receive(bridge, now);
    }
    if (bridge->drain_by != TF_NEVER && (now >= bridge->drain_by || tf_mqtt_protocol_is_idle(bridge->protocol))) {
        disconnect(bridge, now);
    }
    bool has_worked = run_push(bridge, now, deadline);
    if (bridge->is_open) {
        has_worked = transmit(bridge, now) || has_worked;
        has_worked = run_push(bridge, now, deadline) || has_worked;
        save_exchanges(bridge);
        if (tf_mqtt_outflow_waiting_since(bridge->outflow) != TF_NEVER) {
            tf_mqtt_socket_expect_more(bridge->socket);
        }
    }
    report_counts(bridge, now, deadline);
    *deadline = tf_time_min(*deadline, next_deadline(bridge, now));
    return has_worked || bridge->has_stored;
}

void tf_mqtt_bridge_drain(tf_mqtt_bridge *bridge, tf_time now, tf_time qos2_limit, bool unsubscribes)
{
    const bool has_qos2 = tf_mqtt_protocol_has_open_qos2(bridge->protocol);
    bridge->drain_by = tf_time_min(bridge->drain_by, now + (has_qos2 ? qos2_limit : DRAIN_LIMIT));
    tf_mqtt_protocol_drain(bridge->protocol, now, unsubscribes);
    tf_mqtt_push_drain(bridge->push);
    tf_mqtt_resend_drain(bridge->resend);
}

bool tf_mqtt_bridge_is_drained(const tf_mqtt_bridge *bridge)
{
    bool is_busy = tf_mqtt_push_is_busy(bridge->push) || tf_mqtt_aside_is_busy(bridge->aside) ||
                   tf_mqtt_resend_is_busy(bridge->resend);
    return bridge->socket == NULL && (!is_busy || tf_edge_now() >= bridge->drain_by);
}

/* -- status -------------------------------------------------------------------------------------------------------- */

bool tf_mqtt_bridge_is_online(const tf_mqtt_bridge *bridge)
{
    return bridge->is_online;
}

const char *tf_mqtt_bridge_last_refusal(const tf_mqtt_bridge *bridge)
{
    return bridge->last_refusal;
}

tf_mqtt_bridge_counters tf_mqtt_bridge_get_counters(const tf_mqtt_bridge *bridge)
{
    const tf_mqtt_outflow_counts counts = tf_mqtt_outflow_get_counts(bridge->outflow);
    return (tf_mqtt_bridge_counters){.refused_waiting = tf_mqtt_resend_backlog(bridge->resend),
                                     .refused = tf_mqtt_aside_count(bridge->aside),
                                     .throttled = counts.throttled,
                                     .sessions_lost = bridge->sessions_lost,
                                     .qos_lowered = counts.lowered + bridge->lowered_filters,
                                     .unretained = counts.unretained,
                                     .echoes = bridge->echo_count};
}

void tf_mqtt_bridge_get_status(const tf_mqtt_bridge *bridge, tf_bridge_status *out)
{
    *out = (tf_bridge_status){.state = bridge->is_online ? TF_BRIDGE_RUNNING : TF_BRIDGE_WAITING};
    (void)tf_why(out->reason, "%s",
                 bridge->awaits_store ? "pulled retained messages are being looked up in the store"
                                      : bridge->offline_because);
    tf_mqtt_problem_report(&bridge->refusal, bridge->context.settings->uri, out);
    tf_mqtt_push_report(bridge->push, out);
    out->counts[TF_BRIDGE_PUSH].lost += bridge->unconfirmed;
    tf_mqtt_aside_report(bridge->aside, out);
    tf_mqtt_resend_report(bridge->resend, out);
    if (bridge->is_online) {
        tf_mqtt_problem_report(&bridge->message_refusal, bridge->context.settings->uri, out);
    }
    tf_mqtt_pull_report(bridge->pull, out);
    tf_mqtt_problem_report(&bridge->filter_refusal, bridge->context.settings->uri, out);
}

bool tf_mqtt_bridge_has_all_lanes(const tf_mqtt_bridge *bridge)
{
    return tf_mqtt_push_has_all_lanes(bridge->push);
}

bool tf_mqtt_bridge_next_channel(const tf_mqtt_bridge *bridge, const void **position, tf_bridge_channel *out)
{
    bool has_next = tf_mqtt_push_next_channel(bridge->push, position, out);
    if (has_next && out->state == TF_BRIDGE_RUNNING && !bridge->is_online) {
        out->state = TF_BRIDGE_WAITING;
    }
    return has_next;
}
