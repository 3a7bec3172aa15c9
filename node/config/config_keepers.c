#include "node/config/config_keepers.h"

#include <stdio.h>

#include "node/base/pattern.h"
#include "node/config/config_group.h"
#include "node/config/config_internal.h"

#define KEPT_STEM "kept/"
#define KEPT_PREFIX KEPT_STEM TF_MARK_SELF "/"
#define SOME_MEMBER "member"

bool tf_config_is_keeper(const tf_config *config, const char *name)
{
    return tf_config_list_has(&config->keepers, name);
}

bool tf_config_keeps(const tf_config *config)
{
    char self[TF_PEER_NAME_MAX + 1];
    return config->keepers.count > 0 && tf_config_own_name(config, tf_config_group_relay(config), self) &&
           tf_config_is_keeper(config, self);
}

bool tf_config_is_kept_for_another(const tf_config *config, const char *channel)
{
    return strncmp(channel, KEPT_STEM, strlen(KEPT_STEM)) == 0 && tf_config_keeps(config);
}

const char *tf_config_member_of(const char *group)
{
    const size_t len = strlen(TF_MEMBER_PREFIX);
    return strncmp(group, TF_MEMBER_PREFIX, len) == 0 ? group + len : NULL;
}

bool tf_config_names_keeper(const tf_config *config, const tf_config_access *access)
{
    for (size_t i = 0; i < access->groups.count; i++) {
        const char *name = tf_config_member_of(access->groups.items[i]);
        if (name != NULL && tf_config_is_keeper(config, name)) {
            return true;
        }
    }
    return tf_config_list_has(&access->groups, TF_KEEPERS_GROUP);
}

bool tf_config_pull_is_addressed(const tf_bridge_rule *pull)
{
    return strstr(pull->source, TF_MARK_SELF) != NULL;
}

/* check_pull refuses a name that is cut here. */
tf_copy_form tf_config_copy_form(const tf_bridge_rule *pull)
{
    tf_copy_form form = {0};
    (void)snprintf(form.original, sizeof(form.original), "%s", pull->source);
    (void)snprintf(form.copy, sizeof(form.copy), "%s%.*s", tf_config_pull_is_addressed(pull) ? KEPT_PREFIX : "",
                   (int)(sizeof(form.copy) - sizeof(KEPT_PREFIX)), pull->target);
    return form;
}

/* -- errors -------------------------------------------------------------------------------------------------------- */

static bool may_begin_with_kept(const char *name)
{
    return name[0] == '{' || tf_config_pulls_may_overlap(name, "kept/*");
}

/* The name of a copy must tell its writer and its original. NULL: the pull is fine. */
static const char *find_problem(const tf_bridge_rule *pull)
{
    char longest[TF_PEER_NAME_MAX] = "";
    char name[TF_CHANNEL_NAME_MAX + 1];
    const tf_marks marks = {.peer = tf_slice_of(longest, sizeof(longest)),
                            .self = tf_slice_of(longest, sizeof(longest))};
    const tf_copy_form form = tf_config_copy_form(pull);
    if (strstr(pull->target, TF_MARK_PEER) == NULL || strstr(pull->target, TF_MARK_SELF) != NULL) {
        return "a target needs {peer}, and cannot have {self}";
    }
    if (strchr(pull->source, '*') != NULL && strchr(pull->target, '*') == NULL) {
        return "the target of a source with * needs * too";
    }
    if (!tf_marks_are_levels(pull->source) || !tf_marks_are_levels(pull->target)) {
        return "{peer} and {self} must be whole levels, between slashes";
    }
    if (may_begin_with_kept(pull->source) || may_begin_with_kept(pull->target)) {
        return "no source or target may be under kept/, or begin with {peer}, {self} or *";
    }
    if (strlen(pull->target) + sizeof(KEPT_PREFIX) > sizeof(form.copy) ||
        tf_marks_fill(form.copy, &marks, name).len == 0) {
        return "the name of a keeper's copy could be too long";
    }
    return NULL;
}

static void check_pull(config_parser *p, const tf_config_bridge_rules *pulls, const tf_config_bridge_rule *pull)
{
    const char *problem = find_problem(&pull->names);
    if (problem != NULL) {
        tf_config_complain(p, pull->line, "pull: with keepers, %s", problem);
        return;
    }
    for (const tf_config_bridge_rule *earlier = pulls->list; earlier < pull; earlier++) {
        if (tf_config_pulls_may_overlap(earlier->names.target, pull->names.target)) {
            tf_config_complain(p, pull->line, "pull: with keepers, the targets \"%s\" and \"%s\" must not overlap",
                               earlier->names.target, pull->names.target);
            return;
        }
    }
}

void tf_config_check_kept_pulls(config_parser *p, const tf_config_bridge_rules *pulls)
{
    size_t watches = 0;
    for (size_t i = 0; i < pulls->count; i++) {
        const bool goes_between_keepers =
            p->config->keepers.count > 1 && tf_config_pull_is_addressed(&pulls->list[i].names);
        check_pull(p, pulls, &pulls->list[i]);
        watches += goes_between_keepers ? 4 : 2;
    }
    if (watches > TF_BRIDGE_RULES_MAX) {
        tf_config_complain(p, pulls->list[pulls->count - 1].line,
                           "there are more than %u pulls: with keepers, each counts twice, and one with {self} four "
                           "times if there are several keepers",
                           TF_BRIDGE_RULES_MAX);
    }
}

/* -- warnings ------------------------------------------------------------------------------------------------------ */

typedef struct comparison {
    const tf_config *config;
    void (*report)(void *ctx, const char *text);
    void *ctx;
    tf_copy_form form;
    bool is_addressed;
} comparison;

/* The sections that apply to a name. Either may be NULL. */
typedef struct sections {
    const tf_config_channel *rights;
    const tf_traffic_rule *metered;
} sections;

static sections find_sections(const tf_config *config, const char *form, const tf_marks *marks)
{
    char room[TF_CHANNEL_NAME_MAX + 1];
    const tf_slice name = tf_marks_fill(form, marks, room);
    sections found = {.metered = tf_config_metered_rule_of(config, name)};
    for (size_t i = 0; found.rights == NULL && i < config->channel_count; i++) {
        const tf_config_channel *section = &config->channels[i];
        if (!section->is_traffic_only && tf_rule_pattern_matches(tf_slice_str(section->pattern), name, NULL)) {
            found.rights = section;
        }
    }
    return found;
}

static bool lets_all_read(const comparison *c, const tf_config_channel *section)
{
    return section != NULL && tf_config_list_has(&section->read.groups, c->config->group);
}

static bool lets_keepers_read(const comparison *c, const tf_config_channel *section)
{
    return section != NULL && (lets_all_read(c, section) || tf_config_names_keeper(c->config, &section->read));
}

/* 0 is no limit. */
static bool is_lower(uint64_t limit, uint64_t other)
{
    return limit != 0 && (other == 0 || limit < other);
}

static bool has_limit(const tf_config_channel *section)
{
    return section->max_age != 0 || section->max_count != 0 || section->max_bytes != 0;
}

/* NULL: there is no difference that matters. Copies usually have a max_bytes only to protect the disk. */
static const char *find_difference(const comparison *c, const tf_config_channel *original,
                                   const tf_config_channel *copy, bool inherits)
{
    if (lets_all_read(c, copy) && !lets_all_read(c, original)) {
        return "lets more members read";
    }
    if (!lets_keepers_read(c, original)) {
        return NULL;
    }
    const bool has_readers = inherits || lets_all_read(c, copy) || copy->read.owner;
    if (!has_readers && (c->is_addressed || lets_all_read(c, original))) {
        return "lets no other member read";
    }
    if (original->keep_unread && !copy->keep_unread && has_limit(copy)) {
        return "lacks keep_unread for";
    }
    if (is_lower(copy->max_age, original->max_age)) {
        return "has a lower max_age for";
    }
    if (is_lower(copy->max_count, original->max_count)) {
        return "has a lower max_count for";
    }
    return original->max_bytes != 0 && is_lower(copy->max_bytes, original->max_bytes) ? "has a lower max_bytes for"
                                                                                      : NULL;
}

/* Stands for the names of the pull that the section is written for. */
static tf_marks sample_of(const comparison *c, tf_slice pattern)
{
    tf_marks marks;
    if (!tf_marks_match(c->form.original, pattern, &marks) && !tf_marks_match(c->form.copy, pattern, &marks)) {
        marks = (tf_marks){.rest = tf_slice_str("*")};
    }
    marks.peer = tf_peer_name_is_valid(marks.peer) ? marks.peer : tf_slice_str(SOME_MEMBER);
    marks.self = tf_peer_name_is_valid(marks.self) ? marks.self : tf_slice_str(SOME_MEMBER);
    return marks;
}

static bool waits_for_free_uplink(const sections *of)
{
    return of->metered != NULL && of->metered->traffic.unmetered_only;
}

/* A difference is reported for the narrower of the two sections, and so only once. */
static void compare_at(const comparison *c, const tf_config_channel *section)
{
    char text[TF_WHY_MAX];
    const tf_marks marks = sample_of(c, tf_slice_str(section->pattern));
    const sections original = find_sections(c->config, c->form.original, &marks);
    const sections copy = find_sections(c->config, c->form.copy, &marks);
    if (original.rights == NULL || copy.rights == NULL) {
        return;
    }
    const bool inherits =
        tf_copy_form_inherits(&c->form, tf_slice_str(original.rights->pattern), tf_slice_str(copy.rights->pattern));
    const char *difference = find_difference(c, original.rights, copy.rights, inherits);
    if (difference != NULL && section == (inherits ? original.rights : copy.rights)) {
        (void)tf_why(text, "[channel \"%s\"] %s a keeper's copies (%s) of [channel \"%s\"]", copy.rights->pattern,
                     difference, c->form.copy, original.rights->pattern);
        c->report(c->ctx, text);
    }
    const sections *held = waits_for_free_uplink(&original) ? &original : &copy;
    const bool is_unequal = waits_for_free_uplink(&original) != waits_for_free_uplink(&copy);
    if (is_unequal && tf_slice_eq(held->metered->pattern, tf_slice_str(section->pattern)) &&
        lets_keepers_read(c, original.rights)) {
        (void)tf_why(text, "[channel \"%s\"] has metered = no; with keepers, set that for both %s and %s",
                     section->pattern, c->form.original, c->form.copy);
        c->report(c->ctx, text);
    }
}

void tf_config_find_unequal_copies(const tf_config *config, void (*report)(void *ctx, const char *text), void *ctx)
{
    const tf_config_bridge *bridge = config->keepers.count > 0 ? tf_config_group_bridge(config) : NULL;
    for (size_t i = 0; bridge != NULL && i < bridge->pull.count; i++) {
        const tf_bridge_rule *pull = &bridge->pull.list[i].names;
        const comparison c = {config, report, ctx, tf_config_copy_form(pull), tf_config_pull_is_addressed(pull)};
        for (size_t at = 0; at < config->channel_count; at++) {
            compare_at(&c, &config->channels[at]);
        }
    }
}
