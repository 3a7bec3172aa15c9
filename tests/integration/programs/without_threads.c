/* without_threads KEYFILE URI: uses the calls that start a thread, on a system that refuses to. */
#include <stdio.h>
#include <twofold.h>

int main(int argc, char **argv)
{
    tf_node *node = NULL;
    tf_relay *relay = NULL;
    if (argc != 3 || tf_node_open(&node, TF_OPTIONS("identity", argv[1])) != TF_OK || tf_node_notify(node) != -1) {
        return 1;
    }
    (void)puts(tf_error_text());
    tf_node_free(node);
    tf_err err = tf_relay_connect(&relay, argv[2], TF_OPTIONS("identity", argv[1]), TF_FOREVER);
    for (int i = 0; i < 3 && err == TF_OK; i++) {
        err = tf_relay_publish(relay, "c", "x", 1, NULL, TF_FOREVER);
    }
    return err != TF_OK || tf_relay_close(relay, TF_FOREVER) != TF_OK;
}
