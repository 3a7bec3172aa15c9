#include "node/relay/rewind_search.h"

#include "node/base/keep.h"
#include "node/base/name.h"
#include "node/base/pattern.h"
#include "node/hub/archive.h"
#include "node/hub/hub_cursor.h"
#include "node/mqtt/front.h"
#include "node/relay/release.h"
#include "node/relay/room.h"

typedef struct search {
    const tf_rewind_query *query;
    tf_claims claims;
    tf_store_channel channel; /* the current one */
    tf_rewind_reader *reader;
    tf_map *channels;
    bool has_memory;
    bool is_found;
    bool is_ambiguous;
    bool is_running;
    bool is_elsewhere;
    bool has_group;
    bool has_unknown_sessions;
} search;

static bool is_meant(const tf_rewind_query *query, const tf_claim *claim)
{
    if (!tf_claim_has_name(claim, query->name)) {
        return false;
    }
    if (claim->kind == TF_CLAIM_SESSION) {
        return query->owner == NULL && (query->user == NULL || tf_slice_eq(*query->user, claim->session.user));
    }
    return query->user == NULL && (query->owner == NULL || tf_node_id_eq(query->owner, &claim->cursor.owner));
}

static bool is_same(const tf_rewind_reader *a, const tf_rewind_reader *b)
{
    return a->is_session == b->is_session && a->session == b->session && tf_node_id_eq(&a->owner, &b->owner);
}

static void add_reader(search *s, const tf_claim *claim)
{
    tf_rewind_reader reader = {.is_session = claim->kind == TF_CLAIM_SESSION};
    if (reader.is_session) {
        reader.session = claim->session.id;
    } else {
        reader.owner = claim->cursor.owner;
    }
    if (!s->is_found) {
        tf_claim_describe(&s->claims, claim, reader.description);
        *s->reader = reader;
    }
    s->is_found = true;
    s->is_ambiguous |= !is_same(s->reader, &reader);
    s->has_memory &= tf_map_put(s->channels, s->channel.number, 0) == TF_OK;
}

/* A session that is owed nothing may have no claim, so those of this relay are found by their filters. */
static void visit_subscriber(void *ctx, const tf_session_debt *session)
{
    search *s = ctx;
    const tf_claim claim = {.kind = TF_CLAIM_SESSION, .session = *session};
    if (!is_meant(s->query, &claim)) {
        return;
    }
    if (session->is_shared) {
        s->has_group = true;
    } else {
        add_reader(s, &claim);
    }
}

static void visit_claim(void *ctx, const tf_claim *claim)
{
    search *s = ctx;
    s->has_unknown_sessions |= claim->kind == TF_CLAIM_MQTT;
    if (!is_meant(s->query, claim)) {
        return;
    }
    if (claim->kind != TF_CLAIM_SESSION) {
        s->is_running |= tf_hub_cursor_is_running(s->claims.view.hub, s->channel.name, &claim->cursor);
        add_reader(s, claim);
    } else if (claim->session.is_shared) {
        s->has_group = true;
    } else if (claim->session.is_elsewhere) {
        s->is_elsewhere = true;
        add_reader(s, claim);
    }
}

static const char *why_not_found(const search *s)
{
    if (s->has_group) {
        return "a shared subscription cannot be rewound; subscribe a session without $share, and rewind that";
    }
    if (s->has_unknown_sessions) {
        return "this relay has no such reader, and does not know the MQTT sessions; use one with a running listener";
    }
    return "no such reader: no durable name, and no persistent MQTT session at QoS 1 or 2, reads these channels under "
           "this name; let it subscribe first";
}

static const char *judge(const search *s)
{
    if (!s->has_memory) {
        return "the relay is out of memory";
    }
    if (!s->is_found) {
        return why_not_found(s);
    }
    if (s->is_ambiguous) {
        return "several readers have this name; add --owner NODEID for a durable name, or --user USER for a session";
    }
    if (s->is_running) {
        return "the subscriber is running, and would undo the rewind; stop it first";
    }
    return s->is_elsewhere ? TF_SESSION_IS_ELSEWHERE : NULL;
}

const char *tf_rewind_search(const tf_front_host *host, const tf_rewind_query *query, tf_rewind_reader *out,
                             tf_map *channels)
{
    const tf_room_config config = tf_relay_room_config(host);
    uint8_t name[TF_CHANNEL_NAME_MAX];
    search s = {.query = query, .reader = out, .channels = channels};
    bool has_channels = false;
    s.has_memory = tf_claims_init(&s.claims, &config);
    for (uint64_t at = 0; tf_store_next_candidate(s.claims.view.store, query->pattern, &at, &s.channel);) {
        if (tf_pattern_matches(query->pattern, s.channel.name) && !tf_name_is_archive(s.channel.name)) {
            has_channels = true;
            s.channel.name = tf_keep(&(uint8_t *){name}, s.channel.name);
            tf_claims_each(&s.claims, &s.channel, TF_CLAIMS_OF_SESSIONS, visit_claim, &s);
            tf_mqtt_front_each_subscriber(host, s.channel.name, visit_subscriber, &s);
        }
    }
    tf_claims_clear(&s.claims);
    return has_channels ? judge(&s) : "no channel matches; give the name of a channel or a pattern, not an MQTT topic";
}
