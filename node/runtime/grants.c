#include "node/runtime/grants.h"

#include <stdio.h>
#include <stdlib.h>

#include <openssl/ssl.h>

#include "node/hub/hub_names.h"
#include "node/runtime/callers.h"
#include "node/runtime/connection.h"
#include "node/runtime/node_pipes.h"
#include "node/runtime/peer_internal.h"
#include "node/sys/socket_owner.h"

#define RIGHTS_CHANGED "the rights of this key have changed"

typedef struct tf_grants {
    tf_admission admission;
    tf_grant *list; /* sorted by id; one more than count */
    size_t count;
    tf_roster *roster;
    tf_stream_env local_server; /* admits every key; made when first needed */
    bool is_held;
    bool has_explained_refusal; /* since the grants were set */
    bool has_new_groups;        /* since the hub's last review */
    void (*enrolled_changed)(void *ctx, const char *name);
    void *watcher;
} tf_grants;

static int compare_grants(const void *a, const void *b)
{
    return memcmp(((const tf_grant *)a)->id.bytes, ((const tf_grant *)b)->id.bytes, TF_NODE_ID_LEN);
}

const tf_grant *tf_node_grant_of(const tf_node *node, const tf_node_id *id)
{
    tf_grant key = {.id = *id};
    return bsearch(&key, node->grants->list, node->grants->count, sizeof(key), compare_grants);
}

const tf_roster *tf_node_roster(const tf_node *node)
{
    return node->grants->roster;
}

bool tf_node_has_member(const tf_node *node, const tf_node_id *id)
{
    return tf_roster_is_member(node->grants->roster, id);
}

const tf_known_key *tf_node_find_key(const tf_node *node, const tf_node_id *id)
{
    return tf_roster_find(node->grants->roster, id);
}

const tf_known_key *tf_node_find_name(const tf_node *node, tf_slice name)
{
    return tf_roster_find_name(node->grants->roster, name);
}

size_t tf_node_count_keys(const tf_node *node, tf_known_kind kind)
{
    return tf_roster_count(node->grants->roster, kind);
}

bool tf_node_admits_groups(const tf_node *node, const tf_node_id *relay, const char *groups)
{
    tf_known_key caller = {.kind = TF_KNOWN_CALLER, .groups = groups, .relay = *relay};
    return tf_hub_rights_list_groups(tf_hub_get_rights(node->hub), &caller) || tf_services_list_groups(node, &caller);
}

/* Admitted from any address, and not merely as a caller. */
static bool is_allowed_itself(const tf_node *node, const tf_node_id *id)
{
    const tf_known_key *known = tf_node_find_key(node, id);
    return node->grants->admission == TF_ADMIT_ANY || (known != NULL && known->kind != TF_KNOWN_CALLER);
}

bool tf_node_allows(const tf_node *node, const tf_node_id *id)
{
    bool allowed = is_allowed_itself(node, id);
    for (const tf_known_key *at = NULL; !allowed && (at = tf_roster_next(node->grants->roster, id, at)) != NULL;) {
        allowed = tf_node_admits_groups(node, &at->relay, at->groups);
    }
    return allowed;
}

static bool is_for_loopback(tf_admission admission)
{
    return admission == TF_ADMIT_LOOPBACK || admission == TF_ADMIT_OWNER;
}

static bool admits_all(const tf_node *node, bool is_local)
{
    return node->grants->admission == TF_ADMIT_ANY || (is_local && is_for_loopback(node->grants->admission));
}

bool tf_node_admits(const tf_node *node, const tf_node_id *id, bool is_local)
{
    return admits_all(node, is_local) || tf_node_allows(node, id);
}

bool tf_node_admits_via(const tf_node *node, const tf_node_id *id, bool is_local, const tf_peer *via)
{
    return admits_all(node, is_local) || is_allowed_itself(node, id) || tf_node_has_caller(node, id, via);
}

const tf_stream_env *tf_node_server_for(const tf_node *node, bool is_local)
{
    return is_local && is_for_loopback(node->grants->admission) ? &node->grants->local_server : &node->server;
}

bool tf_node_confines(const tf_node *node, const tf_node_id *id)
{
    return is_for_loopback(node->grants->admission) && !is_allowed_itself(node, id);
}

bool tf_node_trusts_as_relay(const tf_node *node, const tf_node_id *id)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    const tf_peer *peer = tf_peer_find(node, id);
    return (grant != NULL && grant->relay) || (peer != NULL && peer->options.relay);
}

tf_routes tf_node_standby(const tf_node *node, const tf_node_id *id, tf_routes wish)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    if (grant == NULL) {
        return wish;
    }
    return grant->standby != 0 ? grant->standby : (tf_routes)(wish & ~grant->always);
}

tf_log_peer tf_node_log_peer(const tf_node *node, const tf_node_id *id)
{
    const tf_known_key *known = tf_node_find_key(node, id);
    return (tf_log_peer){.name = known != NULL ? known->name : NULL, .id = *id};
}

void tf_node_log(const tf_node *node, const tf_node_id *id, tf_log_level level, const char *event,
                 const tf_log_field *fields, size_t count)
{
    tf_log_peer who = tf_node_log_peer(node, id);
    tf_log_write(node->config.log, level, event, &who, fields, count);
}

const tf_grant *tf_grants_list(const tf_node *node, size_t *count)
{
    *count = node->grants->count;
    return node->grants->list;
}

void tf_grants_free(tf_node *node)
{
    tf_grants *grants = node->grants;
    if (grants != NULL) {
        SSL_CTX_free(grants->local_server.tls);
        tf_roster_free(grants->roster);
        tf_free(node->mem, grants->list, (grants->count + 1) * sizeof(tf_grant));
        tf_free(node->mem, grants, sizeof(*grants));
    }
}

static bool allow_all(void *ctx, const tf_node_id *id)
{
    (void)ctx;
    (void)id;
    return true;
}

static tf_err prepare(tf_node *node, tf_admission admission)
{
    if (node->grants == NULL) {
        uint64_t hash_key = tf_rand_u64(node->rand);
        node->grants = tf_alloc(node->mem, sizeof(*node->grants));
        if (node->grants == NULL || (node->grants->roster = tf_roster_new(node->mem, hash_key)) == NULL) {
            return TF_ERR_NOMEM;
        }
    }
    tf_stream_env *server = &node->grants->local_server;
    if (!is_for_loopback(admission) || server->tls != NULL) {
        return TF_OK;
    }
    *server = node->server;
    server->tls = NULL;
    return tf_identity_ssl_ctx(&server->tls, node->config.identity, true, allow_all, NULL);
}

/* True if the roster has exactly these configured entries. */
static bool has_same_keys(const tf_roster *roster, const tf_known_key *keys, size_t count)
{
    bool is_same = tf_roster_count(roster, TF_KNOWN_CONFIGURED) == count;
    for (size_t i = 0; is_same && i < count; i++) {
        const tf_known_key *known = tf_roster_find(roster, &keys[i].id);
        is_same = known != NULL && known->kind == TF_KNOWN_CONFIGURED && strcmp(known->name, keys[i].name) == 0 &&
                  strcmp(known->groups, keys[i].groups != NULL ? keys[i].groups : "") == 0;
    }
    return is_same;
}

static tf_err replace_grants(tf_node *node, const tf_node_grant *grants, const char *const *groups, size_t count)
{
    tf_grant *list = tf_alloc(node->mem, (count + 1) * sizeof(*list));
    tf_known_key *keys = tf_alloc(node->mem, (count + 1) * sizeof(*keys));
    tf_err err = list == NULL || keys == NULL ? TF_ERR_NOMEM : TF_OK;
    for (size_t i = 0; err == TF_OK && i < count; i++) {
        const tf_node_grant *in = &grants[i];
        list[i] = (tf_grant){in->id, in->relay, in->standby, in->always, "", in->transit, in->limited};
        (void)snprintf(list[i].name, sizeof(list[i].name), "%s", in->name != NULL ? in->name : "");
        keys[i] = (tf_known_key){.id = in->id, .name = list[i].name, .groups = groups != NULL ? groups[i] : NULL};
    }
    if (err == TF_OK && groups != NULL && !has_same_keys(node->grants->roster, keys, count)) {
        node->grants->has_new_groups = true;
    }
    err = err != TF_OK ? err : tf_roster_set_configured(node->grants->roster, keys, count);
    tf_free(node->mem, keys, (count + 1) * sizeof(*keys));
    if (err != TF_OK) {
        tf_free(node->mem, list, (count + 1) * sizeof(*list));
        return err;
    }
    qsort(list, count, sizeof(*list), compare_grants);
    tf_peers_note_grants(node);
    tf_free(node->mem, node->grants->list, (node->grants->count + 1) * sizeof(*list));
    node->grants->list = list;
    node->grants->count = count;
    return TF_OK;
}

/* An owner is checked in its handshake. This does not wait for a review, so that no subscription is judged by the rules
 * that were written for the other kind of admission. */
static void restart_local_programs(tf_node *node)
{
    tf_connection *next = NULL;
    for (tf_connection *c = tf_connection_next(node, NULL); c != NULL; c = next) {
        next = c->next;
        if (c->standing == TF_STANDING_LOCAL || c->standing == TF_STANDING_OWNER) {
            tf_connection_close(c, TF_CLOSE_NORMAL, RIGHTS_CHANGED);
        }
    }
}

tf_err tf_node_set_group_grants(tf_node *node, const tf_node_grant *grants, const char *const *groups, size_t count,
                                tf_admission admission)
{
    if (node == NULL || !tf_grants_are_valid(grants, count)) {
        return TF_ERR_USAGE;
    }
    tf_err err = prepare(node, admission);
    err = err != TF_OK ? err : replace_grants(node, grants, groups, count);
    if (err != TF_OK) {
        return err;
    }
    const bool changes_owners = (admission == TF_ADMIT_OWNER) != (node->grants->admission == TF_ADMIT_OWNER);
    node->grants->admission = admission;
    node->grants->has_explained_refusal = false;
    if (node->hub != NULL) {
        if (changes_owners) {
            restart_local_programs(node);
        }
        tf_node_review_rights(node);
    }
    return TF_OK;
}

tf_err tf_node_set_grants(tf_node *node, const tf_node_grant *grants, size_t count, bool accept_any)
{
    return tf_node_set_group_grants(node, grants, NULL, count, accept_any ? TF_ADMIT_ANY : TF_ADMIT_KNOWN);
}

/* -- withdrawn rights ---------------------------------------------------------------------------------------------- */

#define WITHDRAWN_BACKLOG_MAX (64u << 10) /* bytes that a session may still deliver after it has lost the right */

/* The program dials this key and has never given it a grant, so the dial alone authorizes it. */
static bool is_trusted_by_dial(const tf_node *node, const tf_node_id *id)
{
    const tf_peer *peer = tf_peer_find(node, id);
    return peer != NULL && !peer->had_grant;
}

static bool limits_rights(const tf_node *node, const tf_node_id *id, bool is_local)
{
    const tf_grant *grant = tf_node_grant_of(node, id);
    if (grant != NULL) {
        return grant->limited;
    }
    const tf_peer *peer = tf_peer_find(node, id);
    bool has_own_standing = admits_all(node, is_local) || is_allowed_itself(node, id);
    if (peer != NULL) {
        return peer->options.join || peer->hidden || (peer->had_grant && !has_own_standing);
    }
    return !has_own_standing && tf_node_find_key(node, id) != NULL;
}

/* The key's configured or enrolled entry, if that has an access group. */
static const tf_known_key *find_grouped(const tf_node *node, const tf_node_id *id)
{
    const tf_known_key *at = NULL;
    do {
        at = tf_roster_next(node->grants->roster, id, at);
    } while (at != NULL && (at->kind == TF_KNOWN_CALLER || at->groups[0] == '\0'));
    return at;
}

/* A node that admits any key gives all rights to strangers, so it gains nothing from refusing a group. */
tf_standing tf_node_standing(const tf_node *node, const tf_node_id *id, bool is_local)
{
    const tf_known_key *known = tf_node_find_key(node, id);
    const tf_admission admission = node->grants->admission;
    if (limits_rights(node, id, is_local)) {
        return TF_STANDING_LIMITED;
    }
    if (is_local && admission != TF_ADMIT_KNOWN && (known == NULL || known->kind == TF_KNOWN_CALLER)) {
        return admission == TF_ADMIT_OWNER ? TF_STANDING_OWNER : TF_STANDING_LOCAL;
    }
    return admission != TF_ADMIT_ANY && find_grouped(node, id) != NULL ? TF_STANDING_NEEDS_RULE : TF_STANDING_PLAIN;
}

void tf_node_explain_refusal(tf_node *node, const tf_node_id *id, unsigned right, tf_slice channel)
{
    char remedy[TF_WHY_MAX];
    const tf_known_key *grouped = find_grouped(node, id);
    if (grouped == NULL || tf_hub_get_rights(node->hub) != NULL || node->grants->has_explained_refusal ||
        tf_node_standing(node, id, false) != TF_STANDING_NEEDS_RULE) {
        return;
    }
    const char *groups = grouped->groups;
    const int len = (int)strcspn(groups, ",");
    char lines[TF_WHY_MAX];
    if (right == (TF_RIGHT_READ | TF_RIGHT_WRITE)) {
        (void)tf_why(lines, "read = group:%.*s or write = group:%.*s", len, groups, len, groups);
    } else {
        const char *key = right == TF_RIGHT_READ ? "read" : right == TF_RIGHT_WRITE ? "write" : "manage";
        (void)tf_why(lines, "%s = group:%.*s", key, len, groups);
    }
    (void)tf_why(remedy, "add %s to a [channel] section that matches the name, and reload", lines);
    TF_LOG_ABOUT(node, id, TF_LOG_WARN, "no_access_rules", tf_log_bytes("name", channel), tf_log_str("remedy", remedy));
    node->grants->has_explained_refusal = true;
}

static bool is_limited(const tf_connection *c)
{
    return c->standing == TF_STANDING_LIMITED;
}

/* A session that we dialled needs no grant if it is limited. */
static bool is_authorized(const tf_connection *c)
{
    return tf_node_admits(c->node, &c->peer_id, c->is_local) ||
           (c->agreed.dialler && (is_limited(c) || is_trusted_by_dial(c->node, &c->peer_id)));
}

/* Only a new session can become limited, stop being so, or become an owner. */
static bool may_become(tf_standing old, tf_standing next)
{
    return next == old || (old != TF_STANDING_LIMITED && next != TF_STANDING_LIMITED && next != TF_STANDING_OWNER);
}

static bool keeps_names_from(const tf_node *node, const tf_node_id *id, tf_standing *standing, bool is_local)
{
    const tf_standing old = *standing;
    *standing = tf_node_standing(node, id, is_local);
    return (tf_node_admits(node, id, is_local) || tf_peer_find(node, id) != NULL) && may_become(old, *standing);
}

/* A name outlasts its session, so it may have come from loopback. */
static bool keeps_names(void *ctx, const tf_node_id *id, tf_standing *standing)
{
    return keeps_names_from(ctx, id, standing, *standing != TF_STANDING_LIMITED);
}

/* After a change to this key, only a remaining session shows that it is local. */
static bool changed_key_keeps_names(void *ctx, const tf_node_id *id, tf_standing *standing)
{
    bool is_local = false;
    for (const tf_connection *c = NULL; (c = tf_connection_next_of(ctx, id, c)) != NULL;) {
        is_local = is_local || c->is_local;
    }
    return keeps_names_from(ctx, id, standing, is_local && *standing != TF_STANDING_LIMITED);
}

static bool has_withdrawn_backlog(const tf_connection *c)
{
    return tf_link_unacked(c->link) + tf_session_out_bytes(tf_conn_session(c->conn)) > WITHDRAWN_BACKLOG_MAX &&
           (tf_hub_has_withdrawn_output(c->conn) || tf_pipes_have_withdrawn_output(c->conn, tf_edge_now()));
}

static void close_unauthorized(tf_connection *c, const char *cause)
{
    char reason[TF_WHY_MAX] = "this key is no longer authorized";
    if (cause != NULL) {
        (void)snprintf(reason + strlen(reason), sizeof(reason) - strlen(reason), ": %s", cause);
    }
    tf_connection_close(c, TF_CLOSE_REFUSED, reason);
}

/* Its user may have left the group. Its next handshake then gets the refusal. */
static bool is_no_owner_any_more(const tf_connection *c)
{
    char why[TF_WHY_MAX];
    const tf_leg *leg = c->standing == TF_STANDING_OWNER && tf_os->is_real ? c->legs : NULL;
    while (leg != NULL && leg->stream == NULL) {
        leg = leg->next;
    }
    return leg != NULL && !tf_socket_is_of_owner(tf_stream_local(leg->stream), tf_stream_remote(leg->stream), why);
}

static void review_session(tf_connection *c, bool is_key_changed, const char *cause)
{
    tf_node *node = c->node;
    const tf_standing standing = tf_node_standing(node, &c->peer_id, c->is_local);
    bool must_restart = !may_become(c->standing, standing) || is_no_owner_any_more(c);
    const bool loses_circuits = must_restart && !is_limited(c);
    if (is_key_changed || standing != c->standing) {
        c->standing = must_restart ? c->standing : standing;
        must_restart = !tf_hub_review_conn(node->hub, tf_edge_now(), c->conn, c->standing) || must_restart;
        tf_pipes_review_conn(tf_services_pipes(node), c->conn);
    }
    if (!is_authorized(c) || loses_circuits) {
        tf_circuits_withdraw(tf_mesh_circuits(node), c->conn);
    }
    if (!is_authorized(c)) {
        close_unauthorized(c, cause);
    } else if (tf_hub_is_relay(c->conn) != tf_node_trusts_as_relay(node, &c->peer_id)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the relay right has changed");
    } else if (must_restart) {
        tf_connection_close(c, TF_CLOSE_NORMAL, RIGHTS_CHANGED);
    } else if (tf_hub_has_lost_name(c->conn)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the right to an object's name was withdrawn");
    } else if (has_withdrawn_backlog(c)) {
        tf_connection_close(c, TF_CLOSE_NORMAL, "the right to queued output was withdrawn");
    } else {
        tf_mesh_set_roles(c);
    }
}

void tf_node_review_rights(tf_node *node)
{
    if (node->grants->is_held) {
        return;
    }
    if (node->grants->has_new_groups && tf_hub_get_rights(node->hub) != NULL) {
        tf_hub_review_all(node->hub, tf_edge_now());
    }
    node->grants->has_new_groups = false;
    tf_mesh_keys_changed(node);
    tf_pipes_review(tf_services_pipes(node));
    tf_connection *next = NULL;
    for (tf_connection *c = tf_connection_next(node, NULL); c != NULL; c = next) {
        next = c->next;
        review_session(c, false, NULL);
    }
    tf_hub_review_publishers(node->hub, tf_edge_now(), keeps_names, node);
    node->awake = true;
}

void tf_node_hold_reviews(tf_node *node, bool hold)
{
    node->grants->is_held = hold;
    tf_node_review_rights(node);
}

/* -- single keys --------------------------------------------------------------------------------------------------- */

static void review_key(tf_node *node, tf_node_id id, const char *cause)
{
    tf_mesh_keys_changed(node);
    tf_connection *next = NULL;
    for (tf_connection *c = tf_connection_next_of(node, &id, NULL); c != NULL; c = next) {
        next = tf_connection_next_of(node, &id, c);
        review_session(c, true, cause);
    }
    tf_hub_review_publisher(node->hub, tf_edge_now(), &id, changed_key_keeps_names, node);
    node->awake = true;
}

void tf_node_watch_enrolled(tf_node *node, void (*changed)(void *ctx, const char *name), void *ctx)
{
    node->grants->enrolled_changed = changed;
    node->grants->watcher = ctx;
}

static void report_enrolled(const tf_node *node, const tf_node_id *id)
{
    const tf_grants *grants = node->grants;
    for (const tf_known_key *at = NULL;
         grants->enrolled_changed != NULL && (at = tf_roster_next(grants->roster, id, at)) != NULL;) {
        if (at->kind == TF_KNOWN_ENROLLED) {
            grants->enrolled_changed(grants->watcher, at->name);
        }
    }
}

tf_err tf_node_add_key(tf_node *node, const tf_known_key *key)
{
    tf_slice name = tf_slice_str(key->name != NULL ? key->name : "");
    bool is_unnamed_caller = key->kind == TF_KNOWN_CALLER && name.len == 0;
    bool changed = false;
    if (key->kind == TF_KNOWN_CONFIGURED || !(is_unnamed_caller || tf_peer_name_is_valid(name)) ||
        !tf_groups_are_valid(tf_slice_str(key->groups != NULL ? key->groups : ""))) {
        return TF_ERR_USAGE;
    }
    tf_node_id id = key->id; /* `key` may be the entry that is replaced */
    report_enrolled(node, &id);
    tf_err err = tf_roster_put(node->grants->roster, key, &changed);
    if (changed) {
        report_enrolled(node, &id);
        review_key(node, id, NULL);
    }
    return err;
}

static void remove_key(tf_node *node, tf_known_key key, const char *cause)
{
    if (tf_roster_remove(node->grants->roster, &key)) {
        review_key(node, key.id, cause);
    }
}

void tf_node_remove_enrolled(tf_node *node, const tf_node_id *id)
{
    report_enrolled(node, id);
    remove_key(node, (tf_known_key){.id = *id, .kind = TF_KNOWN_ENROLLED}, NULL);
}

void tf_node_withdraw_caller(tf_node *node, const tf_node_id *relay, const tf_node_id *id, const char *cause)
{
    remove_key(node, (tf_known_key){.id = *id, .kind = TF_KNOWN_CALLER, .relay = *relay}, cause);
}

void tf_node_remove_caller(tf_node *node, const tf_node_id *relay, const tf_node_id *id)
{
    tf_known_key caller = {.kind = TF_KNOWN_CALLER, .relay = *relay};
    if (id != NULL) {
        caller.id = *id;
        remove_key(node, caller, NULL);
    }
    for (const tf_known_key *at;
         id == NULL && (at = tf_roster_find_caller(node->grants->roster, &caller.relay)) != NULL;) {
        remove_key(node, *at, NULL);
    }
}
