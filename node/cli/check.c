/* check: validates a configuration and the files that it names. It creates no file and opens no port. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/config/config_relays.h"
#include "node/relay/fronts.h"
#include "node/relay/key_history.h"
#include "node/store/postgres/postgres.h"

typedef struct checker {
    tf_config *config;
    tf_findings found;
    bool json;
} checker;

const tf_option tf_check_flags[] = {
    {'c', "config", "FILE", "configuration file to validate; see man twofold.conf", TF_TEXT(checker, found.path)},
    {0, "json", NULL, "print one JSON object on stdout (v = 1)", TF_FLAG(checker, json)},
    {0},
};

static bool is_missing(const char *path)
{
    return access(path, F_OK) != 0 && errno == ENOENT;
}

static void check_data(checker *c)
{
    struct stat status;
    char why[TF_WHY_MAX];
    if (stat(c->config->data, &status) == 0 ? !S_ISDIR(status.st_mode) : errno == ENOTDIR) {
        (void)tf_why(why, "%s is not a directory", c->config->data);
        tf_findings_error(&c->found, "[node] data", why);
    }
    if (c->config->store.kind == TF_CONFIG_STORE_POSTGRES &&
        tf_postgres_check_url(c->config->store.url, why) != TF_OK) {
        tf_findings_error(&c->found, "[store] url", why);
    }
}

static void check_previous_key(checker *c, const tf_identity *current)
{
    char why[TF_WHY_MAX];
    tf_identity *previous = NULL;
    if (c->config->previous_key[0] != '\0' &&
        tf_previous_key_load(&previous, c->config->previous_key, current, why) != TF_OK) {
        tf_findings_error(&c->found, "[node] previous_key", why);
    }
    tf_identity_free(previous);
}

/* The relay creates a missing key. Its data directory is usually closed to other users, which is no error. */
static void check_identity(checker *c)
{
    const tf_config *config = c->config;
    char path[TF_PATH_MAX + 8];
    char why[TF_WHY_MAX];
    tf_identity *identity = NULL;
    bool named = config->key[0] != '\0';
    (void)snprintf(path, sizeof(path), "%s%s", named ? config->key : config->data, named ? "" : "/" TF_IDENTITY_FILE);
    if (named ? is_missing(path) : (config->data[0] == '\0' || access(path, F_OK) != 0)) {
        check_previous_key(c, NULL);
        return;
    }
    if (tf_keyfile_load(&identity, path, why) != TF_OK) {
        tf_findings_error(&c->found, "[node] key", why);
        return;
    }
    check_previous_key(c, identity);
    const tf_config_peer *self = tf_config_find_peer(config, tf_identity_node_id(identity));
    if (self != NULL && self->has_uri) {
        (void)tf_why(why, "peer \"%s\" has this relay's own key, so it cannot be dialled", self->name);
        tf_findings_error(&c->found, "[peer] uri", why);
    }
    tf_identity_free(identity);
}

static void check_groups(checker *c)
{
    char why[TF_WHY_MAX];
    if (tf_config_check_groups(c->config, true, why) != TF_OK) {
        tf_findings_error(&c->found, "access list", why);
    } else if (tf_config_check_groups(c->config, false, why) != TF_OK) {
        tf_findings_warn(&c->found, "access list", why);
    }
}

static void print_line(void *file, const char *line)
{
    tf_put_escaped(file, tf_slice_str(line), false);
    (void)fputc('\n', file);
}

static json_t *report_of(const checker *c)
{
    const tf_config_errors *errors = &c->found.errors;
    json_t *findings = json_array();
    for (size_t i = 0; i < errors->count; i++) {
        tf_report_append(findings,
                         TF_OBJECT(tf_field_str("level", "error"), tf_field_uint("line", errors->list[i].line),
                                   tf_field_bytes("text", tf_slice_str(errors->list[i].text))));
    }
    for (size_t i = 0; i < errors->warning_count && i < TF_CONFIG_ERRORS_MAX; i++) {
        tf_report_append(findings, TF_OBJECT(tf_field_str("level", "warning"),
                                             tf_field_bytes("text", tf_slice_str(errors->warnings[i]))));
    }
    return TF_REPORT(tf_field_str("_path", c->found.path), tf_field_bool("valid", errors->count == 0),
                     tf_field_uint("error_count", errors->count + errors->more),
                     tf_field_uint("warning_count", errors->warning_count), tf_field_json("findings", findings));
}

static int check(checker *c, bool json)
{
    tf_err err = tf_config_load(&c->config, c->found.path, &c->found.errors);
    if (err == TF_OK) {
        check_data(c);
        check_identity(c);
        check_groups(c);
        tf_config_mqtt_warn_if_open(c->config, c->found.path, &c->found.errors);
        tf_config_warn_of_risks(c->config, c->found.path, &c->found.errors);
        tf_fronts_check(c->config, &c->found);
        tf_config_free(c->config);
    } else if (err != TF_ERR_USAGE) {
        tf_complain("check", "%s", tf_err_text(err));
        return TF_EXIT_INTERNAL;
    }
    if (!json) {
        tf_config_report(&c->found.errors, print_line, stderr);
    }
    tf_report_print(stdout, report_of(c), json, "[valid?{_path}: ok\n]");
    return tf_out_finish("check", c->found.errors.count == 0 ? TF_EXIT_OK : TF_EXIT_CONFIG);
}

int tf_cmd_check(int argc, char **argv)
{
    static checker c;
    tf_options o;
    if (!tf_options_parse(&o, tf_check_flags, argc, argv, &c)) {
        return TF_EXIT_USAGE;
    }
    if (c.found.path == NULL && o.operand_count == 1) {
        return tf_usage("check", "needs -c FILE, as in `twofold check -c %s`; for a store, use `twofold store check`",
                        o.operands[0]);
    }
    if (c.found.path == NULL || o.operand_count > 0) {
        return tf_usage("check", "name the configuration file with -c FILE; for a store, use `twofold store check`");
    }
    return check(&c, c.json);
}
