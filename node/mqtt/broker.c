#include "node/mqtt/broker.h"

#include "node/base/text_in.h"

tf_log_field tf_mqtt_log_text(const char *key, const char *text)
{
    return tf_log_bytes(key, tf_text_in(text, TF_LOG_VALUE_MAX));
}
