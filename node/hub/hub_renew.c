/* Starts a channel afresh when its history cannot be continued, and keeps the old messages as an archive (N9). */
#include "node/base/name.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"

#define MISSES_MAX 64u /* deleted archives in a row that a search looks past */

bool tf_hub_renew(tf_hub *hub, tf_channel *channel, uint64_t epoch)
{
    if (channel->renewing || (!channel->stored && channel->change != NULL)) {
        return true;
    }
    tf_pending *pending = tf_hub_pending_new(hub, NULL, TF_STORE_CREATE, channel, TF_CHANNEL_NAME_MAX);
    if (pending == NULL) {
        return false;
    }
    pending->epoch = epoch;
    pending->is_mirror = channel->upstream != NULL;
    pending->renews = channel->renewing = channel->stored;
    channel->change = channel->stored ? channel->change : pending;
    tf_hub_gather(hub, pending);
    return true;
}

bool tf_hub_renew_prepare(tf_hub *hub, tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    tf_slice name = tf_channel_name(channel);
    tf_slice archive;
    tf_store_channel taken;
    if (channel->is_mirror && pending->is_mirror && channel->head == 0) {
        pending->kind = TF_STORE_EPOCH;
        return true;
    }
    uint64_t number = 0;
    do {
        archive = tf_archive_name(name, ++number, pending->bytes);
    } while (hub->store.table->channel_find(hub->store.ctx, archive, &taken) == TF_OK);
    pending->client_id_len = archive.len;
    if (tf_hub_rights_are_same(hub->rights, name, archive)) {
        return true;
    }
    tf_hub_notify(&(tf_port_call){.hub = hub, .channel = channel}, "archive_failed",
                  tf_slice_str("the name is too long for an archive with the same rights; delete the channel"));
    return false;
}

/* Queued trims, cursor moves and copies refer to the old numbers. Sends to a shared store have none yet. */
static void refuse_queued(tf_hub *hub, const tf_channel *channel)
{
    for (tf_list_node *node = tf_hub_gathered(hub)->head.next; node != &tf_hub_gathered(hub)->head;) {
        tf_pending *pending = TF_CONTAINER(node, tf_pending, in_queue);
        node = node->next;
        if (pending->channel == channel && (hub->sharing == NULL || pending->kind != TF_STORE_APPEND)) {
            tf_hub_refuse_pending(hub, pending, TF_REFUSAL_UNAVAILABLE);
        }
    }
}

void tf_hub_restart_channel(tf_hub *hub, tf_channel *channel)
{
    bool had_epoch = channel->epoch != TF_EPOCH_UNKNOWN;
    tf_store_channel stored;
    if (hub->store.table->channel_find(hub->store.ctx, tf_channel_name(channel), &stored) == TF_OK) {
        tf_channel_load(channel, &stored);
    }
    refuse_queued(hub, channel);
    tf_hub_restart_subscriptions(channel, had_epoch);
}

void tf_hub_renewed(tf_hub *hub, const tf_pending *pending)
{
    tf_channel *channel = pending->channel;
    channel->deleting = false;
    tf_hub_restart_channel(hub, channel);
    if (pending->kind == TF_STORE_CREATE) {
        tf_slice parts[] = {tf_slice_str("a new history begins; the earlier messages are in "),
                            tf_hub_pending_client_id(pending)};
        tf_hub_report(hub, "channel_archived", NULL, tf_channel_name(channel), parts, 2);
    }
}

/* Start with *suffix = 0. out->name is in `room`. */
static bool next_archive(const tf_hub *hub, const tf_channel *channel, uint64_t *suffix, tf_store_channel *out,
                         uint8_t room[TF_CHANNEL_NAME_MAX])
{
    for (unsigned misses = 0; misses <= MISSES_MAX; misses++) {
        tf_slice name = tf_archive_name(tf_channel_name(channel), ++*suffix, room);
        if (hub->store.table->channel_find(hub->store.ctx, name, out) == TF_OK) {
            out->name = name;
            return true;
        }
    }
    return false;
}

tf_slice tf_hub_find_archive(const tf_hub *hub, const tf_channel *channel, uint64_t epoch, uint64_t *number,
                             uint8_t room[TF_CHANNEL_NAME_MAX])
{
    tf_store_channel archive;
    uint64_t below = *number;
    uint64_t found = 0;
    *number = 0;
    for (uint64_t suffix = 0; next_archive(hub, channel, &suffix, &archive, room);) {
        if (archive.epoch == epoch && archive.number < below && archive.number > *number) {
            *number = archive.number;
            found = suffix;
        }
    }
    return found == 0 ? tf_slice_of(NULL, 0) : tf_archive_name(tf_channel_name(channel), found, room);
}

/* Above the head if the subscriber has read the whole archive, or has no cursor there. */
static uint64_t first_unread(const tf_port *port, tf_slice name, const tf_store_channel *archive)
{
    tf_store_cursor cursor;
    const tf_hub *hub = port->hub;
    if (hub->store.table->cursor_find(hub->store.ctx, archive->number, &port->config.id, name, &cursor) != TF_OK) {
        return UINT64_MAX;
    }
    return cursor.next > archive->first ? cursor.next : archive->first;
}

static void write_range(tf_writer *w, uint64_t first, const tf_store_channel *archive)
{
    uint8_t digits[20];
    tf_wr_bytes(w, tf_slice_str("seq "));
    tf_wr_bytes(w, tf_slice_of(digits, tf_decimal(first, digits)));
    tf_wr_bytes(w, tf_slice_str(" to "));
    tf_wr_bytes(w, tf_slice_of(digits, tf_decimal(archive->head, digits)));
    tf_wr_bytes(w, tf_slice_str(" in "));
    tf_wr_bytes(w, archive->name);
}

tf_slice tf_hub_report_unread(tf_subscription *subscription, const tf_port_gap *gap, uint8_t room[TF_HUB_UNREAD_MAX])
{
    static const size_t range_max = 72; /* without its name, and with the end of the text */
    const tf_outlet *outlet = tf_subscription_outlet(subscription);
    tf_port *port = outlet->port;
    tf_slice cursor = tf_subscription_durable(subscription);
    uint8_t name[TF_CHANNEL_NAME_MAX];
    tf_store_channel archive;
    tf_writer w;
    if (cursor.len == 0 || gap->reason != TF_GAP_EPOCH) {
        return tf_slice_of(NULL, 0);
    }
    tf_wr_init(&w, room, TF_HUB_UNREAD_MAX);
    tf_wr_bytes(&w, tf_slice_str("another channel epoch begins (unread: "));
    size_t start = tf_wr_len(&w);
    for (uint64_t suffix = 0; next_archive(port->hub, outlet->channel, &suffix, &archive, name);) {
        uint64_t first = first_unread(port, cursor, &archive);
        if (first > archive.head) {
            continue;
        }
        if (tf_wr_len(&w) + range_max + archive.name.len > TF_HUB_UNREAD_MAX) {
            tf_wr_bytes(&w, tf_slice_str(", and more"));
            break;
        }
        tf_wr_bytes(&w, tf_slice_of(", ", tf_wr_len(&w) > start ? 2 : 0));
        write_range(&w, first, &archive);
    }
    if (tf_wr_len(&w) == start) {
        return tf_slice_of(NULL, 0);
    }
    tf_slice parts[] = {cursor, tf_slice_str(" has not read "), tf_slice_of(room + start, tf_wr_len(&w) - start)};
    tf_hub_report(port->hub, "archive_unread", &port->config.id, tf_channel_name(outlet->channel), parts, 3);
    tf_wr_bytes(&w, tf_slice_str(")"));
    TF_ASSERT(tf_wr_ok(&w));
    return tf_slice_of(room, tf_wr_len(&w));
}
