/* Copies the messages of every channel that matches a pattern to one channel, each exactly once, through outages and
 * restarts of the relay or of this program. It may start before the relay. Ctrl-C ends it.
 *
 * A message is confirmed only after its copy is stored. A crash in between repeats the message, and the relay then
 * recognizes the copy by its id. */
#ifndef _POSIX_C_SOURCE
#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */
#endif
#include <signal.h>
#include <stdio.h>
#include <twofold.h>

static tf_relay *volatile relay;

static void on_signal(int number)
{
    (void)number;
    tf_relay_interrupt(relay);
}

static tf_err copy(const tf_event *message, const char *to)
{
    size_t len = 0;
    const void *body = tf_event_bytes(message, "body", &len);
    const char *id = tf_event_text(message, "id"); /* unique among all channels */
    const char *from = tf_event_text(message, "channel");
    tf_err err = tf_relay_publish(relay, to, body, len, TF_OPTIONS("id", id, "meta", from), TF_FOREVER);
    return err != TF_OK ? err : tf_relay_confirm(relay, 0);
}

static tf_err work(const char *pattern, const char *to)
{
    /* Without echo the worker never copies its own copies. */
    tf_err err = tf_relay_subscribe(relay, pattern, TF_OPTIONS("durable", "worker", "echo", "no"), 0);
    while (err == TF_OK) {
        const tf_event *message = NULL;
        err = tf_relay_next(relay, &message, TF_FOREVER);
        if (err == TF_OK) {
            err = copy(message, to);
        } else if (message != NULL) { /* a gap, or the end of one channel */
            (void)fprintf(stderr, "worker: %s\n", tf_error_text());
            err = TF_OK;
        }
    }
    return err;
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        (void)fputs("usage: worker KEYFILE URI PATTERN CHANNEL\n", stderr);
        return 2;
    }
    tf_relay *client = NULL;
    tf_err err = tf_relay_connect(&client, argv[2], TF_OPTIONS("identity", argv[1]), 0);
    if (err == TF_OK) {
        const struct sigaction action = {.sa_handler = on_signal};
        relay = client;
        (void)sigaction(SIGINT, &action, NULL);
        err = work(argv[3], argv[4]);
        relay = NULL;
    }
    if (err == TF_ERR_AGAIN) { /* interrupted */
        err = tf_relay_close(client, 5000);
        client = NULL;
    }
    if (err != TF_OK) {
        (void)fprintf(stderr, "worker: %s\n", tf_error_text());
    }
    (void)tf_relay_close(client, 0);
    return err == TF_OK ? 0 : 1;
}
