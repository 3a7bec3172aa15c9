#include "node/relay/retries.h"

#include <stdlib.h>
#include <xxhash.h>

#include "node/admin/view.h"
#include "node/relay/internal.h"
#include "node/runtime/loop.h"
#include "node/runtime/peer.h"
#include "node/runtime/warnings.h"
#include "node/tunnel/tcp_service.h"

#define TURN (120 * TF_SECOND)           /* for a URI to connect; enough for a modem to register */
#define CONNECTED_TURN (900 * TF_SECOND) /* a retry takes the node offline for a TURN */
#define SOON TF_SECOND                   /* the first pause before a start: at boot, an address may be just late */
#define PAUSE_MAX (60 * TF_SECOND)
#define ADDRESS_PAUSE (5 * TF_SECOND) /* the devices at that address are refused meanwhile */
#define NOT_CONNECTED "the changed address or options of a joined peer have not connected"

typedef struct retries {
    const tf_front_host *host;
    const tf_relay_origin *origin;
    tf_timer timer;
    tf_timer address_timer;
    tf_time pause;     /* before the lifeline's next attempt to start */
    uint64_t settings; /* hash_joins of the configuration in force */
    bool uses_kept;
    tf_time turn_began;
    bool is_draining;
} retries;

/* Of the joined peers' addresses and options as they are written, so that other changes do not end a turn. */
static uint64_t hash_joins(const tf_config *config)
{
    char uri[TF_URI_TEXT_MAX];
    uint64_t hash = 0;
    for (size_t i = 0; i < config->peer_count; i++) {
        const tf_config_peer *peer = &config->peers[i];
        if (peer->join) {
            const char *text = peer->has_ticket ? peer->options : tf_target_format_secret(&peer->uri, uri);
            hash = XXH3_64bits_withSeed(text, strlen(text), hash ^ tf_relay_list_hash(&peer->ticket.relays));
        }
    }
    return hash;
}

bool tf_retries_use_kept_uri(const tf_front_host *host, const tf_config *config, const tf_config_peer *peer,
                             tf_target *kept)
{
    const retries *r = tf_fronts_find(host, &tf_retries_front);
    if (r == NULL || !r->uses_kept || hash_joins(config) != r->settings) {
        return false;
    }
    return tf_lifeline_compare(&r->origin->fallback->lifeline, peer, kept) == TF_URI_CHANGED;
}

/* What stands in for the file, or NULL. */
static const char *in_use(const retries *r)
{
    if (r->origin->source != TF_FROM_FILE) {
        return r->origin->source == TF_FROM_COPY ? TF_FALLBACK_FILE : TF_LIFELINE_FILE;
    }
    return r->uses_kept ? "the kept address and options" : NULL;
}

static const char *reason(const retries *r)
{
    return r->origin->source != TF_FROM_FILE ? r->origin->why : NOT_CONNECTED;
}

/* For peers. It is empty while the file is in force. */
static void explain(const retries *r, char out[TF_EXPLANATION_MAX])
{
    const char *part = r->origin->source == TF_FROM_LIFELINE ? "only the peers and services of " : "";
    out[0] = '\0';
    if (r->origin->source != TF_FROM_FILE) {
        (void)snprintf(out, TF_EXPLANATION_MAX, "it runs %sits last good file, because %s", part, r->origin->cause);
    }
}

static void log_use(const retries *r)
{
    char explanation[TF_EXPLANATION_MAX];
    explain(r, explanation);
    if (in_use(r) != NULL) {
        TF_LOG(r->host->log, TF_LOG_WARN, "fallback", NULL, tf_log_str("using", in_use(r)),
               tf_log_str("reason", reason(r)), tf_log_str("note", explanation));
    }
}

/* Records the peers that have connected with their own URIs. Returns the end of the others' turn, or TF_NEVER. */
static tf_time review_peers(const retries *r)
{
    const tf_config *config = r->host->config;
    tf_time turn = 0;
    for (size_t i = 0; i < config->peer_count; i++) {
        tf_target kept;
        const tf_uri_history history = tf_lifeline_compare(&r->origin->fallback->lifeline, &config->peers[i], &kept);
        if (history != TF_URI_NEW && history != TF_URI_CHANGED) {
            continue;
        }
        const tf_peer *peer = tf_peer_find(r->host->node, &kept.node);
        const bool has_session = peer != NULL && tf_peer_conn(peer) != NULL;
        const bool has_own_uri = history == TF_URI_NEW || !r->uses_kept;
        if (has_session && has_own_uri) {
            tf_fallback_note_connected(r->origin->fallback, config, &config->peers[i]);
        } else if (history == TF_URI_CHANGED) {
            turn = tf_time_max(turn, has_session ? CONNECTED_TURN : TURN);
        }
    }
    if (turn == CONNECTED_TURN && tf_services_are_in_use(r->host)) {
        return tf_time_max(r->turn_began + turn, tf_edge_now() + PAUSE_MAX);
    }
    return turn != 0 ? r->turn_began + turn : TF_NEVER;
}

static void review(retries *r)
{
    char explanation[TF_EXPLANATION_MAX];
    const tf_fallback *fallback = r->origin->fallback;
    if (r->origin->source != TF_FROM_LIFELINE && !r->is_draining && fallback->is_kept) {
        const tf_time turn_ends = review_peers(r);
        const tf_time save_at = fallback->is_unsaved ? tf_edge_now() + PAUSE_MAX : TF_NEVER;
        r->uses_kept = r->uses_kept && turn_ends != TF_NEVER;
        tf_timer_set(&r->timer, tf_time_min(turn_ends, save_at));
    }
    const bool may_be_outdated = fallback->is_strict && !fallback->may_run_copy;
    explain(r, explanation);
    tf_node_explain_warning(r->host->node, TF_WARNING_FALLBACK, explanation);
    tf_node_set_warning(r->host->node, TF_WARNING_FALLBACK, in_use(r) != NULL || may_be_outdated);
}

void tf_retries_review(const tf_front_host *host)
{
    retries *r = tf_fronts_find(host, &tf_retries_front);
    if (r != NULL) {
        review(r);
    }
}

static void retry_start(retries *r)
{
    if (tf_services_are_in_use(r->host)) {
        r->pause = SOON; /* the operator may be removing the cause */
    } else {
        tf_relay_restart_if_possible(r->host->relay);
        r->pause = tf_time_min(2 * r->pause, PAUSE_MAX);
    }
    tf_timer_set(&r->timer, tf_edge_now() + r->pause);
}

/* An address that appears was no typo. */
static void await_address(void *ctx)
{
    retries *r = ctx;
    if (r->origin->source != TF_FROM_COPY || !r->origin->fallback->awaits_address || r->is_draining) {
        return;
    }
    if (!tf_services_are_in_use(r->host)) {
        tf_relay_restart_if_possible(r->host->relay);
    }
    tf_timer_set(&r->address_timer, tf_edge_now() + ADDRESS_PAUSE);
}

static void on_timer(void *ctx)
{
    retries *r = ctx;
    if (r->origin->source == TF_FROM_LIFELINE) {
        retry_start(r);
        return;
    }
    if (r->origin->fallback->is_unsaved) {
        tf_fallback_save(r->origin->fallback);
    }
    if (review_peers(r) <= tf_edge_now()) {
        r->uses_kept = !r->uses_kept;
        r->turn_began = tf_edge_now();
        log_use(r);
        tf_relay_redial(r->host->relay);
    }
    review(r);
}

static tf_err reload(void *front, bool is_accepted)
{
    retries *r = front;
    const uint64_t settings = hash_joins(r->host->config);
    if (settings != r->settings) {
        r->settings = settings;
        r->uses_kept = false;
        r->turn_began = tf_edge_now();
    }
    if (is_accepted && r->origin->source == TF_FROM_LIFELINE && !r->is_draining) {
        r->pause = SOON;
        tf_timer_set(&r->timer, tf_edge_now() + r->pause);
    }
    return TF_OK;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    const tf_relay_origin *origin = tf_relay_get_origin(host->relay);
    if (origin->fallback == NULL) {
        return TF_OK;
    }
    retries *r = *front = malloc(sizeof(*r));
    if (r == NULL) {
        return TF_ERR_NOMEM;
    }
    *r = (retries){.host = host, .origin = origin};
    tf_timer_init(&r->timer, host->node, on_timer, r);
    tf_timer_init(&r->address_timer, host->node, await_address, r);
    tf_timer_set(&r->address_timer, origin->fallback->awaits_address ? tf_edge_now() + SOON : TF_NEVER);
    log_use(r);
    return reload(r, true);
}

static void drain(void *front)
{
    retries *r = front;
    r->is_draining = true;
    tf_timer_stop(&r->timer);
}

static void free_front(void *front)
{
    retries *r = front;
    tf_timer_stop(&r->timer);
    tf_timer_stop(&r->address_timer);
    free(r);
}

static bool is_active(const retries *r)
{
    return r != NULL && (r->origin->fallback->is_kept || in_use(r) != NULL);
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    const retries *r = front;
    if (!is_active(r)) {
        return json_null();
    }
    return json_pack("{ss? so sb}", "using", in_use(r), "reason",
                     in_use(r) != NULL ? tf_admin_string(reason(r)) : json_null(), "unsaved",
                     r->origin->fallback->is_unsaved);
}

static bool metrics(const void *front, struct evbuffer *out)
{
    return tf_metrics_put(out, "twofold_config_fallback", "1 while kept settings stand in for the configuration file.",
                          is_active(front), front != NULL && in_use(front) != NULL);
}

const tf_front_kind tf_retries_front = {.name = "fallback",
                                        .needs = &tf_services_front,
                                        .start = start,
                                        .reload = reload,
                                        .drain = drain,
                                        .status = status,
                                        .metrics = metrics,
                                        .free = free_front};
