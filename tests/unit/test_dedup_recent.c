/* N6: the set of recent lookups is exact, whatever its filter says. */
#include "dedup/recent.h"
#include "node/lab/sim/support.h"
#include "tests/support/check_main.h"

#define KEYS 512u

static void compare_with_model(const tf_recent_config *config)
{
    tf_time expires[KEYS] = {0};
    uint64_t position[KEYS] = {0};
    uint64_t added = 0;
    tf_recent *recent = NULL;
    tf_test_heap heap;
    const tf_rand *rand = tf_test_rand(config->capacity);
    tf_test_heap_init(&heap);
    for (uint64_t k = 0; recent == NULL; k++) {
        tf_test_heap_fail_at(&heap, k, false);
        ck_assert(tf_recent_new(&recent, config, &heap.mem) == TF_OK || heap.live_blocks == 0);
    }
    for (tf_time now = 0; now < 20000; now++) {
        size_t n = (size_t)(tf_rand_u64(rand) % KEYS);
        tf_recent_key key = {{{(uint8_t)(n % 8)}}, n / 8 % 8, n / 64};
        bool known = now < expires[n] && added - position[n] < config->capacity;
        TF_ASSERT(tf_recent_has(recent, now, &key) == known);
        tf_test_heap_fail_at(&heap, now % 10, false);
        if (!known && tf_recent_add(recent, now, &key) == TF_OK) {
            expires[n] = now + config->age;
            position[n] = ++added;
        }
    }
    ck_assert_uint_gt(added, 5000);
    tf_recent_free(recent);
    ck_assert_uint_eq(heap.live_blocks, 0);
}

START_TEST(recent_agrees_with_a_naive_set)
{
    static const uint32_t capacities[] = {1, 2, 31, 100, 1000};
    for (size_t i = 0; i < sizeof(capacities) / sizeof(capacities[0]); i++) {
        compare_with_model(&(tf_recent_config){.age = 300, .hash_key = i, .capacity = capacities[i]});
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {recent_agrees_with_a_naive_set, NULL};
    return tf_test_run("dedup/recent", tests);
}
