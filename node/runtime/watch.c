#include "node/runtime/watch.h"

#include <stdio.h>
#include <xxhash.h>

#include "node/runtime/connection.h"
#include "node/runtime/failover.h"
#include "node/runtime/guard.h"
#include "node/runtime/peer_internal.h"
#include "node/runtime/vias.h"

#define LONG_WAIT (1250 * TF_MS)
#define CONFIRMATION (250 * TF_MS)    /* lets a process that was blocked read its sockets before it reports */
#define REPEAT_AFTER (60 * TF_SECOND) /* a cause within a session is reported again only after it was absent so long */
#define CAUSES_MAX 16u

struct tf_watch {
    const tf_peer *peer;
    tf_time offline_since; /* TF_NEVER: online */
    tf_time online_since;
    tf_time report_at; /* TF_NEVER: there is no long wait */
    tf_time forget_at;
    uint64_t reported[CAUSES_MAX]; /* hashes of cause and code */
    size_t reported_count;
    char silence[TF_STREAM_TEXT_MAX]; /* the text of a wait during the first dial */
};

static bool is_transferring(const tf_connection *c)
{
    bool any = tf_conn_is_transferring(c->conn);
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        any = any || tf_leg_is_crawling(leg, tf_edge_now());
    }
    return any;
}

uint32_t tf_peer_window(const tf_peer *peer)
{
    if (peer == NULL) {
        return 0;
    }
    tf_peer_lock(peer);
    const uint32_t window = peer->watch->offline_since == TF_NEVER ? tf_client_window(peer->client) : 0;
    tf_peer_unlock(peer);
    return window;
}

static tf_wait offline_wait(const tf_peer *peer)
{
    tf_wait wait = {.cause = TF_WAIT_UNREACHABLE, .since = tf_time_min(peer->watch->offline_since, tf_edge_now())};
    if (peer->connection != NULL && tf_connection_live_routes(peer->connection) == TF_ROUTES_STREAM) {
        wait.text = tf_slice_str("no reply on the datagram route");
    } else if (peer->failover != NULL) {
        wait.text = tf_slice_str(tf_failover_summarize(peer->failover));
    } else if (peer->vias != NULL && peer->failure.cause != TF_WAIT_REFUSED) {
        wait.text = tf_slice_str(tf_vias_summarize(peer->vias));
    } else if (peer->failure.cause == TF_WAIT_NONE) {
        (void)snprintf(peer->watch->silence, sizeof(peer->watch->silence), "no answer%s",
                       tf_diallers_udp_note(peer->diallers));
        wait.text = tf_slice_str(peer->watch->silence);
    } else {
        wait.cause = peer->failure.cause;
        wait.code = tf_slice_str(peer->failure.code);
        wait.text = tf_slice_str(peer->failure.text);
    }
    return wait;
}

bool tf_peer_get_wait(const tf_peer *peer, tf_wait *out)
{
    tf_client_wait wait;
    if (peer == NULL || out == NULL) {
        return false;
    }
    tf_peer_lock(peer);
    *out = (tf_wait){.cause = TF_WAIT_NONE};
    if (peer->stopped || !tf_peer_is_online(peer)) {
        *out = offline_wait(peer);
    } else if (!tf_client_get_wait(peer->client, &wait)) {
        out->cause = TF_WAIT_NONE;
    } else if (wait.code.len > 0) {
        *out = (tf_wait){TF_WAIT_REFUSED, wait.since, wait.code, wait.message};
    } else if (!is_transferring(peer->connection)) {
        out->cause = TF_WAIT_NO_ANSWER;
        out->since = tf_time_max(wait.since, peer->watch->online_since);
        out->text = tf_slice_str("connected, but a request has not been answered");
    }
    tf_peer_unlock(peer);
    return out->cause != TF_WAIT_NONE;
}

const char *tf_watch_describe_hold(const tf_peer *peer)
{
    tf_traffic_stats traffic = {0};
    tf_peer_get_traffic_stats(peer, &traffic);
    return traffic.held > 0 ? "messages wait for an unmetered uplink" : "";
}

/* An outage began before the unanswered probes that revealed it. */
static tf_time outage_start(const tf_peer *peer, tf_time now)
{
    const tf_connection *c = peer->connection;
    if (c == NULL) {
        return now;
    }
    tf_time probed = now - tf_time_min(now, TF_PROBES_DOWN * TF_PROBE_MIN);
    return tf_time_max(probed,
                       tf_connection_has_stream(c) ? tf_link_heard(c->link) : tf_peer_dialler(peer, 0).policy->lost_at);
}

static void track_outage(const tf_peer *peer, tf_time now)
{
    tf_watch *watch = peer->watch;
    bool online = tf_peer_is_online(peer);
    if (!online && watch->offline_since == TF_NEVER) {
        watch->offline_since = outage_start(peer, now);
    } else if (online && watch->offline_since != TF_NEVER) {
        watch->offline_since = TF_NEVER;
        watch->online_since = now;
        peer->node->awake = true; /* tf_peer_window has opened */
        watch->reported_count = 0;
    }
}

static void report_once(const tf_peer *peer, const tf_wait *wait)
{
    tf_watch *watch = peer->watch;
    uint64_t cause = XXH3_64bits_withSeed(wait->code.data, wait->code.len, wait->cause);
    for (size_t i = 0; i < watch->reported_count; i++) {
        if (watch->reported[i] == cause) {
            return;
        }
    }
    if (watch->reported_count < CAUSES_MAX) {
        watch->reported[watch->reported_count++] = cause;
        peer->options.waiting(peer->options.user, wait);
    }
}

/* Returns when to look again. */
static tf_time look(const tf_peer *peer, tf_time now)
{
    tf_watch *watch = peer->watch;
    tf_wait wait;
    tf_time long_at = tf_peer_get_wait(peer, &wait) ? wait.since + LONG_WAIT : TF_NEVER;
    if (wait.cause == TF_WAIT_NO_ANSWER) {
        long_at += 2 * tf_time_max(tf_link_slots_srtt(peer->connection->link), tf_peer_dialler(peer, 0).hello_rtt);
    } else if (wait.cause == TF_WAIT_UNREACHABLE && !peer->connected && peer->failure.cause == TF_WAIT_NONE) {
        long_at = tf_time_max(long_at, tf_peer_dialler(peer, 0).hello_at + LONG_WAIT); /* TLS has been answered */
    }
    if (now < long_at) {
        watch->report_at = TF_NEVER;
        watch->reported_count = now < watch->forget_at ? watch->reported_count : 0;
        return long_at;
    }
    watch->report_at = tf_time_min(watch->report_at, now + CONFIRMATION);
    if (now < watch->report_at) {
        return watch->report_at;
    }
    watch->forget_at = now + REPEAT_AFTER;
    report_once(peer, &wait);
    return TF_NEVER;
}

tf_time tf_watch_run(tf_watch *watch, tf_time now)
{
    const tf_peer *peer = watch->peer;
    track_outage(peer, now);
    return peer->options.waiting != NULL && !peer->stopped ? look(peer, now) : TF_NEVER;
}

tf_time tf_watch_online_since(const tf_watch *watch)
{
    return watch->online_since;
}

void tf_watch_add_reason(char *list, size_t cap, const char *prefix, const tf_endpoint *address, const char *reason)
{
    char where[TF_ENDPOINT_TEXT_MAX];
    size_t len = strlen(tf_endpoint_format(address, where));
    bool named = strncmp(reason, where, len) == 0;
    size_t at = strlen(list);
    (void)snprintf(list + at, cap - at, "%s%s%s%s%s", at > 0 ? "; " : "", prefix, named ? "" : where, named ? "" : ": ",
                   reason[0] != '\0' ? reason : "no answer");
}

tf_watch *tf_watch_new(const tf_peer *peer)
{
    tf_watch *watch = tf_alloc(peer->node->mem, sizeof(*watch));
    if (watch != NULL) {
        *watch = (tf_watch){.peer = peer, .offline_since = tf_edge_now(), .report_at = TF_NEVER};
    }
    return watch;
}

void tf_watch_free(tf_watch *watch)
{
    if (watch != NULL) {
        tf_free(watch->peer->node->mem, watch, sizeof(*watch));
    }
}
