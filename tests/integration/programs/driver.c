/* Drives C's blocking client for language_packages.py. A body is a number of zeros, and `done` takes the last message. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <twofold.h>

#define WORDS_MAX 16

typedef struct command {
    const char *words[WORDS_MAX]; /* the tag, the verb and the arguments */
    const char *options[2 * WORDS_MAX + 1];
    int timeout_ms;
} command;

static const char zeros[2 << 20];
static tf_relay *relay;
static char uri[1024];
static char identity[1024];
static char channel[256];
static uint64_t seq;
static uint64_t expires_ms;

static size_t number(const char *word)
{
    return strtoul(word, NULL, 10);
}

static command parse(char *line)
{
    command c = {.words = {"", "", "", "", ""}, .timeout_ms = TF_FOREVER};
    size_t words = 0;
    size_t options = 0;
    for (char *word; words + options < WORDS_MAX && (word = strsep(&line, " \n")) != NULL;) {
        const char *name = strsep(&word, "=");
        if (word == NULL) {
            c.words[words++] = name;
        } else if (strcmp(name, "timeout") == 0) {
            c.timeout_ms = (int)number(word);
        } else {
            if (strcmp(name, "identity") == 0) {
                (void)snprintf(identity, sizeof(identity), "%s", word);
            }
            c.options[options++] = name;
            c.options[options++] = word;
        }
    }
    return c;
}

static tf_err next(int timeout_ms)
{
    const tf_event *message = NULL;
    tf_err err = TF_OK;
    while ((err = tf_relay_next(relay, &message, timeout_ms)) == TF_ERR_GAP) {
        const uint64_t first = tf_event_number(message, "first");
        printf("gap %s %s %" PRIu64 " %" PRIu64 "\n", tf_event_text(message, "channel"), tf_event_text(message, "code"),
               first, tf_event_number(message, "seq") - first);
    }
    if (err == TF_OK) {
        (void)snprintf(channel, sizeof(channel), "%s", tf_event_text(message, "channel"));
        seq = tf_event_number(message, "seq");
        expires_ms = tf_event_number(message, "expires_ms");
    }
    return err;
}

static tf_err drain(size_t count)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < count && err == TF_OK; i++) {
        err = next(TF_FOREVER);
        err = err != TF_OK ? err : tf_relay_done(relay, channel, seq, 0);
    }
    return err;
}

static tf_err stream(const command *c)
{
    tf_err err = TF_OK;
    for (size_t i = 0; i < number(c->words[3]) && err == TF_OK; i++) {
        char id[32];
        (void)snprintf(id, sizeof(id), "n%zu", i);
        err = tf_relay_publish(relay, c->words[2], zeros, number(c->words[4]), TF_OPTIONS("id", id), TF_FOREVER);
    }
    return err;
}

/* The blocking client serves no objects, so a node of its own does. */
static tf_node *node;
static tf_peer *peer;

static tf_err handle(const tf_event *call)
{
    const char *method = tf_event_text(call, "method");
    const tf_local promise = tf_event_number(call, "promise");
    if (strcmp(method, "refuse") == 0) {
        return tf_promise_reject(node, promise, "sold_out", "no tea");
    }
    if (strcmp(method, "delegate") == 0) {
        tf_local nested = TF_LOCAL_NONE;
        const tf_err err = tf_peer_call(peer, "desk/absent", "echo", NULL, TF_FOREVER, &nested);
        return err != TF_OK ? err : tf_promise_answer_object(node, promise, nested);
    }
    const bool has_answered = strcmp(method, "echo") == 0 && tf_promise_answer(node, promise, "", 0) == TF_OK;
    return has_answered ? TF_OK : tf_promise_reject(node, promise, "failed", "a bug");
}

/* True: the name was published. */
static bool run_node(void)
{
    bool is_published = false;
    (void)tf_node_wait(node, TF_FOREVER);
    for (const tf_event *event; (event = tf_node_pull(node)) != NULL;) {
        is_published |= tf_event_type(event) == TF_EVENT_PUBLISHED;
        if (tf_event_type(event) == TF_EVENT_CALLED && handle(event) != TF_OK) {
            abort();
        }
        if (tf_event_type(event) == TF_EVENT_PUBLISH_REFUSED && tf_event_number(event, "retryable")) {
            printf("refused  %s\n", tf_event_text(event, "code"));
            (void)fflush(stdout);
        }
    }
    return is_published;
}

static void *keep_serving(void *unused)
{
    for (;;) {
        (void)run_node();
    }
    return unused;
}

static tf_err serve(const char *name)
{
    tf_local object = TF_LOCAL_NONE;
    pthread_t thread;
    tf_err err =
        tf_node_open(&node, identity[0] != '\0' ? TF_OPTIONS("identity", identity) : TF_OPTIONS("remote", uri));
    err = err != TF_OK ? err : tf_node_add_peer(node, uri, NULL, &peer);
    err = err != TF_OK ? err : tf_object_new(node, &object);
    err = err != TF_OK ? err : tf_object_publish(peer, name, object);
    while (err == TF_OK && !run_node()) {
    }
    return err != TF_OK || pthread_create(&thread, NULL, keep_serving, NULL) == 0 ? err : TF_ERR_NOMEM;
}

static bool is(const command *c, const char *verb)
{
    return strcmp(c->words[1], verb) == 0;
}

static tf_err run(const command *c)
{
    const char *name = c->words[2];
    if (is(c, "connect")) {
        (void)snprintf(uri, sizeof(uri), "%s", name);
        return tf_relay_connect(&relay, name, c->options, c->timeout_ms);
    }
    if (is(c, "serve")) {
        return serve(name);
    }
    if (is(c, "call")) {
        return tf_relay_call(relay, name, c->words[3], zeros, number(c->words[4]), c->timeout_ms);
    }
    if (is(c, "publish") || is(c, "abandon")) {
        return tf_relay_publish(relay, name, zeros, number(c->words[3]), c->options,
                                is(c, "abandon") ? 0 : c->timeout_ms);
    }
    if (is(c, "stream") || is(c, "flood")) {
        return stream(c);
    }
    if (is(c, "subscribe")) {
        return tf_relay_subscribe(relay, name, c->options, c->timeout_ms);
    }
    if (is(c, "next")) {
        return next(c->timeout_ms);
    }
    if (is(c, "drain")) {
        return drain(number(name));
    }
    if (is(c, "done")) {
        return tf_relay_done(relay, channel, seq, 0);
    }
    if (is(c, "unsubscribe")) {
        return tf_relay_unsubscribe(relay, channel, c->timeout_ms);
    }
    if (is(c, "flush")) {
        return tf_relay_flush(relay, c->timeout_ms);
    }
    return is(c, "close") ? tf_relay_close(relay, c->timeout_ms) : TF_ERR_USAGE;
}

int main(void)
{
    for (char line[4096]; fgets(line, sizeof(line), stdin) != NULL;) {
        const command c = parse(line);
        if (is(&c, "expiry")) {
            printf("%s %" PRIu64 "\n", c.words[0], expires_ms);
        } else if (run(&c) == TF_OK) {
            printf("%s %s %" PRIu64 "\n", c.words[0], channel, seq);
        } else {
            const bool is_sent = is(&c, "call") && tf_event_number(tf_relay_result(relay), "sent");
            printf("%s error %s %s %s\n", c.words[0], tf_error_code(), is_sent ? "true" : "unknown", tf_error_text());
        }
        (void)fflush(stdout);
    }
    return 0;
}
