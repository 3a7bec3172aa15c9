/* Numbers in ids are written as printf writes them. */
#include <inttypes.h>
#include <stdio.h>

#include "node/base/name.h"
#include "tests/support/check_main.h"

static void check_number(uint64_t value)
{
    char expected[21];
    uint8_t digits[21] = {0};
    int len = snprintf(expected, sizeof(expected), "%" PRIu64, value);
    ck_assert_uint_eq(tf_decimal(value, digits), (size_t)len);
    ck_assert_str_eq((const char *)digits, expected);
}

START_TEST(numbers_of_every_length_are_written_right)
{
    uint64_t power = 1;
    for (int i = 0; i < 20; i++, power *= 10) {
        check_number(power - 1);
        check_number(power);
        check_number(UINT64_MAX / power);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {numbers_of_every_length_are_written_right, NULL};
    return tf_test_run("node/base/decimal", tests);
}
