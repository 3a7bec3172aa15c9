/* Authentication (G1), and the table of users (G4). */
#include <inttypes.h>

#include "node/gateway/internal.h"
#include "node/sys/text.h"

static uint64_t key_of(const tf_node_id *id)
{
    uint64_t key = 0;
    memcpy(&key, id->bytes, sizeof(key));
    return key;
}

/* Frees idle users whose rate limits have recovered, and older ones while the table has more than `max` entries. */
static void prune(tf_gateway *gateway, size_t max)
{
    for (tf_list_node *at = gateway->idle_users.head.next; at != &gateway->idle_users.head;) {
        tf_gw_user *user = TF_CONTAINER(at, tf_gw_user, in_list);
        if (gateway->users.count <= max && !tf_port_rates_are_full(&user->rates, gateway->hub)) {
            return;
        }
        at = at->next;
        tf_list_remove(&user->in_list);
        (void)tf_map_remove(&gateway->users, key_of(&user->id));
        tf_free(tf_edge_mem(), user, sizeof(*user));
    }
}

static tf_gw_user *find_or_add(tf_gateway *gateway, const tf_node_id *id, tf_slice name)
{
    uint64_t found = 0;
    if (tf_map_get(&gateway->users, key_of(id), &found)) {
        tf_gw_user *known = (tf_gw_user *)(uintptr_t)found;
        return tf_node_id_eq(&known->id, id) ? known : NULL;
    }
    tf_gw_user *user = tf_alloc(tf_edge_mem(), sizeof(*user));
    if (user == NULL || tf_map_put(&gateway->users, key_of(id), (uintptr_t)user) != TF_OK) {
        tf_free(tf_edge_mem(), user, sizeof(*user));
        return NULL;
    }
    *user = (tf_gw_user){.id = *id};
    (void)tf_keep(&(uint8_t *){(uint8_t *)user->name}, name);
    tf_port_rates_init(&user->rates, gateway->hub);
    return user;
}

static const char *become(tf_gw_conn *conn, bool is_guest, tf_slice name)
{
    tf_node_id id = tf_user_id(conn->gateway->realm, is_guest, name);
    if (conn->user != NULL) {
        return tf_node_id_eq(&id, &conn->user->id) ? NULL : "the new token is for another user";
    }
    conn->user = find_or_add(conn->gateway, &id, name);
    if (conn->user == NULL) {
        return "the relay has no room for this user";
    }
    conn->user->is_guest = is_guest;
    conn->user->uses++;
    tf_list_remove(&conn->user->in_list);
    tf_list_append(&conn->gateway->active_users, &conn->user->in_list);
    return NULL;
}

static const char *refuse(tf_gw_conn *conn, tf_gw_cause cause, const char *problem)
{
    conn->cause = cause;
    return problem;
}

static const char *check_token(tf_gw_conn *conn, tf_slice token, json_t **claims)
{
    static const tf_gw_cause causes[] = {[TF_TOKEN_INVALID] = TF_GW_CAUSE_TOKEN_INVALID,
                                         [TF_TOKEN_EXPIRED] = TF_GW_CAUSE_TOKEN_EXPIRED,
                                         [TF_TOKEN_FOREIGN] = TF_GW_CAUSE_AUDIENCE};
    tf_gw_settings *settings = conn->gateway->settings;
    tf_token_verdict verdict;
    *claims = tf_token_verify(token, &settings->trust, tf_edge_wall_ms(), &verdict);
    memcpy(conn->tried_name, verdict.user, sizeof(verdict.user));
    if (tf_json_get(*claims, "aud") != NULL && settings->trust.audience[0] == '\0' && !settings->warned_of_audience) {
        settings->warned_of_audience = true;
        TF_LOG(conn->gateway->log, TF_LOG_WARN, "token_audience_unchecked", NULL, tf_log_str("user", verdict.user),
               tf_log_str("why",
                          "the token has an aud claim and may be meant for another service; set [gateway] audience"));
    }
    return *claims == NULL ? refuse(conn, causes[verdict.fault], verdict.problem) : NULL;
}

static const char *check_guest(tf_gw_conn *conn)
{
    const tf_gw_settings *settings = conn->gateway->settings;
    if (!settings->guests) {
        return refuse(conn, TF_GW_CAUSE_TOKEN_MISSING, "a token is required; create one with `twofold token`");
    }
    memcpy(conn->tried_name, conn->guest_name, sizeof(conn->guest_name));
    return tf_gw_origin_is_allowed(settings, conn->origin) ? NULL
                                                           : refuse(conn, TF_GW_CAUSE_ORIGIN, TF_GW_FOREIGN_ORIGIN);
}

/* Sets tried_name. The caller frees *claims in either case. */
static const char *check(tf_gw_conn *conn, tf_slice token, json_t **claims)
{
    const char *problem = token.len > 0 ? check_token(conn, token, claims) : check_guest(conn);
    bool denied = problem == NULL && json_object_get(conn->gateway->settings->deny, conn->tried_name) != NULL;
    return denied ? refuse(conn, TF_GW_CAUSE_DENIED, "this user is denied") : problem;
}

const char *tf_gw_authenticate(tf_gw_conn *conn, tf_slice token)
{
    json_t *claims = NULL;
    char *copy = NULL;
    if (conn->guest_name[0] == '\0') {
        (void)snprintf(conn->guest_name, sizeof(conn->guest_name), "guest-%016" PRIx64, tf_rand_u64(tf_edge_rand()));
    }
    const char *problem = check(conn, token, &claims);
    if (problem == NULL && token.len > 0) {
        copy = tf_text_copy(token);
        problem = copy == NULL ? "out of memory" : NULL;
    }
    if (problem == NULL) {
        problem = become(conn, claims == NULL, tf_slice_str(conn->tried_name));
    }
    if (problem != NULL) {
        free(copy);
        json_decref(claims);
        return problem;
    }
    free(conn->token);
    json_decref(conn->claims);
    conn->token = copy;
    conn->claims = claims;
    return NULL;
}

const char *tf_gw_reauthenticate(tf_gw_conn *conn)
{
    json_t *claims = NULL;
    const char *problem = check(conn, tf_slice_str(conn->token), &claims);
    json_decref(claims);
    return problem;
}

bool tf_gw_set_guest_name(tf_gw_conn *conn, tf_slice name)
{
    if (!tf_user_name_is_valid(name)) {
        return false;
    }
    memcpy(conn->guest_name, name.data, name.len);
    conn->guest_name[name.len] = '\0';
    return true;
}

void tf_gw_unauthorized(tf_gw_conn *conn, const char *code, const char *reason)
{
    if (!conn->is_phoenix) {
        tf_gw_error(&(tf_gw_request){.conn = conn}, code, reason);
    }
    tf_gw_conn_close(conn, TF_GW_CLOSE_UNAUTHORIZED, reason);
}

void tf_gw_user_release(tf_gw_conn *conn)
{
    if (conn->user != NULL && --conn->user->uses == 0) {
        tf_list_remove(&conn->user->in_list);
        tf_list_append(&conn->gateway->idle_users, &conn->user->in_list);
        prune(conn->gateway, 2 * (size_t)conn->gateway->settings->connections);
    }
    free(conn->token);
    json_decref(conn->claims);
}

void tf_gw_users_clear(tf_gateway *gateway)
{
    prune(gateway, 0);
    tf_map_clear(&gateway->users);
}
