/* ref: the references that a relay has in common with us, or with everybody (by its admin.sock). */
#include "node/admin/admin.h"
#include "node/cli/admin_get.h"
#include "node/cli/cli.h"
#include "node/cli/report.h"
#include "node/cli/suggest.h"
#include "node/front/json.h"

typedef struct ref {
    tf_cli cli;
    const char *data;  /* the relay's data directory; NULL: not said */
    const char *admin; /* the path of its socket; NULL: not said */
    bool has_header;
    bool is_whole; /* the last line came */
    int code;      /* -1: goes on */
} ref;

const tf_option tf_ref_flags[] = {
    {0, "data", "DIR", "list all connections of the local relay with this data directory", TF_TEXT(ref, data)},
    {0, "admin", "PATH", "like --data, but give the path of the admin socket (DIR/admin.sock)", TF_TEXT(ref, admin)},
    TF_CLI_COMMON_OPTIONS,
    {0},
};

/* -- the table ----------------------------------------------------------------------------------------------------- */

static void put_row(ref *r, json_t *row)
{
    if (!r->cli.json && !r->has_header) {
        tf_report_render(tf_out(), row,
                         "[peer?PEER         SESSION          ]"
                         "REF      KIND     ROLE    LOCAL    MENTIONED  RETIRED  REVOKED  COUNT\n");
    }
    r->has_header = true;
    tf_report_print(tf_out(), row, r->cli.json,
                    "[peer?{peer:-12} {session:-16} ]{ref:-8} {kind:-8} {role:-7} [local?{local:-8}|-       ] "
                    "{mentioned:-10} {retired:-8} [revoked?yes|no ]      {count}\n");
}

/* -- our own, by the relay ----------------------------------------------------------------------------------------- */

static json_t *own_row(const tf_ref_state *state)
{
    return TF_REPORT(tf_field_str("type", "ref"), tf_field_uint("ref", state->ref),
                     tf_field_str("kind", tf_ref_kind_of(state->ref) == TF_REF_OBJECT ? "object" : "promise"),
                     tf_field_str("role", state->is_export ? "export" : "import"), tf_field_uint("local", state->local),
                     tf_field_if(state->is_mentioned, tf_field_uint("mentioned", state->mentioned)),
                     tf_field_if(state->is_retired, tf_field_uint("retired", state->retired)),
                     tf_field_bool("revoked", state->is_revoked), tf_field_uint("count", state->count));
}

static int answered(ref *r, const tf_node_event *event)
{
    tf_result_refs page;
    tf_ref_state state;
    tf_slice bytes;
    if (event->code.len > 0) {
        tf_complain("ref", "refused: %.*s: %.*s", (int)event->code.len, (const char *)event->code.data,
                    (int)event->text.len, (const char *)event->text.data);
        return TF_EXIT_REFUSED;
    }
    if (tf_result_refs_read(event->data, &page) != TF_OK) {
        return tf_cli_error(&r->cli, TF_ERR_PEER_SYNTAX);
    }
    while (tf_items_next(&page.items, &bytes) && tf_ref_state_read(bytes, &state) == TF_OK) {
        put_row(r, own_row(&state));
    }
    if (page.next == 0) {
        return TF_EXIT_OK;
    }
    tf_err err = tf_peer_ask_refs(r->cli.peer, page.next, 0);
    return err == TF_OK ? -1 : tf_cli_error(&r->cli, err);
}

static int take(void *ctx, const tf_node_event *event)
{
    return event->type == TF_EVENT_ANSWER ? answered(ctx, event) : -1;
}

static int list_own(ref *r, const char *uri)
{
    int code = tf_cli_start(&r->cli, uri, NULL);
    if (code == TF_EXIT_OK) {
        code = tf_cli_error(&r->cli, tf_peer_ask_refs(r->cli.peer, 0, 0));
    }
    return code != TF_EXIT_OK ? code : tf_cli_run(&r->cli, take, r);
}

/* -- everybody's, by the socket ------------------------------------------------------------------------------------ */

/* Integers above 2^63, which Jansson cannot hold, become strings of their digits. NULL: the line is not JSON. */
static json_t *parse_line(tf_slice line)
{
    const char *problem = NULL;
    json_t *object = tf_json_parse(line, &problem);
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const tf_slice digits = tf_json_number(json_object_iter_value(at), line);
        if (digits.len > 0) {
            TF_REPORT_ADD(object, tf_field_text(json_object_iter_key(at), digits));
        }
    }
    return object;
}

static void put_summary(const json_t *summary)
{
    static const char *const names[] = {"session", "sent",          "received",        "processed",   "exports",
                                        "imports", "promises_ours", "promises_theirs", "retirements", "waiting",
                                        "records", "held",          "fences"};
    tf_report_render(tf_out(), summary, "# {type}");
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        char layout[64];
        if (json_object_get(summary, names[i]) != NULL) {
            (void)snprintf(layout, sizeof(layout), " %s {%s}", names[i], names[i]);
            tf_report_render(tf_out(), summary, layout);
        }
    }
    (void)putchar_unlocked('\n');
}

static void put_as_text(ref *r, tf_slice line)
{
    json_t *object = parse_line(line);
    if (tf_json_is(json_object_get(object, "type"), "ref")) {
        const tf_slice peer = tf_json_slice(json_object_get(object, "peer"));
        put_row(r, TF_REPORT_ADD(object, tf_field_text("peer", tf_slice_of(peer.data, peer.len < 12 ? peer.len : 12))));
    } else if (object != NULL) {
        put_summary(object);
        json_decref(object);
    }
}

static bool put_line(void *ctx, const char *line, size_t len)
{
    ref *r = ctx;
    bool broken_pipe = false;
    r->is_whole = strstr(line, "\"type\":\"node\"") != NULL; /* --json copies long lists without parsing them */
    if (r->cli.json) {
        (void)fwrite(line, 1, len, tf_out());
    } else {
        put_as_text(r, tf_slice_of(line, len));
    }
    if (ferror(stdout) != 0 && !tf_out_flush("ref", &broken_pipe)) {
        r->code = broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
    }
    return r->code < 0;
}

static int list_all(ref *r)
{
    char path[TF_PATH_MAX];
    bool broken_pipe = false;
    (void)snprintf(path, sizeof(path), "%s%s%s", r->admin != NULL ? r->admin : r->data, r->admin != NULL ? "" : "/",
                   r->admin != NULL ? "" : TF_ADMIN_NAME);
    int code = tf_admin_get("ref", path, "/refs", put_line, r);
    if (r->code >= 0) {
        return r->code;
    }
    if (!tf_out_flush("ref", &broken_pipe)) {
        return broken_pipe ? TF_EXIT_OK : TF_EXIT_NEGATIVE;
    }
    if (code == TF_EXIT_OK && !r->is_whole) {
        tf_complain("ref", "the relay closed the connection before the list was complete");
        return TF_EXIT_NEGATIVE;
    }
    return code;
}

/* -- the command line ---------------------------------------------------------------------------------------------- */

static int check(const ref *r, tf_options *o)
{
    if (o->operand_count == 0 || strcmp(o->operands[0], "ls") != 0) {
        const char *typed = o->operand_count == 0 ? "" : o->operands[0];
        return tf_usage("ref", "unknown subcommand '%s': expected ls%s", typed,
                        tf_suggest_subcommand("ref", typed).text);
    }
    const char *usage = "ls needs one of: a URI (twofold ref ls URI), --data DIR, --admin PATH";
    if (r->data == NULL && r->admin == NULL) {
        return tf_cli_operands(o, 1, 0, 0, usage) ? TF_EXIT_OK : TF_EXIT_USAGE;
    }
    return o->operand_count == 1 && (r->data == NULL || r->admin == NULL) ? TF_EXIT_OK : tf_usage("ref", "%s", usage);
}

int tf_cmd_ref(int argc, char **argv)
{
    tf_options o;
    ref r = {.cli = {.command = "ref"}, .code = -1};
    if (!tf_options_parse(&o, tf_ref_flags, argc, argv, &r)) {
        return TF_EXIT_USAGE;
    }
    int code = check(&r, &o);
    if (code == TF_EXIT_OK) {
        code = o.operand_count == 2 ? list_own(&r, o.operands[1]) : list_all(&r);
    }
    code = tf_cli_end(&r.cli, code);
    return code;
}
