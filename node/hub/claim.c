#include "node/hub/claim.h"

static bool follows(const tf_push_claim *claim, const tf_position *position)
{
    const tf_bridge_mark after = claim->after;
    const tf_bridge_mark last = position->last;
    if (claim->generation != position->generation && claim->generation != 0 && claim->replaces == 0) {
        return false;
    }
    if (after.seq == last.seq) {
        return after.hash == last.hash || after.hash == 0 || last.hash == 0;
    }
    return after.seq > last.seq && after.seq < position->next;
}

/* A sender that was rolled back lacks the end of the history that it left. One that has that end is another machine. */
static void begin_generation(const tf_push_claim *claim, tf_position *position, int64_t now_ms)
{
    bool was_replaced = claim->generation != 0 && claim->generation < position->generation;
    bool is_conflict = was_replaced && claim->after.seq >= position->left_at;
    if (is_conflict) {
        position->conflicts++;
        position->conflict_ms = (uint64_t)now_ms;
    }
    position->left_at = position->last.seq;
    if (claim->generation == 0 && claim->after.seq > position->left_at) { /* the same history went on with keys */
        position->left_at = TF_BRIDGE_SEQ_END;
    }
    position->generation++;
    position->last = claim->after;
    position->next = claim->after.seq + 1;
    position->moved_ms = (uint64_t)now_ms;
}

bool tf_claim_apply(const tf_push_claim *claim, tf_position *position, int64_t now_ms)
{
    if (position->generation == 0 && (claim->generation != 0 || claim->replaces != 0)) {
        return false;
    }
    if (position->generation == 0 || claim->replaces == position->generation) {
        begin_generation(claim, position, now_ms);
    } else if (!follows(claim, position)) {
        return false;
    }
    if (claim->next > position->next) {
        uint64_t skipped = claim->next - position->next;
        uint64_t lost = claim->lost < skipped ? claim->lost : skipped;
        if (lost > 0) {
            position->lost_ms = (uint64_t)now_ms;
        }
        position->lost = tf_bridge_count_add(position->lost, lost);
        position->expired = tf_bridge_count_add(position->expired, skipped - lost);
        position->next = claim->next;
        position->moved_ms = (uint64_t)now_ms;
    }
    return true;
}

bool tf_claim_is_behind(const tf_push_claim *claim, const tf_position *position)
{
    return claim->generation == position->generation && claim->next <= position->last.seq;
}

/* A row that was edited by hand may hold numbers that the wire cannot. */
tf_push_answer tf_claim_answer(const tf_position *position, bool is_agreed)
{
    tf_push_answer answer = {.verdict = is_agreed ? TF_PUSH_AGREED : TF_PUSH_DIFFERS,
                             .generation = position->generation & TF_PUSH_GENERATION_MAX,
                             .next = 1};
    if (position->last.seq < position->next && position->next <= TF_BRIDGE_SEQ_END) {
        answer.last = position->last;
        answer.next = position->next;
    }
    return answer;
}
