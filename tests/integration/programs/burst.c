/* burst KEYFILE URI CHANNEL COUNT ENDING: publishes one message and waits for a line of input. It then queues COUNT
 * messages, prints how many of those calls have sent something, and closes the client. With the ENDING "pause" it waits for
 * another line before it closes. With "done" it finishes COUNT messages of the channel instead of publishing. */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>
#include <unistd.h>

static tf_relay *relay;

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        _exit(1);
    }
}

static uint64_t sent_bytes(void)
{
    const tf_peer *peer = tf_relay_peer(relay);
    uint64_t sum = 0;
    for (unsigned route = 0; route < tf_peer_number(peer, "routes"); route++) {
        sum += tf_route_number(peer, route, "sent_bytes");
    }
    return sum;
}

/* It repeats a call that finds the queue full, as the manual says. True: something was sent. */
static bool publish(const char *channel)
{
    const uint64_t before = sent_bytes();
    const tf_err err = tf_relay_publish(relay, channel, "x", 1, NULL, 0);
    if (err == TF_ERR_TIMEOUT) {
        must(tf_relay_flush(relay, TF_FOREVER));
    }
    must(err == TF_ERR_TIMEOUT ? tf_relay_publish(relay, channel, "x", 1, NULL, 0) : err);
    return sent_bytes() != before;
}

static bool finish(void)
{
    const tf_event *message = NULL;
    must(tf_relay_next(relay, &message, TF_FOREVER));
    const uint64_t before = sent_bytes();
    must(tf_relay_done(relay, tf_event_text(message, "channel"), tf_event_number(message, "seq"), 0));
    return sent_bytes() != before;
}

int main(int argc, char **argv)
{
    if (argc != 6) {
        return 2;
    }
    const char *channel = argv[3];
    const bool consumes = strcmp(argv[5], "done") == 0;
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    must(tf_relay_connect(&relay, argv[2], TF_OPTIONS("identity", argv[1]), TF_FOREVER));
    must(consumes ? tf_relay_subscribe(relay, channel, TF_OPTIONS("durable", "d", "start", "first"), TF_FOREVER)
                  : tf_relay_publish(relay, channel, "x", 1, NULL, TF_FOREVER));
    (void)puts("ready");
    (void)getchar();
    long sending_calls = 0;
    for (long left = strtol(argv[4], NULL, 10); left > 0; left--) {
        sending_calls += consumes ? finish() : publish(channel);
    }
    (void)printf("%ld\n", sending_calls);
    if (strcmp(argv[5], "pause") == 0) {
        (void)getchar();
    }
    must(tf_relay_close(relay, TF_FOREVER));
    return 0;
}
