/* The packets of a handshake over UDP. The input is read as one packet, and also as a schedule of writes, losses and
 * replays between two ends, whose bytes must still arrive once and in order. */
#include "handshake/udp_exchange.h"
#include "tests/fuzz/fuzz.h"

#define KEPT 4u

typedef struct end {
    tf_udp_exchange exchange;
    uint8_t bytes[KEPT][TF_PACKET_BASE];
    tf_slice sent[KEPT];
} end;

static void check_packet(tf_slice in)
{
    uint8_t buf[TF_PACKET_BASE];
    tf_udp_packet packet;
    if (!tf_udp_packet_read(&packet, in)) {
        return;
    }
    const tf_slice out = tf_udp_packet_write(&packet, buf);
    const size_t unpadded = packet.type == TF_UDP_DATA ? TF_UDP_DATA_HEADER + packet.data.len : in.len;
    TF_ASSERT(out.len == in.len && memcmp(out.data, in.data, unpadded) == 0);
    tf_udp_exchange exchange = {.received = packet.offset, .acked = 100, .unacked_len = 2000};
    TF_ASSERT(tf_udp_exchange_take(&exchange, &packet).len == packet.data.len);
    TF_ASSERT(exchange.acked >= 100 && exchange.acked + exchange.unacked_len == 2100);
    TF_ASSERT(exchange.unacked_len <= 2000 && exchange.received <= TF_UDP_STREAM_MAX);
}

static uint8_t byte_at(size_t offset)
{
    return (uint8_t)(offset % 251);
}

static void append(tf_udp_exchange *e, size_t count)
{
    for (; count > 0 && e->unacked_len < sizeof(e->unacked) && e->acked + e->unacked_len < TF_UDP_STREAM_MAX; count--) {
        e->unacked[e->unacked_len] = byte_at(e->acked + e->unacked_len);
        e->unacked_len++;
    }
}

static void deliver(tf_udp_exchange *to, tf_slice bytes)
{
    tf_udp_packet packet;
    const size_t before = to->received;
    TF_ASSERT(tf_udp_packet_read(&packet, bytes));
    const tf_slice taken = tf_udp_exchange_take(to, &packet);
    TF_ASSERT(to->received == before + taken.len);
    for (size_t i = 0; i < taken.len; i++) {
        TF_ASSERT(taken.data[i] == byte_at(before + i));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    end ends[2] = {0};
    check_packet(tf_slice_of(data, size));
    for (size_t i = 0; i < size; i++) {
        end *from = &ends[data[i] % 2];
        const size_t action = data[i] / 2u % 4;
        const size_t number = data[i] / 8u;
        if (action == 0) {
            append(&from->exchange, 50 * number);
        } else if (action == 1) {
            from->sent[number % KEPT] = tf_udp_exchange_write(&from->exchange, from->bytes[number % KEPT]);
        } else if (from->sent[number % KEPT].len > 0) {
            deliver(&ends[1 - data[i] % 2].exchange, from->sent[number % KEPT]);
        }
    }
    for (size_t i = 0; i < 8; i++) { /* a clean path ends it */
        deliver(&ends[1 - i % 2].exchange, tf_udp_exchange_write(&ends[i % 2].exchange, ends[0].bytes[0]));
    }
    for (size_t i = 0; i < 2; i++) {
        TF_ASSERT(ends[i].exchange.unacked_len == 0 && ends[i].exchange.acked == ends[1 - i].exchange.received);
    }
    return 0;
}
