/* tf-blocking: makes one call of the blocking client per input line, and prints its outcome on one line.
 *
 *     connect TIMEOUT URI [NAME VALUE]...            next TIMEOUT
 *     publish TIMEOUT CHANNEL BODY [NAME VALUE]...   confirm TIMEOUT
 *     subscribe TIMEOUT NAME [NAME VALUE]...         unsubscribe TIMEOUT NAME
 *     call TIMEOUT OBJECT METHOD BODY                close TIMEOUT
 *     done TIMEOUT CHANNEL SEQ                       state 0
 *     flush TIMEOUT                                  fork 0 exec|child|daemon
 *     list TIMEOUT                                   trim TIMEOUT CHANNEL SEQ
 *
 * The BODY "@N" is N bytes, and "@" is the body of the last message.
 * The handler of SIGINT, SIGTERM and SIGALRM does nothing; SIGUSR1 interrupts. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "proto/twofold.h"

#define WORDS_MAX 32

static tf_relay *relay;
static const tf_event *message;
static const tf_event *listed;

static void on_signal(int number)
{
    if (number == SIGUSR1) {
        tf_relay_interrupt(relay); /* NOLINT(bugprone-signal-handler): it is async-signal-safe */
    }
}

static const void *body_of(const char *word, size_t *len)
{
    static const char zeros[2 << 20];
    if (word == NULL || word[0] != '@') {
        *len = tf_slice_str(word).len;
        return word;
    }
    *len = strtoul(word + 1, NULL, 10) % sizeof(zeros);
    return word[1] != '\0' ? zeros : tf_event_bytes(message, "body", len);
}

/* With "exec" the parent goes on. Otherwise the child does, while the parent waits for it or, for "daemon", exits. */
static tf_err fork_program(const char *kind)
{
    int status = 0;
    const bool execs = strcmp(kind, "exec") == 0;
    const pid_t child = fork();
    if (child == 0 && execs) {
        (void)execl("/bin/true", "true", (char *)NULL);
        _exit(1);
    }
    if (child > 0 && strcmp(kind, "daemon") != 0) {
        (void)waitpid(child, &status, 0);
    }
    if (child > 0 && !execs) {
        _exit(status != 0);
    }
    return child < 0 || status != 0 ? TF_ERR_IO : TF_OK;
}

static tf_err execute(const char *const *words)
{
    const int timeout = (int)strtol(words[1], NULL, 10);
    size_t len = 0;
    if (strcmp(words[0], "connect") == 0) {
        return tf_relay_connect(&relay, words[2], words + 3, timeout);
    }
    if (strcmp(words[0], "publish") == 0) {
        const void *body = body_of(words[3], &len);
        return tf_relay_publish(relay, words[2], body, len, words + 4, timeout);
    }
    if (strcmp(words[0], "call") == 0) {
        const void *body = body_of(words[4], &len);
        return tf_relay_call(relay, words[2], words[3], body, len, timeout);
    }
    if (strcmp(words[0], "subscribe") == 0) {
        return tf_relay_subscribe(relay, words[2], words + 3, timeout);
    }
    if (strcmp(words[0], "unsubscribe") == 0) {
        return tf_relay_unsubscribe(relay, words[2], timeout);
    }
    if (strcmp(words[0], "next") == 0) {
        return tf_relay_next(relay, &message, timeout);
    }
    if (strcmp(words[0], "done") == 0 && words[3] != NULL) {
        return tf_relay_done(relay, words[2], strtoull(words[3], NULL, 10), timeout);
    }
    if (strcmp(words[0], "close") == 0) {
        const tf_err err = tf_relay_close(relay, timeout);
        relay = NULL;
        return err;
    }
    if (strcmp(words[0], "list") == 0) {
        return tf_relay_channels(relay, &listed, timeout);
    }
    if (strcmp(words[0], "trim") == 0 && words[3] != NULL) {
        return tf_relay_trim(relay, words[2], strtoull(words[3], NULL, 10), timeout);
    }
    if (strcmp(words[0], "flush") == 0) {
        return tf_relay_flush(relay, timeout);
    }
    if (strcmp(words[0], "fork") == 0 && words[2] != NULL) {
        return fork_program(words[2]);
    }
    return strcmp(words[0], "confirm") == 0 ? tf_relay_confirm(relay, timeout) : TF_OK;
}

static void report(tf_err err, const tf_event *event)
{
    static const char *const texts[] = {"channel", "body", "meta", "client_id", "sender", "data"};
    static const char *const numbers[] = {"seq", "first", "head", "duplicate", "status"};
    printf("error=%s\ttext=%s", err == TF_OK ? "" : tf_error_code(), err == TF_OK ? "" : tf_error_text());
    for (size_t i = 0; event != NULL && i < sizeof(texts) / sizeof(texts[0]); i++) {
        printf("\t%s=%s", texts[i], tf_event_text(event, texts[i]));
    }
    for (size_t i = 0; event != NULL && i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        printf("\t%s=%llu", numbers[i], (unsigned long long)tf_event_number(event, numbers[i]));
    }
    printf("\tunacked=%zu\n", tf_peer_unacked(tf_relay_peer(relay)));
    (void)fflush(stdout);
}

int main(void)
{
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    (void)sigaction(SIGALRM, &action, NULL);
    (void)sigaction(SIGUSR1, &action, NULL);
    for (char line[4096]; fgets(line, sizeof(line), stdin) != NULL;) {
        const char *words[WORDS_MAX + 1] = {NULL};
        char *rest = NULL;
        size_t count = 0;
        while (count < WORDS_MAX && (words[count] = strtok_r(count == 0 ? line : NULL, " \n", &rest)) != NULL) {
            count++;
        }
        if (count < 2) {
            return 2;
        }
        tf_err err = execute(words);
        const tf_event *result = strcmp(words[0], "list") == 0 ? listed : tf_relay_result(relay);
        report(err, strcmp(words[0], "next") == 0 ? message : result);
    }
    return tf_relay_close(relay, 0) == TF_OK ? 0 : 1;
}
