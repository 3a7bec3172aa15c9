/* token: prints a token for a user of the WebSocket gateway. */
#include "node/front/token.h"

#include <sys/fsuid.h>
#include <unistd.h>

#include "node/base/pattern.h"
#include "node/cli/admin_get.h"

typedef struct command {
    tf_cli_store place;
    json_t *channels;
    tf_time lifetime;
    bool read_only;
    bool is_noted; /* the relay has named the secret, so it is not created here */
    char audience[TF_REALM_MAX + 1];
} command;

static bool channel_value(const tf_options *o, void *field)
{
    if (!tf_pattern_is_valid(tf_slice_str(o->value))) {
        return tf_option_error(o, "'%s' is not a channel name with the optional wildcards * and ?", o->value);
    }
    return json_array_append_new(*(json_t **)field, json_string(o->value)) == 0 || tf_option_error(o, "out of memory");
}

const tf_option tf_token_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "channel", "PATTERN", "limit the token to matching channels; may be repeated",
     TF_FIELD(command, channels, json_t *, channel_value)},
    {0, "read-only", NULL, "do not allow sending", TF_FLAG(command, read_only)},
    {0, "expires", "DURATION", "lifetime of the token, or never (default: 1d)",
     TF_DURATION_OR_NEVER(command, lifetime)},
    {0},
};

/* Without a configuration file, the relay's note in the data directory supplies the secret and the audience. */
static int find_secret(command *c, char path[TF_PATH_MAX + 16])
{
    char why[TF_WHY_MAX];
    tf_config *config = NULL;
    const tf_cli_store *place = &c->place;
    int code = tf_cli_load_config(place->config_path, &config);
    if (code != TF_EXIT_OK) {
        return code;
    }
    const char *data = place->data != NULL && place->data[0] != '\0' ? place->data : config->data;
    if (data[0] == '\0' && config->gateway.token_secrets.count == 0) {
        code = tf_admin_default_data("token", config->data);
    }
    if (code == TF_EXIT_OK && place->config_path == NULL && tf_token_note_read(&config->gateway, data, why) != TF_OK) {
        tf_complain("token", "%s", why);
        code = TF_EXIT_NEGATIVE;
    }
    c->is_noted = place->config_path == NULL && config->gateway.token_secrets.count > 0;
    memcpy(c->audience, config->gateway.audience, sizeof(c->audience));
    tf_token_secret_path(&config->gateway, data, path);
    tf_config_free(config);
    return code;
}

/* Root creates a missing secret as the owner of its directory, so that the relay can read it. */
static tf_err load_secret(tf_cli_store *place, const char *path, tf_token_secret *out, char why[TF_WHY_MAX])
{
    if (access(path, F_OK) != 0) {
        (void)snprintf(place->directory, sizeof(place->directory), "%.*s", (int)TF_PATH_MAX - 1, path);
        tf_cli_note_owner(place, true);
    }
    if (place->uid == 0) {
        return tf_token_secret_load(out, path, true, why);
    }
    (void)close(place->existing);
    int gid = setfsgid(place->gid);
    int uid = setfsuid(place->uid);
    tf_err err = tf_token_secret_load(out, path, true, why);
    (void)setfsuid((uid_t)uid);
    (void)setfsgid((gid_t)gid);
    return err;
}

static json_t *claims_of(const command *c, const char *user)
{
    json_t *claims = json_pack("{ss ss* sO* so*}", "sub", user, "aud", c->audience[0] != '\0' ? c->audience : NULL,
                               "channels", json_array_size(c->channels) > 0 ? c->channels : NULL, "read_only",
                               c->read_only ? json_true() : NULL);
    int64_t expires = (tf_edge_wall_ms() + (int64_t)(c->lifetime / TF_MS) + 999) / 1000;
    if (c->lifetime != TF_NEVER && json_object_set_new(claims, "exp", json_integer(expires)) != 0) {
        json_decref(claims);
        return NULL;
    }
    return claims;
}

static int issue(command *c, const char *user)
{
    char path[TF_PATH_MAX + 16];
    char why[TF_WHY_MAX] = "cannot sign the token";
    char token[TF_TOKEN_MAX + 1];
    tf_token_secret secret;
    int code = find_secret(c, path);
    if (code != TF_EXIT_OK) {
        return code;
    }
    bool is_missing = access(path, F_OK) != 0;
    tf_err err =
        c->is_noted ? tf_token_secret_load(&secret, path, false, why) : load_secret(&c->place, path, &secret, why);
    if (err == TF_OK && is_missing) {
        tf_complain("token", "created the new secret %s; if the relay uses another one, name its --data DIR or -c FILE",
                    path);
    }
    err = err != TF_OK ? err : tf_token_sign(claims_of(c, user), &secret, token);
    tf_wipe(&secret, sizeof(secret));
    if (err == TF_ERR_LIMIT_BYTES) {
        return tf_usage("token", "the token would be longer than %u bytes; use fewer --channel patterns", TF_TOKEN_MAX);
    }
    if (err != TF_OK) {
        tf_complain("token", "%s", why);
        return TF_EXIT_NEGATIVE;
    }
    (void)printf("%s\n", token);
    return tf_out_finish("token", TF_EXIT_OK);
}

int tf_cmd_token(int argc, char **argv)
{
    command c = {.place.command = "token", .channels = json_array(), .lifetime = 86400 * TF_SECOND};
    tf_options o;
    int code = TF_EXIT_USAGE;
    if (tf_options_parse(&o, tf_token_flags, argc, argv, &c)) {
        bool valid = o.operand_count == 1 && tf_user_name_is_valid(tf_slice_str(o.operands[0]));
        code = valid ? issue(&c, o.operands[0]) : tf_usage("token", "expected one USER of " TF_USER_NAME_RULE);
    }
    json_decref(c.channels);
    return code;
}
