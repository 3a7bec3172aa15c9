/* A terminal chat between two members of a mesh. Neither opens a port: both join the same relays and dial each other
 * through them. Each sends its input to the other's channel "talk", and prints what arrives on its own. */
#include <locale.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <twofold.h>
#include <unistd.h>
#include <wchar.h>
#include <wctype.h>

static char why[TF_WHY_MAX];

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "talk: %s\n", why[0] != '\0' ? why : tf_err_text(err));
        exit(1);
    }
}

/* Replaces control characters. A line, or a character, may continue in the next message. */
static void print_text(tf_slice text)
{
    static mbstate_t state;
    static bool in_line;
    for (size_t i = 0; i < text.len; i++) {
        wchar_t c = L'?';
        if (mbrtowc(&c, (const char *)&text.data[i], 1, &state) != (size_t)-2) {
            printf("%s%lc", in_line ? "" : "> ", (wint_t)(c == L'\n' || iswprint((wint_t)c) ? c : L'?'));
            in_line = c != L'\n';
            state = (mbstate_t){0};
        }
    }
    (void)fflush(stdout);
}

static void print_wait(void *user, const tf_wait *wait)
{
    (void)user;
    (void)fprintf(stderr, "* waiting: %s\n", tf_quote(wait->text).text);
}

/* Joins the relays and dials the partner through them. Without a timeout, everyone may start in any order. */
static tf_peer *dial(tf_node *node, const tf_node_id *partner, char **relays)
{
    tf_peer *peer = NULL;
    tf_uri uri = {.node = *partner};
    for (; *relays != NULL; relays++) {
        tf_uri relay;
        must(tf_uri_parse(&relay, *relays, why));
        must(tf_node_connect(node, &relay, &(tf_connect_options){.connect_timeout = TF_NEVER, .join = true}, &peer));
        uri.via[uri.via_count++] = (tf_uri_via){relay.node, relay.stream};
    }
    must(tf_node_connect(node, &uri, &(tf_connect_options){.connect_timeout = TF_NEVER, .waiting = print_wait}, &peer));
    return peer;
}

static void run(tf_node *node, const tf_peer *partner, tf_time max_wait)
{
    tf_node_run(node, max_wait);
    for (tf_node_event event; tf_node_next_event(node, &event);) {
        if (event.type == TF_EVENT_ACTIVITY) {
            print_text(event.body);
        } else if (event.type == TF_EVENT_CONNECTED && event.peer == partner) {
            (void)fputs("* connected\n", stderr);
        } else if (event.type == TF_EVENT_DISCONNECTED && event.peer == partner) {
            (void)fputs("* disconnected\n", stderr);
        } else if (event.type == TF_EVENT_REFUSED || event.type == TF_EVENT_CHANNEL_REFUSED) {
            must(tf_why(why, "not delivered: %s", tf_quote(event.text).text));
        }
    }
}

/* Returns at the end of the input. Input is read only when the partner has acked everything before it. */
static void talk(tf_node *node, tf_peer *partner)
{
    tf_remote *outbox = NULL;
    must(tf_remote_open(partner, tf_slice_str("talk"), &outbox));
    for (;; run(node, partner, 0)) {
        struct pollfd fds[] = {{tf_node_fd(node), POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
        if (poll(fds, tf_peer_unacked(partner) == 0 ? 2 : 1, tf_node_timeout(node)) > 0 && fds[1].revents != 0) {
            char input[4096];
            ssize_t got = read(STDIN_FILENO, input, sizeof(input));
            if (got <= 0) {
                return;
            }
            must(tf_remote_send(outbox, &(tf_remote_send_args){.body = tf_slice_of(input, (size_t)got)}));
        }
    }
}

int main(int argc, char **argv)
{
    tf_node_grant grant = {0};
    if (argc < 4 || argc > 3 + (int)TF_URI_VIA_MAX || tf_node_id_parse(&grant.id, tf_slice_str(argv[2])) != TF_OK) {
        (void)fputs("usage: talk KEYFILE PARTNER_NODE_ID RELAY_URI...\n", stderr);
        return 2;
    }
    tf_identity *identity = NULL;
    tf_node *node = NULL;
    tf_local_channel *inbox = NULL;
    (void)setlocale(LC_CTYPE, "");
    must(tf_keyfile_load(&identity, argv[1], why));
    tf_node_config config = {.identity = identity, .exclusive = true, .grants = &grant, .grant_count = 1};
    must(tf_node_new(&node, &config, why));
    must(tf_local_open(node, tf_slice_str("talk"), NULL, &inbox));
    must(tf_local_subscribe(inbox, TF_START_FIRST, 0));
    tf_peer *partner = dial(node, &grant.id, argv + 3);
    talk(node, partner);
    tf_node_drain(node); /* the partner may still be waiting for an ack */
    while (!tf_node_is_drained(node)) {
        run(node, partner, 100 * TF_MS);
    }
    tf_node_free(node);
    tf_identity_free(identity);
    return 0;
}
