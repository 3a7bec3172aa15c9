/* The users of a front end: which credentials it accepts (G1), and who is connected (G4). */
#ifndef TF_NODE_FRONT_USERS_H
#define TF_NODE_FRONT_USERS_H

#include "node/front/front.h"
#include "node/front/token.h"
#include "node/hub/port.h"

typedef struct tf_users tf_users;

/* Shared by the connections of one name, and kept after the last until its rate limits have recovered. */
typedef struct tf_user {
    tf_list_node in_list; /* of the active or the idle users */
    tf_port_rates rates;
    size_t uses;
    tf_node_id id;
    bool is_guest;
    char name[TF_USER_NAME_MAX + 1];
} tf_user;

typedef enum tf_login_fault {
    TF_LOGIN_OTHER,
    TF_LOGIN_NO_TOKEN,
    TF_LOGIN_INVALID,
    TF_LOGIN_EXPIRED,
    TF_LOGIN_AUDIENCE,
    TF_LOGIN_GUEST_BARRED,
    TF_LOGIN_DENIED
} tf_login_fault;

/* The credentials of one connection. It starts zeroed, and only users.c changes it. */
typedef struct tf_login {
    tf_user *user; /* NULL: not authenticated yet */
    char *token;   /* NULL: a guest */
    json_t *claims;
    tf_login_fault fault; /* of the last check, if it failed */
    char guest_name[TF_USER_NAME_MAX + 1];
    char tried_name[TF_USER_NAME_MAX + 1]; /* of the last check, if known */
} tf_login;

/* It is usable after a first prepare and reload, which mean the same as in tf_front_kind. NULL: out of memory. */
tf_users *tf_users_new(const tf_front_host *host, tf_hub *hub);
void tf_users_check(const tf_config *config, tf_findings *findings);
TF_MUST_CHECK tf_err tf_users_prepare(tf_users *users, const tf_config *config, char why[TF_WHY_MAX]);
void tf_users_reload(tf_users *users, bool is_accepted);
/* Release all logins first. NULL is fine. */
void tf_users_free(tf_users *users);

/* An access list of the configuration as the node takes it. The ids are written to *keys, which moves on. */
tf_hub_access tf_access_of(const tf_config *config, const tf_config_access *access, tf_node_id **keys);
/* The number of ids that tf_access_of writes. */
size_t tf_access_size(const tf_config *config, const tf_config_access *access);
/* Joins groups with commas, and a NUL after them, at *text, which moves on by tf_groups_size. */
tf_slice tf_groups_of(const tf_config_list *groups, char **text);
size_t tf_groups_size(const tf_config_list *groups);

/* By [gateway] deny or deny_name. */
bool tf_users_is_denied(const tf_users *users, tf_slice name);
bool tf_users_admit_guests(const tf_users *users);
/* Iterates over the connected users; start with NULL. */
const tf_user *tf_users_next(const tf_users *users, const tf_user *after);
/* True if `id` belongs to this user or guest. */
bool tf_users_is_id_of(const tf_users *users, const tf_node_id *id, bool is_guest, tf_slice name);

/* These two return NULL, or why the client is not authorized. An empty token asks for admission as a guest, and `bar`
 * is NULL or the front end's own reason to refuse one. A later token must be for the same user. */
const char *tf_login_authenticate(tf_login *login, tf_users *users, tf_slice token, const char *bar);
const char *tf_login_recheck(tf_login *login, tf_users *users, const char *bar);
/* Admits, or checks again, a client whose credentials the front end has verified itself. The name is 1 to
 * TF_ANY_USER_NAME_MAX bytes, and need not be a valid user name; tf_user has its beginning. */
const char *tf_login_admit(tf_login *login, tf_users *users, bool is_guest, tf_slice name);
tf_standing tf_login_standing(const tf_login *login, const tf_users *users);
/* False: the name is invalid. Without this call a guest gets a random name. */
bool tf_login_set_guest_name(tf_login *login, tf_slice name);
void tf_login_release(tf_login *login, tf_users *users);

#endif
