/* Who may log in, publish and read. Pure code may call everything from "logins" on. Not thread-safe. */
#ifndef TF_NODE_MQTT_ACCESS_H
#define TF_NODE_MQTT_ACCESS_H

#include "node/hub/port.h"
#include "node/mqtt/routes.h"

#define TF_MQTT_USER_MAX 1024u /* bytes of a user name, which is any UTF-8 */

struct tf_config;
struct tf_findings;
struct tf_front_host;

typedef struct tf_mqtt_access tf_mqtt_access;

/* -- for the front end --------------------------------------------------------------------------------------------- */

/* Routes that know the peers of the host's node. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_routes_of(tf_mqtt_routes **out, const struct tf_front_host *host,
                                       const struct tf_config *config);

/* It is usable after a first prepare and reload. These and check mean the same as in tf_front_kind, and cover the
 * password file, the ACL file and [gateway], but not the TLS files. NULL: out of memory. */
tf_mqtt_access *tf_mqtt_access_new(const struct tf_front_host *host, tf_hub *hub);
void tf_mqtt_access_check(const struct tf_config *config, struct tf_findings *findings);
TF_MUST_CHECK tf_err tf_mqtt_access_prepare(tf_mqtt_access *access, const struct tf_config *config,
                                            char why[TF_WHY_MAX]);
/* If accepted, call tf_mqtt_login_recheck for each login afterwards. */
void tf_mqtt_access_reload(tf_mqtt_access *access, bool is_accepted);
/* Free all logins first. NULL is fine. */
void tf_mqtt_access_free(tf_mqtt_access *access);

/* -- logins -------------------------------------------------------------------------------------------------------- */

typedef struct tf_mqtt_login tf_mqtt_login;

/* Wills store these numbers. */
typedef enum tf_mqtt_proof {
    TF_MQTT_ANONYMOUS = 0,
    TF_MQTT_BY_PASSWORD = 1,
    TF_MQTT_BY_CERTIFICATE = 2,
    TF_MQTT_BY_TOKEN = 3
} tf_mqtt_proof;

/* Absent parts are empty. */
typedef struct tf_mqtt_credentials {
    tf_slice client_id; /* the assigned one, if the client sent none */
    tf_slice user;
    tf_slice password;
    bool has_certificate; /* verified against tls_ca */
    tf_slice common_name;
    const char *bar; /* NULL, or the transport's own reason to refuse an anonymous client; static */
} tf_mqtt_credentials;

typedef struct tf_mqtt_identity {
    tf_mqtt_proof proof;
    tf_slice user; /* for the session's key and the metadata; empty if anonymous */
    tf_slice client_id;
    tf_node_id id;        /* the origin of its sends, the same after a restart. Give its ports all_rights. */
    tf_port_rates *rates; /* for its ports, which must not outlive the login */
    int64_t expires_ms;   /* since 1970: when the connection must end; INT64_MAX: never */
} tf_mqtt_identity;

/* Copies the credentials and queues their check. `owner` comes back from tf_mqtt_access_next. NULL: out of memory. */
tf_mqtt_login *tf_mqtt_login_start(tf_mqtt_access *access, const tf_mqtt_credentials *credentials, void *owner);
/* Checks queued logins for about a millisecond. Call it once in a turn of the loop. True: come again at once. */
bool tf_mqtt_access_run(tf_mqtt_access *access);
/* Takes the next finished check. *problem is NULL, or a static text for the log (CONNACK 5 or 0x87). */
bool tf_mqtt_access_next(tf_mqtt_access *access, void **owner, const char **problem);
/* A login without credentials, to send a will with. TF_ERR_USAGE: that user is no longer admitted. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_login_restore(tf_mqtt_login **out, tf_mqtt_access *access, tf_mqtt_proof proof,
                                           tf_slice user, tf_slice client_id);
/* Also while it is queued. NULL is fine. */
void tf_mqtt_login_free(tf_mqtt_login *login);

/* The rest takes accepted logins. The identity lives as long as the login. */
const tf_mqtt_identity *tf_mqtt_login_identity(const tf_mqtt_login *login);
/* NULL, or why the connection must end. It hashes no password. */
const char *tf_mqtt_login_recheck(tf_mqtt_login *login);

/* -- rights, by the configuration in force. These allocate nothing, and hub handlers may call them. ---------------- */

/* `topic` is the one that the client sees. $SYS topics are read from the default channel. */
bool tf_mqtt_may_publish(tf_mqtt_login *login, tf_slice channel, tf_slice topic);
bool tf_mqtt_may_read(tf_mqtt_login *login, tf_slice channel, tf_slice topic);
/* Takes a valid filter without $share/GROUP/. False (0x80 or 0x87): a deny line of the ACL file covers it, or the login
 * may read none of its channels. */
bool tf_mqtt_may_subscribe(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter);

/* True if a message from this origin may name this `user` in its metadata. */
bool tf_mqtt_access_is_user(const tf_mqtt_access *access, const tf_node_id *origin, tf_slice user);

#endif
