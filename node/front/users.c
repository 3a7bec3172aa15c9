#include "node/front/users.h"

#include <inttypes.h>

#include "node/config/config_relays.h"
#include "node/config/secret.h"
#include "node/sys/edge_mem.h"
#include "node/sys/text.h"

#define SECRET_ADVISED 32u

/* What a reload replaces. */
typedef struct rules {
    tf_token_trust trust;
    json_t *deny; /* a set: only the keys matter */
    bool warned_of_audience;
} rules;

struct tf_users {
    const tf_front_host *host;
    tf_hub *hub;
    rules *rules;
    rules *prepared;
    tf_map by_id; /* by a prefix of the node id */
    tf_list active;
    tf_list idle;
};

/* -- settings ------------------------------------------------------------------------------------------------------ */

static void rules_free(rules *r)
{
    if (r != NULL) {
        tf_token_keys_clear(&r->trust.keys);
        json_decref(r->deny);
        tf_wipe(r, sizeof(*r));
        free(r);
    }
}

void tf_users_check(const tf_config *config, tf_findings *findings)
{
    const tf_config_gateway *own = &config->gateway;
    char why[TF_WHY_MAX];
    tf_token_keys keys = {0};
    for (size_t i = 0; i < own->token_secrets.count; i++) {
        tf_findings_check_secret(findings, "[gateway] token_secret", own->token_secrets.items[i], i == 0);
    }
    if (tf_token_keys_load(&keys, &own->token_keys, why) != TF_OK) {
        tf_findings_error(findings, "[gateway] token_key", why);
    }
    tf_token_keys_clear(&keys);
}

static tf_err load_secrets(tf_token_trust *trust, const tf_front_host *host, const tf_config_gateway *config,
                           char why[TF_WHY_MAX])
{
    char first[TF_PATH_MAX + 16];
    tf_token_secret_path(config, host->data, first);
    for (size_t i = 0; i == 0 || i < config->token_secrets.count; i++) {
        tf_token_secret *secret = &trust->secrets[trust->secret_count++];
        const char *path = i == 0 ? first : config->token_secrets.items[i];
        if (tf_token_secret_load(secret, path, i == 0, why) != TF_OK) {
            return TF_ERR_USAGE;
        }
        if (secret->is_exposed || secret->len < SECRET_ADVISED) {
            TF_LOG(host->log, TF_LOG_WARN, "weak_token_secret", NULL, tf_log_str("file", path),
                   tf_log_str("why", secret->is_exposed ? "other users can read it" : "it is shorter than 32 bytes"));
        }
    }
    return TF_OK;
}

tf_err tf_users_prepare(tf_users *users, const tf_config *config, char why[TF_WHY_MAX])
{
    const tf_config_gateway *own = &config->gateway;
    rules *r = users->prepared = calloc(1, sizeof(*r));
    if (r == NULL || (r->deny = json_object()) == NULL) {
        return TF_ERR_NOMEM;
    }
    for (size_t i = 0; i < own->deny.count; i++) { /* user:NAME also stands for NAME */
        const char *name = (const char *)tf_user_name_unprefixed(tf_slice_str(own->deny.items[i])).data;
        if (json_object_set_new(r->deny, own->deny.items[i], json_true()) != 0 ||
            json_object_set_new(r->deny, name, json_true()) != 0) {
            return TF_ERR_NOMEM;
        }
    }
    for (size_t i = 0; i < own->deny_names.count; i++) {
        if (json_object_set_new(r->deny, own->deny_names.items[i], json_true()) != 0) {
            return TF_ERR_NOMEM;
        }
    }
    memcpy(r->trust.audience, own->audience, sizeof(own->audience));
    if (load_secrets(&r->trust, users->host, own, why) != TF_OK ||
        tf_token_keys_load(&r->trust.keys, &own->token_keys, why) != TF_OK) {
        (void)tf_withhold_secrets(why, true);
        return TF_ERR_USAGE;
    }
    return TF_OK;
}

void tf_users_reload(tf_users *users, bool is_accepted)
{
    const tf_front_host *host = users->host;
    char why[TF_WHY_MAX];
    rules_free(is_accepted ? users->rules : users->prepared);
    users->rules = is_accepted ? users->prepared : users->rules;
    users->prepared = NULL;
    if (is_accepted && tf_token_note_write(&host->config->gateway, host->data, why) != TF_OK) {
        TF_LOG(host->log, TF_LOG_WARN, "token_note_failed", NULL, tf_log_str("why", why),
               tf_log_str("remedy", "run `twofold token` with -c FILE"));
    }
}

tf_hub_access tf_access_of(const tf_config *config, const tf_config_access *access, tf_node_id **keys)
{
    tf_hub_access out = {.any = access->any, .keys = *keys, .count = access->users.count};
    for (size_t i = 0; i < access->count; i++) {
        tf_node_id own[TF_URI_RELAYS_MAX];
        size_t count = tf_config_peer_keys(&config->peers[access->peers[i]], own);
        memcpy(*keys, own, count * sizeof(own[0]));
        *keys += count;
        out.count += count;
    }
    for (size_t i = 0; i < access->users.count; i++) {
        *(*keys)++ = tf_user_id(config->gateway.realm, false, tf_slice_str(access->users.items[i]));
    }
    return out;
}

size_t tf_access_size(const tf_config *config, const tf_config_access *access)
{
    return tf_config_count_keys(config, access) + access->users.count;
}

size_t tf_groups_size(const tf_config_list *groups)
{
    size_t size = groups->count == 0;
    for (size_t i = 0; i < groups->count; i++) {
        size += strlen(groups->items[i]) + 1;
    }
    return size;
}

tf_slice tf_groups_of(const tf_config_list *groups, char **text)
{
    char *start = *text;
    char *at = start;
    for (size_t i = 0; i < groups->count; i++) {
        at = mempcpy(at, groups->items[i], strlen(groups->items[i]));
        *at++ = ',';
    }
    *text += tf_groups_size(groups);
    (*text)[-1] = '\0';
    return tf_slice_str(start);
}

bool tf_users_is_denied(const tf_users *users, tf_slice name)
{
    return json_object_getn(users->rules->deny, (const char *)name.data, name.len) != NULL;
}

bool tf_users_admit_guests(const tf_users *users)
{
    return users->host->config->accept == TF_ACCEPT_ANY;
}

/* -- the table ----------------------------------------------------------------------------------------------------- */

tf_users *tf_users_new(const tf_front_host *host, tf_hub *hub)
{
    tf_users *users = malloc(sizeof(*users));
    if (users != NULL) {
        *users = (tf_users){.host = host, .hub = hub};
        tf_list_init(&users->active);
        tf_list_init(&users->idle);
        tf_map_init(&users->by_id, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    }
    return users;
}

static uint64_t key_of(const tf_node_id *id)
{
    uint64_t key = 0;
    memcpy(&key, id->bytes, sizeof(key));
    return key;
}

/* Frees idle users whose rate limits have recovered, and older ones while the table has more than `max` entries. */
static void prune(tf_users *users, size_t max)
{
    for (tf_list_node *at = users->idle.head.next; at != &users->idle.head;) {
        tf_user *user = TF_CONTAINER(at, tf_user, in_list);
        if (users->by_id.count <= max && !tf_port_rates_are_full(&user->rates, users->hub)) {
            return;
        }
        at = at->next;
        tf_list_remove(&user->in_list);
        (void)tf_map_remove(&users->by_id, key_of(&user->id));
        tf_free(tf_edge_mem(), user, sizeof(*user));
    }
}

void tf_users_free(tf_users *users)
{
    if (users != NULL) {
        prune(users, 0);
        tf_map_clear(&users->by_id);
        rules_free(users->rules);
        rules_free(users->prepared);
        free(users);
    }
}

const tf_user *tf_users_next(const tf_users *users, const tf_user *after)
{
    tf_list_node *next = after == NULL ? users->active.head.next : after->in_list.next;
    return next == &users->active.head ? NULL : TF_CONTAINER(next, tf_user, in_list);
}

bool tf_users_is_id_of(const tf_users *users, const tf_node_id *id, bool is_guest, tf_slice name)
{
    tf_node_id own = tf_user_id(users->host->config->gateway.realm, is_guest, name);
    return tf_node_id_eq(&own, id);
}

static tf_user *find_or_add(tf_users *users, const tf_node_id *id, tf_slice name)
{
    uint64_t found = 0;
    if (tf_map_get(&users->by_id, key_of(id), &found)) {
        tf_user *known = (tf_user *)(uintptr_t)found;
        return tf_node_id_eq(&known->id, id) ? known : NULL;
    }
    tf_user *user = tf_alloc(tf_edge_mem(), sizeof(*user));
    if (user == NULL || tf_map_put(&users->by_id, key_of(id), (uintptr_t)user) != TF_OK) {
        tf_free(tf_edge_mem(), user, sizeof(*user));
        return NULL;
    }
    *user = (tf_user){.id = *id};
    memcpy(user->name, name.data, name.len < TF_USER_NAME_MAX ? name.len : TF_USER_NAME_MAX);
    tf_port_rates_init(&user->rates, users->hub);
    return user;
}

/* -- logins -------------------------------------------------------------------------------------------------------- */

static const char *become(tf_login *login, tf_users *users, bool is_guest, tf_slice name)
{
    tf_node_id id = tf_user_id(users->host->config->gateway.realm, is_guest, name);
    if (login->user != NULL) {
        return tf_node_id_eq(&id, &login->user->id) ? NULL : "the new token is for another user";
    }
    login->user = find_or_add(users, &id, name);
    if (login->user == NULL) {
        return "the relay has no room for this user";
    }
    login->user->is_guest = is_guest;
    login->user->uses++;
    tf_list_remove(&login->user->in_list);
    tf_list_append(&users->active, &login->user->in_list);
    return NULL;
}

static const char *refuse(tf_login *login, tf_login_fault fault, const char *problem)
{
    login->fault = fault;
    return problem;
}

static const char *check_token(tf_login *login, tf_users *users, tf_slice token, json_t **claims)
{
    static const tf_login_fault faults[] = {[TF_TOKEN_INVALID] = TF_LOGIN_INVALID,
                                            [TF_TOKEN_EXPIRED] = TF_LOGIN_EXPIRED,
                                            [TF_TOKEN_FOREIGN] = TF_LOGIN_AUDIENCE};
    rules *r = users->rules;
    tf_token_verdict verdict;
    *claims = tf_token_verify(token, &r->trust, tf_edge_wall_ms(), &verdict);
    memcpy(login->tried_name, verdict.user, sizeof(verdict.user));
    if (tf_json_get(*claims, "aud") != NULL && r->trust.audience[0] == '\0' && !r->warned_of_audience) {
        r->warned_of_audience = true;
        TF_LOG(users->host->log, TF_LOG_WARN, "token_audience_unchecked", NULL, tf_log_str("user", verdict.user),
               tf_log_str("why",
                          "the token has an aud claim and may be meant for another service; set [gateway] audience"));
    }
    if (*claims != NULL && verdict.is_from_provider && !users->host->config->gateway.shared_users &&
        tf_fronts_have_password_user(users->host, tf_slice_str(verdict.user))) {
        return refuse(login, TF_LOGIN_DENIED,
                      "the token's sub is a user of a password file; see [gateway] shared_users");
    }
    return *claims == NULL ? refuse(login, faults[verdict.fault], verdict.problem) : NULL;
}

static const char *check_guest(tf_login *login, const tf_users *users, const char *bar)
{
    if (!tf_users_admit_guests(users)) {
        return refuse(login, TF_LOGIN_NO_TOKEN, "a token is required; create one with `twofold token`");
    }
    memcpy(login->tried_name, login->guest_name, sizeof(login->guest_name));
    return bar != NULL ? refuse(login, TF_LOGIN_GUEST_BARRED, bar) : NULL;
}

/* Sets tried_name. The caller frees *claims in either case. */
static const char *check(tf_login *login, tf_users *users, tf_slice token, const char *bar, json_t **claims)
{
    login->fault = TF_LOGIN_OTHER;
    const char *problem = token.len > 0 ? check_token(login, users, token, claims) : check_guest(login, users, bar);
    bool denied = problem == NULL && tf_users_is_denied(users, tf_slice_str(login->tried_name));
    return denied ? refuse(login, TF_LOGIN_DENIED, "this user is denied") : problem;
}

const char *tf_login_authenticate(tf_login *login, tf_users *users, tf_slice token, const char *bar)
{
    json_t *claims = NULL;
    char *copy = NULL;
    if (login->guest_name[0] == '\0') {
        (void)snprintf(login->guest_name, sizeof(login->guest_name), "guest-%016" PRIx64, tf_rand_u64(tf_edge_rand()));
    }
    const char *problem = check(login, users, token, bar, &claims);
    if (problem == NULL && token.len > 0) {
        copy = tf_text_copy(token);
        problem = copy == NULL ? "out of memory" : NULL;
    }
    if (problem == NULL) {
        problem = become(login, users, claims == NULL, tf_slice_str(login->tried_name));
    }
    if (problem != NULL) {
        free(copy);
        json_decref(claims);
        return problem;
    }
    free(login->token);
    json_decref(login->claims);
    login->token = copy;
    login->claims = claims;
    return NULL;
}

const char *tf_login_recheck(tf_login *login, tf_users *users, const char *bar)
{
    json_t *claims = NULL;
    const char *problem = check(login, users, tf_slice_str(login->token), bar, &claims);
    json_decref(claims);
    return problem;
}

/* Guests have all rights where there are no rules, so a token then gives no fewer. */
tf_standing tf_login_standing(const tf_login *login, const tf_users *users)
{
    const bool names_no_channel = login->claims != NULL && tf_json_get(login->claims, "channels") == NULL;
    return names_no_channel && !tf_users_admit_guests(users) ? TF_STANDING_NEEDS_RULE : TF_STANDING_PLAIN;
}

const char *tf_login_admit(tf_login *login, tf_users *users, bool is_guest, tf_slice name)
{
    if (tf_users_is_denied(users, name)) {
        return refuse(login, TF_LOGIN_DENIED, "this user is denied");
    }
    return become(login, users, is_guest, name);
}

bool tf_login_set_guest_name(tf_login *login, tf_slice name)
{
    if (!tf_user_name_is_valid(name)) {
        return false;
    }
    memcpy(login->guest_name, name.data, name.len);
    login->guest_name[name.len] = '\0';
    return true;
}

void tf_login_release(tf_login *login, tf_users *users)
{
    if (login->user != NULL && --login->user->uses == 0) {
        tf_list_remove(&login->user->in_list);
        tf_list_append(&users->idle, &login->user->in_list);
        prune(users, 2 * (size_t)users->host->config->gateway.connections);
    }
    free(login->token);
    json_decref(login->claims);
}
