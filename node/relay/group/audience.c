#include "node/relay/group/audience.h"

#include "node/base/pattern.h"
#include "node/config/config_group.h"
#include "node/config/config_keepers.h"
#include "node/hub/hub_rights.h"
#include "node/runtime/inspect.h"

/* What the group's pulls mean for one member. Of several pulls, the highest counts. */
typedef enum role { UNRELATED, TAKES_NOTHING, PULLS } role;

typedef struct search {
    const tf_config *config;
    const tf_hub_rights *rights;
    const tf_group_list *others;
    char channel[TF_CHANNEL_NAME_MAX + 1];
    char self[TF_PEER_NAME_MAX + 1];
    role roles[TF_GROUP_MEMBERS_MAX];
    bool may_hand_over;
} search;

/* A listed key gets its rights only a moment after the start. */
static bool may_read(const search *s, const tf_group_member *member)
{
    return !tf_roster_is_member(tf_hub_rights_roster(s->rights), &member->key) ||
           (tf_hub_rights_of(s->rights, &member->key, TF_STANDING_LIMITED, tf_slice_str(s->channel)) & TF_RIGHT_READ) !=
               0;
}

static void assign(search *s, size_t index, role found)
{
    const bool has_right = found != PULLS || may_read(s, &s->others->members[index]);
    if (has_right && found > s->roles[index]) {
        s->roles[index] = found;
    }
}

static bool is_source_for(const search *s, const tf_bridge_rule *pull, const tf_group_member *member)
{
    char pattern[TF_CHANNEL_NAME_MAX + 1];
    (void)tf_config_fill_marks(pull->source, member->name, s->self, pattern);
    return tf_pattern_matches(tf_slice_str(pattern), tf_slice_str(s->channel));
}

/* The channel is one of this node's own. If only some may read it, a keeper's file may name other readers. */
static void assign_source(search *s, const tf_bridge_rule *pull)
{
    bool has_reader = false;
    bool is_for_all = true;
    for (size_t i = 0; i < s->others->count; i++) {
        has_reader = has_reader || is_source_for(s, pull, &s->others->members[i]);
        is_for_all = is_for_all && may_read(s, &s->others->members[i]);
    }
    for (size_t i = 0; i < s->others->count; i++) {
        const tf_group_member *member = &s->others->members[i];
        if (!has_reader) {
            assign(s, i, TAKES_NOTHING);
        } else if (is_source_for(s, pull, member) || tf_config_is_keeper(s->config, member->name)) {
            assign(s, i, PULLS);
        }
    }
    s->may_hand_over = is_for_all || tf_config_pull_is_addressed(pull);
}

/* The channel is this keeper's copy. Nobody fetches it once its writer or its addressee has left. Keepers hand nothing
 * over to each other, since each would rely on the other. */
static void assign_copy(search *s, const tf_marks *marks)
{
    const tf_group_member *writer = tf_group_list_find(s->others, marks->peer);
    const tf_group_member *addressee = tf_group_list_find(s->others, marks->self);
    const bool is_for_all = marks->self.len == 0;
    for (size_t i = 0; i < s->others->count; i++) {
        const tf_group_member *member = &s->others->members[i];
        if (writer == NULL || member == writer || (!is_for_all && addressee == NULL)) {
            assign(s, i, TAKES_NOTHING);
        } else if (is_for_all || member == addressee || tf_config_is_keeper(s->config, member->name)) {
            assign(s, i, PULLS);
        }
    }
}

static void apply_pull(search *s, const tf_bridge_rule *pull, tf_audience *out)
{
    const tf_copy_form form = tf_config_copy_form(pull);
    tf_marks marks;
    const bool is_source = tf_config_pulls_may_overlap(pull->source, s->channel);
    const bool is_copy = tf_marks_match(form.copy, tf_slice_str(s->channel), &marks) && tf_config_keeps(s->config);
    if (s->others == NULL) {
        out->is_unknown |= is_source || is_copy;
    } else if (is_source) {
        assign_source(s, pull);
    } else if (is_copy) {
        assign_copy(s, &marks);
    }
}

void tf_audience_find(const tf_front_host *host, const tf_group_list *others, tf_slice channel, tf_audience *out)
{
    const tf_config_bridge *bridge = tf_config_group_bridge(host->config);
    *out = (tf_audience){.has_group = bridge != NULL};
    if (bridge == NULL) {
        return;
    }
    search s = {.config = host->config, .rights = tf_hub_get_rights(tf_node_inspect(host->node).hub), .others = others};
    memcpy(s.channel, channel.data, channel.len);
    (void)tf_config_own_name(s.config, tf_config_group_relay(s.config), s.self);
    for (size_t i = 0; i < bridge->pull.count; i++) {
        apply_pull(&s, &bridge->pull.list[i].names, out);
    }
    for (size_t i = 0; others != NULL && i < others->count; i++) {
        const tf_group_member *member = &others->members[i];
        const bool pulls = s.roles[i] == PULLS;
        const bool passes_on = pulls && s.may_hand_over && tf_config_is_keeper(s.config, member->name);
        if (s.roles[i] != UNRELATED) {
            out->members[out->count++] = (tf_audience_member){*member, pulls, passes_on};
        }
    }
}
