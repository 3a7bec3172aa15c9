#include "node/hub/worker_shares.h"

#include "node/hub/hub_internal.h"
#include "proto/amounts.h"

#define DIGEST_LEN 16u
#define INDEX_LEN 5u
#define NAME_LEN (DIGEST_LEN + INDEX_LEN)

static_assert(TF_PATTERN_SHARES_MAX < 1u << 4 * INDEX_LEN, "every index must fit");

static tf_slice name_of(uint64_t digest, uint32_t index, uint8_t out[NAME_LEN])
{
    tf_hex16(index, out + NAME_LEN - 16);
    tf_hex16(digest, out);
    return tf_slice_of(out, NAME_LEN);
}

static tf_pattern_share share_of(const tf_store_cursor *record)
{
    return (tf_pattern_share){.index = (uint32_t)record->epoch, .count = (uint32_t)(record->epoch >> 32)};
}

/* Iterates over the records of the pattern whose name has this digest. *position starts at 0. */
static bool next_record(tf_hub *hub, const tf_node_id *owner, uint64_t digest, size_t *position, tf_store_cursor *out)
{
    uint8_t name[NAME_LEN];
    while (tf_pattern_records_next(hub, owner, position, out)) {
        if (tf_slice_eq(out->name, name_of(digest, share_of(out).index, name))) {
            return true;
        }
    }
    return false;
}

static void delete_record(tf_hub *hub, const tf_store_cursor *record)
{
    tf_pattern_record_put(hub, (tf_store_cursor){.owner = record->owner, .name = record->name});
}

void tf_worker_shares_note_watch(const tf_port_call *call, const tf_args_watch *watch)
{
    tf_hub *hub = call->hub;
    const tf_node_id *owner = &call->port->config.id;
    const tf_pattern_share share = watch->share;
    uint8_t name[TF_CURSOR_NAME_MAX];
    const tf_slice pattern_name = tf_pattern_cursor_name(watch, name);
    const uint64_t digest = tf_store_digest(pattern_name);
    bool is_new = share.count != 0;
    tf_store_cursor record;
    for (size_t at = 0; next_record(hub, owner, digest, &at, &record);) {
        if (share_of(&record).count != share.count) {
            delete_record(hub, &record);
        } else if (share_of(&record).index == share.index) {
            is_new = false;
        }
    }
    if (is_new && tf_pattern_cursor_exists(hub, owner, pattern_name) && tf_pattern_records_have_room(hub, owner)) {
        record = (tf_store_cursor){.owner = *owner,
                                   .name = name_of(digest, share.index, name),
                                   .epoch = (uint64_t)share.count << 32 | share.index,
                                   .next = tf_min(watch->place.after, tf_store_last_number(&hub->store)) + 1};
        tf_pattern_record_put(hub, record);
    }
}

void tf_worker_shares_delete(tf_hub *hub, const tf_node_id *owner, tf_slice pattern_name)
{
    const uint64_t digest = tf_store_digest(pattern_name);
    tf_store_cursor record;
    for (size_t at = 0; next_record(hub, owner, digest, &at, &record);) {
        delete_record(hub, &record);
    }
}

/* Without room, a share may be missing, so none counts. */
tf_worker_shares tf_worker_shares_find(tf_hub *hub, const tf_node_id *owner, tf_slice pattern_name, tf_slice channel)
{
    const uint64_t digest = tf_store_digest(pattern_name);
    tf_worker_shares shares = {.since = UINT64_MAX};
    tf_store_cursor record;
    for (size_t at = 0; next_record(hub, owner, digest, &at, &record);) {
        shares.are_stated = true;
        shares.have_channel |= tf_pattern_share_has(share_of(&record), channel);
        shares.since = tf_min(shares.since, record.next);
    }
    return shares.are_stated && tf_pattern_records_have_room(hub, owner) ? shares : (tf_worker_shares){0};
}
