/* The smallest program with events: it publishes one message on `news`, and prints it when it comes back.
 *
 *     events URI
 */
#include <stdio.h>
#include <twofold.h>

int main(int argc, char **argv)
{
    tf_node *node = NULL;
    tf_peer *peer = NULL;
    tf_remote *channel = NULL;
    tf_sub *sub = NULL;
    int status = -1;
    if (tf_node_open(&node, TF_OPTIONS("identity", "alice.key")) != TF_OK ||
        tf_node_add_peer(node, argc > 1 ? argv[1] : NULL, NULL, &peer) != TF_OK ||
        tf_peer_follow(peer, "news", NULL, 0, &sub) != TF_OK ||
        tf_peer_channel(peer, "news", NULL, &channel) != TF_OK ||
        tf_remote_publish(channel, "hello", 5, NULL, 0) != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        status = 1;
    }
    while (status < 0) {
        const tf_event *event = tf_node_pull(node);
        if (event == NULL) {
            (void)tf_node_wait(node, TF_FOREVER);
        } else if (tf_event_type(event) == TF_EVENT_ACTIVITY) {
            (void)puts(tf_event_text(event, "body"));
            status = 0;
        } else if (tf_event_text(event, "code")[0] != '\0') {
            (void)fprintf(stderr, "%s\n", tf_event_text(event, "text"));
            status = 1;
        }
    }
    tf_node_free(node);
    return status;
}
