#include "paths/egress.h"

#include <fnmatch.h>
#include <ifaddrs.h>
#include <linux/fib_rules.h>
#include <linux/rtnetlink.h>
#include <stdio.h>
#include <xxhash.h>

typedef struct route_message {
    struct nlmsghdr header;
    struct rtmsg route;
    uint8_t attributes[1024];
} route_message;

#define HEAD offsetof(route_message, attributes)
#define NO_MATCH UINT64_MAX
#define DUMP_PART_MAX 8192u /* the kernel sends a dump in parts of at most this size, unless the reader takes more */
#define SOURCE_ROUTED ((uint64_t)1 << 40) /* ranks after every other route */

static void add_attribute(route_message *message, uint16_t type, const void *value, size_t len)
{
    struct rtattr attribute = {.rta_len = (uint16_t)(sizeof(attribute) + len), .rta_type = type};
    uint8_t *at = message->attributes + (message->header.nlmsg_len - HEAD);
    memcpy(at, &attribute, sizeof(attribute));
    memcpy(at + sizeof(attribute), value, len);
    message->header.nlmsg_len += attribute.rta_len;
}

static tf_slice host_bytes(const tf_address *address)
{
    return address->u.any.sa_family == AF_INET ? tf_slice_of(&address->u.v4.sin_addr, sizeof(struct in_addr))
                                               : tf_slice_of(&address->u.v6.sin6_addr, sizeof(struct in6_addr));
}

/* Returns the length of the address in bits. */
static uint8_t add_address(route_message *message, uint16_t type, const tf_address *address)
{
    const tf_slice host = host_bytes(address);
    add_attribute(message, type, host.data, host.len);
    return (uint8_t)(8 * host.len);
}

/* Empty if the answer lacks the attribute. */
static tf_slice attribute_of(const route_message *message, uint16_t type)
{
    struct rtattr attribute;
    size_t len = message->header.nlmsg_len - HEAD;
    for (size_t at = 0; at + sizeof(attribute) <= len; at += RTA_ALIGN(attribute.rta_len)) {
        memcpy(&attribute, message->attributes + at, sizeof(attribute));
        if (attribute.rta_len < sizeof(attribute) || attribute.rta_len > len - at) {
            break;
        }
        if (attribute.rta_type == type) {
            return tf_slice_of(message->attributes + at + sizeof(attribute), attribute.rta_len - sizeof(attribute));
        }
    }
    return tf_slice_of(message->attributes, 0);
}

/* 0: the answer lacks the attribute. */
static uint32_t number_of(const route_message *message, uint16_t type)
{
    uint32_t value = 0;
    tf_slice bytes = attribute_of(message, type);
    if (bytes.len == sizeof(value)) {
        memcpy(&value, bytes.data, sizeof(value));
    }
    return value;
}

/* by: an interface index, or 0 for any. flags: RTM_F_FIB_MATCH asks for the table's entry; without it, IPv4 assumes
 * that any host is on the link of `by`. mark: the packets' firewall mark. False: there is no route. */
static bool get_route(route_message *message, const tf_address *to, const tf_address *from, uint32_t by, unsigned flags,
                      uint32_t mark)
{
    int fd = tf_os->socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE);
    if (fd < 0) {
        return false;
    }
    *message = (route_message){.header = {.nlmsg_len = HEAD, .nlmsg_type = RTM_GETROUTE, .nlmsg_flags = NLM_F_REQUEST},
                               .route = {.rtm_family = (uint8_t)to->u.any.sa_family, .rtm_flags = flags}};
    message->route.rtm_dst_len = add_address(message, RTA_DST, to);
    if (tf_address_is_set(from)) {
        message->route.rtm_src_len = add_address(message, RTA_SRC, from);
    }
    if (by != 0) {
        add_attribute(message, RTA_OIF, &by, sizeof(by));
    }
    if (mark != 0) {
        add_attribute(message, RTA_MARK, &mark, sizeof(mark));
    }
    /* The kernel answers before send returns. */
    ssize_t got =
        tf_os->send(fd, message, message->header.nlmsg_len) < 0 ? -1 : tf_os->recv(fd, message, sizeof(*message));
    (void)tf_os->close(fd);
    message->header.nlmsg_len = (uint32_t)got;
    return got > (ssize_t)HEAD && message->header.nlmsg_type == RTM_NEWROUTE;
}

/* The table's entry for packets from this source. IPv6 takes `by` as a mere hint if there is a source. */
static bool get_source_route(route_message *message, const tf_address *to, const tf_address *from, uint32_t by)
{
    if (!tf_address_is_set(from) || from->u.any.sa_family != to->u.any.sa_family ||
        !get_route(message, to, from, by, RTM_F_FIB_MATCH, 0)) {
        return false;
    }
    return by == 0 || to->u.any.sa_family == AF_INET || number_of(message, RTA_OIF) == by;
}

static bool get_plain_route(route_message *message, const tf_address *to, uint32_t by)
{
    return get_route(message, to, &(tf_address){.len = 0}, by, RTM_F_FIB_MATCH, 0);
}

tf_address tf_egress_source(const tf_bind *bind, const tf_address *to)
{
    tf_address source = {.len = 0};
    int fd = tf_os->socket(to->u.any.sa_family, SOCK_DGRAM, 0);
    if (fd < 0) {
        return source;
    }
    if (tf_bind_apply(bind, fd, to->u.any.sa_family) == 0 && tf_os->connect(fd, to) == 0 &&
        tf_os->getsockname(fd, &source) == 0) {
        tf_address_set_port(&source, 0);
    }
    (void)tf_os->close(fd);
    return source;
}

/* The address that tf_bind_apply uses in place of the interface. Not set if it can bind to the interface itself. */
static tf_address substitute_address(const tf_bind *bind, int family)
{
    tf_address address = {.len = 0};
    int fd = bind->interface[0] != '\0' ? tf_os->socket(family, SOCK_DGRAM, 0) : -1;
    if (fd < 0) {
        return address;
    }
    if (tf_bind_apply(bind, fd, family) == 0) {
        (void)tf_os->getsockname(fd, &address);
    }
    (void)tf_os->close(fd);
    return tf_address_is_any(&address) ? (tf_address){.len = 0} : address;
}

/* The interface by which a socket with a substitute address sends packets that have this firewall mark. 0: it has no
 * such address, or they do not leave this machine. */
static uint32_t substitute_egress(const tf_bind *bind, const tf_address *to, uint32_t mark)
{
    route_message answer;
    const tf_address source = substitute_address(bind, to->u.any.sa_family);
    const uint32_t scope = to->u.any.sa_family == AF_INET6 ? to->u.v6.sin6_scope_id : 0;
    if (!tf_address_is_set(&source) || !get_route(&answer, to, &source, scope, 0, mark)) {
        return 0;
    }
    return answer.route.rtm_type == RTN_UNICAST ? number_of(&answer, RTA_OIF) : 0;
}

static bool is_routed_elsewhere(const tf_bind *bind, const tf_address *to)
{
    const uint32_t egress = substitute_egress(bind, to, 0);
    return egress != 0 && egress != tf_os->if_nametoindex(bind->interface);
}

/* A routing rule selects the interface for some firewall mark. A rule has the layout of a route. */
static bool is_routed_by_mark(const tf_bind *bind, const tf_address *to)
{
    uint8_t part[DUMP_PART_MAX];
    route_message rule = {
        .header = {.nlmsg_len = HEAD, .nlmsg_type = RTM_GETRULE, .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP},
        .route.rtm_family = (uint8_t)to->u.any.sa_family};
    const int fd = tf_os->socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE);
    if (fd < 0) {
        return false;
    }
    bool found = false;
    for (ssize_t got = tf_os->send(fd, &rule, HEAD); got > 0 && !found;) {
        got = tf_os->recv(fd, part, sizeof(part));
        for (ssize_t at = 0; !found && got - at > (ssize_t)HEAD; at += (ssize_t)NLMSG_ALIGN(rule.header.nlmsg_len)) {
            const size_t left = (size_t)(got - at);
            memcpy(&rule, part + at, left < sizeof(rule) ? left : sizeof(rule));
            const bool is_rule = rule.header.nlmsg_type == RTM_NEWRULE && rule.header.nlmsg_len <= sizeof(rule);
            const uint32_t mark = is_rule ? number_of(&rule, FRA_FWMARK) : 0;
            found = mark != 0 && substitute_egress(bind, to, mark) == tf_os->if_nametoindex(bind->interface);
        }
    }
    (void)tf_os->close(fd);
    return found;
}

bool tf_egress_is_misrouted(const tf_bind *bind, const tf_address *to)
{
    return is_routed_elsewhere(bind, to) && !is_routed_by_mark(bind, to);
}

uint64_t tf_egress_fingerprint(const tf_bind *bind, const tf_address *from, const tf_address *to)
{
    static const uint16_t next_hop[] = {RTA_OIF, RTA_GATEWAY, RTA_VIA, RTA_MULTIPATH};
    route_message answer;
    tf_address source = tf_address_is_set(from) ? *from : tf_egress_source(bind, to);
    uint32_t by = bind->interface[0] != '\0' ? tf_os->if_nametoindex(bind->interface) : 0;
    if (!tf_address_is_set(&source) || !tf_address_is_here(&source) || (bind->interface[0] != '\0' && by == 0)) {
        return 1;
    }
    if (tf_egress_is_misrouted(bind, to)) {
        return 1;
    }
    tf_address_set_port(&source, 0);
    uint64_t hash = XXH3_64bits_withSeed(&source.u, source.len, by);
    if (get_source_route(&answer, to, &source, by) || get_plain_route(&answer, to, by)) {
        hash ^= answer.route.rtm_flags & (RTNH_F_DEAD | RTNH_F_LINKDOWN);
        for (size_t i = 0; i < sizeof(next_hop) / sizeof(next_hop[0]); i++) {
            tf_slice value = attribute_of(&answer, next_hop[i]);
            hash = XXH3_64bits_withSeed(value.data, value.len, hash);
        }
    }
    return hash;
}

void tf_egress_find(const tf_bind *bind, const tf_address *to, char out[IFNAMSIZ])
{
    route_message answer;
    memcpy(out, bind->interface, IFNAMSIZ);
    if (out[0] == '\0' && get_route(&answer, to, &bind->address, 0, 0, 0)) {
        (void)tf_os->if_indextoname(number_of(&answer, RTA_OIF), out);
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
        if (!is_auto(out) && strpbrk(out, "*?[") == NULL && tf_os->if_nametoindex(out) == 0) {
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

bool tf_egress_is_unmatched(const tf_egress_set *set, const char *list, char names[TF_EGRESS_NAMES_MAX])
{
    size_t len = 0;
    for (size_t i = 0; i < set->count; i++) {
        const char *name = set->items[i].name;
        if (tf_egress_matches(list, name)) {
            return false;
        }
        len += (size_t)snprintf(names + len, TF_EGRESS_NAMES_MAX - len, "%s%s", i == 0 ? "" : ",", name);
    }
    return set->count > 0 && list[0] != '\0';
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

/* Replaces an empty list by documentation addresses, which only a default route covers. */
static const tf_address *or_anywhere(const tf_address *to, size_t *count, tf_address anywhere[2])
{
    if (*count == 0 && tf_address_parse(&anywhere[0], tf_slice_str("203.0.113.1"), 0) == TF_OK &&
        tf_address_parse(&anywhere[1], tf_slice_str("2001:db8::1"), 0) == TF_OK) {
        *count = 2;
        return anywhere;
    }
    return to;
}

/* The longest prefix comes first, then the lowest metric. Metrics of different tables cannot be compared, so a route
 * that only a source rule selects comes last. */
static uint64_t rank_by_route(const char *name, const tf_address *to, size_t count)
{
    route_message answer;
    tf_bind bind = {.interface = ""};
    uint64_t best = NO_MATCH;
    uint32_t index = tf_os->if_nametoindex(name);
    (void)snprintf(bind.interface, sizeof(bind.interface), "%s", name);
    for (size_t i = 0; index != 0 && i < count; i++) {
        uint64_t rank = 0;
        if (!get_plain_route(&answer, &to[i], index)) {
            const tf_address source = tf_egress_source(&bind, &to[i]);
            rank = get_source_route(&answer, &to[i], &source, index) ? SOURCE_ROUTED : NO_MATCH;
        }
        if (rank != NO_MATCH) {
            rank |= (uint64_t)(UINT8_MAX - answer.route.rtm_dst_len) << 32 | number_of(&answer, RTA_PRIORITY);
        }
        best = rank < best ? rank : best;
    }
    return best;
}

/* A digit, or EOF. */
static int rp_filter_of(const char *name)
{
    char path[64];
    char mode[2];
    (void)snprintf(path, sizeof(path), "/proc/sys/net/ipv4/conf/%s/rp_filter", name);
    return tf_os->read_line(path, mode, sizeof(mode)) ? mode[0] : EOF;
}

/* The kernel accepts a packet only if the route back to its sender includes the interface. An entry with several next
 * hops has no RTA_OIF, and is given the benefit of the doubt. */
static bool replies_are_dropped(const char *name, const tf_address *from)
{
    route_message answer;
    tf_bind bind = {.interface = ""};
    (void)snprintf(bind.interface, sizeof(bind.interface), "%s", name);
    const tf_address source = tf_egress_source(&bind, from);
    uint32_t back = get_source_route(&answer, from, &source, 0) ? number_of(&answer, RTA_OIF) : 0;
    return back != 0 && back != tf_os->if_nametoindex(name) && answer.route.rtm_type == RTN_UNICAST;
}

bool tf_egress_is_filtered(const char *name, const tf_address *to, size_t count)
{
    tf_address anywhere[2];
    int all = rp_filter_of("all");
    int own = rp_filter_of(name);
    bool dropped = false;
    if (own == EOF || (all > own ? all : own) != '1') {
        return false;
    }
    to = or_anywhere(to, &count, anywhere);
    for (size_t i = 0; i < count; i++) {
        if (to[i].u.any.sa_family == AF_INET && replies_are_dropped(name, &to[i])) {
            dropped = true;
        } else if (rank_by_route(name, &to[i], 1) != NO_MATCH) {
            return false;
        }
    }
    return dropped;
}

bool tf_egress_needs_capability(const char *name, const tf_address *to, size_t count)
{
    tf_address anywhere[2];
    tf_bind bind = {.interface = ""};
    bool misrouted = false;
    (void)snprintf(bind.interface, sizeof(bind.interface), "%s", name);
    to = or_anywhere(to, &count, anywhere);
    for (size_t i = 0; i < count; i++) {
        if (rank_by_route(name, &to[i], 1) == NO_MATCH) {
            continue;
        }
        if (!is_routed_elsewhere(&bind, &to[i])) {
            return false;
        }
        misrouted = true;
    }
    return misrouted;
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
    tf_address anywhere[2];
    to = or_anywhere(to, &count, anywhere);
    if (tf_os->getifaddrs(&entries) != 0) {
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
    tf_os->freeifaddrs(entries);
    return true;
}

/* Some DHCP clients assign a link-local address when they get no answer. */
static bool is_routable(const struct ifaddrs *entry)
{
    static const uint8_t link_local[] = {169, 254};
    struct sockaddr_in v4;
    if (!is_usable(entry)) {
        return false;
    }
    memcpy(&v4, entry->ifa_addr, sizeof(v4));
    return v4.sin_family != AF_INET || memcmp(&v4.sin_addr, link_local, sizeof(link_local)) != 0;
}

static bool has_ipv4(const struct ifaddrs *entries, const char *name)
{
    bool found = false;
    for (const struct ifaddrs *entry = entries; entry != NULL && !found; entry = entry->ifa_next) {
        found = is_routable(entry) && entry->ifa_addr->sa_family == AF_INET && strcmp(entry->ifa_name, name) == 0;
    }
    return found;
}

bool tf_egress_has_ipv6_only(void)
{
    struct ifaddrs *entries = NULL;
    bool found = false;
    if (tf_os->getifaddrs(&entries) != 0) {
        return false;
    }
    for (const struct ifaddrs *entry = entries; entry != NULL && !found; entry = entry->ifa_next) {
        found = is_usable(entry) && entry->ifa_addr->sa_family == AF_INET6 && !has_ipv4(entries, entry->ifa_name);
    }
    tf_os->freeifaddrs(entries);
    return found;
}

static bool read_local_address(const struct ifaddrs *entry, tf_local_address *out)
{
    const size_t name_len = strcspn(entry->ifa_name, ":");
    if (!is_routable(entry) || (entry->ifa_flags & IFF_LOOPBACK) != 0 || name_len >= IFNAMSIZ) {
        return false;
    }
    const socklen_t len = entry->ifa_addr->sa_family == AF_INET ? sizeof(out->address.u.v4) : sizeof(out->address.u.v6);
    *out = (tf_local_address){.is_point_to_point = (entry->ifa_flags & IFF_POINTOPOINT) != 0};
    memcpy(out->interface, entry->ifa_name, name_len);
    if (entry->ifa_netmask != NULL && tf_address_from_sockaddr(&out->netmask, entry->ifa_netmask, len) != TF_OK) {
        return false;
    }
    return tf_address_from_sockaddr(&out->address, entry->ifa_addr, len) == TF_OK;
}

size_t tf_egress_list_addresses(tf_local_address out[TF_LOCAL_ADDRESSES_MAX])
{
    struct ifaddrs *entries = NULL;
    size_t count = 0;
    if (tf_os->getifaddrs(&entries) != 0) {
        return 0;
    }
    for (const struct ifaddrs *at = entries; at != NULL && count < TF_LOCAL_ADDRESSES_MAX; at = at->ifa_next) {
        count += read_local_address(at, &out[count]) ? 1 : 0;
    }
    tf_os->freeifaddrs(entries);
    return count;
}

uint64_t tf_egress_digest_addresses(void)
{
    tf_local_address locals[TF_LOCAL_ADDRESSES_MAX];
    const size_t count = tf_egress_list_addresses(locals);
    uint64_t digest = 0;
    for (size_t i = 0; i < count; i++) {
        const tf_slice host = host_bytes(&locals[i].address);
        digest += XXH3_64bits(host.data, host.len);
    }
    return digest;
}

bool tf_egress_is_neighbor(const tf_local_address *local, const tf_address *other)
{
    if (local->netmask.u.any.sa_family != other->u.any.sa_family || tf_address_same_host(&local->address, other)) {
        return false;
    }
    const tf_slice mask = host_bytes(&local->netmask);
    const tf_slice ours = host_bytes(&local->address);
    const tf_slice theirs = host_bytes(other);
    for (size_t i = 0; i < mask.len; i++) {
        if (((ours.data[i] ^ theirs.data[i]) & mask.data[i]) != 0) {
            return false;
        }
    }
    return true;
}

bool tf_egress_is_default_source(const tf_bind *bind, const tf_address *address)
{
    tf_address anywhere[2] = {0};
    (void)or_anywhere(NULL, &(size_t){0}, anywhere);
    const tf_address *to = &anywhere[address->u.any.sa_family == AF_INET6];
    if (bind->interface[0] != '\0' && rank_by_route(bind->interface, to, 1) == NO_MATCH) {
        return false;
    }
    const tf_address source = tf_egress_source(bind, to);
    return tf_address_same_host(&source, address);
}
