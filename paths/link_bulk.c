/* The bulk sequence (PROTOCOL.md L22): its ring, its merge point and its acks. Each direction takes memory only from its
 * first use. The slots send from this ring as they do from the main one. */
#include "paths/link_private.h"

bool tf_link_has_bulk(const tf_link *link)
{
    return link->bond->config.bulk;
}

bool tf_link_prefers_bulk(const tf_link *link)
{
    return tf_link_has_bulk(link) && tf_link_piece_size(link) < TF_PIECE_MAX;
}

void tf_link_bulk_free(tf_link_bond *bond)
{
    if (bond->bulk != NULL) {
        tf_link_ring_free(bond->bulk);
        tf_free(bond->config.mem, bond->bulk, sizeof(*bond->bulk));
    }
    if (bond->bulk_recv != NULL) {
        tf_link_recv_free(bond->bulk_recv);
        tf_free(bond->config.mem, bond->bulk_recv, sizeof(*bond->bulk_recv));
    }
}

void tf_link_bulk_trim(tf_link_bond *bond)
{
    if (bond->bulk != NULL) {
        tf_link_ring_trim(bond->bulk);
    }
    if (bond->bulk_recv != NULL) {
        tf_link_recv_trim(bond->bulk_recv);
    }
}

/* --- sending --- */

bool tf_link_has_bulk_room(const tf_link *link, size_t len)
{
    const tf_link_bond *bond = link->bond;
    return bond->state == TF_LINK_OPEN && len <= TF_MESSAGE_MAX &&
           (bond->bulk == NULL || tf_link_ring_has_room(bond->bulk, len));
}

tf_err tf_link_send_bulk(tf_link *link, tf_time now, tf_slice message)
{
    tf_link_bond *bond = link->bond;
    TF_ASSERT(tf_link_has_bulk(link));
    if (bond->bulk == NULL) {
        bond->bulk = tf_alloc(bond->config.mem, sizeof(*bond->bulk));
        if (bond->bulk == NULL) {
            return TF_ERR_NOMEM;
        }
        tf_link_ring_init(bond->bulk, bond->config.mem, &bond->pool, 0);
        bond->bulk->sequence = TF_SEQUENCE_BULK;
        bond->bulk->max_segments = bond->ring.max_segments;
        bond->bulk->max_bytes = bond->ring.max_bytes;
        bond->plan.bulk = bond->ring.after = bond->bulk;
    }
    return tf_link_enqueue(link, now, bond->bulk, message);
}

tf_err tf_link_send_bulk_once(tf_link *link, tf_time now, tf_slice message)
{
    uint64_t first = tf_link_bulk_next(link);
    tf_err err = tf_link_send_bulk(link, now, message);
    if (err == TF_OK) {
        tf_link_ring_mark_once(link->bond->bulk, first);
    }
    return err;
}

uint64_t tf_link_bulk_next(const tf_link *link)
{
    return link->bond->bulk == NULL ? 0 : tf_link_ring_end(link->bond->bulk);
}

uint64_t tf_link_bulk_acked(const tf_link *link)
{
    return link->bond->bulk == NULL ? 0 : link->bond->bulk->floor;
}

tf_err tf_link_bulk_judge_ack(const tf_link_bond *bond, const tf_link_ack *ack)
{
    return bond->bulk != NULL && tf_link_ring_covers(bond->bulk, ack) ? TF_OK : TF_ERR_PEER_ACK;
}

/* --- receiving --- */

tf_err tf_link_bulk_open(tf_link_bond *bond)
{
    if (bond->bulk_recv != NULL) {
        return TF_OK;
    }
    tf_link_recv *recv = tf_alloc(bond->config.mem, sizeof(*recv));
    if (recv == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_link_recv_config config = tf_link_recv_config_of(&bond->config);
    config.first = 0;
    config.session = ~config.session; /* a name of its own in the shared filter */
    tf_err err = tf_link_recv_init(recv, &config, bond->config.mem, &bond->pool);
    if (err != TF_OK) {
        tf_free(bond->config.mem, recv, sizeof(*recv));
        return err;
    }
    recv->counter = &bond->recv;
    bond->bulk_recv = recv;
    return TF_OK;
}

bool tf_link_next_bulk(tf_link *link, tf_slice *message)
{
    tf_link_bond *bond = link->bond;
    tf_link_recv *recv = bond->bulk_recv;
    if (recv == NULL) {
        return false;
    }
    /* The acks for these segments have gone without them, and the peer waits for the new floor. */
    for (tf_link *leg = bond->legs; bond->bulk_underacked && leg != NULL; leg = leg->next) {
        for (tf_route route = 0; route < TF_ROUTE_COUNT; route++) {
            if (!tf_plan_holds(&leg->plan, route)) {
                tf_link_ack_owe_by(leg, route, bond->now + TF_GRANULARITY);
            }
        }
    }
    bond->bulk_underacked = false;
    tf_route via = TF_ROUTE_STREAM;
    return tf_link_recv_next(recv, message, &via);
}

/* A packet may be lost, so every ack in one repeats the floor. A stream tells it once. */
bool tf_link_bulk_write_ack(tf_link *link, tf_route route, tf_writer *w)
{
    const tf_link_recv *recv = link->bond->bulk_recv;
    if (recv == NULL ||
        (route == TF_ROUTE_STREAM && recv->held_segments == 0 && link->stream.bulk_told == recv->floor)) {
        return true;
    }
    tf_frame frame;
    frame.type = TF_FRAME_LINK_ACK;
    tf_link_recv_fill_ack(recv, &frame.u.link_ack);
    while (!tf_bulk_frame_write(w, &frame)) {
        if (frame.u.link_ack.range_count == 0) {
            return false;
        }
        frame.u.link_ack.range_count /= 2;
    }
    if (route == TF_ROUTE_STREAM) {
        link->stream.bulk_told = recv->floor;
    }
    link->bond->bulk_underacked = recv->floor < recv->whole;
    return true;
}
