/* bench_blocking URI KEY COUNT: publishes with the blocking client, one message at a time. */
#include <stdio.h>
#include <stdlib.h>
#include <twofold.h>

#include "tests/bench/measure.h"

int main(int argc, char **argv)
{
    static const char body[128];
    tf_relay *relay = NULL;
    if (argc != 4) {
        (void)fputs("usage: bench_blocking URI KEY COUNT\n", stderr);
        return 2;
    }
    const long count = strtol(argv[3], NULL, 10);
    tf_err err = tf_relay_connect(&relay, argv[1], TF_OPTIONS("identity", argv[2]), TF_FOREVER);
    const uint64_t start = tf_measure_now();
    for (long i = 0; err == TF_OK && i < count; i++) {
        err = tf_relay_publish(relay, "bench", body, sizeof(body), NULL, TF_FOREVER);
    }
    (void)printf("seconds %f\n", (double)(tf_measure_now() - start) / 1e9);
    if (err != TF_OK || tf_relay_close(relay, TF_FOREVER) != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        return 1;
    }
    return 0;
}
