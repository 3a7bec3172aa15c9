#include "node/runtime/direct_loop.h"

#include "node/runtime/connection.h"
#include "node/runtime/direct_addresses.h"
#include "proto/amounts.h"

/* A test fails if another packet comes between its markers, so it is repeated, at last about once a minute. */
#define FIRST_SPACING (50 * TF_MS)
#define DOUBLINGS_MAX 10u
#define MARKER_MAX 176u

/* Multiples of 16, to which VPNs pad. Other traffic is unlikely to have six such steps in a row. */
static const size_t marker_sizes[] = {16, 96, 48, MARKER_MAX, 32, 128, 64};
#define MARKERS (sizeof(marker_sizes) / sizeof(marker_sizes[0]))

bool tf_direct_loop_includes(const tf_direct_loop *loop, const tf_datagram *socket, const tf_datagram_path *path)
{
    char interface[IFNAMSIZ];
    if (loop->vpn[0] == '\0') {
        return false;
    }
    tf_direct_find_interface(socket, path, interface);
    return strcmp(interface, loop->vpn) == 0;
}

static void send_markers(const tf_leg *leg)
{
    uint8_t marker[MARKER_MAX] = {0};
    const tf_datagram_path path = tf_leg_path(leg);
    tf_writer w;
    tf_wr_init(&w, marker, sizeof(marker));
    tf_wr_u8(&w, TF_DIRECT_PROBE_TYPE);
    tf_wr_u64(&w, leg->remote_connection_id);
    for (size_t i = 0; i < MARKERS; i++) {
        if (tf_datagram_send(leg->socket, &path, tf_slice_of(marker, marker_sizes[i])) != TF_OK) {
            return;
        }
    }
}

static void start_test(tf_direct_loop *loop, const tf_connection *c)
{
    loop->test_at = tf_edge_now() + (FIRST_SPACING << tf_min(loop->tests++, DOUBLINGS_MAX));
    for (const tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        if (leg->via == NULL || leg->socket == NULL) {
            continue;
        }
        const tf_datagram_path path = tf_leg_path(leg);
        tf_direct_find_interface(leg->socket, &path, loop->tested);
        if (loop->tested[0] != '\0' && !tf_direct_is_relay_interface(c, loop->tested)) {
            send_markers(leg);
            return;
        }
    }
    loop->tested[0] = '\0';
}

static bool is_step(size_t step, size_t from, size_t to)
{
    return to + marker_sizes[step] == from + marker_sizes[step + 1];
}

bool tf_direct_loop_note_datagram(tf_direct_loop *loop, const tf_connection *c, size_t len)
{
    loop->steps = is_step(loop->steps, loop->last_len, len) ? loop->steps + 1 : is_step(0, loop->last_len, len);
    loop->last_len = len;
    const bool has_all_steps = loop->steps == MARKERS - 1;
    if (has_all_steps) {
        loop->steps = 0;
    }
    if (has_all_steps && loop->tested[0] != '\0') {
        memcpy(loop->vpn, loop->tested, IFNAMSIZ);
        loop->tested[0] = '\0';
        return true;
    }
    if (tf_edge_now() >= loop->test_at) {
        start_test(loop, c);
    }
    return false;
}

void tf_direct_loop_retest(tf_direct_loop *loop)
{
    loop->tests = 0;
    loop->test_at = 0;
}
