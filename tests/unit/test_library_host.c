/* The library inside a host program: its resources, signals, threads and log. */
#include <fcntl.h>
#include <glob.h>
#include <openssl/err.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/rpc/hub_objects.h"
#include "node/runtime/node_internal.h"
#include "tests/unit/library_world.h"

static size_t thread_count(void)
{
    glob_t tasks;
    ck_assert(glob("/proc/self/task/*", 0, NULL, &tasks) == 0);
    size_t count = tasks.gl_pathc;
    globfree(&tasks);
    return count;
}

/* LeakSanitizer checks the memory. */
START_TEST(thousand_cycles_leak_nothing)
{
    unsigned files = tf_test_open_files();
    size_t threads = thread_count();
    for (int i = 0; i < 1000; i++) {
        start(HOST, (tf_node_config){.accept_any = true, .store = i % 10 == 0 ? disk() : (tf_node_store){0}});
        say(open_local(HOST, NULL), "", "x");
        if (i % 7 == 0) {
            start(GUEST, (tf_node_config){0});
            (void)dial_host(NULL);
        }
        for (int turns = i % 9; turns > 0; turns--) {
            tf_node_wake(nodes[HOST]);
            turn();
        }
    }
    finish();
    ck_assert(tf_test_open_files() == files && thread_count() == threads);
}
END_TEST

START_TEST(lack_of_descriptors_is_an_error)
{
    struct rlimit before;
    ck_assert(getrlimit(RLIMIT_NOFILE, &before) == 0);
    start(GUEST, (tf_node_config){0});
    tf_node_config config = {.identity = keys[GUEST], .store = disk()};
    unsigned files = tf_test_open_files();
    for (rlim_t most = 0; nodes[HOST] == NULL; most++) {
        ck_assert(tf_test_open_files() == files && most < files + 100);
        int lowered = setrlimit(RLIMIT_NOFILE, &(struct rlimit){most, before.rlim_max});
        tf_err err = tf_node_new(&nodes[HOST], &config, NULL);
        ck_assert(setrlimit(RLIMIT_NOFILE, &before) == 0 && lowered == 0 && (err == TF_OK) == (nodes[HOST] != NULL));
    }
    finish();
}
END_TEST

static void *wake_host(void *flag)
{
    atomic_store((atomic_bool *)flag, true);
    tf_node_wake(nodes[HOST]);
    return NULL;
}

START_TEST(wake_from_another_thread_ends_the_wait)
{
    tf_node *node = start(HOST, (tf_node_config){0});
    for (int i = 0; i < 100; i++) {
        atomic_bool flag = false;
        pthread_t thread;
        ck_assert(pthread_create(&thread, NULL, wake_host, &flag) == 0);
        while (!atomic_load(&flag)) {
            tf_node_run(node, TF_NEVER);
        }
        ck_assert(pthread_join(thread, NULL) == 0);
    }
    struct pollfd fd = {tf_node_fd(node), POLLIN, 0};
    while (tf_node_timeout(node) != -1 || poll(&fd, 1, 0) != 0) { /* an idle node falls silent */
        tf_node_run(node, 0);
    }
    tf_node_wake(node);
    ck_assert(poll(&fd, 1, 0) == 1);
    finish();
}
END_TEST

START_TEST(store_threads_take_no_signal_and_no_borrowed_path)
{
    sigset_t blocked;
    int got = 0;
    tf_node_store store = disk();
    char *path = strdup(store.directory);
    store.directory = path;
    start(HOST, (tf_node_config){.store = store});
    ck_assert(nodes[HOST]->config.store.directory != path);
    free(path);
    say(open_local(HOST, NULL), "", "x");
    (void)await(HOST, TF_EVENT_ACK);
    ck_assert(sigemptyset(&blocked) == 0 && sigaddset(&blocked, SIGUSR1) == 0);
    ck_assert(pthread_sigmask(SIG_BLOCK, &blocked, NULL) == 0);
    ck_assert(kill(getpid(), SIGUSR1) == 0 && sigwait(&blocked, &got) == 0 && got == SIGUSR1);
    finish();
}
END_TEST

START_TEST(log_without_a_reader_raises_no_signal)
{
    int ends[2];
    tf_log *log = NULL;
    ck_assert(signal(SIGPIPE, SIG_DFL) != SIG_ERR && pipe(ends) == 0 && close(ends[0]) == 0);
    OK(tf_log_new(&log, &(tf_log_config){.fd = ends[1]}));
    tf_log_event(log, TF_LOG_ERROR, "lost", NULL);
    tf_log_free(log);
    ck_assert(close(ends[1]) == 0);
    finish();
}
END_TEST

static tf_time leaping_clock(void)
{
    static tf_time now;
    return now += TF_LOG_SUMMARY;
}

START_TEST(stalled_log_accounts_for_every_line)
{
    static char text[1 << 20];
    int ends[2];
    size_t len = 0;
    tf_log *log = NULL;
    ck_assert(pipe(ends) == 0 && fcntl(ends[1], F_SETPIPE_SZ, 4096) > 0);
    OK(tf_log_new(&log, &(tf_log_config){.fd = ends[1], .now = leaping_clock}));
    for (int i = 0; i < 5000; i++) {
        tf_log_event(log, TF_LOG_ERROR, "counted", NULL);
        tf_log_tick(log, leaping_clock()); /* resets the rate limit */
    }
    while (strstr(text, "log_dropped") == NULL) {
        len += (size_t)read(ends[0], text + len, sizeof(text) - 1 - len);
        tf_log_tick(log, leaping_clock());
    }
    long lines = strtol(strrchr(text, '=') + 1, NULL, 10);
    for (const char *at = text; (at = strstr(at, "event=counted\n")) != NULL; at++) {
        lines++;
    }
    ck_assert(lines == 5000 && tf_log_deadline(log) == TF_NEVER);
    tf_log_free(log);
    ck_assert(close(ends[0]) == 0 && close(ends[1]) == 0);
}
END_TEST

static void count_refusals(void *count, tf_log_level level, const char *line)
{
    ck_assert(strchr(line, '\n') == NULL);
    *(int *)count += level == TF_LOG_WARN && strstr(line, "event=handshake_refused") != NULL;
}

START_TEST(failed_handshake_is_logged_and_leaves_no_openssl_error)
{
    static int refusals;
    tf_log *log = NULL;
    OK(tf_log_new_callback(&log, TF_LOG_INFO, count_refusals, &refusals));
    start(HOST, (tf_node_config){.log = log});
    start(GUEST, (tf_node_config){0});
    (void)dial_host(NULL);
    ck_assert(await(GUEST, TF_EVENT_CONNECT_FAILED).err == TF_ERR_PEER_REFUSED);
    ck_assert(ERR_peek_error() == 0);
    while (refusals == 0) {
        turn();
    }
    start(HOST, (tf_node_config){0});
    tf_log_free(log);
    finish();
}
END_TEST

START_TEST(assertion_names_its_location)
{
    int ends[2];
    char text[200] = "";
    ck_assert(pipe(ends) == 0);
    pid_t child = fork();
    if (child == 0) {
        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        (void)dup2(ends[1], STDERR_FILENO);
        TF_UNREACHABLE();
    }
    ck_assert(close(ends[1]) == 0 && waitpid(child, NULL, 0) == child);
    ck_assert(read(ends[0], text, sizeof(text) - 1) > 0 && close(ends[0]) == 0);
    ck_assert(strstr(text, "test_library_host.c:") != NULL);
    finish();
}
END_TEST

static tf_node_event host_calls(tf_local target, const char *method, const tf_writer *w)
{
    tf_local result = TF_LOCAL_NONE;
    tf_node_message message = {.target = target, .method = S(method), .args = {w->start, tf_wr_len(w)}};
    OK(tf_node_send(nodes[HOST], &message, &result));
    return await(HOST, TF_EVENT_SETTLED);
}

START_TEST(dialled_peer_may_state_an_origin_only_as_a_relay)
{
    const tf_node_id origin = {{7}};
    for (int relay = 0; relay < 2; relay++) {
        uint8_t bytes[TF_RESULT_SMALL_MAX];
        tf_writer w;
        start(HOST, (tf_node_config){.accept_any = true});
        start(GUEST, (tf_node_config){0});
        (void)dial_host(&(tf_connect_options){.relay = relay != 0});
        (void)await(GUEST, TF_EVENT_CONNECTED);
        OK(tf_local_subscribe(open_local(GUEST, NULL), TF_START_FIRST, 0));
        tf_wr_init(&w, bytes, sizeof(bytes));
        tf_args_open_write(&w, &(tf_args_open){.channel = S("news")});
        tf_conn *conn = tf_connection_inspect(tf_connection_next(nodes[HOST], NULL)).conn;
        tf_local channel = host_calls(tf_hub_peer_root(conn), "open", &w).refs[0].local;
        tf_wr_init(&w, bytes, sizeof(bytes));
        tf_args_send_write(&w,
                           &(tf_args_send){.client_id = S("a"), .has_origin = true, .origin = origin, .instance = 1});
        (void)host_calls(channel, "send", &w);
        tf_node_event event = await(GUEST, TF_EVENT_ACTIVITY);
        ck_assert(tf_node_id_eq(&event.sender, relay ? &origin : tf_identity_node_id(keys[HOST])));
    }
    finish();
}
END_TEST

START_TEST(statistics_count_stored_messages)
{
    tf_store_stats store;
    start(HOST, (tf_node_config){.accept_any = true});
    start(GUEST, (tf_node_config){0});
    OK(tf_remote_send(open_remote(dial_host(NULL)), &(tf_remote_send_args){0}));
    (void)await(GUEST, TF_EVENT_ACK);
    tf_node_get_store_stats(nodes[HOST], &store);
    ck_assert(store.messages == 1);
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {thousand_cycles_leak_nothing,
                                  lack_of_descriptors_is_an_error,
                                  wake_from_another_thread_ends_the_wait,
                                  store_threads_take_no_signal_and_no_borrowed_path,
                                  log_without_a_reader_raises_no_signal,
                                  stalled_log_accounts_for_every_line,
                                  failed_handshake_is_logged_and_leaves_no_openssl_error,
                                  assertion_names_its_location,
                                  dialled_peer_may_state_an_origin_only_as_a_relay,
                                  statistics_count_stored_messages,
                                  NULL};
    return tf_test_run_waiting("library/host", tests);
}
