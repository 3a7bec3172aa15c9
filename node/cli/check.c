/* check: validates a configuration and the files that it names. It creates no file and opens no port. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/ssl.h>

#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/config/secret.h"
#include "node/gateway/token.h"
#include "node/http/socket.h"
#include "node/store/postgres/postgres.h"

typedef struct checker {
    const char *path;
    tf_config *config;
    tf_config_errors errors;
} checker;

static const tf_option options[] = {
    {'c', "config", "FILE", "configuration file to validate"},
    {0, "json", NULL, "print one JSON object on stdout (v = 1)"},
    {0, NULL, NULL, NULL},
};

const tf_option *tf_check_options(void)
{
    return options;
}

/* Used only for a file that has parsed, so the list has room. */
static void add_error(checker *c, const char *key, char why[TF_WHY_MAX])
{
    TF_ASSERT(c->errors.count < TF_CONFIG_ERRORS_MAX);
    (void)tf_withhold_secrets(why, true);
    (void)snprintf(c->errors.list[c->errors.count++].text, TF_CONFIG_TEXT_MAX, "%.160s: %.30s: %.310s", c->path, key,
                   why);
}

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
        add_error(c, "[node] data", why);
    }
    if (c->config->store.kind == TF_CONFIG_STORE_POSTGRES &&
        tf_postgres_check_url(c->config->store.url, why) != TF_OK) {
        add_error(c, "[store] url", why);
    }
}

/* The relay creates a missing key. Its data directory is usually closed to other users, which is no error. */
static void check_identity(checker *c)
{
    const tf_config *config = c->config;
    char path[TF_PATH_MAX + 8];
    char why[TF_WHY_MAX];
    tf_identity *identity = NULL;
    bool named = config->key[0] != '\0';
    (void)snprintf(path, sizeof(path), "%s%s", named ? config->key : config->data, named ? "" : "/key");
    if (named ? is_missing(path) : (config->data[0] == '\0' || access(path, F_OK) != 0)) {
        return;
    }
    if (tf_keyfile_load(&identity, path, why) != TF_OK) {
        add_error(c, "[node] key", why);
        return;
    }
    const tf_config_peer *self = tf_config_find_peer(config, tf_identity_node_id(identity));
    if (self != NULL && self->has_uri) {
        (void)tf_why(why, "peer \"%s\" has this relay's own key, so it cannot be dialled", self->name);
        add_error(c, "[peer] uri", why);
    }
    tf_identity_free(identity);
}

static void check_secret(checker *c, const char *key, const char *path, bool is_created_if_missing)
{
    char why[TF_WHY_MAX];
    tf_token_secret secret;
    if (!(is_created_if_missing && is_missing(path)) && tf_token_secret_load(&secret, path, false, why) != TF_OK) {
        add_error(c, key, why);
    }
    tf_wipe(&secret, sizeof(secret));
}

static void check_gateway(checker *c)
{
    const tf_config_gateway *gateway = &c->config->gateway;
    char why[TF_WHY_MAX];
    for (size_t i = 0; i < gateway->token_secrets.count; i++) {
        check_secret(c, "[gateway] token_secret", gateway->token_secrets.items[i], i == 0);
    }
    tf_token_keys keys = {0};
    if (tf_token_keys_load(&keys, &gateway->token_keys, why) != TF_OK) {
        add_error(c, "[gateway] token_key", why);
    }
    tf_token_keys_clear(&keys);
    if (gateway->tls_cert[0] != '\0') {
        SSL_CTX *tls = tf_socket_tls_new(gateway->tls_cert, gateway->tls_key, why);
        if (tls == NULL) {
            add_error(c, "[websocket] tls_cert, tls_key", why);
        }
        const char *problem = tls == NULL ? NULL : tf_socket_tls_problem(tls, tf_edge_wall_ms());
        if (problem != NULL && c->errors.warning_count++ < TF_CONFIG_ERRORS_MAX) {
            (void)snprintf(c->errors.warnings[c->errors.warning_count - 1], TF_CONFIG_TEXT_MAX,
                           "%.200s: warning: [websocket] tls_cert: %s", c->path, problem);
        }
        SSL_CTX_free(tls);
    }
}

static void print_line(void *file, const char *line)
{
    tf_put_escaped(file, tf_slice_str(line), false);
    (void)fputc('\n', file);
}

static json_t *report_of(const checker *c)
{
    const tf_config_errors *errors = &c->errors;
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
    return TF_REPORT(tf_field_str("_path", c->path), tf_field_bool("valid", errors->count == 0),
                     tf_field_uint("error_count", errors->count + errors->more),
                     tf_field_uint("warning_count", errors->warning_count), tf_field_json("findings", findings));
}

static int check(checker *c, bool json)
{
    tf_err err = tf_config_load(&c->config, c->path, &c->errors);
    if (err == TF_OK) {
        check_data(c);
        check_identity(c);
        check_gateway(c);
        if (c->config->admin.token_file[0] != '\0') {
            check_secret(c, "[admin] token_file", c->config->admin.token_file, true);
        }
        tf_config_free(c->config);
    } else if (err != TF_ERR_USAGE) {
        tf_complain("check", "%s", tf_err_text(err));
        return TF_EXIT_INTERNAL;
    }
    if (!json) {
        tf_config_report(&c->errors, print_line, stderr);
    }
    tf_report_print(stdout, report_of(c), json, "[valid?{_path}: ok\n]");
    return tf_out_finish("check", c->errors.count == 0 ? TF_EXIT_OK : TF_EXIT_CONFIG);
}

int tf_cmd_check(int argc, char **argv)
{
    static checker c;
    tf_options o;
    bool json = false;
    tf_options_init(&o, "check", options, argc, argv);
    for (int index; (index = tf_options_next(&o)) >= 0;) {
        if (options[index].letter == 'c') {
            c.path = o.value;
        } else {
            json = true;
        }
    }
    if (o.failed) {
        return TF_EXIT_USAGE;
    }
    if (c.path == NULL || o.operand_count > 0) {
        return tf_usage("check", "name the configuration file with -c FILE; for a store, use `twofold store check`");
    }
    return check(&c, json);
}
