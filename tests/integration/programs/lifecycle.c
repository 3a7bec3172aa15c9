/* lifecycle MODE KEYFILE URI: ends a node, a channel or a dial, and prints what becomes of its sends. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

static tf_node *node;
static tf_peer *peer;

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_err_text(err));
        _Exit(1);
    }
}

static void print_log(void *user, tf_log_level level, const char *line)
{
    (void)fprintf(user, "%s: %s\n", level == TF_LOG_WARN ? "warning" : "other", line);
}

/* Returns the type of the next event that has this type, or is a refusal. `channel` NULL: of any channel. */
static int await(int wanted, const tf_remote *channel)
{
    for (;;) {
        const tf_event *event = tf_node_pull(node);
        if (event == NULL) {
            (void)tf_node_wait(node, TF_FOREVER);
            continue;
        }
        const int type = tf_event_type(event);
        if (type == TF_EVENT_REFUSED || (type == wanted && (channel == NULL || tf_event_remote(event) == channel))) {
            return type;
        }
    }
}

static tf_remote *open_channel(const char *name)
{
    tf_remote *channel = NULL;
    must(tf_peer_channel(peer, name, NULL, &channel));
    return channel;
}

static tf_remote *send_to(tf_remote *channel, int count)
{
    static const char body[1000];
    for (int i = 0; i < count; i++) {
        must(tf_remote_publish(channel, body, sizeof(body), NULL, 0));
    }
    return channel;
}

static void wait_for_the_test(void)
{
    (void)puts("ready");
    (void)fflush(stdout);
    (void)getchar();
}

static void await_last_ack(void)
{
    (void)await(TF_EVENT_CONNECTED, NULL);
    (void)send_to(open_channel("data"), 1000);
    (void)await(TF_EVENT_ACK, send_to(open_channel("done"), 1));
    wait_for_the_test();
}

static void reuse_deleted(void)
{
    tf_remote *channel = open_channel("c");
    must(tf_remote_ask_delete(channel, 0));
    (void)await(TF_EVENT_ANSWER, channel);
    wait_for_the_test();
    (void)await(TF_EVENT_DISCONNECTED, NULL);
    (void)send_to(channel, 1);
    (void)puts(await(TF_EVENT_ACK, NULL) == TF_EVENT_ACK ? "acked" : "refused");
}

static void send_while_unreachable(void)
{
    tf_remote *channel = send_to(open_channel("c"), 1);
    (void)await(TF_EVENT_CONNECT_FAILED, NULL);
    (void)puts(tf_remote_publish(channel, "", 0, NULL, 0) == TF_OK ? "queued" : "closed");
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        return 2;
    }
    const bool is_unreachable = strcmp(argv[1], "unreachable") == 0;
    must(tf_node_open_with_log(&node, TF_OPTIONS("identity", argv[2]), print_log, stderr));
    must(tf_node_add_peer(node, argv[3], is_unreachable ? TF_OPTIONS("connect_timeout", "1ms") : NULL, &peer));
    if (is_unreachable) {
        send_while_unreachable();
    } else if (strcmp(argv[1], "deleted") == 0) {
        reuse_deleted();
    } else {
        await_last_ack();
    }
    tf_node_free(node);
    return 0;
}
