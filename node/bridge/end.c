#include "node/bridge/end.h"

#include "node/base/copy_id.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/remote.h"
#include "node/sys/edge_mem.h"

tf_err tf_end_open(tf_end *end, tf_node *node, tf_client *client, const char *name, const char *cursor)
{
    if (client != NULL) {
        return cursor == NULL
                   ? tf_lease_open(&end->lease, client, tf_edge_now(), tf_slice_str(name))
                   : tf_lease_subscribe(&end->lease, client, tf_edge_now(), tf_slice_str(name), tf_slice_str(cursor));
    }
    tf_err err =
        tf_local_open(node, tf_slice_str(name), &(tf_local_options){.existing_only = cursor != NULL}, &end->local);
    if (err != TF_OK) {
        return err;
    }
    tf_local_set_inbox(end->local, &end->lease.inbox);
    end->lease.inbox.is_pull = cursor == NULL;
    return cursor == NULL ? TF_OK : tf_local_subscribe_durable(end->local, TF_START_FIRST, 0, tf_slice_str(cursor));
}

tf_err tf_end_open_at(tf_end *end, tf_node *node, const char *name, uint64_t seq)
{
    tf_err err = tf_local_open(node, tf_slice_str(name), &(tf_local_options){.existing_only = true}, &end->local);
    if (err != TF_OK) {
        return err;
    }
    tf_local_set_inbox(end->local, &end->lease.inbox);
    return tf_local_subscribe(end->local, TF_START_SEQ, seq);
}

void tf_end_close(tf_end *end)
{
    tf_inbox *inbox = &end->lease.inbox;
    tf_local_free(end->local);
    end->local = NULL;
    tf_lease_end(&end->lease, tf_edge_now());
    tf_list_remove(&inbox->in_ready);
    tf_inbox_init(inbox, inbox->ready, inbox->owner);
}

bool tf_end_is_held(const tf_end *end)
{
    return end->local != NULL || end->lease.client != NULL;
}

bool tf_end_peek(tf_end *end, tf_node_event *out)
{
    const tf_node_event *local = end->local != NULL ? tf_local_peek(end->local) : NULL;
    if (end->local != NULL) {
        *out = local != NULL ? *local : (tf_node_event){0};
        return local != NULL;
    }
    for (tf_client_event event; tf_lease_peek(&end->lease, &event); tf_lease_pop(&end->lease)) {
        if (tf_remote_translate(&event, out)) {
            out->resumed = event.resumed;
            return true;
        }
    }
    return false;
}

void tf_end_pop(tf_end *end)
{
    if (end->local != NULL) {
        tf_local_pop(end->local);
    } else {
        tf_lease_pop(&end->lease);
    }
}

bool tf_end_is_busy(const tf_end *end)
{
    return end->local != NULL ? tf_local_is_busy(end->local) : tf_end_is_held(end) && tf_lease_is_busy(&end->lease);
}

void tf_end_confirm(const tf_end *end, uint64_t seq)
{
    tf_err err = tf_client_confirm(end->lease.client, tf_edge_now(), tf_lease_channel(&end->lease), seq);
    (void)err;
}

tf_err tf_end_forget(const tf_end *end, const char *cursor)
{
    const tf_ask ask = {.kind = TF_ASK_FORGET, .name = tf_slice_str(cursor)};
    return tf_client_ask(end->lease.client, tf_edge_now(), tf_lease_channel(&end->lease), &ask);
}

tf_slice tf_end_make_id(const tf_node_event *message, tf_bridge_source source, uint8_t room[TF_CLIENT_ID_MAX])
{
    uint8_t wrapped[TF_META_MAX]; /* a push compares the id's hash with the message as it is stored */
    const tf_slice stored_meta = tf_copy_wrap(message->client_id, message->meta, message->body.len, wrapped);
    const tf_slice parts[] = {message->id, tf_slice_of(message->sender.bytes, TF_NODE_ID_LEN), message->client_id,
                              stored_meta, message->body};
    return tf_bridge_id_make(source, parts, sizeof(parts) / sizeof(parts[0]), room);
}

tf_err tf_end_send(const tf_end *end, const tf_node_event *message, tf_slice id, tf_time drop_at)
{
    if (end->local != NULL) {
        return tf_local_send(end->local, &(tf_remote_send_args){.client_id = id,
                                                                .body = message->body,
                                                                .meta = message->meta,
                                                                .expires_ms = message->expires_ms,
                                                                .cookie = message->seq});
    }
    tf_send send = {.client_id = id,
                    .body = message->body,
                    .meta = message->meta,
                    .expires_ms = message->expires_ms,
                    .cookie = message->seq,
                    .drop_at = drop_at};
    return tf_client_send(end->lease.client, tf_edge_now(), tf_lease_channel(&end->lease), &send);
}

void tf_end_halt(const tf_end *end)
{
    if (end->local != NULL) {
        tf_local_halt(end->local);
    } else if (tf_end_is_held(end)) {
        tf_lease_halt(&end->lease);
    }
}

bool tf_end_oldest(const tf_end *end, uint64_t *seq)
{
    return end->local != NULL ? tf_local_oldest(end->local, seq)
                              : tf_end_is_held(end) && tf_lease_oldest(&end->lease, seq);
}
