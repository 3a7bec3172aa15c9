/* status: shows a running relay, once or every second. */
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "node/cli/admin_get.h"
#include "node/cli/other_node.h"
#include "node/cli/status_text.h"

const tf_option tf_status_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "match", "TEXT", "list only the peers, channels and readers whose names contain TEXT",
     TF_TEXT(tf_admin_client, match)},
    {0, "watch", NULL, "refresh every second until interrupted", TF_FLAG(tf_admin_client, watch)},
    {0, "json", NULL, "print each report as one line of JSON (v = 1)", TF_FLAG(tf_admin_client, json)},
    {0},
};

/* Shows as many lines as fit, without wrapping, so that degraded peers do not scroll away. */
static void redraw(const json_t *status, bool is_filtered, bool color)
{
    struct winsize window;
    char *text = NULL;
    size_t len = 0;
    FILE *page = open_memstream(&text, &len);
    if (page == NULL) {
        return;
    }
    tf_status_print(status, is_filtered, color, page);
    if (fclose(page) == 0) {
        int rows = ioctl(STDOUT_FILENO, TIOCGWINSZ, &window) == 0 && window.ws_row > 0 ? window.ws_row : 24;
        size_t shown = 0;
        for (; shown < len && rows > 1; shown++) {
            rows -= text[shown] == '\n';
        }
        (void)fprintf(tf_out(), "\033[H\033[J\033[?7l%.*s\033[?7h%s", (int)shown, text, shown < len ? "..." : "");
    }
    free(text);
}

static int show(const tf_admin_client *client)
{
    json_t *status = NULL;
    bool color = tf_out_is_terminal() && getenv("NO_COLOR") == NULL;
    bool redraws = client->watch && !client->json && tf_out_is_terminal();
    bool is_filtered = client->match != NULL && client->match[0] != '\0';
    char path[TF_ADMIN_LINE_MAX / 2];
    (void)snprintf(path, sizeof(path), "/api/v1/status?match=%s%s%s",
                   tf_query_encode(client->match != NULL ? client->match : "").text,
                   client->json ? "" : "&summary=auto", redraws ? "&limit=100" : "");
    int code = tf_admin_client_ask(client, "GET", path, &status);
    if (code == TF_EXIT_OK && redraws) {
        redraw(status, is_filtered, color);
    } else if (code == TF_EXIT_OK && !client->json) {
        tf_status_print(status, is_filtered, color, tf_out());
        (void)fputs(client->watch ? "\n" : "", tf_out());
    }
    json_decref(status);
    return code;
}

int tf_cmd_status(int argc, char **argv)
{
    tf_admin_client client;
    bool broken_pipe = false;
    int code = tf_admin_client_init(&client, tf_status_flags, argc, argv);
    code = code == TF_EXIT_OK ? show(&client) : code;
    if (code == TF_EXIT_OK) {
        (void)tf_cli_report_other_node("status", &client.where, client.path, "warning");
    }
    while (tf_out_flush("status", &broken_pipe)) {
        if (code != TF_EXIT_OK || !client.watch) {
            return code;
        }
        (void)sleep(1);
        (void)show(&client); /* a relay that restarts does not end the watch */
    }
    return broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
}
