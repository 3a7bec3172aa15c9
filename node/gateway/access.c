/* Who may use a WebSocket: the origins of guests, and what a refused login means for the connection. */
#include "node/base/pattern.h"
#include "node/gateway/internal.h"

#define ORIGIN_MAX 300u

static tf_slice lowered(const char *text, char room[ORIGIN_MAX])
{
    size_t len = strlen(text) < ORIGIN_MAX ? strlen(text) : 0;
    for (size_t i = 0; i < len; i++) {
        room[i] = (char)(text[i] >= 'A' && text[i] <= 'Z' ? text[i] - 'A' + 'a' : text[i]);
    }
    room[len] = '\0';
    return tf_slice_of(room, len);
}

bool tf_gw_origin_is_allowed(const tf_gateway *gateway, const char *origin)
{
    static const char *const local[] = {"localhost", "127.0.0.1", "[::1]"};
    const tf_config_list *list = &tf_gw_config(gateway)->origins;
    char text[ORIGIN_MAX];
    char room[ORIGIN_MAX];
    if (origin == NULL) {
        return true;
    }
    tf_slice whole = lowered(origin, text);
    const char *scheme_end = strstr(text, "://");
    tf_slice authority = tf_slice_str(scheme_end == NULL ? text : scheme_end + strlen("://"));
    tf_slice host = authority;
    const char *port = memrchr(host.data, ':', host.len);
    if (port != NULL && port[1 + strspn(port + 1, "0123456789")] == '\0') {
        host.len -= strlen(port);
    }
    for (size_t i = 0; i < (list->count > 0 ? list->count : sizeof(local) / sizeof(local[0])); i++) {
        tf_slice pattern = lowered(list->count > 0 ? list->items[i] : local[i], room);
        if (tf_pattern_matches(pattern, whole) || tf_pattern_matches(pattern, authority) ||
            tf_pattern_matches(pattern, host)) {
            return true;
        }
    }
    return false;
}

static const char *guest_bar(const tf_gw_conn *conn)
{
    return tf_gw_origin_is_allowed(conn->gateway, conn->origin) ? NULL : TF_GW_FOREIGN_ORIGIN;
}

static const char *note_cause(tf_gw_conn *conn, const char *problem)
{
    static const tf_gw_cause causes[] = {
        [TF_LOGIN_NO_TOKEN] = TF_GW_CAUSE_TOKEN_MISSING, [TF_LOGIN_INVALID] = TF_GW_CAUSE_TOKEN_INVALID,
        [TF_LOGIN_EXPIRED] = TF_GW_CAUSE_TOKEN_EXPIRED,  [TF_LOGIN_AUDIENCE] = TF_GW_CAUSE_AUDIENCE,
        [TF_LOGIN_GUEST_BARRED] = TF_GW_CAUSE_ORIGIN,    [TF_LOGIN_DENIED] = TF_GW_CAUSE_DENIED};
    conn->cause = conn->caller.login.fault != TF_LOGIN_OTHER ? causes[conn->caller.login.fault] : conn->cause;
    return problem;
}

const char *tf_gw_authenticate(tf_gw_conn *conn, tf_slice token)
{
    const char *problem = tf_login_authenticate(&conn->caller.login, conn->gateway->users, token, guest_bar(conn));
    conn->caller.standing = tf_login_standing(&conn->caller.login, conn->gateway->users);
    return note_cause(conn, problem);
}

void tf_gw_check_credentials(tf_gw_conn *conn)
{
    tf_login *login = &conn->caller.login;
    const char *problem = login->user == NULL ? NULL : tf_login_recheck(login, conn->gateway->users, guest_bar(conn));
    if (problem != NULL) {
        tf_gw_unauthorized(conn, "unauthorized", note_cause(conn, problem));
    } else {
        tf_caller_check_scope(&conn->caller, conn->gateway->users);
    }
    tf_gw_conn_wake(conn);
}

void tf_gw_unauthorized(tf_gw_conn *conn, const char *code, const char *reason)
{
    if (!conn->is_phoenix) {
        tf_gw_error(&(tf_gw_request){.conn = conn}, code, reason);
    }
    tf_gw_conn_close(conn, TF_GW_CLOSE_UNAUTHORIZED, reason);
}
