/* Publishes a message, then subscribes and prints the channel up to that message. */
#include <stdio.h>
#include <stdlib.h>
#include <twofold.h>

static char why[TF_WHY_MAX];

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "pubsub: %s\n", why[0] != '\0' ? why : tf_err_text(err));
        exit(1);
    }
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        (void)fputs("usage: pubsub KEYFILE URI CHANNEL MESSAGE\n", stderr);
        return 2;
    }
    tf_identity *identity = NULL;
    tf_node *node = NULL;
    tf_peer *relay = NULL;
    tf_remote *channel = NULL;
    tf_uri uri;
    must(tf_uri_parse(&uri, argv[2], why));
    must(tf_keyfile_load(&identity, argv[1], why));
    must(tf_node_new(&node, &(tf_node_config){.identity = identity}, why));
    must(tf_node_connect(node, &uri, NULL, &relay));
    must(tf_remote_open(relay, tf_slice_str(argv[3]), &channel));
    must(tf_remote_send(channel, &(tf_remote_send_args){.body = tf_slice_str(argv[4])}));

    uint64_t ours = 0;
    int status = -1;
    while (status < 0) {
        tf_node_event event;
        if (!tf_node_next_event(node, &event)) {
            tf_node_run(node, TF_NEVER);
        } else if (event.type == TF_EVENT_ACK) { /* the message is on the relay's disk */
            ours = event.seq;
            must(tf_remote_subscribe(channel, TF_START_FIRST, 0));
        } else if (event.type == TF_EVENT_ACTIVITY) {
            printf("%llu %s\n", (unsigned long long)event.seq, tf_quote(event.body).text);
            status = event.seq >= ours ? 0 : -1;
        } else if (event.type == TF_EVENT_CONNECT_FAILED || event.type == TF_EVENT_CHANNEL_REFUSED ||
                   event.type == TF_EVENT_REFUSED || event.type == TF_EVENT_ENDED) {
            (void)fprintf(stderr, "pubsub: failed: %s\n", tf_quote(event.text).text);
            status = 1;
        }
    }
    tf_node_free(node);
    tf_identity_free(identity);
    return status;
}
