#include "node/relay/renamed.h"

#include <inttypes.h>
#include <xxhash.h>

#include "node/runtime/node_api.h"
#include "node/runtime/warnings.h"
#include "node/sys/data_dir.h"

#define REMEDY "if the data directory is a copy, delete it; otherwise set [node] name to "
#define FILE_MAX 256u /* well above the longest name */

typedef enum history { UNSAVED, UNCHANGED, RENAMED } history;

/* The file holds the name that the node had when this key got its enrolled name. */
static void name_path(char out[TF_PATH_MAX], const char *data, const tf_node_id *self, const char *enrolled)
{
    const uint64_t hash = XXH3_64bits_withSeed(enrolled, strlen(enrolled), XXH3_64bits(self, sizeof(*self)));
    (void)snprintf(out, TF_PATH_MAX, "%.4000s/" TF_OWN_NAME_FILES "%016" PRIx64, data, hash);
}

static history compare(const char *path, const char *enrolled, const char *own)
{
    uint8_t bytes[FILE_MAX];
    if (enrolled[0] == '\0') {
        return UNCHANGED;
    }
    const tf_slice saved = tf_data_read(path, bytes, sizeof(bytes));
    if (saved.len == 0) {
        return UNSAVED;
    }
    return tf_slice_eq(saved, tf_slice_str(own)) || strcmp(own, enrolled) == 0 ? UNCHANGED : RENAMED;
}

void tf_renamed_detect(tf_config *config, const char *data, const tf_node_id *self)
{
    char path[TF_PATH_MAX];
    char own[TF_PEER_NAME_MAX + 1];
    const bool has_name = tf_config_own_name(config, NULL, own);
    for (size_t i = 0; has_name && i < config->peer_count; i++) {
        const char *enrolled = config->peers[i].enrolled_name;
        name_path(path, data, self, enrolled);
        if (compare(path, enrolled, own) == RENAMED) {
            (void)tf_why(config->renamed, "this node was renamed to %s, %s; " REMEDY "%s", own,
                         config->stops_on_rename ? "so it connects to nobody" : "but keeps its enrolled name",
                         enrolled);
        }
    }
}

void tf_renamed_review(const tf_front_host *host)
{
    char path[TF_PATH_MAX];
    char why[TF_WHY_MAX];
    char own[TF_PEER_NAME_MAX + 1];
    const tf_config *config = host->config;
    const bool has_name = tf_config_own_name(config, NULL, own);
    bool is_renamed = false;
    for (size_t i = 0; has_name && i < config->peer_count; i++) {
        const char *enrolled = config->peers[i].enrolled_name;
        name_path(path, host->data, tf_node_get_id(host->node), enrolled);
        const history found = compare(path, enrolled, own);
        if (found == UNSAVED && tf_secret_file_replace(path, tf_slice_str(own), why) != TF_OK) {
            TF_LOG(host->log, TF_LOG_WARN, "name_not_saved", NULL, tf_log_str("reason", why));
        } else if (found == RENAMED) {
            is_renamed = true;
            TF_LOG(host->log, TF_LOG_WARN, "renamed", NULL, tf_log_str("name", own),
                   tf_log_str("enrolled_as", enrolled),
                   tf_log_str("reason", tf_config_is_isolated(config) ? config->renamed : REMEDY "the enrolled name"));
        }
    }
    tf_node_set_warning(host->node, TF_WARNING_RENAMED, is_renamed);
}
