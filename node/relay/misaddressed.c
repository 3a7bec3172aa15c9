#include "node/relay/misaddressed.h"

#include <stdlib.h>

#include "node/base/pattern.h"
#include "node/fleet/registry_node.h"
#include "node/front/warning_list.h"
#include "node/hub/archive.h"
#include "node/hub/hub_rights.h"
#include "node/hub/readers.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define LISTED_MAX 16u                /* a screen of the status; the others are counted */
#define CHECK_EVERY (3 * TF_SECOND)   /* soon enough for someone who watches the log after a mistake */
#define PAUSE_PER_CHANNEL (2 * TF_MS) /* a thousand times what a look at it costs, for a large fleet */

typedef struct misaddressed {
    const tf_front_host *host;
    tf_local_task task;
    tf_timer timer;        /* set only after a new channel, so that an idle relay stays asleep */
    tf_time due_at;        /* of the next check; TF_NEVER: the file needs none */
    uint64_t last_channel; /* the highest number that the task has seen */
    json_t *logged;
} misaddressed;

typedef struct findings {
    json_t *warnings; /* of the newest channels, so that old ones cannot keep a new mistake out of the log */
    size_t omitted;
    size_t examined;
} findings;

/* -- the search ---------------------------------------------------------------------------------------------------- */

/* Its channels are each for one peer, which reads them but does not write them. */
static bool addresses_peers(const tf_config_channel *section)
{
    return section->read.owner && !section->write.owner;
}

static bool needs_checks(const tf_config *config)
{
    for (size_t i = 0; config->group[0] == '\0' && i < config->channel_count; i++) {
        if (addresses_peers(&config->channels[i])) {
            return true;
        }
    }
    return false;
}

static bool is_for_nobody(const tf_hub *hub, tf_slice pattern, const tf_store_channel *channel)
{
    const tf_hub_rights *rights = tf_hub_get_rights(hub);
    const bool is_of_section = tf_slice_eq(tf_hub_rights_pattern(rights, channel->name), pattern);
    if (!is_of_section || tf_name_is_archive(channel->name)) {
        return false;
    }
    return tf_hub_rights_addressee(rights, channel->name) == NULL && tf_readers_has_unfetched(hub, channel);
}

static void add_finding(findings *found, tf_slice channel)
{
    if (json_array_size(found->warnings) == LISTED_MAX) {
        (void)json_array_remove(found->warnings, 0);
        found->omitted++;
    }
    (void)json_array_append_new(found->warnings,
                                json_sprintf("nobody fetches the messages of %.*s, because no peer has that name",
                                             (int)channel.len, (const char *)channel.data));
}

static void search_section(findings *found, const tf_node_view *node, const tf_config_channel *section)
{
    uint8_t room[TF_CHANNEL_NAME_MAX];
    const tf_slice pattern = tf_slice_str(section->pattern);
    const tf_slice wide = tf_rule_pattern_widen(pattern, room);
    tf_store_channel channel;
    for (uint64_t at = 0; tf_store_next_candidate(node->store, wide, &at, &channel); found->examined++) {
        if (is_for_nobody(node->hub, pattern, &channel)) {
            add_finding(found, channel.name);
        }
    }
}

/* The caller frees the result's warnings. */
static findings search(const tf_front_host *host)
{
    const tf_config *config = host->config;
    findings found = {.warnings = json_array()};
    const bool knows_all_peers = tf_registry_node_is_loaded(host->registry);
    if (host->is_lifeline || !needs_checks(config) || !knows_all_peers) {
        return found;
    }
    const tf_node_view node = tf_node_inspect(host->node);
    for (size_t i = 0; i < config->channel_count; i++) {
        if (addresses_peers(&config->channels[i])) {
            search_section(&found, &node, &config->channels[i]);
        }
    }
    return found;
}

/* -- the front end ------------------------------------------------------------------------------------------------- */

static void check(void *front)
{
    misaddressed *m = front;
    const findings found = search(m->host);
    tf_warning_list_log_new(m->host->log, "unknown_addressee", found.warnings, m->logged);
    json_decref(m->logged);
    m->logged = found.warnings;
    const tf_time pause = tf_time_max(CHECK_EVERY, found.examined * PAUSE_PER_CHANNEL);
    m->due_at = needs_checks(m->host->config) ? tf_edge_now() + pause : TF_NEVER;
}

/* Checks run in turns that happen anyway. The timer is for the first message of a channel, which no turn may follow. */
static bool run(tf_local_task *task)
{
    misaddressed *m = TF_CONTAINER(task, misaddressed, task);
    if (m->due_at == TF_NEVER || m->host->is_lifeline) {
        return false;
    }
    const tf_time now = tf_edge_now();
    const uint64_t last_channel = tf_store_last_number(tf_node_inspect(m->host->node).store);
    if (last_channel != m->last_channel) {
        m->last_channel = last_channel;
        tf_timer_set(&m->timer, tf_time_max(m->due_at, now + CHECK_EVERY));
    }
    if (now >= m->due_at) {
        check(m);
    }
    return false;
}

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    misaddressed *m = *front = malloc(sizeof(*m));
    if (m == NULL) {
        return TF_ERR_NOMEM;
    }
    *m = (misaddressed){.host = host, .task = {.run = run, .free = stop_task}};
    tf_timer_init(&m->timer, host->node, check, m);
    tf_local_task_start(host->node, &m->task);
    check(m);
    return TF_OK;
}

static tf_err reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        check(front);
    }
    return TF_OK;
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match;
    (void)limit;
    const misaddressed *m = front;
    const findings found = search(m->host);
    if (found.omitted > 0) {
        (void)json_array_append_new(found.warnings,
                                    json_sprintf("nobody fetches the messages of %zu more %s", found.omitted,
                                                 found.omitted == 1 ? "channel" : "channels"));
    }
    if (json_array_size(found.warnings) > 0) {
        return found.warnings;
    }
    json_decref(found.warnings);
    return json_null();
}

static void free_front(void *front)
{
    misaddressed *m = front;
    stop_task(&m->task);
    tf_timer_stop(&m->timer);
    json_decref(m->logged);
    free(m);
}

const tf_front_kind tf_misaddressed_front = {
    .name = "warnings", .start = start, .reload = reload, .status = status, .free = free_front};
