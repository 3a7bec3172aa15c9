/* Keeps equal user names from different password files, or from different tls_ca files, apart in the keys of sessions.
 *
 * One file of each kind is the main one. Its users have no namespace, like those of tokens.
 * The namespace of any other file is derived from its path. The data directory has a note of the main files, so that
 * adding, removing or reordering listeners gives no sessions to the users of another file. */
#ifndef TF_NODE_MQTT_ACCESS_NAMESPACES_H
#define TF_NODE_MQTT_ACCESS_NAMESPACES_H

#include "node/front/front.h"
#include "node/mqtt/access/access.h"

typedef enum tf_mqtt_names_kind {
    TF_MQTT_PASSWORD_NAMES,
    TF_MQTT_CERTIFICATE_NAMES,
    TF_MQTT_NAMES_KINDS
} tf_mqtt_names_kind;

typedef struct tf_mqtt_main_file {
    char path[TF_PATH_MAX]; /* "": there has never been a file of this kind */
    bool is_of_unnamed;     /* [mqtt] had it when it was last used */
} tf_mqtt_main_file;

/* It starts zeroed. */
typedef struct tf_mqtt_namespaces {
    tf_mqtt_main_file main[TF_MQTT_NAMES_KINDS];
    bool is_loaded;
    bool needs_saving;
} tf_mqtt_namespaces;

/* To append to a user's name. */
typedef struct tf_mqtt_namespace {
    char text[TF_MQTT_NAMESPACE_LEN + 1]; /* "" for the main file */
} tf_mqtt_namespace;

/* Follows the configuration in force. It logs a warning if the note cannot be written, and tries again next time. */
void tf_mqtt_namespaces_update(tf_mqtt_namespaces *namespaces, const tf_front_host *host);
/* For the listener with this index. */
tf_mqtt_namespace tf_mqtt_namespace_of(const tf_mqtt_namespaces *namespaces, const tf_config *config, size_t index,
                                       tf_mqtt_names_kind kind);

#endif
