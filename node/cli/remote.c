/* remote: saves, lists and removes named remotes. */
#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/cli/suggest.h"
#include "node/sys/uri_remotes.h"

const tf_option tf_remote_flags[] = {
    {'i', "identity", "FILE", "add: key file to use with this remote, created if it is missing",
     TF_TEXT(tf_cli, identity_path)},
    {0, "json", NULL, "ls: print one JSON object per line on stdout (v = 1)", TF_FLAG(tf_cli, json)},
    {0},
};

typedef struct listing {
    bool json;
    int code;
} listing;

static int failed(tf_err err, const char *why)
{
    tf_complain("remote", "%s", why);
    return err == TF_ERR_USAGE ? TF_EXIT_USAGE : TF_EXIT_NEGATIVE;
}

/* A damaged remote does not hide the others. */
static void print_remote(void *user, const char *name)
{
    listing *l = user;
    tf_target uri;
    char text[TF_URI_TEXT_MAX];
    char identity[TF_PATH_MAX];
    char why[TF_WHY_MAX];
    if (tf_target_resolve(&uri, name, identity, why) != TF_OK) {
        l->code = tf_remotes_has(name) ? failed(TF_ERR_DAMAGED, why) : l->code; /* else removed meanwhile */
        return;
    }
    json_t *report = TF_REPORT(tf_field_str("name", name), tf_field_str("uri", tf_target_format(&uri, text)),
                               tf_field_if(identity[0] != '\0', tf_field_bytes("identity", tf_slice_str(identity))),
                               tf_field_str("_identity", identity));
    tf_report_print(stdout, report, l->json, "{name:-12} {uri}[_identity?  {_identity}]\n");
}

static int list(bool json)
{
    char why[TF_WHY_MAX];
    listing l = {.json = json};
    tf_err err = tf_remotes_list(print_remote, &l, why);
    return tf_out_finish("remote", err == TF_OK ? l.code : failed(err, why));
}

static int add(tf_cli *cli, const char *name, const char *uri)
{
    char why[TF_WHY_MAX];
    tf_target parsed;
    if (tf_target_parse(&parsed, uri, why) != TF_OK || tf_remotes_check_new(name, why) != TF_OK) {
        return tf_usage("remote", "%s", why);
    }
    int code = cli->identity_path != NULL ? tf_cli_load_identity(cli) : TF_EXIT_OK;
    tf_identity_free(cli->identity);
    if (code != TF_EXIT_OK) {
        return code;
    }
    tf_err err = tf_remotes_add(name, uri, cli->identity_path, why);
    return err == TF_OK ? TF_EXIT_OK : failed(err, why);
}

int tf_cmd_remote(int argc, char **argv)
{
    tf_options o;
    tf_cli cli = {.command = "remote"};
    char why[TF_WHY_MAX];
    if (!tf_options_parse(&o, tf_remote_flags, argc, argv, &cli)) {
        return TF_EXIT_USAGE;
    }
    const char *verb = o.operand_count > 0 ? o.operands[0] : "ls";
    if (strcmp(verb, "add") == 0 && o.operand_count == 3 && !cli.json) {
        return add(&cli, o.operands[1], o.operands[2]);
    }
    if (strcmp(verb, "ls") == 0 && o.operand_count <= 1 && cli.identity_path == NULL) {
        return list(cli.json);
    }
    if (strcmp(verb, "rm") == 0 && o.operand_count == 2 && cli.identity_path == NULL && !cli.json) {
        tf_err err = tf_remotes_remove(o.operands[1], why);
        return err == TF_OK ? TF_EXIT_OK : failed(err, why);
    }
    return tf_usage("remote", "expected one of: add NAME URI [-i KEY], ls [--json], rm NAME%s",
                    tf_suggest_subcommand("remote", verb).text);
}
