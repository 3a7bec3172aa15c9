/* proto/base32: the text of node ids and tickets. */
#include "proto/base32.h"
#include "tests/support/check_main.h"

START_TEST(base32_matches_the_examples_of_rfc_4648)
{
    static const char *const texts[] = {"", "my", "mzxq", "mzxw6", "mzxw6yq", "mzxw6ytb", "mzxw6ytboi"};
    for (size_t len = 0; len < sizeof(texts) / sizeof(texts[0]); len++) {
        char text[TF_BASE32_LEN(6) + 1];
        uint8_t bytes[6] = {0};
        tf_base32_encode(tf_slice_of("foobar", len), text);
        ck_assert_str_eq(text, texts[len]);
        ck_assert_uint_eq(tf_base32_decode(tf_slice_str(text), bytes, len), len);
        ck_assert_mem_eq(bytes, "foobar", len);
    }
}
END_TEST

START_TEST(base32_refuses_any_other_spelling)
{
    static const char *const texts[] = {"MY", "my======", "mz", "mya", "mzxw6ytba", "m", "1y", "8y", "`y", "{y", "my "};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        uint8_t bytes[8];
        ck_assert_msg(tf_base32_decode(tf_slice_str(texts[i]), bytes, sizeof(bytes)) == 0, "%s", texts[i]);
    }
}
END_TEST

START_TEST(base32_never_writes_beyond_the_buffer)
{
    static const char ones[] = "77777777777777777777777777777777";
    for (size_t cap = 0; cap <= 10; cap++) {
        for (size_t len = 0; len < sizeof(ones); len++) {
            uint8_t bytes[sizeof(ones)] = {0};
            ck_assert_uint_le(tf_base32_decode(tf_slice_of(ones, len), bytes, cap), cap);
            ck_assert_uint_eq(bytes[cap], 0);
        }
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        base32_matches_the_examples_of_rfc_4648,
        base32_refuses_any_other_spelling,
        base32_never_writes_beyond_the_buffer,
        NULL,
    };
    return tf_test_run("proto/base32", tests);
}
