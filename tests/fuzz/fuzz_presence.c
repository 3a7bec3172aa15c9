/* node/fleet/presence: the input is the value of a damaged row of each kind, and then a request. */
#include "node/fleet/presence.h"
#include "node/sys/edge_mem.h"
#include "tests/fuzz/fuzz.h"

static void check_text(const char *text)
{
    for (; *text != '\0'; text++) {
        TF_ASSERT(*text >= ' ' && *text <= '~');
    }
}

static void check_peer(const tf_rows *rows, const tf_node_id *key)
{
    tf_presence_peer peer;
    tf_presence_find_peer(rows, key, &peer);
    TF_ASSERT(peer.facts.report.store < TF_REPORTED_STORES && peer.session_count <= TF_PRESENCE_SESSIONS_MAX);
    check_text(peer.facts.report.reason);
    for (size_t i = 0; i < peer.session_count; i++) {
        check_text(peer.sessions[i].reason);
        (void)tf_presence_digest(&(tf_presence_note){*key, peer.sessions[i], peer.facts});
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t row_key[1 + TF_NODE_ID_LEN];
    tf_node_id key;
    tf_presence_relay relay;
    tf_presence_refusal refusal;
    tf_rows *rows = tf_rows_new(tf_edge_mem(), 1, 0);
    memset(row_key, 'k', sizeof(row_key));
    for (row_key[0] = 0; size <= TF_ROW_VALUE_MAX && row_key[0] <= TF_PRESENCE_TOTALS; row_key[0]++) {
        tf_rows_put(rows, tf_slice_of(row_key, sizeof(row_key)), tf_slice_of(data, size));
    }
    const tf_slice name = tf_slice_of(row_key + 1, TF_NODE_ID_LEN);
    const bool had_bytes = tf_presence_find_totals(rows, name).bytes > 0;
    (void)tf_presence_rules().apply(rows, tf_slice_of(data, size), 0);
    TF_ASSERT(!had_bytes || tf_presence_find_totals(rows, name).bytes > 0);
    for (const tf_row *at = NULL; tf_presence_next_relay(rows, &at, &relay);) {
        check_text(relay.name);
    }
    for (const tf_row *at = NULL; tf_presence_next_refusal(rows, &at, &refusal);) {
        check_text(refusal.name);
        check_text(refusal.address);
        check_text(refusal.reason);
    }
    for (const tf_row *at = NULL; (at = tf_rows_next(rows, TF_PRESENCE_PEER, at)) != NULL;) {
        TF_ASSERT(tf_presence_key_of(at, &key));
        check_peer(rows, &key);
    }
    tf_rows_free(rows);
    return 0;
}
