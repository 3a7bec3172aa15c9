/* The request of enrollment and its answer. The input is tried as each of them, and as a HELLO that carries them.
 * It is also tried as the HELLO that watches a store. */
#include <stdlib.h>

#include "handshake/hello.h"
#include "node/lab/sim/support.h"
#include "node/runtime/store_watch.h"
#include "node/sys/ticket.h"
#include "tests/fuzz/fuzz.h"

static void check_request(tf_slice bytes)
{
    uint8_t buf[TF_ENROLL_REQUEST_MAX];
    tf_enroll_request request;
    if (tf_enroll_request_read(&request, bytes) == TF_OK) {
        const tf_slice written = tf_enroll_request_write(&request, buf);
        TF_ASSERT(written.len <= bytes.len && memcmp(written.data + 1, bytes.data + 1, written.len - 1) == 0);
        TF_ASSERT(request.name[0] == '\0' || tf_peer_name_is_valid(tf_slice_str(request.name)));
    }
}

/* Whatever a relay reports, it stays in the list, and the same report changes nothing the second time. */
static void check_answer(tf_slice bytes)
{
    uint8_t buf[2][TF_ENROLL_ANSWER_MAX];
    char uri[TF_URI_TEXT_MAX];
    tf_enroll_answer answer;
    if (tf_enroll_answer_read(&answer, bytes) != TF_OK) {
        return;
    }
    const tf_slice written = tf_enroll_answer_write(&answer, buf[0]);
    TF_ASSERT(tf_enroll_answer_read(&answer, written) == TF_OK);
    TF_ASSERT(tf_slice_eq(tf_enroll_answer_write(&answer, buf[1]), written));
    tf_relay_list known = {.count = 1 + bytes.len % TF_TICKET_RELAYS_MAX};
    for (size_t i = 0; i < known.count; i++) {
        known.items[i].address = (tf_endpoint){"relay.example", (uint16_t)(1 + i)};
        memset(known.items[i].node.bytes, (int)(1 + i / 2), TF_NODE_ID_LEN);
    }
    const tf_node_id via = known.items[known.count - 1].node;
    (void)tf_relay_list_refresh(&known, &answer.relays, &via);
    TF_ASSERT(known.count <= TF_TICKET_RELAYS_MAX && tf_relay_list_has(&known, &via));
    TF_ASSERT(!tf_relay_list_refresh(&known, &answer.relays, &via));
    TF_ASSERT(tf_relay_list_uri(&known, "copies=2", uri, NULL) == TF_OK);
    tf_key_changes learned = {.count = known.count};
    for (size_t i = 0; i < known.count; i++) {
        learned.items[i] = (tf_key_change){{{(uint8_t)i}}, known.items[i].node};
    }
    tf_key_changes_merge(&learned, &answer.changes, &known);
    (void)tf_relay_list_follow(&known, &answer.changes);
    TF_ASSERT(learned.count <= TF_TICKET_RELAYS_MAX &&
              tf_relay_list_has(&known, tf_key_changes_follow(&answer.changes, &via)));
}

static void check_carriage(tf_slice value)
{
    uint8_t payload[4096];
    uint8_t found[TF_ENROLL_ANSWER_MAX];
    size_t len = 0;
    size_t found_len = 0;
    tf_hello hello;
    tf_hello_init(&hello);
    hello.offer.features = (value.len & 1u) != 0 ? TF_FEATURE_PARTS : 0; /* the map's header grows at 16 keys */
    hello.offer.join = (value.len & 2u) != 0;
    hello.offer.sparse = true;
    hello.offer.resume = (tf_resume){true, 1, 0};
    hello.offer.leg = (tf_leg_offer){.present = true, .counter = 1};
    TF_ASSERT(tf_hello_encode(&hello, payload, sizeof(payload), &len) == TF_OK);
    TF_ASSERT(tf_greeting_add_enrollment(payload, sizeof(payload), &len, value) == TF_OK);
    TF_ASSERT(tf_hello_decode(&hello, tf_slice_of(payload, len)) == TF_OK);
    TF_ASSERT(tf_greeting_get_enrollment(tf_slice_of(payload, len), found, sizeof(found), &found_len) == TF_OK);
    TF_ASSERT(tf_slice_eq(tf_slice_of(found, found_len), value));
}

/* No payload is both this request and the HELLO of a session. */
static void check_store_watch(tf_slice payload)
{
    static const char prefix[] = "\x81\xabwatch_store\xcd";
    tf_time interval = 0;
    tf_hello hello;
    const bool is_request = payload.len == strlen(prefix) + 2 && memcmp(payload.data, prefix, strlen(prefix)) == 0;
    TF_ASSERT(tf_store_watch_read_request(payload, &interval) == is_request);
    if (is_request) {
        TF_ASSERT(interval >= TF_SECOND && interval <= 3600 * TF_SECOND);
        TF_ASSERT(tf_hello_decode(&hello, payload) != TF_OK);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t value[TF_ENROLL_REQUEST_MAX];
    size_t len = 0;
    uint8_t *exact = tf_test_exact(tf_slice_of(data, size));
    const tf_slice input = tf_slice_of(exact, size);
    check_request(input);
    check_answer(input);
    check_store_watch(input);
    if (tf_greeting_get_enrollment(input, value, sizeof(value), &len) == TF_OK) {
        check_request(tf_slice_of(value, len));
    }
    if (size > 0 && size <= TF_ENROLL_ANSWER_MAX) {
        check_carriage(input);
    }
    free(exact);
    return 0;
}
