#include "node/base/keep.h"
#include "node/base/pattern.h"
#include "node/hub/metered_limit.h"
#include "node/mesh/mirror_internal.h"

static tf_home *home_of(const tf_mirrors *mirrors, tf_slice name)
{
    for (size_t i = 0; i < mirrors->rule_count; i++) {
        if (tf_rule_pattern_matches(mirrors->rules[i].pattern, name, NULL)) {
            return tf_name_is_archive(name) ? NULL : mirrors->rules[i].call.home;
        }
    }
    return NULL;
}

static void look_up_traffic(tf_mirror *mirror)
{
    const tf_home *home = mirror->call.home;
    tf_source_set_traffic(&mirror->source, tf_hub_traffic_on(home->hub, home->conn, tf_channel_name(mirror->channel)));
}

static tf_err adopt(tf_hub *hub, tf_channel *channel)
{
    tf_home *home = channel->upstream != NULL ? NULL : home_of(tf_hub_mirrors(hub), tf_channel_name(channel));
    if (home == NULL) {
        return TF_OK;
    }
    tf_mirror *mirror = tf_alloc(tf_hub_rpc(hub)->mem, sizeof(*mirror));
    if (mirror == NULL) {
        return TF_ERR_NOMEM;
    }
    *mirror = (tf_mirror){.upstream.home = home->number, .call.home = home, .head_call.home = home, .channel = channel};
    mirror->retry.resume = tf_mirror_resume;
    tf_mirror_sends_init(mirror);
    look_up_traffic(mirror);
    tf_list_append(&home->channels, &mirror->in_home);
    home->channel_count++;
    channel->upstream = &mirror->upstream;
    channel->uses++;
    return TF_OK;
}

void tf_mirror_free(tf_mirror *mirror)
{
    tf_home *home = mirror->call.home;
    tf_mirror_close(mirror);
    tf_mirror_sends_refuse(mirror, tf_refusal_code(TF_REFUSAL_CHANNEL_NOT_FOUND),
                           tf_slice_str("the mirror was deleted, or its home has changed"));
    tf_retry_end(&mirror->retry);
    tf_retry_end(&mirror->send_retry);
    tf_list_remove(&mirror->in_home);
    tf_list_remove(&mirror->in_active);
    tf_list_remove(&mirror->in_blocked);
    home->channel_count--;
    mirror->channel->upstream = NULL;
    tf_hub_channel_release(home->hub, mirror->channel);
    tf_free(home->rpc->mem, mirror, sizeof(*mirror));
}

/* The name has a home. Its channel stays in memory from now on, stored or not. */
static tf_err bring(tf_hub *hub, tf_slice name, tf_channel **out)
{
    const tf_store *store = tf_hub_get_config(hub)->store;
    tf_store_channel stored;
    *out = tf_hub_channel_find(hub, name);
    if (*out != NULL) {
        return adopt(hub, *out);
    }
    tf_err err = tf_hub_channel_bring(hub, name, out);
    if (err == TF_OK && store->table->channel_find(store->ctx, tf_channel_name(*out), &stored) == TF_OK) {
        tf_channel_load(*out, &stored);
    }
    return err;
}

tf_err tf_mirror_found(tf_home *home, const tf_channel_state *state)
{
    tf_channel *channel = NULL;
    if (home_of(home->mirrors, state->name) != home) {
        return TF_OK; /* an earlier rule applies */
    }
    tf_err err = bring(home->hub, state->name, &channel);
    if (err == TF_OK) {
        tf_mirror *mirror = tf_mirror_of(channel);
        mirror->listed_epoch = state->epoch;
        mirror->upstream.head = state->head;
        mirror->is_wanted = true;
        tf_mirror_activate(mirror);
    }
    return err;
}

static void changed(tf_channel *channel)
{
    tf_mirror *mirror = tf_mirror_of(channel);
    tf_home *home = mirror->call.home;
    if (!channel->deleted) {
        mirror->is_wanted = mirror->is_wanted || (channel->stored && channel->epoch == TF_EPOCH_UNKNOWN);
        tf_mirror_activate(mirror);
        return;
    }
    tf_mirror_free(mirror);
    tf_home_relist(home); /* if the home still has the channel, it is copied again */
}

static tf_err visit(tf_mirrors *mirrors, tf_port *port)
{
    tf_err err = tf_home_visit(mirrors, port);
    tf_home *home = tf_port_get_home(port)->home;
    if (home != NULL && home->traffic_version != tf_hub_traffic_version_on(mirrors->hub, home->conn)) {
        home->traffic_version = tf_hub_traffic_version_on(mirrors->hub, home->conn);
        for (tf_list_node *node = home->channels.head.next; node != &home->channels.head; node = node->next) {
            look_up_traffic(TF_CONTAINER(node, tf_mirror, in_home));
        }
    }
    return err;
}

static const tf_mirror_handlers handlers = {.adopt = adopt,
                                            .changed = changed,
                                            .refused = tf_mirror_keep_refused,
                                            .judge = tf_mirror_judge,
                                            .forward = tf_mirror_forward,
                                            .visit = visit,
                                            .detached = tf_home_detached};

static tf_home *get_home(tf_mirrors *mirrors, const tf_node_id *id)
{
    tf_home *home = tf_home_find(mirrors, id);
    if (home != NULL) {
        return home;
    }
    home = tf_alloc(tf_hub_rpc(mirrors->hub)->mem, sizeof(*home));
    if (home != NULL) {
        *home = (tf_home){
            .mirrors = mirrors, .hub = mirrors->hub, .id = *id, .number = ++mirrors->homes_made, .retry_at = TF_NEVER};
        home->rpc = tf_hub_rpc(home->hub);
        tf_retries_init(&home->retries, home->rpc);
        tf_list_init(&home->rules);
        tf_list_init(&home->channels);
        tf_list_init(&home->active);
        tf_list_init(&home->blocked);
        tf_list_append(&mirrors->homes, &home->in_mirrors);
    }
    return home;
}

/* Frees what the rules no longer cover. */
static void prune(tf_home *home)
{
    for (tf_list_node *node = home->channels.head.next; node != &home->channels.head;) {
        tf_mirror *mirror = TF_CONTAINER(node, tf_mirror, in_home);
        node = node->next;
        tf_slice name = tf_channel_name(mirror->channel);
        const tf_home *next = home_of(home->mirrors, name);
        if (next == NULL && mirror->channel->is_mirror) {
            tf_slice text = tf_slice_str("the channel no longer has a home; the next send starts a local channel");
            tf_hub_report(home->hub, "mirror_ended", &home->id, name, &text, 1);
        }
        if (next != home) {
            tf_mirror_free(mirror);
        }
    }
    if (!tf_list_is_empty(&home->rules)) {
        tf_home_seek(home);
        return;
    }
    tf_home_unbind(home);
    tf_list_remove(&home->in_mirrors);
    tf_free(home->rpc->mem, home, sizeof(*home));
}

static void replace_rules(tf_mirrors *mirrors, tf_mirror_rule *rules, size_t count)
{
    for (size_t i = 0; i < mirrors->rule_count; i++) {
        tf_home_cancel(&mirrors->rules[i].call);
        tf_list_remove(&mirrors->rules[i].in_home);
    }
    tf_free(tf_hub_rpc(mirrors->hub)->mem, mirrors->rules, (mirrors->rule_count + 1) * sizeof(*rules));
    mirrors->rules = rules;
    mirrors->rule_count = count;
    for (size_t i = 0; i < count; i++) {
        if (rules[i].call.home != NULL) {
            tf_list_append(&rules[i].call.home->rules, &rules[i].in_home);
        }
    }
    for (tf_list_node *node = mirrors->homes.head.next; node != &mirrors->homes.head;) {
        tf_home *home = TF_CONTAINER(node, tf_home, in_mirrors);
        node = node->next;
        prune(home);
    }
}

static tf_err copy_rules(tf_mirrors *mirrors, const tf_home_rule *given, size_t count)
{
    const tf_mem *mem = tf_hub_rpc(mirrors->hub)->mem;
    tf_mirror_rule *rules = tf_alloc(mem, (count + 1) * sizeof(*rules));
    bool ok = rules != NULL;
    for (size_t i = 0; ok && i < count; i++) {
        bool is_own = given[i].home == NULL || tf_node_id_eq(given[i].home, &tf_hub_get_config(mirrors->hub)->node_id);
        rules[i] = (tf_mirror_rule){.call.home = is_own ? NULL : get_home(mirrors, given[i].home)};
        rules[i].pattern = tf_keep(&(uint8_t *){rules[i].text[0]}, given[i].pattern);
        rules[i].watch.pattern = tf_rule_pattern_widen(given[i].pattern, rules[i].text[1]);
        ok = is_own || rules[i].call.home != NULL;
    }
    if (!ok) {
        tf_free(mem, rules, (count + 1) * sizeof(*rules));
        return TF_ERR_NOMEM;
    }
    replace_rules(mirrors, rules, count);
    return TF_OK;
}

/* A local channel that gains a home is archived at once, whether or not the home is reachable. */
static tf_err adopt_stored(tf_hub *hub)
{
    const tf_store *store = tf_hub_get_config(hub)->store;
    tf_store_channel stored;
    tf_err err = TF_OK;
    for (uint64_t at = 0; err == TF_OK && store->table->channel_next(store->ctx, &at, &stored);) {
        tf_channel *channel = NULL;
        if (home_of(tf_hub_mirrors(hub), stored.name) == NULL) {
            continue;
        }
        err = bring(hub, stored.name, &channel);
        if (err == TF_OK && channel->is_mirror) {
            tf_mirror_of(channel)->is_wanted = true;
            tf_mirror_activate(tf_mirror_of(channel));
        } else if (err == TF_OK && !tf_hub_renew(hub, channel, TF_EPOCH_UNKNOWN)) {
            err = TF_ERR_NOMEM;
        }
    }
    return err;
}

static bool are_valid(const tf_hub *hub, const tf_home_rule *rules, size_t count)
{
    bool valid = tf_hub_get_config(hub)->store != NULL && count <= TF_RETENTIONS_MAX && (rules != NULL || count == 0);
    for (size_t i = 0; valid && i < count; i++) {
        valid = tf_slice_is_valid(rules[i].pattern) && tf_rule_pattern_is_valid(rules[i].pattern);
    }
    return valid;
}

tf_err tf_mirrors_set(tf_hub *hub, tf_time now, const tf_home_rule *rules, size_t count, tf_mirrors_serves *serves)
{
    if (!are_valid(hub, rules, count)) {
        return TF_ERR_USAGE;
    }
    tf_hub_clock(tf_hub_rpc(hub), now);
    while (count > 0 && rules[count - 1].home == NULL) {
        count--;
    }
    if (count == 0) {
        tf_mirrors_free(hub);
        return TF_OK;
    }
    if (tf_hub_mirrors(hub) == NULL) {
        tf_mirrors *mirrors = tf_alloc(tf_hub_rpc(hub)->mem, sizeof(*mirrors));
        if (mirrors == NULL) {
            return TF_ERR_NOMEM;
        }
        *mirrors = (tf_mirrors){.service = tf_mirrors_service, .hub = hub, .serves = serves, .retry_at = TF_NEVER};
        mirrors->session_timeout = TF_SESSION_TIMEOUT;
        tf_list_init(&mirrors->homes);
        tf_list_append(&tf_hub_rpc(hub)->clients, &mirrors->service.in_clients);
        tf_hub_set_mirrors(hub, mirrors, &handlers);
    }
    tf_err err = copy_rules(tf_hub_mirrors(hub), rules, count);
    return err == TF_OK ? adopt_stored(hub) : err;
}

void tf_mirrors_set_session_timeout(tf_hub *hub, tf_time timeout)
{
    if (tf_hub_mirrors(hub) != NULL) {
        tf_hub_mirrors(hub)->session_timeout = timeout;
    }
}

bool tf_mirrors_has_home(const tf_hub *hub, const tf_node_id *id)
{
    return tf_hub_mirrors(hub) != NULL && tf_home_find(tf_hub_mirrors(hub), id) != NULL;
}

void tf_mirrors_free(tf_hub *hub)
{
    if (hub != NULL && tf_hub_mirrors(hub) != NULL) {
        replace_rules(tf_hub_mirrors(hub), NULL, 0);
        tf_list_remove(&tf_hub_mirrors(hub)->service.in_clients);
        tf_free(tf_hub_rpc(hub)->mem, tf_hub_mirrors(hub), sizeof(tf_mirrors));
        tf_hub_set_mirrors(hub, NULL, NULL);
    }
}
