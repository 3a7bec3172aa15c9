#include "node/relay/group/lists.h"

#include <stdlib.h>

#include "node/fleet/admitter.h"
#include "node/mesh/group_list.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"
#include "node/tunnel/tcp_service.h"
#include "proto/amounts.h"

#define RANKED_MAX (TF_GROUP_MEMBERS_MAX + 8u) /* the status also names the first few that are left out */
#define RETRY TF_SECOND                        /* as often as a shared store is read */

typedef struct enrollment {
    tf_group_member member;
    int64_t enrolled_ms;
} enrollment;

typedef struct listed_group {
    char name[TF_PEER_NAME_MAX + 1];
    enrollment earliest[RANKED_MAX + 1]; /* in order; the last is room for sorting */
    size_t enrolled;
} listed_group;

typedef struct lists {
    const tf_front_host *host;
    listed_group groups[TF_PEER_GROUPS_MAX];
    size_t count;
    uint64_t changes; /* tf_admitter_changes when the groups were read */
    bool is_offered;
    tf_list readers;
    tf_registry_listener listener;
    tf_timer update;
} lists;

typedef struct reader {
    tf_list_node in_readers;
    lists *all;
    tf_pipe *pipe;
    bool has_list;
    tf_group_list sent;
} reader;

/* -- the registry -------------------------------------------------------------------------------------------------- */

static listed_group *find_group(lists *all, tf_slice name)
{
    for (size_t i = 0; i < all->count; i++) {
        if (tf_slice_eq(name, tf_slice_str(all->groups[i].name))) {
            return &all->groups[i];
        }
    }
    return NULL;
}

static bool is_earlier(const enrollment *a, const enrollment *b)
{
    if (a->enrolled_ms == b->enrolled_ms) {
        return strcmp(a->member.name, b->member.name) < 0;
    }
    return a->enrolled_ms < b->enrolled_ms;
}

static void add_peer(listed_group *group, const tf_registry_peer *peer)
{
    enrollment added = {.member.key = peer->key, .enrolled_ms = peer->enrolled_ms};
    (void)snprintf(added.member.name, sizeof(added.member.name), "%s", peer->name);
    size_t at = tf_size_min(group->enrolled++, RANKED_MAX);
    for (; at > 0 && is_earlier(&added, &group->earliest[at - 1]); at--) {
        group->earliest[at] = group->earliest[at - 1];
    }
    group->earliest[at] = added;
}

static void read_groups(lists *all)
{
    const tf_config_list *names = &all->host->config->listed_groups;
    all->changes = tf_admitter_changes(all->host->admitter);
    all->count = names->count;
    for (size_t i = 0; i < all->count; i++) {
        (void)snprintf(all->groups[i].name, sizeof(all->groups[i].name), "%s", names->items[i]);
        all->groups[i].enrolled = 0;
    }
    const tf_rows *rows = tf_registry_node_rows(all->host->registry);
    tf_registry_peer peer;
    for (const tf_row *at = NULL; all->count > 0 && tf_registry_next_peer(rows, &at, &peer);) {
        for (size_t i = 0; i < peer.groups.count; i++) {
            listed_group *group = find_group(all, tf_slice_str(peer.groups.names[i]));
            if (group != NULL) {
                add_peer(group, &peer);
            }
        }
    }
}

/* A group that is too large is cut, not refused, so that removals still arrive. */
static tf_group_list list_of(const listed_group *group)
{
    tf_group_list list = {.count = tf_size_min(group->enrolled, TF_GROUP_MEMBERS_MAX)};
    for (size_t i = 0; i < list.count; i++) {
        list.members[i] = group->earliest[i].member;
    }
    return list;
}

/* -- the service --------------------------------------------------------------------------------------------------- */

static void free_reader(reader *r)
{
    tf_pipe_free(r->pipe);
    tf_list_remove(&r->in_readers);
    free(r);
}

/* A slow reader skips the lists for which it has no room. False: the pipe is of no more use. */
static bool send_news(reader *r)
{
    const tf_pipe_info info = tf_pipe_get_info(r->pipe);
    const size_t skip = strlen(TF_GROUP_SERVICE);
    const listed_group *group = find_group(r->all, tf_slice_of(info.service.data + skip, info.service.len - skip));
    if (group == NULL || info.state == TF_PIPE_FAILED) {
        return false;
    }
    const struct tf_admitter *admitter = r->all->host->admitter;
    if (!tf_admitter_is_sure(admitter) || r->all->changes != tf_admitter_changes(admitter)) {
        tf_timer_set(&r->all->update, tf_edge_now() + RETRY);
        return true;
    }
    const tf_group_list list = list_of(group);
    if ((r->has_list && tf_group_list_eq(&list, &r->sent)) || info.room < TF_GROUP_TEXT_MAX) {
        return true;
    }
    uint8_t text[TF_GROUP_TEXT_MAX];
    tf_writer w;
    tf_wr_init(&w, text, sizeof(text));
    tf_group_list_write(&w, &list);
    r->sent = list;
    r->has_list = true;
    size_t written = 0;
    return tf_pipe_write(r->pipe, tf_slice_of(text, tf_wr_len(&w)), &written) == TF_OK && written == tf_wr_len(&w);
}

static void on_ready(void *user, tf_pipe *pipe)
{
    tf_pipe_consume(pipe, SIZE_MAX);
    if (!send_news(user)) {
        free_reader(user);
    }
}

static void on_pipe(void *user, tf_pipe *pipe)
{
    reader *r = malloc(sizeof(*r));
    if (r == NULL) {
        tf_pipe_free(pipe);
        return;
    }
    *r = (reader){.all = user, .pipe = pipe};
    tf_list_append(&r->all->readers, &r->in_readers);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, r});
    on_ready(r, pipe);
}

/* Before the registry has loaded, a member would get `forbidden`, and take that for its removal. */
static bool service_at(void *front, size_t index, tf_front_service *out)
{
    lists *all = front;
    if (index >= all->count || !tf_registry_node_is_loaded(all->host->registry)) {
        return false;
    }
    *out = (tf_front_service){.handler = {on_pipe, all}, .group = all->groups[index].name};
    (void)snprintf(out->name, sizeof(out->name), TF_GROUP_SERVICE "%s", all->groups[index].name);
    return true;
}

static void on_update(void *ctx)
{
    lists *all = ctx;
    TF_LIST_FOR_EACH (at, &all->readers) {
        reader *r = TF_CONTAINER(at, reader, in_readers);
        on_ready(r, r->pipe);
    }
    tf_node_wake(all->host->node);
}

static void on_settled(void *ctx)
{
    lists *all = ctx;
    if (all->count == 0) {
        return;
    }
    if (!all->is_offered) {
        all->is_offered = tf_services_offer(all->host) == TF_OK;
    }
    if (all->changes != tf_admitter_changes(all->host->admitter)) {
        read_groups(all);
        on_update(all);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        read_groups(front);
        on_update(front);
    }
    return TF_OK;
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    lists *all = *front = calloc(1, sizeof(*all));
    if (all == NULL) {
        return TF_ERR_NOMEM;
    }
    all->host = host;
    all->listener = (tf_registry_listener){.settled = on_settled, .ctx = all};
    tf_registry_node_listen(host->registry, &all->listener);
    tf_list_init(&all->readers);
    tf_timer_init(&all->update, host->node, on_update, all);
    read_groups(all);
    return TF_OK;
}

static void drain(void *front)
{
    lists *all = front;
    TF_LIST_FOR_EACH (at, &all->readers) {
        reader *r = TF_CONTAINER(at, reader, in_readers);
        free_reader(r);
    }
}

static void free_front(void *front)
{
    lists *all = front;
    drain(all);
    tf_list_remove(&all->listener.in_list);
    tf_timer_stop(&all->update);
    free(all);
}

/* -- status and metrics -------------------------------------------------------------------------------------------- */

static size_t count_left_out(const listed_group *group)
{
    return group->enrolled - tf_size_min(group->enrolled, TF_GROUP_MEMBERS_MAX);
}

static json_t *names_json(const listed_group *group, size_t first, size_t end)
{
    json_t *names = json_array();
    for (size_t i = first; i < tf_size_min(group->enrolled, end); i++) {
        (void)json_array_append_new(names, json_string(group->earliest[i].member.name));
    }
    return names;
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    const lists *all = front;
    json_t *rows = all->count > 0 ? json_array() : json_null();
    for (const listed_group *group = all->groups; group < all->groups + all->count; group++) {
        char reason[TF_WHY_MAX] = "";
        if (count_left_out(group) > 0) {
            (void)tf_why(reason, "the list holds only the %u earliest of %zu enrollments", TF_GROUP_MEMBERS_MAX,
                         group->enrolled);
        }
        json_t *members = names_json(group, 0, TF_GROUP_MEMBERS_MAX);
        json_t *left_out = names_json(group, TF_GROUP_MEMBERS_MAX, RANKED_MAX);
        (void)json_array_append_new(rows, json_pack("{ss so so ss}", "name", group->name, "members", members,
                                                    "left_out", left_out, "reason", reason));
    }
    return rows;
}

static bool metrics(const void *front, struct evbuffer *out)
{
    static const char name[] = "twofold_group_left_out_peers";
    const lists *all = front;
    bool ok = tf_metrics_head(out, name, "Enrolled peers that do not fit in the list of their group.");
    for (size_t i = 0; ok && all != NULL && i < all->count; i++) {
        const listed_group *group = &all->groups[i];
        ok = evbuffer_add_printf(out, "%s{group=\"%s\"} %zu\n", name, group->name, count_left_out(group)) > 0;
    }
    return ok;
}

const tf_front_kind tf_group_lists_front = {.name = "listed_groups",
                                            .start = start,
                                            .reload = reload,
                                            .drain = drain,
                                            .status = status,
                                            .metrics = metrics,
                                            .service_at = service_at,
                                            .free = free_front};
