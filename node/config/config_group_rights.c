/* Compares what a member asks of the others with what it grants them. All members have the same file. */
#include "node/config/config_group.h"
#include "node/config/config_internal.h"
#include "node/config/config_keepers.h"

#define READER "member" /* stands for any name */

typedef struct search {
    const tf_config *config;
    void (*report)(void *ctx, const char *text);
    void *ctx;
} search;

static bool includes_members(const tf_config *config, const tf_config_access *access)
{
    for (size_t i = 0; i < access->groups.count; i++) {
        if (strcmp(access->groups.items[i], config->group) == 0) {
            return true;
        }
    }
    return access->owner;
}

static bool overlap(const char *a, const char *b)
{
    const bool are_both_open = strchr(a, '*') != NULL && strchr(b, '*') != NULL;
    return are_both_open ? tf_config_may_overlap(a, b) : tf_config_covers(a, b) || tf_config_covers(b, a);
}

/* `verb` is the key that asks for the names of `pattern`, and `written` is its value. A section for only some of those
 * names may withhold them on purpose, so it is suspect only if it names another group. */
static void check_readable(const search *s, const char *verb, const char *written, const char *pattern)
{
    char text[TF_WHY_MAX];
    const tf_config *config = s->config;
    const bool is_private = strstr(written, "{self}") != NULL;
    const char *prefix = is_private ? "" : CONFIG_GROUP_PREFIX;
    const char *entry = is_private ? "{peer}" : config->group;
    bool has_section = false;
    bool is_covered = false;
    for (size_t i = 0; i < config->channel_count && !is_covered; i++) {
        const tf_config_channel *section = &config->channels[i];
        char names[TF_CHANNEL_NAME_MAX + 1];
        (void)tf_config_fill_marks(section->pattern, READER, READER, names);
        if (section->is_traffic_only || !overlap(names, pattern)) {
            continue;
        }
        is_covered = tf_config_covers(names, pattern);
        const bool is_meant_for_it = is_covered && strcmp(section->pattern, "*") != 0;
        const bool is_deliberate = tf_config_list_has(&section->read.groups, TF_KEEPERS_GROUP);
        if (includes_members(config, &section->read)) {
            has_section = true;
        } else if (is_meant_for_it || (!is_covered && !is_deliberate && section->read.groups.count > 0)) {
            has_section = true;
            (void)tf_why(text, "other members cannot %s %s: read in [channel \"%s\"] lacks %s%s", verb,
                         is_covered ? written : section->pattern, section->pattern, prefix, entry);
            s->report(s->ctx, text);
        }
    }
    if (!has_section) {
        (void)tf_why(text, "other members cannot %s %s: it needs a [channel] section with %s%s in read", verb, written,
                     prefix, entry);
        s->report(s->ctx, text);
    }
}

static void check_allowed(const search *s, const char *name)
{
    char text[TF_WHY_MAX];
    const tf_config_service *service = tf_config_find_service(s->config, tf_slice_str(name));
    if (service != NULL && !includes_members(s->config, &service->allow)) {
        (void)tf_why(text, "other members cannot use %s: allow in [service \"%s\"] lacks " CONFIG_GROUP_PREFIX "%s",
                     name, name, s->config->group);
        s->report(s->ctx, text);
    }
}

void tf_config_find_missing_rights(const tf_config *config, void (*report)(void *ctx, const char *text), void *ctx)
{
    const search s = {config, report, ctx};
    const tf_config_bridge *bridge = tf_config_group_bridge(config);
    for (size_t i = 0; bridge != NULL && i < bridge->pull.count; i++) {
        char pattern[TF_CHANNEL_NAME_MAX + 1];
        const char *source = bridge->pull.list[i].names.source;
        check_readable(&s, "pull", source, tf_config_fill_marks(source, READER, "*", pattern));
    }
    for (size_t i = 0; i < config->called.count; i++) {
        check_readable(&s, "call", config->called.items[i], config->called.items[i]);
    }
    for (size_t i = 0; i < config->forwarded.count; i++) {
        check_allowed(&s, config->forwarded.items[i]);
    }
}
