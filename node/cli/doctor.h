/* The parts of `twofold doctor`: doctor.c chooses the connections to try, doctor_probe.c tries one, and
 * doctor_report.c prints the findings. */
#ifndef TF_NODE_CLI_DOCTOR_H
#define TF_NODE_CLI_DOCTOR_H

#include <net/if.h>

#include "node/cli/cli.h"
#include "node/sys/resolve.h"

typedef enum tf_finding {
    TF_FINDING_DNS_OK,
    TF_FINDING_DNS_FAILED,
    TF_FINDING_UPLINK_UNAVAILABLE,
    TF_FINDING_UPLINK_FALLBACK,
    TF_FINDING_UPLINK_FILTERED,
    TF_FINDING_UPLINK_MISROUTED,
    TF_FINDING_UPLINK_SLOW,
    TF_FINDING_METERED_UNMATCHED,
    TF_FINDING_SHARED_INTERFACE,
    TF_FINDING_STREAM_OK,
    TF_FINDING_PORT_CLOSED,
    TF_FINDING_TCP_UNREACHABLE,
    TF_FINDING_NOT_A_RELAY,
    TF_FINDING_HANDSHAKE_FAILED,
    TF_FINDING_WRONG_KEY,
    TF_FINDING_NOT_AUTHORIZED,
    TF_FINDING_RELAY_BUSY,
    TF_FINDING_NO_ANSWER,
    TF_FINDING_PROXY_FAILED,
    TF_FINDING_DATAGRAM_OK,
    TF_FINDING_UDP_BLOCKED,
    TF_FINDING_MTU_OK,
    TF_FINDING_MTU_REDUCED,
    TF_FINDING_MTU_TOO_SMALL,
    TF_FINDING_CIRCUIT_OK,
    TF_FINDING_CIRCUIT_FAILED,
    TF_FINDING_DIRECT_OK,
    TF_FINDING_NO_DIRECT_ROUTE,
    TF_FINDING_CLOCK_OK,
    TF_FINDING_CLOCK_OFFSET,
    TF_FINDING_CLOCK_UNKNOWN
} tf_finding;

typedef struct tf_doctor {
    tf_cli options;                    /* never started; each probe works on a copy */
    char target[TF_ENDPOINT_TEXT_MAX]; /* the host under test */
    tf_resolved host;                  /* its addresses, by whichever uplink answered first */
    tf_resolved datagram_host;         /* likewise, for datagram= */
    char interface[IFNAMSIZ];          /* of the last working route */
    tf_time max_delay;                 /* of the URI; 0: none */
    unsigned errors;
    unsigned warnings;
    int abort_code; /* other than TF_EXIT_OK: try nothing more */
    bool several_interfaces;
    bool refused;
    bool clock_reported;
} tf_doctor;

/* Connects to the URI and reports each route. A URI with via= must have one relay and no address of its own.
 * True: the node answered. */
bool tf_doctor_probe(tf_doctor *d, const tf_target *uri);

/* Prints a finding with its remedy. `uplink` may be empty. */
void tf_doctor_report(tf_doctor *d, tf_finding finding, const char *uplink, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
/* Prints the verdict and returns the exit code. */
int tf_doctor_summarize(const tf_doctor *d, bool reached);

#endif
