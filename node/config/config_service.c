/* Services, from [service] sections and from --service. */
#include <stdlib.h>
#include <strings.h>

#include "node/base/name.h"
#include "node/config/config_internal.h"

tf_config_service *tf_config_find_service(const tf_config *config, tf_slice name)
{
    for (size_t i = 0; i < config->service_count; i++) {
        if (tf_slice_eq(name, tf_slice_str(config->services[i].name))) {
            return &config->services[i];
        }
    }
    return NULL;
}

tf_err tf_config_add_service(tf_config *config, tf_slice name, char why[TF_WHY_MAX])
{
    if (!tf_channel_name_is_valid(name)) {
        return tf_why(why, "invalid service name %s: expected 1 to %u characters from A-Z a-z 0-9 . _ : ~ - /",
                      tf_quote(name).text, TF_CHANNEL_NAME_MAX);
    }
    if (tf_config_find_service(config, name) != NULL) {
        return tf_why(why, "service %s is already defined", tf_quote(name).text);
    }
    if (config->service_count == TF_CONFIG_SERVICES_MAX) {
        return tf_why(why, "there are more than %u services", TF_CONFIG_SERVICES_MAX);
    }
    tf_config_service *services = realloc(config->services, (config->service_count + 1) * sizeof(*services));
    if (services == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "service", why);
    }
    config->services = services;
    services[config->service_count] = (tf_config_service){0};
    memcpy(services[config->service_count++].name, name.data, name.len);
    return TF_OK;
}

tf_err tf_config_service_address(tf_config_service *out, tf_slice text, char why[TF_WHY_MAX])
{
    size_t prefix = strlen("tcp:");
    out->udp = text.len >= prefix && strncasecmp((const char *)text.data, "udp:", prefix) == 0;
    if (!out->udp && (text.len < prefix || strncasecmp((const char *)text.data, "tcp:", prefix) != 0)) {
        return tf_why(why, "%s: expected tcp:HOST:PORT or udp:HOST:PORT", tf_quote(text).text);
    }
    return tf_endpoint_parse(&out->address, tf_slice_of(text.data + prefix, text.len - prefix), false, why);
}

tf_err tf_config_service_flag(tf_config *config, const char *value, char why[TF_WHY_MAX])
{
    tf_slice name = tf_slice_of(value, strcspn(value, "="));
    if (value[name.len] != '=') {
        return tf_why(why, "%s: expected NAME=tcp:HOST:PORT or NAME=udp:HOST:PORT", tf_quote(name).text);
    }
    tf_config_service *service = tf_config_find_service(config, name);
    if (service == NULL || service->from_flag) {
        tf_err err = tf_config_add_service(config, name, why);
        if (err != TF_OK) {
            return err;
        }
        service = &config->services[config->service_count - 1];
    }
    service->from_flag = true;
    return tf_config_service_address(service, tf_slice_str(value + name.len + 1), why);
}

tf_err tf_config_allow_group(tf_config *config, tf_slice group, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    bool any = false;
    for (size_t i = 0; err == TF_OK && i < config->service_count; i++) {
        if (config->services[i].from_flag) {
            err = tf_config_list_add(&config->services[i].allow.groups, TF_LIST_GROUP_ENTRIES, group, why);
            any = true;
        }
    }
    return any ? err : tf_why(why, "a group may use the services of --service, but there is none");
}
