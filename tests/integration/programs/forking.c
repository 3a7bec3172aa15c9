/* forking helper|late|daemon|node [SPOOL]: queues the message "1" for channel c, and forks. Each line of input lets the
 * child take its next step, and the end of the input ends it.
 *
 *   helper  neither process makes another call
 *   late    the child publishes "2" and reads both messages while the parent waits; the parent then publishes "3"
 *   daemon  the parent exits, and the child only starts its thread
 *   node    with a tf_node: the child publishes "2" while the parent waits, and prints the cookies of both acks
 *
 * forking steps SPOOL STEP...: a number publishes so many messages, which count from 1. For other steps, see take_step. */
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <twofold.h>
#include <unistd.h>

static void must(tf_err err)
{
    if (err != TF_OK) {
        (void)fprintf(stderr, "%s\n", tf_error_text());
        _exit(1);
    }
}

static void await_line(void)
{
    (void)puts("waiting");
    if (getchar() == EOF) {
        _exit(0);
    }
}

static void await_child(void)
{
    int status = 0;
    if (wait(&status) < 0 || status != 0) {
        _exit(1);
    }
}

static void use_node(tf_options_list options)
{
    tf_node *node = NULL;
    tf_peer *peer = NULL;
    must(tf_node_open(&node, NULL));
    must(tf_node_add_peer(node, NULL, options, &peer));
    must(tf_peer_send(peer, "c", "1", 1, NULL, 1));
    if (fork() != 0) {
        await_child();
        return;
    }
    must(tf_peer_send(peer, "c", "2", 1, NULL, 2));
    await_line();
    while (tf_peer_unacked(peer) > 0) {
        const tf_event *event = tf_node_pull(node);
        if (event == NULL) {
            must(tf_node_wait(node, TF_FOREVER));
        } else if (tf_event_type(event) == TF_EVENT_ACK) {
            (void)printf("%u\n", (unsigned)tf_event_number(event, "cookie"));
        }
    }
    tf_node_free(node);
}

static void publish_and_read(tf_relay *relay)
{
    must(tf_relay_publish(relay, "c", "2", 1, NULL, TF_FOREVER));
    for (int i = 0; i < 2; i++) {
        const tf_event *message = NULL;
        must(tf_relay_next(relay, &message, TF_FOREVER));
        (void)puts(tf_event_text(message, "body"));
    }
    must(tf_relay_close(relay, TF_FOREVER));
}

static void use_client(const char *kind, tf_options_list options)
{
    tf_relay *relay = NULL;
    const bool is_daemon = strcmp(kind, "daemon") == 0;
    must(tf_relay_connect(&relay, NULL, options, 0));
    if (strcmp(kind, "late") == 0) {
        must(tf_relay_subscribe(relay, "c", TF_OPTIONS("start", "first"), TF_FOREVER));
        await_line();
    }
    must(tf_relay_publish(relay, "c", "1", 1, NULL, 0));
    if (fork() == 0) {
        const tf_err err = is_daemon ? tf_relay_flush(relay, 0) : TF_OK;
        must(err == TF_ERR_TIMEOUT ? TF_OK : err);
        await_line();
        publish_and_read(relay);
    } else if (!is_daemon) {
        await_child();
        must(tf_relay_publish(relay, "c", "3", 1, NULL, TF_FOREVER));
        must(tf_relay_close(relay, TF_FOREVER));
    }
}

static int take_step(tf_relay *relay, const char *step)
{
    static int published;
    if (strcmp(step, "daemon") == 0) {
        return daemon(1, 1);
    }
    if (strcmp(step, "setuid") == 0) {
        return setuid(65534);
    }
    if (strcmp(step, "seteuid") == 0) {
        return seteuid(65534);
    }
    if (strcmp(step, "chroot") == 0) {
        return chroot("jail");
    }
    if (strcmp(step, "child") == 0 && fork() != 0) {
        await_child();
        _exit(0);
    } else if (strcmp(step, "line") == 0 || (strcmp(step, "worker") == 0 && fork() == 0)) {
        await_line();
    } else if (strcmp(step, "flush") == 0) {
        must(tf_relay_flush(relay, TF_FOREVER));
    }
    for (long left = strtol(step, NULL, 10); left > 0; left--) {
        char body[16];
        const int len = snprintf(body, sizeof(body), "%d", ++published);
        must(tf_relay_publish(relay, "c", body, (size_t)len, NULL, TF_FOREVER));
    }
    return 0;
}

/* As a strict service on Linux before 5.8: memfd_create is forbidden, and faccessat2 is missing. */
static bool filter_calls(void)
{
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
                                  BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_memfd_create, 0, 1),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
                                  BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_faccessat2, 0, 1),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    struct sock_fprog filter = {sizeof(rules) / sizeof(rules[0]), rules};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

static void take_steps(tf_options_list options, char **steps)
{
    tf_relay *relay = NULL;
    must(tf_relay_connect(&relay, NULL, options, 0));
    for (; *steps != NULL; steps++) {
        if (take_step(relay, *steps) != 0) {
            perror(*steps);
            _exit(1);
        }
    }
    (void)puts("done");
}

int main(int argc, char **argv)
{
    const char *const options[] = {argc > 2 ? "spool" : NULL, argv[2], NULL};
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (strcmp(argv[1], "node") == 0) {
        use_node(options);
    } else if (strcmp(argv[1], "steps") == 0) {
        must(filter_calls() ? TF_OK : TF_ERR_IO);
        take_steps(options, argv + 3);
    } else {
        use_client(argv[1], options);
    }
    _exit(0);
}
