#include "node/lab/lab_cubic.h"

#include <errno.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Every member's size is a multiple of four, as netlink requires. */
typedef struct route_request {
    struct nlmsghdr header;
    struct rtmsg route;
    struct rtattr peer_tag;
    struct in_addr peer;
    struct rtattr device_tag;
    uint32_t device;
    struct rtattr metrics_tag;
    struct rtattr algorithm_tag;
    char algorithm[8];
} route_request;

static int find_peer(const char *device, struct in_addr *out)
{
    struct ifreq request = {0};
    struct sockaddr_in peer;
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    (void)snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", device);
    int error = ioctl(fd, SIOCGIFDSTADDR, &request) == 0 ? 0 : errno;
    (void)close(fd);
    memcpy(&peer, &request.ifr_dstaddr, sizeof(peer));
    *out = peer.sin_addr;
    return error;
}

static int ask_kernel(const route_request *request)
{
    struct {
        struct nlmsghdr header;
        struct nlmsgerr result;
    } reply = {0};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd < 0) {
        return errno;
    }
    int error = send(fd, request, request->header.nlmsg_len, 0) < 0 || recv(fd, &reply, sizeof(reply), 0) < 0
                    ? errno
                    : -reply.result.error;
    (void)close(fd);
    return error;
}

/* Appends a route and deletes the kernel's own. NLM_F_REPLACE could hit another uplink's route to the same peer. */
int tf_lab_use_cubic(const char *device)
{
    route_request request = {
        .header = {.nlmsg_len = sizeof(request),
                   .nlmsg_type = RTM_NEWROUTE,
                   .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND},
        .route = {.rtm_family = AF_INET,
                  .rtm_dst_len = 32,
                  .rtm_table = RT_TABLE_MAIN,
                  .rtm_protocol = RTPROT_STATIC,
                  .rtm_scope = RT_SCOPE_LINK,
                  .rtm_type = RTN_UNICAST},
        .peer_tag = {RTA_LENGTH(sizeof(request.peer)), RTA_DST},
        .device_tag = {RTA_LENGTH(sizeof(request.device)), RTA_OIF},
        .device = if_nametoindex(device),
        .metrics_tag = {RTA_LENGTH(RTA_LENGTH(sizeof(request.algorithm))), RTA_METRICS},
        .algorithm_tag = {RTA_LENGTH(sizeof(request.algorithm)), RTAX_CC_ALGO},
        .algorithm = "cubic",
    };
    int error = find_peer(device, &request.peer);
    if (error == 0) {
        error = ask_kernel(&request);
    }
    if (error != 0) {
        return error;
    }
    request.header = (struct nlmsghdr){.nlmsg_len = offsetof(route_request, metrics_tag),
                                       .nlmsg_type = RTM_DELROUTE,
                                       .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK};
    request.route.rtm_protocol = RTPROT_KERNEL;
    return ask_kernel(&request);
}
