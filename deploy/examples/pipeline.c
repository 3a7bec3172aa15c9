/* Promise pipelining. A server publishes an object that creates counters. A client asks it for one and increments it
 * three times without waiting for the counter to exist. Both nodes run in this process and talk through a relay. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <twofold.h>

static tf_node *server;
static tf_node *client;
static char why[TF_WHY_MAX];

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "pipeline: %s\n", why[0] != '\0' ? why : tf_err_text(err));
        exit(1);
    }
}

static void increment(void *user, const tf_call_info *call)
{
    unsigned *count = user;
    char text[16];
    (void)snprintf(text, sizeof(text), "%u", ++*count);
    tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_DATA, .data = tf_slice_str(text)};
    must(tf_node_resolve(server, &answer, 1));
}

static unsigned counters; /* that exist */

static void delete_counter(void *user, tf_local counter)
{
    tf_node_unexport(server, counter);
    free(user);
    counters--;
}

static void create_counter(void *user, const tf_call_info *call)
{
    (void)user;
    tf_object_handler handler = {increment, delete_counter, calloc(1, sizeof(unsigned))};
    tf_answer answer = {.promise = call->result, .kind = TF_RESOLUTION_OBJECT, .object.kind = TF_REF_OBJECT};
    must(handler.user == NULL ? TF_ERR_NOMEM : tf_node_export(server, &handler, &answer.object.local));
    must(tf_node_resolve(server, &answer, 1));
    counters++;
}

/* Sends four calls at once. The last three go to the promise of the first. Returns the last result. */
static tf_local call_pipelined(tf_local factory)
{
    tf_local counter = TF_LOCAL_NONE;
    tf_local result = TF_LOCAL_NONE;
    must(tf_node_send(client, &(tf_node_message){.target = factory, .method = tf_slice_str("create")}, &counter));
    for (int i = 0; i < 3; i++) {
        must(tf_node_send(client, &(tf_node_message){.target = counter, .method = tf_slice_str("increment")}, &result));
    }
    tf_node_drop(client, factory);
    return result;
}

/* True when the last answer has arrived. */
static bool handle(const tf_node_event *event, tf_peer *relay)
{
    static tf_local last;
    if (event->type == TF_EVENT_CONNECT_FAILED || event->code.len > 0) {
        must(tf_why(why, "failed: %s", tf_quote(event->text).text));
    } else if (event->type == TF_EVENT_PUBLISHED) {
        must(tf_peer_lookup(relay, event->name, 0));
    } else if (event->type == TF_EVENT_FOUND) {
        last = call_pipelined(event->local);
    } else if (event->type == TF_EVENT_SETTLED && event->resolution == TF_RESOLUTION_REJECTION) {
        must(tf_why(why, "a call was rejected"));
    } else if (event->type == TF_EVENT_SETTLED && event->resolution == TF_RESOLUTION_DATA) {
        printf("count %s\n", tf_quote(event->data).text);
        return event->local == last;
    }
    return false;
}

static void run_both(void)
{
    struct pollfd fds[] = {{tf_node_fd(server), POLLIN, 0}, {tf_node_fd(client), POLLIN, 0}};
    int one = tf_node_timeout(server);
    int other = tf_node_timeout(client);
    (void)poll(fds, 2, one >= 0 && (other < 0 || one < other) ? one : other);
    tf_node_run(server, 0);
    tf_node_run(client, 0);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        (void)fputs("usage: pipeline KEYFILE URI\n", stderr);
        return 2;
    }
    tf_identity *identity = NULL;
    tf_peer *relay = NULL;
    tf_local factory = TF_LOCAL_NONE;
    tf_uri uri;
    must(tf_uri_parse(&uri, argv[2], why));
    must(tf_keyfile_load(&identity, argv[1], why));

    must(tf_node_new(&server, &(tf_node_config){.identity = identity}, why));
    must(tf_node_connect(server, &uri, NULL, &relay));
    must(tf_node_export(server, &(tf_object_handler){.called = create_counter}, &factory));
    must(tf_peer_publish(relay, tf_slice_str("counters"), factory));

    must(tf_node_new(&client, &(tf_node_config){.identity = identity}, why));
    must(tf_node_connect(client, &uri, NULL, &relay));

    /* The client never holds the counter, so the server is told to delete it. */
    for (bool answered = false; !answered || counters > 0;) {
        tf_node_event event;
        run_both();
        while (tf_node_next_event(server, &event) || tf_node_next_event(client, &event)) {
            answered = handle(&event, relay) || answered;
        }
    }
    tf_node_free(client);
    tf_node_free(server);
    tf_identity_free(identity);
    return 0;
}
