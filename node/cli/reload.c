/* reload: makes a running relay reread its configuration, and reports the result. */
#include "node/cli/admin_get.h"

const tf_option tf_reload_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "json", NULL, "print the result as a JSON object (v = 1)", TF_FLAG(tf_admin_client, json)},
    {0},
};

static void report_each(const json_t *lines, const char *prefix)
{
    for (size_t i = 0; json_is_string(json_array_get(lines, i)); i++) {
        tf_complain("reload", "%s%s", prefix, json_string_value(json_array_get(lines, i)));
    }
}

int tf_cmd_reload(int argc, char **argv)
{
    tf_admin_client client;
    json_t *result = NULL;
    int code = tf_admin_client_init(&client, tf_reload_flags, argc, argv);
    code = code == TF_EXIT_OK ? tf_admin_client_ask(&client, "POST", "/api/v1/reload", &result) : code;
    if (code != TF_EXIT_OK) {
        return code;
    }
    code = json_is_true(json_object_get(result, "ok")) ? TF_EXIT_OK : TF_EXIT_CONFIG;
    if (!client.json) {
        report_each(json_object_get(result, "messages"), "");
        report_each(json_object_get(result, "needs_restart"), "restart the relay to apply ");
        if (code == TF_EXIT_OK) {
            (void)fputs("reloaded\n", tf_out());
        } else {
            tf_complain("reload", "the relay keeps its previous configuration");
        }
    }
    json_decref(result);
    return tf_out_finish("reload", code);
}
