#include "node/config/config_bridge.h"

#include <stdlib.h>

#include "node/config/config_internal.h"

tf_err tf_config_add_bridge(tf_config *config, tf_slice name, char why[TF_WHY_MAX])
{
    if (!tf_peer_name_is_valid(name)) {
        return tf_why(why, "invalid bridge name %s: expected " TF_PEER_NAME_RULE, tf_quote(name).text);
    }
    for (size_t i = 0; i < config->bridge_count; i++) {
        if (tf_slice_eq(name, tf_slice_str(config->bridges[i].name))) {
            return tf_why(why, "bridge %s is already defined", tf_quote(name).text);
        }
    }
    if (config->bridge_count == TF_CONFIG_BRIDGES_MAX) {
        return tf_why(why, "there are more than %u bridges", TF_CONFIG_BRIDGES_MAX);
    }
    tf_config_bridge *bridges = realloc(config->bridges, (config->bridge_count + 1) * sizeof(*bridges));
    if (bridges == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "bridge", why);
    }
    config->bridges = bridges;
    bridges[config->bridge_count] = (tf_config_bridge){0};
    memcpy(bridges[config->bridge_count++].name, name.data, name.len);
    return TF_OK;
}

tf_err tf_config_add_bridge_rule(tf_config_bridge_rules *rules, tf_slice value, unsigned line, char why[TF_WHY_MAX])
{
    size_t len = 0;
    while (len < value.len && value.data[len] > ' ') {
        len++;
    }
    tf_slice source = tf_slice_of(value.data, len);
    tf_slice target = len == value.len ? source : tf_config_trim(tf_slice_of(value.data + len, value.len - len));
    if (source.len == 0 || source.len > TF_CHANNEL_NAME_MAX || target.len > TF_CHANNEL_NAME_MAX) {
        return tf_why(why, "expected SOURCE or SOURCE TARGET, each of 1 to %u characters", TF_CHANNEL_NAME_MAX);
    }
    if (rules->count == TF_CONFIG_BRIDGE_RULES_MAX) {
        return tf_why(why, "given more than %u times", TF_CONFIG_BRIDGE_RULES_MAX);
    }
    tf_config_bridge_rule *list = realloc(rules->list, (rules->count + 1) * sizeof(*list));
    if (list == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "cannot store the value", why);
    }
    rules->list = list;
    tf_config_bridge_rule *rule = &list[rules->count++];
    *rule = (tf_config_bridge_rule){.line = line};
    memcpy(rule->source, source.data, source.len);
    memcpy(rule->target, target.data, target.len);
    return TF_OK;
}

void tf_config_check_bridge(config_parser *p, size_t at)
{
    const tf_config_bridge *bridge = &p->config->bridges[at];
    unsigned line = p->bridge_lines[at].head;
    if (bridge->peer[0] == '\0') {
        tf_config_complain(p, line, "bridge \"%s\" has no peer: expected peer = NAME", bridge->name);
    }
    if (bridge->push.count + bridge->pull.count == 0) {
        tf_config_complain(p, line, "bridge \"%s\" has neither push nor pull", bridge->name);
    }
}
