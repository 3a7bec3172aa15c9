#include "node/relay/key_history.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "handshake/identity.h"
#include "node/sys/secret_file.h"

enum { FIRST, PREVIOUS, CURRENT, IDS };

typedef char line[TF_NODE_ID_TEXT_LEN + 1];

tf_err tf_previous_key_load(tf_identity **out, const char *path, const tf_identity *current, char why[TF_WHY_MAX])
{
    tf_err err = tf_keyfile_load(out, path, why);
    if (err == TF_OK && current != NULL && tf_node_id_eq(tf_identity_node_id(*out), tf_identity_node_id(current))) {
        return tf_why(why, "it is the relay's current key; make a new one with `twofold keygen`");
    }
    return err;
}

/* A missing file leaves the ids as they are. */
static tf_err read_ids(const char *path, tf_node_id ids[IDS], char why[TF_WHY_MAX])
{
    line lines[IDS];
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return errno == ENOENT ? TF_OK : tf_why(why, "cannot read %s: %s", path, strerror(errno));
    }
    bool is_valid = fread(lines, sizeof(line), IDS, file) == IDS;
    (void)fclose(file);
    for (size_t i = 0; is_valid && i < IDS; i++) {
        is_valid = tf_node_id_parse(&ids[i], tf_slice_of(lines[i], TF_NODE_ID_TEXT_LEN)) == TF_OK;
    }
    return is_valid
               ? TF_OK
               : tf_why(why,
                        "%s is damaged; it must have the relay's first, previous and current node id, one on each line",
                        path);
}

static tf_err write_ids(const char *path, const tf_node_id ids[IDS], char why[TF_WHY_MAX])
{
    line lines[IDS];
    for (size_t i = 0; i < IDS; i++) {
        tf_node_id_format(&ids[i], lines[i]);
        lines[i][TF_NODE_ID_TEXT_LEN] = '\n';
    }
    return tf_secret_file_replace(path, tf_slice_of(lines, sizeof(lines)), why);
}

tf_err tf_key_history_copy(const char *from, const char *to, char why[TF_WHY_MAX])
{
    char source[TF_PATH_MAX + 16];
    char target[TF_PATH_MAX + 16];
    tf_node_id ids[IDS] = {{{0}}};
    (void)snprintf(source, sizeof(source), "%s/" TF_KEY_HISTORY_FILE, from);
    (void)snprintf(target, sizeof(target), "%s/" TF_KEY_HISTORY_FILE, to);
    if ((access(source, F_OK) != 0 && errno == ENOENT) || access(target, F_OK) == 0) {
        return TF_OK;
    }
    tf_err err = read_ids(source, ids, why);
    return err == TF_OK ? write_ids(target, ids, why) : err;
}

tf_err tf_key_history_load(tf_identity *identity, const char *previous_path, const char *data, tf_log *log,
                           char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX + 16];
    char cause[TF_WHY_MAX];
    tf_node_id saved[IDS] = {{{0}}};
    tf_identity *previous = NULL;
    (void)snprintf(path, sizeof(path), "%s/" TF_KEY_HISTORY_FILE, data);
    tf_err err = read_ids(path, saved, why);
    if (err != TF_OK) {
        return err;
    }
    if (previous_path[0] != '\0' && tf_previous_key_load(&previous, previous_path, identity, cause) != TF_OK) {
        tf_identity_free(previous);
        return tf_why(why, "[node] previous_key: %s", cause);
    }
    const tf_node_id *older = tf_identity_node_id(previous != NULL ? previous : identity);
    tf_node_id ids[IDS] = {*older, *older, *tf_identity_node_id(identity)};
    for (size_t i = 0; i < IDS; i++) { /* a file without either key was copied from another relay */
        if (tf_node_id_eq(&saved[i], &ids[PREVIOUS]) || tf_node_id_eq(&saved[i], &ids[CURRENT])) {
            ids[FIRST] = saved[FIRST];
        }
    }
    if (previous != NULL && memcmp(ids, saved, sizeof(ids)) != 0 && write_ids(path, ids, cause) != TF_OK) {
        TF_LOG(log, TF_LOG_WARN, "key_history_not_saved", NULL, tf_log_str("reason", cause));
    }
    tf_identity_set_history(identity, &previous, &ids[FIRST]);
    return TF_OK;
}
