/* Who may log in, publish and read, as the session logic asks for it. logins.h has the relay's answers. Pure. */
#ifndef TF_NODE_MQTT_ACCESS_ACCESS_H
#define TF_NODE_MQTT_ACCESS_ACCESS_H

#include "node/hub/port.h"
#include "node/mqtt/topics/routes.h"

#define TF_MQTT_USER_MAX 1024u                       /* bytes of a user name, which is any UTF-8 */
#define TF_MQTT_CHAIN_LINK ((size_t)16)              /* bytes for each certificate in the summary of a chain */
#define TF_MQTT_CHAIN_MAX (102 * TF_MQTT_CHAIN_LINK) /* OpenSSL verifies up to 100 intermediate certificates */
#define TF_MQTT_CERTIFICATE_MAX (TF_MQTT_USER_MAX + TF_MQTT_CHAIN_MAX)

#define TF_MQTT_NAMESPACE_MARK 0x1fu /* a control character, which no user name has */
#define TF_MQTT_NAMESPACE_LEN 17u    /* the mark and 16 digits; see namespaces.h */

typedef struct tf_mqtt_logins tf_mqtt_logins;
typedef struct tf_mqtt_login tf_mqtt_login;

/* Wills store these numbers. */
typedef enum tf_mqtt_proof {
    TF_MQTT_ANONYMOUS = 0,
    TF_MQTT_BY_PASSWORD = 1,
    TF_MQTT_BY_CERTIFICATE = 2,
    TF_MQTT_BY_TOKEN = 3
} tf_mqtt_proof;

/* What is kept of a client's certificate. Both parts are empty without one, and in a will of release 0.3. */
typedef struct tf_mqtt_certificate {
    tf_slice common_name;
    tf_slice chain; /* see authorities.h */
} tf_mqtt_certificate;

/* Absent parts are empty. */
typedef struct tf_mqtt_credentials {
    tf_slice client_id; /* the assigned one, if the client sent none */
    tf_slice user;
    tf_slice password;
    bool has_certificate; /* verified against tls_ca */
    tf_mqtt_certificate certificate;
    /* The listener's name, or "" for [mqtt]. NULL, only to restore a login: it has the rights of all that admit it. */
    const char *listener;
    const char *bar; /* NULL, or the transport's own reason to refuse an anonymous client; static */
} tf_mqtt_credentials;

typedef struct tf_mqtt_identity {
    tf_mqtt_proof proof;
    tf_slice user; /* for the session's key; empty if anonymous. Show it with tf_mqtt_user_name. */
    tf_slice client_id;
    tf_mqtt_certificate certificate;
    tf_node_id id;         /* the origin of its sends, the same after a restart. Give its ports all_rights. */
    tf_port_rates *rates;  /* for its ports, which must not outlive the login */
    int64_t expires_ms;    /* since 1970: when the connection must end; INT64_MAX: never */
    const char *listener;  /* to restore the login with; NULL unless the relay has named listeners */
    uint32_t max_inflight; /* of its listener; 0: the default */
} tf_mqtt_identity;

/* The user of an identity, without the namespace that it may end with. */
static inline tf_slice tf_mqtt_user_name(tf_slice user)
{
    if (user.len > TF_MQTT_NAMESPACE_LEN && user.data[user.len - TF_MQTT_NAMESPACE_LEN] == TF_MQTT_NAMESPACE_MARK) {
        user.len -= TF_MQTT_NAMESPACE_LEN;
    }
    return user;
}

typedef struct tf_mqtt_access {
    /* Copies the credentials and queues their check. `owner` comes back from `next`. NULL: out of memory. */
    tf_mqtt_login *(*start)(tf_mqtt_logins *logins, const tf_mqtt_credentials *credentials, void *owner);
    /* Checks queued logins for about a millisecond. Call it once in a turn of the loop. True: come again at once. */
    bool (*run)(tf_mqtt_logins *logins);
    /* Takes the next finished check. *problem is NULL, or a static text for the log (CONNACK 5 or 0x87). */
    bool (*next)(tf_mqtt_logins *logins, void **owner, const char **problem);
    /* A login without a password, for a stored will or session. TF_ERR_USAGE: it is no longer admitted. TF_ERR_NOMEM. */
    tf_err (*restore)(tf_mqtt_login **out, tf_mqtt_logins *logins, tf_mqtt_proof proof,
                      const tf_mqtt_credentials *stored);
    /* Also while it is queued. NULL is fine. */
    void (*release)(tf_mqtt_login *login);

    /* The rest takes accepted logins. The identity lives as long as the login. */
    const tf_mqtt_identity *(*identity)(const tf_mqtt_login *login);
    /* After a reload. NULL, or why it is no longer admitted. It hashes no password, and ignores the expiry. */
    const char *(*recheck)(tf_mqtt_login *login);

    /* Rights, by the configuration in force. These allocate nothing, and hub handlers may call them. `topic` is the one
     * that the client sees. $SYS topics are read from the default channel. */
    bool (*may_publish)(tf_mqtt_login *login, tf_slice channel, tf_slice topic);
    bool (*may_read)(tf_mqtt_login *login, tf_slice channel, tf_slice topic);
    bool (*may_read_channel)(tf_mqtt_login *login, tf_slice channel); /* of a connected client, whatever its ACL */
    /* Takes a valid filter without $share/GROUP/. False: a deny line of the ACL file covers it, or the login may read
     * none of its channels. */
    bool (*may_subscribe)(tf_mqtt_login *login, const tf_mqtt_routes *routes, tf_slice filter);
} tf_mqtt_access;

#endif
