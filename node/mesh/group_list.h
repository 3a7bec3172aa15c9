/* The list of a group's members, as a relay sends it and a member saves it (EXTENSIONS.md, "Groups"). Pure. */
#ifndef TF_NODE_MESH_GROUP_LIST_H
#define TF_NODE_MESH_GROUP_LIST_H

#include "node/base/name.h"
#include "proto/wire.h"

#define TF_GROUP_SERVICE "~group/"
#define TF_GROUP_MEMBERS_MAX 16u /* every pair has a session, so the idle traffic grows with the square */
#define TF_GROUP_LINE_MAX 256u   /* with its newline; leaves room for further words */
#define TF_GROUP_TEXT_MAX (TF_GROUP_MEMBERS_MAX * TF_GROUP_LINE_MAX + 1)

typedef struct tf_group_member {
    tf_node_id key;
    char name[TF_PEER_NAME_MAX + 1]; /* padded with zeros */
} tf_group_member;

typedef struct tf_group_list {
    tf_group_member members[TF_GROUP_MEMBERS_MAX];
    size_t count;
} tf_group_list;

/* These two take a line "NODE_ID NAME", or a whole list, from the front of *text. After an error nothing has changed.
 * TF_ERR_AGAIN: it is incomplete, and shorter than its maximum. TF_ERR_PEER_SYNTAX. */
TF_MUST_CHECK tf_err tf_group_line_read(tf_group_member *out, tf_slice *text);
TF_MUST_CHECK tf_err tf_group_list_read(tf_group_list *out, tf_slice *text);
void tf_group_line_write(tf_writer *w, const tf_group_member *member);
void tf_group_list_write(tf_writer *w, const tf_group_list *list);

bool tf_group_list_has(const tf_group_list *list, const tf_node_id *key);
/* NULL: no member has the name. */
const tf_group_member *tf_group_list_find(const tf_group_list *list, tf_slice name);
bool tf_group_list_eq(const tf_group_list *a, const tf_group_list *b);

#endif
