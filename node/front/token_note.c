/* The note from which `twofold token --data DIR` learns how the relay of that directory expects tokens to be signed. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/front/token.h"
#include "node/sys/data_dir.h"

tf_err tf_token_note_write(const tf_config_gateway *config, const char *data, char why[TF_WHY_MAX])
{
    const tf_data_path path = tf_data_path_of(data, TF_TOKEN_ISSUER_FILE);
    bool has_secret = config->token_secrets.count > 0;
    if (!has_secret && config->audience[0] == '\0') {
        return tf_data_delete(path.text) ? TF_OK : tf_why(why, "cannot remove %s: %s", path.text, strerror(errno));
    }
    char *secret = has_secret ? realpath(config->token_secrets.items[0], NULL) : NULL;
    char *text = tf_json_finish(json_pack("{ss* ss}", "token_secret", secret, "audience", config->audience));
    tf_err err = text == NULL || (has_secret && secret == NULL)
                     ? tf_why(why, "cannot make the contents of %s", path.text)
                     : tf_secret_file_replace(path.text, tf_slice_str(text), why);
    free(secret);
    free(text);
    return err;
}

tf_err tf_token_note_read(tf_config_gateway *config, const char *data, char why[TF_WHY_MAX])
{
    const tf_data_path path = tf_data_path_of(data, TF_TOKEN_ISSUER_FILE);
    json_error_t error;
    if (access(path.text, F_OK) != 0) {
        return TF_OK;
    }
    json_t *note = json_load_file(path.text, 0, &error);
    if (note == NULL) {
        return tf_why(why, "cannot read %s: %s; name the relay's configuration with -c FILE", path.text, error.text);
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
