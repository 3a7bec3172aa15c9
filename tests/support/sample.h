/* Loops that inject a fault at every point of a run try only a sample of the points when TF_QUICK is set. */
#ifndef TF_TESTS_SUPPORT_SAMPLE_H
#define TF_TESTS_SUPPORT_SAMPLE_H

#include <stdint.h>
#include <stdlib.h>

/* The distance to the next point: 1, or with TF_QUICK a number that averages `mean`. TF_SEED selects another sample. */
static inline uint64_t tf_test_stride(uint64_t mean)
{
    static uint64_t state;
    const char *seed = getenv("TF_SEED");
    if (getenv("TF_QUICK") == NULL) {
        return 1;
    }
    state = state * 6364136223846793005u + 1442695040888963407u + (seed != NULL ? strtoull(seed, NULL, 10) : 0);
    return 1 + (state >> 33) % (2 * mean - 1);
}

#endif
