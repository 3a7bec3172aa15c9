#include "node/sys/resolve.h"

#define CARES_NO_DEPRECATED /* the replacements are newer than c-ares 1.18 */
#include <ares.h>
#include <event2/event.h>
#include <event2/event_struct.h>

#define SOCKETS_MAX 16u /* per uplink: UDP and TCP for each server */
#define FIRST_TIMEOUT_MS 1000
#define TCP_TIMEOUT_MS 2500
#define TCP_AFTER_TICKS 3 /* without an answer over UDP */
#define TRIES 3
#define TICK (250 * TF_MS)       /* of the retransmission timers */
#define REPORT_DELAY (50 * TF_MS) /* for the other address family, RFC 8305 */
#define UPLINKS (1 + TF_RESOLVE_UPLINKS_MAX)
#define CHANNELS ((size_t)2 * UPLINKS)

/* The queries that leave by one uplink, over UDP or over TCP. */
typedef struct uplink {
    tf_resolve *resolve;
    ares_channel channel; /* NULL: unused */
    tf_bind bind;
    struct event *sockets[SOCKETS_MAX];
    bool tcp;
    bool unanswered; /* UDP: TCP may still be needed, which counts as a pending query */
    bool refused;
} uplink;

struct tf_resolve {
    const tf_mem *mem;
    struct event_base *base;
    tf_resolve_callback *callback;
    void *ctx;
    uplink uplinks[CHANNELS]; /* UDP, then TCP */
    const char *servers;
    tf_endpoint endpoint;
    unsigned ticks;
    unsigned pending; /* queries */
    struct event report;
    struct event tick;
    struct event limit;
    tf_resolved result;
};

static void arm(struct event *timer, tf_time span)
{
    (void)evtimer_add(timer, (&(struct timeval){(time_t)(span / TF_SECOND), (suseconds_t)(span % TF_SECOND)}));
}

/* Must not be called from inside c-ares. */
static void stop(tf_resolve *resolve)
{
    for (size_t i = 0; i < CHANNELS; i++) {
        if (resolve->uplinks[i].channel != NULL) {
            ares_destroy(resolve->uplinks[i].channel);
            resolve->uplinks[i].channel = NULL;
        }
    }
    (void)event_del(&resolve->report);
    (void)event_del(&resolve->tick);
    (void)event_del(&resolve->limit);
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static void on_report(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    tf_resolve *resolve = arg;
    resolve->result.complete = resolve->pending == 0;
    if (resolve->result.complete) {
        stop(resolve);
    }
    resolve->callback(resolve->ctx, &resolve->result);
}

static void on_limit(evutil_socket_t fd, short what, void *arg)
{
    tf_resolve *resolve = arg;
    resolve->pending = 0;
    on_report(fd, what, resolve);
}

static void add_address(tf_resolve *resolve, const struct ares_addrinfo_node *node)
{
    tf_resolved *result = &resolve->result;
    tf_address address;
    if (result->count == TF_RESOLVE_ADDRESSES_MAX ||
        tf_address_from_sockaddr(&address, node->ai_addr, node->ai_addrlen) != TF_OK) {
        return;
    }
    tf_address_set_port(&address, resolve->endpoint.port);
    if (!tf_address_is_among(&address, result->addresses, result->count)) {
        result->addresses[result->count++] = address;
        arm(&resolve->report, REPORT_DELAY);
    }
}

static void query_ended(tf_resolve *resolve)
{
    if (resolve->pending > 0 && --resolve->pending == 0) {
        arm(&resolve->report, 0);
    }
}

static void on_answer(void *arg, int status, int timeouts, struct ares_addrinfo *info)
{
    (void)timeouts;
    uplink *by = arg;
    tf_resolve *resolve = by->resolve;
    if (info != NULL) {
        for (const struct ares_addrinfo_node *node = info->nodes; node != NULL; node = node->ai_next) {
            add_address(resolve, node);
        }
        ares_freeaddrinfo(info);
    }
    bool no_address = status == ARES_ENOTFOUND || status == ARES_ENODATA || status == ARES_EBADNAME;
    by->refused = status == ARES_ECONNREFUSED;
    if (no_address) {
        resolve->result.error = "the host name has no address";
    } else if (by->refused && !by->tcp && !tf_bind_is_set(&by->bind)) {
        resolve->result.error = "name lookup failed: no usable name server";
    }
    if (by->unanswered && (no_address || status == ARES_SUCCESS)) {
        by->unanswered = false;
        query_ended(resolve);
    }
    query_ended(resolve);
}

/* -- sockets ------------------------------------------------------------------------------------------------------- */

static void on_ready(evutil_socket_t fd, short what, void *arg)
{
    const uplink *by = arg;
    ares_process_fd(by->channel, (what & EV_READ) != 0 ? fd : ARES_SOCKET_BAD,
                    (what & EV_WRITE) != 0 ? fd : ARES_SOCKET_BAD);
}

/* A socket that cannot be watched times out. */
static void watch_socket(void *arg, ares_socket_t fd, int readable, int writable)
{
    uplink *by = arg;
    struct event **unused = NULL;
    for (size_t i = 0; i < SOCKETS_MAX; i++) {
        if (by->sockets[i] != NULL && event_get_fd(by->sockets[i]) == fd) {
            event_free(by->sockets[i]);
            by->sockets[i] = NULL;
        }
        unused = by->sockets[i] == NULL ? &by->sockets[i] : unused;
    }
    int what = (readable ? EV_READ : 0) | (writable ? EV_WRITE : 0);
    if (what != 0 && unused != NULL) {
        *unused = event_new(by->resolve->base, fd, (short)(what | EV_PERSIST), on_ready, by);
        if (*unused != NULL) {
            (void)event_add(*unused, NULL);
        }
    }
}

static int bind_socket(ares_socket_t fd, int type, void *arg)
{
    (void)type;
    const uplink *by = arg;
    int family = AF_UNSPEC;
    (void)getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &(socklen_t){sizeof(family)});
    return tf_bind_apply(&by->bind, fd, family) == 0 ? 0 : -1;
}

/* -- queries ------------------------------------------------------------------------------------------------------- */

/* source: 'f' for the hosts file, 'b' for DNS. */
static bool open_channel(uplink *by, char source, const char *servers)
{
    char lookups[] = {source, '\0'};
    struct ares_options options = {.flags = ARES_FLAG_USEVC,
                                   .timeout = by->tcp ? TCP_TIMEOUT_MS : FIRST_TIMEOUT_MS,
                                   .tries = TRIES,
                                   .lookups = lookups,
                                   .sock_state_cb = watch_socket,
                                   .sock_state_cb_data = by};
    int mask = ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB;
    if (ares_init_options(&by->channel, &options, mask | (by->tcp ? ARES_OPT_FLAGS : 0)) != ARES_SUCCESS) {
        by->channel = NULL;
        by->resolve->result.error = "cannot start a name lookup";
        return false;
    }
    ares_set_socket_configure_callback(by->channel, bind_socket, by);
    return servers == NULL || ares_set_servers_ports_csv(by->channel, servers) == ARES_SUCCESS;
}

static void ask(uplink *by, int family)
{
    const struct ares_addrinfo_hints hints = {
        .ai_flags = ARES_AI_NOSORT | ARES_AI_ENVHOSTS, .ai_family = family, .ai_socktype = SOCK_STREAM};
    by->resolve->pending++;
    ares_getaddrinfo(by->channel, by->resolve->endpoint.host, NULL, &hints, on_answer, by);
}

static bool read_hosts(tf_resolve *resolve)
{
    uplink by = {.resolve = resolve};
    if (open_channel(&by, 'f', NULL)) {
        ask(&by, AF_UNSPEC);
        ares_destroy(by.channel);
    }
    return resolve->result.count > 0;
}

/* The families are asked separately, because c-ares would hold back one answer until the other has come. */
static void ask_by(uplink *by)
{
    if (open_channel(by, 'b', by->resolve->servers)) {
        ask(by, AF_INET);
        ask(by, AF_INET6);
    }
}

/* An uplink that blocks UDP may still pass TCP. The queries over UDP continue. */
static void fall_back_to_tcp(uplink *udp)
{
    uplink *tcp = udp + UPLINKS;
    *tcp = (uplink){.resolve = udp->resolve, .bind = udp->bind, .tcp = true};
    udp->unanswered = false;
    ask_by(tcp);
    query_ended(udp->resolve);
}

static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    tf_resolve *resolve = arg;
    resolve->ticks++;
    for (size_t i = 0; i < CHANNELS; i++) {
        uplink *by = &resolve->uplinks[i];
        if (by->channel != NULL) {
            ares_process_fd(by->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
        }
        if (by->unanswered && (by->refused || resolve->ticks >= TCP_AFTER_TICKS)) {
            fall_back_to_tcp(by);
        }
    }
    arm(&resolve->tick, TICK);
}

static void ask_servers(tf_resolve *resolve, const tf_resolve_config *config)
{
    resolve->result.error = "name lookup timed out";
    resolve->servers = config->servers;
    for (size_t i = 0; i < UPLINKS; i++) {
        uplink *by = &resolve->uplinks[i];
        by->resolve = resolve;
        if (i > 0) {
            by->bind = config->uplinks[i - 1];
        }
        if (i == 0 || tf_bind_is_set(&by->bind)) {
            by->unanswered = true;
            resolve->pending++;
            ask_by(by);
        }
    }
    arm(&resolve->tick, TICK);
    arm(&resolve->limit, config->limit != 0 ? config->limit : TF_RESOLVE_LIMIT);
}

tf_err tf_resolve_start(tf_resolve **out, const tf_resolve_config *config, const tf_endpoint *endpoint,
                        tf_resolve_callback *callback, void *ctx)
{
    tf_resolve *resolve = tf_alloc(config->mem, sizeof(*resolve));
    if (resolve == NULL) {
        return TF_ERR_NOMEM;
    }
    *resolve = (tf_resolve){
        .mem = config->mem, .base = config->base, .callback = callback, .ctx = ctx, .endpoint = *endpoint};
    TF_ASSERT(evtimer_assign(&resolve->report, config->base, on_report, resolve) == 0);
    TF_ASSERT(evtimer_assign(&resolve->tick, config->base, on_tick, resolve) == 0);
    TF_ASSERT(evtimer_assign(&resolve->limit, config->base, on_limit, resolve) == 0);
    resolve->pending = 1; /* a query that ends at once does not complete the lookup */
    if (tf_endpoint_literal(endpoint, &resolve->result.addresses[0]) == TF_OK) {
        resolve->result.count = 1;
    } else if (!read_hosts(resolve)) {
        ask_servers(resolve, config);
    }
    query_ended(resolve);
    *out = resolve;
    return TF_OK;
}

void tf_resolve_free(tf_resolve *resolve)
{
    if (resolve != NULL) {
        stop(resolve);
        tf_free(resolve->mem, resolve, sizeof(*resolve));
    }
}
