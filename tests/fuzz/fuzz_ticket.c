/* The text of a ticket. The input is tried as text, and as the bytes of a ticket whose checksum is right. */
#include <stdlib.h>
#include <xxhash.h>

#include "node/lab/sim/support.h"
#include "node/sys/target.h"
#include "node/sys/ticket.h"
#include "tests/fuzz/fuzz.h"

#define BODY_MAX 3000u

static void check(tf_slice text)
{
    char why[TF_WHY_MAX] = "";
    char first[TF_TICKET_TEXT_MAX];
    char second[TF_TICKET_TEXT_MAX];
    char literal[TF_URI_TEXT_MAX];
    tf_ticket ticket;
    tf_target uri;
    uint8_t *exact = tf_test_exact(text);
    const tf_err err = tf_ticket_parse(&ticket, tf_slice_of(exact, text.len), why);
    free(exact);
    if (err != TF_OK) {
        TF_ASSERT(why[0] != '\0' && !tf_ticket_withhold(why));
        return;
    }
    TF_ASSERT(tf_relay_list_uri(&ticket.relays, "", literal, NULL) == TF_OK);
    TF_ASSERT(tf_target_parse_literal(&uri, literal, NULL) == TF_OK);
    TF_ASSERT(uri.via_count == 0 && uri.alternative_count < ticket.relays.count);
    TF_ASSERT(tf_ticket_parse(&ticket, tf_slice_str(tf_ticket_format(&ticket, first)), NULL) == TF_OK);
    TF_ASSERT(strcmp(tf_ticket_format(&ticket, second), first) == 0 && tf_ticket_is_meant(first));
    TF_ASSERT(tf_ticket_withhold(second) && strcmp(second, "[a ticket]") == 0);
    char *damaged = &first[text.data[text.len - 1] % strlen(first)];
    *damaged = *damaged == 'a' ? 'b' : 'a';
    TF_ASSERT(tf_ticket_parse(&ticket, tf_slice_str(first), NULL) == TF_ERR_USAGE);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t bytes[BODY_MAX + 5] = {0};
    char text[2 * BODY_MAX] = TF_TICKET_PREFIX;
    check(tf_slice_of(data, size));
    if (size == 0 || size > BODY_MAX) {
        return 0;
    }
    memcpy(bytes, data, size);
    XXH32_canonicalFromHash((XXH32_canonical_t *)(bytes + size), XXH32(data, size, 0));
    size_t len = strlen(text);
    for (size_t bit = 0; bit < 8 * (size + 4); bit += 5) {
        const unsigned pair = (unsigned)bytes[bit / 8] << 8 | bytes[bit / 8 + 1];
        text[len++] = "abcdefghijklmnopqrstuvwxyz234567"[pair >> (11 - bit % 8) & 31u];
    }
    check(tf_slice_of(text, len));
    return 0;
}
