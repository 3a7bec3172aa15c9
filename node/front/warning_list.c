#include "node/front/warning_list.h"

bool tf_warning_list_has(const json_t *warnings, const json_t *warning)
{
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        if (json_equal(json_array_get(warnings, i), warning)) {
            return true;
        }
    }
    return false;
}

void tf_warning_list_log_new(tf_log *log, const char *event, const json_t *warnings, const json_t *earlier)
{
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        const json_t *warning = json_array_get(warnings, i);
        if (!tf_warning_list_has(earlier, warning)) {
            TF_LOG(log, TF_LOG_WARN, event, NULL, tf_log_str("reason", json_string_value(warning)));
        }
    }
}
