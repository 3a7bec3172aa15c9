/* enroll: presents a ticket, and saves its relay as a named remote. */
#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/sys/uri_remotes.h"

#define DEFERRALS_MAX 6u /* of the default timeout, while the relay asks for a retry */

typedef struct enroll {
    tf_cli cli;
    const char *remote;
    const char *name;
} enroll;

const tf_option tf_enroll_flags[] = {
    {0, "as", "REMOTE", "name of the remote to save (default: relay)", TF_TEXT(enroll, remote)},
    {0, "name", "NAME", "this node's name, unless the ticket has one (default: the host name)", TF_TEXT(enroll, name)},
    {'i', "identity", "FILE", "key file, created if it is missing (default: $XDG_CONFIG_HOME/twofold/key)",
     TF_TEXT(tf_cli, identity_path)},
    {0, "connect-timeout", "DURATION", "how long to try, or never (default: 10s, or 1m if the relay asks for a retry)",
     TF_DURATION_OR_NEVER(tf_cli, connect_timeout)},
    {0, "json", NULL, "print one JSON object on stdout (v = 1)", TF_FLAG(tf_cli, json)},
    {0},
};

static int present(const enroll *e, const char *ticket)
{
    const char *options[7] = {"as", e->remote};
    size_t count = 2;
    if (e->name != NULL) {
        options[count++] = "name";
        options[count++] = e->name;
    }
    if (e->cli.identity_path != NULL) {
        options[count++] = "identity";
        options[count] = e->cli.identity_path;
    }
    const tf_time given = e->cli.connect_timeout;
    const tf_time limit_ms = tf_time_min((given != 0 ? given : TF_CONNECT_TIMEOUT) / TF_MS, INT32_MAX);
    tf_err err = TF_OK;
    for (unsigned tries = 1;; tries++) {
        err = tf_enroll(ticket, options, given == TF_NEVER ? TF_FOREVER : (int)limit_ms);
        if (err == TF_OK) {
            return TF_EXIT_OK;
        }
        if (given != 0 || tries == DEFERRALS_MAX || strcmp(tf_error_code(), "unavailable") != 0) {
            break;
        }
        tf_complain("enroll", "waiting: %s", tf_error_text());
    }
    tf_complain("enroll", "%s", tf_error_text());
    if (strcmp(tf_error_code(), "unreachable") == 0) {
        tf_complain("enroll", "for a second machine, the relay needs --listen 0.0.0.0:7420, and the ticket needs that "
                              "relay's address, as in `twofold invite --address HOST:7420`");
    }
    return err == TF_ERR_IO ? TF_EXIT_NEGATIVE : (int)tf_exit_of(err);
}

static int report(const enroll *e)
{
    char text[TF_URI_TEXT_MAX] = "";
    tf_saved_remote saved = {.uri = ""};
    tf_relay_list relays;
    tf_target uri;
    if (tf_remotes_find(&saved, &relays, e->remote) && tf_target_parse_literal(&uri, saved.uri, NULL) == TF_OK) {
        (void)tf_target_format(&uri, text);
    }
    if (saved.enrolled[0] == '\0') {
        tf_complain("enroll", "the relay's configuration already has this key, so the ticket was not used");
    } else if (e->name != NULL && strcmp(e->name, saved.enrolled) != 0) {
        tf_complain("enroll", "--name was not used: the ticket or an earlier enrollment has named this key");
    }
    if (tf_is_default_host_name(saved.enrolled)) {
        tf_complain("enroll", "warning: " TF_DEFAULT_HOST_NAME_WARNING);
    }
    json_t *line = TF_REPORT(tf_field_if(saved.enrolled[0] != '\0', tf_field_str("name", saved.enrolled)),
                             tf_field_str("remote", e->remote), tf_field_str("uri", text));
    tf_report_print(stdout, line, e->cli.json, "[name?enrolled as {name}; ]saved the remote {remote}\n");
    return tf_out_finish("enroll", TF_EXIT_OK);
}

int tf_cmd_enroll(int argc, char **argv)
{
    tf_options o;
    enroll e = {.cli.command = "enroll", .remote = "relay"};
    char ticket[TF_TICKET_TEXT_MAX + TF_URI_TEXT_MAX] = "";
    if (!tf_options_parse(&o, tf_enroll_flags, argc, argv, &e)) {
        return TF_EXIT_USAGE;
    }
    if (o.operand_count != 1) {
        return tf_usage("enroll", "expected one ticket from `twofold invite`, or - to read it from stdin");
    }
    if (strcmp(o.operands[0], "-") == 0) {
        ticket[fread(ticket, 1, sizeof(ticket) - 1, stdin)] = '\0';
    } else {
        (void)snprintf(ticket, sizeof(ticket), "%s", o.operands[0]);
        tf_cli_hide_argument(o.operands[0], argc, argv);
    }
    const int code = present(&e, ticket);
    tf_wipe(ticket, sizeof(ticket));
    return code == TF_EXIT_OK ? report(&e) : code;
}

void tf_cli_hide_argument(const char *value, int argc, char **argv)
{
    const size_t len = strlen(value);
    for (int i = 0; i < argc; i++) {
        char *end = argv[i] + strlen(argv[i]);
        if (end == value + len) {
            memset(end - len, '*', len);
        }
    }
}
