/* One trial connection of doctor. It repeats a read-only query, which starts MTU discovery and returns the peer's
 * time. Waits are counted in answered queries, so a slow link or a pause of either process is not taken for a fault. */
#include <errno.h>
#include <unistd.h>

#include "node/cli/doctor.h"
#include "node/cli/stats.h"
#include "node/runtime/network.h"
#include "node/runtime/peer.h"
#include "paths/address.h"
#include "paths/tls_io.h"

#define ROUND_PAUSE (200 * TF_MS)
#define JOIN_ROUNDS 20u    /* for the second route to come up */
#define MTU_ROUNDS 30u     /* after that, for MTU discovery to try every size */
#define FULL_PAYLOAD 1452u /* of a 1500-byte IPv6 packet */
#define IPV4_UDP_HEADERS 28u
#define DIAL_GRACE (250 * TF_MS) /* lets a dial with the same time limit report how far it got */
#define CLOCK_TOLERANCE_S 1.0

typedef struct probe {
    tf_doctor *doctor;
    tf_cli cli;
    tf_peer_stats stats;
    tf_peer_route routes[TF_ROUTE_COUNT]; /* as last seen working */
    double ahead_s;                       /* our clock minus the peer's */
    double uncertainty_s;
    bool has_clock;
    bool failed;
} probe;

static bool is_circuit(const probe *p)
{
    return p->cli.uri.via_count > 0;
}

static bool wants_datagrams(const probe *p)
{
    return p->cli.routes != TF_ROUTES_STREAM && !(is_circuit(p) && p->cli.uri.no_direct);
}

static bool works(const tf_peer_route *route)
{
    return route->stats.verdict == TF_VERDICT_UP || route->stats.verdict == TF_VERDICT_STALLED;
}

static const char *uplink_of(const probe *p, tf_route route)
{
    const char *bind = route == TF_ROUTE_STREAM ? p->cli.uri.stream_bind : p->cli.uri.datagram_bind;
    return is_circuit(p) ? "" : bind[0] != '\0' ? bind : p->stats.routes[route].interface;
}

/* -- findings ------------------------------------------------------------------------------------------------------ */

/* Reports a missing capability or strict reverse-path filtering if it explains why a route fails on its own uplink. */
static bool report_local_fault(const probe *p, tf_route route)
{
    tf_doctor *d = p->doctor;
    const char *uplink = uplink_of(p, route);
    const tf_resolved *host = route == TF_ROUTE_DATAGRAM && d->datagram_host.count > 0 ? &d->datagram_host : &d->host;
    if (tf_egress_needs_capability(uplink, host->addresses, host->count)) {
        tf_doctor_report(d, TF_FINDING_UPLINK_MISROUTED, uplink, TF_EGRESS_MISROUTED);
        return true;
    }
    bool filtered = tf_egress_is_filtered(uplink, host->addresses, host->count);
    if (filtered) {
        tf_doctor_report(d, TF_FINDING_UPLINK_FILTERED, uplink, TF_EGRESS_FILTERED " from %s", d->target);
    }
    return filtered;
}

static void report_dial(const probe *p, const char *text)
{
    tf_doctor *d = p->doctor;
    const char *uplink = uplink_of(p, TF_ROUTE_STREAM);
    const tf_dial_fault fault = tf_peer_last_failure(p->cli.peer)->fault;
    if (fault.stage == TF_STAGE_OTHER_SERVICE) {
        tf_doctor_report(d, TF_FINDING_NOT_A_RELAY, uplink, "TCP to %s works, but " TF_TLS_OTHER_SERVICE, d->target);
    } else if (fault.stage == TF_STAGE_TLS || fault.stage == TF_STAGE_OPEN || fault.system_error == ECONNRESET) {
        tf_doctor_report(d, TF_FINDING_HANDSHAKE_FAILED, uplink, "TCP to %s works, but no relay answers (%s)",
                         d->target, text);
    } else if (!report_local_fault(p, TF_ROUTE_STREAM)) {
        bool closed = fault.system_error == ECONNREFUSED;
        tf_doctor_report(d, closed ? TF_FINDING_PORT_CLOSED : TF_FINDING_TCP_UNREACHABLE, uplink,
                         "TCP to %s failed (%s)", d->target, text);
    }
}

static void report_failure(probe *p, const tf_node_event *event)
{
    tf_doctor *d = p->doctor;
    const char *uplink = uplink_of(p, TF_ROUTE_STREAM);
    char text[512];
    char id[TF_NODE_ID_TEXT_LEN + 1];
    tf_wait wait = {.cause = TF_WAIT_NONE};
    (void)snprintf(text, sizeof(text), "%.*s", (int)event->text.len, (const char *)event->text.data);
    (void)tf_peer_get_wait(p->cli.peer, &wait);
    tf_node_id_format(tf_identity_node_id(p->cli.identity), id);
    if (wait.cause == TF_WAIT_WRONG_HOST) {
        tf_doctor_report(d, TF_FINDING_WRONG_KEY, uplink, "%s: %s", d->target, text);
    } else if (wait.cause != TF_WAIT_REFUSED && !is_circuit(p) && tf_target_has_proxy(&p->cli.uri)) {
        tf_doctor_report(d, TF_FINDING_PROXY_FAILED, uplink, "no tunnel to %s through the proxy %s (%s)", d->target,
                         tf_target_proxy_text(&p->cli.uri, false), text);
    } else if (wait.cause == TF_WAIT_REFUSED) {
        tf_doctor_report(d, event->err == TF_ERR_PEER_REFUSED ? TF_FINDING_NOT_AUTHORIZED : TF_FINDING_RELAY_BUSY,
                         uplink, "%s refused the key %s: %s", is_circuit(p) ? "the member" : d->target, id, text);
    } else if (is_circuit(p)) {
        tf_doctor_report(d, TF_FINDING_CIRCUIT_FAILED, uplink, "cannot reach the member: %s", text);
    } else {
        report_dial(p, text);
    }
}

static void report_route(const probe *p, tf_route kind, tf_finding finding, const char *lead)
{
    tf_doctor *d = p->doctor;
    const tf_peer_route *route = &p->routes[kind];
    char rtt[TF_TIME_TEXT_MAX];
    if (route->fallback) {
        tf_doctor_report(d, TF_FINDING_UPLINK_FALLBACK, uplink_of(p, kind), "the %s route has fallen back to %s",
                         tf_route_name(kind), route->interface);
        (void)report_local_fault(p, kind);
        return;
    }
    tf_doctor_report(d, finding, uplink_of(p, kind), "%s %s works, round trip %s", lead, route->remote,
                     tf_time_text(route->stats.srtt, rtt));
    if (!is_circuit(p) && kind == TF_ROUTE_STREAM && d->max_delay != 0 && route->stats.rtt_min > d->max_delay) {
        tf_doctor_report(d, TF_FINDING_UPLINK_SLOW, uplink_of(p, kind), "the round trip exceeds max-delay=%s",
                         tf_time_text(d->max_delay, rtt));
    }
    if (!is_circuit(p)) {
        d->several_interfaces |= d->interface[0] != '\0' && strcmp(d->interface, route->interface) != 0;
        memcpy(d->interface, route->interface, IFNAMSIZ);
    }
}

static void report_stream(const probe *p)
{
    if (is_circuit(p)) {
        report_route(p, TF_ROUTE_STREAM, TF_FINDING_CIRCUIT_OK, "the circuit through");
    } else if (works(&p->routes[TF_ROUTE_STREAM])) {
        report_route(p, TF_ROUTE_STREAM, TF_FINDING_STREAM_OK,
                     tf_target_has_proxy(&p->cli.uri) ? "TCP through the proxy" : "TCP to");
    } else if (!report_local_fault(p, TF_ROUTE_STREAM)) {
        tf_doctor_report(p->doctor, TF_FINDING_TCP_UNREACHABLE, uplink_of(p, TF_ROUTE_STREAM),
                         "TCP to %s fails, although UDP works", p->doctor->target);
    }
}

/* The MTU that the kernel knows for the datagram route; 0: unknown. That of IPv6 is never too small. */
static unsigned ipv4_path_mtu(const probe *p)
{
    tf_endpoint endpoint;
    tf_address to;
    tf_bind bind;
    unsigned mtu = 0;
    socklen_t len = sizeof(mtu);
    if (tf_endpoint_parse(&endpoint, tf_slice_str(p->stats.routes[TF_ROUTE_DATAGRAM].remote), false, NULL) != TF_OK ||
        tf_endpoint_literal(&endpoint, &to) != TF_OK ||
        tf_bind_parse(&bind, tf_slice_str(p->cli.uri.datagram_bind)) != TF_OK) {
        return 0;
    }
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return 0;
    }
    if (tf_bind_apply(&bind, fd, AF_INET) == 0 && connect(fd, &to.u.any, to.len) == 0) {
        (void)getsockopt(fd, IPPROTO_IP, IP_MTU, &mtu, &len);
    }
    (void)close(fd);
    return mtu;
}

static void report_missing_datagrams(const probe *p)
{
    char where[TF_ENDPOINT_TEXT_MAX];
    const char *uplink = uplink_of(p, TF_ROUTE_DATAGRAM);
    unsigned mtu = ipv4_path_mtu(p);
    if (is_circuit(p)) {
        tf_doctor_report(p->doctor, TF_FINDING_NO_DIRECT_ROUTE, uplink, "no direct UDP route to the member");
    } else if (mtu > 0 && mtu < TF_PACKET_BASE + IPV4_UDP_HEADERS) {
        tf_doctor_report(p->doctor, TF_FINDING_MTU_TOO_SMALL, uplink,
                         "the path's MTU is %u; the datagram route needs %u", mtu, TF_PACKET_BASE + IPV4_UDP_HEADERS);
    } else if (!report_local_fault(p, TF_ROUTE_DATAGRAM)) {
        tf_doctor_report(p->doctor, TF_FINDING_UDP_BLOCKED, uplink, "UDP to %s gets no reply, although TCP works",
                         tf_endpoint_format(&p->cli.uri.datagram, where));
    }
}

static void report_datagrams(const probe *p)
{
    unsigned payload = (unsigned)p->routes[TF_ROUTE_DATAGRAM].stats.mtu;
    if (!works(&p->routes[TF_ROUTE_DATAGRAM])) {
        report_missing_datagrams(p);
    } else if (is_circuit(p)) {
        report_route(p, TF_ROUTE_DATAGRAM, TF_FINDING_DIRECT_OK, "UDP to the member at");
    } else {
        report_route(p, TF_ROUTE_DATAGRAM, TF_FINDING_DATAGRAM_OK, "UDP to");
        tf_doctor_report(p->doctor, payload >= FULL_PAYLOAD ? TF_FINDING_MTU_OK : TF_FINDING_MTU_REDUCED,
                         uplink_of(p, TF_ROUTE_DATAGRAM), "UDP payloads of %u bytes arrive%s", payload,
                         payload >= FULL_PAYLOAD ? "" : ", but full-size packets do not");
    }
}

static void report_clock(const probe *p)
{
    double offset = p->ahead_s < 0 ? -p->ahead_s : p->ahead_s;
    const char *peer = is_circuit(p) ? "member" : "relay";
    if (!p->has_clock) {
        tf_doctor_report(p->doctor, TF_FINDING_CLOCK_UNKNOWN, "", "the %s does not report its time", peer);
    } else if (offset > CLOCK_TOLERANCE_S + p->uncertainty_s) {
        tf_doctor_report(p->doctor, TF_FINDING_CLOCK_OFFSET, "", "this machine's clock is %.1f s %s the %s's", offset,
                         p->ahead_s < 0 ? "behind" : "ahead of", peer);
    } else {
        tf_doctor_report(p->doctor, TF_FINDING_CLOCK_OK, "", "within %.3f s of the %s's clock",
                         offset + p->uncertainty_s, peer);
    }
    p->doctor->clock_reported = true;
}

/* -- measuring ----------------------------------------------------------------------------------------------------- */

/* Runs the node until an event of this type. False: the time is up, or p->failed is set. */
static bool await(probe *p, tf_node_event_type type, tf_time span, tf_node_event *event)
{
    tf_time end = tf_time_add(tf_edge_now(), span);
    while (!p->failed) {
        tf_time now = tf_edge_now();
        if (p->cli.interrupted) {
            p->doctor->abort_code = TF_EXIT_INTERRUPTED;
            p->failed = true;
        } else if (!tf_node_next_event(p->cli.node, event)) {
            if (now >= end) {
                break;
            }
            tf_node_run(p->cli.node, end == TF_NEVER ? TF_NEVER : end - now);
        } else if (event->type == TF_EVENT_CONNECT_FAILED) {
            report_failure(p, event);
            p->failed = true;
        } else if (event->type == type) {
            return true;
        }
    }
    return false;
}

/* Keeps the sample with the shortest round trip. */
static void note_clock(probe *p, int64_t asked_ms, tf_slice answer)
{
    tf_result_refs result;
    double half_trip = (double)(tf_edge_wall_ms() - asked_ms + 1) / 2000;
    if (tf_result_refs_read(answer, &result) == TF_OK && result.time_ms != 0 &&
        (!p->has_clock || half_trip < p->uncertainty_s)) {
        p->has_clock = true;
        p->uncertainty_s = half_trip;
        p->ahead_s = ((double)asked_ms - (double)result.time_ms) / 1000 + half_trip;
    }
}

static bool query(probe *p)
{
    tf_node_event event;
    tf_ping ping;
    int64_t asked_ms = tf_edge_wall_ms();
    (void)tf_peer_ping(p->cli.peer, &ping); /* measures each route's round trip */
    if (tf_peer_ask_refs(p->cli.peer, 0, 0) != TF_OK || !await(p, TF_EVENT_ANSWER, p->cli.connect_timeout, &event)) {
        return false;
    }
    note_clock(p, asked_ms, event.data);
    (void)await(p, TF_EVENT_ANSWER, ROUND_PAUSE, &event);
    tf_peer_get_stats(p->cli.peer, &p->stats);
    for (size_t i = 0; i < TF_ROUTE_COUNT; i++) {
        if (works(&p->stats.routes[i]) || !works(&p->routes[i])) {
            p->routes[i] = p->stats.routes[i];
        }
    }
    return !p->failed;
}

/* MTU discovery tries the largest size first, so it has ended once the size has grown. */
static bool measure(probe *p)
{
    const tf_peer_route *datagram = &p->routes[TF_ROUTE_DATAGRAM];
    tf_node_event event;
    bool answered = await(p, TF_EVENT_CONNECTED, TF_NEVER, &event) && query(p);
    for (unsigned i = 0; answered && i < JOIN_ROUNDS && wants_datagrams(p) && !works(datagram); i++) {
        answered = query(p);
    }
    for (unsigned i = 0; answered && i < JOIN_ROUNDS && !works(&p->routes[TF_ROUTE_STREAM]); i++) {
        answered = query(p); /* the session has started over UDP */
    }
    bool sizing = works(datagram) && !is_circuit(p);
    for (unsigned i = 0; answered && sizing && i < MTU_ROUNDS && datagram->stats.mtu <= TF_PACKET_BASE; i++) {
        tf_network_discover_mtu(p->cli.peer);
        answered = query(p);
    }
    if (!answered && !p->failed) {
        tf_doctor_report(p->doctor, TF_FINDING_NO_ANSWER, uplink_of(p, TF_ROUTE_STREAM),
                         "%s accepted the connection and then stopped answering", p->doctor->target);
    }
    return answered;
}

bool tf_doctor_probe(tf_doctor *d, const tf_target *uri)
{
    char text[TF_URI_TEXT_MAX];
    probe p = {.doctor = d, .cli = d->options};
    if (d->abort_code != TF_EXIT_OK) {
        return false;
    }
    p.cli.connect_timeout = tf_time_add(p.cli.connect_timeout, DIAL_GRACE);
    d->abort_code = tf_cli_start(&p.cli, tf_target_format_secret(uri, text), NULL);
    if (d->abort_code == TF_EXIT_OK && !is_circuit(&p)) {
        tf_network_suggest_addresses(p.cli.peer, &d->host, &d->datagram_host);
    }
    bool answered = d->abort_code == TF_EXIT_OK && measure(&p);
    if (answered) {
        report_stream(&p);
        if (wants_datagrams(&p)) {
            report_datagrams(&p);
        }
        if (!d->clock_reported) {
            report_clock(&p);
        }
    }
    (void)tf_cli_end(&p.cli, TF_EXIT_OK);
    return answered;
}
