/* What there is, and what is kept of it: channels, info, gaps, keys. Answers are bounded, and lists go on in the next. */
#include "node/base/pattern.h"
#include "node/hub/hub_access.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/hub_time.h"
#include "node/hub/readers.h"

#define HOLES_MAX 64u /* of one answer */
#define LOOKS_MAX 1024u /* at channels that are not listed, for one answer */
#define PATTERN_LOOKS_MAX 4096u /* likewise with a pattern, which rules out a channel cheaply */

tf_hub_list tf_hub_list_begin(const tf_port_call *call)
{
    uint32_t announced = call->port->config.max_message;
    size_t most = announced < TF_HUB_READ_BYTES ? announced : TF_HUB_READ_BYTES;
    tf_hub_list items = {.bytes_max = most - 256u - TF_HUB_LIST_HEAD};
    tf_wr_init(&items.w, call->hub->rpc.scratch + TF_HUB_LIST_HEAD, call->hub->rpc.scratch_size - TF_HUB_LIST_HEAD);
    return items;
}

bool tf_hub_list_has_room(const tf_hub_list *items)
{
    return tf_wr_len(&items->w) + TF_RESULT_SMALL_MAX <= items->bytes_max;
}

tf_slice tf_hub_list_join(const tf_port_call *call, const tf_writer *head, const tf_hub_list *items)
{
    uint8_t *scratch = call->hub->rpc.scratch;
    size_t len = tf_wr_len(head);
    TF_ASSERT(tf_wr_ok(head) && tf_wr_ok(&items->w));
    memcpy(scratch + TF_HUB_LIST_HEAD - len, head->start, len);
    return tf_slice_of(scratch + TF_HUB_LIST_HEAD - len, len + tf_wr_len(&items->w));
}

tf_err tf_hub_list_send(const tf_port_call *call, tf_slice data)
{
    tf_err err = call->port->binding->answered(call->port, call->promise, data);
    if (err == TF_ERR_LIMIT_BYTES) { /* for somebody else who waits for it, too */
        return tf_hub_refuse_call(call, TF_REFUSAL_MESSAGE_TOO_LARGE);
    }
    return err;
}

tf_err tf_hub_list_finish(const tf_port_call *call, const tf_writer *head, const tf_hub_list *items)
{
    return tf_hub_list_send(call, tf_hub_list_join(call, head, items));
}

tf_channel_state tf_hub_state_of(const tf_store_channel *stored)
{
    return (tf_channel_state){.name = stored->name,
                              .epoch = stored->epoch,
                              .first = stored->first,
                              .head = stored->head,
                              .bytes = stored->bytes,
                              .timestamp_ms = (uint64_t)stored->timestamp_ms,
                              .closed = stored->closed};
}

/* -- channels ------------------------------------------------------------------------------------------------------ */

static bool next_candidate(const tf_store *store, tf_slice pattern, uint64_t *position, tf_store_channel *out)
{
    return pattern.len > 0 ? tf_store_next_candidate(store, pattern, position, out)
                           : store->table->channel_next(store->ctx, position, out);
}

static tf_err list_channels(const tf_port_call *call, tf_hub_request *request)
{
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    const tf_hub *hub = call->hub;
    tf_args_channels args = request->listing;
    tf_store_channel stored;
    tf_result_channels result = {.next = 0};
    if (!tf_hub_has_room(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    tf_hub_list items = tf_hub_list_begin(call);
    uint64_t position = args.after;
    const size_t looks_max = args.pattern.len > 0 ? PATTERN_LOOKS_MAX : LOOKS_MAX;
    size_t looks = 0;
    while (hub->has_store && next_candidate(&hub->store, args.pattern, &position, &stored)) {
        bool listed = (args.pattern.len == 0 || tf_pattern_matches(args.pattern, stored.name)) &&
                      tf_hub_may_by_name(call->port, stored.name, TF_RIGHT_READ | TF_RIGHT_WRITE);
        if (!listed && ++looks < looks_max) {
            args.after = position;
            continue;
        }
        if (!listed || !tf_hub_list_has_room(&items) || (args.limit != 0 && items.count >= args.limit)) {
            result.next = args.after;
            break;
        }
        tf_channel_state state = tf_hub_state_of(&stored);
        tf_channel_state_write(&items.w, &state);
        items.count++;
        args.after = position; /* of the last one that is listed */
    }
    if (items.count == 0 && request->listing.after == 0 && args.pattern.len > 0) {
        tf_hub_report_unreadable(call->port, args.pattern);
    } else if (items.count == 0 && request->listing.after == 0) {
        tf_hub_report_empty_list(call->port);
    }
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_channels_write_head(&head, &result, items.count);
    return tf_hub_list_finish(call, &head, &items);
}

tf_err tf_hub_serve_channels(const tf_port_call *call, const tf_router_event *event)
{
    tf_hub_request request = {.attempt = list_channels};
    if (tf_args_channels_read(event->args, &request.listing) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    return tf_hub_request_query(call, &request);
}

/* -- info ---------------------------------------------------------------------------------------------------------- */

/* As many as fit; how many there are. */
static uint64_t list_cursors(const tf_port_call *call, tf_hub_list *items)
{
    tf_channel_reader reader;
    size_t position = 0;
    uint64_t all = 0;
    while (tf_readers_next(call->hub, call->channel->number, &position, &reader)) {
        const tf_store_cursor cursor = reader.cursor;
        all++;
        if (tf_hub_list_has_room(items)) {
            tf_cursor_state_write(&items->w, &(tf_cursor_state){.name = cursor.name,
                                                                .owner = cursor.owner,
                                                                .epoch = cursor.epoch,
                                                                .next = cursor.next,
                                                                .moved_ms = (uint64_t)cursor.moved_ms});
            items->count++;
        }
    }
    return all;
}

tf_err tf_hub_info(const tf_port_call *call, tf_hub_request *request)
{
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    const tf_hub *hub = call->hub;
    tf_store_channel stored;
    tf_slice name = tf_channel_name(call->channel);
    tf_store_key_usage keys;
    tf_err err = hub->store.table->key_usage(hub->store.ctx, call->channel->number, &keys);
    if (err == TF_ERR_AGAIN) {
        request->is_waiting = true;
        return TF_OK;
    }
    if (!tf_hub_has_room(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    tf_hub_list items = tf_hub_list_begin(call);
    uint64_t cursors = list_cursors(call, &items);
    if (hub->store.table->channel_find(hub->store.ctx, name, &stored) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    tf_result_info result = {.state = tf_hub_state_of(&stored),
                             .keys_since_ms = (uint64_t)stored.keys_since_ms,
                             .subscriptions = call->channel->subscriptions,
                             .cursor_count = cursors,
                             .keys = err == TF_OK ? keys.count : 0,
                             .key_bytes = err == TF_OK ? keys.bytes : 0};
    result.keys_since_ms = stored.keys_since_ms == TF_STORE_NO_KEYS ? 0 : result.keys_since_ms;
    const tf_retention *keeps = tf_hub_keeps(call->hub, call->channel);
    if (keeps != NULL) {
        result.max_age_ms = keeps->max_age_ms;
        result.max_bytes = keeps->max_bytes;
        result.max_count = keeps->max_count;
        result.dedup_age_ms = keeps->dedup_age_ms;
    }
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_info_write_head(&head, &result, items.count);
    return tf_hub_list_finish(call, &head, &items);
}

/* -- gaps ---------------------------------------------------------------------------------------------------------- */

/* The lowest ranges, ascending. */
typedef struct holes {
    tf_hole at[HOLES_MAX + 1u];
    size_t count;
} holes;

/* Sorts it in; what is beyond the last place falls out. */
static void sort_in(holes *found, const tf_hole *hole)
{
    size_t i = found->count;
    while (i > 0 && found->at[i - 1].first > hole->first) {
        i--;
    }
    if (i > HOLES_MAX) {
        return;
    }
    size_t last = found->count <= HOLES_MAX ? found->count : HOLES_MAX;
    for (size_t k = last; k > i; k--) {
        found->at[k] = found->at[k - 1];
    }
    found->at[i] = *hole;
    found->count += found->count <= HOLES_MAX ? 1u : 0u;
}

/* One more than is given out, to know whether there is more. */
static void find_holes(const tf_port_call *call, uint64_t from, const tf_store_channel *stored, holes *found)
{
    const tf_hub *hub = call->hub;
    tf_store_damage damage;
    size_t position = 0;
    *found = (holes){.count = 0};
    if (stored->first > 1 && stored->first > from) {
        sort_in(found, &(tf_hole){1, stored->first - 1, tf_slice_str("trimmed")});
    }
    for (size_t i = 0; i < stored->gaps.count && found->count <= HOLES_MAX; i++) {
        const tf_store_gap *gap = &stored->gaps.at[i];
        uint64_t first = gap->first > stored->first ? gap->first : stored->first;
        if (gap->last >= from) {
            sort_in(found, &(tf_hole){first, gap->last, tf_skip_name(gap->reason)});
        }
    }
    while (hub->store.table->damage_next(hub->store.ctx, &position, &damage)) {
        uint64_t first = damage.first > stored->first ? damage.first : stored->first;
        if (damage.channel == stored->number && damage.last >= from && damage.last >= first) {
            sort_in(found, &(tf_hole){first, damage.last, tf_slice_str("damaged")});
        }
    }
}

static tf_err list_gaps(const tf_port_call *call, tf_hub_request *request)
{
    uint8_t bytes[TF_HUB_LIST_HEAD];
    tf_writer head;
    const tf_hub *hub = call->hub;
    tf_store_channel stored;
    holes found;
    const tf_store_table *table = hub->store.table;
    const tf_err err = table->find_damage != NULL ? table->find_damage(hub->store.ctx, call->channel->number) : TF_OK;
    if (err == TF_ERR_AGAIN) {
        request->is_waiting = true;
        return TF_OK;
    }
    if (!tf_hub_has_room(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    if (err != TF_OK || table->channel_find(hub->store.ctx, tf_channel_name(call->channel), &stored) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    tf_hub_list items = tf_hub_list_begin(call);
    tf_result_gaps result = {.next = 0};
    find_holes(call, request->range.from, &stored, &found);
    while (items.count < found.count && items.count < HOLES_MAX && tf_hub_list_has_room(&items)) {
        tf_hole_write(&items.w, &found.at[items.count++]);
    }
    if (items.count < found.count) {
        result.next = found.at[items.count].first;
    }
    tf_wr_init(&head, bytes, sizeof(bytes));
    tf_result_gaps_write_head(&head, &result, items.count);
    return tf_hub_list_finish(call, &head, &items);
}

tf_err tf_hub_serve_gaps(const tf_port_call *call, const tf_router_event *event)
{
    tf_args_gaps args;
    if (tf_args_gaps_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    tf_hub_request request = {.attempt = list_gaps, .range.from = args.from};
    tf_err err = list_gaps(call, &request);
    return request.is_waiting ? tf_hub_request_run(call, &request) : err;
}

/* -- keys ---------------------------------------------------------------------------------------------------------- */

tf_err tf_hub_serve_forget_keys(const tf_port_call *call, const tf_router_event *event)
{
    const tf_hub *hub = call->hub;
    tf_store_channel stored;
    uint64_t age_ms = 0;
    if (tf_args_forget_keys_read(event->args, &age_ms) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    if (hub->store.table->channel_find(hub->store.ctx, tf_channel_name(call->channel), &stored) != TF_OK) {
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    tf_pending *pending = tf_hub_change(call, TF_STORE_FORGET, call->channel);
    if (pending == NULL) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    pending->timestamp_ms =
        age_ms == 0 ? stored.timestamp_ms + 1 : tf_hub_messages_floor(hub, &stored, tf_hub_ago(hub, age_ms));
    tf_hub_notify(call, "forgetting_keys", tf_slice_str("on request; a resend of these messages is stored again"));
    return TF_OK;
}
