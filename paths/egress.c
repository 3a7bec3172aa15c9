#include "paths/egress.h"

#include <linux/rtnetlink.h>
#include <unistd.h>

typedef struct route_message {
    struct nlmsghdr header;
    struct rtmsg route;
    uint8_t attributes[1024];
} route_message;

#define HEAD offsetof(route_message, attributes)

/* Returns the length of the address in bits. */
static uint8_t add_address(route_message *message, uint16_t type, const tf_address *address)
{
    bool v4 = address->u.any.sa_family == AF_INET;
    size_t len = v4 ? sizeof(struct in_addr) : sizeof(struct in6_addr);
    struct rtattr attribute = {.rta_len = (uint16_t)(sizeof(attribute) + len), .rta_type = type};
    uint8_t *at = message->attributes + (message->header.nlmsg_len - HEAD);
    memcpy(at, &attribute, sizeof(attribute));
    memcpy(at + sizeof(attribute), v4 ? (const void *)&address->u.v4.sin_addr : &address->u.v6.sin6_addr, len);
    message->header.nlmsg_len += attribute.rta_len;
    return (uint8_t)(8 * len);
}

/* 0: the attributes name no interface. */
static uint32_t output_index(const uint8_t *attributes, size_t len)
{
    struct rtattr attribute;
    uint32_t index = 0;
    for (size_t at = 0; at + sizeof(attribute) + sizeof(index) <= len; at += RTA_ALIGN(attribute.rta_len)) {
        memcpy(&attribute, attributes + at, sizeof(attribute));
        if (attribute.rta_len < sizeof(attribute)) {
            break;
        }
        if (attribute.rta_type == RTA_OIF) {
            memcpy(&index, attributes + at + sizeof(attribute), sizeof(index));
        }
    }
    return index;
}

void tf_egress_find(const tf_bind *bind, const tf_address *to, char out[IFNAMSIZ])
{
    memcpy(out, bind->interface, IFNAMSIZ);
    int fd = out[0] != '\0' ? -1 : socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd < 0) {
        return;
    }
    route_message message = {.header = {.nlmsg_len = HEAD, .nlmsg_type = RTM_GETROUTE, .nlmsg_flags = NLM_F_REQUEST},
                             .route = {.rtm_family = (uint8_t)to->u.any.sa_family}};
    message.route.rtm_dst_len = add_address(&message, RTA_DST, to);
    if (tf_address_is_set(&bind->address)) {
        message.route.rtm_src_len = add_address(&message, RTA_SRC, &bind->address);
    }
    /* The kernel answers before write returns. */
    ssize_t got = write(fd, &message, message.header.nlmsg_len) < 0 ? -1 : read(fd, &message, sizeof(message));
    (void)close(fd);
    if (got > (ssize_t)HEAD && message.header.nlmsg_type == RTM_NEWROUTE) {
        (void)if_indextoname(output_index(message.attributes, (size_t)got - HEAD), out);
    }
}
