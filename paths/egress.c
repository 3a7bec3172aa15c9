#include "paths/egress.h"

#include <fnmatch.h>
#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <unistd.h>

typedef struct route_message {
    struct nlmsghdr header;
    struct rtmsg route;
    uint8_t attributes[1024];
} route_message;

#define HEAD offsetof(route_message, attributes)
#define NO_MATCH UINT64_MAX

static void add_attribute(route_message *message, uint16_t type, const void *value, size_t len)
{
    struct rtattr attribute = {.rta_len = (uint16_t)(sizeof(attribute) + len), .rta_type = type};
    uint8_t *at = message->attributes + (message->header.nlmsg_len - HEAD);
    memcpy(at, &attribute, sizeof(attribute));
    memcpy(at + sizeof(attribute), value, len);
    message->header.nlmsg_len += attribute.rta_len;
}

/* Returns the length of the address in bits. */
static uint8_t add_address(route_message *message, uint16_t type, const tf_address *address)
{
    bool v4 = address->u.any.sa_family == AF_INET;
    size_t len = v4 ? sizeof(struct in_addr) : sizeof(struct in6_addr);
    add_attribute(message, type, v4 ? (const void *)&address->u.v4.sin_addr : &address->u.v6.sin6_addr, len);
    return (uint8_t)(8 * len);
}

/* 0: the answer lacks the attribute. */
static uint32_t number_of(const route_message *message, uint16_t type)
{
    struct rtattr attribute;
    uint32_t value = 0;
    size_t len = message->header.nlmsg_len - HEAD;
    for (size_t at = 0; at + sizeof(attribute) + sizeof(value) <= len; at += RTA_ALIGN(attribute.rta_len)) {
        memcpy(&attribute, message->attributes + at, sizeof(attribute));
        if (attribute.rta_len < sizeof(attribute)) {
            break;
        }
        if (attribute.rta_type == type) {
            memcpy(&value, message->attributes + at + sizeof(attribute), sizeof(value));
        }
    }
    return value;
}

/* by: an interface index, or 0 for any. False: there is no route. */
static bool get_route(route_message *message, const tf_address *to, const tf_address *from, uint32_t by)
{
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (fd < 0) {
        return false;
    }
    *message = (route_message){.header = {.nlmsg_len = HEAD, .nlmsg_type = RTM_GETROUTE, .nlmsg_flags = NLM_F_REQUEST},
                               .route = {.rtm_family = (uint8_t)to->u.any.sa_family}};
    message->route.rtm_dst_len = add_address(message, RTA_DST, to);
    if (tf_address_is_set(from)) {
        message->route.rtm_src_len = add_address(message, RTA_SRC, from);
    }
    if (by != 0) {
        message->route.rtm_flags = RTM_F_FIB_MATCH; /* otherwise IPv4 assumes that any host is on the link */
        add_attribute(message, RTA_OIF, &by, sizeof(by));
    }
    /* The kernel answers before write returns. */
    ssize_t got = write(fd, message, message->header.nlmsg_len) < 0 ? -1 : read(fd, message, sizeof(*message));
    (void)close(fd);
    message->header.nlmsg_len = (uint32_t)got;
    return got > (ssize_t)HEAD && message->header.nlmsg_type == RTM_NEWROUTE;
}

void tf_egress_find(const tf_bind *bind, const tf_address *to, char out[IFNAMSIZ])
{
    route_message answer;
    memcpy(out, bind->interface, IFNAMSIZ);
    if (out[0] == '\0' && get_route(&answer, to, &bind->address, 0)) {
        (void)if_indextoname(number_of(&answer, RTA_OIF), out);
    }
}

/* False: the list has ended, or the item is empty or too long. */
static bool next_item(const char **list, char out[IFNAMSIZ])
{
    size_t len = strcspn(*list, ",");
    if (len == 0 || len >= IFNAMSIZ) {
        return false;
    }
    memcpy(out, *list, len);
    out[len] = '\0';
    *list += len + ((*list)[len] == ',' ? 1 : 0);
    return true;
}

static bool is_auto(const char *list)
{
    return strcmp(list, "auto") == 0;
}

bool tf_egress_is_list(const char *list)
{
    char item[IFNAMSIZ];
    const char *rest = list;
    for (const char *at = list; *at != '\0'; at++) {
        if (*at <= ' ' || *at > '~' || strchr("/:&", *at) != NULL) {
            return false;
        }
    }
    for (size_t i = 0; i < TF_EGRESS_MAX && next_item(&rest, item); i++) {
        if (is_auto(item) || strspn(item, "0123456789.") == strlen(item)) {
            return is_auto(list);
        }
    }
    return rest != list && rest[0] == '\0' && rest[-1] != ',';
}

bool tf_egress_next_missing(const char **list, char out[IFNAMSIZ])
{
    while (next_item(list, out)) {
        if (!is_auto(out) && strpbrk(out, "*?[") == NULL && if_nametoindex(out) == 0) {
            return true;
        }
    }
    return false;
}

static uint64_t rank_by_list(const char *name, const char *list)
{
    char item[IFNAMSIZ];
    for (uint64_t rank = 0; next_item(&list, item); rank++) {
        if (fnmatch(item, name, 0) == 0) {
            return rank;
        }
    }
    return NO_MATCH;
}

bool tf_egress_matches(const char *list, const char *name)
{
    return rank_by_list(name, list) != NO_MATCH;
}

bool tf_egress_covers(const char *list, const char *part)
{
    char item[IFNAMSIZ];
    while (next_item(&part, item)) {
        if (is_auto(item) || (!is_auto(list) && strpbrk(item, "*?[") == NULL && !tf_egress_matches(list, item))) {
            return false;
        }
    }
    return true;
}

/* The longest prefix comes first, then the lowest metric. */
static uint64_t rank_by_route(const char *name, const tf_address *to, size_t count)
{
    route_message answer;
    uint64_t best = NO_MATCH;
    uint32_t index = if_nametoindex(name);
    for (size_t i = 0; index != 0 && i < count; i++) {
        if (get_route(&answer, &to[i], &(tf_address){.len = 0}, index)) {
            uint64_t rank = (uint64_t)(UINT8_MAX - answer.route.rtm_dst_len) << 32 | number_of(&answer, RTA_PRIORITY);
            best = rank < best ? rank : best;
        }
    }
    return best;
}

/* Keeps the set sorted, and drops its last item if it is full. */
static void insert(tf_egress_set *set, const struct tf_egress *item)
{
    size_t at = 0;
    for (; at < set->count && set->items[at].rank <= item->rank; at++) {
        int order = strcmp(set->items[at].name, item->name);
        if (order == 0) {
            return;
        }
        if (order > 0 && set->items[at].rank == item->rank) {
            break;
        }
    }
    if (at < TF_EGRESS_MAX && item->rank != NO_MATCH) {
        set->count += set->count < TF_EGRESS_MAX ? 1 : 0;
        memmove(&set->items[at + 1], &set->items[at], (set->count - at - 1) * sizeof(*item));
        set->items[at] = *item;
    }
}

static bool is_usable(const struct ifaddrs *entry)
{
    struct sockaddr_in6 v6;
    if (entry->ifa_addr == NULL || (entry->ifa_flags & IFF_RUNNING) == 0) {
        return false;
    }
    if (entry->ifa_addr->sa_family != AF_INET6) {
        return entry->ifa_addr->sa_family == AF_INET;
    }
    memcpy(&v6, entry->ifa_addr, sizeof(v6));
    return !IN6_IS_ADDR_LINKLOCAL(&v6.sin6_addr);
}

bool tf_egress_scan(tf_egress_set *out, const char *list, const tf_address *to, size_t count)
{
    struct ifaddrs *entries = NULL;
    tf_address anywhere[2]; /* documentation addresses, which only a default route covers */
    if (count == 0 && tf_address_parse(&anywhere[0], tf_slice_str("203.0.113.1"), 0) == TF_OK &&
        tf_address_parse(&anywhere[1], tf_slice_str("2001:db8::1"), 0) == TF_OK) {
        to = anywhere;
        count = 2;
    }
    if (getifaddrs(&entries) != 0) {
        return false;
    }
    out->count = 0;
    for (const struct ifaddrs *entry = entries; entry != NULL; entry = entry->ifa_next) {
        struct tf_egress item = {.name = ""};
        size_t len = strcspn(entry->ifa_name, ":"); /* eth0:1 labels an address of eth0 */
        if (is_usable(entry) && len < IFNAMSIZ) {
            memcpy(item.name, entry->ifa_name, len);
            item.rank = is_auto(list) ? rank_by_route(item.name, to, count) : rank_by_list(item.name, list);
            insert(out, &item);
        }
    }
    freeifaddrs(entries);
    return true;
}
