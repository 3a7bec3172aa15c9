/* Earlier names that publish_queue.c still uses. */
#ifndef TF_NODE_MQTT_OLD_NAMES_H
#define TF_NODE_MQTT_OLD_NAMES_H

#define tf_log_bytes tf_mqtt_log_bytes
#define TF_LOG_WARN TF_MQTT_LOG_WARN

#endif
