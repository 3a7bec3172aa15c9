/* Positions of durable subscriptions (S10). One that its subscriber confirms goes to the store as an op; while it has only
 * gathered a later one replaces it, so that of each cursor one op is with the store and one gathers, at most. */
#include "node/hub/hub_cursor.h"

#include <xxhash.h>

#include "node/hub/hub_access.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"
#include "node/hub/pull_gaps.h"
#include "node/hub/readers.h"
#include "node/hub/takeover.h"

#define EVICTIONS_MAX 1024u /* of one search: one group of the store */
#define CURSORS_PER_PAUSE 16384u /* a second between searches for each so many keeps them below 1% of the time */

/* The position of a durable subscription, while it is used or on its way to the store. */
struct tf_durable {
    tf_list_node in_channel; /* channel->durables */
    tf_chain same_owner;     /* in hub->durables */
    tf_channel *channel;
    tf_node_id owner;
    bool is_new;        /* counted in channel->new_cursors */
    uint64_t next;      /* the highest that was asked for; 0: none yet */
    uint64_t committed; /* what the store has; 0: nothing of this numbering */
    int64_t moved_ms;   /* of that position, in a shared store */
    tf_pending *gathered;   /* sets it to `next`, not with the store yet */
    tf_pending *committing; /* with the store */
    tf_pending *takeover;   /* stores `active` */
    tf_active_subscriber active;
    struct tf_subscription *subscription;
    tf_pull_gaps *gaps;
    uint64_t skipped_from; /* this and the next: its latest gaps that have no message between them */
    uint64_t skipped_to;
    size_t name_len;
    uint8_t name[TF_CURSOR_NAME_MAX];
};

/* -- which there are ----------------------------------------------------------------------------------------------- */

static uint64_t hash_of(const tf_hub *hub, const tf_channel *channel, const tf_node_id *owner)
{
    return XXH3_64bits_withSeed(owner->bytes, TF_NODE_ID_LEN, hub->hash_key) + channel->object.local;
}

/* Iterates over those of one owner in a channel; start with NULL. */
static tf_durable *next_of(const tf_hub *hub, const tf_channel *channel, const tf_node_id *owner, const tf_durable *after)
{
    tf_chain *at = after != NULL ? after->same_owner.next : tf_chain_first(&hub->durables, hash_of(hub, channel, owner));
    for (; at != NULL; at = at->next) {
        tf_durable *durable = TF_CONTAINER(at, tf_durable, same_owner);
        if (durable->channel == channel && tf_node_id_eq(&durable->owner, owner)) {
            return durable;
        }
    }
    return NULL;
}

static tf_durable *find(const tf_hub *hub, const tf_channel *channel, const tf_node_id *owner, tf_slice name)
{
    tf_durable *durable = next_of(hub, channel, owner, NULL);
    while (durable != NULL && !tf_slice_eq(tf_slice_of(durable->name, durable->name_len), name)) {
        durable = next_of(hub, channel, owner, durable);
    }
    return durable;
}

static void set_new(tf_durable *durable, bool is_new)
{
    durable->channel->new_cursors -= durable->is_new;
    durable->channel->new_cursors += is_new;
    durable->is_new = is_new;
}

static tf_durable *make(const tf_port_call *call, tf_slice name, bool is_new)
{
    tf_hub *hub = call->hub;
    tf_durable *durable = tf_alloc(hub->config.mem, sizeof(*durable));
    if (durable == NULL) {
        return NULL;
    }
    *durable = (tf_durable){.channel = call->channel, .owner = call->port->config.id, .name_len = name.len};
    if (tf_chain_add(&hub->durables, hash_of(hub, call->channel, &durable->owner), &durable->same_owner) != TF_OK) {
        tf_free(hub->config.mem, durable, sizeof(*durable));
        return NULL;
    }
    memcpy(durable->name, name.data, name.len);
    tf_list_append(&call->channel->durables, &durable->in_channel);
    set_new(durable, is_new);
    return durable;
}

/* -- limits -------------------------------------------------------------------------------------------------------- */

static size_t count_stored(const tf_hub *hub, uint64_t channel)
{
    return tf_store_seek_cursors(&hub->store, channel, NULL);
}

bool tf_hub_cursors_fill_store(const tf_hub *hub, uint64_t channel)
{
    return count_stored(hub, channel) >= tf_store_cursor_limit(&hub->store);
}

static size_t limit_of(const tf_hub *hub)
{
    const size_t of_store = tf_store_cursor_limit(&hub->store);
    return of_store < hub->config.max_cursors ? of_store : hub->config.max_cursors;
}

/* The hidden cursors come first, and count only against the store's limit. */
static bool is_full(const tf_hub *hub, const tf_channel *channel)
{
    const tf_node_id lowest_key = {.bytes[TF_NODE_ID_LEN - 1] = 1};
    const size_t hidden = tf_store_seek_cursors(&hub->store, channel->number, &lowest_key);
    const size_t all = count_stored(hub, channel->number) + channel->new_cursors;
    return all >= tf_store_cursor_limit(&hub->store) || all - hidden >= hub->config.max_cursors;
}

tf_err tf_hub_refuse_cursor(const tf_port_call *call)
{
    const size_t limit = limit_of(call->hub);
    tf_slice what = tf_slice_str("cursors per channel; raise [limits] cursors, or use `channel forget-cursor`");
    if (limit < call->hub->config.max_cursors && call->hub->sharing != NULL) {
        what = tf_slice_str("cursors per channel; upgrade all relays, and start one as the owner of the schema");
    }
    return tf_hub_refuse_limit(call, tf_channel_name(call->channel), TF_REFUSAL_STORE_FULL, limit, what);
}

/* They stay until the room is needed, because a peer that enrolls under the same name continues from them. */
tf_err tf_hub_cursor_make_room(const tf_port_call *call, tf_slice name)
{
    tf_hub *hub = call->hub;
    tf_channel *channel = call->channel;
    const tf_store *store = &hub->store;
    const tf_store_channel stored = {.name = tf_channel_name(channel)};
    tf_store_cursor cursor;
    if (name.len == 0 || hub->succession == NULL || hub->rpc.now < channel->evict_at || !is_full(hub, channel) ||
        store->table->cursor_find(store->ctx, channel->number, &call->port->config.id, name, &cursor) == TF_OK) {
        return TF_OK;
    }
    size_t evicted = 0;
    size_t at = 0;
    tf_channel_reader reader;
    while (evicted < EVICTIONS_MAX && tf_readers_next(hub, channel->number, &at, &reader)) {
        if (!tf_readers_is_gone(hub, &reader.cursor.owner)) {
            continue;
        }
        reader.cursor.next = 0;
        tf_pending *deletion = tf_hub_cursor_put(hub, NULL, &stored, &reader.cursor);
        if (deletion != NULL) {
            deletion->is_awaited = true;
            evicted++;
        }
    }
    channel->evict_at = hub->rpc.now + (1 + at / CURSORS_PER_PAUSE) * TF_SECOND;
    return evicted > 0 ? TF_ERR_AGAIN : TF_OK;
}

/* So that one peer of a fleet cannot take all the cursors of a channel that many read. */
static bool has_all_its_cursors(const tf_port_call *call)
{
    const tf_hub *hub = call->hub;
    const tf_channel *channel = call->channel;
    const tf_node_id *owner = &call->port->config.id;
    tf_store_cursor cursor;
    size_t count = 0;
    if (!tf_hub_rights_knows_as(hub->rights, owner, TF_KNOWN_ENROLLED) &&
        !tf_hub_rights_knows_as(hub->rights, owner, TF_KNOWN_CALLER) &&
        !tf_roster_is_member(tf_hub_rights_roster(hub->rights), owner)) {
        return false;
    }
    for (size_t at = tf_store_seek_cursors(&hub->store, channel->number, owner);
         tf_store_next_cursor_of(&hub->store, channel->number, owner, &at, &cursor);) {
        count++;
    }
    for (const tf_durable *durable = NULL; (durable = next_of(hub, channel, owner, durable)) != NULL;) {
        count += durable->is_new;
    }
    return count >= TF_CURSORS_PER_ENROLLED;
}

/* -- their use ----------------------------------------------------------------------------------------------------- */

/* A local program that has lost its key file makes a new key, and so reads its old messages again. */
static void check_for_changed_key(const tf_port_call *call, tf_slice name)
{
    const tf_port *port = call->port;
    const bool is_pull = tf_readers_kind_at(port, name) == TF_READER_PULL;
    const bool is_local_program = port->conn != NULL && port->conn->config.is_local && !is_pull &&
                                  !tf_hub_rights_knows_as(call->hub->rights, &port->config.id, TF_KNOWN_ENROLLED);
    tf_channel_reader other;
    for (size_t at = 0; is_local_program && tf_readers_next(call->hub, call->channel->number, &at, &other);) {
        if (tf_slice_eq(other.cursor.name, name)) {
            const tf_slice parts[] = {tf_slice_str("another key has the durable name '"), name,
                                      tf_slice_str("', so this one starts again; keep the key file on lasting storage")};
            tf_hub_report(call->hub, tf_warning_name(TF_WARNING_DURABLE_KEY_CHANGED), &port->config.id,
                          tf_channel_name(call->channel), parts, sizeof(parts) / sizeof(parts[0]));
            return;
        }
    }
}

/* False unless the store is shared, and has the cursor in the channel's numbering. */
static bool find_shared(const tf_hub *hub, const tf_durable *durable, tf_store_cursor *out)
{
    const tf_channel *channel = durable->channel;
    const tf_slice name = tf_slice_of(durable->name, durable->name_len);
    return hub->sharing != NULL &&
           hub->store.table->cursor_find(hub->store.ctx, channel->number, &durable->owner, name, out) == TF_OK &&
           out->epoch == channel->epoch;
}

/* A failover of the database can also set a cursor back, but only to an older position. */
static bool was_rewound_elsewhere(const tf_hub *hub, const tf_durable *durable)
{
    tf_store_cursor stored;
    if (!find_shared(hub, durable, &stored) || tf_readers_is_bridge(&stored.owner, stored.name)) {
        return false;
    }
    return stored.next < durable->committed && stored.moved_ms > durable->moved_ms;
}

tf_durable *tf_hub_durable_get(const tf_port_call *call, tf_slice name, bool *renumbered, tf_refusal *refusal)
{
    const tf_hub *hub = call->hub;
    const tf_channel *channel = call->channel;
    const tf_node_id *owner = &call->port->config.id;
    tf_store_cursor cursor;
    tf_durable *durable = find(hub, channel, owner, name);
    tf_err err = hub->store.table->cursor_find(hub->store.ctx, channel->number, owner, name, &cursor);
    if (channel->cursor_rewinds > 0) {
        *refusal = TF_REFUSAL_OVERLOADED;
        return NULL;
    }
    if (durable != NULL) {
        if (find_shared(hub, durable, &cursor) && (cursor.next > durable->next || was_rewound_elsewhere(hub, durable))) {
            durable->next = durable->committed = cursor.next; /* moved on another hub */
            durable->moved_ms = cursor.moved_ms;
        }
        return durable;
    }
    *refusal = err == TF_OK || err == TF_ERR_CLOSED ? TF_REFUSAL_OVERLOADED : TF_REFUSAL_UNAVAILABLE;
    if (err == TF_ERR_CLOSED && is_full(hub, channel)) {
        *refusal = TF_REFUSAL_STORE_FULL;
    } else if (err == TF_ERR_CLOSED && has_all_its_cursors(call)) {
        *refusal = TF_REFUSAL_FORBIDDEN;
    }
    if (*refusal != TF_REFUSAL_OVERLOADED) {
        return NULL;
    }
    if (err != TF_OK) {
        check_for_changed_key(call, name);
    }
    durable = make(call, name, err != TF_OK);
    if (durable == NULL || err != TF_OK) {
        return durable;
    }
    *renumbered = cursor.epoch != channel->epoch && !(channel->is_mirror && cursor.epoch == TF_EPOCH_UNKNOWN);
    if (!*renumbered) {
        durable->next = cursor.next <= channel->head ? cursor.next : channel->head + 1;
        durable->committed = durable->next;
        durable->moved_ms = cursor.moved_ms;
    }
    return durable;
}

void tf_hub_durable_release(tf_hub *hub, tf_durable *durable)
{
    if (durable->subscription == NULL && durable->gathered == NULL && durable->committing == NULL &&
        durable->takeover == NULL) {
        set_new(durable, false);
        tf_chain_remove(&hub->durables, hash_of(hub, durable->channel, &durable->owner), &durable->same_owner);
        tf_list_remove(&durable->in_channel);
        tf_pull_gaps_clear(hub, &durable->gaps);
        tf_free(hub->config.mem, durable, sizeof(*durable));
    }
}

tf_subscription *tf_hub_durable_assign(tf_durable *durable, tf_subscription *subscription)
{
    tf_subscription *before = durable->subscription;
    durable->subscription = subscription;
    if (subscription != NULL) {
        durable->skipped_from = durable->skipped_to = 0;
    }
    return before;
}

tf_durable_state tf_hub_durable_state(const tf_durable *durable)
{
    return (tf_durable_state){tf_slice_of(durable->name, durable->name_len), durable->next, durable->committed};
}

void tf_hub_durable_note_gap(tf_hub *hub, tf_durable *durable, uint64_t first, uint64_t next)
{
    tf_pull_gaps_add(hub, &durable->gaps, first, next);
}

static const tf_durable *find_by_name(const tf_hub *hub, tf_slice name, const tf_store_cursor *cursor)
{
    const tf_channel *channel = tf_channels_find(&hub->channels, name);
    return channel != NULL ? find(hub, channel, &cursor->owner, cursor->name) : NULL;
}

static uint64_t after_skip(const tf_durable *durable, uint64_t seq)
{
    return seq >= durable->skipped_from && seq < durable->skipped_to ? durable->skipped_to : seq;
}

uint64_t tf_hub_cursor_after_skip(const tf_hub *hub, tf_slice name, const tf_store_cursor *cursor, uint64_t seq)
{
    const tf_durable *durable = find_by_name(hub, name, cursor);
    return durable != NULL ? after_skip(durable, seq) : seq;
}

bool tf_hub_cursor_is_running(const tf_hub *hub, tf_slice name, const tf_store_cursor *cursor)
{
    const tf_durable *durable = find_by_name(hub, name, cursor);
    return durable != NULL && durable->subscription != NULL &&
           tf_port_is_connected(tf_subscription_outlet(durable->subscription)->port);
}

void tf_hub_durable_rewind(tf_durable *durable)
{
    durable->next = durable->committed = 0;
    durable->skipped_from = durable->skipped_to = 0;
}

/* -- takeovers ----------------------------------------------------------------------------------------------------- */

/* After a takeover, or a rewind that the subscriber would undo with its next confirmation. This may free the durable. */
static void end_subscription(tf_durable *durable)
{
    tf_hub_subscription_over(durable->subscription, tf_slice_str("taken_over"));
}

tf_pending *tf_hub_durable_take_over(const tf_port_call *call, tf_durable *durable)
{
    tf_pending *earlier = durable->takeover;
    tf_pending *change = tf_takeover_begin(call, tf_hub_durable_state(durable).name, &durable->active, earlier != NULL);
    if (change != NULL) {
        if (earlier != NULL) {
            earlier->durable = NULL;
        }
        change->is_takeover = true;
        change->durable = durable;
        durable->takeover = change;
    }
    return durable->takeover;
}

/* While its own record is pending, that may still come last. */
static bool was_taken_over(tf_durable *durable)
{
    return durable->subscription != NULL && durable->takeover == NULL &&
           tf_takeover_check(tf_subscription_outlet(durable->subscription)->port, durable->channel->number,
                             tf_hub_durable_state(durable).name, &durable->active);
}

static void finish_takeover(tf_hub *hub, tf_durable *durable, bool is_committed)
{
    durable->takeover = NULL;
    if (!is_committed) {
        durable->active.process = 0;
    }
    if (was_taken_over(durable)) {
        end_subscription(durable);
    } else {
        tf_hub_durable_release(hub, durable);
    }
}

static void end_taken_over(tf_channel *channel)
{
    for (tf_list_node *node = channel->durables.head.next; node != &channel->durables.head;) {
        tf_durable *durable = TF_CONTAINER(node, tf_durable, in_channel);
        node = node->next;
        if (was_taken_over(durable)) {
            end_subscription(durable);
        }
    }
}

void tf_hub_durables_follow(tf_hub *hub)
{
    if (hub->sharing == NULL || hub->sharing->changed_hidden_next == NULL) {
        return;
    }
    hub->takeover_round++;
    for (tf_slice name; hub->sharing->changed_hidden_next(hub->store.ctx, &name);) {
        tf_channel *channel = tf_channels_find(&hub->channels, name);
        if (channel != NULL && channel->takeover_round != hub->takeover_round) {
            channel->takeover_round = hub->takeover_round;
            end_taken_over(channel);
        }
    }
}

/* -- ops ----------------------------------------------------------------------------------------------------------- */

static tf_pending *new_op(tf_hub *hub, tf_port *port, tf_channel *channel, const tf_node_id *owner, tf_slice name)
{
    tf_pending *pending = tf_hub_pending_new(hub, port, TF_STORE_CURSOR, channel, name.len);
    if (pending != NULL) {
        memcpy(pending->bytes, name.data, name.len);
        pending->client_id_len = name.len;
        pending->origin = *owner;
    }
    return pending;
}

static void set_position(tf_pending *pending, uint64_t next)
{
    tf_channel *channel = pending->channel;
    const bool is_furthest = channel->bridge_move == NULL || next >= channel->bridge_move->seq;
    pending->seq = next;
    if (is_furthest && tf_readers_is_bridge(&pending->origin, tf_hub_pending_client_id(pending))) {
        channel->bridge_move = pending;
    }
}

/* Its position is to be `next`. False: no memory. */
static bool move(tf_hub *hub, tf_durable *durable, uint64_t next)
{
    if (durable->gathered == NULL) {
        tf_pending *pending = new_op(hub, NULL, durable->channel, &durable->owner,
                                     tf_slice_of(durable->name, durable->name_len));
        if (pending == NULL) {
            return false;
        }
        pending->durable = durable;
        pending->seq = next;
        durable->gathered = pending;
        tf_hub_gather(hub, pending);
    }
    durable->next = next;
    set_position(durable->gathered, next);
    return true;
}

/* It costs a commit, so it is done only where the messages would otherwise stay. A bridge counts its own gaps. */
static void pass_skipped(tf_hub *hub, tf_durable *durable)
{
    const uint64_t next = after_skip(durable, durable->next);
    if (next == durable->next || tf_readers_is_bridge(&durable->owner, tf_hub_durable_state(durable).name)) {
        return;
    }
    const tf_retention *keeps = tf_hub_keeps(hub, durable->channel);
    if (keeps != NULL && keeps->keep_unread && !was_rewound_elsewhere(hub, durable)) {
        (void)move(hub, durable, next);
    }
}

void tf_hub_durable_note_skip(tf_hub *hub, tf_durable *durable, uint64_t first, uint64_t next)
{
    if (first != durable->skipped_to) {
        durable->skipped_from = first;
    }
    durable->skipped_to = next;
    pass_skipped(hub, durable);
}

tf_pending *tf_hub_durable_begin(tf_hub *hub, tf_durable *durable, uint64_t next)
{
    if (durable->next == 0 && !move(hub, durable, next)) {
        return NULL;
    }
    return durable->gathered != NULL ? durable->gathered : durable->committing;
}

void tf_hub_cursor_goes(tf_pending *pending)
{
    if (pending->durable != NULL && !pending->is_takeover) {
        pending->durable->gathered = NULL;
        pending->durable->committing = pending;
    }
}

static bool is_deletion(const tf_pending *pending)
{
    return pending->kind == TF_STORE_CURSOR && pending->seq == 0;
}

void tf_hub_cursor_left(tf_hub *hub, tf_pending *pending)
{
    pending->channel->cursor_deletions -= is_deletion(pending);
    pending->channel->cursor_rewinds -= pending->is_rewind;
    if (pending->channel->bridge_move == pending) {
        pending->channel->bridge_move = NULL;
    }
    tf_durable *durable = pending->durable;
    if (durable == NULL) {
        return;
    }
    if (pending->is_takeover) {
        finish_takeover(hub, durable, pending->done);
        return;
    }
    if (durable->gathered == pending) {
        durable->gathered = NULL;
    }
    if (durable->committing == pending) {
        durable->committing = NULL;
    }
    if (pending->done) {
        tf_store_cursor stored;
        durable->moved_ms = find_shared(hub, durable, &stored) ? stored.moved_ms : INT64_MAX;
        durable->committed = pending->seq;
        tf_pull_gaps_pass(hub, &durable->gaps, pending);
        set_new(durable, false);
    } else if (durable->gathered == NULL) {
        durable->next = durable->committed; /* so that it may be confirmed again */
    }
    tf_hub_durable_release(hub, durable);
}

/* -- methods ------------------------------------------------------------------------------------------------------- */

tf_err tf_hub_durable_confirm(const tf_port_call *call, tf_durable *durable, uint64_t next)
{
    if (was_rewound_elsewhere(call->hub, durable)) {
        end_subscription(durable);
        return tf_hub_refuse_call(call, TF_REFUSAL_UNAVAILABLE);
    }
    bool is_ahead = next > durable->next;
    tf_pending *on_way = durable->gathered != NULL ? durable->gathered : durable->committing;
    if (!is_ahead && on_way == NULL) {
        return tf_hub_answer_done(call->port, call->promise);
    }
    if (call->promise != TF_LOCAL_NONE && !tf_port_may_wait(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    if (is_ahead && !move(call->hub, durable, next)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    pass_skipped(call->hub, durable);
    return tf_hub_wait_call(call, is_ahead ? durable->gathered : on_way);
}

/* What is on its way no longer speaks of it, and what comes is a new one. */
static void disown(tf_durable *durable)
{
    if (durable->gathered != NULL) {
        durable->gathered->durable = NULL;
        durable->gathered = NULL;
    }
    if (durable->committing != NULL) {
        durable->committing->durable = NULL;
        durable->committing = NULL;
    }
    durable->next = 0;
    durable->committed = 0;
}

void tf_hub_durables_reset(tf_hub *hub, tf_channel *channel)
{
    channel->bridge_move = NULL;
    for (tf_list_node *node = channel->durables.head.next; node != &channel->durables.head;) {
        tf_durable *durable = TF_CONTAINER(node, tf_durable, in_channel);
        node = node->next;
        disown(durable);
        tf_pull_gaps_clear(hub, &durable->gaps);
        tf_hub_durable_release(hub, durable);
    }
}

static tf_pending *put(tf_hub *hub, const tf_port_call *call, tf_channel *channel, const tf_store_cursor *cursor)
{
    tf_pending *pending = new_op(hub, call != NULL ? call->port : NULL, channel, &cursor->owner, cursor->name);
    if (pending == NULL) {
        return NULL;
    }
    if (call != NULL) {
        pending->first.promise = call->promise;
        call->port->waiting_opens++;
    }
    set_position(pending, cursor->next);
    pending->epoch = cursor->next == 0 ? 0 : cursor->epoch;
    pending->timestamp_ms = cursor->moved_ms;
    channel->cursor_deletions += is_deletion(pending);
    tf_durable *durable = cursor->next == 0 ? find(hub, channel, &cursor->owner, cursor->name) : NULL;
    if (durable != NULL) {
        disown(durable);
        set_new(durable, true);
        tf_hub_durable_release(hub, durable);
    }
    tf_hub_gather(hub, pending);
    return pending;
}

tf_pending *tf_hub_cursor_put(tf_hub *hub, const tf_port_call *call, const tf_store_channel *stored,
                              const tf_store_cursor *cursor)
{
    tf_channel *channel = tf_hub_channel_use(hub, stored);
    if (channel == NULL) {
        return NULL;
    }
    tf_pending *pending = channel->stored ? put(hub, call, channel, cursor) : NULL;
    tf_hub_channel_release(hub, channel);
    return pending;
}

void tf_hub_cursor_advance(tf_hub *hub, const tf_store_channel *stored, const tf_store_cursor *cursor)
{
    const tf_channel *channel = tf_channels_find(&hub->channels, stored->name);
    if (channel != NULL && channel->cursor_deletions > 0) { /* the move could bring it back */
        return;
    }
    tf_durable *durable = channel != NULL ? find(hub, channel, &cursor->owner, cursor->name) : NULL;
    if (durable == NULL) {
        (void)tf_hub_cursor_put(hub, NULL, stored, cursor);
    } else if (durable->next != 0 && durable->next < cursor->next) {
        (void)move(hub, durable, cursor->next);
    }
}

/* NULL: no memory. */
static tf_pending *new_rewind_op(tf_hub *hub, tf_channel *channel, const tf_store_cursor *cursor, uint64_t next)
{
    tf_pending *pending = new_op(hub, NULL, channel, &cursor->owner, cursor->name);
    if (pending != NULL) {
        pending->is_rewind = true;
        pending->seq = next;
        pending->epoch = next != 0 ? cursor->epoch : 0;
        pending->timestamp_ms = hub->wall_ms > cursor->moved_ms ? hub->wall_ms : cursor->moved_ms + 1;
        channel->cursor_rewinds++;
        channel->cursor_deletions += is_deletion(pending);
    }
    return pending;
}

/* A shared store moves a cursor only forward, so there it is deleted first. */
static bool queue_rewind(tf_hub *hub, tf_channel *channel, const tf_store_cursor *cursor, uint64_t next)
{
    tf_pending *position = new_rewind_op(hub, channel, cursor, next);
    if (position == NULL) {
        return false;
    }
    if (hub->sharing != NULL) {
        tf_pending *deletion = new_rewind_op(hub, channel, cursor, 0);
        if (deletion == NULL) {
            tf_hub_pending_free(hub, position);
            return false;
        }
        tf_hub_gather(hub, deletion);
    }
    tf_hub_gather(hub, position);
    return true;
}

bool tf_hub_cursor_rewind(tf_hub *hub, const tf_store_channel *stored, const tf_store_cursor *cursor, uint64_t next)
{
    tf_channel *channel = tf_hub_committing(hub) < TF_CURSOR_CHANGES_MAX ? tf_hub_channel_use(hub, stored) : NULL;
    if (channel == NULL) {
        return false;
    }
    const bool is_queued = channel->stored && queue_rewind(hub, channel, cursor, next);
    tf_durable *durable = is_queued ? find(hub, channel, &cursor->owner, cursor->name) : NULL;
    if (durable != NULL && durable->subscription != NULL) {
        end_subscription(durable);
    }
    tf_hub_channel_release(hub, channel);
    return is_queued;
}

bool tf_hub_cursor_is_rewinding(const tf_hub *hub, tf_slice name)
{
    const tf_channel *channel = tf_channels_find(&hub->channels, name);
    return channel != NULL && channel->cursor_rewinds > 0;
}

tf_err tf_hub_serve_forget_cursor(const tf_port_call *call, const tf_router_event *event)
{
    tf_hub *hub = call->hub;
    tf_args_forget_cursor args;
    if (tf_args_forget_cursor_read(event->args, &args) != TF_OK || event->ref_count != 0) {
        return tf_hub_refuse_call(call, TF_REFUSAL_BAD_REQUEST);
    }
    const tf_node_id *self = &call->port->config.id;
    const tf_node_id *owner = args.has_owner ? &args.owner : self;
    unsigned right = tf_node_id_eq(owner, self) ? TF_RIGHT_READ : TF_RIGHT_MANAGE;
    if (!tf_hub_may(call->port, call->channel, right)) {
        return tf_hub_forbid(call, right);
    }
    if (!tf_port_may_wait(call->port)) {
        return tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
    }
    bool is_queued = put(hub, call, call->channel, &(tf_store_cursor){.owner = *owner, .name = args.name}) != NULL;
    return is_queued ? TF_OK : tf_hub_refuse_call(call, TF_REFUSAL_OVERLOADED);
}
