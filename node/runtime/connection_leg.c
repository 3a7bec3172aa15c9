/* One leg of a connection: its stream and its datagram keys. */
#include "node/runtime/keyring.h"
#include "node/runtime/peer_internal.h"

tf_leg *tf_leg_find(const tf_connection *c, unsigned id)
{
    tf_leg *leg = c != NULL ? c->legs : NULL;
    while (leg != NULL && leg->offer.id != id) {
        leg = leg->next;
    }
    return leg;
}

tf_leg *tf_leg_next(const tf_node *node, const tf_leg *after)
{
    tf_leg *leg = after != NULL ? after->next : NULL;
    const tf_connection *c = after != NULL ? after->connection->next : node->connections;
    for (; leg == NULL && c != NULL; c = c->next) {
        leg = c->legs;
    }
    return leg;
}

tf_err tf_leg_open(tf_leg **out, tf_connection *c, const tf_agreed *agreed, const tf_peer *via)
{
    const tf_leg_config config = {.id = agreed->leg.id,
                                  .rank = agreed->leg.rank,
                                  .metered = agreed->leg.metered,
                                  .relayed = via != NULL,
                                  .relays = agreed->leg.relays};
    tf_leg *leg = tf_leg_find(c, config.id);
    tf_link *link = NULL;
    tf_err err = tf_link_open_leg(c->link, tf_edge_now(), &config, &link);
    if (err == TF_OK && leg != NULL && agreed->resumed) {
        c->node->stats.sessions_resumed++;
        err = tf_link_resume(link, tf_edge_now(), agreed->peer_next);
    }
    if (err != TF_OK) {
        return err;
    }
    if (leg == NULL) {
        leg = tf_alloc(c->node->mem, sizeof(*leg));
        if (leg == NULL) {
            return TF_ERR_NOMEM;
        }
        *leg = (tf_leg){.next = c->legs, .connection = c, .link = link};
        c->legs = leg;
    }
    leg->offer = agreed->leg;
    leg->via = via;
    leg->remote_connection_id = agreed->remote_connection_id;
    leg->addresses_due = via == NULL && leg->addresses_len > 0;
    c->relayed = c->relayed || via != NULL;
    *out = leg;
    return TF_OK;
}

static void forget_id(tf_node *node, uint64_t connection_id)
{
    if (connection_id != 0) {
        (void)tf_map_remove(&node->connection_ids, connection_id);
    }
}

void tf_leg_free(tf_leg *leg)
{
    tf_node *node = leg->connection->node;
    if (leg->keyring != NULL) {
        for (size_t i = 0; i < TF_KEYRING_MAX; i++) {
            forget_id(node, leg->keyring->entries[i].connection_id);
            tf_keys_free(leg->keyring->entries[i].keys);
        }
        tf_free(node->mem, leg->keyring, sizeof(*leg->keyring));
    }
    tf_stream_free(leg->stream);
    tf_free(node->mem, leg, sizeof(*leg));
}

/* The keys learn that the peer has followed their phase, even when none of its datagrams get through. */
static void tell_acked(tf_leg *leg, tf_time now)
{
    for (size_t i = 0; i < TF_KEYRING_MAX; i++) {
        const struct tf_keyring_entry *entry = &leg->keyring->entries[i];
        uint64_t number = 0;
        if (entry->keys != NULL && tf_link_packet_acked(leg->link, entry->generation, &number)) {
            tf_keys_acked(entry->keys, now, number);
        }
    }
}

void tf_leg_tick_keys(tf_leg *leg, tf_time now)
{
    if (leg->keyring != NULL) {
        tell_acked(leg, now);
        tf_keyring_tick(leg->keyring, now, 3 * tf_time_max(tf_link_srtt(leg->link, TF_ROUTE_DATAGRAM), TF_RTT_INITIAL));
    }
}

void tf_leg_erase_keys(tf_leg *leg, uint64_t generation)
{
    forget_id(leg->connection->node, tf_keyring_erase(leg->keyring, generation));
}

void tf_leg_close_stream(tf_leg *leg)
{
    tf_stream_free(leg->stream);
    leg->stream = NULL;
    tf_link_stream_down(leg->link, tf_edge_now());
    tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
}

/* The link stops before a whole frame only if it is ADDRESSES. */
static tf_err take_frames(tf_leg *leg)
{
    tf_err err = TF_OK;
    while (err == TF_OK) {
        size_t consumed = 0;
        tf_reader r;
        tf_frame frame;
        err = tf_link_recv_stream(leg->link, tf_edge_now(), tf_stream_in(leg->stream), &consumed);
        tf_stream_consume(leg->stream, consumed);
        tf_rd_init(&r, tf_stream_in(leg->stream));
        if (err != TF_OK || tf_frame_read(&r, &frame) != TF_OK) {
            break;
        }
        tf_stream_consume(leg->stream, tf_frame_size(&frame));
        bool agreed = (leg->connection->agreed.features & TF_FEATURE_DIRECT) != 0;
        err = agreed ? tf_direct_take_addresses(leg, frame.u.payload) : TF_ERR_PEER_SYNTAX;
    }
    return err;
}

static void take_stream_bytes(tf_leg *leg)
{
    if (leg->stream == NULL || leg->connection->failed) {
        return;
    }
    tf_err err = take_frames(leg);
    if (err != TF_OK) {
        tf_connection_fail(leg->connection, err);
    }
    tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
}

static void on_readable(void *ctx, tf_stream *stream)
{
    (void)stream;
    take_stream_bytes(ctx);
}

static void on_writable(void *ctx, tf_stream *stream)
{
    (void)stream;
    tf_leg *leg = ctx;
    tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    tf_leg *leg = ctx;
    tf_log_peer who = tf_connection_log_peer(leg->connection);
    TF_LOG(leg->connection->node->config.log, TF_LOG_INFO, "stream_ended", &who,
           tf_log_str("reason", tf_stream_reason_name(end->reason)), tf_log_str("text", end->text));
    TF_ASSERT(stream == leg->stream);
    tf_leg_close_stream(leg);
    tf_link_probe_leg(leg->link, tf_edge_now()); /* the peer's process may be gone */
    if (leg->connection->peer != NULL && !leg->connection->failed) {
        tf_peer_stream_ended(leg, end->text);
    }
}

static const tf_stream_ops connection_stream_ops = {
    .readable = on_readable, .writable = on_writable, .ended = on_ended};

static tf_err make_keys(tf_leg *leg)
{
    const tf_agreed *agreed = &leg->connection->agreed;
    tf_node *node = leg->connection->node;
    tf_keys *keys = NULL;
    uint64_t pushed_out = 0;
    tf_keys_params params = {.dialler = agreed->dialler,
                             .cipher = agreed->cipher,
                             .version = agreed->version,
                             .local = *tf_identity_node_id(node->config.identity),
                             .remote = leg->connection->peer_id,
                             .session = leg->connection->session,
                             .generation = agreed->generation,
                             .local_connection_id = agreed->local_connection_id,
                             .remote_connection_id = agreed->remote_connection_id,
                             .limits = {.phase_packets = node->limits.key_phase_packets},
                             .aead = node->aead};
    tf_err err = tf_keys_new_from_ssl(&keys, tf_stream_ssl(leg->stream), &params, node->mem, tf_edge_now());
    if (err != TF_OK) {
        return err;
    }
    err = tf_map_put(&node->connection_ids, agreed->local_connection_id, (uint64_t)(uintptr_t)leg);
    if (err != TF_OK) {
        tf_keys_free(keys);
        return err;
    }
    tf_keyring_add(leg->keyring, keys, agreed->generation, agreed->local_connection_id, &pushed_out);
    forget_id(node, pushed_out);
    if (leg->has_to) {
        tf_link_datagram_up(leg->link, tf_edge_now(), agreed->generation);
    }
    return TF_OK;
}

tf_err tf_leg_adopt(tf_leg *leg, tf_stream **stream, const tf_agreed *agreed)
{
    char relay[TF_ENDPOINT_TEXT_MAX];
    tf_err err = TF_OK;
    tf_log_peer who = tf_connection_log_peer(leg->connection);
    bool is_first = leg->generation == 0;
    leg->connection->agreed = *agreed;
    leg->connection->silent_since = TF_NEVER;
    leg->tcp_checked_at = leg->crawls_until = 0;
    leg->generation = agreed->generation;
    if (leg->stream != NULL) {
        tf_stream_free(leg->stream); /* the same route of the same session: the newer one has it now */
    }
    leg->stream = *stream;
    *stream = NULL;
    tf_stream_set_owner(leg->stream, &connection_stream_ops, leg);
    TF_LOG(leg->connection->node->config.log, TF_LOG_INFO, "stream_up", &who,
           tf_log_uint("generation", agreed->generation), tf_log_bool("resumed", agreed->resumed),
           leg->via != NULL ? tf_log_str("via", tf_endpoint_format(&leg->via->uri.stream, relay))
                            : tf_log_address("address", tf_stream_remote(leg->stream)));
    tf_link_stream_up(leg->link, tf_edge_now(), agreed->generation);
    if ((agreed->routes & TF_ROUTES_DATAGRAM) != 0) {
        if (leg->keyring == NULL) {
            leg->keyring = tf_alloc(leg->connection->node->mem, sizeof(*leg->keyring));
        }
        err = leg->keyring != NULL ? make_keys(leg) : TF_ERR_NOMEM;
        if (err != TF_OK) {
            TF_LOG(leg->connection->node->config.log, TF_LOG_ERROR, "datagram_keys_failed", &who,
                   tf_log_str("reason", tf_err_text(err)));
        }
    }
    tf_mesh_set_roles(leg->connection);
    if (!is_first || leg->connection->legs->next == NULL) {
        tf_connection_notify(leg->connection, is_first ? TF_CHANGE_OPENED : TF_CHANGE_RESUMED);
    }
    take_stream_bytes(leg);
    tf_hub_touch(leg->connection->node->rpc, leg->connection->conn);
    return err;
}

void tf_leg_flush(tf_leg *leg)
{
    bool more = false;
    tf_direct_write(leg);
    while (leg->stream != NULL && tf_stream_is_open(leg->stream)) {
        size_t room = tf_stream_room(leg->stream);
        if (room == 0) {
            more = true;
            break;
        }
        size_t len = tf_link_pull_stream(leg->link, tf_edge_now(), leg->connection->node->scratch, room);
        if (len == 0) {
            break;
        }
        tf_stream_write(leg->stream, tf_slice_of(leg->connection->node->scratch, len));
    }
    if (leg->stream != NULL) {
        tf_stream_want_write(leg->stream, more);
    }
    tf_leg_flush_datagrams(leg);
}
