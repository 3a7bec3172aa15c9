#include "node/relay/meter/meter.h"

#include <stdlib.h>

#include "node/client/client_lease.h"
#include "node/relay/meter/counters.h"
#include "node/relay/meter/file.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/loop.h"
#include "node/runtime/node_policy.h"
#include "node/runtime/peer.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"

#define READ_EVERY TF_SECOND
#define READ_EVERY_NEAR_LIMIT (200 * TF_MS) /* a backlog overshoots by this, and by what is in flight */
#define NEAR_READINGS 10u                   /* the limit is near if this many more like the last would reach it */
#define ANSWER_WAIT (30 * TF_SECOND)        /* for a peer's clock; long enough for a modem to connect */
#define ASK_EVERY (3600 * TF_SECOND)        /* in case that clock was corrected; it costs 0.2 MB a month */
#define NO_COUNTERS "nothing is counted: cannot read the interfaces' counters in /proc"
#define NO_INTERFACE "nothing is counted: no interface matches metered=; check the name and the modem"

typedef struct meter {
    const tf_front_host *host;
    tf_meter_file *file; /* NULL: no limit has been set in this run */
    tf_meter_usage usage;
    tf_meter_counters counters; /* as last read */
    tf_meter_level level;
    tf_timer timer;
    tf_time awaits_answer_until;
    const char *count_problem; /* why the last reading counted nothing, or NULL */
} meter;

static bool is_on(const meter *m)
{
    return m != NULL && m->file != NULL && m->host->config->metered_bytes != 0;
}

/* -- the date ------------------------------------------------------------------------------------------------------ */

/* The client of the first configured peer that has answered a report, or NULL. */
static tf_client *find_clock_source(const tf_front_host *host)
{
    for (size_t i = 0; i < host->config->peer_count; i++) {
        const tf_config_peer *configured = &host->config->peers[i];
        const tf_peer *peer = configured->has_uri ? tf_peer_find(host->node, &configured->key) : NULL;
        if (peer != NULL && tf_client_peer_wall(tf_peer_client(peer)) != 0) {
            return tf_peer_client(peer);
        }
    }
    return NULL;
}

/* Without an answer, the own clock only advances the date: a machine without a battery starts in the past. */
static bool trusts_own_date(const meter *m, tf_date own, tf_time now)
{
    const unsigned day = m->host->config->metered_day;
    const tf_date saved = m->usage.current.date;
    if (!tf_date_is_known(saved)) {
        return true;
    }
    return now >= m->awaits_answer_until && tf_period_of(own, day) >= tf_period_of(saved, day);
}

static void follow_date(meter *m, tf_time now)
{
    const unsigned day = m->host->config->metered_day;
    const tf_date own = tf_date_of(tf_edge_wall_ms());
    tf_client *source = find_clock_source(m->host);
    if (source != NULL) {
        (void)tf_local_hub_enter(m->host->node);
        const tf_date told = tf_date_of(tf_client_peer_wall(source));
        tf_meter_usage_set_date(&m->usage, tf_date_is_known(told) ? told : own, day);
        tf_client_renew_report(source, now, ASK_EVERY);
        m->awaits_answer_until = now + ANSWER_WAIT;
    } else if (trusts_own_date(m, own, now)) {
        tf_meter_usage_set_date(&m->usage, own, day);
    }
}

/* -- the total ----------------------------------------------------------------------------------------------------- */

static void set_count_problem(meter *m, const char *problem)
{
    if (problem != NULL && m->count_problem == NULL) {
        TF_LOG(m->host->log, TF_LOG_WARN, "metered_not_counted", NULL, tf_log_str("reason", problem));
    }
    m->count_problem = problem;
}

/* Returns the bytes since the last reading. */
static uint64_t count(meter *m)
{
    const tf_meter_reading *reading = &m->counters.reading;
    if (!tf_meter_read_counters(&m->counters, m->host->config)) {
        set_count_problem(m, NO_COUNTERS);
        return 0;
    }
    set_count_problem(m, reading->count == 0 ? NO_INTERFACE : NULL);
    return tf_meter_usage_count(&m->usage, reading, m->host->config->metered_day);
}

static void apply_level(meter *m)
{
    static const char *const events[] = {
        [TF_METER_LOW] = "metered_low", [TF_METER_HIGH] = "metered_high", [TF_METER_AT_LIMIT] = "metered_limit"};
    const uint64_t limit = m->host->config->metered_bytes;
    const tf_meter_level level = tf_meter_usage_level(&m->usage, limit);
    if (level == m->level) {
        return;
    }
    m->level = level;
    TF_LOG(m->host->log, level == TF_METER_LOW ? TF_LOG_INFO : TF_LOG_WARN, events[level], NULL,
           tf_log_uint("used", m->usage.current.total), tf_log_uint("limit", limit));
    tf_node_set_warning(m->host->node, TF_WARNING_METERED_HIGH, level == TF_METER_HIGH);
    tf_node_set_at_metered_limit(m->host->node, level == TF_METER_AT_LIMIT);
}

/* It counts first, so that a new period does not inherit the bytes of a long time without readings. */
static void update(void *ctx)
{
    meter *m = ctx;
    const tf_time now = tf_edge_now();
    const uint64_t limit = m->host->config->metered_bytes;
    const uint64_t growth = count(m);
    follow_date(m, now);
    apply_level(m);
    tf_meter_file_update(m->file, &m->usage, limit, now);
    const bool is_near = m->level != TF_METER_AT_LIMIT && m->usage.current.total + NEAR_READINGS * growth >= limit;
    tf_timer_set(&m->timer, now + (is_near ? READ_EVERY_NEAR_LIMIT : READ_EVERY));
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err configure(meter *m)
{
    if (m->host->config->metered_bytes == 0) {
        tf_timer_stop(&m->timer);
        apply_level(m);
        return TF_OK;
    }
    if (m->file == NULL) {
        m->file = tf_meter_file_open(m->host->data, m->host->log, &m->usage);
    }
    if (m->file == NULL) {
        return TF_ERR_NOMEM;
    }
    update(m);
    return TF_OK;
}

/* The event loop has not run yet, so a saved total holds the channels before any session begins. */
static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    meter *m = *front = malloc(sizeof(*m));
    if (m == NULL) {
        return TF_ERR_NOMEM;
    }
    *m = (meter){.host = host, .awaits_answer_until = tf_edge_now() + ANSWER_WAIT};
    tf_timer_init(&m->timer, host->node, update, m);
    return configure(m);
}

static tf_err reload(void *front, bool is_accepted)
{
    return is_accepted ? configure(front) : TF_OK;
}

static void free_front(void *front)
{
    meter *m = front;
    tf_timer_stop(&m->timer);
    if (is_on(m)) {
        (void)count(m);
    }
    if (m->file != NULL) {
        tf_meter_file_close(m->file, &m->usage);
    }
    free(m);
}

/* -- reports ------------------------------------------------------------------------------------------------------- */

static json_t *next_reset(const meter *m)
{
    if (!tf_date_is_known(m->usage.current.date)) {
        return json_null();
    }
    const tf_date reset = tf_period_next_reset(m->usage.current.date, m->host->config->metered_day);
    return json_sprintf("%04d-%02d-%02d", reset.year, reset.month, reset.day);
}

static json_t *counted_interfaces(const tf_meter_counters *counters)
{
    json_t *names = json_array();
    for (size_t i = 0; i < counters->reading.count; i++) {
        if (!counters->reading.is_repeat[i]) {
            (void)json_array_append_new(names, json_string(counters->names[i]));
        }
    }
    return names;
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    const meter *m = front;
    if (!is_on(m)) {
        return json_null();
    }
    const tf_config *config = m->host->config;
    const char *problem = m->count_problem != NULL ? m->count_problem : tf_meter_file_problem(m->file);
    return json_pack("{sI sI sb si so so so?}", "used_bytes", (json_int_t)m->usage.current.total, "limit_bytes",
                     (json_int_t)config->metered_bytes, "at_limit", m->level == TF_METER_AT_LIMIT, "day",
                     (int)config->metered_day, "resets", next_reset(m), "interfaces", counted_interfaces(&m->counters),
                     "problem", problem[0] != '\0' ? json_string(problem) : NULL);
}

static bool metrics(const void *front, struct evbuffer *out)
{
    const meter *m = front;
    const bool exists = is_on(m);
    return tf_metrics_put(out, "twofold_metered_used_bytes", "Bytes on metered interfaces since the monthly reset.",
                          exists, exists ? (int64_t)m->usage.current.total : 0) &&
           tf_metrics_put(out, "twofold_metered_limit_bytes", "The value of [limits] metered_bytes.", exists,
                          exists ? (int64_t)m->host->config->metered_bytes : 0);
}

const tf_front_kind tf_meter_front = {
    .name = "metered", .start = start, .reload = reload, .status = status, .metrics = metrics, .free = free_front};
