/* Publishes a message, then subscribes and prints the channel up to that message. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <twofold.h>

#define TIMEOUT_MS 10000

static tf_err print_until(tf_relay *relay, uint64_t last)
{
    for (uint64_t seq = 0; seq < last;) {
        const tf_event *message = NULL;
        tf_err err = tf_relay_next(relay, &message, TIMEOUT_MS);
        if (err == TF_OK) {
            seq = tf_event_number(message, "seq");
            printf("%" PRIu64 " %s\n", seq, tf_quote(tf_slice_str(tf_event_text(message, "body"))).text);
        } else if (err == TF_ERR_GAP) {
            seq = tf_event_number(message, "seq") - 1;
            (void)fprintf(stderr, "pubsub: %s\n", tf_error_text());
        } else {
            return err;
        }
    }
    return TF_OK;
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        (void)fputs("usage: pubsub KEYFILE URI CHANNEL MESSAGE\n", stderr);
        return 2;
    }
    tf_relay *relay = NULL;
    tf_err err = tf_relay_connect(&relay, argv[2], TF_OPTIONS("identity", argv[1]), TIMEOUT_MS);
    if (err == TF_OK) {
        err = tf_relay_publish(relay, argv[3], argv[4], strlen(argv[4]), NULL, TIMEOUT_MS);
    }
    const uint64_t ours = tf_event_number(tf_relay_result(relay), "seq");
    if (err == TF_OK) {
        err = tf_relay_subscribe(relay, argv[3], TF_OPTIONS("start", "first"), TIMEOUT_MS);
    }
    if (err == TF_OK) {
        err = print_until(relay, ours);
    }
    if (err != TF_OK) {
        (void)fprintf(stderr, "pubsub: failed: %s\n", tf_error_text());
    }
    (void)tf_relay_close(relay, 0);
    return err == TF_OK ? 0 : 1;
}
