#include "node/lab/lab_ports.h"

#include <netinet/in.h>
#include <sys/un.h>
#include <unistd.h>

#include "node/sys/edge_mem.h"

/* Linux gives out ports up to 60999 by default, so no client takes one of these by chance. */
#define FIRST_PORT 61000u
#define PORT_COUNT (UINT16_MAX + 1u - FIRST_PORT)

static int bind_to(uint16_t port, int type)
{
    const struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    int fd = socket(AF_INET, type | SOCK_CLOEXEC, 0);
    if (fd >= 0 && bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

/* The socket never listens. It allows reuse only once it is bound, which admits the relay but no second claim. */
static bool claim(tf_lab_claims *claims, uint16_t port)
{
    const int on = 1;
    int tcp = bind_to(port, SOCK_STREAM);
    if (tcp < 0) {
        return false;
    }
    int udp = bind_to(port, SOCK_DGRAM);
    if (udp < 0) {
        (void)close(tcp);
        return false;
    }
    (void)close(udp);
    (void)setsockopt(tcp, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    claims->sockets[claims->count++] = tcp;
    return true;
}

static bool claim_any(tf_lab_claims *claims, uint16_t *port)
{
    uint64_t first = tf_rand_u64(tf_edge_rand()) % PORT_COUNT;
    for (unsigned i = 0; i < PORT_COUNT; i++) {
        *port = (uint16_t)(FIRST_PORT + (first + i) % PORT_COUNT);
        if (claim(claims, *port)) {
            return true;
        }
    }
    return false;
}

/* Binds as the relay will, so that the closed connections of an earlier run do not count. */
static bool can_listen(tf_lab_fixed_port port)
{
    const int on = 1;
    const struct sockaddr_in ipv4 = {
        .sin_family = AF_INET, .sin_port = htons(port.number), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct sockaddr_in6 ipv6 = {
        .sin6_family = AF_INET6, .sin6_port = htons(port.number), .sin6_addr = IN6ADDR_LOOPBACK_INIT};
    int fd = socket(port.is_ipv6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    int result = port.is_ipv6 ? bind(fd, (const struct sockaddr *)&ipv6, sizeof(ipv6))
                              : bind(fd, (const struct sockaddr *)&ipv4, sizeof(ipv4));
    (void)close(fd);
    return result == 0;
}

/* An abstract socket that is named after the port keeps out the other nodes, of this lab and of any other. */
static bool claim_fixed(tf_lab_claims *claims, tf_lab_fixed_port port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    (void)snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "twofold-lab:%s:%u", port.is_ipv6 ? "ipv6" : "ipv4",
                   (unsigned)port.number);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    if (bind(fd, (const struct sockaddr *)&name, sizeof(name)) != 0 || !can_listen(port)) {
        (void)close(fd);
        return false;
    }
    claims->sockets[claims->count++] = fd;
    return true;
}

static void give_up_fixed(tf_lab *lab, uint32_t node, unsigned index)
{
    const tf_lab_fixed_port port = lab->options->configs[node].fixed_ports[index];
    lab->taken_ports[node] |= 1u << index;
    for (tf_lab_gateway gateway = 0; gateway < TF_LAB_GATEWAYS; gateway++) {
        if (!port.is_ipv6 && lab->gateways[node][gateway] == port.number) {
            lab->gateways[node][gateway] = 0;
        }
    }
    (void)fprintf(stderr,
                  "twofold-lab: note: port %u is not available, so %s listens on a free one; "
                  "use TWOFOLD_MQTT or TWOFOLD_WEBSOCKET, or --mode namespaces\n",
                  (unsigned)port.number, lab->s->nodes[node].name);
}

/* A relay without clients serves only programs outside the lab, which could not learn another port. */
static void keep_ports_of_file(tf_lab_claims *claims, tf_lab *lab, uint32_t node)
{
    const tf_lab_config *config = &lab->options->configs[node];
    for (tf_lab_gateway gateway = 0; gateway < TF_LAB_GATEWAYS; gateway++) {
        lab->gateways[node][gateway] = config->gateways[gateway].port;
    }
    bool may_move = lab->options->mode == TF_LAB_FORWARDERS && lab->s->node_count > 1;
    for (unsigned i = 0; may_move && i < config->fixed_port_count; i++) {
        if (!claim_fixed(claims, config->fixed_ports[i])) {
            give_up_fixed(lab, node, i);
        }
    }
}

static bool claim_for_node(tf_lab_claims *claims, tf_lab *lab, uint32_t node)
{
    const tf_scenario_node *own = &lab->s->nodes[node];
    if (!own->is_relay && !tf_scenario_is_vehicle(own) && !own->has_strict_local) {
        return true;
    }
    if (lab->options->holder == 0) {
        keep_ports_of_file(claims, lab, node);
    }
    for (tf_lab_gateway gateway = 0; gateway < TF_LAB_GATEWAYS; gateway++) {
        bool needs_port = lab->options->configs[node].gateways[gateway].line != 0 && lab->gateways[node][gateway] == 0;
        if (needs_port && !claim_any(claims, &lab->gateways[node][gateway])) {
            return false;
        }
    }
    return claim_any(claims, &lab->ports[node]);
}

/* The relay is last: a vehicle's devices may know only their port, but the relay's clients dial a forwarder anyway. */
bool tf_lab_ports_claim(tf_lab_claims *claims, tf_lab *lab)
{
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        if (i != lab->s->relay && !claim_for_node(claims, lab, i)) {
            return false;
        }
    }
    return claim_for_node(claims, lab, lab->s->relay);
}

void tf_lab_ports_release(tf_lab_claims *claims)
{
    while (claims->count > 0) {
        (void)close(claims->sockets[--claims->count]);
    }
}
