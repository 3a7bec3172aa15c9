#include "node/hub/former_name.h"

#define NAMES_MAX 16u /* of one key, newest first */
#define EVERYWHERE SIZE_MAX

typedef struct search {
    const tf_positions *positions;
    const tf_sender *sender;
    tf_slice name; /* of the sender */
    uint64_t origin;
    tf_slice target;
    uint64_t source;
    tf_position found;
} search;

static bool has_name_at(const search *s, size_t at)
{
    return s->target.len - at >= s->name.len && memcmp(s->target.data + at, s->name.data, s->name.len) == 0;
}

static void try_target(search *s, const tf_sender *sender, tf_slice target)
{
    const tf_position_key key = tf_position_key_of(sender, target, s->source);
    const tf_position position = tf_positions_get(s->positions, &key);
    if (position.generation != 0 && position.origin == s->origin && position.moved_ms >= s->found.moved_ms) {
        s->found = position;
    }
}

/* `place` is an offset in the target, or EVERYWHERE. The position may already have the present name, because a sender
 * can open its former target once more before it has applied that name. */
static void try_replaced(search *s, const tf_sender *former, size_t place)
{
    uint8_t bytes[TF_CHANNEL_NAME_MAX];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    for (size_t at = 0; at < s->target.len;) {
        if ((place == at || place == EVERYWHERE) && has_name_at(s, at)) {
            tf_wr_bytes(&w, tf_sender_bytes(former));
            at += s->name.len;
        } else {
            tf_wr_u8(&w, s->target.data[at++]);
        }
    }
    if (tf_wr_ok(&w)) {
        try_target(s, former, tf_slice_of(bytes, tf_wr_len(&w)));
        try_target(s, s->sender, tf_slice_of(bytes, tf_wr_len(&w)));
    }
}

/* A short name can also occur where the sender's rule has no {self}, so each place is tried alone too. */
static void try_name(search *s, const tf_sender *former)
{
    try_target(s, former, s->target);
    try_replaced(s, former, EVERYWHERE);
    for (size_t at = 0; at < s->target.len; at++) {
        if (has_name_at(s, at)) {
            try_replaced(s, former, at);
        }
    }
}

tf_position tf_former_name_find(const tf_positions *positions, const tf_sender *sender, uint64_t origin,
                                tf_slice target, uint64_t source)
{
    search s = {.positions = positions,
                .sender = sender,
                .name = tf_sender_bytes(sender),
                .origin = origin,
                .target = target,
                .source = source};
    const tf_sender *former = NULL;
    for (size_t i = 0; i < NAMES_MAX && (former = tf_positions_sender_of(positions, origin, i)) != NULL; i++) {
        if (!tf_slice_eq(tf_sender_bytes(former), s.name)) {
            try_name(&s, former);
        }
    }
    return s.found;
}
