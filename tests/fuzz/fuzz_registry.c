/* node/fleet: the messages of a table's log, and the registry's requests and rows. The input is the number of trimmed
 * messages, then messages with a length of two bytes. Length 0 stands for a damaged one. */
#include "node/fleet/registry_record.h"
#include "node/lab/sim/support.h"
#include "tests/fuzz/fuzz.h"

#define MESSAGES_MAX 64u

static tf_slice messages[MESSAGES_MAX];

static void read_log(tf_table *table, const tf_table_log *log)
{
    uint32_t outcome = 0;
    TF_ASSERT(tf_table_begin(table, log) == TF_OK);
    for (size_t reads = 0; !tf_table_is_current(table); reads++) {
        uint64_t seq = tf_table_position(table);
        TF_ASSERT(seq >= log->first && seq <= log->head && reads < (size_t)3 * MESSAGES_MAX);
        tf_slice body = messages[seq - log->first];
        uint8_t *exact = tf_test_exact(body);
        tf_table_message message = {seq, log->epoch, (int64_t)seq * 1000, tf_slice_of(exact, body.len)};
        tf_err err = body.len == 0 ? tf_table_skip(table, seq + 1) : tf_table_read(table, &message, &outcome);
        TF_ASSERT((err == TF_OK || err == TF_ERR_AGAIN) && outcome < TF_REGISTRY_OUTCOME_COUNT);
        free(exact);
    }
}

/* Whatever the rows hold, the queries return only valid names and addresses. */
static void check_queries(const tf_rows *rows)
{
    tf_registry_peer peer;
    tf_registry_peer found;
    tf_registry_invitation invitation;
    tf_registry_relay relays[TF_REGISTRY_RELAYS_MAX];
    for (const tf_row *at = NULL; tf_registry_next_peer(rows, &at, &peer);) {
        TF_ASSERT(tf_peer_name_is_valid(tf_slice_str(peer.name)) && tf_registry_find_peer(rows, &peer.key, &found));
        for (size_t i = 0; i < peer.groups.count; i++) {
            TF_ASSERT(tf_peer_name_is_valid(tf_slice_str(peer.groups.names[i])));
        }
    }
    for (const tf_row *at = NULL; tf_registry_next_invitation(rows, 0, &at, &invitation);) {
        TF_ASSERT(invitation.name[0] == '\0' || tf_peer_name_is_valid(tf_slice_str(invitation.name)));
        TF_ASSERT(tf_registry_find_invitation(rows, invitation.id, &invitation));
    }
    for (size_t i = tf_registry_relays(rows, 0, relays); i > 0; i--) {
        TF_ASSERT(tf_registry_address_is_valid(tf_slice_str(relays[i - 1].address)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_slice in = tf_slice_of(data, size);
    tf_table *table = NULL;
    tf_table_log log = {.epoch = 1, .head = tf_fuzz_u8(&in)};
    log.first = log.head + 1;
    for (size_t i = 0; i < MESSAGES_MAX && in.len > 0; i++, log.head++) {
        size_t len = (size_t)tf_fuzz_u8(&in) << 8;
        messages[i] = tf_fuzz_bytes(&in, (len | tf_fuzz_u8(&in)) % TF_TABLE_RECORD_MAX);
    }
    TF_ASSERT(tf_table_new(&table, &(tf_table_config){tf_test_mem(), tf_test_rand(1), tf_registry_rules(), 1}) ==
              TF_OK);
    read_log(table, &log);
    check_queries(tf_table_rows(table));
    log.epoch++;
    read_log(table, &log);
    tf_table_free(table);
    TF_ASSERT(tf_test_heap_shared()->live_blocks == 0);
    return 0;
}
