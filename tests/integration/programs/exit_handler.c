/* exit_handler MODE KEYFILE URI: connects, waits for the end of stdin, queues messages, and leaves the rest to an exit
 * handler. A static destructor of C++ is such a handler. */
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

static tf_relay *relay;
static char **arguments;
static int timeout_ms = TF_FOREVER;

static tf_err connect_relay(void)
{
    return tf_relay_connect(&relay, arguments[3], TF_OPTIONS("identity", arguments[2]), timeout_ms);
}

static void finish(void)
{
    (void)puts(tf_relay_close(relay, timeout_ms) == TF_OK ? "closed" : "failed");
    bool is_sent = connect_relay() == TF_OK && tf_relay_publish(relay, "c", "last", 4, NULL, timeout_ms) == TF_OK &&
                   tf_relay_close(relay, timeout_ms) == TF_OK;
    (void)puts(is_sent ? "sent" : "failed");
}

static void *allocate(size_t size, const char *file, int line)
{
    (void)file, (void)line;
    return malloc(size);
}

int main(int argc, char **argv)
{
    arguments = argv;
    if (argc != 4 || atexit(finish) != 0) {
        return 2;
    }
    if (strcmp(argv[1], "openssl-first") == 0 &&
        (CRYPTO_set_mem_functions(allocate, NULL, NULL) != 1 || OPENSSL_init_ssl(0, NULL) != 1)) {
        return 1;
    }
    tf_err err = connect_relay();
    (void)puts("connected");
    (void)fflush(stdout);
    (void)getchar();
    for (int i = 0; i < 100 && err == TF_OK; i++) {
        err = tf_relay_publish(relay, "c", "x", 1, NULL, 0);
    }
    if (strcmp(argv[1], "cleanup") == 0) {
        timeout_ms = 1000;
        OPENSSL_cleanup();
    }
    return err != TF_OK;
}
