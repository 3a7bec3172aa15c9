#include "node/cli/other_node.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "node/cli/admin_get.h"

/* A pipe cannot be read a second time. */
static FILE *open_regular(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISREG(status.st_mode) ? fopen(path, "re") : NULL;
}

static bool differ(const char *path, const char *other_path)
{
    FILE *one = open_regular(path);
    FILE *other = open_regular(other_path);
    bool is_different = false;
    for (int c = 0; one != NULL && other != NULL && c != EOF && !is_different;) {
        c = getc(one);
        is_different = c != getc(other);
    }
    if (one != NULL) {
        (void)fclose(one);
    }
    if (other != NULL) {
        (void)fclose(other);
    }
    return is_different;
}

/* The command has already printed the file's warnings. */
static bool lacks_data(const char *path)
{
    tf_config *config = NULL;
    tf_config_errors *errors = calloc(1, sizeof(*errors));
    const bool lacks = errors != NULL && tf_config_load(&config, path, errors) == TF_OK && config->data[0] == '\0';
    tf_config_free(config);
    free(errors);
    return lacks;
}

bool tf_cli_report_other_node(const char *command, const tf_cli_store *where, const char *socket_path,
                              const char *prefix)
{
    if (where->config_path == NULL || where->data != NULL) {
        return false;
    }
    json_t *answer = tf_admin_try_get(socket_path, "/api/v1/config");
    const char *file = json_string_value(json_object_get(answer, "file"));
    const bool is_other = file != NULL && differ(where->config_path, file) && lacks_data(where->config_path);
    if (is_other) {
        tf_complain(command, "%s: the node at %s runs %s, not %s; name your node with --data", prefix, socket_path,
                    file, where->config_path);
    }
    json_decref(answer);
    return is_other;
}
