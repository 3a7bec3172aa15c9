/* Each attempt is a c-ares channel of its own with a single server. This file decides when to retry, because recent
 * versions of c-ares close a query's socket when they retry it, and so never get an answer from a slow server. */
#include "node/sys/resolve.h"

#define CARES_NO_DEPRECATED /* the replacements are newer than c-ares 1.18 */
#include <ares.h>
#include <event2/event.h>
#include <event2/event_struct.h>
#include <stdlib.h>

#include "node/sys/edge_mem.h"
#include "node/sys/name_servers.h"
#include "paths/egress.h"

#define SOCKETS_MAX 6u /* per attempt */
#define ANSWER_TIMEOUT_MS 5000
#define TRIES 3                    /* of c-ares within an attempt, mostly after a server's error */
#define UDP_SPACING TF_SECOND      /* of attempts; doubles after each round of the servers */
#define TCP_SPACING (2500 * TF_MS) /* likewise */
#define TCP_AFTER (750 * TF_MS)    /* without an answer over UDP */
#define TICK (250 * TF_MS)
#define REPORT_DELAY (50 * TF_MS) /* for the other address family, RFC 8305 */
#define UPLINKS (1 + TF_RESOLVE_UPLINKS_MAX)

enum { UDP, TCP, TRANSPORTS };
enum { IPV4, IPV6, FAMILIES };

/* The attempts by one uplink and transport. */
typedef struct schedule {
    uint32_t wanted[FAMILIES]; /* bits of the servers that are still worth asking; 0 once one has answered */
    size_t position;           /* of the next attempt in the repeated list of servers */
    tf_time next_at;
} schedule;

typedef struct uplink {
    tf_bind bind;
    schedule schedules[TRANSPORTS];
} uplink;

typedef struct attempt {
    struct attempt *next;
    tf_resolve *resolve;
    uplink *by;
    int transport;
    size_t server;
    ares_channel channel;
    struct event *sockets[SOCKETS_MAX];
    struct query {
        struct attempt *attempt; /* NULL: not pending */
        int family;
    } queries[FAMILIES];
} attempt;

struct tf_resolve {
    const tf_mem *mem;
    struct event_base *base;
    tf_resolve_callback *callback;
    void *ctx;
    tf_endpoint endpoint;
    tf_name_servers servers;
    uplink uplinks[UPLINKS]; /* the first follows the system's routes */
    attempt *attempts;
    struct event report;
    struct event tick;
    struct event limit;
    tf_resolved result;
};

static void arm(struct event *timer, tf_time span)
{
    (void)tf_os->event_add(timer, span);
}

/* Must not be called from inside c-ares. */
static void free_attempt(attempt **at)
{
    attempt *a = *at;
    *at = a->next;
    ares_destroy(a->channel);
    tf_free(a->resolve->mem, a, sizeof(*a));
}

static void stop(tf_resolve *resolve)
{
    while (resolve->attempts != NULL) {
        free_attempt(&resolve->attempts);
    }
    tf_os->event_del(&resolve->report);
    tf_os->event_del(&resolve->tick);
    tf_os->event_del(&resolve->limit);
}

static uint32_t wanted_servers(const schedule *s)
{
    return s->wanted[IPV4] | s->wanted[IPV6];
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

static void on_report(evutil_socket_t fd, short what, void *arg)
{
    (void)fd, (void)what;
    tf_resolve *resolve = arg;
    resolve->callback(resolve->ctx, &resolve->result);
}

static void on_complete(evutil_socket_t fd, short what, void *arg)
{
    tf_resolve *resolve = arg;
    resolve->result.complete = true;
    stop(resolve);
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

static void on_addresses(void *resolve, int status, int timeouts, struct ares_addrinfo *info)
{
    (void)status, (void)timeouts;
    if (info != NULL) {
        for (const struct ares_addrinfo_node *node = info->nodes; node != NULL; node = node->ai_next) {
            add_address(resolve, node);
        }
        ares_freeaddrinfo(info);
    }
}

static void note_answer(uplink *by, int family)
{
    schedule *tcp = &by->schedules[TCP];
    by->schedules[UDP].wanted[family] = tcp->wanted[family] = 0;
    if (tcp->position == 0) { /* UDP works */
        tcp->wanted[IPV4] = tcp->wanted[IPV6] = 0;
    }
}

/* Rules the server out, and lets the next one be asked at once. */
static void note_failure(const attempt *a, int family)
{
    schedule *s = &a->by->schedules[a->transport];
    s->wanted[family] &= ~(1u << a->server);
    if ((wanted_servers(s) >> a->server & 1u) == 0) {
        s->next_at = 0;
    }
}

static void on_answer(void *arg, int status, int timeouts, struct ares_addrinfo *info)
{
    struct query *query = arg;
    const attempt *a = query->attempt;
    tf_resolve *resolve = a->resolve;
    bool no_address = status == ARES_ENOTFOUND || status == ARES_ENODATA || status == ARES_EBADNAME;
    query->attempt = NULL;
    on_addresses(resolve, status, timeouts, info);
    if (no_address || status == ARES_SUCCESS) {
        resolve->result.error = "the host name has no address";
        note_answer(a->by, query->family);
    } else if (status != ARES_EDESTRUCTION) {
        note_failure(a, query->family);
    }
    arm(&resolve->tick, 0);
}

/* -- sockets ------------------------------------------------------------------------------------------------------- */

static void on_ready(evutil_socket_t fd, short what, void *arg)
{
    const attempt *a = arg;
    ares_process_fd(a->channel, (what & EV_READ) != 0 ? fd : ARES_SOCKET_BAD,
                    (what & EV_WRITE) != 0 ? fd : ARES_SOCKET_BAD);
}

/* A socket that cannot be watched times out. */
static void watch_socket(void *arg, ares_socket_t fd, int readable, int writable)
{
    attempt *a = arg;
    struct event **unused = NULL;
    for (size_t i = 0; i < SOCKETS_MAX; i++) {
        if (a->sockets[i] != NULL && event_get_fd(a->sockets[i]) == fd) {
            event_free(a->sockets[i]);
            a->sockets[i] = NULL;
        }
        unused = a->sockets[i] == NULL ? &a->sockets[i] : unused;
    }
    int what = (readable ? EV_READ : 0) | (writable ? EV_WRITE : 0);
    if (what != 0 && unused != NULL) {
        *unused = event_new(a->resolve->base, fd, (short)(what | EV_PERSIST), on_ready, a);
        if (*unused != NULL) {
            (void)event_add(*unused, NULL);
        }
    }
}

/* The interface index of a link-local address, or 0. */
static unsigned scope_of(const tf_address *address)
{
    return address->u.any.sa_family == AF_INET6 ? address->u.v6.sin6_scope_id : 0;
}

/* c-ares gets a link-local server without its scope, so the socket is bound to our own link-local address there.
 * That selects the interface, and needs no capability on any kernel. */
static int bind_socket(ares_socket_t fd, int type, void *arg)
{
    (void)type;
    const attempt *a = arg;
    const tf_address *server = &a->resolve->servers.addresses[a->server];
    tf_bind bind = a->by->bind;
    if (scope_of(server) != 0) {
        bind = (tf_bind){.address = tf_egress_source(&(tf_bind){.interface = ""}, server)};
    }
    return tf_bind_apply(&bind, fd, server->u.any.sa_family) == 0 ? 0 : -1;
}

/* -- queries ------------------------------------------------------------------------------------------------------- */

/* Explicit flags turn off EDNS, which some servers drop and which addresses do not need. */
static bool open_channel(attempt *a)
{
    char dns_only[] = "b";
    const tf_address *address = &a->resolve->servers.addresses[a->server];
    struct ares_addr_port_node server = {.family = address->u.any.sa_family};
    struct ares_options options = {.flags = a->transport == TCP ? ARES_FLAG_USEVC : 0,
                                   .timeout = ANSWER_TIMEOUT_MS,
                                   .tries = TRIES,
                                   .lookups = dns_only,
                                   .sock_state_cb = watch_socket,
                                   .sock_state_cb_data = a};
    int mask = ARES_OPT_FLAGS | ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB;
    server.udp_port = server.tcp_port = tf_address_port(address);
    if (server.family == AF_INET) {
        server.addr.addr4 = address->u.v4.sin_addr;
    } else {
        memcpy(&server.addr.addr6, &address->u.v6.sin6_addr, sizeof(server.addr.addr6));
    }
    if (ares_init_options(&a->channel, &options, mask) != ARES_SUCCESS) {
        return false;
    }
    ares_set_socket_configure_callback(a->channel, bind_socket, a);
    if (ares_set_servers_ports(a->channel, &server) != ARES_SUCCESS) {
        ares_destroy(a->channel);
        return false;
    }
    return true;
}

/* The families are asked separately, because c-ares would hold back one answer until the other has come. */
static void start_attempt(tf_resolve *resolve, uplink *by, int transport, size_t server)
{
    attempt *a = tf_alloc(resolve->mem, sizeof(*a));
    if (a != NULL) {
        *a = (attempt){
            .next = resolve->attempts, .resolve = resolve, .by = by, .transport = transport, .server = server};
    }
    if (a == NULL || !open_channel(a)) {
        tf_free(resolve->mem, a, sizeof(*a));
        resolve->result.error = "cannot start a name lookup";
        return;
    }
    resolve->attempts = a;
    for (int family = 0; family < FAMILIES; family++) {
        const struct ares_addrinfo_hints hints = {
            .ai_flags = ARES_AI_NOSORT, .ai_family = family == IPV4 ? AF_INET : AF_INET6, .ai_socktype = SOCK_STREAM};
        if ((by->schedules[transport].wanted[family] >> server & 1u) != 0) {
            a->queries[family] = (struct query){a, family};
            ares_getaddrinfo(a->channel, resolve->endpoint.host, NULL, &hints, on_answer, &a->queries[family]);
        }
    }
}

/* Starts the next attempt if it is due; earlier ones go on. False: there is nothing left to wait for. */
static bool follow_schedule(tf_resolve *resolve, uplink *by, int transport, tf_time now)
{
    schedule *s = &by->schedules[transport];
    size_t count = resolve->servers.count;
    if (wanted_servers(s) != 0 && now >= s->next_at) {
        while ((wanted_servers(s) >> s->position % count & 1u) == 0) {
            s->position++;
        }
        size_t round = s->position / count;
        s->next_at = now + ((transport == UDP ? UDP_SPACING : TCP_SPACING) << (round < 3 ? round : 3));
        start_attempt(resolve, by, transport, s->position++ % count);
    }
    return wanted_servers(s) != 0;
}

/* An uplink that blocks UDP may still pass TCP. */
static bool run_uplink(tf_resolve *resolve, uplink *by, tf_time now)
{
    bool waits = follow_schedule(resolve, by, UDP, now);
    if (!waits && by->schedules[TCP].position == 0) {
        by->schedules[TCP].next_at = now;
    }
    return follow_schedule(resolve, by, TCP, now) || waits;
}

static void on_tick(evutil_socket_t fd, short what, void *arg)
{
    tf_resolve *resolve = arg;
    tf_time now = tf_edge_now();
    bool waits = false;
    arm(&resolve->tick, TICK);
    for (attempt **at = &resolve->attempts; *at != NULL;) {
        ares_process_fd((*at)->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
        if ((*at)->queries[IPV4].attempt == NULL && (*at)->queries[IPV6].attempt == NULL) {
            free_attempt(at);
        } else {
            at = &(*at)->next;
        }
    }
    for (size_t i = 0; i < UPLINKS; i++) {
        waits |= run_uplink(resolve, &resolve->uplinks[i], now);
    }
    if (resolve->result.error == NULL && wanted_servers(&resolve->uplinks[0].schedules[UDP]) == 0) {
        resolve->result.error = "name lookup failed: no usable name server";
    }
    if (!waits) {
        on_complete(fd, what, resolve);
    }
}

static void on_limit(evutil_socket_t fd, short what, void *arg)
{
    tf_resolve *resolve = arg;
    if (resolve->result.error == NULL) {
        resolve->result.error = "name lookup timed out";
    }
    on_complete(fd, what, resolve);
}

/* An uplink reaches neither a server on this machine nor one on the link of another interface. */
static bool can_reach(const tf_bind *bind, const tf_address *server)
{
    unsigned scope = scope_of(server);
    return tf_bind_is_set(bind) && !tf_address_is_loopback(server) &&
           (scope == 0 || scope == if_nametoindex(bind->interface)) && !tf_egress_is_misrouted(bind, server);
}

static void plan_queries(tf_resolve *resolve, const tf_resolve_config *config)
{
    if (config->servers != NULL) {
        tf_name_servers_add(&resolve->servers, config->servers);
    } else {
        resolve->servers = tf_name_servers_of_system();
    }
    for (size_t i = 0; i < UPLINKS; i++) {
        uplink *by = &resolve->uplinks[i];
        uint32_t servers = 0;
        if (i > 0) {
            by->bind = config->uplinks[i - 1];
        }
        for (size_t s = 0; s < resolve->servers.count; s++) {
            servers |= i == 0 || can_reach(&by->bind, &resolve->servers.addresses[s]) ? 1u << s : 0;
        }
        by->schedules[UDP] = (schedule){.wanted = {servers, servers}};
        by->schedules[TCP] = (schedule){.wanted = {servers, servers}, .next_at = tf_edge_now() + TCP_AFTER};
    }
    arm(&resolve->limit, config->limit != 0 ? config->limit : TF_RESOLVE_LIMIT);
}

/* With ARES_AI_ENVHOSTS and no CARES_HOSTS, c-ares 1.27 and later read no hosts file at all. */
static bool read_hosts(tf_resolve *resolve)
{
    char file_only[] = "f";
    const char *path = getenv("CARES_HOSTS");
    const struct ares_addrinfo_hints hints = {.ai_flags = ARES_AI_NOSORT |
                                                          (path != NULL && path[0] != '\0' ? ARES_AI_ENVHOSTS : 0),
                                              .ai_family = AF_UNSPEC,
                                              .ai_socktype = SOCK_STREAM};
    ares_channel channel = NULL;
    if (ares_init_options(&channel, &(struct ares_options){.lookups = file_only}, ARES_OPT_LOOKUPS) == ARES_SUCCESS) {
        ares_getaddrinfo(channel, resolve->endpoint.host, NULL, &hints, on_addresses, resolve);
        ares_destroy(channel);
    }
    return resolve->result.count > 0;
}

/* Asks the system's replacement for DNS. Returns the time that the answer takes. */
static tf_time look_up(tf_resolve *resolve)
{
    tf_resolved *result = &resolve->result;
    tf_time delay = 0;
    result->count = tf_os->lookup(resolve->endpoint.host, result->addresses, TF_RESOLVE_ADDRESSES_MAX, &delay);
    result->error = "the host name has no address";
    for (size_t i = 0; i < result->count; i++) {
        tf_address_set_port(&result->addresses[i], resolve->endpoint.port);
    }
    return delay;
}

tf_err tf_resolve_start(tf_resolve **out, const tf_resolve_config *config, const tf_endpoint *endpoint,
                        tf_resolve_callback *callback, void *ctx)
{
    tf_resolve *resolve = tf_alloc(config->mem, sizeof(*resolve));
    if (resolve == NULL) {
        return TF_ERR_NOMEM;
    }
    *resolve =
        (tf_resolve){.mem = config->mem, .base = config->base, .callback = callback, .ctx = ctx, .endpoint = *endpoint};
    TF_ASSERT(evtimer_assign(&resolve->report, config->base, on_report, resolve) == 0);
    TF_ASSERT(evtimer_assign(&resolve->tick, config->base, on_tick, resolve) == 0);
    TF_ASSERT(evtimer_assign(&resolve->limit, config->base, on_limit, resolve) == 0);
    tf_time delay = 0;
    if (tf_endpoint_literal(endpoint, &resolve->result.addresses[0]) == TF_OK) {
        resolve->result.count = 1;
    } else if (tf_os->lookup != NULL) {
        delay = look_up(resolve);
    } else if (!read_hosts(resolve)) {
        plan_queries(resolve, config);
    }
    arm(&resolve->tick, delay);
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
