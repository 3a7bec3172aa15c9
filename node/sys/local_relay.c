#include "node/sys/local_relay.h"

#include <errno.h>
#include <poll.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "node/sys/quantity.h"

#define NAME "local"
#define DEFAULT_PORT 7420u
#define ANSWER_MS 5000 /* a running relay answers within one turn of its loop */

static socklen_t address_of(uint16_t port, struct sockaddr_un *out)
{
    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    const int len = snprintf(out->sun_path + 1, sizeof(out->sun_path) - 1, "twofold:%u", port);
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
}

bool tf_local_relay_is_meant(const char *text)
{
    return tf_slice_eq(tf_slice_of(text, strcspn(text, ":?")), tf_slice_str(NAME));
}

/* Returns a socket, or -1. */
static int connect_to(uint16_t port)
{
    struct sockaddr_un address;
    const socklen_t len = address_of(port, &address);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && connect(fd, (const struct sockaddr *)&address, len) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

void tf_local_relay_stop_asking(int *question)
{
    if (*question >= 0) {
        (void)close(*question);
        *question = -1;
    }
}

/* Returns -1 if there is no answer yet, and 0 if none will come. */
static ssize_t receive(int question, int wait_ms, void *out, size_t size)
{
    if (question < 0 || poll(&(struct pollfd){.fd = question, .events = POLLIN}, 1, wait_ms) <= 0) {
        return -1;
    }
    const ssize_t len = recv(question, out, size, 0);
    return len > 0 ? len : 0;
}

bool tf_local_relay_ask(int *question, uint16_t port, int wait_ms, char uri[TF_URI_TEXT_MAX])
{
    if (*question < 0) {
        *question = connect_to(port);
    }
    const ssize_t len = receive(*question, wait_ms, uri, TF_URI_TEXT_MAX - 1);
    if (len >= 0) {
        tf_local_relay_stop_asking(question);
    }
    if (len <= 0) {
        return false;
    }
    uri[len] = '\0';
    uri[strcspn(uri, "?")] = '\0'; /* options are the program's choice */
    return true;
}

/* The id is a second packet, which programs that want only the URI do not read. */
bool tf_local_relay_find_previous(uint16_t port, tf_node_id *out)
{
    char skipped = 0;
    int question = connect_to(port);
    const bool has_uri = receive(question, ANSWER_MS, &skipped, 1) > 0;
    const bool has_id = has_uri && receive(question, ANSWER_MS, out->bytes, TF_NODE_ID_LEN) == TF_NODE_ID_LEN;
    tf_local_relay_stop_asking(&question);
    return has_id;
}

tf_err tf_local_relay_port(uint16_t *out, const char *text, char why[TF_WHY_MAX])
{
    const char *rest = text + strlen(NAME);
    uint64_t port = DEFAULT_PORT;
    if (*rest == ':' && (tf_count_parse(&port, tf_slice_of(rest + 1, strcspn(rest + 1, "?"))) != TF_OK || port == 0 ||
                         port > UINT16_MAX)) {
        return tf_why(why, "invalid port: expected local or local:PORT");
    }
    *out = (uint16_t)port;
    return TF_OK;
}

tf_node_id tf_local_relay_placeholder(uint16_t port)
{
    tf_node_id id = {{0}};
    (void)snprintf((char *)id.bytes, sizeof(id.bytes), NAME ":%u", port);
    return id;
}

const char *tf_local_relay_placeholder_name(const tf_node_id *id)
{
    const char *text = (const char *)id->bytes;
    return text[TF_NODE_ID_LEN - 1] == '\0' && tf_local_relay_is_meant(text) ? text : NULL;
}

bool tf_local_relay_is_awaited(const tf_target *uri)
{
    if (uri->local_port == 0) {
        return false;
    }
    const tf_node_id placeholder = tf_local_relay_placeholder(uri->local_port);
    return tf_node_id_eq(uri->via_count > 0 ? &uri->via[0].node : &uri->node, &placeholder);
}

tf_err tf_local_relay_find(uint16_t port, char uri[TF_URI_TEXT_MAX], char why[TF_WHY_MAX])
{
    int question = -1;
    if (!tf_local_relay_ask(&question, port, ANSWER_MS, uri)) {
        tf_local_relay_stop_asking(&question);
        const tf_endpoint address = {.host = "127.0.0.1", .port = port};
        const tf_target awaited = {.node = tf_local_relay_placeholder(port), .stream = address, .datagram = address};
        (void)tf_target_format(&awaited, uri);
        (void)tf_why(why, TF_LOCAL_RELAY_ABSENT, port);
        return TF_ERR_AGAIN;
    }
    return TF_OK;
}

int tf_local_relay_listen(uint16_t port)
{
    struct sockaddr_un address;
    const socklen_t len = address_of(port, &address);
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && (bind(fd, (const struct sockaddr *)&address, len) != 0 || listen(fd, SOMAXCONN) != 0)) {
        const int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

bool tf_local_relay_answer(int listener, const char *uri, const tf_node_id *previous)
{
    const int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        return errno == EAGAIN || errno == ECONNABORTED || errno == EINTR;
    }
    (void)send(fd, uri, strlen(uri), MSG_NOSIGNAL);
    if (previous != NULL) {
        (void)send(fd, previous->bytes, TF_NODE_ID_LEN, MSG_NOSIGNAL);
    }
    (void)close(fd);
    return true;
}
