/* One request to the admin endpoints of a relay in this process. In a simulation, enter its host before each call. */
#ifndef TF_TESTS_SUPPORT_ADMIN_CALL_H
#define TF_TESTS_SUPPORT_ADMIN_CALL_H

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/relay/relay.h"
#include "paths/system.h"

typedef struct tf_test_admin_call {
    int fd;
    char *text; /* the reply so far */
    size_t len;
    int status; /* 0: there was no answer */
    const char *body;
} tf_test_admin_call;

/* request: a method and a target, such as "GET /metrics". */
static inline void tf_test_admin_start(tf_test_admin_call *call, tf_daemon *relay, const char *request)
{
    char head[1024];
    int len = snprintf(head, sizeof(head), "%s HTTP/1.0\r\n\r\n", request); /* 1.0 has no chunks */
    *call = (tf_test_admin_call){.fd = tf_daemon_connect_admin(relay), .body = ""};
    TF_ASSERT(len < (int)sizeof(head) && tf_os->send(call->fd, head, (size_t)len) == len);
}

/* Call it after each turn of the relay. True: the reply has ended, and `status` and `body` are set. */
static inline bool tf_test_admin_poll(tf_test_admin_call *call)
{
    char bytes[16384];
    ssize_t got = 0;
    while ((got = tf_os->recv(call->fd, bytes, sizeof(bytes))) > 0) {
        char *text = realloc(call->text, call->len + (size_t)got + 1);
        TF_ASSERT(text != NULL);
        memcpy(text + call->len, bytes, (size_t)got);
        call->len += (size_t)got;
        text[call->len] = '\0';
        call->text = text;
    }
    if (got < 0 && errno == EAGAIN) {
        return false;
    }
    const char *end = call->text != NULL ? strstr(call->text, "\r\n\r\n") : NULL;
    if (end != NULL) {
        call->status = (int)strtol(call->text + strlen("HTTP/1.1"), NULL, 10);
        call->body = end + 4;
    }
    return true;
}

/* Call it before the host restarts, which reuses descriptors. */
static inline void tf_test_admin_clear(tf_test_admin_call *call)
{
    (void)tf_os->close(call->fd);
    free(call->text);
    *call = (tf_test_admin_call){.fd = -1, .body = ""};
}

#endif
