/* The API of a peer's channels, and the events of its client. */
#include "node/runtime/remote.h"

#include "node/rpc/hub_objects.h"
#include "node/runtime/arguments.h"
#include "node/runtime/node_internal.h"
#include "node/runtime/peer.h"
#include "node/runtime/peer_expiry.h"

struct tf_remote {
    tf_remote *next;
    tf_peer *peer;
    size_t index; /* in the client */
};

/* -- events -------------------------------------------------------------------------------------------------------- */

static tf_remote *channel_at(tf_peer *peer, size_t index)
{
    tf_remote *channel = tf_peer_remotes(peer)->channels;
    while (channel != NULL && channel->index != index) {
        channel = channel->next;
    }
    return channel;
}

tf_slice tf_gap_text(tf_slice reason)
{
    static const char *const texts[][2] = {
        {"trimmed", "a range was trimmed"},           {"damaged", "a range is damaged"},
        {"too_large", "messages exceed max_message"}, {"expired", "messages have expired"},
        {"epoch", "another channel epoch begins"},
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (tf_slice_eq(reason, tf_slice_str(texts[i][0]))) {
            return tf_slice_str(texts[i][1]);
        }
    }
    return reason;
}

tf_slice tf_ended_text(tf_slice reason)
{
    if (tf_slice_eq(reason, tf_slice_str("taken_over"))) {
        return tf_slice_str("another subscriber with the same identity and name took it over");
    }
    if (tf_slice_eq(reason, tf_slice_str("forbidden"))) {
        return tf_slice_str("read access to the channel was withdrawn");
    }
    if (tf_slice_eq(reason, tf_slice_str("deleted"))) {
        return tf_slice_str("the channel was deleted");
    }
    return tf_slice_str("the subscription is over");
}

static tf_asked asked_of(tf_ask_kind kind)
{
    static const tf_asked asked[] = {[TF_ASK_CHANNELS] = TF_ASKED_CHANNELS,
                                     [TF_ASK_INFO] = TF_ASKED_INFO,
                                     [TF_ASK_TRIM] = TF_ASKED_TRIM,
                                     [TF_ASK_GAPS] = TF_ASKED_GAPS,
                                     [TF_ASK_READ] = TF_ASKED_READ,
                                     [TF_ASK_FORGET] = TF_ASKED_FORGET,
                                     [TF_ASK_REFS] = TF_ASKED_REFS,
                                     [TF_ASK_DELETE] = TF_ASKED_DELETE,
                                     [TF_ASK_FORGET_KEYS] = TF_ASKED_FORGET_KEYS};
    return asked[kind];
}

/* Of the peer itself, not of one of its channels. */
static bool is_of_peer(const tf_client_event *event)
{
    bool asked = event->asked == TF_ASK_CHANNELS || event->asked == TF_ASK_LOOKUP || event->asked == TF_ASK_REFS;
    return event->type == TF_CLIENT_ROOM || event->type == TF_CLIENT_PUBLISHED ||
           event->type == TF_CLIENT_PUBLISH_REFUSED || event->type == TF_CLIENT_WITHDRAWN ||
           (event->type == TF_CLIENT_ANSWER && asked);
}

static void answered(const tf_client_event *in, tf_node_event *out)
{
    if (in->asked == TF_ASK_LOOKUP) {
        out->type = TF_EVENT_FOUND;
        out->local = in->object;
        return;
    }
    out->type = TF_EVENT_ANSWER;
    out->asked = asked_of(in->asked);
}

/* What events of all kinds may have. */
static void fill(tf_peer *peer, const tf_client_event *in, tf_node_event *out)
{
    *out = (tf_node_event){.peer = peer,
                           .cookie = in->cookie,
                           .client_id = in->client_id,
                           .id = in->id,
                           .seq = in->seq,
                           .epoch = in->epoch,
                           .timestamp_ms = in->timestamp_ms,
                           .duplicate = in->duplicate,
                           .retryable = in->retryable,
                           .retry_after_ms = in->retry_after_ms,
                           .via = in->via,
                           .sender = in->sender,
                           .body = in->body,
                           .meta = in->meta,
                           .expires_ms = in->expires_ms,
                           .data = in->data,
                           .code = in->code,
                           .text = in->message,
                           .name = in->name};
    out->channel = is_of_peer(in) ? NULL : channel_at(peer, in->channel);
}

static bool translate(tf_peer *peer, const tf_client_event *in, tf_node_event *out)
{
    fill(peer, in, out);
    switch (in->type) {
    case TF_CLIENT_OPENED:
        return false;
    case TF_CLIENT_CLOSED:
        out->type = TF_EVENT_CLOSED;
        return true;
    case TF_CLIENT_CHANNEL_REFUSED:
        out->type = TF_EVENT_CHANNEL_REFUSED;
        return true;
    case TF_CLIENT_ACK:
        out->type = TF_EVENT_ACK;
        return true;
    case TF_CLIENT_REFUSED:
        out->type = TF_EVENT_REFUSED;
        return true;
    case TF_CLIENT_SUBSCRIBED:
        out->type = TF_EVENT_SUBSCRIBED;
        out->head = in->head;
        out->first = in->first;
        out->seq = in->next;
        return true;
    case TF_CLIENT_ACTIVITY:
        out->type = TF_EVENT_ACTIVITY;
        return true;
    case TF_CLIENT_GAP:
        out->type = TF_EVENT_GAP;
        out->first = in->expected;
        out->seq = in->got;
        out->text = in->message.len > 0 ? in->message : tf_gap_text(in->code);
        return true;
    case TF_CLIENT_ENDED:
        out->type = TF_EVENT_ENDED;
        out->text = tf_ended_text(in->code);
        return true;
    case TF_CLIENT_CONFIRMED:
        out->type = TF_EVENT_CONFIRMED;
        return true;
    case TF_CLIENT_ANSWER:
        answered(in, out);
        return true;
    case TF_CLIENT_PUBLISHED:
        out->type = TF_EVENT_PUBLISHED;
        return true;
    case TF_CLIENT_PUBLISH_REFUSED:
        out->type = TF_EVENT_PUBLISH_REFUSED;
        return true;
    case TF_CLIENT_WITHDRAWN:
        out->type = TF_EVENT_WITHDRAWN;
        return true;
    case TF_CLIENT_ROOM:
        out->type = TF_EVENT_ROOM;
        return true;
    }
    TF_UNREACHABLE();
}

static tf_err remote_get(tf_peer *peer, size_t index, tf_remote **out);

bool tf_remotes_next_event(tf_peer *peer, tf_node_event *out)
{
    tf_client_event event;
    for (tf_remote *made = NULL; tf_peer_remotes(peer)->handles < tf_client_channel_count(tf_peer_client(peer));
         tf_peer_remotes(peer)->handles++) {
        if (remote_get(peer, tf_peer_remotes(peer)->handles, &made) !=
            TF_OK) { /* of a channel that a pattern has found */
            return false;
        }
    }
    while (tf_client_next_event(tf_peer_client(peer), &event)) {
        if (translate(peer, &event, out)) {
            return true;
        }
    }
    return false;
}

/* -- the library --------------------------------------------------------------------------------------------------- */

void tf_remotes_stopped(tf_peer *peer, tf_err err)
{
    (void)peer, (void)err;
}

void tf_remotes_restarted(tf_peer *peer, const tf_client_config *config)
{
    (void)peer, (void)config;
}

void tf_remotes_free(tf_peer *peer)
{
    while (tf_peer_remotes(peer)->channels != NULL) {
        tf_remote *channel = tf_peer_remotes(peer)->channels;
        tf_peer_remotes(peer)->channels = channel->next;
        tf_free(tf_peer_node(peer)->mem, channel, sizeof(*channel));
    }
}

/* The handle of a channel of the client. */
static tf_err remote_get(tf_peer *peer, size_t index, tf_remote **out)
{
    *out = channel_at(peer, index);
    if (*out != NULL) {
        return TF_OK;
    }
    tf_remote *channel = tf_alloc(tf_peer_node(peer)->mem, sizeof(*channel));
    if (channel == NULL) {
        return TF_ERR_NOMEM;
    }
    *channel = (tf_remote){.next = tf_peer_remotes(peer)->channels, .peer = peer, .index = index};
    tf_peer_remotes(peer)->channels = channel;
    *out = channel;
    return TF_OK;
}

tf_err tf_remote_open(tf_peer *peer, tf_slice name, tf_remote **out)
{
    if (peer == NULL || out == NULL || !tf_slice_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    size_t index = 0;
    tf_err err = tf_client_open(tf_peer_client(peer), tf_peer_now(peer), name, &index);
    return err == TF_OK ? remote_get(peer, index, out) : err;
}

tf_err tf_remote_find(tf_peer *peer, tf_slice name, tf_remote **out)
{
    if (peer == NULL || out == NULL || !tf_slice_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    size_t index = 0;
    tf_err err = tf_client_find(tf_peer_client(peer), tf_peer_now(peer), name, &index);
    return err == TF_OK ? remote_get(peer, index, out) : err;
}

void tf_remote_set_last_ack(tf_remote *channel, uint64_t seq, int64_t timestamp_ms)
{
    if (channel != NULL && timestamp_ms >= 0) {
        tf_client_set_last_ack(tf_peer_client(channel->peer), channel->index, seq, timestamp_ms);
    }
}

tf_err tf_remote_set_traffic(tf_remote *channel, const tf_traffic *traffic)
{
    if (channel == NULL || traffic == NULL || !tf_priority_is_valid(traffic->priority)) {
        return TF_ERR_USAGE;
    }
    tf_client_set_traffic(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index, *traffic);
    return TF_OK;
}

tf_err tf_remote_send_until(tf_remote *channel, const tf_remote_send_args *send, tf_time drop_at)
{
    if (channel == NULL || !tf_send_is_valid(send)) {
        return TF_ERR_USAGE;
    }
    tf_send args = {.client_id = send->client_id,
                    .body = send->body,
                    .meta = send->meta,
                    .expires_ms = send->expires_ms,
                    .was_sent = send->was_sent,
                    .sent_ago = send->sent_ago,
                    .drop_at = drop_at,
                    .cookie = send->cookie};
    return tf_client_send(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index, &args);
}

tf_err tf_remote_send(tf_remote *channel, const tf_remote_send_args *send)
{
    return tf_remote_send_until(channel, send, 0);
}

size_t tf_peer_make_client_id(tf_peer *peer, uint8_t out[TF_CLIENT_ID_MAX])
{
    if (peer == NULL || out == NULL) {
        return 0;
    }
    return tf_client_make_id(tf_peer_client(peer), out);
}

tf_err tf_remote_subscribe_durable(tf_remote *channel, tf_start start, uint64_t value, tf_slice name)
{
    tf_subscribe subscribe = {.durable = name};
    if (channel == NULL || !tf_slice_is_valid(name) || !tf_start_convert(start, value, &subscribe.from)) {
        return TF_ERR_USAGE;
    }
    return tf_client_subscribe(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index, &subscribe);
}

tf_err tf_remote_subscribe(tf_remote *channel, tf_start start, uint64_t value)
{
    return tf_remote_subscribe_durable(channel, start, value, (tf_slice){NULL, 0});
}

tf_err tf_remote_confirm(tf_remote *channel, uint64_t seq)
{
    if (channel == NULL) {
        return TF_ERR_USAGE;
    }
    return tf_client_confirm(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index, seq);
}

bool tf_remote_is_confirming(const tf_remote *channel)
{
    return channel != NULL && tf_client_is_confirming(tf_peer_client(channel->peer), channel->index);
}

/* -- questions ----------------------------------------------------------------------------------------------------- */

static tf_err ask(tf_remote *channel, tf_ask question)
{
    if (channel == NULL || !tf_slice_is_valid(question.name)) {
        return TF_ERR_USAGE;
    }
    return tf_client_ask(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index, &question);
}

tf_err tf_peer_ask_channels(tf_peer *peer, uint64_t after, uint64_t cookie)
{
    if (peer == NULL) {
        return TF_ERR_USAGE;
    }
    tf_ask question = {.kind = TF_ASK_CHANNELS, .from = after, .cookie = cookie};
    return tf_client_ask(tf_peer_client(peer), tf_peer_now(peer), 0, &question);
}

tf_err tf_peer_ask_refs(tf_peer *peer, uint64_t after, uint64_t cookie)
{
    if (peer == NULL) {
        return TF_ERR_USAGE;
    }
    tf_ask question = {.kind = TF_ASK_REFS, .from = after, .cookie = cookie};
    return tf_client_ask(tf_peer_client(peer), tf_peer_now(peer), 0, &question);
}

tf_err tf_peer_lookup(tf_peer *peer, tf_slice name, uint64_t cookie)
{
    if (peer == NULL || !tf_slice_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    tf_ask question = {.kind = TF_ASK_LOOKUP, .name = name, .cookie = cookie};
    return tf_client_ask(tf_peer_client(peer), tf_peer_now(peer), 0, &question);
}

tf_err tf_peer_publish(tf_peer *peer, tf_slice name, tf_local object)
{
    if (peer == NULL || !tf_slice_is_valid(name)) {
        return TF_ERR_USAGE;
    }
    tf_hub_ref_state state;
    if (!tf_hub_object_user(tf_peer_node(peer)->rpc, object, NULL) &&
        !tf_hub_describe(tf_peer_node(peer)->rpc, object, &state)) {
        return TF_ERR_USAGE;
    }
    return tf_client_publish(tf_peer_client(peer), tf_peer_now(peer), name, object);
}

void tf_peer_withdraw(tf_peer *peer, tf_slice name)
{
    if (peer == NULL || !tf_slice_is_valid(name)) {
        return;
    }
    tf_client_withdraw(tf_peer_client(peer), tf_peer_now(peer), name);
}

tf_err tf_remote_ask_info(tf_remote *channel, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_INFO, .cookie = cookie});
}

tf_err tf_remote_ask_trim(tf_remote *channel, uint64_t before, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_TRIM, .from = before, .cookie = cookie});
}

tf_err tf_remote_ask_gaps(tf_remote *channel, uint64_t from, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_GAPS, .from = from, .cookie = cookie});
}

tf_err tf_remote_ask_read(tf_remote *channel, uint64_t from, uint64_t to, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_READ, .from = from, .to = to, .cookie = cookie});
}

tf_err tf_remote_ask_forget(tf_remote *channel, tf_slice name, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_FORGET, .name = name, .cookie = cookie});
}

tf_err tf_remote_ask_forget_of(tf_remote *channel, const tf_node_id *owner, tf_slice name, uint64_t cookie)
{
    tf_ask question = {.kind = TF_ASK_FORGET, .name = name, .cookie = cookie, .owner = owner};
    return owner == NULL ? TF_ERR_USAGE : ask(channel, question);
}

tf_err tf_remote_ask_forget_keys(tf_remote *channel, uint64_t age_ms, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_FORGET_KEYS, .from = age_ms, .cookie = cookie});
}

tf_err tf_remote_ask_delete(tf_remote *channel, uint64_t cookie)
{
    return ask(channel, (tf_ask){.kind = TF_ASK_DELETE, .cookie = cookie});
}

tf_err tf_remote_close(tf_remote *channel)
{
    if (channel == NULL) {
        return TF_ERR_USAGE;
    }
    return tf_client_close_channel(tf_peer_client(channel->peer), tf_peer_now(channel->peer), channel->index);
}

size_t tf_peer_unacked(const tf_peer *peer)
{
    if (peer == NULL) {
        return 0;
    }
    tf_client_stats stats;
    tf_client_get_stats(tf_peer_client(peer), &stats);
    return stats.queued_items;
}

tf_slice tf_remote_name(const tf_remote *channel)
{
    if (channel == NULL) {
        return tf_slice_str("");
    }
    return tf_client_channel_name(tf_peer_client(channel->peer), channel->index);
}

tf_err tf_peer_subscribe(tf_peer *peer, tf_slice pattern, tf_start start, uint64_t value, tf_slice durable)
{
    tf_subscribe subscribe = {.durable = durable};
    if (peer == NULL || !tf_slice_is_valid(pattern) || !tf_slice_is_valid(durable) ||
        !tf_start_convert(start, value, &subscribe.from)) {
        return TF_ERR_USAGE;
    }
    return tf_client_subscribe_pattern(tf_peer_client(peer), tf_peer_now(peer), pattern, &subscribe);
}
