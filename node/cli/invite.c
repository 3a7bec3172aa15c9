/* invite: asks a running relay for a ticket. */
#include <inttypes.h>

#include "handshake/node_id.h"
#include "node/base/roster.h"
#include "node/cli/admin_get.h"
#include "node/relay/enrollment/enrollment.h"

typedef struct groups {
    size_t count;
    char names[TF_PEER_GROUPS_MAX][TF_PEER_NAME_MAX + 1];
} groups;

typedef char key_text[TF_NODE_ID_TEXT_LEN + 1];

typedef struct command {
    tf_admin_client client;
    groups groups;
    uint64_t uses;
    tf_time lifetime;
    tf_endpoint address; /* port 0: not given */
    key_text key;        /* "": not given */
    bool replaces;
} command;

static bool group_value(const tf_options *o, void *field)
{
    groups *g = field;
    if (!tf_peer_name_is_valid(tf_slice_str(o->value))) {
        return tf_option_error(o,
                               "'%s' is not a group's name: use " TF_PEER_NAME_RULE ", but not \"any\", and repeat "
                               "the option for each group",
                               o->value);
    }
    for (size_t i = 0; i < g->count; i++) {
        if (strcmp(g->names[i], o->value) == 0) {
            return true;
        }
    }
    if (g->count == TF_PEER_GROUPS_MAX) {
        return tf_option_error(o, "a peer can be in at most %u groups", TF_PEER_GROUPS_MAX);
    }
    (void)snprintf(g->names[g->count++], sizeof(g->names[0]), "%s", o->value);
    return true;
}

static bool address_value(const tf_options *o, void *field)
{
    char why[TF_WHY_MAX];
    return tf_endpoint_parse(field, tf_slice_str(o->value), false, why) == TF_OK || tf_option_error(o, "%s", why);
}

static bool key_value(const tf_options *o, void *field)
{
    tf_node_id id;
    if (tf_node_id_parse(&id, tf_slice_str(o->value)) != TF_OK) {
        return tf_option_error(o, "'%s' is not a node id; `twofold status` lists those of refused peers", o->value);
    }
    tf_node_id_format(&id, field);
    return true;
}

const tf_option tf_invite_flags[] = {
    TF_CLI_STORE_OPTIONS,
    {0, "group", "GROUP", "put the peer into this group; may be repeated",
     TF_FIELD(command, groups, groups, group_value)},
    {0, "uses", "N", "number of keys that a ticket without NAME admits (default: 1)",
     TF_COUNT(command, uses, 1, TF_INVITE_USES_MAX)},
    {0, "expires", "DURATION", "lifetime of the ticket, or never (default: 1d)",
     TF_DURATION_OR_NEVER(command, lifetime)},
    {0, "address", "HOST:PORT", "where peers reach this relay (default: [node] public_address, else its listener)",
     TF_FIELD(command, address, tf_endpoint, address_value)},
    {0, "replace", NULL, "the new key takes over the name, groups and cursors of the peer NAME",
     TF_FLAG(command, replaces)},
    {0, "key", "NODE_ID", "enroll this key as NAME at once, and print no ticket",
     TF_FIELD(command, key, key_text, key_value)},
    {0},
};

static int check_operands(const command *c, const tf_options *o)
{
    if (o->operand_count > 1) {
        return tf_usage("invite", "unexpected argument '%s'; a ticket has at most one NAME", o->operands[1]);
    }
    if (c->key[0] != '\0' && (o->operand_count == 0 || c->lifetime != TF_INVITE_LIFETIME || c->address.port != 0)) {
        return tf_usage("invite",
                        "--key needs a NAME, and makes no ticket to which --expires or --address could apply");
    }
    if (o->operand_count == 0) {
        return c->replaces ? tf_usage("invite", "--replace needs the NAME of the peer to replace") : TF_EXIT_OK;
    }
    if (!tf_peer_name_is_valid(tf_slice_str(o->operands[0]))) {
        return tf_usage("invite", "'%s' is not a peer's name: use " TF_PEER_NAME_RULE ", but not \"any\" or only dots",
                        o->operands[0]);
    }
    if (c->uses > 1) {
        return tf_usage("invite", c->replaces ? "--replace needs one use; leave out --uses"
                                              : "a ticket with a NAME has one use; leave out NAME or --uses");
    }
    return TF_EXIT_OK;
}

static const char *resource_of(const command *c, const char *name, char out[TF_ADMIN_LINE_MAX / 2])
{
    char group_list[TF_GROUPS_TEXT_MAX];
    char expires[32] = "never";
    char address[TF_ENDPOINT_TEXT_MAX] = "";
    if (c->lifetime != TF_NEVER) {
        (void)snprintf(expires, sizeof(expires), "%" PRIu64 "ms", c->lifetime / TF_MS);
    }
    int len = snprintf(out, TF_ADMIN_LINE_MAX / 2,
                       TF_ROUTE_INVITE "?name=%s&groups=%s&uses=%" PRIu64 "&expires=%s%s&key=%s&address=", name,
                       tf_groups_join(c->groups.names, c->groups.count, group_list), c->uses, expires,
                       c->replaces ? "&replace=yes" : "", c->key);
    for (const char *at = c->address.port != 0 ? tf_endpoint_format(&c->address, address) : ""; *at != '\0'; at++) {
        len += snprintf(out + len, 4, "%%%02X", (unsigned char)*at);
    }
    return out;
}

int tf_cmd_invite(int argc, char **argv)
{
    tf_options o;
    command c = {.client = {.command = "invite"}, .uses = 1, .lifetime = TF_INVITE_LIFETIME};
    char resource[TF_ADMIN_LINE_MAX / 2];
    json_t *result = NULL;
    int code = tf_options_parse(&o, tf_invite_flags, argc, argv, &c) ? check_operands(&c, &o) : TF_EXIT_USAGE;
    code = code == TF_EXIT_OK ? tf_admin_client_locate(&c.client) : code;
    if (code == TF_EXIT_OK) {
        const char *name = o.operand_count > 0 ? o.operands[0] : "";
        code = tf_admin_client_call(&c.client, "POST", resource_of(&c, name, resource), &result);
    }
    const char *ticket = json_string_value(json_object_get(result, "ticket"));
    if (ticket != NULL) {
        (void)fprintf(tf_out(), "%s\n", ticket);
    }
    json_decref(result);
    return tf_out_finish("invite", code);
}
