/* The names that a group's member has for the programs on its machine: ~members, and MEMBER/NAME for the objects of
 * each member. Pure. */
#ifndef TF_NODE_HUB_MEMBERS_H
#define TF_NODE_HUB_MEMBERS_H

#include "node/hub/port.h"

typedef struct tf_member_object {
    tf_slice name;    /* at that member */
    bool is_own;      /* the member is this node */
    tf_conn *conn;    /* otherwise its session; NULL: it is away */
    bool is_starting; /* its programs may not have published their names again yet */
} tf_member_object;

/* Queries about the group. They must not change the hub. */
typedef struct tf_hub_group {
    /* False: the name is not a MEMBER/NAME that programs may call. */
    bool (*find_object)(void *ctx, tf_slice name, tf_member_object *out);
    /* The answer of ~members, valid until the next call. Empty: out of memory. */
    tf_slice (*list_members)(void *ctx);
    /* The key was a member, and the list that applies lacks it. */
    bool (*has_left)(void *ctx, const tf_node_id *key);
} tf_hub_group;

/* The table is borrowed. NULL: the node is in no group. */
void tf_hub_set_group(tf_hub *hub, const tf_hub_group *group, void *ctx);

/* -- for the hub -- */

bool tf_hub_members_init(tf_hub *hub);
void tf_hub_members_free(tf_hub *hub);
bool tf_hub_is_in_group(const tf_hub *hub);
bool tf_hub_members_has_left(const tf_hub *hub, const tf_node_id *key);
/* The object behind ~members. TF_LOCAL_NONE: for this caller, the name is an ordinary one. */
tf_local tf_hub_members_find_list(const tf_port_call *call, tf_slice name);
/* False: likewise. */
bool tf_hub_members_find_object(const tf_port_call *call, tf_slice name, tf_member_object *out);
/* Answers a lookup with the other member's answer. The router then carries calls, drops and revocations, as it does
 * between two clients. */
TF_MUST_CHECK tf_err tf_hub_members_pass_lookup(const tf_port_call *call, const tf_member_object *object);
/* In place of not_found, for a member that is starting. */
TF_MUST_CHECK tf_err tf_hub_members_refuse_as_starting(tf_rpc *rpc, tf_local promise);

#endif
