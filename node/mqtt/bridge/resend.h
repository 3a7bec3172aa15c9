/* Reads the channel of refused messages, and queues those whose topics are being retried (waiting.h). Its cursor stays at
 * the oldest message that still waits, and the messages before that are deleted. */
#ifndef TF_NODE_MQTT_BRIDGE_RESEND_H
#define TF_NODE_MQTT_BRIDGE_RESEND_H

#include "node/mqtt/bridge/context.h"

typedef struct tf_mqtt_resend tf_mqtt_resend;

/* NULL: out of memory. */
tf_mqtt_resend *tf_mqtt_resend_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow);
/* Its cursor remains. NULL is fine. */
void tf_mqtt_resend_free(tf_mqtt_resend *resend);

/* The broker has accepted a retry, or it has expired. */
void tf_mqtt_resend_settle(tf_mqtt_resend *resend, const tf_mqtt_outgoing *message);
/* Lowers *deadline to its next one. True: it has used the hub. */
bool tf_mqtt_resend_run(tf_mqtt_resend *resend, tf_time now, bool is_online, tf_time *deadline);
/* From now on it saves its progress without delay. */
void tf_mqtt_resend_drain(tf_mqtt_resend *resend);
/* The cursor or a receipt waits for its commit. */
bool tf_mqtt_resend_is_busy(const tf_mqtt_resend *resend);
/* The messages that it has sent, and that a restart may repeat. */
uint64_t tf_mqtt_resend_unsaved(const tf_mqtt_resend *resend);

/* The messages that wait. */
uint64_t tf_mqtt_resend_backlog(const tf_mqtt_resend *resend);
/* Adds to the status. */
void tf_mqtt_resend_report(const tf_mqtt_resend *resend, tf_bridge_status *status);

#endif
