#include "node/rpc/rpc.h"

#include "node/base/name.h"
#include "node/rpc/app_internal.h"
#include "node/rpc/service.h"

#define MESSAGES_PER_VISIT 64u
#define OWN_MESSAGES 1024u /* drops and acks of a session beside what it is asked for */

tf_err tf_rpc_init(tf_rpc *rpc)
{
    tf_map_init(&rpc->objects, rpc->mem, rpc->hash_key);
    tf_map_init(&rpc->requests, rpc->mem, rpc->hash_key);
    tf_map_init(&rpc->watches, rpc->mem, rpc->hash_key);
    tf_list_init(&rpc->ready);
    tf_list_init(&rpc->dirty);
    tf_list_init(&rpc->failed);
    tf_list_init(&rpc->clients);
    rpc->scratch = tf_alloc(rpc->mem, rpc->scratch_size);
    bool ok = rpc->scratch != NULL && tf_hub_app_init(rpc);
    return !ok ? TF_ERR_NOMEM : tf_router_new(&rpc->router, rpc->mem, rpc->hash_key);
}

void tf_rpc_clear(tf_rpc *rpc)
{
    TF_ASSERT(rpc->conn_count == 0 && tf_list_is_empty(&rpc->clients));
    tf_hub_app_free(rpc);
    tf_map_clear(&rpc->objects);
    tf_map_clear(&rpc->requests);
    tf_map_clear(&rpc->watches);
    tf_router_free(rpc->router);
    tf_free(rpc->mem, rpc->scratch, rpc->scratch_size);
}

tf_err tf_rpc_attach(tf_rpc *rpc, tf_conn *conn, void *served)
{
    TF_ASSERT(conn->rpc == NULL);
    tf_err err = tf_router_attach(rpc->router, conn->session, conn);
    if (err != TF_OK) {
        return err;
    }
    if (tf_link_has_bulk(conn->link)) {
        tf_router_set_pacer(conn->session, &tf_conn_pacer);
    }
    conn->rpc = rpc;
    conn->served = served;
    tf_list_init(&conn->calls);
    rpc->conn_count++;
    tf_hub_wake(conn);
    return TF_OK;
}

/* What the conn had here is undone; what it sent and is being committed stays. Nothing is passed on to it any more. */
static void forget(tf_rpc *rpc, tf_conn *conn)
{
    tf_scheduler_stop(conn);
    tf_router_detach(rpc->router, rpc->now, conn->session);
    if (conn->pipes != NULL) {
        rpc->pipes->service.detached(&rpc->pipes->service, conn);
    }
    if (conn->client != NULL) {
        conn->client->detached(conn->client, conn);
    }
    if (conn->served != NULL) {
        rpc->server->detached(rpc->server, conn);
        conn->served = NULL;
    }
    tf_hub_app_disowned(conn);
    tf_list_remove(&conn->in_ready);
}

void tf_hub_detach(tf_rpc *rpc, tf_time now, tf_conn *conn)
{
    if (conn->rpc == NULL) {
        return;
    }
    TF_ASSERT(conn->rpc == rpc);
    tf_hub_clock(rpc, now);
    forget(rpc, conn);
    tf_list_remove(&conn->in_dirty);
    tf_list_remove(&conn->in_failed);
    rpc->conn_count--;
    conn->rpc = NULL;
}

void tf_hub_wake(tf_conn *conn)
{
    if (conn->rpc != NULL && !conn->failed && !tf_list_has(&conn->in_ready)) {
        tf_list_append(&conn->rpc->ready, &conn->in_ready);
    }
}

static void set_dirty(tf_rpc *rpc, tf_conn *conn)
{
    if (!tf_list_has(&conn->in_dirty)) {
        tf_list_append(&rpc->dirty, &conn->in_dirty);
    }
}

void tf_hub_touch(tf_rpc *rpc, tf_conn *conn)
{
    TF_ASSERT(conn->rpc == NULL || conn->rpc == rpc);
    tf_hub_wake(conn);
    if (conn->failed) {
        set_dirty(rpc, conn);
    }
}

static void add_text(tf_writer *w, const char *text)
{
    for (; *text != 0; text++) {
        tf_wr_u8(w, (uint8_t)*text);
    }
}

static void add_number(tf_writer *w, uint64_t number)
{
    uint8_t digits[20];
    tf_wr_bytes(w, tf_slice_of(digits, tf_decimal(number, digits)));
}

/* What is wrong, and where there are two numbers to it, both (D1). */
static tf_slice describe(tf_conn *conn, tf_err err)
{
    tf_writer w;
    tf_wr_init(&w, (uint8_t *)conn->failure_text, TF_CLOSE_REASON_MAX);
    add_text(&w, tf_err_text(err));
    if (err == TF_ERR_PEER_SEQ || err == TF_ERR_PEER_ACK || err == TF_ERR_PEER_REF) {
        tf_session_fault fault = tf_session_get_fault(conn->session);
        add_text(&w, ": got ");
        add_number(&w, fault.got);
        if (err != TF_ERR_PEER_REF) {
            add_text(&w, err == TF_ERR_PEER_SEQ ? ", expected " : ", at most ");
            add_number(&w, fault.expected);
        }
    }
    conn->failure_text[tf_wr_len(&w)] = 0;
    return tf_slice_of(conn->failure_text, tf_wr_len(&w));
}

void tf_hub_fail(tf_conn *conn, tf_err err)
{
    tf_rpc *rpc = conn->rpc;
    if (conn->failed) {
        return;
    }
    forget(rpc, conn);
    conn->failed = true;
    conn->failure = err;
    tf_link_close(conn->link, rpc->now, tf_close_from_err(err), describe(conn, err));
    tf_list_append(&rpc->failed, &conn->in_failed);
    set_dirty(rpc, conn);
}

/* -- the turn ------------------------------------------------------------------------------------------------------ */

static tf_err take_part(tf_rpc *rpc, tf_conn *conn, tf_slice part)
{
    tf_slice joined;
    tf_err err = tf_parts_recv(&conn->parts, part, &joined);
    if (err == TF_OK && joined.len > 0) {
        err = tf_hub_turn(rpc, conn, joined);
        tf_parts_release(&conn->parts);
    }
    return err;
}

static tf_err take_plain(tf_rpc *rpc, tf_conn *conn, tf_slice message)
{
    return tf_part_is_part(message) ? take_part(rpc, conn, message) : tf_hub_turn(rpc, conn, message);
}

static tf_err take_compact(tf_rpc *rpc, tf_conn *conn, tf_slice compact)
{
    uint8_t room[TF_COMPACT_ROOM];
    tf_slice message;
    tf_err err = tf_compact_decode(&conn->compact_in, compact, room, &message);
    return err == TF_OK ? take_plain(rpc, conn, message) : err;
}

static tf_err take_uncompressed(tf_rpc *rpc, tf_conn *conn, tf_slice message)
{
    if (tf_body_is_join(message) && tf_link_has_bulk(conn->link)) {
        return tf_bodies_recv_join(&conn->bodies, message);
    }
    bool is_compact = conn->config.link.compact && tf_is_compact(message);
    return is_compact ? take_compact(rpc, conn, message) : take_plain(rpc, conn, message);
}

static tf_err take_compressed(tf_rpc *rpc, tf_conn *conn, tf_slice compressed)
{
    tf_slice message;
    tf_err err = tf_compression_unpack(conn->compression, compressed, &message);
    if (err == TF_OK) {
        err = take_uncompressed(rpc, conn, message);
    }
    tf_compression_release(conn->compression);
    return err;
}

static tf_err restore_bulk(tf_conn *conn, tf_slice message)
{
    uint8_t room[TF_COMPACT_ROOM];
    bool is_compressed = conn->compression != NULL && tf_is_compressed(message);
    tf_err err = is_compressed ? tf_compression_unpack_bulk(conn->compression, message, &message) : TF_OK;
    if (err == TF_OK && conn->config.link.compact && tf_is_compact(message)) {
        err = tf_compact_decode(&conn->bulk_compact_in, message, room, &message);
    }
    if (err == TF_OK) {
        err = tf_bodies_recv_bulk(&conn->bodies, message);
    }
    if (is_compressed) {
        tf_compression_release(conn->compression);
    }
    return err;
}

/* This and the next two set *took if there was a message. */
static tf_err take_bulk(tf_conn *conn, bool *took)
{
    tf_slice message;
    if (tf_bodies_are_full(&conn->bodies) || !tf_link_next_bulk(conn->link, &message)) {
        return TF_OK;
    }
    *took = true;
    return restore_bulk(conn, message);
}

static tf_err take_joined(tf_rpc *rpc, tf_conn *conn, bool *took)
{
    uint8_t room[TF_COMPACT_ROOM];
    tf_slice message;
    tf_err err = tf_bodies_complete(&conn->bodies, &message);
    if (err != TF_OK || message.len == 0) {
        return err;
    }
    *took = true;
    if (conn->config.link.compact && tf_is_compact(message)) {
        err = tf_compact_decode(&conn->compact_in, message, room, &message);
    }
    if (err == TF_OK) {
        err = tf_hub_turn(rpc, conn, message);
    }
    tf_bodies_release(&conn->bodies);
    return err;
}

static tf_err take_main(tf_rpc *rpc, tf_conn *conn, bool *took)
{
    tf_slice message = {NULL, 0};
    if (!tf_link_next_message(conn->link, &message, &conn->via)) {
        return TF_OK;
    }
    *took = true;
    bool is_compressed = conn->compression != NULL && tf_is_compressed(message);
    return is_compressed ? take_compressed(rpc, conn, message) : take_uncompressed(rpc, conn, message);
}

/* Takes messages from the link. True: there may be more. */
static bool take_messages(tf_rpc *rpc, tf_conn *conn)
{
    for (size_t i = 0; i < MESSAGES_PER_VISIT; i++) {
        bool took = false;
        tf_err err = take_bulk(conn, &took);
        if (err == TF_OK) {
            err = tf_bodies_have_join(&conn->bodies) ? take_joined(rpc, conn, &took) : take_main(rpc, conn, &took);
        }
        if (err != TF_OK) {
            tf_hub_fail(conn, err);
        }
        if (conn->failed || !took) {
            return false;
        }
    }
    return true;
}

/* The peer takes nothing and goes on asking: what must be answered has its end, too (P7). One that keeps to max_results
 * never waits for more answers than that; everything else stops at the bounds of the queue. */
static bool owes_too_much(const tf_rpc *rpc, const tf_conn *conn)
{
    size_t answers = conn->config.session.local.max_results;
    return tf_session_out_items(conn->session) > rpc->out_queue_items + answers + OWN_MESSAGES;
}

static tf_err visit_parts(tf_rpc *rpc, tf_conn *conn, bool *more)
{
    tf_err err = conn->error;
    if (err == TF_OK) {
        err = tf_scheduler_flush(conn); /* room for what is fed */
    }
    if (err == TF_OK && rpc->pipes != NULL) {
        err = rpc->pipes->service.visit(&rpc->pipes->service, conn, more);
    }
    if (err == TF_OK && conn->client != NULL) {
        err = conn->client->visit(conn->client, conn, more);
    }
    if (err == TF_OK) {
        err = rpc->server->visit(rpc->server, conn, more);
    }
    if (err == TF_OK && !conn->failed) {
        err = tf_scheduler_run(conn, more);
    }
    tf_hub_settle(rpc);
    if (err == TF_OK && !conn->failed) {
        err = tf_scheduler_flush(conn);
    }
    return err == TF_OK && owes_too_much(rpc, conn) ? TF_ERR_PEER_LIMIT : err;
}

static void visit(tf_rpc *rpc, tf_conn *conn)
{
    conn->scheduler.is_visited = true;
    bool more = conn->error == TF_OK && take_messages(rpc, conn);
    if (conn->failed) {
        return;
    }
    tf_session_set_round_trip(conn->session, rpc->now, tf_link_latest_rtt(conn->link));
    tf_err err = visit_parts(rpc, conn, &more);
    if (conn->failed) {
        return;
    }
    if (err != TF_OK) {
        tf_hub_fail(conn, err);
        tf_hub_settle(rpc);
        return;
    }
    set_dirty(rpc, conn);
    if (more) {
        tf_hub_wake(conn);
    }
}

/* What was written for others than the one that was visited (NULL: nobody) goes out at their visit. */
static void wake_written(const tf_rpc *rpc, const tf_conn *visited)
{
    for (tf_session *session; (session = tf_session_take_written(tf_router_refs(rpc->router))) != NULL;) {
        tf_conn *conn = tf_router_owner(session);
        if (conn != NULL && conn != visited) {
            tf_hub_wake(conn);
        }
    }
}

void tf_rpc_settle_all(tf_rpc *rpc)
{
    tf_hub_settle(rpc);
    wake_written(rpc, NULL);
}

bool tf_hub_next_dirty(tf_rpc *rpc, tf_conn **out)
{
    tf_list_node *node = tf_list_first(&rpc->dirty);
    if (node == NULL) {
        return false;
    }
    tf_list_remove(node);
    *out = TF_CONTAINER(node, tf_conn, in_dirty);
    return true;
}

bool tf_hub_has_work(const tf_rpc *rpc)
{
    return !tf_list_is_empty(&rpc->ready) || tf_router_has_events(rpc->router);
}

bool tf_hub_next_event(tf_rpc *rpc, tf_hub_event *out)
{
    tf_list_node *node = tf_list_first(&rpc->failed);
    if (node == NULL) {
        return false;
    }
    tf_list_remove(node);
    tf_conn *conn = TF_CONTAINER(node, tf_conn, in_failed);
    *out =
        (tf_hub_event){TF_HUB_CONN_FAILED, conn, conn->failure, tf_close_from_err(conn->failure), conn->failure_text};
    return true;
}

bool tf_rpc_visit_next(tf_rpc *rpc)
{
    tf_list_node *node = tf_list_first(&rpc->ready);
    if (node == NULL) {
        return false;
    }
    tf_list_remove(node);
    tf_conn *conn = TF_CONTAINER(node, tf_conn, in_ready);
    visit(rpc, conn);
    wake_written(rpc, conn);
    return true;
}

void tf_rpc_tick(tf_rpc *rpc, tf_time now)
{
    tf_hub_clock(rpc, now);
    tf_router_tick(rpc->router, now);
    for (tf_list_node *node = rpc->clients.head.next; node != &rpc->clients.head; node = node->next) {
        tf_service *client = TF_CONTAINER(node, tf_service, in_clients);
        client->tick(client);
    }
    rpc->server->tick(rpc->server);
    tf_rpc_settle_all(rpc);
}

tf_time tf_rpc_deadline(const tf_rpc *rpc)
{
    tf_time deadline = tf_time_min(tf_router_deadline(rpc->router), rpc->server->deadline(rpc->server));
    for (tf_list_node *node = rpc->clients.head.next; node != &rpc->clients.head; node = node->next) {
        const tf_service *client = TF_CONTAINER(node, tf_service, in_clients);
        deadline = tf_time_min(deadline, client->deadline(client));
    }
    return deadline;
}
