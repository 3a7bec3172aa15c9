#include "node/lab/lab_system.h"

#include <errno.h>
#include <ifaddrs.h>
#include <inttypes.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "node/lab/lab_hosts.h"
#include "node/lab/lab_interfaces.h"
#include "paths/address.h"
#include "paths/system.h"
#include "proto/amounts.h"

#define SOCKETS_MAX 65536 /* far more descriptors than a vehicle has in a test */
#define NONE TF_SCENARIO_UPLINKS_MAX
#define FIRST_ADDRESS 0x7f010001u /* 127.1.0.1, which is on loopback and belongs to no forwarder */
#define ATTRIBUTES_MAX 3u         /* of a request for a route: the destination, the source and the interface */

/* -- interfaces ---------------------------------------------------------------------------------------------------- */

typedef struct route_message {
    struct nlmsghdr header;
    struct rtmsg route;
    struct {
        struct rtattr head;
        uint32_t value;
    } attributes[ATTRIBUTES_MAX];
} route_message;

static struct {
    tf_system system;
    const tf_lab_interface *interfaces;
    unsigned count;
    char names[TF_SCENARIO_UPLINKS_MAX][IFNAMSIZ];
    tf_address addresses[TF_SCENARIO_UPLINKS_MAX];
    tf_address forwarders[TF_SCENARIO_UPLINKS_MAX]; /* the node knows the relay by the first */
    sigset_t notice;
    route_message answer; /* to the last request */
    struct {
        unsigned device; /* the index that it is bound to; 0: none */
        bool is_netlink;
    } sockets[SOCKETS_MAX];
} host;

/* The uplink with this index if it is up, or NONE. For index 0, that of the default route. */
static unsigned uplink_of(unsigned index)
{
    for (unsigned i = 0; i < host.count; i++) {
        if (host.interfaces[i].is_up && (index == 0 || index == host.interfaces[i].index)) {
            return i;
        }
    }
    return NONE;
}

static unsigned host_if_nametoindex(const char *name)
{
    for (unsigned i = 0; i < host.count; i++) {
        if (strcmp(host.names[i], name) == 0) {
            return host.interfaces[i].index;
        }
    }
    return 0;
}

static char *host_if_indextoname(unsigned index, char *name)
{
    const unsigned uplink = index != 0 ? uplink_of(index) : NONE;
    return uplink != NONE ? memcpy(name, host.names[uplink], IFNAMSIZ) : NULL;
}

static int host_getifaddrs(struct ifaddrs **out)
{
    struct ifaddrs *list = calloc(host.count, sizeof(*list));
    if (list == NULL) {
        return -1;
    }
    for (unsigned i = 0; i < host.count; i++) {
        list[i] = (struct ifaddrs){.ifa_next = i + 1 < host.count ? &list[i + 1] : NULL,
                                   .ifa_name = host.names[i],
                                   .ifa_flags = IFF_UP | IFF_RUNNING,
                                   .ifa_addr = host.interfaces[i].is_up ? &host.addresses[i].u.any : NULL};
    }
    *out = list;
    return 0;
}

static void host_freeifaddrs(struct ifaddrs *list)
{
    free(list);
}

/* In the format of /proc/net/dev. As there, an interface that returns counts from zero. */
static FILE *host_open_counters(void)
{
    FILE *file = fmemopen(NULL, BUFSIZ, "w+");
    if (file == NULL) {
        return NULL;
    }
    for (unsigned i = 0; i < host.count; i++) {
        const tf_lab_interface *each = &host.interfaces[i];
        if (each->index != 0) {
            (void)fprintf(file, "%s: %" PRIu64 " 0 0 0 0 0 0 0 %" PRIu64 "\n", host.names[i],
                          each->bytes[TF_WAY_IN] - each->earlier[TF_WAY_IN],
                          each->bytes[TF_WAY_OUT] - each->earlier[TF_WAY_OUT]);
        }
    }
    (void)fseek(file, 0, SEEK_SET);
    return file;
}

/* This machine may have a real interface of the same name. */
static bool host_read_line(const char *path, char *line, int size)
{
    return strstr(path, "/rp_filter") == NULL && tf_real_system.read_line(path, line, size);
}

/* -- sockets ------------------------------------------------------------------------------------------------------- */

static int fail(int error)
{
    errno = error;
    return -1;
}

static bool is_known(int fd)
{
    return fd >= 0 && fd < SOCKETS_MAX;
}

static bool is_netlink(int fd)
{
    return is_known(fd) && host.sockets[fd].is_netlink;
}

/* In place of a netlink socket, the node gets a descriptor that is readable when an interface has changed. */
static int host_socket(int family, int type, int protocol)
{
    const int fd = family == AF_NETLINK ? signalfd(-1, &host.notice, SFD_NONBLOCK | SFD_CLOEXEC)
                                        : tf_real_system.socket(family, type, protocol);
    if (is_known(fd)) {
        host.sockets[fd].device = 0;
        host.sockets[fd].is_netlink = family == AF_NETLINK;
    }
    return fd;
}

static int host_close(int fd)
{
    if (is_known(fd)) {
        host.sockets[fd].device = 0;
        host.sockets[fd].is_netlink = false;
    }
    return tf_real_system.close(fd);
}

static int host_bind(int fd, const struct sockaddr *address, socklen_t len)
{
    return is_netlink(fd) ? 0 : tf_real_system.bind(fd, address, len);
}

static int host_setsockopt(int fd, int level, int option, const void *value, socklen_t len)
{
    if (level != SOL_SOCKET || option != SO_BINDTODEVICE) {
        return tf_real_system.setsockopt(fd, level, option, value, len);
    }
    char name[IFNAMSIZ];
    (void)snprintf(name, sizeof(name), "%.*s", (int)len, (const char *)value);
    const unsigned index = host_if_nametoindex(name);
    if (index == 0 || !is_known(fd)) {
        return fail(ENODEV);
    }
    host.sockets[fd].device = index;
    return 0;
}

static int host_getsockopt(int fd, int level, int option, void *value, socklen_t *len)
{
    if (level != SOL_SOCKET || option != SO_BINDTODEVICE || !is_known(fd)) {
        return tf_real_system.getsockopt(fd, level, option, value, len);
    }
    *len = host_if_indextoname(host.sockets[fd].device, value) != NULL ? IFNAMSIZ : 0;
    return 0;
}

static bool is_forwarder(const void *name, socklen_t len, unsigned uplink)
{
    tf_address address;
    return name != NULL && tf_address_from_sockaddr(&address, name, len) == TF_OK &&
           tf_address_eq(&address, &host.forwarders[uplink]);
}

/* NULL: the socket has no route. */
static tf_address *forwarder_of(int fd)
{
    const unsigned uplink = is_known(fd) ? uplink_of(host.sockets[fd].device) : NONE;
    return uplink != NONE ? &host.forwarders[uplink] : NULL;
}

static int host_connect(int fd, const tf_address *address)
{
    const tf_address *to = is_forwarder(&address->u, address->len, 0) ? forwarder_of(fd) : address;
    return to != NULL ? tf_real_system.connect(fd, to) : fail(ENETUNREACH);
}

/* Callers send the other messages with further calls. */
static int host_sendmmsg(int fd, struct mmsghdr *messages, unsigned count)
{
    struct mmsghdr first = messages[0];
    (void)count;
    if (is_forwarder(first.msg_hdr.msg_name, first.msg_hdr.msg_namelen, 0)) {
        tf_address *to = forwarder_of(fd);
        if (to == NULL) {
            return fail(ENETUNREACH);
        }
        first.msg_hdr.msg_name = &to->u;
    }
    const int sent = tf_real_system.sendmmsg(fd, &first, 1);
    messages[0].msg_len = first.msg_len;
    return sent;
}

static int receive_notice(int fd, struct mmsghdr *message)
{
    const struct nlmsghdr notice = {.nlmsg_len = sizeof(notice), .nlmsg_type = RTM_NEWLINK};
    struct signalfd_siginfo info;
    if (read(fd, &info, sizeof(info)) < 0) {
        return -1;
    }
    memcpy(message->msg_hdr.msg_iov[0].iov_base, &notice, sizeof(notice));
    message->msg_len = sizeof(notice);
    return 1;
}

/* Replies must seem to come from the address that the node has dialed. */
static int host_recvmmsg(int fd, struct mmsghdr *messages, unsigned count)
{
    if (is_netlink(fd)) {
        return receive_notice(fd, messages);
    }
    const int got = tf_real_system.recvmmsg(fd, messages, count);
    for (int i = 0; i < got; i++) {
        const struct msghdr *message = &messages[i].msg_hdr;
        for (unsigned uplink = 1; uplink < host.count; uplink++) {
            if (is_forwarder(message->msg_name, message->msg_namelen, uplink)) {
                memcpy(message->msg_name, &host.forwarders[0].u, message->msg_namelen);
            }
        }
    }
    return got;
}

/* Every interface has a default route for IPv4, with its place in the list as the metric. */
static ssize_t host_send(int fd, const void *bytes, size_t len)
{
    if (!is_netlink(fd)) {
        return tf_real_system.send(fd, bytes, len);
    }
    route_message request = {0};
    unsigned index = 0;
    memcpy(&request, bytes, tf_size_min(len, sizeof(request)));
    for (size_t i = 0; i < ATTRIBUTES_MAX; i++) {
        if (request.attributes[i].head.rta_type == RTA_OIF) {
            index = request.attributes[i].value;
        }
    }
    const unsigned uplink = uplink_of(index);
    if (request.header.nlmsg_type != RTM_GETROUTE || request.route.rtm_family != AF_INET || uplink == NONE) {
        return fail(ENETUNREACH);
    }
    const uint16_t size = sizeof(request.attributes[0]);
    host.answer = (route_message){
        .header = {.nlmsg_len = sizeof(host.answer), .nlmsg_type = RTM_NEWROUTE},
        .route = {.rtm_family = AF_INET, .rtm_type = RTN_UNICAST},
        .attributes = {{{size, RTA_OIF}, host.interfaces[uplink].index}, {{size, RTA_PRIORITY}, uplink}}};
    return (ssize_t)len;
}

static ssize_t host_recv(int fd, void *out, size_t cap)
{
    if (!is_netlink(fd)) {
        return tf_real_system.recv(fd, out, cap);
    }
    const size_t len = tf_size_min(cap, sizeof(host.answer));
    memcpy(out, &host.answer, len);
    return (ssize_t)len;
}

static tf_address address_of(struct in_addr address, unsigned port)
{
    return (tf_address){.u.v4 = {.sin_family = AF_INET, .sin_addr = address, .sin_port = htons((uint16_t)port)},
                        .len = sizeof(struct sockaddr_in)};
}

void tf_lab_system_enter(const tf_lab *lab, uint32_t node)
{
    host.interfaces = lab->shared->clients[node].interfaces;
    host.count = lab->s->nodes[node].uplink_count;
    memcpy(host.names, lab->s->nodes[node].uplinks, sizeof(host.names));
    for (unsigned i = 0; i < host.count; i++) {
        host.addresses[i] = address_of((struct in_addr){htonl(FIRST_ADDRESS + i)}, 0);
        host.forwarders[i] = address_of(tf_lab_relay_host(lab, node), tf_lab_forwarders_port(lab->net, node, i));
    }
    (void)sigemptyset(&host.notice);
    (void)sigaddset(&host.notice, TF_LAB_INTERFACE_SIGNAL);
    (void)sigprocmask(SIG_BLOCK, &host.notice, NULL);
    host.system = tf_real_system;
    host.system.read_line = host_read_line;
    host.system.socket = host_socket;
    host.system.close = host_close;
    host.system.bind = host_bind;
    host.system.connect = host_connect;
    host.system.send = host_send;
    host.system.recv = host_recv;
    host.system.sendmmsg = host_sendmmsg;
    host.system.recvmmsg = host_recvmmsg;
    host.system.setsockopt = host_setsockopt;
    host.system.getsockopt = host_getsockopt;
    host.system.if_nametoindex = host_if_nametoindex;
    host.system.if_indextoname = host_if_indextoname;
    host.system.getifaddrs = host_getifaddrs;
    host.system.freeifaddrs = host_freeifaddrs;
    host.system.open_counters = host_open_counters;
    tf_os = &host.system;
}
