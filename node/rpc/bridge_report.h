/* The root's method `bridges`, by which a node reports the state of its bridges to their peer. The peer's answer also
 * promises that a final refusal of a bridge's send raises the order guard. Pure. */
#ifndef TF_NODE_RPC_BRIDGE_REPORT_H
#define TF_NODE_RPC_BRIDGE_REPORT_H

#include "node/router/router.h"
#include "node/rpc/conn.h"
#include "proto/wire.h"

#define TF_BRIDGE_REASON_MAX 255u
#define TF_EXPLANATION_MAX 144u /* of a warning, with its NUL */

/* The state of the reporting node's own store. The values are sent and stored. */
typedef enum tf_reported_store {
    TF_REPORTED_NOTHING,
    TF_REPORTED_OK,
    TF_REPORTED_FULL,
    TF_REPORTED_DAMAGED /* or it cannot be written for another reason */
} tf_reported_store;

#define TF_REPORTED_STORES (TF_REPORTED_DAMAGED + 1)

/* Faults of the reporting node that need its operator. An explanation goes into the report's reason. It is never
 * an error message, which can quote a secret. The values are bit numbers, which are sent and stored. */
typedef enum tf_warning {
    TF_WARNING_RELOAD_FAILED,
    TF_WARNING_FALLBACK,
    TF_WARNING_RENAMED,
    TF_WARNING_DURABLE_KEY_CHANGED,
    TF_WARNING_METERED_HIGH,
    TF_WARNING_METERED_LIMIT, /* the peer then holds its channels too: see node/hub/metered_limit.h */
    TF_WARNING_MQTT_DROPPED,
    TF_WARNING_MQTT_STRANDED,
    TF_WARNING_ADDRESS_MISSING,
    TF_WARNING_CHANNEL_STRANDED,
    TF_WARNINGS
} tf_warning;

#define TF_WARNINGS_KNOWN ((1u << TF_WARNINGS) - 1)

static inline bool tf_warnings_have(unsigned warnings, tf_warning warning)
{
    return (warnings & 1u << warning) != 0;
}

const char *tf_warning_name(tf_warning warning);

typedef struct tf_bridge_report {
    uint64_t backlog;                      /* messages that it has yet to push */
    uint64_t stalled;                      /* channels */
    uint64_t time_s;                       /* its clock, since 1970; 0: not stated */
    char reason[TF_BRIDGE_REASON_MAX + 1]; /* of warnings, a stall or wait, and a shortage of room; printable ASCII */
    tf_reported_store store;               /* on the wire, NOTHING means unchanged */
    bool is_doubted;                       /* its clock is; only with time_s */
    unsigned warnings;                     /* a bit for each tf_warning */
} tf_bridge_report;

void tf_bridge_report_write(tf_writer *w, const tf_bridge_report *report);
/* TF_ERR_PEER_SYNTAX. */
TF_MUST_CHECK tf_err tf_bridge_report_read(tf_slice in, tf_bridge_report *out);
/* Copies as much as fits, with "?" for each byte that is not printable ASCII. */
void tf_bridge_reason_set(char out[TF_BRIDGE_REASON_MAX + 1], tf_slice text);

TF_MUST_CHECK tf_err tf_bridge_report_serve(tf_conn *conn, const tf_router_event *event);
/* The peer's latest report in this session. NULL: it has sent none. */
const tf_bridge_report *tf_conn_bridge_report(const tf_conn *conn);
/* True once after each report. */
bool tf_conn_take_new_report(tf_conn *conn);

#endif
