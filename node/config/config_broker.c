/* The keys of a [bridge] section that has a broker. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "node/config/config_internal.h"
#include "node/mqtt/codec/topic.h"

#define SHARE "$share/"

static tf_slice after(tf_slice text, size_t count)
{
    return tf_slice_of(text.data + count, text.len - count);
}

static bool skip_scheme(tf_slice *text, const char *scheme)
{
    size_t len = strlen(scheme);
    bool found = text->len >= len && tf_config_is_word(tf_slice_of(text->data, len), scheme);
    *text = found ? after(*text, len) : *text;
    return found;
}

/* A URL may hold a password, so no error quotes it. */
tf_err tf_config_set_broker(tf_config_broker_address *out, tf_slice value, char why[TF_WHY_MAX])
{
    char text[TF_ENDPOINT_TEXT_MAX + 8];
    tf_endpoint endpoint;
    bool is_tls = skip_scheme(&value, "mqtts://");
    bool has_scheme = is_tls || skip_scheme(&value, "mqtt://");
    if (memchr(value.data, '@', value.len) != NULL) {
        return tf_why(why, "the URL cannot hold credentials; use username and password_file");
    }
    value.len -= value.len > 0 && value.data[value.len - 1] == '/';
    bool has_port = memchr(value.data, ':', value.len) != NULL && value.data[value.len - 1] != ']';
    const char *port = is_tls ? ":8883" : ":1883";
    (void)snprintf(text, sizeof(text), "%.*s%s", (int)value.len, (const char *)value.data, has_port ? "" : port);
    if (!has_scheme || tf_endpoint_parse(&endpoint, tf_slice_str(text), false, NULL) != TF_OK) {
        return tf_why(why, "expected mqtt://HOST:PORT or mqtts://HOST:PORT, with an IPv6 address in brackets");
    }
    *out = (tf_config_broker_address){.port = endpoint.port, .is_tls = is_tls};
    (void)snprintf(out->host, sizeof(out->host), "%s", endpoint.host);
    return TF_OK;
}

/* -- push and pull ------------------------------------------------------------------------------------------------- */

/* Takes a word, which may be in quotes. It is empty at the end and at a comment. False: a quote is not closed. */
static bool take_word(tf_slice *rest, tf_slice *word)
{
    tf_slice text = tf_config_trim(*rest);
    size_t len = 0;
    if (text.len > 0 && (text.data[0] == '"' || text.data[0] == '\'')) {
        const uint8_t *end = memchr(text.data + 1, text.data[0], text.len - 1);
        len = end == NULL ? 0 : (size_t)(end - text.data) + 1;
        *word = tf_slice_of(text.data + 1, len < 2 ? 0 : len - 2);
        *rest = after(text, len);
        return end != NULL;
    }
    while (len < text.len && !isblank(text.data[len]) && text.data[0] != '#' && text.data[0] != ';') {
        len++;
    }
    *word = tf_slice_of(text.data, len);
    *rest = after(text, len);
    return true;
}

static tf_err split_rule(tf_slice value, tf_slice *filter, tf_slice *prefix, char why[TF_WHY_MAX])
{
    tf_slice extra;
    if (value.len > 0 && value.data[0] == '#') {
        return tf_why(why, "# starts a comment here; put the filter in quotes: \"#\"");
    }
    if (!take_word(&value, filter) || !take_word(&value, prefix) || !take_word(&value, &extra)) {
        return tf_why(why, "the closing quote is missing");
    }
    if (extra.len > 0) {
        return tf_why(why, "expected FILTER [PREFIX]; put a filter or prefix that has spaces in quotes");
    }
    const uint8_t *hash = memmem(filter->data, filter->len, "# ", 2);
    if (hash != NULL && prefix->len == 0) { /* both words are in one pair of quotes */
        size_t len = (size_t)(hash - filter->data) + 1;
        *prefix = tf_config_trim(after(*filter, len));
        filter->len = len;
    }
    if (filter->len >= strlen(SHARE) && memcmp(filter->data, SHARE, strlen(SHARE)) == 0) {
        return tf_why(why, "%s: $share belongs in the prefix, as in pull = cmd/# $share/GROUP/",
                      tf_quote(*filter).text);
    }
    return tf_config_check_filter(*filter, why);
}

static bool is_shared(const char *prefix)
{
    return strncmp(prefix, SHARE, strlen(SHARE)) == 0;
}

const char *tf_config_topic_prefix(const char *prefix)
{
    const char *group_end = is_shared(prefix) ? strchr(prefix + strlen(SHARE), '/') : NULL;
    return group_end != NULL ? group_end + 1 : prefix;
}

tf_err tf_config_add_broker_rule(tf_config_broker_rules *rules, tf_slice value, unsigned line, char why[TF_WHY_MAX])
{
    tf_config_broker_rule rule = {.line = line};
    tf_slice filter = {NULL, 0};
    tf_slice prefix = {NULL, 0};
    if (split_rule(value, &filter, &prefix, why) != TF_OK) {
        return TF_ERR_USAGE;
    }
    if (prefix.len > 0 && (prefix.len >= TF_CONFIG_FILTER_MAX || !tf_mqtt_topic_is_valid(prefix))) {
        return tf_why(why, "%s: expected a prefix of at most %u bytes without + and #; give each filter its own line",
                      tf_quote(prefix).text, TF_CONFIG_FILTER_MAX - 1);
    }
    (void)snprintf(rule.filter, sizeof(rule.filter), "%.*s", (int)filter.len, (const char *)filter.data);
    if (prefix.len > 0) {
        memcpy(rule.prefix, prefix.data, prefix.len);
        rule.prefix[prefix.len] = prefix.data[prefix.len - 1] == '/' ? '\0' : '/';
    }
    if (strstr(rule.filter, "{self}") != NULL || strstr(rule.filter, "{sender}") != NULL ||
        strstr(rule.filter, "{peer}") != NULL) {
        return tf_why(why, "%s: use + for a name in the filter; only the prefix may have {self}",
                      tf_quote(filter).text);
    }
    if (rules->count == TF_BRIDGE_RULES_MAX) {
        return tf_why(why, "given more than %u times", TF_BRIDGE_RULES_MAX);
    }
    tf_config_broker_rule *list = realloc(rules->list, (rules->count + 1) * sizeof(*list));
    if (list == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "cannot store the value", why);
    }
    rules->list = list;
    list[rules->count++] = rule;
    return TF_OK;
}

/* -- checks -------------------------------------------------------------------------------------------------------- */

static tf_slice remote_filter(const tf_config_broker_rule *rule, char out[2 * TF_CONFIG_FILTER_MAX + 1])
{
    (void)snprintf(out, 2 * TF_CONFIG_FILTER_MAX + 1, "%s%s", tf_config_topic_prefix(rule->prefix), rule->filter);
    return tf_slice_str(out);
}

/* The line of a push whose messages this pull would fetch again, or 0. */
static unsigned find_echo(const tf_config_broker *broker, const tf_config_broker_rule *pull)
{
    char room[2][2 * TF_CONFIG_FILTER_MAX + 1];
    for (size_t i = 0; i < broker->push.count; i++) {
        const tf_config_broker_rule *push = &broker->push.list[i];
        if (!is_shared(push->prefix) &&
            tf_mqtt_filters_overlap(remote_filter(pull, room[0]), remote_filter(push, room[1]))) {
            return push->line;
        }
    }
    return 0;
}

/* Version 3.1.1 and shared subscriptions have no No Local. Release 0.3 accepted any $share and stored nothing from it,
 * so one that cannot work must not stop the relay. False: leave the rule out. */
static bool check_pull(config_parser *p, const tf_config_broker *broker, const tf_config_broker_rule *pull)
{
    unsigned echo = find_echo(broker, pull);
    if (!is_shared(pull->prefix)) {
        if (echo != 0 && broker->version == 4) {
            tf_config_complain(p, pull->line,
                               "pull: it overlaps the push on line %u, so the broker would send those messages back; "
                               "use separate topics or version = 5",
                               echo);
        }
        return true;
    }
    if (strcspn(pull->prefix + strlen(SHARE), "/") == 0) {
        tf_config_warn(p, pull->line, "pull: ignored: expected a group, as in $share/GROUP/");
        return false;
    }
    if (echo != 0) {
        tf_config_warn(p, pull->line,
                       "pull: ignored: it overlaps the push on line %u, so the broker would send those messages back; "
                       "use separate topics, or %s without $share",
                       echo, broker->version == 4 ? "version = 5" : "a pull");
    }
    return echo == 0;
}

static void check_tls(config_parser *p, const tf_config_broker *broker, const config_lines *lines)
{
    static const char *const keys[] = {"tls_cert", "tls_key", "tls_ca", "alpn"};
    unsigned at[sizeof(keys) / sizeof(keys[0])];
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        at[i] = tf_config_line_of(CONFIG_BRIDGE, keys[i], lines);
        if (at[i] != 0 && !broker->address.is_tls) {
            tf_config_complain(p, at[i], "%s needs a broker with mqtts://", keys[i]);
        }
    }
    if ((at[0] == 0) != (at[1] == 0)) {
        tf_config_complain(p, at[0] + at[1], "tls_cert and tls_key must be set together");
    }
}

static void check_keys_of_push(config_parser *p, const tf_config_broker *broker, const config_lines *lines)
{
    static const char *const keys[] = {"rate", "retain", "refused"};
    for (size_t i = 0; broker->push.count == 0 && i < sizeof(keys) / sizeof(keys[0]); i++) {
        unsigned line = tf_config_line_of(CONFIG_BRIDGE, keys[i], lines);
        if (line != 0) {
            tf_config_warn(p, line, "%s has no effect here: it applies to a push", keys[i]);
        }
    }
}

static void check_stars(config_parser *p, const tf_config_broker_rules *rules)
{
    char room[2 * TF_CONFIG_FILTER_MAX + 1];
    for (size_t i = 0; i < rules->count; i++) {
        (void)remote_filter(&rules->list[i], room);
        tf_config_check_star(p, rules->list[i].line, room);
    }
}

static void check_push(config_parser *p, const tf_config_broker_rule *push)
{
    const char *channel = tf_config_find_unmetered(p->config, push->filter);
    if (is_shared(push->prefix)) {
        tf_config_warn(p, push->line, "push: $share/GROUP/ applies only to pull; here it is part of the topic");
    }
    if (channel != NULL) {
        tf_config_warn(
            p, push->line,
            "push: a bridge to a broker ignores metered = no of channel \"%s\", and sends on the system's route",
            channel);
    }
}

void tf_config_check_broker(config_parser *p, size_t at)
{
    tf_config_bridge *bridge = &p->config->bridges[at];
    tf_config_broker *broker = &bridge->broker;
    const config_lines *lines = &p->bridge_lines[at];
    if (bridge->peer[0] != '\0') {
        tf_config_complain(p, tf_config_line_of(CONFIG_BRIDGE, "peer", lines),
                           "bridge \"%s\" has both peer and broker; give each a section of its own", bridge->name);
    }
    if (broker->version == 4 && tf_config_line_of(CONFIG_BRIDGE, "max_qos", lines) == 0) {
        broker->max_qos = 1; /* in 3.1.1, a broker cannot announce that it lacks QoS 2 */
    }
    if (broker->version == 4 && broker->password_file[0] != '\0' && broker->username[0] == '\0') {
        tf_config_complain(p, tf_config_line_of(CONFIG_BRIDGE, "password_file", lines),
                           "password_file needs username with version 3.1.1");
    }
    check_tls(p, broker, lines);
    check_keys_of_push(p, broker, lines);
    check_stars(p, &broker->push);
    check_stars(p, &broker->pull);
    for (size_t i = 0; i < broker->pull.count; i++) {
        broker->pull.list[i].is_ignored = !check_pull(p, broker, &broker->pull.list[i]);
    }
    for (size_t i = 0; i < broker->push.count; i++) {
        check_push(p, &broker->push.list[i]);
    }
}
