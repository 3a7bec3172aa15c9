/* Why a part of a bridge is stalled, as status shows it. A value to embed; it starts zeroed. */
#ifndef TF_NODE_MQTT_BRIDGE_PROBLEM_H
#define TF_NODE_MQTT_BRIDGE_PROBLEM_H

#include "node/mqtt/bridge/context.h"

/* In printable ASCII. */
typedef struct tf_mqtt_problem {
    char code[TF_REFUSAL_CODE_MAX + 1]; /* empty: there is none */
    char reason[TF_WHY_MAX];
} tf_mqtt_problem;

static inline bool tf_mqtt_problem_is_set(const tf_mqtt_problem *problem)
{
    return problem->code[0] != '\0';
}

/* These two log a change. `source` is the channel or the broker. */
void tf_mqtt_problem_set(tf_mqtt_problem *problem, const tf_mqtt_bridge_context *context, const char *source,
                         tf_slice code, const char *reason);
void tf_mqtt_problem_clear(tf_mqtt_problem *problem, const tf_mqtt_bridge_context *context, const char *source);
/* Counts it, if it is set. The first one gives the status its reason. */
void tf_mqtt_problem_report(const tf_mqtt_problem *problem, const char *source, tf_bridge_status *status);

/* How status and the log name a kind of refusal. */
tf_slice tf_mqtt_stall_code(tf_mqtt_stall_kind kind);
const char *tf_mqtt_stall_text(tf_mqtt_stall_kind kind);
/* Names the message and the cause, in printable ASCII. */
void tf_mqtt_refusal_describe(const tf_mqtt_outgoing *message, tf_mqtt_stall_kind kind, const tf_mqtt_cause *cause,
                              char out[TF_WHY_MAX]);
/* Appends the broker's explanation, if it gave one, to a text. */
void tf_mqtt_cause_append(const tf_mqtt_cause *cause, char text[TF_WHY_MAX]);

#endif
