#include "node/mqtt/bridge/problem.h"

#include <inttypes.h>

#include "node/rpc/bridge_report.h"

static_assert(TF_WHY_MAX == TF_BRIDGE_REASON_MAX + 1, "a reason has the size of a why");

void tf_mqtt_problem_set(tf_mqtt_problem *problem, const tf_mqtt_bridge_context *context, const char *source,
                         tf_slice code, const char *reason)
{
    tf_mqtt_problem fresh = {0};
    (void)snprintf(fresh.code, sizeof(fresh.code), "%.*s", (int)code.len, (const char *)code.data);
    tf_bridge_reason_set(fresh.reason, tf_slice_str(reason));
    if (memcmp(&fresh, problem, sizeof(fresh)) == 0) {
        return;
    }
    *problem = fresh;
    TF_MQTT_BRIDGE_LOG(context, TF_LOG_WARN, "bridge_stalled", tf_log_str("source", source),
                       tf_log_str("code", problem->code), tf_log_str("reason", problem->reason));
}

void tf_mqtt_problem_clear(tf_mqtt_problem *problem, const tf_mqtt_bridge_context *context, const char *source)
{
    if (tf_mqtt_problem_is_set(problem)) {
        TF_MQTT_BRIDGE_LOG(context, TF_LOG_INFO, "bridge_resumed", tf_log_str("source", source));
        *problem = (tf_mqtt_problem){0};
    }
}

void tf_mqtt_problem_report(const tf_mqtt_problem *problem, const char *source, tf_bridge_status *status)
{
    if (tf_mqtt_problem_is_set(problem) && status->stalled++ == 0) {
        status->state = TF_BRIDGE_STALLED;
        (void)snprintf(status->subject, sizeof(status->subject), "%.*s", (int)TF_CHANNEL_NAME_MAX, source);
        (void)tf_why(status->reason, "%s: %s: %s", source, problem->code, problem->reason);
    }
}

static const char *const stalls[][2] = {
    [TF_MQTT_STALL_REFUSED] = {"refused", "the broker refuses it"},
    [TF_MQTT_STALL_TOO_LARGE] = {"message_too_large", "it exceeds the broker's Maximum Packet Size"},
    [TF_MQTT_STALL_CLOSES] = {"disconnects", "the connection ends each time it is sent"},
    [TF_MQTT_STALL_THROTTLED] = {"refused", "the broker refuses it"}};

void tf_mqtt_refusal_describe(const tf_mqtt_outgoing *message, tf_mqtt_stall_kind kind, const tf_mqtt_cause *cause,
                              char out[TF_WHY_MAX])
{
    char text[TF_WHY_MAX];
    (void)tf_why(text, "seq %" PRIu64 ", topic %s: %s", message->seq, tf_quote(message->topic).text, stalls[kind][1]);
    tf_mqtt_cause_append(cause, text);
    tf_bridge_reason_set(out, tf_slice_str(text));
}

tf_slice tf_mqtt_stall_code(tf_mqtt_stall_kind kind)
{
    return tf_slice_str(stalls[kind][0]);
}

const char *tf_mqtt_stall_text(tf_mqtt_stall_kind kind)
{
    return stalls[kind][1];
}

void tf_mqtt_cause_append(const tf_mqtt_cause *cause, char text[TF_WHY_MAX])
{
    char start[TF_WHY_MAX];
    if (cause->reason != TF_MQTT_SUCCESS) {
        (void)tf_why(start, "%s", text);
        (void)tf_why(text, "%s: %s%s%.*s", start, tf_mqtt_reason_text(cause->reason), cause->detail_len > 0 ? ": " : "",
                     (int)cause->detail_len, (const char *)cause->detail);
    }
}
