/* The findings of doctor, with their stable ids and their remedies, as text and JSON. */
#include <stdarg.h>

#include "node/base/wire_reasons.h"
#include "node/cli/doctor.h"
#include "node/cli/report.h"
#include "paths/egress.h"

typedef enum level { OK, WARNING, ERROR } level;

static const char *const level_names[] = {[OK] = "ok", [WARNING] = "warning", [ERROR] = "error"};

static const struct kind {
    level level;
    const char *check;
    const char *id;
    const char *remedy;
} kinds[] = {
    [TF_FINDING_DNS_OK] = {OK, "dns", "dns_ok", NULL},
    [TF_FINDING_DNS_FAILED] =
        {ERROR, "dns", "dns_failed",
         "Check the host name and the servers in /etc/resolv.conf, or put an IP address in the URI."},
    [TF_FINDING_UPLINK_UNAVAILABLE] =
        {ERROR, "uplink", "uplink_unavailable",
         "Compare the URI with `ip address` and `ip route`. An uplink must be up, with an address and a route."},
    [TF_FINDING_UPLINK_FALLBACK] =
        {ERROR, "uplink", "uplink_fallback",
         "Check this uplink's link and its route to the relay. Add bind=strict to the URI to see its error."},
    [TF_FINDING_UPLINK_FILTERED] = {ERROR, "uplink", "uplink_filtered",
                                    "Run `" TF_EGRESS_FILTER_REMEDY "` and keep the setting in /etc/sysctl.d, or give "
                                    "the uplink a routing table and a source rule."},
    [TF_FINDING_UPLINK_MISROUTED] = {ERROR, "uplink", "uplink_misrouted",
                                     "Before Linux 5.7, run twofold with CAP_NET_RAW, as root and twofold.service do. "
                                     "Or use source routing: give the uplink a routing table and a source rule."},
    [TF_FINDING_UPLINK_SLOW] = {WARNING, "uplink", "uplink_slow",
                                "A faster uplink will replace it, even a metered one. Raise max-delay= to avoid that."},
    [TF_FINDING_METERED_UNMATCHED] =
        {WARNING, "uplink", "metered_unmatched",
         "If the modem is connected, name the interface that has its address in `ip address`."},
    [TF_FINDING_SHARED_INTERFACE] =
        {WARNING, "uplink", "shared_interface",
         "If the relay is remote and you have two uplinks, name their interfaces in the URI: ?uplinks=wlan0,wwan0"},
    [TF_FINDING_STREAM_OK] = {OK, "stream", "stream_ok", NULL},
    [TF_FINDING_PORT_CLOSED] =
        {ERROR, "stream", "port_closed",
         "Start the relay, and check its port and [listen] address. By default it listens only on 127.0.0.1."},
    [TF_FINDING_TCP_UNREACHABLE] = {ERROR, "stream", "tcp_unreachable",
                                    "Check the link and `ip route`, and allow TCP to this port in every firewall. On a "
                                    "slow link, raise --connect-timeout."},
    [TF_FINDING_NOT_A_RELAY] = {ERROR, "stream", "not_a_relay",
                                "Use the relay's [listen] port, not its WebSocket or admin port. If the port is right, "
                                "look for a captive portal or a wrong port forward."},
    [TF_FINDING_HANDSHAKE_FAILED] = {ERROR, "stream", "handshake_failed",
                                     "Check that this is the relay's [listen] port, the relay's log, and any proxy or "
                                     "port forward on the way. A path that drops large packets looks the same."},
    [TF_FINDING_WRONG_KEY] = {ERROR, "key", "wrong_key",
                              "Compare the URI with `twofold pubkey DATA_DIR/key` on the relay. If they match, check "
                              "that this is its [listen] port, and look for a captive portal or TLS proxy."},
    [TF_FINDING_NOT_AUTHORIZED] = {ERROR, "key", "not_authorized",
                                   TF_CLI_HOW_TO_ADMIT " Or add this key to a [peer] section of the refusing node and "
                                                       "reload it, or select another key with -i."},
    [TF_FINDING_RELAY_BUSY] = {ERROR, "stream", "relay_busy",
                               "Try again later, or raise peers or instances in the relay's [limits]."},
    [TF_FINDING_NO_ANSWER] = {ERROR, "stream", "no_answer",
                              "Check the relay's log and load, and watch the link with `twofold ping -n 0`."},
    [TF_FINDING_PROXY_FAILED] = {ERROR, "stream", "proxy_failed",
                                 "Check the address and credentials in proxy=, that the proxy allows CONNECT to the "
                                 "relay's port, and that it can resolve and reach the relay."},
    [TF_FINDING_DATAGRAM_OK] = {OK, "datagram", "datagram_ok", NULL},
    [TF_FINDING_UDP_BLOCKED] = {ERROR, "datagram", "udp_blocked",
                                "Allow UDP to this port in every firewall and port forward. The path's MTU must also "
                                "fit 1200 bytes of payload."},
    [TF_FINDING_MTU_OK] = {OK, "mtu", "mtu_ok", NULL},
    [TF_FINDING_MTU_REDUCED] = {WARNING, "mtu", "mtu_reduced",
                                "This is normal for tunnels and mobile links, and twofold adapts. If TCP stalls, lower "
                                "the interface's MTU or clamp the MSS on the router."},
    [TF_FINDING_MTU_TOO_SMALL] = {ERROR, "mtu", "mtu_too_small",
                                  "Raise the MTU of the interface or tunnel to at least 1280, or use --routes stream."},
    [TF_FINDING_CIRCUIT_OK] = {OK, "circuit", "circuit_ok", NULL},
    [TF_FINDING_CIRCUIT_FAILED] =
        {ERROR, "circuit", "circuit_failed",
         "Check the member's node id, that it has joined this relay, and that [mesh] circuits is not 0 there."},
    [TF_FINDING_DIRECT_OK] = {OK, "direct", "direct_ok", NULL},
    [TF_FINDING_NO_DIRECT_ROUTE] =
        {WARNING, "direct", "no_direct_route",
         "Allow UDP at both ends and check [mesh] direct. If the NATs permit no direct route, use two relays."},
    [TF_FINDING_CLOCK_OK] = {OK, "clock", "clock_ok", NULL},
    [TF_FINDING_CLOCK_OFFSET] =
        {WARNING, "clock", "clock_offset",
         "Synchronize both clocks, for example with `timedatectl set-ntp true`. Timestamps and tokens depend on them."},
    [TF_FINDING_CLOCK_UNKNOWN] = {WARNING, "clock", "clock_unknown",
                                  "Upgrade the relay, or compare `date -u` on both machines."},
};

void tf_doctor_report(tf_doctor *d, tf_finding finding, const char *uplink, const char *format, ...)
{
    const struct kind *kind = &kinds[finding];
    char text[1024];
    va_list arguments;
    if (d->abort_code != TF_EXIT_OK) {
        return;
    }
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    d->errors += kind->level == ERROR;
    d->warnings += kind->level == WARNING;
    d->refused = d->refused || finding == TF_FINDING_WRONG_KEY || finding == TF_FINDING_NOT_AUTHORIZED;
    const char *remedy = strstr(text, TF_REASON_NO_OWNER) != NULL ? "Do what the relay's answer says." : kind->remedy;
    json_t *report = TF_REPORT(tf_field_str("type", "finding"), tf_field_str("level", level_names[kind->level]),
                               tf_field_str("check", kind->check), tf_field_str("id", kind->id),
                               tf_field_bytes("target", tf_slice_str(d->target)),
                               tf_field_if(uplink[0] != '\0', tf_field_bytes("uplink", tf_slice_str(uplink))),
                               tf_field_bytes("text", tf_slice_str(text)), tf_field_str("remedy", remedy));
    tf_report_print(stdout, report, d->options.json,
                    "{level:-8} {check:-9} [uplink?{uplink}: ]{text}\n[remedy?         remedy:   {remedy}\n]");
    d->abort_code = tf_out_finish("doctor", TF_EXIT_OK);
}

int tf_doctor_summarize(const tf_doctor *d, bool reached)
{
    static const char *const verdicts[] = {[TF_EXIT_OK] = "ok",
                                           [TF_EXIT_DEGRADED] = "degraded",
                                           [TF_EXIT_REFUSED] = "refused",
                                           [TF_EXIT_UNREACHABLE] = "unreachable"};
    int code = d->refused ? TF_EXIT_REFUSED : TF_EXIT_UNREACHABLE;
    if (reached) {
        code = d->errors > 0 ? TF_EXIT_DEGRADED : TF_EXIT_OK;
    }
    json_t *report = TF_REPORT(tf_field_str("type", "summary"), tf_field_str("verdict", verdicts[code]),
                               tf_field_uint("errors", d->errors), tf_field_uint("warnings", d->warnings),
                               tf_field_bool("_errors", d->errors != 1), tf_field_bool("_warnings", d->warnings != 1));
    tf_report_print(stdout, report, d->options.json,
                    "{verdict}: {errors} error[_errors?s], {warnings} warning[_warnings?s]\n");
    return tf_out_finish("doctor", code);
}
