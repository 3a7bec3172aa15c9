/* The files of a relay's data directory. The module named beside each one owns its format.
 *
 * Read a file with tf_data_read, and write it with tf_secret_file_replace, which is atomic and durable. A name that ends
 * with "-" takes a suffix. A new file needs a row here and an entry under FILES in the man page; a test compares them. */
#ifndef TF_NODE_SYS_DATA_DIR_H
#define TF_NODE_SYS_DATA_DIR_H

#include "node/sys/secret_file.h"

/* `twofold backup` copies these two and the secrets, and no others. */
#define TF_STORE_FOLDER "store"           /* node/store/disk */
#define TF_KEY_HISTORY_FILE "key-history" /* node/relay/key_history.c */

/* Secrets. The configuration can name other paths for them. */
#define TF_IDENTITY_FILE "key"              /* node/sys/keyfile.c */
#define TF_TOKEN_SECRET_FILE "token.secret" /* node/front/token_secret.c */
#define TF_ADMIN_TOKEN_FILE "admin.token"   /* node/admin/front.c */

/* For the commands on this machine. */
#define TF_ADMIN_NAME "admin.sock"          /* node/admin/socket.c */
#define TF_TOKEN_ISSUER_FILE "token.issuer" /* node/front/token_note.c */

/* Derived from earlier configurations. */
#define TF_FALLBACK_FILE "fallback.conf"        /* node/relay/fallback.c */
#define TF_LIFELINE_FILE "lifeline.conf"        /* node/relay/lifeline.c */
#define TF_FALLBACK_MARKER_FILE "admin.new"     /* node/relay/fallback.c */
#define TF_OWN_NAME_FILES "name-"               /* node/relay/renamed.c */
#define TF_STORE_NODE_IDS_FILE "store.node-ids" /* node/relay/key_history.c */
#define TF_MQTT_LOGINS_FILE "mqtt-logins"       /* node/mqtt/access/namespaces.c */

/* Learned while running. */
#define TF_ENROLLED_FILES "enrolled-"       /* node/relay/enroll.c */
#define TF_GROUP_FILE "group"               /* node/relay/group/follower.c */
#define TF_METERED_FILE "metered"           /* node/relay/meter/usage.c */
#define TF_MQTT_BRIDGE_FILES "mqtt-bridge-" /* node/mqtt/bridge/ledger.c */

/* It outlives the store, and is appended to. In a backup it would be as old as the store, and prevent the hold. */
#define TF_REGISTRY_COPY_FILE "registry-copy" /* node/relay/enrollment/copy.c */

/* Only with PostgreSQL. The last changes often, so it is overwritten in place. */
#define TF_STORE_CLOCK_FILE "store.clock"   /* node/runtime/storage.c */
#define TF_STORE_COMMIT_FILE "store.commit" /* node/store/postgres/last_commit.c */

/* It holds more than the system accepts, so a path that is too long fails instead of naming another file. */
typedef struct tf_data_path {
    char text[TF_PATH_MAX + 1];
} tf_data_path;

tf_data_path tf_data_path_of(const char *directory, const char *name);
tf_data_path tf_data_path_with(const char *directory, const char *name, const char *suffix);

/* Reads up to `cap` bytes into `room`. If the file cannot be opened, the result is {NULL, 0} and errno says why. */
tf_slice tf_data_read(const char *path, void *room, size_t cap);
/* Deletes a file durably. A missing file is fine. False: errno says why. */
bool tf_data_delete(const char *path);

#endif
