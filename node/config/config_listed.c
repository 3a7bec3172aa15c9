#include "node/config/config_listed.h"

#include <stdio.h>
#include <strings.h>

#include "node/config/config_internal.h"

static void add_group(tf_config_listed *listed, const char *group, const char *wanted)
{
    const bool is_similar = strcasecmp(group, wanted) == 0 || tf_config_nearest(wanted, &group, 1) != NULL;
    listed->has_wanted = listed->has_wanted || strcmp(group, wanted) == 0;
    listed->has_similar = listed->has_similar || is_similar;
    for (size_t i = 0; i < listed->count; i++) {
        if (strcmp(listed->names[i], group) == 0) {
            return;
        }
    }
    if (listed->count < TF_CONFIG_LISTED_MAX) {
        (void)snprintf(listed->names[listed->count++], sizeof(listed->names[0]), "%s", group);
    }
}

/* GROUP@PEER, member:NAME and keepers are no valid names, and no enrolled peer can have them. */
static void add_groups(tf_config_listed *listed, const tf_config_list *groups, const char *wanted)
{
    for (size_t i = 0; i < groups->count; i++) {
        if (tf_peer_name_is_valid(tf_slice_str(groups->items[i]))) {
            add_group(listed, groups->items[i], wanted);
        }
    }
}

tf_config_listed tf_config_list_groups(const tf_config *config, const char *wanted)
{
    tf_config_listed listed = {0};
    add_groups(&listed, &config->listed_groups, wanted);
    for (size_t i = 0; i < config->channel_count; i++) {
        add_groups(&listed, &config->channels[i].read.groups, wanted);
        add_groups(&listed, &config->channels[i].write.groups, wanted);
        add_groups(&listed, &config->channels[i].manage.groups, wanted);
    }
    for (size_t i = 0; i < config->service_count; i++) {
        add_groups(&listed, &config->services[i].allow.groups, wanted);
    }
    return listed;
}

bool tf_config_has_owner_rights(const tf_config *config)
{
    for (size_t i = 0; i < config->channel_count; i++) {
        if (config->channels[i].read.owner || config->channels[i].write.owner) {
            return true;
        }
    }
    return false;
}
