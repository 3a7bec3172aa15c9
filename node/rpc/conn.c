#include "node/rpc/conn.h"

#include "node/rpc/batch.h"
#include "node/rpc/service.h"

#define TRIM_SLACK (60 * TF_SECOND) /* a trim waits so long for a tick with another cause */
#define SAMPLE_SPAN (10 * TF_MS)
#define FAST_SEGMENT_TIME (TF_MS / 2)
#define FAST_DISTANCE (2 * TF_MS)
#define BUSY_MESSAGES 256u /* in a keepalive's time; with fewer, allocating again costs next to nothing */

tf_err tf_conn_new(tf_conn **out, const tf_conn_config *config, tf_time now)
{
    tf_err err = TF_ERR_NOMEM;
    tf_conn *conn = tf_alloc(config->mem, sizeof(*conn));
    if (conn == NULL) {
        return err;
    }
    *conn = (tf_conn){.config = *config, .trim_at = TF_NEVER, .sends_compact = config->link.compact};
    conn->compact_in.strings.mem = conn->compact_out.strings.mem = config->mem;
    conn->bulk_compact_in.strings.mem = conn->bulk_compact_out.strings.mem = config->mem;
    tf_pacing_init(&conn->pacing);
    tf_bodies_init(&conn->bodies, config->mem, config->session.hash_key, config->parts_limit,
                   config->session.local.max_message);
    err = tf_link_new(&conn->link, &config->link, now);
    if (err == TF_OK) {
        err = tf_session_new(&conn->session, &config->session);
    }
    if (err == TF_OK && config->codec != NULL) {
        err = tf_compression_new(&conn->compression, config->codec, config->mem, config->session.local.max_message);
    }
    if (err != TF_OK) {
        tf_conn_free(conn);
        return err;
    }
    tf_scheduler_init(conn);
    conn->parts =
        (tf_parts){.mem = config->mem, .limit = config->parts_limit, .max_message = config->session.local.max_message};
    *out = conn;
    return TF_OK;
}

void tf_conn_free(tf_conn *conn)
{
    if (conn == NULL) {
        return;
    }
    TF_ASSERT(conn->rpc == NULL);
    const tf_mem *mem = conn->config.mem;
    tf_parts_clear(&conn->parts);
    tf_compact_clear(&conn->compact_in);
    tf_compact_clear(&conn->compact_out);
    tf_compact_clear(&conn->bulk_compact_in);
    tf_compact_clear(&conn->bulk_compact_out);
    tf_bodies_clear(&conn->bodies);
    tf_pacing_clear(conn);
    tf_transfers_clear(&conn->scheduler.transfers);
    tf_compression_free(conn->compression);
    tf_session_free(conn->session);
    tf_link_free(conn->link);
    tf_free(mem, conn, sizeof(*conn));
}

tf_link *tf_conn_link(tf_conn *conn)
{
    return conn->link;
}

tf_session_clock *tf_conn_session_clock(tf_conn *conn)
{
    return &conn->session_clock;
}

const tf_session *tf_conn_session(const tf_conn *conn)
{
    return conn->session;
}

void *tf_conn_owner(const tf_conn *conn)
{
    return conn->config.owner;
}

void tf_conn_set_owner(tf_conn *conn, void *owner)
{
    conn->config.owner = owner;
}

const tf_node_id *tf_conn_peer(const tf_conn *conn)
{
    return &conn->config.link.peer;
}

uint64_t tf_conn_peer_instance(const tf_conn *conn)
{
    return conn->config.link.peer_instance;
}

uint64_t tf_conn_session_number(const tf_conn *conn)
{
    return conn->config.link.session;
}

bool tf_conn_has_rival(const tf_conn *conn)
{
    return conn->has_rival;
}

bool tf_conn_is_transferring(const tf_conn *conn)
{
    return conn->parts.reserved > 0 || conn->bodies.held > 0 || tf_conn_has_deferred(conn) ||
           tf_link_is_transferring(conn->link);
}

const tf_compression *tf_conn_compression(const tf_conn *conn)
{
    return conn->compression;
}

uint32_t tf_conn_peer_max_in_flight(const tf_conn *conn)
{
    return conn->config.peer_max_in_flight;
}

tf_time tf_conn_deadline(const tf_conn *conn)
{
    tf_time link = tf_link_deadline(conn->link);
    bool over = conn->failed || conn->error != TF_OK;
    tf_time trim_by = tf_time_add(conn->trim_at, TRIM_SLACK);
    return over ? link : tf_time_min(trim_by, tf_time_min(link, tf_session_deadline(conn->session)));
}

static uint64_t traffic(const tf_conn *conn)
{
    tf_session_stats stats;
    tf_session_get_stats(conn->session, &stats);
    return stats.sent + stats.received;
}

void tf_conn_used(tf_conn *conn, tf_time now)
{
    if (conn->trim_at == TF_NEVER) {
        conn->trim_at = tf_time_add(now, conn->config.link.keepalive);
        conn->traffic = traffic(conn);
    }
}

/* The link is fast right now, and has no distant route to fail over to. */
static bool is_fast(tf_conn *conn)
{
    tf_time now = conn->rpc->now;
    tf_time span = now - conn->sampled_at;
    if (span >= SAMPLE_SPAN) {
        uint64_t acked = tf_link_acked_below(conn->link) + tf_link_bulk_acked(conn->link);
        conn->is_fast = span < TF_SECOND && acked - conn->sampled_acked >= span / FAST_SEGMENT_TIME &&
                        !tf_conn_is_distant(conn) && conn->config.session.remote.max_message >= 2 * TF_BATCH_LARGE;
        conn->sampled_at = now;
        conn->sampled_acked = acked;
    }
    return conn->is_fast;
}

/* An item waits for the whole of its batch, so large batches need a fast link. */
size_t tf_conn_batch_size(tf_conn *conn)
{
    if (!conn->config.batches) {
        return 0;
    }
    return is_fast(conn) ? TF_BATCH_LARGE : TF_BATCH_SMALL;
}

static tf_err send_as_is(tf_conn *conn, tf_slice message, tf_sending how)
{
    tf_link *link = conn->link;
    tf_time now = conn->rpc->now;
    if (how.is_bulk) {
        return how.once ? tf_link_send_bulk_once(link, now, message) : tf_link_send_bulk(link, now, message);
    }
    if (how.is_join) {
        return tf_link_send_join(link, now, message);
    }
    return how.once ? tf_link_send_once(link, now, message) : tf_link_send(link, now, message);
}

static bool link_has_room(const tf_conn *conn, size_t len, tf_sending how)
{
    return how.is_bulk ? tf_link_has_bulk_room(conn->link, len) : tf_link_has_room(conn->link, len);
}

size_t tf_conn_capacity(const tf_conn *conn, uint64_t stream, size_t size)
{
    return conn->compression == NULL ? size : tf_compression_capacity(conn->compression, stream, size);
}

tf_err tf_conn_send_compressed(tf_conn *conn, tf_slice message, size_t max, tf_sending how)
{
    uint64_t stream = how.is_bulk ? how.stream | TF_STREAM_BULK : how.stream;
    tf_slice packed = tf_compression_pack(conn->compression, stream, message, max);
    tf_err err = packed.len == 0 ? TF_ERR_LIMIT_BYTES : send_as_is(conn, packed, how);
    if (err == TF_OK) {
        tf_compression_sent(conn->compression, stream, message, packed);
    }
    return err;
}

/* On a fast link, processor time matters more than bytes. */
tf_slice tf_conn_encode(tf_conn *conn, tf_slice message, const tf_excerpt *excerpt, tf_sending how,
                        uint8_t room[TF_COMPACT_ROOM])
{
    if (!conn->sends_compact || message.len >= TF_COMPACT_MAX || is_fast(conn) ||
        !link_has_room(conn, message.len + TF_COMPACT_GROWTH, how)) {
        return message;
    }
    conn->has_encoded = true;
    return tf_compact_encode(how.is_bulk ? &conn->bulk_compact_out : &conn->compact_out, message, excerpt, room);
}

/* A message that finds the link full is offered again and again, and is not compressed each time. */
tf_err tf_conn_send_encoded(tf_conn *conn, tf_slice message, tf_sending how)
{
    tf_err err = TF_ERR_LIMIT_BYTES;
    if (conn->compression != NULL && link_has_room(conn, message.len, how)) {
        err = tf_conn_send_compressed(conn, message, message.len, how);
    }
    if (err == TF_ERR_LIMIT_BYTES) {
        err = send_as_is(conn, message, how);
    }
    if (err != TF_OK && conn->has_encoded) {
        conn->sends_compact = false; /* our state is ahead of the peer's for good */
    }
    conn->has_encoded = false;
    return err;
}

tf_err tf_conn_send(tf_conn *conn, tf_slice message, const tf_excerpt *excerpt, tf_sending how)
{
    uint8_t room[TF_COMPACT_ROOM];
    return tf_conn_send_encoded(conn, tf_conn_encode(conn, message, excerpt, how, room), how);
}

bool tf_conn_is_distant(const tf_conn *conn)
{
    return tf_link_distance(conn->link) > FAST_DISTANCE;
}

/* When little went or came for a keepalive's time, the session gives its spare memory back. */
static void trim(tf_conn *conn, tf_time now)
{
    uint64_t seen = traffic(conn);
    if (seen - conn->traffic < BUSY_MESSAGES) {
        tf_session_trim(conn->session);
    }
    if (seen != conn->traffic) {
        conn->traffic = seen;
        conn->trim_at = tf_time_add(now, conn->config.link.keepalive);
        return;
    }
    conn->trim_at = TF_NEVER;
    tf_refs_trim(conn->config.session.refs);
}

void tf_conn_tick(tf_conn *conn, tf_time now)
{
    tf_link_tick(conn->link, now);
    if (!conn->failed && conn->error == TF_OK) {
        conn->error = tf_session_tick(conn->session, now);
        if (conn->trim_at <= now) {
            trim(conn, now);
        }
    }
}
