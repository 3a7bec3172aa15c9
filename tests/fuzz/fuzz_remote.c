/* The file of a named remote, options that override its URI, and the times that --from takes.
 * Input: one byte (the length of a word), the word, then the file. */
#include <stdlib.h>

#include "node/lab/sim/support.h"
#include "node/sys/moment.h"
#include "node/sys/named_uri.h"
#include "node/sys/target.h"
#include "node/sys/uri_remotes.h"
#include "tests/fuzz/fuzz.h"

static void override(tf_saved_remote *remote, const char *options)
{
    tf_target before;
    tf_target after;
    TF_ASSERT(remote->identity[0] == '\0' || remote->identity[0] == '/');
    TF_ASSERT(tf_target_parse_literal(&before, remote->uri, NULL) == TF_OK);
    if (tf_remotes_override(remote->uri, options, NULL) == TF_OK &&
        tf_target_parse_literal(&after, remote->uri, NULL) == TF_OK) {
        const char *name = tf_target_member_name(&before);
        TF_ASSERT(name != NULL ? strcmp(name, tf_target_member_name(&after)) == 0
                               : tf_node_id_eq(&before.node, &after.node));
        TF_ASSERT(tf_endpoint_eq(&before.stream, &after.stream));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_saved_remote remote;
    char why[TF_WHY_MAX] = "";
    uint64_t ms = 0;
    tf_slice input = tf_slice_of(data, size);
    size_t word_len = tf_fuzz_u8(&input);
    char *word = tf_fuzz_text(tf_fuzz_bytes(&input, word_len));
    uint8_t *file = tf_test_exact(input);
    TF_ASSERT((tf_moment_parse(&ms, word, INT64_C(1700000000000)) == TF_OK) == (ms > 0));
    if (tf_remotes_parse(&remote, tf_slice_of(file, input.len), why) == TF_OK) {
        override(&remote, word);
    } else {
        TF_ASSERT(why[0] != '\0');
    }
    free(file);
    free(word);
    return 0;
}
