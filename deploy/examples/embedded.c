/* A relay inside a plain poll loop. It publishes each input line on its own channel "chat", and prints the messages
 * that it and its client publish there. It exits at the end of the input. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <twofold.h>
#include <unistd.h>

static char why[TF_WHY_MAX];

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "embedded: %s\n", why[0] != '\0' ? why : tf_err_text(err));
        exit(1);
    }
}

static void log_line(void *user, tf_log_level level, const char *line)
{
    (void)level;
    (void)fprintf(user, "%s\n", line);
}

/* Sends the lines that one read completes, splitting very long ones. False: the input has ended. */
static bool send_input(tf_local_channel *chat)
{
    static char line[4096];
    static size_t len;
    char input[1024];
    ssize_t got = read(STDIN_FILENO, input, sizeof(input));
    for (ssize_t i = 0; i < got; i++) {
        if (input[i] == '\n' || len == sizeof(line)) {
            must(tf_local_send(chat, &(tf_remote_send_args){.body = tf_slice_of(line, len)}));
            len = 0;
        }
        if (input[i] != '\n') {
            line[len++] = input[i];
        }
    }
    if (got <= 0 && len > 0) {
        must(tf_local_send(chat, &(tf_remote_send_args){.body = tf_slice_of(line, len)}));
    }
    return got > 0;
}

static void print_events(tf_node *node)
{
    tf_node_event event;
    while (tf_node_next_event(node, &event)) {
        if (event.type == TF_EVENT_ACTIVITY) {
            printf("%llu %s\n", (unsigned long long)event.seq, tf_quote(event.body).text);
        } else if (event.type == TF_EVENT_REFUSED || event.type == TF_EVENT_CHANNEL_REFUSED) {
            must(tf_why(why, "refused: %s", tf_quote(event.text).text));
        }
    }
}

static void loop(tf_node *node, tf_local_channel *chat)
{
    bool reading = true;
    while (reading || tf_local_unacked(chat) > 0) {
        /* Read more input only when the earlier lines are acked. */
        struct pollfd fds[] = {{tf_local_unacked(chat) == 0 ? STDIN_FILENO : -1, POLLIN, 0},
                               {tf_node_fd(node), POLLIN, 0}};
        (void)fflush(stdout);
        if (poll(fds, 2, tf_node_timeout(node)) > 0 && fds[0].revents != 0) {
            reading = send_input(chat);
        }
        tf_node_run(node, 0);
        print_events(node);
    }
}

int main(int argc, char **argv)
{
    tf_node_grant client = {0};
    if (argc != 5 || tf_node_id_parse(&client.id, tf_slice_str(argv[4])) != TF_OK) {
        (void)fputs("usage: embedded KEYFILE DIRECTORY ADDRESS:PORT CLIENT_NODE_ID\n", stderr);
        return 2;
    }
    tf_identity *identity = NULL;
    tf_log *log = NULL;
    tf_node *node = NULL;
    tf_local_channel *chat = NULL;
    char uri[TF_URI_TEXT_MAX];
    must(tf_keyfile_load(&identity, argv[1], why));
    must(tf_directory_make(argv[2], why));
    must(tf_log_new_callback(&log, TF_LOG_WARN, log_line, stderr));
    tf_node_config config = {
        .identity = identity, .grants = &client, .grant_count = 1, .store.directory = argv[2], .log = log};
    must(tf_node_new(&node, &config, why));
    must(tf_node_listen(node, argv[3], why, sizeof(why)));
    must(tf_local_open(node, tf_slice_str("chat"), NULL, &chat));
    must(tf_local_subscribe(chat, TF_START_NEW, 0));
    if (tf_node_uri(node, uri, sizeof(uri))) {
        printf("%s\n", uri);
    }
    loop(node, chat);
    tf_node_free(node);
    tf_log_free(log);
    tf_identity_free(identity);
    return 0;
}
