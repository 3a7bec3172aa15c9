#include "handshake/udp_exchange.h"

#include "proto/wire.h"

bool tf_udp_packet_is_first(const tf_udp_packet *packet)
{
    return packet->offset == 0 && packet->data.len > 0;
}

bool tf_udp_packet_read(tf_udp_packet *out, tf_slice bytes)
{
    tf_reader r;
    tf_rd_init(&r, bytes);
    const uint8_t type = tf_rd_u8(&r);
    if (type < TF_UDP_REQUEST || type > TF_UDP_DATA || bytes.len > TF_PACKET_BASE) {
        return false;
    }
    *out = (tf_udp_packet){.type = (tf_udp_type)type, .token.id = tf_rd_u64(&r)};
    const tf_slice cookie = tf_rd_bytes(&r, TF_UDP_COOKIE_LEN);
    if (type == TF_UDP_DATA) {
        out->offset = tf_rd_u16(&r);
        out->ack = tf_rd_u16(&r);
        out->data = tf_rd_bytes(&r, tf_rd_u16(&r));
    }
    if (!tf_rd_ok(&r) || out->offset + out->data.len > TF_UDP_STREAM_MAX) {
        return false;
    }
    memcpy(out->token.cookie, cookie.data, cookie.len);
    return tf_udp_packet_is_first(out) ? bytes.len == TF_PACKET_BASE : tf_rd_left(&r) == 0;
}

tf_slice tf_udp_packet_write(const tf_udp_packet *packet, uint8_t buf[TF_PACKET_BASE])
{
    tf_writer w;
    memset(buf, 0, TF_PACKET_BASE);
    tf_wr_init(&w, buf, TF_PACKET_BASE);
    tf_wr_u8(&w, (uint8_t)packet->type);
    tf_wr_u64(&w, packet->token.id);
    tf_wr_bytes(&w, tf_slice_of(packet->token.cookie, TF_UDP_COOKIE_LEN));
    if (packet->type == TF_UDP_DATA) {
        tf_wr_u16(&w, packet->offset);
        tf_wr_u16(&w, packet->ack);
        tf_wr_u16(&w, (uint16_t)packet->data.len);
        tf_wr_bytes(&w, packet->data);
    }
    TF_ASSERT(tf_wr_ok(&w));
    return tf_slice_of(buf, tf_udp_packet_is_first(packet) ? TF_PACKET_BASE : tf_wr_len(&w));
}

tf_slice tf_udp_exchange_take(tf_udp_exchange *exchange, const tf_udp_packet *packet)
{
    const size_t newly_acked = packet->ack > exchange->acked ? (size_t)packet->ack - exchange->acked : 0;
    if (newly_acked > 0 && newly_acked <= exchange->unacked_len) {
        exchange->acked = packet->ack;
        exchange->unacked_len -= newly_acked;
        memmove(exchange->unacked, exchange->unacked + newly_acked, exchange->unacked_len);
    }
    if (packet->offset != exchange->received) {
        return tf_slice_of(NULL, 0);
    }
    exchange->received = (uint16_t)(packet->offset + packet->data.len);
    return packet->data;
}

tf_slice tf_udp_exchange_write(const tf_udp_exchange *exchange, uint8_t buf[TF_PACKET_BASE])
{
    const size_t len = exchange->unacked_len < TF_UDP_DATA_MAX ? exchange->unacked_len : TF_UDP_DATA_MAX;
    const tf_udp_packet packet = {.type = TF_UDP_DATA,
                                  .token = exchange->token,
                                  .offset = exchange->acked,
                                  .ack = exchange->received,
                                  .data = tf_slice_of(exchange->unacked, len)};
    return tf_udp_packet_write(&packet, buf);
}
