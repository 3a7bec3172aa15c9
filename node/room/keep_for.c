#include "node/room/keep_for.h"

#include "node/base/node_limits.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "proto/amounts.h"

_Static_assert(TF_KEEP_FOR_MAX <= 8 * sizeof(tf_name_set), "each name needs a bit");

typedef struct search {
    const tf_room_config *config;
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
    case TF_CLAIM_MQTT:
        return true;
    }
    TF_UNREACHABLE();
}

bool tf_keep_for_protects(const tf_room_config *config, const tf_claim *claim)
{
    return always_holds(claim) || names_of(config, claim) != 0;
}

static void add_claim(void *ctx, const tf_claim *claim)
{
    search *s = ctx;
    if (!tf_keep_for_protects(s->config, claim)) {
        return;
    }
    tf_claim held = *claim;
    if (claim->kind == TF_CLAIM_SESSION) {
        held.seq = tf_min(claim->seq, claim->session.unseen);
    }
    if (claim->kind != TF_CLAIM_SESSION || claim->session.is_reader) {
        s->result.readers |= names_of(s->config, claim);
    }
    tf_claim_keep_oldest(&s->result.oldest, &held);
}

tf_keep_for tf_keep_for_judge(const tf_claims *claims, const tf_store_channel *channel)
{
    search s = {.config = claims->config};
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
    const tf_claim of_all = tf_claims_oldest(claims, channel);
    if (of_all.seq > channel->head) {
        return of_all;
    }
    const tf_keep_for rule = tf_keep_for_judge(claims, channel);
    return rule.applies && rule.oldest.seq >= of_all.seq ? rule.oldest : of_all;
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
