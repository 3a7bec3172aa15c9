/* What the application has dealt with of a durable subscription (S10): told to the peer one position at a time, the newest
 * there is by then. */
#include "node/client/client_internal.h"

bool tf_client_cursor_is_confirming(const tf_client_channel *channel)
{
    return channel->confirmed > channel->confirm_durable;
}

/* Every change of these positions must update the owner's count. */
static void set_positions(tf_client_channel *channel, uint64_t confirmed, uint64_t durable)
{
    if (channel->owner != NULL) {
        channel->owner->confirming -= tf_client_cursor_is_confirming(channel) ? 1 : 0;
        channel->owner->confirming += confirmed > durable ? 1 : 0;
    }
    channel->confirmed = confirmed;
    channel->confirm_durable = durable;
}

void tf_client_cursor_reset(tf_client_channel *channel)
{
    set_positions(channel, 0, 0);
    channel->confirm_sent = 0;
}

void tf_client_cursor_revert(tf_client_channel *channel)
{
    set_positions(channel, channel->confirm_durable, channel->confirm_durable);
}

void tf_client_cursor_handed(tf_client_channel *channel, const tf_client_event *event)
{
    const tf_mem *mem = channel->client->rpc->mem;
    if (event->type == TF_CLIENT_GAP && event->epoch_changed) {
        tf_unfinished_clear(&channel->unfinished, mem);
    }
    if (event->type == TF_CLIENT_ACTIVITY && channel->durable_len > 0) {
        tf_unfinished_add(&channel->unfinished, mem, event->seq);
    }
    channel->handed_epoch = event->epoch;
    if (event->type == TF_CLIENT_ACTIVITY) {
        channel->handed = event->seq + 1;
    } else {
        channel->handed = event->type == TF_CLIENT_GAP ? event->got : event->next;
    }
}

static bool was_handed(const tf_client_channel *channel, uint64_t seq)
{
    return channel->durable_len > 0 && channel->sub != TF_SUB_NONE && seq < channel->handed;
}

static void confirm_finished(tf_client_channel *channel)
{
    const uint64_t next = tf_unfinished_position(&channel->unfinished) + 1;
    if (channel->handed_epoch == channel->epoch && channel->rewinds == 0 && next > channel->confirmed) {
        set_positions(channel, next, channel->confirm_durable);
        tf_client_activate(channel);
    }
}

tf_err tf_client_cursor_done(tf_client_channel *channel, tf_time now, uint64_t seq)
{
    tf_hub_clock(channel->client->rpc, now);
    if (!was_handed(channel, seq)) {
        return TF_ERR_USAGE;
    }
    const uint64_t before = tf_unfinished_position(&channel->unfinished);
    tf_err err = tf_unfinished_finish(&channel->unfinished, channel->client->rpc->mem, seq);
    if (tf_unfinished_position(&channel->unfinished) > before) {
        confirm_finished(channel);
    }
    return err;
}

tf_err tf_client_confirm(tf_client *client, tf_time now, size_t channel, uint64_t seq)
{
    tf_hub_clock(client->rpc, now);
    tf_client_channel *ch = tf_client_channel_at(client, channel);
    if (!was_handed(ch, seq)) {
        return TF_ERR_USAGE;
    }
    tf_unfinished_finish_through(&ch->unfinished, seq);
    confirm_finished(ch);
    return TF_OK;
}

bool tf_client_is_confirming(const tf_client *client, size_t channel)
{
    return tf_client_cursor_is_confirming(tf_client_channel_at(client, channel));
}

bool tf_client_cursor_is_due(const tf_client_channel *channel)
{
    return channel->sub == TF_SUB_LIVE && !channel->confirm_waits && channel->confirmed > channel->confirm_durable;
}

static tf_router_send confirm_call(const tf_client_channel *channel, uint8_t bytes[TF_RESULT_SMALL_MAX])
{
    tf_writer w;
    tf_wr_init(&w, bytes, TF_RESULT_SMALL_MAX);
    tf_args_confirm_write(&w, &(tf_args_confirm){.epoch = channel->epoch, .next = channel->confirmed});
    TF_ASSERT(tf_wr_ok(&w));
    return (tf_router_send){
        .target = channel->subscription, .method = tf_slice_str("confirm"), .args = tf_slice_of(bytes, tf_wr_len(&w))};
}

void tf_client_cursor_flush(const tf_client_channel *channel)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    const tf_rpc *rpc = channel->client->rpc;
    if (channel->sub == TF_SUB_LIVE && channel->confirmed > channel->confirm_durable &&
        channel->confirmed > channel->confirm_sent) {
        tf_router_send send = confirm_call(channel, bytes);
        tf_err err = tf_router_deliver(rpc->router, rpc->now, &send, NULL);
        (void)err; /* the messages are then delivered again, as after a lost session */
    }
}

tf_err tf_client_cursor_request(tf_client_channel *channel)
{
    uint8_t bytes[TF_RESULT_SMALL_MAX];
    tf_router_send send = confirm_call(channel, bytes);
    send.want_result = true;
    tf_err err = tf_client_request(channel->client, &channel->confirm_request, &send);
    if (err == TF_OK) {
        channel->confirm_waits = true;
        channel->confirm_sent = channel->confirmed;
    }
    return err;
}

bool tf_client_cursor_landed(tf_client_channel *channel)
{
    channel->confirm_waits = false;
    if (channel->confirm_sent == 0) {
        tf_client_activate(channel); /* what is confirmed by now waited for it */
    }
    return channel->confirm_sent != 0;
}

tf_err tf_client_cursor_answered(tf_client_channel *channel)
{
    if (!tf_client_cursor_landed(channel)) {
        return TF_OK;
    }
    tf_note *note = tf_client_note(channel, TF_CLIENT_CONFIRMED, 0);
    if (note == NULL) {
        return TF_ERR_NOMEM;
    }
    set_positions(channel, channel->confirmed, channel->confirm_sent);
    channel->confirm_sent = 0;
    note->event.epoch = channel->epoch;
    note->event.seq = channel->confirm_durable - 1;
    tf_client_queue(channel->client, note);
    tf_client_activate(channel);
    return TF_OK;
}
