#include "node/mqtt/access/namespaces.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <xxhash.h>

#include "node/sys/data_dir.h"

/* The note has a line for each kind: 1 or 0 for is_of_unnamed, a space, and the path. */
#define NOTE_LINE_MAX (TF_PATH_MAX + sizeof("1 \n"))

static const char *path_of(const tf_config *config, size_t index, tf_mqtt_names_kind kind)
{
    const tf_config_mqtt_listener *listener = tf_config_mqtt_listener_at(config, index);
    return kind == TF_MQTT_PASSWORD_NAMES ? listener->password_file : listener->tls_ca;
}

static bool is_same_file(const char *a, const char *b)
{
    struct stat of_a;
    struct stat of_b;
    return strcmp(a, b) == 0 ||
           (stat(a, &of_a) == 0 && stat(b, &of_b) == 0 && of_a.st_dev == of_b.st_dev && of_a.st_ino == of_b.st_ino);
}

/* The index of the first listener that has this file, or with "" any file of the kind. SIZE_MAX: there is none. */
static size_t first_with(const tf_config *config, tf_mqtt_names_kind kind, const char *path)
{
    for (size_t i = 0; i <= config->mqtt.named_count; i++) {
        const char *own = path_of(config, i, kind);
        if (own[0] != '\0' && (path[0] == '\0' || is_same_file(own, path))) {
            return i;
        }
    }
    return SIZE_MAX;
}

/* -- the note ------------------------------------------------------------------------------------------------------ */

static void load(tf_mqtt_namespaces *namespaces, const char *note)
{
    char line[NOTE_LINE_MAX];
    FILE *file = fopen(note, "re");
    if (file == NULL) {
        return;
    }
    for (size_t kind = 0; kind < TF_MQTT_NAMES_KINDS && fgets(line, sizeof(line), file) != NULL; kind++) {
        const size_t len = strcspn(line, "\n");
        if (line[len] == '\n' && len >= 2 && len - 2 < TF_PATH_MAX) {
            namespaces->main[kind].is_of_unnamed = line[0] == '1';
            memcpy(namespaces->main[kind].path, line + 2, len - 2);
        }
    }
    (void)fclose(file);
}

static tf_err save(const tf_mqtt_namespaces *namespaces, const char *note, char why[TF_WHY_MAX])
{
    char text[TF_MQTT_NAMES_KINDS * NOTE_LINE_MAX];
    size_t len = 0;
    for (size_t kind = 0; kind < TF_MQTT_NAMES_KINDS; kind++) {
        const tf_mqtt_main_file *file = &namespaces->main[kind];
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%d %s\n", file->is_of_unnamed, file->path);
    }
    return tf_secret_file_replace(note, tf_slice_of(text, len), why);
}

/* -- namespaces ---------------------------------------------------------------------------------------------------- */

/* A file stays the main one while any listener has it. Only [mqtt] can replace it with another.
 * Returns true if anything has changed. */
static bool follow(tf_mqtt_main_file *file, const tf_config *config, tf_mqtt_names_kind kind)
{
    size_t index = first_with(config, kind, file->path);
    if (index == SIZE_MAX && file->is_of_unnamed && path_of(config, 0, kind)[0] != '\0') {
        index = 0;
    }
    if (index == SIZE_MAX) {
        return false;
    }
    const char *path = path_of(config, index, kind);
    const bool has_changed = file->is_of_unnamed != (index == 0) || strcmp(file->path, path) != 0;
    file->is_of_unnamed = index == 0;
    (void)snprintf(file->path, sizeof(file->path), "%s", path);
    return has_changed;
}

void tf_mqtt_namespaces_update(tf_mqtt_namespaces *namespaces, const tf_front_host *host)
{
    const tf_data_path note = tf_data_path_of(host->data, TF_MQTT_LOGINS_FILE);
    char why[TF_WHY_MAX];
    if (!namespaces->is_loaded) {
        load(namespaces, note.text);
        namespaces->is_loaded = true;
    }
    for (size_t kind = 0; kind < TF_MQTT_NAMES_KINDS; kind++) {
        if (follow(&namespaces->main[kind], host->config, (tf_mqtt_names_kind)kind)) {
            namespaces->needs_saving = true;
        }
    }
    if (namespaces->needs_saving && save(namespaces, note.text, why) != TF_OK) {
        TF_LOG(host->log, TF_LOG_WARN, "mqtt_note_failed", NULL, tf_log_str("why", why));
        return;
    }
    namespaces->needs_saving = false;
}

tf_mqtt_namespace tf_mqtt_namespace_of(const tf_mqtt_namespaces *namespaces, const tf_config *config, size_t index,
                                       tf_mqtt_names_kind kind)
{
    tf_mqtt_namespace out = {""};
    const char *path = path_of(config, index, kind);
    if (path[0] != '\0' && !is_same_file(path, namespaces->main[kind].path)) {
        path = path_of(config, first_with(config, kind, path), kind); /* one spelling for each file */
        (void)snprintf(out.text, sizeof(out.text), "%c%016" PRIx64, (char)TF_MQTT_NAMESPACE_MARK,
                       (uint64_t)XXH3_64bits(path, strlen(path)));
    }
    return out;
}
