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

static tf_datagram_path path_of(const tf_leg *leg)
{
    return (tf_datagram_path){.peer = leg->to, .local = leg->from};
}

static bool has_direct_route(const tf_leg *leg)
{
    return leg->via != NULL && leg->socket != NULL;
}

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
    const tf_datagram_path path = path_of(leg);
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
        if (!has_direct_route(leg)) {
            continue;
        }
        const tf_datagram_path path = path_of(leg);
        tf_direct_find_interface(leg->socket, &path, loop->tested);
        if (loop->tested[0] != '\0' && !tf_direct_is_relay_interface(c, loop->tested)) {
            send_markers(leg);
            return;
        }
    }
    loop->tested[0] = '\0';
}

static void close_routes(tf_direct_loop *loop, const tf_connection *c)
{
    memcpy(loop->vpn, loop->tested, IFNAMSIZ);
    for (tf_leg *leg = c->legs; leg != NULL; leg = leg->next) {
        const tf_datagram_path path = path_of(leg);
        if (has_direct_route(leg) && tf_direct_loop_includes(loop, leg->socket, &path)) {
            TF_LOG_SESSION(c, TF_LOG_WARN, "direct_route_loops", tf_log_str("interface", loop->vpn),
                           tf_log_str("hint", "it entered the VPN that it carries; name the real uplinks in uplinks="));
            tf_leg_mute(leg);
            tf_link_datagram_down(leg->link, tf_edge_now());
            tf_connection_touch(c);
        }
    }
}

static bool is_step(size_t step, size_t from, size_t to)
{
    return to + marker_sizes[step] == from + marker_sizes[step + 1];
}

void tf_direct_loop_note_datagram(tf_direct_loop *loop, tf_connection *c, size_t len)
{
    loop->steps = is_step(loop->steps, loop->last_len, len) ? loop->steps + 1 : is_step(0, loop->last_len, len);
    loop->last_len = len;
    if (loop->steps == MARKERS - 1) {
        loop->steps = 0;
        if (loop->tested[0] != '\0') {
            close_routes(loop, c);
        }
    }
    if (tf_edge_now() >= loop->test_at) {
        start_test(loop, c);
    }
}

void tf_direct_loop_retest(tf_direct_loop *loop)
{
    loop->tests = 0;
    loop->test_at = 0;
}
