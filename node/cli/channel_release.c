#include "node/cli/channel_release.h"

#include <unistd.h>

#include "handshake/node_id.h"
#include "node/base/name.h"
#include "node/cli/report.h"
#include "node/relay/unread.h"
#include "node/sys/edge_mem.h"

#define RESOURCE_MAX 512u
#define POLL_US 100000u           /* a few commits on a slow disk */
#define PATIENCE (60 * TF_SECOND) /* enough for the cursors of a million channels */

static int ask(const tf_admin_client *client, const char *resource, bool *is_found)
{
    json_t *result = NULL;
    const int code = tf_admin_client_call(client, "POST", resource, &result);
    *is_found = json_is_true(json_object_get(result, "found"));
    json_decref(result);
    return code;
}

/* Repeats the request until the relay no longer finds the reader. */
static int release(tf_admin_client *client, const char *resource)
{
    const tf_time deadline = tf_edge_now() + PATIENCE;
    bool is_found = false;
    int code = tf_admin_client_locate(client);
    if (code == TF_EXIT_OK) {
        code = ask(client, resource, &is_found);
    }
    if (code == TF_EXIT_OK && !is_found) {
        tf_complain("channel", "the relay has no such reader; `twofold status` shows the command for each one");
        return TF_EXIT_REFUSED;
    }
    while (is_found && tf_edge_now() < deadline) {
        (void)usleep(POLL_US);
        code = ask(client, resource, &is_found);
    }
    if (is_found) {
        tf_complain("channel", "the reader is still there; stop its program, and check that the store is writable");
        return TF_EXIT_TIMEOUT;
    }
    if (code == TF_EXIT_OK) {
        tf_report_print(tf_out(), TF_REPORT(tf_field_bool("forgotten", true)), client->json, "");
    }
    return tf_out_finish("channel", code);
}

int tf_channel_forget_cursor(tf_admin_client *client, const tf_options *o, const tf_node_id *owner)
{
    char resource[RESOURCE_MAX];
    char id[TF_NODE_ID_TEXT_LEN + 1];
    const bool has_name = o->operand_count == 3 && tf_cursor_name_is_valid(tf_slice_str(o->operands[2]));
    if (owner == NULL || (o->operand_count != 2 && !has_name)) {
        return tf_usage("channel", "expected forget-cursor --data DIR --owner NODEID PATTERN [NAME], without a URI");
    }
    if (!tf_cli_check_pattern("channel", o->operands[1])) {
        return TF_EXIT_USAGE;
    }
    tf_node_id_format(owner, id);
    (void)snprintf(resource, sizeof(resource), TF_ROUTE_FORGET_CURSOR "?owner=%s&pattern=%s&name=%s", id,
                   o->operands[1], has_name ? o->operands[2] : "");
    return release(client, resource);
}

int tf_channel_forget_session(tf_admin_client *client, const tf_options *o)
{
    char resource[RESOURCE_MAX];
    if (o->operand_count != 2 || !tf_client_id_is_valid(tf_slice_str(o->operands[1]))) {
        return tf_usage("channel", "forget-session needs the id of a session, as `twofold status` shows it");
    }
    (void)snprintf(resource, sizeof(resource), TF_ROUTE_FORGET_SESSION "?id=%s", o->operands[1]);
    return release(client, resource);
}
