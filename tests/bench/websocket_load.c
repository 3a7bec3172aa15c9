/* Load generator for tests/bench/websocket. Standard input is a WebSocket that has received its welcome. Sends 128-byte
 * texts at window 32 for two seconds, and prints the rate of acks. */
#include <stdio.h>
#include <sys/socket.h>

#include "node/sys/edge_mem.h"

#define WINDOW 32u
#define FRAME_MAX 256u
#define HEADER 8u

static void send_texts(unsigned from, unsigned to)
{
    static const uint8_t header[HEADER] = {0x81, 0xfe, 0, 0, 0x12, 0x34, 0x56, 0x78};
    uint8_t frames[WINDOW * FRAME_MAX];
    uint8_t *at = frames;
    for (unsigned n = from; n < to; n++) {
        int len = snprintf((char *)at + HEADER, FRAME_MAX - HEADER,
                           "{\"type\":\"text\",\"clientId\":\"message-%u\",\"data\":{\"text\":\"%0128u\"}}", n, n);
        memcpy(at, header, HEADER);
        at[3] = (uint8_t)len;
        at += HEADER;
        for (int i = 0; i < len; i++) {
            *at++ ^= header[4 + i % 4];
        }
    }
    ssize_t sent = from == to ? 0 : send(0, frames, (size_t)(at - frames), 0);
    TF_ASSERT(sent == at - frames);
}

int main(void)
{
    uint8_t input[WINDOW * FRAME_MAX];
    size_t len = 0;
    unsigned sent = 0;
    unsigned acked = 0;
    tf_time start = tf_edge_now();
    while (tf_edge_now() < start + 2 * TF_SECOND) {
        send_texts(sent, acked + WINDOW);
        sent = acked + WINDOW;
        ssize_t got = recv(0, input + len, sizeof(input) - len, 0);
        TF_ASSERT(got > 0);
        len += (size_t)got;
        size_t at = 0;
        for (; len - at >= 2 && len - at >= 2u + input[at + 1]; at += 2u + input[at + 1]) {
            TF_ASSERT(input[at + 1] < 126 && memmem(input + at + 2, input[at + 1], "\"ack\"", 5) != NULL);
            acked++;
        }
        len -= at;
        memmove(input, input + at, len);
    }
    return printf("%.0f\n", acked * (double)TF_SECOND / (double)(tf_edge_now() - start)) < 0;
}
