/* written_for_0_2 MODE KEYFILE URI: uses only the API of release 0.2. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

static tf_node *node;
static tf_peer *peer;
static unsigned deliveries;

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_err_text(err));
        _Exit(1);
    }
}

/* Returns the next event of this type, or a refusal. `channel` NULL: of any channel. */
static tf_node_event await(tf_node_event_type type, const tf_remote *channel)
{
    for (tf_node_event event;;) {
        if (!tf_node_next_event(node, &event)) {
            tf_node_run(node, TF_NEVER);
            continue;
        }
        deliveries += event.type == TF_EVENT_ACTIVITY;
        if (event.type == TF_EVENT_REFUSED || (event.type == type && (channel == NULL || event.channel == channel))) {
            return event;
        }
    }
}

static tf_remote *open_channel(const char *name)
{
    tf_remote *channel = NULL;
    must(tf_remote_open(peer, tf_slice_str(name), &channel));
    return channel;
}

static tf_remote *send_to(tf_remote *channel, int count)
{
    static const char body[1000];
    for (int i = 0; i < count; i++) {
        must(tf_remote_send(channel, &(tf_remote_send_args){.body = tf_slice_of(body, sizeof(body))}));
    }
    return channel;
}

static void wait_for_the_test(void)
{
    (void)puts("ready");
    (void)fflush(stdout);
    (void)getchar();
}

static void print_outcome(void)
{
    (void)puts(await(TF_EVENT_ACK, NULL).type == TF_EVENT_ACK ? "acked" : "refused");
}

static void await_last_ack(void)
{
    (void)await(TF_EVENT_CONNECTED, NULL);
    (void)send_to(open_channel("data"), 1000);
    (void)await(TF_EVENT_ACK, send_to(open_channel("done"), 1));
    wait_for_the_test();
}

static void overlap(void)
{
    must(tf_peer_subscribe(peer, tf_slice_str("ov/*"), TF_START_FIRST, 0, tf_slice_str("")));
    must(tf_peer_subscribe(peer, tf_slice_str("ov/a*"), TF_START_SEQ, 1, tf_slice_str("")));
    (void)await(TF_EVENT_ACTIVITY, NULL);
    for (int i = 0; i < 3; i++) { /* round trips for a second subscription to open, start and deliver */
        (void)await(TF_EVENT_ACK, send_to(open_channel("done"), 1));
    }
    printf("%u\n", deliveries);
}

static void reuse_deleted(void)
{
    tf_remote *channel = open_channel("c");
    must(tf_remote_ask_delete(channel, 0));
    (void)await(TF_EVENT_ANSWER, channel);
    wait_for_the_test();
    (void)await(TF_EVENT_DISCONNECTED, NULL);
    (void)send_to(channel, 1);
    print_outcome();
}

static void send_while_unreachable(void)
{
    tf_remote *channel = send_to(open_channel("c"), 1);
    (void)await(TF_EVENT_CONNECT_FAILED, NULL);
    (void)puts(tf_remote_send(channel, &(tf_remote_send_args){0}) == TF_OK ? "queued" : "closed");
}

int main(int argc, char **argv)
{
    char why[TF_WHY_MAX];
    tf_identity *identity = NULL;
    tf_log *log = NULL;
    tf_uri uri;
    if (argc != 4) {
        return 2;
    }
    bool is_unreachable = strcmp(argv[1], "unreachable") == 0;
    must(tf_uri_parse(&uri, argv[3], why));
    must(tf_keyfile_load(&identity, argv[2], why));
    must(tf_log_new(&log, &(tf_log_config){.level = TF_LOG_WARN, .fd = 2}));
    if (tf_node_new(&node, &(tf_node_config){.identity = identity, .log = log}, why) != TF_OK) {
        (void)fprintf(stderr, "%s\n", why);
        _Exit(1);
    }
    must(tf_node_connect(node, &uri, &(tf_connect_options){.connect_timeout = is_unreachable ? TF_MS : TF_NEVER},
                         &peer));
    if (is_unreachable) {
        send_while_unreachable();
    } else if (strcmp(argv[1], "overlap") == 0) {
        overlap();
    } else if (strcmp(argv[1], "deleted") == 0) {
        reuse_deleted();
    } else {
        await_last_ack();
    }
    tf_node_free(node);
    tf_log_free(log);
    tf_identity_free(identity);
    return 0;
}
