/* The claims of a group's members on a channel with keep_unread. A listed member that pulls the channel has one from the
 * first message on, and it stands for that member's cursor and patterns. */
#ifndef TF_ROOM_MEMBERS_H
#define TF_ROOM_MEMBERS_H

#include "node/hub/hub.h"
#include "node/mesh/group_list.h"
#include "node/sys/why.h"

typedef struct tf_audience_member {
    tf_group_member member;
    bool pulls;     /* false: its patterns and cursors match, but it takes nothing from the channel */
    bool passes_on; /* it is a keeper, and gives the messages to all the others that pull */
} tf_audience_member;

/* The members for which the group's list and pulls decide what a channel keeps. */
typedef struct tf_audience {
    bool has_group;  /* this node has a bridge to a group */
    bool is_unknown; /* members may pull it, but this node has no list */
    size_t count;
    tf_audience_member members[TF_GROUP_MEMBERS_MAX];
} tf_audience;

typedef struct tf_member_claim {
    char name[TF_PEER_NAME_MAX + 1]; /* empty: the list is unknown */
    bool is_reading;
} tf_member_claim;

/* Fills *out for one of the audience that pulls, and returns the first seq that this node must keep for it. */
uint64_t tf_members_find_claim(tf_hub *hub, const tf_store_channel *channel, const tf_audience *audience,
                               const tf_audience_member *reader, tf_member_claim *out);
void tf_member_claim_describe(const tf_member_claim *claim, char out[TF_WHY_MAX]);
/* True if that cursor of the channel has no claim of its own. */
bool tf_members_cover_cursor(const tf_hub *hub, const tf_store_channel *channel, const tf_audience *audience,
                             const tf_store_cursor *cursor);
/* The same for the cursor of a pattern. */
bool tf_members_cover_pattern(const tf_audience *audience, const tf_store_cursor *pattern);

#endif
