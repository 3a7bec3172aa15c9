#include "node/relay/key_history.h"

#include <errno.h>
#include <unistd.h>

#include "handshake/identity.h"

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

/* Returns the number of ids before the first invalid line. `ids` has room for all lines. */
static size_t parse_ids(tf_slice text, tf_node_id *ids)
{
    size_t count = 0;
    while (count < text.len / sizeof(line) &&
           tf_node_id_parse(&ids[count], tf_slice_of(text.data + count * sizeof(line), TF_NODE_ID_TEXT_LEN)) == TF_OK) {
        count++;
    }
    return count;
}

/* A missing file leaves the ids as they are. */
static tf_err read_ids(const char *path, tf_node_id ids[IDS], char why[TF_WHY_MAX])
{
    line lines[IDS];
    const tf_slice text = tf_data_read(path, lines, sizeof(lines));
    if (text.data == NULL) {
        return errno == ENOENT ? TF_OK : tf_why(why, "cannot read %s: %s", path, strerror(errno));
    }
    return parse_ids(text, ids) == IDS
               ? TF_OK
               : tf_why(why,
                        "%s is damaged; it must have the relay's first, previous and current node id, one on each line",
                        path);
}

static tf_err write_ids(const char *path, const tf_node_id *ids, size_t count, char why[TF_WHY_MAX])
{
    static_assert(IDS <= TF_USED_KEYS_MAX, "both files fit");
    line lines[TF_USED_KEYS_MAX];
    for (size_t i = 0; i < count; i++) {
        tf_node_id_format(&ids[i], lines[i]);
        lines[i][TF_NODE_ID_TEXT_LEN] = '\n';
    }
    return tf_secret_file_replace(path, tf_slice_of(lines, count * sizeof(line)), why);
}

tf_err tf_key_history_copy(const char *from, const char *to, char why[TF_WHY_MAX])
{
    tf_node_id ids[IDS] = {{{0}}};
    const tf_data_path source = tf_data_path_of(from, TF_KEY_HISTORY_FILE);
    const tf_data_path target = tf_data_path_of(to, TF_KEY_HISTORY_FILE);
    if ((access(source.text, F_OK) != 0 && errno == ENOENT) || access(target.text, F_OK) == 0) {
        return TF_OK;
    }
    tf_err err = read_ids(source.text, ids, why);
    return err == TF_OK ? write_ids(target.text, ids, IDS, why) : err;
}

tf_err tf_key_history_load(tf_identity *identity, const char *previous_path, const char *data, tf_log *log,
                           char why[TF_WHY_MAX])
{
    char cause[TF_WHY_MAX];
    tf_node_id saved[IDS] = {{{0}}};
    tf_identity *previous = NULL;
    const tf_data_path path = tf_data_path_of(data, TF_KEY_HISTORY_FILE);
    tf_err err = read_ids(path.text, saved, why);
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
    if (previous != NULL && memcmp(ids, saved, sizeof(ids)) != 0 && write_ids(path.text, ids, IDS, cause) != TF_OK) {
        TF_LOG(log, TF_LOG_WARN, "key_history_not_saved", NULL, tf_log_str("reason", cause));
    }
    tf_identity_set_history(identity, &previous, &ids[FIRST]);
    return TF_OK;
}

static void add_used(tf_used_keys *keys, const tf_node_id *id)
{
    for (size_t i = 0; i < keys->count; i++) {
        if (tf_node_id_eq(&keys->ids[i], id)) {
            return;
        }
    }
    if (keys->count < TF_USED_KEYS_MAX) {
        keys->ids[keys->count++] = *id;
    }
}

tf_used_keys tf_key_history_note_use(const tf_identity *identity, const char *data, tf_log *log)
{
    char cause[TF_WHY_MAX];
    tf_node_id saved[TF_USED_KEYS_MAX] = {{{0}}};
    const tf_data_path path = tf_data_path_of(data, TF_STORE_NODE_IDS_FILE);
    line lines[TF_USED_KEYS_MAX];
    const size_t count = parse_ids(tf_data_read(path.text, lines, sizeof(lines)), saved);

    tf_used_keys keys = {0};
    add_used(&keys, tf_identity_node_id(identity));
    add_used(&keys, tf_identity_previous_id(identity));
    for (size_t i = 0; i < count; i++) {
        add_used(&keys, &saved[i]);
    }
    if (memcmp(keys.ids, saved, sizeof(saved)) != 0 && write_ids(path.text, keys.ids, keys.count, cause) != TF_OK) {
        TF_LOG(log, TF_LOG_WARN, "key_history_not_saved", NULL, tf_log_str("reason", cause));
    }
    return keys;
}
