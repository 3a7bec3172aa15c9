/* Judges what a push claims against its stored position (PROTOCOL.md C42). Pure. */
#ifndef TF_NODE_HUB_CLAIM_H
#define TF_NODE_HUB_CLAIM_H

#include "node/rpc/push.h"
#include "node/store/position.h"

/* True: the sender may continue, once the position is stored as this leaves it. False leaves it unchanged. A claim that
 * is applied again changes nothing more. */
bool tf_claim_apply(const tf_push_claim *claim, tf_position *position, int64_t now_ms);
/* For a claim that does not apply: the sender may only have missed some acks. */
bool tf_claim_is_behind(const tf_push_claim *claim, const tf_position *position);
tf_push_answer tf_claim_answer(const tf_position *position, bool is_agreed);

#endif
