/* peer: lists, changes and removes the enrolled peers and open invitations of a running relay. */
#include "node/base/roster.h"
#include "node/cli/admin_get.h"
#include "node/cli/report.h"
#include "node/cli/suggest.h"
#include "node/relay/enrollment/enrollment.h"

#define RESOURCE_MAX 128u

typedef struct command {
    tf_admin_client client;
    const char *groups;
    bool keeps_ticket;
} command;

const tf_option tf_peer_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "groups", "LIST", "set: all groups of the peer, separated by commas; '' for none", TF_TEXT(command, groups)},
    {0, "keep-ticket", NULL, "rm: leave open the ticket that the peer enrolled with", TF_FLAG(command, keeps_ticket)},
    {0, "json", NULL, "print one JSON object per line on stdout (v = 1)", TF_FLAG(tf_admin_client, json)},
    {0},
};

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL ? text : "";
}

/* Adds the fields that only the text shows. */
static void add_text_fields(json_t *row)
{
    char groups[TF_GROUPS_TEXT_MAX] = "-";
    size_t len = 0;
    const json_t *list = json_object_get(row, "groups");
    for (size_t i = 0; json_is_string(json_array_get(list, i)) && len < sizeof(groups); i++) {
        len += (size_t)snprintf(groups + len, sizeof(groups) - len, "%s%s", i > 0 ? "," : "",
                                json_string_value(json_array_get(list, i)));
    }
    (void)TF_REPORT_ADD(row, tf_field_str("_groups", groups));
}

static int width_of(const json_t *rows, const char *key, const char *title)
{
    size_t width = strlen(title);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        size_t len = strlen(text_of(json_array_get(rows, i), key));
        width = len > width && len <= TF_PEER_NAME_MAX ? len : width;
    }
    return (int)width;
}

static void print_table(const json_t *rows, bool has_peers)
{
    char layout[256];
    for (size_t i = 0; i < json_array_size(rows); i++) {
        add_text_fields(json_array_get(rows, i));
    }
    int name = width_of(rows, "name", "NAME");
    int groups = width_of(rows, "_groups", "GROUPS");
    int software = width_of(rows, "software", "SOFTWARE");
    if (has_peers) {
        (void)fprintf(tf_out(), "%-*s  %-*s  %-*s  %-20s  ID\n", name, "NAME", groups, "GROUPS", software, "SOFTWARE",
                      "LAST SEEN");
        (void)snprintf(layout, sizeof(layout),
                       "{name:-%d}  {_groups:-%d}  [software?{software:-%d}|{_none:-%d}]  "
                       "[connected?now                 |{last_seen_ms:-20d}]  {id}[needs_previous_key?  (needs the "
                       "previous key)]\n",
                       name, groups, software, software);
    } else {
        (void)fprintf(tf_out(), "%-16s  %-*s  %-*s  %7s  %7s  EXPIRES\n", "INVITE", name, "NAME", groups, "GROUPS",
                      "USED", "USES");
        (void)snprintf(layout, sizeof(layout),
                       "{id}  {name:-%d}  {_groups:-%d}  {used:7}  {uses:7}  [expires_ms?{expires_ms:d}|never]"
                       "[replace?  (replaces the peer)]\n",
                       name, groups);
    }
    tf_report_render(tf_out(), rows, layout);
}

void tf_cli_print_invitations(const json_t *rows)
{
    print_table(rows, false);
}

static int list(const tf_admin_client *client, bool has_peers)
{
    json_t *result = NULL;
    int code = tf_admin_client_call(client, "GET", has_peers ? TF_ROUTE_ENROLLED : TF_ROUTE_INVITATIONS, &result);
    const json_t *rows = json_object_get(result, "rows");
    for (size_t i = 0; client->json && i < json_array_size(rows); i++) {
        tf_report_print(tf_out(), json_incref(json_array_get(rows, i)), true, "");
    }
    if (!client->json && json_array_size(rows) > 0) {
        print_table(rows, has_peers);
    }
    json_decref(result);
    return code;
}

/* A new reference to the peer in a result, with the relays that have not confirmed its change. */
static json_t *changed_peer(const json_t *result)
{
    json_t *peer = json_incref(json_object_get(result, "peer"));
    (void)json_object_set(peer, "unconfirmed", json_object_get(result, "unconfirmed"));
    return peer;
}

static int set_groups(const tf_admin_client *client, const char *name, const char *groups)
{
    char resource[RESOURCE_MAX + TF_GROUPS_TEXT_MAX];
    json_t *result = NULL;
    size_t count = 0;
    for (tf_slice rest = tf_slice_str(groups), group; tf_groups_next(&rest, &group); count++) {
        if (!tf_peer_name_is_valid(group)) {
            return tf_usage("peer",
                            "--groups: '%.*s' is not a group's name: use " TF_PEER_NAME_RULE ", but not \"any\"",
                            (int)group.len, (const char *)group.data);
        }
    }
    if (count > TF_PEER_GROUPS_MAX) {
        return tf_usage("peer", "--groups: a peer can be in at most %u groups", TF_PEER_GROUPS_MAX);
    }
    (void)snprintf(resource, sizeof(resource), TF_ROUTE_SET "?name=%s&groups=%s", name, count > 0 ? groups : ",");
    int code = tf_admin_client_call(client, "POST", resource, &result);
    json_t *peer = changed_peer(result);
    if (peer != NULL) {
        add_text_fields(peer);
        tf_report_print(tf_out(), peer, client->json,
                        count > 0 ? "{name} is now in {_groups}\n" : "{name} is now in no group\n");
    }
    json_decref(result);
    return code;
}

static int remove_peer(const tf_admin_client *client, const char *name, bool keeps_ticket)
{
    char resource[RESOURCE_MAX];
    json_t *result = NULL;
    (void)snprintf(resource, sizeof(resource), TF_ROUTE_REMOVE "?name=%s%s", name,
                   keeps_ticket ? "&keep_ticket=yes" : "");
    int code = tf_admin_client_call(client, "POST", resource, &result);
    json_t *peer = changed_peer(result);
    if (peer != NULL) {
        bool is_open = json_is_true(json_object_get(result, "ticket_is_open"));
        (void)json_object_set(peer, "closed_ticket", json_object_get(result, "closed_ticket"));
        tf_report_print(tf_out(), TF_REPORT_ADD(peer, tf_field_bool("ticket_is_open", is_open)), client->json,
                        "removed {name}\n[closed_ticket?closed its ticket {closed_ticket}; machines that have not "
                        "enrolled yet need a new one\n]");
    }
    json_decref(result);
    return code;
}

static int resume(const tf_admin_client *client)
{
    json_t *result = NULL;
    const int code = tf_admin_client_call(client, "POST", TF_ROUTE_RESUME, &result);
    if (code == TF_EXIT_OK) {
        tf_report_print(tf_out(), TF_REPORT(tf_field_json("peers", json_incref(json_object_get(result, "peers")))),
                        client->json, "resumed; enrolled peers: {peers}\n");
    }
    json_decref(result);
    return code;
}

/* The operand is not echoed, because it may be a damaged ticket. */
static int revoke_invitation(const tf_admin_client *client, const char *operand)
{
    char resource[RESOURCE_MAX];
    char text[TF_INVITATION_ID_TEXT_MAX];
    uint64_t id = 0;
    json_t *result = NULL;
    if (!tf_invitation_id_parse(&id, tf_slice_str(operand))) {
        return tf_usage("peer", "INVITE must be a ticket, or an id from `twofold peer invites`");
    }
    (void)snprintf(resource, sizeof(resource), TF_ROUTE_REVOKE "?invitation=%s", tf_invitation_id_text(id, text));
    int code = tf_admin_client_call(client, "POST", resource, &result);
    json_t *invitation = json_incref(json_object_get(result, "invitation"));
    if (invitation != NULL) {
        tf_report_print(tf_out(), invitation, client->json, "revoked {id}\n");
    }
    json_decref(result);
    return code;
}

static int change(const command *c, const char *verb, const char *operand)
{
    if (strcmp(verb, "revoke") == 0) {
        return revoke_invitation(&c->client, operand);
    }
    if (!tf_peer_name_is_valid(tf_slice_str(operand))) {
        return tf_usage("peer", "'%s' is not a peer's name; `twofold peer ls` lists them", operand);
    }
    return c->groups != NULL ? set_groups(&c->client, operand, c->groups)
                             : remove_peer(&c->client, operand, c->keeps_ticket);
}

int tf_cmd_peer(int argc, char **argv)
{
    tf_options o;
    command c = {.client = {.command = "peer"}};
    if (!tf_options_parse(&o, tf_peer_flags, argc, argv, &c)) {
        return TF_EXIT_USAGE;
    }
    const char *verb = o.operand_count > 0 ? o.operands[0] : "";
    bool sets = strcmp(verb, "set") == 0;
    bool lists = o.operand_count == 1 && (strcmp(verb, "ls") == 0 || strcmp(verb, "invites") == 0);
    bool changes = o.operand_count == 2 && (sets || strcmp(verb, "rm") == 0 || strcmp(verb, "revoke") == 0);
    bool resumes = o.operand_count == 1 && strcmp(verb, "resume") == 0;
    if (!lists && !changes && !resumes) {
        return tf_usage("peer",
                        "expected one of: ls, rm NAME, invites, revoke INVITE, set NAME --groups LIST, resume%s",
                        tf_suggest_subcommand("peer", verb).text);
    }
    if (sets != (c.groups != NULL)) {
        return tf_usage("peer", sets ? "set needs --groups LIST; use '' for no group" : "--groups applies only to set");
    }
    if (c.keeps_ticket && strcmp(verb, "rm") != 0) {
        return tf_usage("peer", "--keep-ticket applies only to rm");
    }
    int code = tf_admin_client_locate(&c.client);
    if (code == TF_EXIT_OK) {
        code = resumes ? resume(&c.client)
               : lists ? list(&c.client, strcmp(verb, "ls") == 0)
                       : change(&c, verb, o.operands[1]);
    }
    return tf_out_finish("peer", code);
}
