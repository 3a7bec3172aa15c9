/* The kernel's counts of a stream's packets. They need its own struct tcp_info, which conflicts with the shorter one
 * that stream.c gets from the C library. */
#include <linux/tcp.h>

#include "paths/stream_internal.h"

#define TCP_HEADER 20u
#define TCP_TIMESTAMP_OPTION 12u

static bool read_info(const tf_stream *stream, struct tcp_info *info)
{
    socklen_t len = sizeof(*info);
    return stream->io.fd >= 0 && tf_os->getsockopt(stream->io.fd, IPPROTO_TCP, TCP_INFO, info, &len) == 0;
}

uint32_t tf_stream_delivered_segments(const tf_stream *stream)
{
    struct tcp_info info = {0};
    return read_info(stream, &info) ? info.tcpi_delivered : 0;
}

uint64_t tf_stream_wire_bytes(const tf_stream *stream)
{
    struct tcp_info info = {0};
    if (!read_info(stream, &info)) {
        return stream->final_wire_bytes;
    }
    const unsigned options = (info.tcpi_options & TCPI_OPT_TIMESTAMPS) != 0 ? TCP_TIMESTAMP_OPTION : 0;
    const unsigned headers = tf_address_ip_header(tf_stream_remote(stream)) + TCP_HEADER + options;
    const uint64_t packets = (uint64_t)info.tcpi_segs_in + info.tcpi_segs_out;
    return info.tcpi_bytes_received + info.tcpi_bytes_acked + packets * headers;
}
