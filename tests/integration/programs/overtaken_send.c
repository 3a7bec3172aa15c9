/* overtaken_send KEYFILE URI: lets a small message overtake a large one, waits for the end of stdin, and frees the node. */
#include <stdio.h>
#include <twofold.h>

static tf_err publish(tf_peer *peer, const char *name, size_t len)
{
    static const char body[1000000];
    tf_remote *channel = NULL;
    const tf_err err = tf_peer_channel(peer, name, NULL, &channel);
    return err != TF_OK ? err : tf_remote_publish(channel, body, len, NULL, 0);
}

int main(int argc, char **argv)
{
    tf_node *node = NULL;
    tf_peer *peer = NULL;
    if (argc != 3 || tf_node_open(&node, TF_OPTIONS("identity", argv[1], "log", "warn")) != TF_OK ||
        tf_node_add_peer(node, argv[2], NULL, &peer) != TF_OK || publish(peer, "large", 1000000) != TF_OK ||
        publish(peer, "small", 1) != TF_OK) {
        return 1;
    }
    while (tf_peer_unacked(peer) > 1) {
        if (tf_node_pull(node) == NULL) {
            tf_node_wait(node, 100);
        }
    }
    (void)puts("ready");
    (void)fflush(stdout);
    (void)getchar();
    tf_node_free(node);
    return 0;
}
