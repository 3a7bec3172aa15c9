/* Where the data directory is, for the commands that work on a store without a relay. */
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/cli/admin_get.h"
#include "node/cli/cli.h"
#include "node/store/postgres/postgres.h"
#include "node/sys/data_dir.h"

static void print_line(void *file, const char *line)
{
    (void)fprintf(file, "%s\n", line);
}

int tf_cli_load_config(const char *path, tf_config **out)
{
    if (path == NULL) {
        return tf_config_new(out) == TF_OK ? TF_EXIT_OK : TF_EXIT_INTERNAL;
    }
    tf_config_errors *errors = calloc(1, sizeof(*errors));
    tf_err err = errors == NULL ? TF_ERR_NOMEM : tf_config_load(out, path, errors);
    if (errors != NULL) {
        tf_config_report(errors, print_line, stderr);
    }
    free(errors);
    if (err != TF_OK) {
        return err == TF_ERR_USAGE ? TF_EXIT_CONFIG : TF_EXIT_INTERNAL;
    }
    return TF_EXIT_OK;
}

bool tf_cli_take_url(char url[TF_CONFIG_URL_MAX], const char *argument, char why[TF_WHY_MAX])
{
    size_t len = strlen(argument);
    if (len >= TF_CONFIG_URL_MAX) {
        (void)tf_why(why, "the URL is longer than %u bytes", TF_CONFIG_URL_MAX - 1);
        return false;
    }
    memcpy(url, argument, len + 1);
    memset((char *)(uintptr_t)argument, 'x', len);
    return tf_postgres_check_url(url, why) == TF_OK;
}

static int from_config(tf_cli_store *s, char data[TF_PATH_MAX])
{
    tf_config *config = NULL;
    int code = tf_cli_load_config(s->config_path, &config);
    if (code != TF_EXIT_OK) {
        return code;
    }
    bool in_memory = config->store.kind == TF_CONFIG_STORE_MEMORY;
    (void)snprintf(data, TF_PATH_MAX, "%s", config->data);
    bool in_database = config->store.kind == TF_CONFIG_STORE_POSTGRES;
    s->segment_size = config->has_log_sizes ? config->store.segment_size : 0;
    if (s->url != NULL) {
        memcpy(s->url, config->store.url, TF_CONFIG_URL_MAX);
    }
    if (s->config != NULL) {
        *s->config = config;
    } else {
        tf_config_free(config);
    }
    if (in_database && s->url == NULL) {
        tf_complain(s->command, "%s sets kind = postgres in [store]; use the tools of PostgreSQL, such as pg_dump%s",
                    s->config_path, s->config != NULL ? ", and copy the relay's key and secrets yourself" : "");
        return TF_EXIT_NEGATIVE;
    }
    if (in_memory) {
        tf_complain(s->command, "%s sets kind = memory in [store], so there is no store on disk", s->config_path);
        return TF_EXIT_NEGATIVE;
    }
    return TF_EXIT_OK;
}

int tf_cli_find_store(tf_cli_store *s)
{
    char data[TF_PATH_MAX] = "";
    char why[TF_WHY_MAX];
    (void)umask(S_IRWXG | S_IRWXO); /* SQLite makes files, too */
    int code = s->config_path == NULL ? TF_EXIT_OK : from_config(s, data);
    if (code != TF_EXIT_OK) {
        return code;
    }
    if (s->data != NULL) {
        (void)snprintf(data, sizeof(data), "%s", s->data);
    }
    if (data[0] == '\0' && tf_data_default_path(data, why) != TF_OK) {
        tf_complain(s->command, "%s", why);
        return TF_EXIT_NEGATIVE;
    }
    (void)snprintf(s->directory, sizeof(s->directory), "%s", data);
    (void)snprintf(s->path, sizeof(s->path), "%s/" TF_STORE_FOLDER, data);
    return TF_EXIT_OK;
}

void tf_cli_name_default_store(const tf_cli_store *s, const char *doing)
{
    char own[TF_PATH_MAX];
    char why[TF_WHY_MAX];
    const bool may_be_default = s->data == NULL && tf_data_default_path(own, why) == TF_OK;
    if (!may_be_default || strcmp(s->directory, own) != 0 || strcmp(own, TF_SERVICE_DATA) == 0) {
        return;
    }
    /* With sudo, the default data directory is root's own, although the user may mean that of the service. */
    if (access(TF_SERVICE_DATA, X_OK) == 0) {
        tf_complain(s->command, "%s the store in %s; for that of the service, add --data " TF_SERVICE_DATA, doing, own);
    } else if (getenv("STATE_DIRECTORY") == NULL) {
        tf_complain(s->command, "%s the store in %s; for another one, add --data DIR", doing, own);
    }
}

int tf_cli_store_exit(tf_err err)
{
    switch (err) {
    case TF_ERR_DAMAGED:
        return TF_EXIT_DAMAGED;
    case TF_ERR_USAGE:
    case TF_ERR_FULL:
    case TF_ERR_IO:
    case TF_ERR_AGAIN:
        return TF_EXIT_NEGATIVE;
    default:
        return TF_EXIT_INTERNAL;
    }
}
