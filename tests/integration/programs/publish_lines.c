/* publish_lines CHANNEL [--spool DIR [--spool-move]]: `twofold pub` with the blocking client. It reads state between its calls, so
 * that ThreadSanitizer sees that too. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <twofold.h>

static volatile sig_atomic_t is_interrupted;

static void on_interrupt(int number)
{
    is_interrupted = number;
}

int main(int argc, char **argv)
{
    tf_relay *relay = NULL;
    const char *const spool[] = {"spool", argc > 3 ? argv[3] : "", argc > 4 ? "spool_move" : NULL, "yes", NULL};
    (void)sigaction(SIGINT, &(struct sigaction){.sa_handler = on_interrupt}, NULL);
    tf_err err = tf_relay_connect(&relay, NULL, argc > 2 ? spool : NULL, 0);
    for (char line[256]; err == TF_OK && !is_interrupted && fgets(line, sizeof(line), stdin) != NULL;) {
        (void)tf_peer_text(tf_relay_peer(relay), "waiting");
        err = tf_relay_publish(relay, argv[1], line, strcspn(line, "\n"), NULL, 0);
    }
    const tf_err closed = tf_relay_close(relay, err == TF_OK && !is_interrupted ? TF_FOREVER : 0);
    if (is_interrupted) {
        return 130;
    }
    if (err != TF_OK || closed != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        return err == TF_ERR_PEER_REFUSED || closed == TF_ERR_PEER_REFUSED ? 4 : err == TF_ERR_USAGE ? 2 : 1;
    }
    return 0;
}
