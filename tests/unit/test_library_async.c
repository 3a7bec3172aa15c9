/* The asynchronous client, against a relay on a thread of this process. test_language_packages.py also runs these cases
 * under ThreadSanitizer, and has those that need faults. */
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "node/twofold.h"
#include "proto/twofold_async.h"
#include "tests/support/check_main.h"
#include "tests/support/temp_folder.h"

#define OK(call) ck_assert_msg((call) == TF_OK, "%s", tf_error_text())
#define REQUEST(...) (&(tf_async_request){.cookie = __VA_ARGS__})

enum { OPENING = 1000000, SERVICE, EXPORT, FEED, THREADS = 4, EACH = 500 };

static char folder[32];
static char key[64];
static char uri[256];
static tf_identity *relay_key;
static tf_node *relay;
static pthread_t relay_thread;
static atomic_bool is_relay_running;
static tf_async *client;

static void *run_relay(void *unused)
{
    while (atomic_load(&is_relay_running)) {
        (void)tf_node_wait(relay, TF_FOREVER);
    }
    return unused;
}

static void start_relay(void)
{
    atomic_store(&is_relay_running, true);
    ck_assert(pthread_create(&relay_thread, NULL, run_relay, NULL) == 0);
}

/* Skips changes of the connection's state. It waits like an event loop, so a missed wake-up hangs the test. */
static const tf_event *next(void)
{
    for (;;) {
        const tf_event *event = tf_async_pull(client, 0);
        if (event == NULL) {
            (void)poll(&(struct pollfd){tf_async_fd(client), POLLIN, 0}, 1, -1);
        } else if (tf_event_type(event) != TF_EVENT_CONNECTED && tf_event_type(event) != TF_EVENT_DISCONNECTED) {
            return event;
        }
    }
}

static const tf_event *expect(const char *type, uint64_t cookie, const char *code)
{
    const tf_event *event = next();
    ck_assert_msg(strcmp(tf_event_text(event, "code"), code) == 0, "expected %s with \"%s\", got \"%s\": %s", type,
                  code, tf_event_text(event, "code"), tf_event_text(event, "text"));
    ck_assert_str_eq(tf_event_text(event, "type"), type);
    ck_assert_uint_eq(tf_event_number(event, "cookie"), cookie);
    return event;
}

/* The relay listens, but answers only after start_relay. */
static void begin_offline(void)
{
    ck_assert(tf_test_make_folder(folder, sizeof(folder)));
    (void)snprintf(key, sizeof(key), "%s/key", folder);
    OK(tf_identity_generate(&relay_key, tf_edge_rand()));
    OK(tf_node_new(&relay, &(tf_node_config){.identity = relay_key}, NULL));
    OK(tf_node_set_grants(relay, NULL, 0, true));
    OK(tf_node_bind(relay, "127.0.0.1:0"));
    tf_options_list options = TF_OPTIONS("identity", key, "create_key", "yes", "wait", "no");
    (void)snprintf(uri, sizeof(uri), "%s", tf_node_text(relay, "uri"));
    OK(tf_async_open(&client, uri, REQUEST(OPENING, .options = options)));
    ck_assert_uint_eq(tf_slice_str(tf_event_text(expect("done", OPENING, ""), "id")).len, TF_NODE_ID_TEXT_LEN);
}

static void begin(void)
{
    begin_offline();
    start_relay();
}

static void finish(void)
{
    tf_async_free(client);
    if (atomic_exchange(&is_relay_running, false)) {
        tf_node_wake(relay);
        ck_assert(pthread_join(relay_thread, NULL) == 0);
    }
    tf_node_free(relay);
    tf_identity_free(relay_key);
    ck_assert(unlink(key) == 0 && rmdir(folder) == 0);
}

static atomic_uint next_cookie;
static int outcomes_owed[THREADS * EACH + 1];

static void *publish_cancel_and_close(void *unused)
{
    for (int i = 0; i < EACH; i++) {
        const unsigned cookie = atomic_fetch_add(&next_cookie, 1) + 1;
        outcomes_owed[cookie] =
            tf_async_publish(client, "news", "tea", 3, REQUEST(cookie, .timeout_ms = i % 3)) == TF_OK;
        if (i % 5 == 0) {
            tf_async_cancel(client, cookie);
        }
        if (cookie == (THREADS - 1) * EACH) {
            tf_async_close(client, TF_FOREVER);
        }
    }
    return unused;
}

START_TEST(each_request_of_many_threads_has_one_outcome)
{
    int outcomes[THREADS * EACH + 1] = {0};
    pthread_t threads[THREADS];
    begin();
    OK(tf_async_publish(client, "news", NULL, 0, REQUEST(1)));
    expect("done", 1, "");
    for (size_t i = 0; i < THREADS; i++) {
        ck_assert(pthread_create(&threads[i], NULL, publish_cancel_and_close, NULL) == 0);
    }
    for (const tf_event *event; (event = tf_async_pull(client, TF_FOREVER)) != NULL;) {
        outcomes[tf_event_number(event, "cookie")]++;
    }
    for (size_t i = 0; i < THREADS; i++) {
        ck_assert(pthread_join(threads[i], NULL) == 0);
    }
    ck_assert_mem_eq(outcomes + 1, outcomes_owed + 1, sizeof(outcomes) - sizeof(int));
    ck_assert(tf_async_flush(client, REQUEST(1)) == TF_ERR_CLOSED);
    finish();
}
END_TEST

START_TEST(short_timeouts_pass_between_long_ones_and_store_nothing)
{
    begin_offline();
    for (unsigned i = 1; i <= 200; i++) {
        const unsigned timeout_ms = (i % 2 == 0 ? 3600000 : 1) + i * 37 % 50;
        OK(tf_async_publish(client, "news", NULL, 0, REQUEST(i, .timeout_ms = (int)timeout_ms)));
    }
    for (int i = 0; i < 100; i++) {
        const tf_event *event = next();
        ck_assert_str_eq(tf_event_text(event, "code"), "timeout");
        ck_assert(tf_event_number(event, "sent") == 0);
    }
    OK(tf_async_flush(client, REQUEST(1)));
    start_relay();
    for (uint64_t seq = 1; seq <= 100; seq++) {
        ck_assert_uint_eq(tf_event_number(expect("done", 2 * seq, ""), "seq"), seq);
    }
    expect("done", 1, "");
    finish();
}
END_TEST

START_TEST(full_channel_is_overloaded_alone)
{
    static char body[1000000];
    begin_offline();
    for (uint64_t cookie = 1; cookie <= 68; cookie++) {
        OK(tf_async_publish(client, "video", body, sizeof(body), REQUEST(cookie)));
    }
    expect("failed", 68, "overloaded");
    OK(tf_async_publish(client, "alarm", body, sizeof(body), REQUEST(68)));
    tf_async_close(client, 0);
    for (uint64_t cookie = 1; cookie <= 68; cookie++) {
        expect("failed", cookie, "closed");
    }
    expect("stopped", 0, "timeout");
    finish();
}
END_TEST

START_TEST(delivery_waits_for_credit_and_a_successor_for_confirmations)
{
    static char body[600000];
    tf_options_list durable = TF_OPTIONS("durable", "d", "start", "first");
    begin();
    for (int i = 0; i < 2; i++) {
        OK(tf_async_publish(client, "news", body, sizeof(body), REQUEST(1)));
        expect("done", 1, "");
    }
    OK(tf_async_subscribe(client, "news", REQUEST(FEED, .options = durable)));
    expect("subscribed", FEED, "");
    const uint64_t history = tf_event_number(expect("activity", FEED, ""), "history");
    OK(tf_async_publish(client, "news", body, sizeof(body), REQUEST(1)));
    expect("done", 1, "");
    tf_async_taken(client, FEED, 1);
    expect("activity", FEED, "");
    OK(tf_async_done(client, history, 1));
    OK(tf_async_subscribe(client, "news", REQUEST(2, .options = durable)));
    expect("failed", FEED, "taken_over");
    expect("subscribed", 2, "");
    ck_assert_uint_eq(tf_event_number(expect("activity", 2, ""), "seq"), 2);
    tf_async_cancel(client, 2);
    expect("done", 2, "");
    finish();
}
END_TEST

static uint64_t serve_and_call(void)
{
    OK(tf_async_serve(client, "desk", REQUEST(SERVICE, .options = TF_OPTIONS("concurrency", "1"))));
    expect("published", SERVICE, "");
    OK(tf_async_call(client, "desk", "first", NULL, REQUEST(1)));
    return tf_event_number(expect("called", SERVICE, ""), "promise");
}

START_TEST(call_that_waits_beyond_its_timeout_never_starts)
{
    begin();
    const uint64_t promise = serve_and_call();
    OK(tf_async_call(client, "desk", "late", NULL, REQUEST(2, .timeout_ms = 50)));
    expect("failed", 2, "timeout");
    tf_async_reject(client, promise, "", "an invalid code");
    expect("failed", 1, "failed");
    OK(tf_async_call(client, "desk", "last", NULL, REQUEST(3)));
    ck_assert_str_eq(tf_event_text(expect("called", SERVICE, ""), "method"), "last");
    finish();
}
END_TEST

START_TEST(close_waits_for_a_running_call)
{
    begin();
    const uint64_t promise = serve_and_call();
    tf_async_close(client, TF_FOREVER);
    expect("failed", SERVICE, "closed");
    tf_async_answer(client, promise, &(tf_payload){.data = "tea", .len = 3});
    ck_assert_str_eq(tf_event_text(expect("done", 1, ""), "data"), "tea");
    expect("stopped", 0, "");
    finish();
}
END_TEST

START_TEST(closing_leaves_the_name_to_another_instance)
{
    begin();
    tf_async *survivor = client;
    OK(tf_async_serve(client, "desk", REQUEST(SERVICE)));
    expect("published", SERVICE, "");

    OK(tf_async_open(&client, uri, REQUEST(OPENING, .options = TF_OPTIONS("identity", key))));
    expect("done", OPENING, "");
    OK(tf_async_serve(client, "desk", REQUEST(SERVICE)));
    expect("published", SERVICE, "");
    tf_async_cancel(client, SERVICE);
    expect("done", SERVICE, "");
    tf_async_answer(client, serve_and_call(), NULL);
    expect("done", 1, "");
    tf_async_close(client, TF_FOREVER);
    tf_async_free(client);

    client = survivor;
    OK(tf_async_call(client, "desk", "open", NULL, REQUEST(1)));
    expect("called", SERVICE, "");
    finish();
}
END_TEST

START_TEST(handler_works_during_a_close_and_waiting_calls_never_start)
{
    tf_local object = TF_LOCAL_NONE;
    begin();
    const uint64_t promise = serve_and_call();
    OK(tf_async_call(client, "desk", "waiting", NULL, REQUEST(2)));
    for (int i = 0; i < 2; i++) { /* the lookup and the call each take at most one round trip */
        OK(tf_async_call(client, "desk", NULL, NULL, REQUEST(3)));
        expect("done", 3, "");
    }
    tf_async_close(client, TF_FOREVER);
    expect("failed", SERVICE, "closed");
    ck_assert(tf_event_number(expect("failed", 2, "draining"), "sent") == 0);
    ck_assert(tf_async_serve(client, "desk", REQUEST(SERVICE)) == TF_ERR_CLOSED);
    OK(tf_async_publish(client, "news", NULL, 0, REQUEST(3)));
    expect("done", 3, "");
    OK(tf_async_export(client, REQUEST(EXPORT), &object));
    OK(tf_async_call(client, "absent", "open", NULL, REQUEST(3)));
    expect("failed", 3, "not_found");
    tf_async_answer(client, promise, NULL);
    expect("done", 1, "");
    ck_assert(tf_async_publish(client, "news", NULL, 0, REQUEST(3)) == TF_ERR_CLOSED);
    finish();
}
END_TEST

START_TEST(invalid_answer_is_reported_at_both_ends)
{
    begin();
    tf_async_answer_object(client, serve_and_call(), 8);
    ck_assert(strstr(tf_event_text(expect("refused", 0, "failed"), "text"), "first") != NULL);
    ck_assert(tf_event_number(expect("failed", 1, "failed"), "sent") == 1);
    finish();
}
END_TEST

START_TEST(released_object_lives_until_its_holder_drops_it)
{
    tf_local object = TF_LOCAL_NONE;
    begin();
    OK(tf_async_export(client, REQUEST(EXPORT), &object));
    tf_async_answer_object(client, serve_and_call(), object);
    tf_async_release(client, object);
    ck_assert_uint_eq(tf_event_number(expect("done", 1, ""), "object"), object);
    OK(tf_async_call_object(client, object, "open", NULL, REQUEST(2)));
    tf_async_answer(client, tf_event_number(expect("called", EXPORT, ""), "promise"), NULL);
    expect("done", 2, "");
    tf_async_drop(client, object);
    expect("dropped", EXPORT, "");
    expect("done", EXPORT, "");
    OK(tf_async_call_object(client, object, "open", NULL, REQUEST(2)));
    expect("failed", 2, "closed");
    finish();
}
END_TEST

START_TEST(invalid_arguments_are_refused_at_once)
{
    tf_async *other = NULL;
    begin_offline();
    const tf_err results[] = {
        tf_async_open(NULL, "local", REQUEST(1)),
        tf_async_open(&other, "local", REQUEST(1, .options = TF_OPTIONS("colour", "red"))),
        tf_async_flush(NULL, REQUEST(1)),
        tf_async_flush(client, NULL),
        tf_async_flush(client, REQUEST(0)),
        tf_async_publish(client, NULL, "", 0, REQUEST(1)),
        tf_async_publish(client, "news", NULL, 1, REQUEST(1)),
        tf_async_publish(client, "news", "", 0, REQUEST(1, .options = TF_OPTIONS("id"))),
        tf_async_subscribe(client, NULL, REQUEST(1)),
        tf_async_done(client, 0, 1),
        tf_async_call(client, "desk", "m", &(tf_payload){.reference_count = 1}, REQUEST(1)),
        tf_async_call_object(client, 1, NULL, NULL, REQUEST(1)),
        tf_async_serve(client, NULL, REQUEST(1)),
        tf_async_export(client, REQUEST(1), NULL),
        tf_async_revoke(client, 1, false, NULL, NULL),
    };
    for (size_t i = 0; i < sizeof(results) / sizeof(results[0]); i++) {
        ck_assert_msg(results[i] == TF_ERR_USAGE, "row %zu", i);
    }
    tf_async_cancel(client, 7);
    tf_async_taken(client, 7, 7);
    tf_async_drop(client, 7);
    tf_async_release(client, 7);
    tf_async_answer(client, 7, NULL);
    tf_async_close(client, TF_FOREVER);
    expect("stopped", 0, "");
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {each_request_of_many_threads_has_one_outcome,
                                  short_timeouts_pass_between_long_ones_and_store_nothing,
                                  full_channel_is_overloaded_alone,
                                  delivery_waits_for_credit_and_a_successor_for_confirmations,
                                  call_that_waits_beyond_its_timeout_never_starts,
                                  close_waits_for_a_running_call,
                                  closing_leaves_the_name_to_another_instance,
                                  handler_works_during_a_close_and_waiting_calls_never_start,
                                  invalid_answer_is_reported_at_both_ends,
                                  released_object_lives_until_its_holder_drops_it,
                                  invalid_arguments_are_refused_at_once,
                                  NULL};
    return tf_test_run_waiting("library/async", tests);
}
