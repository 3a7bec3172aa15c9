/* Receives the datagrams of flows (PROTOCOL.md L16): drops repeated and stale ones, and reassembles the rest from the
 * fragments of all routes. */
#include "dedup/replay.h"
#include "paths/link_private.h"

#define PARTIAL_BYTES (1u << 20)
#define DRIFT_SPAN (64 * TF_MS) /* the baseline rises by 1 ms in this time, which outpaces any clock drift */

struct tf_link_flow_in {
    tf_replay delivered;
    tf_time baseline_at;
    tf_time rebase_at; /* a stale fragment that arrives after this sets a new baseline */
    tf_flow_queue partial;
    tf_flow_queue ready;
    uint32_t baseline; /* the least of our clock minus the sender's, in ms modulo 2^32 */
};

void tf_link_flow_in_expire(tf_link_flow_in *in, tf_time now)
{
    if (in != NULL) {
        tf_flow_queue_expire(&in->partial, now, TF_FLOW_STALE);
        tf_flow_queue_expire(&in->ready, now, TF_FLOW_STALE);
    }
}

void tf_link_flow_in_free(tf_link_bond *bond)
{
    tf_link_flow_in_expire(bond->flow_in, TF_NEVER);
    tf_free(bond->config.mem, bond->flow_in, sizeof(*bond->flow_in));
}

/* A backlog arrives in a burst. A delay that lasts is a slower path, or a clock that was suspended. */
static bool is_timely(tf_link_flow_in *in, tf_time now, uint32_t sent_ms)
{
    uint32_t offset = (uint32_t)(now / TF_MS) - sent_ms;
    uint32_t delay = offset - in->baseline - (uint32_t)((now - in->baseline_at) / DRIFT_SPAN);
    bool late = delay >= TF_FLOW_STALE / TF_MS;
    if (delay > INT32_MAX || in->rebase_at == 0 || (late && now >= in->rebase_at)) {
        in->baseline = offset;
        in->baseline_at = now;
        late = false;
    }
    in->rebase_at = late ? tf_time_min(in->rebase_at, now + TF_FLOW_STALE) : TF_NEVER;
    return !late;
}

static tf_flow_datagram *find_or_add(tf_link_bond *bond, const tf_fragment *fragment)
{
    tf_flow_queue *partial = &bond->flow_in->partial;
    for (tf_flow_datagram *at = partial->first; at != NULL; at = at->next) {
        if (at->seq == fragment->seq) {
            return at->len == fragment->size && at->flow == fragment->flow ? at : NULL;
        }
    }
    tf_flow_datagram *datagram = tf_flow_datagram_new(bond->config.mem, bond->now, (tf_slice){NULL, fragment->size});
    if (datagram != NULL) {
        datagram->seq = fragment->seq;
        datagram->flow = fragment->flow;
        datagram->missing = ((uint64_t)1 << tf_fragment_count(fragment->size)) - 1;
        tf_flow_queue_push(partial, datagram, PARTIAL_BYTES);
    }
    return datagram;
}

bool tf_link_flow_accept(tf_link_bond *bond, const tf_fragment *fragment)
{
    tf_link_sparse_burden(bond);
    bond->flows_until = bond->now + TF_FLOW_LINGER;
    if (bond->flow_in == NULL) {
        bond->flow_in = tf_alloc(bond->config.mem, sizeof(*bond->flow_in));
    }
    tf_link_flow_in *in = bond->flow_in;
    if (in == NULL || tf_replay_check(&in->delivered, fragment->seq) != TF_REPLAY_NEW ||
        !is_timely(in, bond->now, fragment->time_ms)) {
        return false;
    }
    tf_link_flow_in_expire(in, bond->now);
    tf_flow_datagram *datagram = find_or_add(bond, fragment);
    uint64_t bit = (uint64_t)1 << fragment->index;
    if (datagram == NULL || (datagram->missing & bit) == 0) {
        return false;
    }
    if (fragment->data.len > 0) {
        memcpy(datagram->data + (size_t)fragment->index * TF_FRAGMENT_MAX, fragment->data.data, fragment->data.len);
    }
    datagram->missing &= ~bit;
    if (datagram->missing == 0) {
        tf_replay_commit(&in->delivered, datagram->seq);
        tf_flow_queue_remove(&in->partial, datagram);
        tf_flow_queue_push(&in->ready, datagram, TF_FLOW_QUEUE_BYTES);
    }
    return true;
}

tf_flow_datagram *tf_link_flow_next(tf_link *link)
{
    return link->bond->flow_in == NULL ? NULL : tf_flow_queue_pop(&link->bond->flow_in->ready);
}
