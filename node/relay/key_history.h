/* [node] previous_key, and the file `key-history` in the data directory. The file has three node ids, one on each line:
 * the relay's first, previous and current one. It keeps the first id after previous_key is removed. */
#ifndef TF_NODE_RELAY_KEY_HISTORY_H
#define TF_NODE_RELAY_KEY_HISTORY_H

#include "node/sys/data_dir.h"
#include "node/sys/keyfile.h"
#include "node/sys/log.h"

/* Reads the previous key, which must differ from `current` unless that is NULL. The caller frees *out, also after an
 * error. */
TF_MUST_CHECK tf_err tf_previous_key_load(tf_identity **out, const char *path, const tf_identity *current,
                                          char why[TF_WHY_MAX]);
/* Gives the identity its history, and updates the file. `previous_path` may be "". */
TF_MUST_CHECK tf_err tf_key_history_load(tf_identity *identity, const char *previous_path, const char *data,
                                         tf_log *log, char why[TF_WHY_MAX]);
/* Copies the file between two directories, if `from` has one and `to` has none. */
TF_MUST_CHECK tf_err tf_key_history_copy(const char *from, const char *to, char why[TF_WHY_MAX]);

#define TF_USED_KEYS_MAX 4u /* each one costs a pulled message a lookup */

/* The latest keys with which a relay has served its store. The current one is first. */
typedef struct tf_used_keys {
    size_t count;
    tf_node_id ids[TF_USED_KEYS_MAX];
} tf_used_keys;

/* Reads and updates the list, which is the file `store.node-ids`. Unlike `key-history`, it also covers a key that was
 * replaced without previous_key, so it grants nothing. A failure to save it is logged. */
tf_used_keys tf_key_history_note_use(const tf_identity *identity, const char *data, tf_log *log);

#endif
