/* The queue of events. An event of a released handle or subscription is dropped when it comes up. */
#include "node/client/client_internal.h"

static tf_note *note_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_note, in_events);
}

/* NULL: it is not an event of a channel. */
static tf_client_channel *channel_of(const tf_client *client, const tf_note *note)
{
    return note->event.channel == TF_CLIENT_NO_CHANNEL ? NULL : client->channels[note->event.channel];
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

static tf_note_scope scope_of(tf_client_event_type type)
{
    if (type == TF_CLIENT_OPENED) {
        return TF_NOTE_HANDLE;
    }
    return type == TF_CLIENT_REFUSED || type == TF_CLIENT_CLOSED ? TF_NOTE_ALWAYS : TF_NOTE_SUBSCRIPTION;
}

tf_note *tf_client_note(const tf_client_channel *channel, tf_client_event_type type, size_t bytes)
{
    tf_note *note = tf_alloc(channel->client->rpc->mem, sizeof(*note) + bytes);
    if (note != NULL) {
        note->event.type = type; /* the block is zeroed already */
        note->event.channel = channel->index;
        note->size = sizeof(*note) + bytes;
        note->scope = scope_of(type);
    }
    return note;
}

tf_err tf_client_note_refusal(const tf_client_channel *channel, tf_client_event_type type,
                              const tf_result_refusal *refusal, tf_note **out)
{
    tf_note *note = tf_client_note(channel, type, refusal->code.len + refusal->message.len + refusal->client_id.len);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    uint8_t *at = (uint8_t *)(note + 1);
    note->event.code = tf_keep(&at, refusal->code);
    note->event.message = tf_keep(&at, refusal->message);
    note->event.client_id = tf_keep(&at, refusal->client_id);
    note->event.retryable = refusal->retryable;
    note->event.retry_after_ms = refusal->retry_after_ms;
    *out = note;
    return TF_OK;
}

void tf_client_queue(tf_client *client, tf_note *note)
{
    tf_client_channel *channel = channel_of(client, note);
    if (channel != NULL) {
        channel->notes++;
        note->generation = channel->generation;
        note->takeovers = channel->takeovers;
    } else if (note->pattern != NULL) {
        note->pattern->notes++;
    }
    tf_inbox *inbox = channel != NULL ? channel->inbox : note->pattern != NULL ? note->pattern->inbox : NULL;
    if (inbox != NULL) {
        tf_inbox_add(inbox, &note->in_events);
    } else {
        tf_list_append(channel != NULL && channel->is_leased ? &client->unwanted : &client->events, &note->in_events);
    }
}

tf_err tf_client_report(const tf_client_channel *channel, tf_note_scope scope, const tf_result_refusal *refusal)
{
    tf_note *note = NULL;
    tf_err err = tf_client_note_refusal(channel, TF_CLIENT_CHANNEL_REFUSED, refusal, &note);
    if (err == TF_OK) {
        note->scope = scope;
        tf_client_queue(channel->client, note);
    }
    return err;
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

/* Takes it out of its list, and gives back the room that it took. */
static void take(tf_client *client, tf_note *note)
{
    tf_client_event_type type = note->event.type;
    tf_list_remove(&note->in_events);
    if (type == TF_CLIENT_ACTIVITY || type == TF_CLIENT_GAP) {
        tf_client_channel *channel = tf_client_channel_at(client, note->event.channel);
        channel->backlog -= note->weight;
        channel->rewinds -= note->event.epoch_changed ? 1u : 0u;
        if (tf_client_sub_wants_more(channel)) {
            tf_client_activate(channel);
        }
    } else if (type == TF_CLIENT_ACK || type == TF_CLIENT_REFUSED) {
        tf_client_send_pulled(tf_client_channel_at(client, note->event.channel), note->weight);
    } else if (type == TF_CLIENT_ANSWER) {
        client->ask_count--;
    } else if (note->pattern != NULL) {
        note->pattern->notes--;
    }
}

static void free_note(tf_client *client, tf_note *note)
{
    tf_client_channel *channel = channel_of(client, note);
    if (channel != NULL && --channel->notes == 0) {
        tf_client_review(channel);
    }
    tf_free(client->rpc->mem, note, note->size);
}

static void free_current(tf_client *client)
{
    if (client->current != NULL) {
        free_note(client, client->current);
        client->current = NULL;
    }
}

void tf_client_discard(tf_client *client, tf_note *note)
{
    take(client, note);
    if (note->holds) {
        tf_hub_release(client->rpc, client->rpc->now, note->event.object);
    }
    free_note(client, note);
}

/* After a takeover, the successor gets these messages and gaps. */
static bool is_taken_over(const tf_client *client, const tf_note *note)
{
    const bool is_delivery = note->event.type == TF_CLIENT_ACTIVITY || note->event.type == TF_CLIENT_GAP;
    return is_delivery && note->takeovers != tf_client_channel_at(client, note->event.channel)->takeovers;
}

static bool is_obsolete(const tf_client *client, const tf_note *note)
{
    const tf_client_channel *channel = channel_of(client, note);
    if (channel == NULL) {
        return client->is_abandoned && note->event.type != TF_CLIENT_ANSWER;
    }
    if (note->scope == TF_NOTE_SUBSCRIPTION) {
        return note->generation != channel->generation || is_taken_over(client, note);
    }
    bool is_released = note->generation < channel->released_at || (channel->opens == 0 && channel->owner == NULL);
    return note->scope == TF_NOTE_HANDLE && (is_released || (channel->is_dismissed && channel->opens == 0));
}

/* The paused subscription that holds this event back, or NULL. */
static tf_sub *parked_by(const tf_client *client, const tf_note *note)
{
    tf_client_event_type type = note->event.type;
    bool can_wait = type == TF_CLIENT_ACTIVITY || type == TF_CLIENT_GAP || type == TF_CLIENT_ENDED;
    tf_sub *owner = can_wait ? tf_client_channel_at(client, note->event.channel)->owner : NULL;
    if (owner == NULL || !owner->is_paused) {
        return NULL;
    }
    const bool is_takeover = type == TF_CLIENT_ENDED && tf_slice_eq(note->event.code, tf_slice_str("taken_over"));
    return is_takeover && owner->expedites_takeover ? NULL : owner;
}

/* Parked events are older than the queued ones of their subscription, so they come first. Subscriptions take turns. */
static tf_note *next_parked(tf_client *client)
{
    tf_list_node *node = tf_list_first(&client->resumed);
    if (node == NULL) {
        return NULL;
    }
    tf_sub *sub = TF_CONTAINER(node, tf_sub, in_resumed);
    tf_note *note = note_at(sub->parked.head.next);
    tf_list_remove(&note->in_events);
    tf_list_remove(node);
    if (!tf_list_is_empty(&sub->parked)) {
        tf_list_append(&client->resumed, node);
    }
    return note;
}

static tf_note *next_queued(tf_client *client)
{
    for (tf_list_node *node; (node = tf_list_first(&client->events)) != NULL;) {
        tf_note *note = note_at(node);
        if (is_obsolete(client, note)) {
            tf_client_discard(client, note);
            continue;
        }
        tf_sub *paused = parked_by(client, note);
        if (paused == NULL) {
            return note;
        }
        tf_list_remove(node);
        tf_list_append(&paused->parked, node);
    }
    return NULL;
}

void tf_client_hand_out(const tf_client *client, const tf_note *note, tf_client_event *out)
{
    tf_client_channel *channel = channel_of(client, note);
    *out = note->event;
    if (note->event.receipt.count > 0) {
        out->data = tf_slice_of(note->event.receipt.fates, note->event.receipt.count);
    }
    if (channel == NULL) {
        out->cookie = note->pattern != NULL ? note->pattern->cookie : out->cookie;
        return;
    }
    const tf_sub *owner = channel->owner;
    bool overtakes = owner != NULL && !tf_list_is_empty(&owner->parked);
    if (out->type == TF_CLIENT_ACTIVITY || out->type == TF_CLIENT_GAP ||
        (out->type == TF_CLIENT_SUBSCRIBED && !overtakes)) {
        tf_client_cursor_handed(channel, out);
    }
    if (tf_client_handle(client, channel->index) == NULL) {
        out->name = tf_client_name_of(channel);
    }
    if (owner != NULL && note->scope != TF_NOTE_ALWAYS) {
        out->cookie = owner->cookie;
    }
}

bool tf_client_next_event(tf_client *client, tf_client_event *out)
{
    free_current(client);
    bool has_room = client->has_room_event && !client->is_abandoned;
    client->has_room_event = false;
    if (has_room) {
        *out = (tf_client_event){.type = TF_CLIENT_ROOM};
        return true;
    }
    tf_note *note = next_parked(client);
    while (note != NULL && is_taken_over(client, note)) {
        tf_client_discard(client, note);
        note = next_parked(client);
    }
    client->current = note != NULL ? note : next_queued(client);
    if (client->current != NULL) {
        take(client, client->current);
        tf_client_hand_out(client, client->current, out);
    }
    tf_client_sweep(client);
    return client->current != NULL;
}

/* The event that would come next, if it is the channel's message with this seq and has expired. */
static tf_note *next_expired(const tf_client *client, const tf_client_channel *channel, uint64_t seq, tf_time now)
{
    const bool has_parked = channel->owner != NULL && !tf_list_is_empty(&channel->owner->parked);
    tf_list_node *node = tf_list_first(has_parked ? &channel->owner->parked : &client->events);
    tf_note *note = node != NULL ? note_at(node) : NULL;
    const bool follows = note != NULL && note->event.type == TF_CLIENT_ACTIVITY &&
                         note->event.channel == channel->index && note->event.seq == seq && !is_obsolete(client, note);
    return follows && note->event.deadline != 0 && now >= note->event.deadline ? note : NULL;
}

/* If it cannot be finished now, the program's next confirmation covers it. */
static void finish_expired(tf_client_channel *channel, tf_time now, uint64_t seq)
{
    const tf_err ignored = tf_client_cursor_done(channel, now, seq);
    (void)ignored;
}

void tf_client_skip_expired(tf_client *client, tf_time now, tf_client_event *event)
{
    tf_client_channel *channel = tf_client_channel_at(client, event->channel);
    uint64_t next = event->seq;
    finish_expired(channel, now, next++);
    for (tf_note *note; (note = next_expired(client, channel, next, now)) != NULL;) {
        tf_client_cursor_handed(channel, &note->event);
        finish_expired(channel, now, next++);
        tf_client_discard(client, note);
    }
    if (channel->owner != NULL && tf_list_is_empty(&channel->owner->parked)) {
        tf_list_remove(&channel->owner->in_resumed);
    }
    client->stats.gaps++;
    *event = (tf_client_event){.type = TF_CLIENT_GAP,
                               .channel = event->channel,
                               .name = event->name,
                               .cookie = event->cookie,
                               .code = tf_slice_str(TF_CLIENT_EXPIRED),
                               .epoch = event->epoch,
                               .expected = event->seq,
                               .got = next};
}

bool tf_client_has_events(const tf_client *client)
{
    return !tf_list_is_empty(&client->events) || !tf_list_is_empty(&client->resumed);
}

void tf_client_events_discard(tf_sub *sub)
{
    tf_client *client = sub->client;
    tf_list_remove(&sub->in_resumed);
    for (tf_list_node *node; (node = tf_list_first(&sub->parked)) != NULL;) {
        tf_client_discard(client, note_at(node));
    }
    for (tf_list_node *node = client->events.head.next; sub->notes > 0;) {
        tf_note *note = note_at(node);
        node = node->next;
        if (note->pattern == sub) {
            tf_client_discard(client, note);
        }
    }
}

void tf_client_events_clear(tf_client *client)
{
    free_current(client);
    tf_client_sweep(client);
    for (tf_list_node *node; (node = tf_list_first(&client->events)) != NULL;) {
        tf_client_discard(client, note_at(node));
    }
}
