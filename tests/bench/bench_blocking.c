/* bench_blocking URI KEY COUNT [SIZE CHANNELS]: publishes with the blocking client, one message at a time.
 * With SIZE it queues the messages with a timeout of 0, and sends them to the channels bench/0, bench/1 and so on.
 * bench_blocking URI KEY COUNT confirm: reads bench/0, and waits until each confirmation is stored. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

#include "tests/bench/measure.h"

/* The queue of a channel is bounded. */
#define FLUSH_MESSAGES 1000
#define FLUSH_BYTES (4 << 20)

static const char body[1 << 20];

static tf_err publish_each(tf_relay *relay, long count)
{
    tf_err err = TF_OK;
    for (long i = 0; err == TF_OK && i < count; i++) {
        err = tf_relay_publish(relay, "bench", body, 128, NULL, TF_FOREVER);
    }
    return err;
}

static tf_err publish_queued(tf_relay *relay, long count, size_t size, long channels)
{
    const long flush_every = size * FLUSH_MESSAGES > FLUSH_BYTES ? FLUSH_BYTES / (long)size : FLUSH_MESSAGES;
    tf_err err = TF_OK;
    for (long i = 0; err == TF_OK && i < count; i++) {
        char channel[32];
        (void)snprintf(channel, sizeof(channel), "bench/%ld", i % channels);
        err = tf_relay_publish(relay, channel, body, size, NULL, 0);
        if (err == TF_OK && ((i + 1) % flush_every == 0 || i + 1 == count)) {
            err = tf_relay_flush(relay, TF_FOREVER);
        }
    }
    return err;
}

static tf_err confirm_each(tf_relay *relay, long count)
{
    tf_err err = tf_relay_subscribe(relay, "bench/0", TF_OPTIONS("durable", "bench", "start", "first"), TF_FOREVER);
    for (long i = 0; err == TF_OK && i < count; i++) {
        const tf_event *message = nullptr;
        err = tf_relay_next(relay, &message, TF_FOREVER);
        err = err != TF_OK ? err : tf_relay_confirm(relay, TF_FOREVER);
    }
    return err;
}

int main(int argc, char **argv)
{
    const bool queues = argc == 6;
    const bool confirms = argc == 5 && strcmp(argv[4], "confirm") == 0;
    const size_t size = queues ? strtoul(argv[4], NULL, 10) : 0;
    const long channels = queues ? strtol(argv[5], NULL, 10) : 1;
    if ((argc != 4 && !queues && !confirms) || size > sizeof(body) || channels < 1) {
        (void)fputs("usage: bench_blocking URI KEY COUNT [SIZE CHANNELS | confirm]\n", stderr);
        return 2;
    }
    tf_relay *relay = NULL;
    const long count = strtol(argv[3], NULL, 10);
    tf_err err = tf_relay_connect(&relay, argv[1], TF_OPTIONS("identity", argv[2]), TF_FOREVER);
    const uint64_t start = tf_measure_now();
    if (err == TF_OK && confirms) {
        err = confirm_each(relay, count);
    } else if (err == TF_OK) {
        err = queues ? publish_queued(relay, count, size, channels) : publish_each(relay, count);
    }
    (void)printf("seconds %f\n", (double)(tf_measure_now() - start) / 1e9);
    if (err != TF_OK || tf_relay_close(relay, TF_FOREVER) != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        return 1;
    }
    return 0;
}
