/* The notification protocol of systemd: datagrams to $NOTIFY_SOCKET. */
#include <event2/event.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "node/cli/relay.h"

static void send_state(const char *state, int flags)
{
    static const struct timeval patience = {.tv_sec = 1};
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    if (path == NULL || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof(address.sun_path)) {
        return;
    }
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return;
    }
    memcpy(address.sun_path, path, strlen(path) + 1);
    address.sun_path[0] = path[0] == '@' ? '\0' : '/';
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience));
    (void)sendto(fd, state, strlen(state), flags | MSG_NOSIGNAL, (const struct sockaddr *)&address,
                 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path)));
    (void)close(fd);
}

void tf_relay_notify(const char *state)
{
    send_state(state, 0);
}

void tf_relay_notify_reloading(void)
{
    char state[64];
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    (void)snprintf(state, sizeof(state), "RELOADING=1\nMONOTONIC_USEC=%" PRIu64,
                   (uint64_t)now.tv_sec * TF_SECOND + (uint64_t)now.tv_nsec / 1000);
    tf_relay_notify(state);
}

static void feed(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd, (void)what, (void)ctx;
    send_state("WATCHDOG=1", MSG_DONTWAIT);
}

static uint64_t number_of(const char *variable)
{
    uint64_t value = 0;
    const char *text = getenv(variable);
    return text != NULL && tf_count_parse(&value, tf_slice_str(text)) == TF_OK ? value : 0;
}

struct event *tf_relay_watchdog(tf_node *node)
{
    uint64_t pid = number_of("WATCHDOG_PID");
    tf_time period = tf_time_min(number_of("WATCHDOG_USEC") / 3, 3600 * TF_SECOND);
    if (period == 0 || (pid != 0 && pid != (uint64_t)getpid())) {
        return NULL;
    }
    const struct timeval interval = {(time_t)(period / TF_SECOND), (suseconds_t)(period % TF_SECOND)};
    struct event *timer = event_new(tf_node_loop(node), -1, EV_PERSIST, feed, NULL);
    if (timer != NULL) {
        (void)event_add(timer, &interval);
    }
    return timer;
}
