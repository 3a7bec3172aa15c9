/* The queue of sends of one channel: in order, within the window, retried after a retryable refusal (S7).
 *
 * Before the cursor everything is in flight, from it on nothing is. After a retryable refusal nothing more goes until all
 * that is in flight has its answer; then the oldest goes alone, and with every ack one more may be in flight. */
#include <xxhash.h>

#include "node/base/name.h"
#include "node/client/client_internal.h"

static tf_slice meta_of(const tf_item *item)
{
    return tf_slice_of(item->bytes + item->client_id_len, item->meta_len);
}

static tf_slice body_of(const tf_item *item)
{
    return tf_slice_of(item->bytes + item->client_id_len + item->meta_len, item->body_len);
}

static tf_item *item_at(tf_list_node *node)
{
    return TF_CONTAINER(node, tf_item, in_channel);
}

/* -- into the queue ------------------------------------------------------------------------------------------------ */

/* S2: instance, counter: unique for this node id for ever. */
size_t tf_client_make_id(tf_client *client, uint8_t out[TF_CLIENT_ID_MAX])
{
    return tf_client_id_make(client->config.instance, ++client->made, out);
}

static tf_item *make_item(tf_client_channel *channel, tf_time now, tf_slice client_id, const tf_send *send)
{
    size_t size = sizeof(tf_item) + client_id.len + send->meta.len + send->body.len;
    tf_item *item = tf_alloc(channel->client->rpc->mem, size);
    if (item == NULL) {
        return NULL;
    }
    item->note.event.channel = channel->index; /* the block is zeroed already */
    item->note.event.cookie = item->cookie = send->cookie;
    item->note.size = item->note.weight = size;
    item->request.kind = TF_REQUEST_SEND;
    item->request.channel = channel;
    item->was_sent = send->was_sent;
    item->sent_since = now;
    item->sent_before = send->sent_ago;
    item->refused_since = TF_NEVER;
    item->id_hash = XXH3_64bits_withSeed(client_id.data, client_id.len, channel->id_seed);
    item->expires_ms = send->expires_ms;
    item->client_id_len = client_id.len;
    item->meta_len = send->meta.len;
    item->body_len = send->body.len;
    uint8_t *at = item->bytes;
    (void)tf_keep(&at, client_id);
    (void)tf_keep(&at, send->meta);
    (void)tf_keep(&at, send->body);
    return item;
}

static bool is_queue_full(const tf_client *client, size_t size)
{
    return client->queued_items > 0 && (client->queued_items >= client->config.queue_items ||
                                        client->queued_bytes + size > client->config.queue_bytes);
}

tf_err tf_client_send(tf_client *client, tf_time now, size_t channel, const tf_send *send)
{
    uint8_t made[TF_CLIENT_ID_MAX];
    tf_slice client_id = send->client_id;
    TF_ASSERT(channel < client->channel_count);
    tf_hub_clock(client->rpc, now);
    tf_client_channel *ch = client->channels[channel];
    if (client_id.len > 0 && !tf_client_id_is_valid(client_id)) {
        return TF_ERR_USAGE;
    }
    if (!TF_SEND_FITS(send->body.len, send->meta.len, TF_BODY_MAX)) {
        return TF_ERR_LIMIT_BYTES;
    }
    if (ch->open == TF_OPEN_REFUSED) {
        return TF_ERR_CLOSED;
    }
    if (is_queue_full(client, sizeof(tf_item) + TF_CLIENT_ID_MAX + send->meta.len + send->body.len)) {
        client->wants_room = true;
        return TF_ERR_AGAIN;
    }
    if (client_id.len == 0) {
        client_id = tf_slice_of(made, tf_client_make_id(client, made));
    }
    tf_item *item = make_item(ch, now, client_id, send);
    if (item == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_list_append(&ch->sends, &item->in_channel);
    if (ch->cursor == &ch->sends.head) {
        ch->cursor = &item->in_channel;
    }
    client->queued_items++;
    client->queued_bytes += item->note.weight;
    tf_client_activate(ch);
    return TF_OK;
}

/* -- out of the queue ---------------------------------------------------------------------------------------------- */

/* The item leaves the queue; it still counts until its event is pulled. */
static void unlink_item(tf_item *item)
{
    tf_client_channel *channel = item->request.channel;
    if (channel->cursor == &item->in_channel) {
        channel->cursor = item->in_channel.next;
    }
    tf_list_remove(&item->in_channel);
}

/* Its answer came, or will not come in this session. */
static void land(tf_item *item)
{
    tf_client_channel *channel = item->request.channel;
    if (item->in_flight) {
        item->in_flight = false;
        channel->in_flight--;
        channel->client->in_flight--;
        (void)tf_map_remove(&channel->client->ids, item->id_hash);
    }
}

static tf_err report_refused(tf_item *item, const tf_result_refusal *refusal)
{
    tf_client_channel *channel = item->request.channel;
    tf_client *client = channel->client;
    tf_result_refusal told = *refusal;
    tf_note *note = NULL;
    told.client_id = tf_item_client_id(item);
    tf_err err = tf_client_note_refusal(channel, TF_CLIENT_REFUSED, &told, &note);
    if (err != TF_OK) {
        return err;
    }
    note->event.cookie = item->cookie;
    note->weight = item->note.weight;
    tf_client_queue(client, note);
    unlink_item(item);
    tf_free(client->rpc->mem, item, item->note.size);
    return TF_OK;
}

static tf_result_refusal own_refusal(tf_refusal refusal)
{
    return (tf_result_refusal){.code = tf_refusal_code(refusal),
                               .message = tf_refusal_message(refusal),
                               .retryable = tf_refusal_is_retryable(refusal)};
}

/* When a send that is not in flight is given up; TF_NEVER: not. *why: with which refusal. */
static tf_time gives_up_at(const tf_item *item, tf_result_refusal *why)
{
    const tf_client_channel *channel = item->request.channel;
    tf_time retry_limit = channel->client->config.retry_limit;
    tf_time limit = channel->resend_limit;
    tf_time refused = TF_NEVER;
    tf_time forgotten = TF_NEVER;
    if (retry_limit != 0 && item->refused_since != TF_NEVER) {
        refused = tf_time_add(item->refused_since, retry_limit);
    }
    if (item->was_sent && limit != TF_NEVER) {
        forgotten = tf_time_add(item->sent_since, limit > item->sent_before ? limit - item->sent_before : 0);
    }
    if (forgotten < refused) {
        *why = (tf_result_refusal){.code = tf_slice_str("unknown"),
                                   .message = tf_slice_str("no ack within dedup_age; the message may be stored")};
        return forgotten;
    }
    if (refused != TF_NEVER) {
        *why = own_refusal(item->refused_for); /* what kept it from being accepted */
    }
    return refused;
}

/* All that is in flight has its answer and the time has come: the oldest goes alone. */
static bool may_recover(tf_client_channel *channel)
{
    if (channel->in_flight > 0 || channel->client->rpc->now < channel->resend_at) {
        return false;
    }
    channel->recovering = false;
    channel->resend_at = TF_NEVER;
    channel->window = 1;
    channel->cursor = channel->sends.head.next;
    return true;
}

static tf_args_send args_of(const tf_item *item)
{
    return (tf_args_send){.client_id = tf_item_client_id(item),
                          .body = body_of(item),
                          .meta = meta_of(item),
                          .expires_ms = (uint64_t)item->expires_ms};
}

/* TF_ERR_LIMIT_BYTES: never, nor anything larger. */
static tf_err encode_and_send(tf_client *client, tf_item *item)
{
    tf_rpc *rpc = client->rpc;
    tf_writer w;
    tf_args_send args = args_of(item);
    TF_ASSERT(tf_args_send_bound(&args) <= rpc->scratch_size);
    tf_wr_init(&w, rpc->scratch, rpc->scratch_size);
    tf_args_send_write(&w, &args);
    TF_ASSERT(tf_wr_ok(&w));
    tf_router_send send = {.target = item->request.channel->remote,
                           .method = tf_slice_str("send"),
                           .args = tf_slice_of(rpc->scratch, tf_wr_len(&w)),
                           .want_result = true};
    return tf_client_request(client, &item->request, &send);
}

/* It will not be sent, not again or not at all. */
static tf_step give_up(tf_item *item, const tf_result_refusal *refusal, tf_err *err)
{
    *err = report_refused(item, refusal);
    return *err == TF_OK ? TF_STEP_SENT : TF_STEP_ERROR;
}

static void sent(tf_item *item)
{
    tf_client_channel *channel = item->request.channel;
    tf_client *client = channel->client;
    tf_err err = tf_map_put(&client->ids, item->id_hash, 1);
    TF_ASSERT(err == TF_OK); /* reserved */
    client->stats.sent++;
    if (item->was_sent) {
        client->stats.resent++;
    } else {
        item->was_sent = true;
        item->sent_since = client->rpc->now;
    }
    item->in_flight = true;
    channel->in_flight++;
    client->in_flight++;
    channel->cursor = item->in_channel.next;
}

static bool is_window_full(const tf_client_channel *channel, size_t more)
{
    size_t in_flight = channel->in_flight + more;
    return in_flight >= channel->window || (channel->is_mirror && in_flight >= channel->mirror_window);
}

/* Whether it could be sent now if the `before` sends between the cursor and it were in flight. */
static bool may_follow(const tf_item *item, const uint64_t *id_hashes, size_t before)
{
    const tf_client_channel *channel = item->request.channel;
    const tf_client *client = channel->client;
    tf_result_refusal refusal;
    for (size_t i = 0; i < before; i++) {
        if (id_hashes[i] == item->id_hash) {
            return false;
        }
    }
    return !is_window_full(channel, before) && client->in_flight + before < tf_client_window(client) &&
           !tf_map_get(&client->ids, item->id_hash, NULL) && client->rpc->now < gives_up_at(item, &refusal);
}

static void gather(const tf_client_channel *channel, tf_batch *batch)
{
    uint64_t id_hashes[TF_BATCH_ITEMS];
    size_t count = 0;
    for (tf_list_node *node = channel->cursor; node != &channel->sends.head; node = node->next) {
        const tf_item *item = item_at(node);
        tf_args_send args = args_of(item);
        if ((count > 0 && !may_follow(item, id_hashes, count)) || !tf_batch_add_send(batch, &args)) {
            return;
        }
        id_hashes[count++] = item->id_hash;
    }
}

/* Each send of a batch may need a promise of the peer's and a result of its own (C28). */
static bool may_batch(const tf_client *client)
{
    const tf_conn_config *config = &client->conn->config;
    uint32_t window = tf_client_window(client);
    return window <= config->session.local.max_promises / 2 && window <= config->session.remote.max_results;
}

/* Sends the item at the cursor, and those that can share its message. */
static tf_err send_ready(tf_client_channel *channel)
{
    tf_client *client = channel->client;
    tf_item *first = item_at(channel->cursor);
    tf_batch batch;
    tf_batch_init(&batch, tf_conn_batch_size(client->conn));
    if (first->in_channel.next != &channel->sends.head && may_batch(client)) {
        gather(channel, &batch);
    }
    size_t count = batch.count > 1 ? batch.count : 1;
    tf_err err = tf_map_reserve(&client->ids, count);
    if (err == TF_OK) {
        err = count > 1 ? tf_client_batch_request(channel, &batch) : encode_and_send(client, first);
    }
    for (size_t i = 0; i < count && err == TF_OK; i++) {
        sent(item_at(channel->cursor));
    }
    return err;
}

tf_step tf_client_send_step(tf_client_channel *channel, tf_err *err)
{
    tf_client *client = channel->client;
    tf_result_refusal refusal;
    if (channel->recovering && !may_recover(channel)) {
        return TF_STEP_IDLE;
    }
    if (channel->cursor == &channel->sends.head || is_window_full(channel, 0)) {
        return TF_STEP_IDLE;
    }
    if (client->in_flight >= tf_client_window(client)) {
        return TF_STEP_BLOCKED;
    }
    tf_item *item = item_at(channel->cursor);
    if (tf_map_get(&client->ids, item->id_hash, NULL)) {
        return TF_STEP_IDLE; /* one at a time under one client id: the answer of the one before comes first */
    }
    if (client->rpc->now >= gives_up_at(item, &refusal)) {
        return give_up(item, &refusal, err);
    }
    *err = send_ready(channel);
    if (*err == TF_ERR_AGAIN) {
        return TF_STEP_BLOCKED;
    }
    if (*err == TF_ERR_LIMIT_BYTES) {
        refusal = own_refusal(TF_REFUSAL_MESSAGE_TOO_LARGE);
        return give_up(item, &refusal, err);
    }
    return *err == TF_OK ? TF_STEP_SENT : TF_STEP_ERROR;
}

/* -- answers ------------------------------------------------------------------------------------------------------- */

tf_err tf_client_send_acked(tf_item *item, const tf_router_event *event)
{
    tf_result_ack ack;
    if (event->kind != TF_RESOLUTION_DATA || tf_result_ack_read(event->data, &ack) != TF_OK ||
        !tf_slice_eq(ack.client_id, tf_item_client_id(item))) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_client_send_done(item, &ack);
    return TF_OK;
}

void tf_client_send_done(tf_item *item, const tf_result_ack *ack)
{
    tf_client_channel *channel = item->request.channel;
    tf_client *client = channel->client;
    memcpy(item->id, ack->id.data, ack->id.len);
    tf_client_event *out = &item->note.event;
    out->type = TF_CLIENT_ACK;
    out->client_id = tf_item_client_id(item);
    out->id = tf_slice_of(item->id, ack->id.len);
    out->seq = ack->seq;
    out->timestamp_ms = (int64_t)ack->timestamp_ms;
    out->duplicate = ack->duplicate;
    out->via = client->conn->via;
    land(item);
    unlink_item(item);
    if (channel->window < tf_client_window(client)) {
        channel->window++;
    } else {
        channel->window = UINT32_MAX;
    }
    client->stats.acked++;
    client->stats.duplicates += ack->duplicate ? 1u : 0u;
    tf_client_queue(client, &item->note);
    if (!ack->duplicate) {
        channel->last_ack = tf_seen_of(ack->seq, ack->timestamp_ms, out->client_id);
        tf_client_sub_own(channel, &channel->last_ack);
    }
    tf_client_activate(channel);
}

tf_err tf_client_send_refused(tf_item *item, const tf_result_refusal *refusal)
{
    tf_client_channel *channel = item->request.channel;
    tf_client *client = channel->client;
    tf_time now = client->rpc->now;
    client->stats.refusals++;
    land(item);
    if (item->refused_since == TF_NEVER) {
        item->refused_since = now;
    }
    tf_refusal cause = tf_refusal_find(refusal->code);
    item->refused_for = cause != TF_REFUSAL_NONE ? cause : TF_REFUSAL_UNAVAILABLE;
    tf_result_refusal given_up = {.retryable = true};
    tf_time gives_up = gives_up_at(item, &given_up);
    if (!refusal->retryable || now >= gives_up) {
        tf_client_activate(channel);
        return report_refused(item, refusal->retryable && !given_up.retryable ? &given_up : refusal);
    }
    uint64_t after_ms = refusal->retry_after_ms < 60000u ? refusal->retry_after_ms : 60000u;
    tf_time due = tf_time_add(now, after_ms * TF_MS);
    channel->resend_at = channel->recovering ? tf_time_max(channel->resend_at, due) : due;
    channel->recovering = true;
    tf_client_wake_at(client, channel->resend_at);
    tf_client_wake_at(client, gives_up);
    tf_client_activate(channel);
    return TF_OK;
}

/* -- time, and the end --------------------------------------------------------------------------------------------- */

void tf_client_sends_reset(tf_client_channel *channel)
{
    for (tf_list_node *node = channel->sends.head.next; node != &channel->sends.head; node = node->next) {
        land(item_at(node));
    }
    channel->cursor = channel->sends.head.next;
    channel->recovering = false;
    channel->resend_at = TF_NEVER;
    channel->window = UINT32_MAX;
    channel->resend_limit = channel->has_last_ack ? TF_NEVER : channel->resend_limit; /* the next open decides */
    tf_list_node *first = tf_list_first(&channel->sends);
    if (first != NULL) {
        tf_result_refusal given_up;
        tf_client_wake_at(channel->client, gives_up_at(item_at(first), &given_up));
    }
}

/* Refuses those that have waited too long; they did so in their order. */
static void refuse_overdue(tf_client_channel *channel)
{
    tf_client *client = channel->client;
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&channel->sends)) != NULL && !item_at(node)->in_flight) {
        tf_result_refusal refusal;
        tf_time when = gives_up_at(item_at(node), &refusal);
        if (client->rpc->now < when || report_refused(item_at(node), &refusal) != TF_OK) {
            tf_client_wake_at(client, tf_time_max(when, tf_time_add(client->rpc->now, TF_MS)));
            return;
        }
    }
}

void tf_client_set_last_ack(tf_client *client, size_t channel, uint64_t seq, int64_t timestamp_ms)
{
    TF_ASSERT(channel < client->channel_count);
    client->channels[channel]->has_last_ack = true;
    client->channels[channel]->last_ack = (tf_seen){.seq = seq, .timestamp_ms = (uint64_t)timestamp_ms};
}

/* The peer has stored nothing since our last ack, or still has the keys of all that it has stored since. */
static bool knows_our_keys(const tf_client_channel *channel, const tf_result_open *open)
{
    const tf_seen *last = &channel->last_ack;
    bool unchanged = open->head <= last->seq && open->timestamp_ms <= last->timestamp_ms;
    return channel->has_last_ack && open->has_history && !open->is_mirror &&
           (unchanged || open->keys_from_ms <= last->timestamp_ms);
}

void tf_client_sends_age(tf_client_channel *channel, const tf_result_open *open)
{
    uint64_t dedup_age_ms = knows_our_keys(channel, open) ? 0 : open->dedup_age_ms;
    tf_time timeout = channel->client->config.session_timeout;
    tf_time age = dedup_age_ms == 0 || dedup_age_ms >= TF_NEVER / TF_MS ? TF_NEVER : dedup_age_ms * TF_MS;
    channel->resend_limit = age == TF_NEVER ? TF_NEVER : age - tf_time_min(age, timeout);
}

void tf_client_sends_tick(tf_client_channel *channel)
{
    tf_client *client = channel->client;
    refuse_overdue(channel);
    if (!channel->recovering) {
        return;
    }
    if (client->rpc->now < channel->resend_at) {
        tf_client_wake_at(client, channel->resend_at); /* also while some are in flight: their answers may come before */
    } else if (channel->in_flight == 0) {
        tf_client_activate(channel);
    }
}

tf_err tf_client_sends_refuse(tf_client_channel *channel, const tf_result_refusal *refusal)
{
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&channel->sends)) != NULL) {
        land(item_at(node));
        tf_err err = report_refused(item_at(node), refusal);
        if (err != TF_OK) {
            return err;
        }
    }
    return TF_OK;
}

void tf_client_sends_clear(tf_client_channel *channel)
{
    tf_list_node *node = NULL;
    while ((node = tf_list_first(&channel->sends)) != NULL) {
        tf_item *item = item_at(node);
        tf_list_remove(node);
        tf_free(channel->client->rpc->mem, item, item->note.size);
    }
}
