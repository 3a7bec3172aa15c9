/* Promise pipelining. A server publishes an object that creates counters. A client asks it for one and increments it
 * three times without waiting for the counter to exist. Both nodes run in this process and talk through a relay. */
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

#define COUNTERS_MAX 16

static tf_node *server;
static tf_node *client;
static tf_local factory;
static struct counter {
    tf_local object; /* TF_LOCAL_NONE: unused */
    unsigned count;
} counters[COUNTERS_MAX];
static unsigned counters_in_use;

static void fail(const char *text)
{
    (void)fprintf(stderr, "pipeline: failed: %s\n", text);
    exit(1);
}

static void must(tf_err err)
{
    if (err != TF_OK) {
        fail(tf_error_text());
    }
}

static struct counter *find_counter(tf_local object)
{
    for (size_t i = 0; i < COUNTERS_MAX; i++) {
        if (counters[i].object == object) {
            return &counters[i];
        }
    }
    return NULL;
}

static tf_err answer(tf_local object, tf_local promise)
{
    struct counter *counter = find_counter(object == factory ? TF_LOCAL_NONE : object);
    if (counter == NULL) {
        return tf_promise_reject(server, promise, "too_many", "all counters are in use");
    }
    if (object != factory) {
        char text[16];
        (void)snprintf(text, sizeof(text), "%u", ++counter->count);
        return tf_promise_answer(server, promise, text, strlen(text));
    }
    must(tf_object_new(server, &counter->object));
    counters_in_use++;
    return tf_promise_answer_object(server, promise, counter->object);
}

static void serve(const tf_event *event)
{
    const tf_local object = tf_event_number(event, "object");
    const tf_local promise = tf_event_number(event, "promise");
    struct counter *counter = find_counter(object);
    if (tf_event_type(event) == TF_EVENT_CALLED && promise != TF_LOCAL_NONE) {
        must(answer(object, promise));
    } else if (tf_event_type(event) == TF_EVENT_DROPPED && counter != NULL) {
        tf_node_unexport(server, object);
        *counter = (struct counter){TF_LOCAL_NONE, 0};
        counters_in_use--;
    }
}

/* Sends four calls at once. The last three go to the promise of the first. Returns the last promise. */
static tf_local call_pipelined(tf_local found)
{
    tf_local counter = TF_LOCAL_NONE;
    tf_local result = TF_LOCAL_NONE;
    must(tf_object_call(client, found, "create", NULL, 0, &counter));
    for (int i = 0; i < 3; i++) {
        must(tf_object_call(client, counter, "increment", NULL, 0, &result));
    }
    tf_node_drop(client, found);
    return result;
}

/* True when the last answer has arrived. */
static bool handle(const tf_event *event, tf_peer *relay)
{
    static tf_local last;
    const int type = tf_event_type(event);
    if (tf_event_text(event, "code")[0] != '\0') {
        fail(tf_quote(tf_slice_str(tf_event_text(event, "text"))).text);
    } else if (type == TF_EVENT_PUBLISHED) {
        must(tf_object_lookup(relay, "counters", 0));
    } else if (type == TF_EVENT_FOUND) {
        last = call_pipelined(tf_event_number(event, "object"));
    } else if (type == TF_EVENT_SETTLED && tf_event_number(event, "object") == TF_LOCAL_NONE) {
        printf("count %s\n", tf_quote(tf_slice_str(tf_event_text(event, "data"))).text);
        return tf_event_number(event, "promise") == last;
    }
    serve(event);
    return false;
}

static void run_both(void)
{
    struct pollfd fds[] = {{tf_node_fd(server), POLLIN, 0}, {tf_node_fd(client), POLLIN, 0}};
    int one = tf_node_timeout(server);
    int other = tf_node_timeout(client);
    (void)poll(fds, 2, one >= 0 && (other < 0 || one < other) ? one : other);
    (void)tf_node_wait(server, 0);
    (void)tf_node_wait(client, 0);
}

int main(int argc, char **argv)
{
    if (argc != 3) {
        (void)fputs("usage: pipeline KEYFILE URI\n", stderr);
        return 2;
    }
    tf_peer *relay = NULL;
    must(tf_node_open(&server, TF_OPTIONS("identity", argv[1])));
    must(tf_node_add_peer(server, argv[2], TF_OPTIONS("connect_timeout", "10s"), &relay));
    must(tf_object_new(server, &factory));
    must(tf_object_publish(relay, "counters", factory));

    must(tf_node_open(&client, TF_OPTIONS("identity", argv[1])));
    must(tf_node_add_peer(client, argv[2], TF_OPTIONS("connect_timeout", "10s"), &relay));

    /* The client never holds the counter, so the server is told to delete it. */
    for (bool answered = false; !answered || counters_in_use > 0;) {
        const tf_event *event = NULL;
        run_both();
        while ((event = tf_node_pull(server)) != NULL || (event = tf_node_pull(client)) != NULL) {
            answered = handle(event, relay) || answered;
        }
    }
    tf_node_free(client);
    tf_node_free(server);
    return 0;
}
