/* late_consumer blocking|async|local KEYFILE URI NAME: subscribes durably, and finishes each message. After the first one it
 * pauses until the end of stdin, and it ends at the message "last". `local` has a channel of its own, and sends to it first. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <twofold_async.h>

#define OPTIONS TF_OPTIONS("durable", "d")

static void check(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s: %s\n", tf_err_text(err), tf_error_text());
        exit(1);
    }
}

static bool is_message(const tf_event *event)
{
    return tf_event_type(event) == TF_EVENT_ACTIVITY;
}

/* False: it is the last message, which stays unfinished. */
static bool show(const tf_event *event)
{
    const uint64_t seq = tf_event_number(event, "seq");
    if (is_message(event)) {
        (void)printf("%s\n", tf_event_text(event, "body"));
    } else if (tf_event_type(event) == TF_EVENT_GAP) {
        for (uint64_t skipped = tf_event_number(event, "first"); skipped < seq; skipped++) {
            (void)printf("%s:%s:%" PRIu64 "\n", tf_event_text(event, "code"), tf_event_text(event, "channel"), skipped);
        }
    }
    (void)fflush(stdout);
    while (is_message(event) && getchar() != EOF) {
    }
    return strcmp(tf_event_text(event, "body"), "last") != 0;
}

static void consume_blocking(char **argv)
{
    tf_relay *relay = NULL;
    const tf_event *event = NULL;
    check(tf_relay_connect(&relay, argv[3], TF_OPTIONS("identity", argv[2]), TF_FOREVER));
    check(tf_relay_subscribe(relay, argv[4], OPTIONS, TF_FOREVER));
    for (;;) {
        const tf_err err = tf_relay_next(relay, &event, TF_FOREVER);
        check(err == TF_ERR_GAP ? TF_OK : err);
        if (!show(event)) {
            break;
        }
        if (is_message(event)) {
            check(tf_relay_done(relay, tf_event_text(event, "channel"), tf_event_number(event, "seq"), 0));
        }
    }
    check(tf_relay_close(relay, TF_FOREVER));
}

static void consume_async(char **argv)
{
    tf_async *client = NULL;
    check(
        tf_async_open(&client, argv[3], &(tf_async_request){.cookie = 1, .options = TF_OPTIONS("identity", argv[2])}));
    check(tf_async_subscribe(client, argv[4], &(tf_async_request){.cookie = 2, .options = OPTIONS}));
    for (const tf_event *event; (event = tf_async_pull(client, TF_FOREVER)) != NULL;) {
        if (!show(event)) {
            tf_async_close(client, TF_FOREVER);
        } else if (is_message(event)) {
            check(tf_async_done(client, tf_event_number(event, "history"), tf_event_number(event, "seq")));
        }
    }
    tf_async_free(client);
}

static const tf_event *await_event(tf_node *node)
{
    const tf_event *event = NULL;
    while ((event = tf_node_pull(node)) == NULL) {
        tf_node_run(node, TF_NEVER);
    }
    return event;
}

static void consume_local(char **argv)
{
    static const struct {
        const char *body;
        int64_t lifetime_s;
    } messages[] = {{"first", 300}, {"short", 300}, {"short", 300}, {"long", 3600}, {"short", 300}, {"last", 3600}};
    tf_node *node = NULL;
    tf_local_channel *local = NULL;
    check(tf_node_open(&node, TF_OPTIONS("identity", argv[2])));
    check(tf_local_open(node, tf_slice_str(argv[4]), NULL, &local));
    for (size_t i = 0; i < sizeof(messages) / sizeof(messages[0]); i++) {
        struct timespec now;
        (void)clock_gettime(CLOCK_REALTIME, &now);
        check(tf_local_send(local, &(tf_remote_send_args){.body = tf_slice_str(messages[i].body),
                                                          .expires_ms = (now.tv_sec + messages[i].lifetime_s) * 1000}));
    }
    while (tf_local_unacked(local) > 0) {
        (void)await_event(node);
    }
    check(tf_local_subscribe(local, TF_START_FIRST, 0));
    while (show(await_event(node))) {
    }
    tf_node_free(node);
}

int main(int argc, char **argv)
{
    check(argc == 5 ? TF_OK : TF_ERR_USAGE);
    (argv[1][0] == 'b' ? consume_blocking : argv[1][0] == 'a' ? consume_async : consume_local)(argv);
    return 0;
}
