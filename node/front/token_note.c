/* The note from which `twofold token --data DIR` learns how the relay of that directory expects tokens to be signed. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/front/token.h"
#include "node/sys/secret_file.h"

#define NAME "token.issuer"

tf_err tf_token_note_write(const tf_config_gateway *config, const char *data, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX + 32];
    char fresh[TF_PATH_MAX + 32];
    bool has_secret = config->token_secrets.count > 0;
    (void)snprintf(path, sizeof(path), "%s/" NAME, data);
    (void)snprintf(fresh, sizeof(fresh), "%s/" NAME ".new", data);
    if (!has_secret && config->audience[0] == '\0') {
        return unlink(path) == 0 || errno == ENOENT ? TF_OK
                                                    : tf_why(why, "cannot remove %s: %s", path, strerror(errno));
    }
    char *secret = has_secret ? realpath(config->token_secrets.items[0], NULL) : NULL;
    char *text = tf_json_finish(json_pack("{ss* ss}", "token_secret", secret, "audience", config->audience));
    (void)unlink(fresh);
    tf_err err = text == NULL || (has_secret && secret == NULL) ? tf_why(why, "cannot make the contents of %s", path)
                                                                : tf_secret_file_create(fresh, tf_slice_str(text), why);
    if (err == TF_OK && rename(fresh, path) != 0) {
        err = tf_why(why, "cannot replace %s: %s", path, strerror(errno));
    }
    free(secret);
    free(text);
    return err;
}

tf_err tf_token_note_read(tf_config_gateway *config, const char *data, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX + 32];
    json_error_t error;
    (void)snprintf(path, sizeof(path), "%s/" NAME, data);
    if (access(path, F_OK) != 0) {
        return TF_OK;
    }
    json_t *note = json_load_file(path, 0, &error);
    if (note == NULL) {
        return tf_why(why, "cannot read %s: %s; name the relay's configuration with -c FILE", path, error.text);
    }
    tf_slice secret = tf_json_slice(tf_json_get(note, "token_secret"));
    tf_slice audience = tf_json_slice(tf_json_get(note, "audience"));
    tf_err err = audience.len == 0 ? TF_OK : tf_config_realm_set(config->audience, audience, why);
    if (err == TF_OK && secret.len > 0) {
        err = tf_config_list_add(&config->token_secrets, TF_LIST_PATHS, secret, why);
    }
    json_decref(note);
    return err;
}
