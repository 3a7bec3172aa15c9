#include "node/mqtt/access/logins.h"

#include <openssl/sha.h>
#include <stdlib.h>

#include "node/base/keep.h"
#include "node/front/users.h"
#include "node/hub/hub_access.h"
#include "node/mqtt/access/access_files.h"
#include "node/mqtt/access/namespaces.h"
#include "node/mqtt/codec/topic.h"
#include "node/sys/edge_mem.h"

/* Work is counted in iterations of PBKDF2, which take about a microsecond each. */
#define RUN_BUDGET 1000u
#define LOGIN_COST 10u
#define TOKEN_COST 200u /* of a signature with a public key */
#define GUEST_NAME_LEN 32u

static_assert(TF_MQTT_USER_MAX <= TF_ANY_USER_NAME_MAX, "every user has an id");

static const char wrong_password[] = "unknown user or wrong password";
static const char no_listener[] = "its listener was removed";

/* Who may log in at one listener. */
typedef struct policy {
    char name[TF_PEER_NAME_MAX + 1];
    tf_mqtt_files files;
    tf_mqtt_namespace of_passwords;
    tf_mqtt_namespace of_certificates;
    uint32_t max_inflight;
    bool has_password_file;
    bool admits_anonymous;
    bool requires_password;
} policy;

/* In the order of tf_config_mqtt_listener_at. */
typedef struct policies {
    policy list[1 + TF_CONFIG_MQTT_NAMED_MAX];
    size_t count;
} policies;

struct tf_mqtt_logins {
    const tf_front_host *host;
    tf_hub *hub;
    tf_users *users;
    policies policies;
    policies prepared;
    tf_mqtt_namespaces namespaces;
    uint64_t version; /* of the configuration, from 1 */
    tf_list waiting;
    tf_list checked;
    tf_mqtt_login *hashed; /* the first of `waiting`, once `hashing` has started; or NULL */
    tf_mqtt_hashing hashing;
};

struct tf_mqtt_login {
    tf_list_node in_queue;
    tf_mqtt_logins *logins;
    void *owner;
    const char *problem;
    const char *bar;
    tf_mqtt_identity identity;
    tf_login user;
    char listener[TF_PEER_NAME_MAX + 1];
    bool is_of_any_listener; /* it was restored without one, and `listener` is the last that was tried */
    tf_slice name;           /* the identity's user without its namespace */
    tf_slice given_user;
    tf_slice password; /* wiped and emptied after the check */
    bool has_hash;     /* it stays valid only while the file has this hash for given_user */
    bool is_decoy;
    bool has_certificate;
    tf_mqtt_hash hash;

    uint64_t version;     /* of the configuration that the next members come from */
    const policy *policy; /* NULL: its listener was removed */
    tf_mqtt_acl_view acl;
    unsigned rights; /* to `channel` */
    size_t channel_len;
    uint8_t channel[TF_CHANNEL_NAME_MAX];

    size_t size;
    uint8_t bytes[]; /* the password, then the names */
};

tf_mqtt_logins *tf_mqtt_logins_new(const tf_front_host *host, tf_hub *hub)
{
    tf_mqtt_logins *logins = malloc(sizeof(*logins));
    tf_users *users = tf_users_new(host, hub);
    if (logins == NULL || users == NULL) {
        free(logins);
        tf_users_free(users);
        return NULL;
    }
    *logins = (tf_mqtt_logins){.host = host, .hub = hub, .users = users};
    tf_list_init(&logins->waiting);
    tf_list_init(&logins->checked);
    return logins;
}

/* The same as those of `twofold check`. */
static void log_warnings(tf_log *log, const tf_mqtt_files *files, const tf_config *config,
                         const tf_config_mqtt_listener *listener)
{
    char why[TF_WHY_MAX];
    const char *warning = tf_mqtt_authorities_warning(files->authorities, tf_edge_wall_ms());
    if (warning != NULL) {
        TF_LOG(log, TF_LOG_WARN, "mqtt_crl_warning", NULL, tf_log_str("why", warning),
               tf_log_str("file", listener->tls_crl[0] != '\0' ? listener->tls_crl : listener->tls_ca));
    }
    if (tf_mqtt_files_admit_nobody(files, config, listener, why)) {
        TF_LOG(log, TF_LOG_WARN, "config_warning", NULL, tf_log_str("why", why),
               tf_log_str("section", tf_config_mqtt_label_of(listener->name, "").text));
    }
    if (tf_mqtt_files_have_doubtful_rule(files, why)) {
        TF_LOG(log, TF_LOG_WARN, "config_warning", NULL, tf_log_str("why", why),
               tf_log_str("file", listener->acl_file));
    }
}

static tf_err load_policy(policy *out, const tf_mqtt_logins *logins, const tf_config *config,
                          const tf_config_mqtt_listener *listener, char why[TF_WHY_MAX])
{
    *out = (policy){.max_inflight = listener->max_inflight,
                    .has_password_file = listener->password_file[0] != '\0',
                    .admits_anonymous = tf_config_mqtt_admits_anonymous(config, listener),
                    .requires_password = listener->require_password};
    memcpy(out->name, listener->name, sizeof(out->name));
    tf_err err = tf_mqtt_files_load(&out->files, listener, why);
    if (err == TF_OK) {
        log_warnings(logins->host->log, &out->files, config, listener);
    }
    return err;
}

static void clear_policies(policies *all)
{
    while (all->count > 0) {
        tf_mqtt_files_clear(&all->list[--all->count].files);
    }
}

tf_err tf_mqtt_logins_prepare(tf_mqtt_logins *logins, const tf_config *config, char why[TF_WHY_MAX])
{
    policies *prepared = &logins->prepared;
    const tf_config_mqtt_listener *listener = NULL;
    while ((listener = tf_config_mqtt_listener_at(config, prepared->count)) != NULL) {
        tf_err err = load_policy(&prepared->list[prepared->count++], logins, config, listener, why);
        if (err != TF_OK) {
            return err;
        }
    }
    return tf_users_prepare(logins->users, config, why);
}

void tf_mqtt_logins_reload(tf_mqtt_logins *logins, bool is_accepted)
{
    tf_users_reload(logins->users, is_accepted);
    if (!is_accepted) {
        clear_policies(&logins->prepared);
        return;
    }
    clear_policies(&logins->policies);
    logins->policies = logins->prepared;
    logins->prepared.count = 0;
    logins->version++;
    tf_mqtt_namespaces_update(&logins->namespaces, logins->host);
    for (size_t i = 0; i < logins->policies.count; i++) {
        policy *own = &logins->policies.list[i];
        own->of_passwords = tf_mqtt_namespace_of(&logins->namespaces, logins->host->config, i, TF_MQTT_PASSWORD_NAMES);
        own->of_certificates =
            tf_mqtt_namespace_of(&logins->namespaces, logins->host->config, i, TF_MQTT_CERTIFICATE_NAMES);
    }
}

bool tf_mqtt_logins_have_password_user(const tf_mqtt_logins *logins, tf_slice name)
{
    for (size_t i = 0; i < logins->policies.count; i++) {
        if (tf_mqtt_passwords_find(logins->policies.list[i].files.passwords, name) != NULL) {
            return true;
        }
    }
    return false;
}

void tf_mqtt_logins_free(tf_mqtt_logins *logins)
{
    if (logins != NULL) {
        tf_users_free(logins->users);
        clear_policies(&logins->policies);
        clear_policies(&logins->prepared);
        free(logins);
    }
}

/* NULL: there is no such listener, or no longer. */
static const policy *find_policy(const tf_mqtt_logins *logins, const char *listener)
{
    for (size_t i = 0; i < logins->policies.count; i++) {
        if (strcmp(logins->policies.list[i].name, listener) == 0) {
            return &logins->policies.list[i];
        }
    }
    return NULL;
}

static tf_slice namespace_of(const policy *own, tf_mqtt_proof proof)
{
    if (own == NULL || proof == TF_MQTT_ANONYMOUS || proof == TF_MQTT_BY_TOKEN) {
        return tf_slice_str("");
    }
    return tf_slice_str(proof == TF_MQTT_BY_PASSWORD ? own->of_passwords.text : own->of_certificates.text);
}

/* -- admission ----------------------------------------------------------------------------------------------------- */

static const char *admit_guest(tf_mqtt_login *login, const policy *own)
{
    const tf_mqtt_logins *logins = login->logins;
    uint8_t digest[SHA256_DIGEST_LENGTH];
    uint8_t name[GUEST_NAME_LEN];
    if (!own->admits_anonymous) {
        return own->name[0] == '\0'
                   ? "no credentials; give a password, a token or a certificate, or set [mqtt] anonymous = yes"
                   : "no credentials; give a password, a token or a certificate, or set anonymous = yes for this "
                     "listener";
    }
    if (login->given_user.len > 0 && own->files.passwords != NULL) {
        return "a user name needs a password";
    }
    if (login->bar != NULL) {
        return login->bar;
    }
    /* The name follows from the client identifier, so that a resend after a restart has the same origin. */
    if (SHA256(login->identity.client_id.data, login->identity.client_id.len, digest) == NULL) {
        return "out of memory";
    }
    for (size_t i = 0; i < sizeof(name); i++) {
        name[i] = (uint8_t)"0123456789abcdef"[(digest[i / 2] >> (i % 2 * 4)) & 0xf];
    }
    return tf_login_admit(&login->user, logins->users, true, tf_slice_of(name, sizeof(name)));
}

static const char *check_certificate(const tf_mqtt_login *login, const policy *own)
{
    const tf_mqtt_logins *logins = login->logins;
    const tf_mqtt_certificate *certificate = &login->identity.certificate;
    if (own->files.authorities == NULL) {
        return login->identity.proof == TF_MQTT_BY_CERTIFICATE ? "client certificates are no longer accepted" : NULL;
    }
    if (certificate->chain.len == 0) {
        return NULL;
    }
    if (login->identity.proof != TF_MQTT_BY_CERTIFICATE &&
        tf_users_is_denied(logins->users, certificate->common_name)) {
        return "the certificate's name is denied";
    }
    return tf_mqtt_authorities_refusal(own->files.authorities, certificate->chain);
}

/* For require_password. Only a WebSocket client can lack a certificate. Its token opens that listener in any case. */
static const char *check_both_proofs(const tf_mqtt_login *login)
{
    static const char no_password[] = "with [mqtt] require_password, a client needs a password besides its certificate";
    const tf_mqtt_identity *identity = &login->identity;
    if (login->user.token != NULL || identity->proof == TF_MQTT_BY_TOKEN) {
        return NULL;
    }
    if (!login->has_certificate) {
        return "with [mqtt] require_password, a WebSocket client needs a token";
    }
    if (identity->proof == TF_MQTT_BY_CERTIFICATE && login->has_hash) { /* it logged in before a reload */
        return tf_slice_eq(login->name, login->given_user)
                   ? NULL
                   : "[mqtt] require_password changes this client's user, so it must log in again";
    }
    return identity->proof == TF_MQTT_BY_PASSWORD ? NULL : no_password;
}

/* Everything that depends on the configuration, except a password's hashing and a token's signature. */
static const char *admit_at(tf_mqtt_login *login, const policy *own)
{
    const tf_mqtt_logins *logins = login->logins;
    tf_mqtt_identity *identity = &login->identity;
    const tf_mqtt_hash *hash = tf_mqtt_passwords_find(own->files.passwords, login->given_user);
    if ((login->has_hash || identity->proof == TF_MQTT_BY_PASSWORD) && hash == NULL) {
        return "the user is no longer in the password file";
    }
    if (login->has_hash && memcmp(hash->digest, login->hash.digest, sizeof(hash->digest)) != 0) {
        return "the password has changed";
    }
    const char *problem = check_certificate(login, own);
    if (problem == NULL && own->requires_password) {
        problem = check_both_proofs(login);
    }
    if (problem != NULL) {
        return problem;
    }
    if (identity->proof != TF_MQTT_ANONYMOUS &&
        (login->name.len == 0 || login->name.len > TF_MQTT_USER_MAX || !tf_mqtt_string_is_valid(login->name))) {
        return "the certificate has no usable common name";
    }
    const tf_slice namespace = namespace_of(own, identity->proof);
    if (identity->user.len != login->name.len + namespace.len ||
        (namespace.len > 0 && memcmp(identity->user.data + login->name.len, namespace.data, namespace.len) != 0)) {
        return "the listener has another password_file or tls_ca now, so the client must log in again";
    }
    problem = identity->proof == TF_MQTT_ANONYMOUS ? admit_guest(login, own)
                                                   : tf_login_admit(&login->user, logins->users, false, login->name);
    if (problem == NULL) {
        identity->id = login->user.user->id;
        identity->rates = &login->user.user->rates;
        identity->expires_ms = tf_token_expires_ms(login->user.claims);
        identity->max_inflight = own->max_inflight;
        identity->listener = logins->policies.count > 1 ? login->listener : NULL;
    }
    return problem;
}

/* For a login of any listener. Makes it one of the next listener from *index that admits it. False: none is left. */
static bool try_next_listener(tf_mqtt_login *login, size_t *index)
{
    const policies *all = &login->logins->policies;
    while (*index < all->count) {
        const policy *own = &all->list[(*index)++];
        memcpy(login->listener, own->name, sizeof(login->listener));
        login->version = 0;
        if (admit_at(login, own) == NULL) {
            return true;
        }
    }
    return false;
}

static const char *admit(tf_mqtt_login *login)
{
    size_t index = 0;
    if (login->is_of_any_listener) {
        return try_next_listener(login, &index) ? NULL : "no listener admits the client any longer";
    }
    const policy *own = find_policy(login->logins, login->listener);
    return own != NULL ? admit_at(login, own) : no_listener;
}

static const char *login_recheck(tf_mqtt_login *login)
{
    const char *problem = login->user.token != NULL ? tf_login_recheck(&login->user, login->logins->users, NULL) : NULL;
    return problem != NULL && login->user.fault != TF_LOGIN_EXPIRED ? problem : admit(login);
}

static tf_mqtt_login *login_new(tf_mqtt_logins *logins, const tf_mqtt_credentials *given, tf_mqtt_proof proof,
                                tf_slice namespace)
{
    size_t size = sizeof(tf_mqtt_login) + namespace.len + given->password.len + given->user.len + given->client_id.len +
                  given->certificate.common_name.len + given->certificate.chain.len;
    tf_mqtt_login *login = calloc(1, size);
    if (login == NULL) {
        return NULL;
    }
    uint8_t *at = login->bytes;
    login->logins = logins;
    login->size = size;
    login->bar = given->bar;
    login->has_certificate = given->has_certificate;
    login->password = tf_keep(&at, given->password);
    login->is_of_any_listener = given->listener == NULL;
    (void)snprintf(login->listener, sizeof(login->listener), "%s", given->listener != NULL ? given->listener : "");
    login->identity.proof = proof;
    login->identity.client_id = tf_keep(&at, given->client_id);
    login->identity.certificate.chain = tf_keep(&at, given->certificate.chain);
    if (proof == TF_MQTT_BY_CERTIFICATE && given->has_certificate) {
        login->given_user = tf_keep(&at, given->user);
        login->name = login->identity.certificate.common_name = tf_keep(&at, given->certificate.common_name);
    } else {
        login->identity.certificate.common_name = tf_keep(&at, given->certificate.common_name);
        login->name = login->given_user = tf_keep(&at, given->user);
    }
    if (proof == TF_MQTT_ANONYMOUS) {
        login->name.len = 0;
    }
    login->identity.user = tf_slice_of(at - login->name.len, login->name.len + namespace.len);
    (void)tf_keep(&at, namespace); /* directly after the name */
    return login;
}

static void login_release(tf_mqtt_login *login)
{
    if (login == NULL) {
        return;
    }
    tf_mqtt_logins *logins = login->logins;
    if (logins->hashed == login) {
        (void)tf_mqtt_hashing_end(&logins->hashing, &login->hash);
        logins->hashed = NULL;
    }
    tf_list_remove(&login->in_queue);
    tf_login_release(&login->user, logins->users);
    tf_wipe(login, login->size);
    free(login);
}

static tf_err login_restore(tf_mqtt_login **out, tf_mqtt_logins *logins, tf_mqtt_proof proof,
                            const tf_mqtt_credentials *stored)
{
    tf_mqtt_credentials given = *stored;
    given.user = tf_mqtt_user_name(stored->user);
    given.certificate.common_name = tf_mqtt_user_name(stored->certificate.common_name);
    tf_slice namespace = tf_slice_str("");
    if (given.user.len < stored->user.len) {
        namespace = tf_slice_of(stored->user.data + given.user.len, TF_MQTT_NAMESPACE_LEN);
    }
    tf_mqtt_login *login = login_new(logins, &given, proof, namespace);
    if (login == NULL) {
        return TF_ERR_NOMEM;
    }
    if (admit(login) != NULL) {
        login_release(login);
        return TF_ERR_USAGE;
    }
    *out = login;
    return TF_OK;
}

static const tf_mqtt_identity *login_identity(const tf_mqtt_login *login)
{
    return &login->identity;
}

/* -- the queue of checks ------------------------------------------------------------------------------------------- */

static void finish(tf_mqtt_login *login, const char *problem)
{
    tf_wipe(login->bytes, login->password.len);
    login->password.len = 0;
    login->problem = problem;
    login->version = login->logins->version;
    tf_list_remove(&login->in_queue);
    tf_list_append(&login->logins->checked, &login->in_queue);
}

static bool looks_like_token(tf_slice password)
{
    size_t dots = 0;
    for (size_t i = 0; i < password.len; i++) {
        dots += password.data[i] == '.';
    }
    return dots == 2 && password.data[0] == 'e'; /* the base64 of "{" */
}

/* Many devices always send a password. It is ignored if nothing could check it, and the client needs none. */
static bool is_password_checked(const policy *own, const tf_mqtt_credentials *given)
{
    bool needs_none = !own->requires_password && (own->admits_anonymous || given->has_certificate);
    return given->password.len > 0 && (!needs_none || own->has_password_file || looks_like_token(given->password));
}

static tf_mqtt_login *login_start(tf_mqtt_logins *logins, const tf_mqtt_credentials *credentials, void *owner)
{
    const policy *own = find_policy(logins, credentials->listener);
    bool is_checked = own != NULL && is_password_checked(own, credentials);
    tf_mqtt_proof proof = is_checked ? TF_MQTT_BY_PASSWORD : TF_MQTT_ANONYMOUS;
    if (own != NULL && credentials->has_certificate && !own->requires_password) {
        proof = TF_MQTT_BY_CERTIFICATE;
    }
    tf_mqtt_login *login = login_new(logins, credentials, proof, namespace_of(own, proof));
    if (login == NULL) {
        return NULL;
    }
    login->owner = owner;
    if (is_checked) {
        tf_list_append(&logins->waiting, &login->in_queue);
    } else {
        finish(login, NULL);
    }
    return login;
}

static const char *check_token(tf_mqtt_login *login)
{
    tf_mqtt_identity *identity = &login->identity;
    const char *problem = tf_login_authenticate(&login->user, login->logins->users, login->password, NULL);
    if (problem != NULL) {
        return problem;
    }
    tf_slice subject = tf_slice_str(login->user.user->name);
    if (login->given_user.len > 0 && !tf_slice_eq(login->given_user, subject)) {
        return "the user name differs from the token's";
    }
    if (identity->proof == TF_MQTT_BY_CERTIFICATE) {
        return tf_slice_eq(login->name, subject) ? NULL : "the certificate's name differs from the token's";
    }
    identity->proof = TF_MQTT_BY_TOKEN;
    identity->user = login->name = subject;
    return NULL;
}

/* Finishes the check, or starts to hash its password. Returns the cost. */
static uint32_t begin(tf_mqtt_logins *logins, tf_mqtt_login *login)
{
    const policy *own = find_policy(logins, login->listener);
    if (own == NULL) {
        finish(login, no_listener);
        return LOGIN_COST;
    }
    const tf_mqtt_hash *hash = tf_mqtt_passwords_find(own->files.passwords, login->given_user);
    bool is_token = looks_like_token(login->password);
    const char *problem = "the password is no token, and there is no password_file with users";
    if (is_token) {
        problem = check_token(login);
    }
    login->is_decoy = hash == NULL;
    hash = hash != NULL ? hash : tf_mqtt_passwords_decoy(own->files.passwords);
    if (hash == NULL || login->user.token != NULL) {
        finish(login, problem);
    } else {
        login->problem = is_token && login->is_decoy ? problem : wrong_password;
        login->hash = *hash;
        logins->hashed = login;
        tf_mqtt_hashing_start(&logins->hashing, hash, login->password);
    }
    return LOGIN_COST + (is_token ? TOKEN_COST : 0) + (uint32_t)(login->size / 256);
}

static bool login_run(tf_mqtt_logins *logins)
{
    uint32_t budget = RUN_BUDGET;
    while (budget > 0 && !tf_list_is_empty(&logins->waiting)) {
        tf_mqtt_login *login = TF_CONTAINER(logins->waiting.head.next, tf_mqtt_login, in_queue);
        if (logins->hashed == NULL) {
            uint32_t cost = begin(logins, login);
            budget -= cost < budget ? cost : budget;
        } else if (tf_mqtt_hashing_run(&logins->hashing, &budget)) {
            login->has_hash = tf_mqtt_hashing_end(&logins->hashing, &login->hash) && !login->is_decoy;
            logins->hashed = NULL;
            finish(login, login->has_hash ? NULL : login->problem);
        }
    }
    return !tf_list_is_empty(&logins->waiting);
}

static bool login_next(tf_mqtt_logins *logins, void **owner, const char **problem)
{
    if (tf_list_is_empty(&logins->checked)) {
        return false;
    }
    tf_mqtt_login *login = TF_CONTAINER(logins->checked.head.next, tf_mqtt_login, in_queue);
    tf_list_remove(&login->in_queue);
    *owner = login->owner;
    *problem = login->problem;
    if (*problem == NULL) {
        *problem = login->version == logins->version ? admit(login) : login_recheck(login);
    }
    login->version = 0;
    return true;
}

/* -- rights -------------------------------------------------------------------------------------------------------- */

/* Returns true if an ACL file decides. */
static bool refresh(tf_mqtt_login *login)
{
    const tf_mqtt_logins *logins = login->logins;
    if (login->version != logins->version) {
        login->version = logins->version;
        login->channel_len = 0;
        login->policy = find_policy(logins, login->listener);
        if (login->policy != NULL && login->policy->files.acl != NULL) {
            login->acl = tf_mqtt_acl_view_of(login->policy->files.acl, login->name, login->identity.client_id);
        }
    }
    return login->policy != NULL && login->policy->files.acl != NULL;
}

/* What the token's claims, and without an ACL file the channel's rights, allow. */
static bool channel_allows(tf_mqtt_login *login, tf_slice channel, unsigned right)
{
    bool has_acl = refresh(login);
    if (login->policy == NULL) {
        return false;
    }
    if (tf_slice_eq(channel, tf_slice_of(login->channel, login->channel_len))) {
        return (login->rights & right) != 0;
    }
    const tf_hub *hub = login->logins->hub;
    const tf_node_id *id = &login->identity.id;
    /* An ACL file replaces the channel's lists, but `none` still holds. */
    const tf_standing standing = has_acl ? TF_STANDING_OWNER : tf_login_standing(&login->user, login->logins->users);
    bool reads = tf_hub_key_may(hub, id, standing, channel, TF_RIGHT_READ);
    bool writes = tf_hub_key_may(hub, id, standing, channel, TF_RIGHT_WRITE);
    writes = writes && !tf_token_is_read_only(login->user.claims);
    login->rights = (reads ? TF_RIGHT_READ : 0) | (writes ? TF_RIGHT_WRITE : 0);
    login->rights = tf_token_allows(login->user.claims, channel) ? login->rights : 0;
    TF_ASSERT(channel.len <= sizeof(login->channel));
    memcpy(login->channel, channel.data, channel.len);
    login->channel_len = channel.len;
    return (login->rights & right) != 0;
}

static bool listener_allows(tf_mqtt_login *login, tf_slice channel, tf_slice topic, unsigned right)
{
    return channel_allows(login, channel, right) && (!refresh(login) || tf_mqtt_acl_allows(&login->acl, topic, right));
}

static bool may(tf_mqtt_login *login, tf_slice channel, tf_slice topic, unsigned right)
{
    if (!login->is_of_any_listener) {
        return listener_allows(login, channel, topic, right);
    }
    for (size_t index = 0; try_next_listener(login, &index);) {
        if (listener_allows(login, channel, topic, right)) {
            return true;
        }
    }
    return false;
}

static bool may_publish(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    return may(login, channel, topic, TF_RIGHT_WRITE);
}

static bool may_read(tf_mqtt_login *login, tf_slice channel, tf_slice topic)
{
    return may(login, channel, topic, TF_RIGHT_READ);
}

static bool may_read_channel(tf_mqtt_login *login, tf_slice channel)
{
    return channel_allows(login, channel, TF_RIGHT_READ);
}

static bool may_subscribe(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter)
{
    bool has_channel = false;
    if (refresh(login) && tf_mqtt_acl_denies_all(&login->acl, filter)) {
        return false;
    }
    for (size_t i = 0; i < tf_mqtt_routes_channel_count(routes); i++) {
        if (tf_mqtt_routes_can_match(routes, i, filter)) {
            if (channel_allows(login, tf_mqtt_routes_channel(routes, i), TF_RIGHT_READ)) {
                return true;
            }
            has_channel = true;
        }
    }
    return !has_channel;
}

const tf_mqtt_access tf_mqtt_logins_access = {.start = login_start,
                                              .run = login_run,
                                              .next = login_next,
                                              .restore = login_restore,
                                              .release = login_release,
                                              .identity = login_identity,
                                              .recheck = login_recheck,
                                              .may_publish = may_publish,
                                              .may_read = may_read,
                                              .may_read_channel = may_read_channel,
                                              .may_subscribe = may_subscribe};
