#include "node/mqtt/common/broker.h"

#include "node/base/text_in.h"

#define TEXT_MAX 512u

tf_mqtt_log_field tf_mqtt_log_text(const char *key, const char *text)
{
    return tf_mqtt_log_bytes(key, tf_text_in(text, TEXT_MAX));
}
