/* Options by name. Input: names and values, one per line. They are refused with a printable text, or every number is
 * within its range. */
#include "node/api/text_calls.h"
#include "tests/fuzz/fuzz.h"

#define WORDS_MAX 16u
#define ROWS_MAX 32u

static void check_failure(void)
{
    TF_ASSERT(strcmp(tf_error_code(), "usage") == 0 && tf_error_text()[0] != '\0');
    for (const char *at = tf_error_text(); *at != '\0'; at++) {
        TF_ASSERT(*at >= ' ' && *at <= '~');
    }
}

static void read_table(tf_options_list options, const tf_named *table)
{
    tf_named_value values[ROWS_MAX];
    if (tf_named_read(options, table, values) != TF_OK) {
        check_failure();
        return;
    }
    for (size_t i = 0; table[i].name != NULL; i++) {
        const bool has_range = values[i].text != NULL && table[i].most != 0;
        TF_ASSERT(!has_range || (values[i].number >= table[i].least && values[i].number <= table[i].most));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tf_named *const tables[] = {tf_node_option_table,    tf_limit_option_table, tf_peer_option_table,
                                             tf_channel_option_table, tf_send_option_table,  NULL};
    static tf_named_send send;
    const char *words[WORDS_MAX + 1] = {NULL};
    char *text = tf_fuzz_text(tf_slice_of(data, size));
    char *rest = text;
    for (size_t i = 0; i < WORDS_MAX; i++) {
        words[i] = strsep(&rest, "\n");
    }
    const bool is_known = tf_named_check(words, tables) == TF_OK;
    for (size_t i = 0; is_known && tables[i] != NULL; i++) {
        read_table(words, tables[i]);
    }
    if (!is_known || tf_named_send_read(&send, tf_slice_str(""), words) != TF_OK) {
        check_failure();
    }
    free(text);
    return 0;
}
