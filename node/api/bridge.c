/* Bridges that a program adds to a peer. */
#include "node/bridge/bridge.h"

#include <stdlib.h>

#include "node/api/error.h"
#include "node/api/named.h"
#include "node/base/name.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/peer.h"

enum { OPTION_PUSH, OPTION_PULL, OPTION_SELF, OPTION_START, OPTIONS };

static const tf_named option_table[OPTIONS + 1] = {[OPTION_PUSH] = {.name = "push"},
                                                   [OPTION_PULL] = {.name = "pull"},
                                                   [OPTION_SELF] = {.name = "self"},
                                                   [OPTION_START] = {.name = "start"}};

static tf_bridge *find(const tf_peer *peer, const char *name)
{
    tf_bridge *bridge = peer != NULL && name != NULL ? tf_bridge_next(peer, NULL) : NULL;
    while (bridge != NULL && strcmp(tf_bridge_get_config(bridge)->name, name) != 0) {
        bridge = tf_bridge_next(peer, bridge);
    }
    return bridge;
}

static tf_err check_cycles(const tf_bridge_rule *rule, const tf_bridge_config *other, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (size_t i = 0; err == TF_OK && i < other->rule_count; i++) {
        err = tf_bridge_rules_check(rule, &other->rules[i], why);
    }
    return err;
}

/* Appends the rules of the checked options to config->rules, which is `rules`. */
static tf_err read_rules(const tf_peer *peer, tf_options_list options, const char *self, tf_bridge_config *config,
                         tf_bridge_rule *rules)
{
    char why[TF_WHY_MAX];
    size_t counts[TF_BRIDGE_DIRECTIONS] = {0};
    for (; options != NULL && options[0] != NULL; options += 2) {
        const tf_named *option = tf_named_find(option_table, options[0]);
        if (option == &option_table[OPTION_SELF] || option == &option_table[OPTION_START]) {
            continue;
        }
        tf_bridge_rule rule = {.direction = option == &option_table[OPTION_PUSH] ? TF_BRIDGE_PUSH : TF_BRIDGE_PULL};
        tf_err err = counts[rule.direction]++ < TF_BRIDGE_RULES_MAX
                         ? tf_bridge_rule_parse(&rule, tf_slice_str(options[1]), why)
                         : tf_why(why, "given more than %u times", TF_BRIDGE_RULES_MAX);
        err = err != TF_OK ? err : tf_bridge_rule_expand(&rule, self, why);
        err = err != TF_OK ? err : check_cycles(&rule, config, why);
        for (const tf_bridge *other = NULL; err == TF_OK && (other = tf_bridge_next(peer, other)) != NULL;) {
            err = check_cycles(&rule, tf_bridge_get_config(other), why);
        }
        if (err != TF_OK) {
            return tf_fail(err, "%s: %s", option->name, why);
        }
        rules[config->rule_count++] = rule;
    }
    return config->rule_count > 0 ? TF_OK : tf_fail(TF_ERR_USAGE, "a bridge needs push or pull");
}

static tf_err read_start(const char *text, tf_start_mode *out)
{
    if (strcmp(text, "first") == 0) {
        *out = TF_BRIDGE_START_FIRST;
    } else if (strcmp(text, "new") == 0) {
        *out = TF_BRIDGE_START_NEW;
    } else if (strcmp(text, "all") == 0) {
        *out = TF_BRIDGE_START_ALL;
    } else {
        return tf_fail(TF_ERR_USAGE, "start: expected first, new or all");
    }
    return TF_OK;
}

tf_err tf_peer_add_bridge(tf_peer *peer, const char *name, tf_options_list options)
{
    tf_named_value values[OPTIONS];
    char self[TF_PEER_NAME_MAX + 1] = "";
    if (peer == NULL || name == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    if (!tf_peer_name_is_valid(tf_slice_str(name))) {
        return tf_fail(TF_ERR_USAGE, "invalid bridge name %s: expected " TF_PEER_NAME_RULE,
                       tf_quote(tf_slice_str(name)).text);
    }
    if (find(peer, name) != NULL) {
        return tf_fail(TF_ERR_USAGE, "this peer already has the bridge \"%s\"", name);
    }
    if (tf_named_parse(options, option_table, values) != TF_OK) {
        return TF_ERR_USAGE;
    }
    tf_start_mode start = TF_BRIDGE_START_FIRST;
    if (values[OPTION_START].text != NULL && read_start(values[OPTION_START].text, &start) != TF_OK) {
        return TF_ERR_USAGE;
    }
    if (!tf_node_own_name(tf_peer_node(peer), tf_peer_id(peer), self)) {
        self[0] = '\0';
    }
    tf_bridge_rule *rules = calloc((size_t)TF_BRIDGE_DIRECTIONS * TF_BRIDGE_RULES_MAX, sizeof(*rules));
    if (rules == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    tf_bridge *bridge = NULL;
    tf_bridge_config config = {
        .name = name, .peer = *tf_peer_id(peer), .ends_with_peer = true, .start = start, .rules = rules};
    const char *given = values[OPTION_SELF].text;
    tf_err err = read_rules(peer, options, given != NULL ? given : self, &config, rules);
    err = err != TF_OK ? err : tf_fail_if(tf_bridge_new(&bridge, tf_peer_node(peer), &config));
    free(rules);
    return err;
}

void tf_peer_remove_bridge(tf_peer *peer, const char *name)
{
    tf_bridge_free(find(peer, name));
}

uint64_t tf_bridge_number(const tf_peer *peer, const char *bridge, const char *name)
{
    const tf_bridge *found = find(peer, bridge);
    tf_bridge_status status;
    if (found == NULL || name == NULL) {
        return 0;
    }
    tf_bridge_get_status(found, &status);
    const tf_bridge_counts *push = &status.counts[TF_BRIDGE_PUSH];
    const tf_bridge_counts *pull = &status.counts[TF_BRIDGE_PULL];
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {{"backlog", push->backlog + pull->backlog},
                   {"sent", push->sent + pull->sent},
                   {"expired", push->expired + pull->expired},
                   {"lost", push->lost + pull->lost},
                   {"channels", status.channels},
                   {"stalled", status.stalled}};
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        if (strcmp(numbers[i].name, name) == 0) {
            return numbers[i].value;
        }
    }
    return 0;
}

const char *tf_bridge_text(const tf_peer *peer, const char *bridge, const char *name)
{
    static thread_local tf_bridge_status status;
    const tf_bridge *found = find(peer, bridge);
    if (found == NULL || name == NULL) {
        return NULL;
    }
    tf_bridge_get_status(found, &status);
    if (strcmp(name, "state") == 0) {
        return tf_bridge_state_name(status.state);
    }
    return strcmp(name, "reason") == 0 ? status.reason : NULL;
}
