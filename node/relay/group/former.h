/* Tells the keys that have left the group from those of programs, which no list has either. It stores a note for each key
 * that has been a member. */
#ifndef TF_NODE_RELAY_GROUP_FORMER_H
#define TF_NODE_RELAY_GROUP_FORMER_H

#include "node/front/front.h"
#include "node/mesh/group_list.h"

/* Notes the listed keys, and those whose cursors show that they were listed. The store must be open. */
void tf_former_note_members(const tf_front_host *host, const tf_group_list *others);
/* The key has been a member, and is no peer of any kind now. The caller checks the list. */
bool tf_former_was_member(const tf_front_host *host, const tf_node_id *key);

#endif
