/* The kernel's side of an open stream: its timers, and its progress below the level of TLS records. */
#include <netinet/tcp.h>

#include "paths/stream_internal.h"

#ifndef TCP_RTO_MAX_MS
#define TCP_RTO_MAX_MS 44 /* Linux 6.15; older kernels refuse it, which is harmless */
#endif
#define RTO_MAX_LIMIT_MS 120000

void tf_stream_set_timeout(tf_stream *stream, tf_time timeout)
{
    int ms = (int)tf_time_min(timeout / TF_SECOND, 3600) * 1000;
    if (ms == stream->timeout_ms) {
        return;
    }
    int rto = ms - TF_TCP_USER_TIMEOUT_MS + TF_TCP_RTO_MAX_MS;
    rto = rto < RTO_MAX_LIMIT_MS ? rto : RTO_MAX_LIMIT_MS;
    stream->timeout_ms = ms;
    (void)tf_os->setsockopt(stream->io.fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof(ms));
    (void)tf_os->setsockopt(stream->io.fd, IPPROTO_TCP, TCP_RTO_MAX_MS, &rto, sizeof(rto));
}

void tf_stream_cork(tf_stream *stream, bool is_corked)
{
    int on = is_corked ? 1 : 0;
    (void)tf_os->setsockopt(stream->io.fd, IPPROTO_TCP, TCP_CORK, &on, sizeof(on));
}

bool tf_stream_has_written(const tf_stream *stream)
{
    return stream->ssl != NULL && BIO_number_written(SSL_get_rbio(stream->ssl)) > 0;
}

bool tf_stream_has_crawled(const tf_stream *stream, tf_stream_mark *mark)
{
    int queued = tf_stream_is_open(stream) ? tf_os->unacked(stream->io.fd) : -1;
    if (queued < 0) {
        return false;
    }
    BIO *socket = SSL_get_rbio(stream->ssl);
    tf_stream_mark before = *mark;
    *mark = (tf_stream_mark){.written = BIO_number_written(socket),
                             .acked = BIO_number_written(socket) - (uint64_t)queued,
                             .delivered = tf_stream_delivered_segments(stream),
                             .received = BIO_number_read(socket),
                             .records = stream->stats.read_records};
    bool sending = (mark->acked > before.acked || mark->delivered > before.delivered) && mark->acked < before.written;
    bool receiving = mark->received > before.received && mark->records == before.records;
    return before.written != 0 && (sending || receiving);
}
