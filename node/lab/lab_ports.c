#include "node/lab/lab_ports.h"

#include <netinet/in.h>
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

static bool claim_for_node(tf_lab_claims *claims, tf_lab *lab, uint32_t node)
{
    for (tf_lab_gateway gateway = 0; gateway < TF_LAB_GATEWAYS; gateway++) {
        const tf_lab_listener *listener = &lab->options->configs[node].gateways[gateway];
        bool needs_port = listener->line != 0 && (listener->port == 0 || lab->options->holder != 0);
        lab->gateways[node][gateway] = listener->port;
        if (needs_port && !claim_any(claims, &lab->gateways[node][gateway])) {
            return false;
        }
    }
    return claim_any(claims, &lab->ports[node]);
}

bool tf_lab_ports_claim(tf_lab_claims *claims, tf_lab *lab)
{
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        bool runs_relay = lab->s->nodes[i].is_relay || tf_scenario_is_vehicle(&lab->s->nodes[i]);
        if (runs_relay && !claim_for_node(claims, lab, i)) {
            return false;
        }
    }
    return true;
}

void tf_lab_ports_release(tf_lab_claims *claims)
{
    while (claims->count > 0) {
        (void)close(claims->sockets[--claims->count]);
    }
}
