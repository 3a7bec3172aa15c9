/* Turns the events of a peer's client into events of the node. */
#include "node/runtime/node_internal.h"
#include "node/runtime/peer.h"
#include "proto/twofold_async.h"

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

bool tf_deadline_has_passed(uint64_t deadline)
{
    return deadline != 0 && tf_edge_now() >= deadline;
}

tf_node_event tf_expired_gap(const tf_node_event *message)
{
    const tf_slice code = tf_slice_str(TF_CLIENT_EXPIRED);
    return (tf_node_event){.type = TF_EVENT_GAP,
                           .local_channel = message->local_channel,
                           .name = message->name,
                           .cookie = message->cookie,
                           .epoch = message->epoch,
                           .first = message->seq,
                           .seq = message->seq + 1,
                           .code = code,
                           .text = tf_gap_text(code)};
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
                                     [TF_ASK_REFILL] = TF_ASKED_DELETE,
                                     [TF_ASK_FORGET_PATTERN] = TF_ASKED_FORGET,
                                     [TF_ASK_FORGET_KEYS] = TF_ASKED_FORGET_KEYS};
    return asked[kind];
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
static void fill(const tf_client_event *in, tf_node_event *out)
{
    *out = (tf_node_event){.cookie = in->cookie,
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
                           .deadline = in->deadline,
                           .data = in->data,
                           .code = in->code,
                           .text = in->message,
                           .name = in->name};
}

bool tf_remote_translate(const tf_client_event *in, tf_node_event *out)
{
    fill(in, out);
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

bool tf_remote_next_event(tf_peer *peer, tf_node_event *out)
{
    tf_client *client = tf_peer_client(peer);
    for (tf_client_event event; tf_client_next_event(client, &event);) {
        if (event.deadline != 0 && tf_deadline_has_passed(event.deadline)) {
            tf_client_skip_expired(client, tf_edge_now(), &event);
        }
        if (tf_remote_translate(&event, out)) {
            out->peer = peer;
            out->channel = event.type == TF_CLIENT_ROOM ? NULL : tf_client_handle(client, event.channel);
            return true;
        }
    }
    return false;
}

bool tf_remote_next_orphan_event(tf_node *node, tf_node_event *out)
{
    tf_client_event event;
    return tf_client_next_abandoned_event(node->rpc, &event) && tf_remote_translate(&event, out);
}
