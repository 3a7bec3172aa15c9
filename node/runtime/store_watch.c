#include "node/runtime/store_watch.h"

#include "node/runtime/leg.h"
#include "proto/wire.h"

#define REQUEST "\x81\xabwatch_store\xcd" /* a MessagePack map with one key, up to the bytes of its uint16 */
#define INTERVAL_MAX (3600 * TF_SECOND)
#define LATE (5 * TF_SECOND) /* allows for a lost packet, or a busy relay */

static tf_time bounded(tf_time interval)
{
    return tf_time_max(TF_SECOND, tf_time_min(interval, INTERVAL_MAX));
}

bool tf_store_watch_read_request(tf_slice payload, tf_time *interval)
{
    tf_reader r;
    tf_rd_init(&r, payload);
    const bool matches = tf_slice_eq(tf_rd_bytes(&r, strlen(REQUEST)), tf_slice_str(REQUEST));
    *interval = bounded(tf_rd_u16(&r) * TF_SECOND);
    return matches && tf_rd_end(&r) == TF_OK;
}

static void expect_report(tf_store_watch *watch)
{
    watch->deadline = tf_edge_now() + watch->interval + LATE + 4 * tf_stream_rtt(watch->stream);
}

static void on_opened(void *ctx, tf_stream *stream)
{
    tf_store_watch *watch = ctx;
    uint8_t bytes[sizeof(REQUEST) + sizeof(uint16_t)];
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    tf_wr_bytes(&w, tf_slice_str(REQUEST));
    tf_wr_u16(&w, (uint16_t)(watch->interval / TF_SECOND));
    if (tf_leg_write_frame(stream, TF_FRAME_HELLO, tf_slice_of(bytes, tf_wr_len(&w)))) {
        expect_report(watch);
    }
}

static void on_readable(void *ctx, tf_stream *stream)
{
    tf_store_watch *watch = ctx;
    const tf_slice in = tf_stream_in(stream);
    for (size_t i = 0; i < in.len && watch->deadline != 0; i++) {
        if (in.data[i] == TF_WATCH_STORE_DOWN || in.data[i] == TF_WATCH_STORE_WORKS) {
            watch->report = (tf_store_report)in.data[i];
        } else {
            watch->deadline = 0;
        }
    }
    tf_stream_consume(stream, in.len);
    if (watch->deadline != 0) {
        expect_report(watch);
    }
}

static void on_ended(void *ctx, tf_stream *stream, const tf_stream_end *end)
{
    (void)stream, (void)end;
    tf_store_watch *watch = ctx;
    watch->deadline = 0;
}

static const tf_stream_ops ops = {.opened = on_opened, .readable = on_readable, .ended = on_ended};

void tf_store_watch_start(tf_store_watch *watch, tf_stream *stream, tf_time interval)
{
    *watch = (tf_store_watch){.stream = stream, .interval = bounded(interval)};
    tf_stream_set_owner(stream, &ops, watch);
    on_opened(watch, stream);
}

void tf_store_watch_connect(tf_store_watch *watch, const tf_node *node, int fd, const tf_node_id *relay,
                            tf_time interval)
{
    const tf_stream_target target = {.pin = relay, .limit = TF_DIAL_LIMIT};
    *watch = (tf_store_watch){.interval = bounded(interval)};
    if (tf_stream_connect(&watch->stream, &node->client, fd, &target, &ops, watch) == TF_OK) {
        watch->deadline = tf_edge_now() + target.limit;
    }
}

void tf_store_watch_stop(tf_store_watch *watch)
{
    tf_stream_free(watch->stream);
    *watch = (tf_store_watch){.stream = NULL};
}
