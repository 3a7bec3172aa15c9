/* doctor: tries every host of a URI on every uplink, one at a time, so that a working route cannot hide a failed one. */
#include "node/cli/doctor.h"

#include <event2/event.h>

#include "node/sys/uri_remotes.h"
#include "paths/egress.h"

typedef struct lookup {
    struct event_base *base;
    tf_resolved result;
    size_t uplinks; /* with uplinks=auto: the number that have a default route */
} lookup;

const tf_option tf_doctor_flags[] = {TF_CLI_COMMON_OPTIONS, {0}};

/* -- names --------------------------------------------------------------------------------------------------------- */

/* uplinks=auto omits an interface that reaches only an address of a later answer, such as IPv6-only LTE with DNS64. */
static void on_resolved(void *ctx, const tf_resolved *result)
{
    lookup *l = ctx;
    tf_egress_set found = {.count = 0};
    l->result = *result;
    (void)tf_egress_scan(&found, "auto", result->addresses, result->count);
    if (result->complete || found.count >= l->uplinks) {
        (void)event_base_loopbreak(l->base);
    }
}

static bool parse_binds(const tf_target *uri, tf_bind out[TF_ROUTE_COUNT])
{
    return tf_bind_parse(&out[TF_ROUTE_STREAM], tf_slice_str(uri->stream_bind)) == TF_OK &&
           tf_bind_parse(&out[TF_ROUTE_DATAGRAM], tf_slice_str(uri->datagram_bind)) == TF_OK;
}

/* Like a client, it asks by all uplinks and takes the first answer. */
static tf_resolved look_up(const tf_target *uri, const tf_endpoint *endpoint)
{
    lookup l = {.base = event_base_new(), .result = {.error = "out of memory"}};
    tf_resolve_config config = {.base = l.base, .mem = tf_edge_mem()};
    tf_resolve *resolve = NULL;
    tf_egress_set found;
    if (l.base == NULL) {
        return l.result;
    }
    (void)parse_binds(uri, config.uplinks);
    if (uri->uplinks[0] != '\0' && tf_egress_scan(&found, uri->uplinks, NULL, 0)) {
        for (size_t i = 0; i < found.count; i++) {
            memcpy(config.uplinks[i].interface, found.items[i].name, IFNAMSIZ);
        }
        l.uplinks = strcmp(uri->uplinks, "auto") == 0 ? found.count : 0;
    }
    if (tf_resolve_start(&resolve, &config, endpoint, on_resolved, &l) == TF_OK) {
        (void)event_base_dispatch(l.base);
    }
    tf_resolve_free(resolve);
    event_base_free(l.base);
    return l.result;
}

/* Each connection starts with these addresses, and adds those that its own uplink's name server gives. */
static tf_resolved check_name(tf_doctor *d, const tf_target *uri, const tf_endpoint *endpoint)
{
    tf_resolved result = {.count = 1};
    tf_endpoint first;
    if (tf_endpoint_literal(endpoint, &result.addresses[0]) == TF_OK) {
        return result;
    }
    result = look_up(uri, endpoint);
    if (result.count == 0) {
        tf_doctor_report(d, TF_FINDING_DNS_FAILED, "", "%s: %s", endpoint->host, result.error);
        return result;
    }
    tf_endpoint_from_address(&first, &result.addresses[0]);
    tf_doctor_report(d, TF_FINDING_DNS_OK, "", "%s resolves to %s%s", endpoint->host, first.host,
                     result.count > 1 ? ", among others" : "");
    return result;
}

/* The addresses that a client would dial: the proxy's, or those of every entry. */
static tf_resolved check_names(tf_doctor *d, const tf_target *uri)
{
    tf_target_proxy proxy;
    if (tf_target_get_proxy(uri, &proxy)) {
        return check_name(d, uri, &proxy.address);
    }
    tf_resolved all = check_name(d, uri, &uri->stream);
    for (size_t i = 0; i < uri->alternative_count; i++) {
        const tf_resolved more = check_name(d, uri, &uri->alternatives[i].address);
        for (size_t k = 0; k < more.count && all.count < TF_RESOLVE_ADDRESSES_MAX; k++) {
            all.addresses[all.count++] = more.addresses[k];
        }
    }
    return all;
}

/* -- uplinks ------------------------------------------------------------------------------------------------------- */

/* An uplink is an interface, a glob, a local address, or empty for the system's choice. */
static bool check_available(tf_doctor *d, const char *uplink)
{
    tf_address address;
    tf_egress_set found;
    const char *problem = NULL;
    if (tf_address_parse(&address, tf_slice_str(uplink), 0) == TF_OK) {
        problem = tf_address_is_here(&address) ? NULL : "no interface has this address";
    } else if (uplink[0] != '\0' && tf_egress_scan(&found, uplink, NULL, 0) && found.count == 0) {
        problem = if_nametoindex(uplink) != 0 ? "the interface is down or has no address" : "no such interface is up";
    }
    if (problem != NULL) {
        tf_doctor_report(d, TF_FINDING_UPLINK_UNAVAILABLE, uplink, "%s", problem);
    }
    return problem == NULL;
}

static bool probe_uplink(tf_doctor *d, const tf_target *uri, const char *uplink)
{
    tf_target bound = *uri;
    bound.uplinks[0] = bound.metered[0] = '\0';
    bound.link = (tf_target_link_options){0};
    bound.keepalive = bound.redial_max = 0;
    (void)snprintf(bound.stream_bind, sizeof(bound.stream_bind), "%s", uplink);
    memcpy(bound.datagram_bind, bound.stream_bind, sizeof(bound.datagram_bind));
    return tf_doctor_probe(d, &bound);
}

static bool check_uplink_list(tf_doctor *d, const tf_target *uri)
{
    char list[TF_URI_UPLINKS_MAX];
    tf_egress_set found = {.count = 0};
    bool reached = false;
    (void)tf_egress_scan(&found, uri->uplinks, d->host.addresses, d->host.count);
    memcpy(list, uri->uplinks, sizeof(list));
    if (strcmp(list, "auto") != 0) {
        for (char *rest = list; rest != NULL;) {
            (void)check_available(d, strsep(&rest, ","));
        }
    } else if (found.count == 0) {
        tf_doctor_report(d, TF_FINDING_UPLINK_UNAVAILABLE, "", "no interface has a route to %s", d->target);
    }
    char names[TF_EGRESS_NAMES_MAX];
    if (tf_egress_is_unmatched(&found, uri->metered, names)) {
        tf_doctor_report(d, TF_FINDING_METERED_UNMATCHED, "", TF_EGRESS_UNMATCHED, uri->metered, names);
    }
    for (size_t i = 0; i < found.count; i++) {
        reached |= probe_uplink(d, uri, found.items[i].name);
    }
    return reached;
}

/* Two binds are each other's fallback, so both routes are tried on both. With datagram=, an uplink need not reach the
 * other route's address. */
static bool check_binds(tf_doctor *d, const tf_target *uri)
{
    bool differ = strcmp(uri->stream_bind, uri->datagram_bind) != 0;
    bool has_stream = check_available(d, uri->stream_bind);
    bool has_datagram = differ ? check_available(d, uri->datagram_bind) : has_stream;
    bool falls_back = differ && uri->stream_bind[0] != '\0' && uri->datagram_bind[0] != '\0' && !uri->strict_bind;
    if (falls_back && !uri->has_datagram) {
        bool reached = has_stream && probe_uplink(d, uri, uri->stream_bind);
        return (has_datagram && probe_uplink(d, uri, uri->datagram_bind)) || reached;
    }
    if (!has_datagram) {
        d->options.routes = TF_ROUTES_STREAM;
    }
    return (has_stream || falls_back) && tf_doctor_probe(d, uri);
}

/* -- hosts --------------------------------------------------------------------------------------------------------- */

static bool check_host(tf_doctor *d, tf_target uri)
{
    const tf_routes routes = d->options.routes;
    if (d->abort_code != TF_EXIT_OK) {
        return false;
    }
    (void)tf_endpoint_format(&uri.stream, d->target);
    d->clock_reported = false;
    uri.via_count = 0;
    uri.no_direct = false;
    uri.standby = 0; /* a route discovers its MTU only if it carries messages */
    uri.copies = 0;
    d->host = check_names(d, &uri);
    d->datagram_host.count = 0;
    if (d->host.count == 0) {
        return false;
    }
    if (!uri.has_datagram) {
        uri.datagram = uri.stream;
    } else if (routes != TF_ROUTES_STREAM) {
        d->datagram_host = check_name(d, &uri, &uri.datagram);
        d->options.routes = d->datagram_host.count > 0 ? routes : TF_ROUTES_STREAM;
    }
    bool reached = uri.uplinks[0] != '\0' ? check_uplink_list(d, &uri) : check_binds(d, &uri);
    d->options.routes = routes;
    return reached;
}

/* Checks a relay with the options of the URI. Later entries of or= with its node id are further addresses of it, and an
 * uplink needs to reach only one of them. */
static bool check_relay(tf_doctor *d, const tf_target *whole, const tf_uri_via *relay, size_t later)
{
    tf_target uri = *whole;
    uri.node = relay->node;
    uri.stream = relay->address;
    uri.has_datagram = whole->has_datagram && tf_node_id_eq(&relay->node, &whole->node);
    uri.alternative_count = 0;
    for (size_t i = later; i < whole->alternative_count; i++) {
        if (tf_node_id_eq(&whole->alternatives[i].node, &relay->node)) {
            uri.alternatives[uri.alternative_count++] = whole->alternatives[i];
        }
    }
    return check_host(d, uri);
}

static bool is_first_entry(const tf_target *uri, size_t at)
{
    bool first = !tf_node_id_eq(&uri->alternatives[at].node, &uri->node);
    for (size_t i = 0; i < at; i++) {
        first = first && !tf_node_id_eq(&uri->alternatives[i].node, &uri->alternatives[at].node);
    }
    return first;
}

/* Checks one relay of a member, and then the circuit through it. */
static bool check_via(tf_doctor *d, const tf_target *member, const tf_uri_via *via)
{
    tf_target uri = *member;
    if (!check_relay(d, member, via, 0)) {
        return false;
    }
    uri.has_datagram = false;
    uri.stream = uri.datagram = (tf_endpoint){.port = 0};
    uri.via[0] = *via;
    uri.via_count = 1;
    d->clock_reported = false;
    return tf_doctor_probe(d, &uri);
}

static int diagnose(tf_doctor *d, const tf_target *uri)
{
    bool reached = uri->stream.host[0] != '\0' && check_relay(d, uri, &(tf_uri_via){uri->node, uri->stream}, 0);
    for (size_t i = 0; i < uri->via_count; i++) {
        reached |= check_via(d, uri, &uri->via[i]);
    }
    for (size_t i = 0; i < uri->alternative_count; i++) {
        reached |= is_first_entry(uri, i) && check_relay(d, uri, &uri->alternatives[i], i + 1);
    }
    if (d->errors == 0 && d->interface[0] != '\0' && !d->several_interfaces) {
        tf_doctor_report(d, TF_FINDING_SHARED_INTERFACE, d->interface,
                         "all routes leave by the same interface, so its failure cuts them all");
    }
    return d->abort_code != TF_EXIT_OK ? d->abort_code : tf_doctor_summarize(d, reached);
}

int tf_cmd_doctor(int argc, char **argv)
{
    tf_doctor d = {.options = {.command = "doctor", .connect_timeout = TF_CONNECT_TIMEOUT}};
    tf_options o;
    tf_target uri;
    tf_bind binds[TF_ROUTE_COUNT];
    char why[TF_WHY_MAX];
    if (!tf_options_parse(&o, tf_doctor_flags, argc, argv, &d) ||
        !tf_cli_operands(&o, 0, 0, 0, "needs a URI: twofold doctor URI")) {
        return TF_EXIT_USAGE;
    }
    if (tf_target_resolve(&uri, o.operands[0], d.options.remote_key, why) != TF_OK) {
        return tf_usage("doctor", "%s", why);
    }
    if (!parse_binds(&uri, binds)) {
        return tf_usage("doctor", "stream-bind and datagram-bind take an address or an interface name");
    }
    if (d.options.routes == TF_ROUTES_DATAGRAM) { /* it depends on the stream for its handshake */
        d.options.routes = TF_ROUTES_BOTH;
    }
    d.max_delay = uri.link.max_delay_ms * TF_MS;
    return diagnose(&d, &uri);
}
