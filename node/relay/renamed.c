#include "node/relay/renamed.h"

#include <inttypes.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/runtime/node_api.h"
#include "node/runtime/warnings.h"
#include "node/sys/data_dir.h"

#define REMEDY "if the data directory is a copy, delete it; otherwise set [node] name "
#define HOST_NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
#define NAME_SIZE 256u       /* well above the longest name */
#define CONTAINER_ID_LEN 12u /* Docker and Podman use these hex digits as the default host name */

/* Without [node] name, a written warn or stop compares the kernel's host name, and pause the static one. */
typedef enum name_kind { CURRENT_NAME, STATIC_NAME, NAME_KINDS } name_kind;

typedef struct own_name {
    name_kind kind;
    char text[NAME_SIZE]; /* "": there is none */
} own_name;

/* -- the name ------------------------------------------------------------------------------------------------------ */

/* A container's runtime writes /etc/hostname, and may choose another name for each new container. */
static bool is_container_name(const char *name)
{
    const bool is_id = strlen(name) == CONTAINER_ID_LEN && strspn(name, "0123456789abcdef") == CONTAINER_ID_LEN;
    return is_id || getenv("container") != NULL || getenv("KUBERNETES_SERVICE_HOST") != NULL;
}

/* The first word of /etc/hostname outside comments, unless it does not identify the machine. */
static void read_static_host_name(char out[NAME_SIZE])
{
    char file[16 * NAME_SIZE];
    file[tf_data_read("/etc/hostname", file, sizeof(file) - 1).len] = '\0';
    const char *at = file + strspn(file, " \t\r\n");
    while (at[0] == '#') {
        at += strcspn(at, "\n");
        at += strspn(at, " \t\r\n");
    }
    (void)snprintf(out, NAME_SIZE, "%.*s", (int)strspn(at, HOST_NAME_CHARACTERS), at);
    if (tf_is_default_host_name(out) || is_container_name(out)) {
        out[0] = '\0';
    }
}

static own_name name_of(const tf_config *config, name_kind kind)
{
    own_name name = {.kind = kind};
    if (kind == STATIC_NAME && config->name[0] == '\0') {
        read_static_host_name(name.text);
    } else if (!tf_config_own_name(config, NULL, name.text)) {
        name.text[0] = '\0';
    }
    return name;
}

/* -- its record ---------------------------------------------------------------------------------------------------- */

/* The file holds the name that the node had when this key got its enrolled name. Release 0.8 knows only the first kind. */
static tf_data_path record_path(const char *data, const tf_node_id *self, const char *enrolled, name_kind kind)
{
    char suffix[17];
    const uint64_t hash = XXH3_64bits_withSeed(enrolled, strlen(enrolled), XXH3_64bits(self, sizeof(*self)) + kind);
    (void)snprintf(suffix, sizeof(suffix), "%016" PRIx64, hash);
    return tf_data_path_with(data, TF_OWN_NAME_FILES, suffix);
}

static void save_if_new(const tf_front_host *host, const char *enrolled, const own_name *name)
{
    char why[TF_WHY_MAX];
    uint8_t saved[NAME_SIZE];
    if (enrolled[0] == '\0' || name->text[0] == '\0') {
        return;
    }
    const tf_data_path path = record_path(host->data, tf_node_get_id(host->node), enrolled, name->kind);
    if (tf_data_read(path.text, saved, sizeof(saved)).len == 0 &&
        tf_secret_file_replace(path.text, tf_slice_str(name->text), why) != TF_OK) {
        TF_LOG(host->log, TF_LOG_WARN, "name_not_saved", NULL, tf_log_str("reason", why));
    }
}

typedef struct finding {
    own_name name;
    bool has_record;
    const char *enrolled; /* the name whose record differs; NULL: the node was not renamed */
    tf_on_rename effect;
} finding;

static finding compare(const tf_config *config, const char *data, const tf_node_id *self, tf_on_rename effect)
{
    uint8_t bytes[NAME_SIZE];
    finding f = {.name = name_of(config, effect == TF_ON_RENAME_PAUSE ? STATIC_NAME : CURRENT_NAME), .effect = effect};
    for (size_t i = 0; f.name.text[0] != '\0' && i < config->peer_count; i++) {
        const char *enrolled = config->peers[i].enrolled_name;
        if (enrolled[0] == '\0') {
            continue;
        }
        if (strcmp(f.name.text, enrolled) == 0) { /* the remedy can name only one of several */
            return (finding){.has_record = true};
        }
        const tf_slice saved = tf_data_read(record_path(data, self, enrolled, f.name.kind).text, bytes, sizeof(bytes));
        f.has_record = f.has_record || saved.len > 0;
        if (saved.len > 0 && !tf_slice_eq(saved, tf_slice_str(f.name.text))) {
            f.enrolled = enrolled;
        }
    }
    return f;
}

/* At the first start after release 0.8, the only record may be of a transient name, so a difference only warns. */
static finding examine(const tf_config *config, const char *data, const tf_node_id *self)
{
    const finding f = compare(config, data, self, config->on_rename);
    const bool lacks_static_record = f.name.kind == STATIC_NAME && f.name.text[0] != '\0' && !f.has_record;
    return lacks_static_record ? compare(config, data, self, TF_ON_RENAME_WARN) : f;
}

/* -- the consequences ---------------------------------------------------------------------------------------------- */

void tf_renamed_detect(tf_config *config, const char *data, const tf_node_id *self)
{
    static const char *const effects[] = {[TF_ON_RENAME_PAUSE] = "so its pulls are paused; " REMEDY "=",
                                          [TF_ON_RENAME_STOP] = "so it connects to nobody; " REMEDY "to",
                                          [TF_ON_RENAME_WARN] = "but keeps its enrolled name; " REMEDY "to"};
    const finding f = examine(config, data, self);
    config->pauses_pulls = f.enrolled != NULL && f.effect == TF_ON_RENAME_PAUSE;
    config->renamed[0] = '\0';
    if (f.enrolled != NULL) {
        (void)tf_why(config->renamed, "this node was renamed to %.64s, %s %s", f.name.text, effects[f.effect],
                     f.enrolled);
    }
}

void tf_renamed_review(const tf_front_host *host)
{
    char explanation[TF_EXPLANATION_MAX] = "";
    const tf_config *config = host->config;
    const bool is_renamed = config->renamed[0] != '\0';
    const finding f = is_renamed ? examine(config, host->data, tf_node_get_id(host->node)) : (finding){0};
    if (f.enrolled != NULL) {
        TF_LOG(host->log, TF_LOG_WARN, "renamed", NULL, tf_log_str("name", f.name.text),
               tf_log_str("enrolled_as", f.enrolled), tf_log_str("reason", config->renamed));
    }
    if (f.enrolled != NULL && config->pauses_pulls) {
        (void)snprintf(explanation, sizeof(explanation),
                       "it was renamed, so its pulls are paused; unless it is a copy, set [node] name = %s",
                       f.enrolled);
    }
    tf_node_set_warning(host->node, TF_WARNING_RENAMED, is_renamed);
    tf_node_explain_warning(host->node, TF_WARNING_RENAMED, explanation);
    for (name_kind kind = 0; kind < NAME_KINDS; kind++) {
        const own_name name = name_of(config, kind);
        for (size_t i = 0; i < config->peer_count; i++) {
            save_if_new(host, config->peers[i].enrolled_name, &name);
        }
    }
}
