#include "node/room/members.h"

#include "handshake/node_id.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/pattern_cursor.h"
#include "node/hub/readers.h"
#include "proto/amounts.h"

static uint64_t position_of(const tf_store_channel *channel, const tf_store_cursor *cursor)
{
    return cursor->epoch == channel->epoch ? cursor->next : 1;
}

/* The furthest cursor of the key's pulls. False: it has none. */
static bool find_pull(const tf_hub *hub, const tf_store_channel *channel, const tf_node_id *key, tf_store_cursor *out)
{
    bool is_found = false;
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(hub, channel->number, &at, &reader);) {
        const bool is_pull = reader.kind == TF_READER_PULL && tf_node_id_eq(&reader.cursor.owner, key);
        if (is_pull && (!is_found || position_of(channel, &reader.cursor) > position_of(channel, out))) {
            *out = reader.cursor;
            is_found = true;
        }
    }
    return is_found;
}

/* The first seq that no keeper holds for the other members. A writer may never meet a reader that uses a keeper. */
static uint64_t first_not_handed_over(const tf_hub *hub, const tf_store_channel *channel, const tf_audience *audience)
{
    uint64_t seq = 1;
    for (const tf_audience_member *m = audience->members; m < audience->members + audience->count; m++) {
        tf_store_cursor cursor;
        if (m->passes_on && find_pull(hub, channel, &m->member.key, &cursor) &&
            tf_cursor_is_of_section(cursor.name, tf_slice_str(TF_KEPT_UNREAD_SECTION))) {
            seq = tf_max(seq, position_of(channel, &cursor));
        }
    }
    return seq;
}

uint64_t tf_members_find_claim(tf_hub *hub, const tf_store_channel *channel, const tf_audience *audience,
                               const tf_audience_member *reader, tf_member_claim *out)
{
    const uint64_t handed_over = first_not_handed_over(hub, channel, audience);
    tf_store_cursor cursor;
    *out = (tf_member_claim){.is_reading = false};
    memcpy(out->name, reader->member.name, sizeof(out->name));
    if (!find_pull(hub, channel, &reader->member.key, &cursor)) {
        return handed_over;
    }
    out->is_reading = tf_hub_cursor_is_running(hub, channel->name, &cursor);
    const uint64_t seq = tf_max(position_of(channel, &cursor), channel->first);
    return tf_max(handed_over, seq <= channel->head ? tf_hub_cursor_after_skip(hub, channel->name, &cursor, seq) : seq);
}

void tf_member_claim_describe(const tf_member_claim *claim, char out[TF_WHY_MAX])
{
    if (claim->name[0] == '\0') {
        (void)tf_why(out, "the group's members, whose list this node lacks");
    } else {
        (void)tf_why(out, "the member %s", claim->name);
    }
}

static const tf_audience_member *find_member(const tf_audience *audience, const tf_node_id *key)
{
    for (size_t i = 0; i < audience->count; i++) {
        if (tf_node_id_eq(&audience->members[i].member.key, key)) {
            return &audience->members[i];
        }
    }
    return NULL;
}

/* A cursor that is behind the furthest one belongs to a pull with another target. */
bool tf_members_cover_cursor(const tf_hub *hub, const tf_store_channel *channel, const tf_audience *audience,
                             const tf_store_cursor *cursor)
{
    const tf_audience_member *reader = find_member(audience, &cursor->owner);
    tf_store_cursor furthest;
    if (reader == NULL || !tf_readers_is_bridge(&cursor->owner, cursor->name)) {
        return false;
    }
    return !reader->pulls || (find_pull(hub, channel, &cursor->owner, &furthest) &&
                              position_of(channel, cursor) == position_of(channel, &furthest));
}

bool tf_members_cover_pattern(const tf_audience *audience, const tf_store_cursor *pattern)
{
    return find_member(audience, &pattern->owner) != NULL && tf_pattern_cursor_is_of_pull(pattern);
}
