/* The rule of [store] keep_for: when space is short, and every listed name is a reader of a channel, other programs and
 * sessions hold nothing there. Bridges, shared subscriptions and readers that are connected and confirm always hold. */
#ifndef TF_ROOM_KEEP_FOR_H
#define TF_ROOM_KEEP_FOR_H

#include "node/room/claims.h"

/* A set of the listed names, with a bit for each by its index. */
typedef uint64_t tf_name_set;

typedef struct tf_keep_for {
    tf_name_set readers; /* of the channel */
    bool applies;        /* there is a list, and those are all of it */
    tf_claim oldest;     /* of the claims that hold if it applies */
    bool has_passed;     /* tf_claim_has_passed, for one of those */
} tf_keep_for;

tf_keep_for tf_keep_for_judge(const tf_claims *claims, const tf_store_channel *channel);
/* True if the claim holds even where the rule applies. */
bool tf_keep_for_protects(const tf_claims *claims, const tf_claim *claim);
/* The oldest claim that keeps messages when space is short. Its kind is TF_CLAIM_NONE if the channel has no reader, or
 * waits for one to pass its first message. */
tf_claim tf_keep_for_oldest(const tf_claims *claims, const tf_store_channel *channel);
/* The names that read nothing, given those that read some channel. A pattern or a bridge needs no channel yet. */
tf_name_set tf_keep_for_unmatched(const tf_claims *claims, tf_name_set readers);

#endif
