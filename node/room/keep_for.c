#include "node/room/keep_for.h"

#include "node/base/node_limits.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/reader_scope.h"
#include "node/hub/readers.h"
#include "node/hub/trims.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

static_assert(TF_KEEP_FOR_MAX <= 8 * sizeof(tf_name_set), "each name needs a bit");

typedef struct search {
    const tf_claims *claims;
    const tf_store_channel *channel;
    tf_keep_for result;
} search;

/* With NULL, all names. */
static tf_name_set names_of(const tf_room_config *config, const tf_claim *claim)
{
    tf_name_set names = 0;
    const char *name = NULL;
    for (size_t i = 0; (name = config->keep_for(config->ctx, i)) != NULL; i++) {
        if (claim == NULL || tf_claim_has_name(claim, tf_slice_str(name))) {
            names |= (tf_name_set)1 << i;
        }
    }
    return names;
}

static bool always_holds(const tf_claim *claim)
{
    switch (claim->kind) {
    case TF_CLAIM_CURSOR:
        return tf_readers_is_bridge(&claim->cursor.owner, claim->cursor.name);
    case TF_CLAIM_PATTERN:
        return tf_pattern_cursor_is_of_pull(&claim->cursor);
    case TF_CLAIM_SESSION:
        return claim->session.is_shared;
    case TF_CLAIM_NONE:
    case TF_CLAIM_PUSH:
    case TF_CLAIM_MEMBER:
    case TF_CLAIM_MQTT:
        return true;
    }
    TF_UNREACHABLE();
}

static bool confirms(const tf_claims *claims, const tf_claim *claim)
{
    if (claim->kind == TF_CLAIM_SESSION) {
        return tf_edge_now() < claim->session.reads_until;
    }
    const tf_store_cursor *cursor = &claim->cursor;
    const bool is_hashed = claim->kind == TF_CLAIM_PATTERN;
    return tf_confirming_has(claims->confirming, &cursor->owner,
                             is_hashed ? tf_reader_scope_find_name(claims->view.hub, cursor) : cursor->name);
}

bool tf_keep_for_protects(const tf_claims *claims, const tf_claim *claim)
{
    return always_holds(claim) || names_of(claims->config, claim) != 0 || confirms(claims, claim);
}

static void add_claim(void *ctx, const tf_claim *claim)
{
    search *s = ctx;
    if (!tf_keep_for_protects(s->claims, claim)) {
        return;
    }
    tf_claim held = *claim;
    if (claim->kind == TF_CLAIM_SESSION) {
        held.seq = tf_min(claim->seq, claim->session.unseen);
    }
    if (claim->kind != TF_CLAIM_SESSION || claim->session.is_reader) {
        s->result.readers |= names_of(s->claims->config, claim);
    }
    s->result.has_passed |= tf_claim_has_passed(claim, s->channel);
    tf_claim_keep_oldest(&s->result.oldest, &held);
}

tf_keep_for tf_keep_for_judge(const tf_claims *claims, const tf_store_channel *channel)
{
    search s = {.claims = claims, .channel = channel};
    const tf_name_set listed = names_of(claims->config, NULL);
    if (listed != 0) {
        tf_claims_each(claims, channel, TF_CLAIMS_OF_BRIDGES | TF_CLAIMS_OF_SESSIONS, add_claim, &s);
        s.result.applies = s.result.readers == listed;
    }
    return s.result;
}

/* The list never keeps what would go without it. */
tf_claim tf_keep_for_oldest(const tf_claims *claims, const tf_store_channel *channel)
{
    const tf_retention *keeps = tf_hub_retention_of(claims->view.hub, channel->name);
    const bool awaits_reader = tf_hub_keeps_unread(channel->name, keeps) && keeps->awaits_reader;
    const tf_claim of_all = tf_claims_oldest(claims, channel);
    const tf_keep_for rule = of_all.seq <= channel->head ? tf_keep_for_judge(claims, channel) : (tf_keep_for){0};
    const bool may_pass = rule.has_passed || !awaits_reader || rule.oldest.seq == channel->first;
    if (rule.applies && rule.oldest.seq >= of_all.seq && may_pass) {
        return rule.oldest;
    }
    if (awaits_reader && of_all.seq > channel->first && !tf_claims_have_passed(claims, channel)) {
        return (tf_claim){.kind = TF_CLAIM_NONE, .seq = channel->first};
    }
    return of_all;
}

tf_name_set tf_keep_for_unmatched(const tf_claims *claims, tf_name_set readers)
{
    const tf_room_config *config = claims->config;
    tf_name_set names = names_of(config, NULL) & ~readers;
    tf_bridge_view bridge;
    for (size_t i = 0; names != 0 && config->bridge_at(config->ctx, i, &bridge); i++) {
        names &= ~names_of(config, &(tf_claim){.kind = TF_CLAIM_PUSH, .bridge = bridge.name});
    }
    tf_claim pattern = {.kind = TF_CLAIM_PATTERN};
    for (tf_pattern_walk at = {0}; names != 0 && tf_pattern_cursors_next(claims->view.hub, &at, &pattern.cursor);) {
        if (!tf_readers_is_gone(claims->view.hub, &pattern.cursor.owner)) {
            names &= ~names_of(config, &pattern);
        }
    }
    return names;
}
