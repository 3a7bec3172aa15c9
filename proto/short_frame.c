#include "proto/short_frame.h"

#define SHORT_SEGMENT 0x80u /* plus the segment's flags */
#define SHORT_LINK_ACK 0x84u
#define WHOLE (TF_SEGMENT_FIRST | TF_SEGMENT_LAST)
#define VAR_LIMIT ((uint64_t)1 << 62)

static uint8_t route_of(const tf_frame_base *stream)
{
    return stream != NULL ? TF_ROUTE_STREAM : TF_ROUTE_DATAGRAM;
}

/* Adds a var to *value. False: the sum is not below `limit`. */
static bool read_step(tf_reader *r, uint64_t *value, uint64_t limit)
{
    uint64_t step = tf_rd_var(r);
    bool is_valid = step < limit - *value;
    *value += step;
    return is_valid;
}

static bool read_segment(tf_reader *r, uint8_t flags, tf_frame_base *base, tf_segment *out)
{
    unsigned place = flags & ~TF_SEGMENT_REPLY;
    if (place > WHOLE || !read_step(r, &base->seq, UINT64_MAX)) {
        return false;
    }
    uint64_t len = tf_rd_var(r);
    if (tf_rd_ok(r) && (len > TF_SEGMENT_DATA_MAX || (len == 0 && place != WHOLE))) {
        return false;
    }
    *out = (tf_segment){.seq = base->seq, .flags = flags, .data = tf_rd_bytes(r, (size_t)len)};
    return true;
}

static bool read_link_ack(tf_reader *r, uint8_t route, tf_frame_base *base, tf_link_ack *out)
{
    bool is_valid = read_step(r, &base->floor, UINT64_MAX) && read_step(r, &base->generation, VAR_LIMIT) &&
                    read_step(r, &base->first, VAR_LIMIT) && read_step(r, &base->repeats, VAR_LIMIT);
    out->floor = base->floor;
    out->range_count = 0;
    out->route_count = 1;
    out->routes[0] = (tf_route_count){
        .route = route, .generation = base->generation, .first = base->first, .repeats = base->repeats};
    return is_valid;
}

tf_err tf_short_frame_read(tf_reader *r, tf_frame_base *stream, tf_frame *out)
{
    tf_reader ahead = *r;
    uint8_t type = tf_rd_u8(&ahead);
    if (type < SHORT_SEGMENT) {
        return tf_frame_read(r, out);
    }
    tf_frame_base base = stream != NULL ? *stream : (tf_frame_base){0};
    out->type = type == SHORT_LINK_ACK ? TF_FRAME_LINK_ACK : TF_FRAME_SEGMENT;
    bool is_valid = type == SHORT_LINK_ACK
                        ? read_link_ack(&ahead, route_of(stream), &base, &out->u.link_ack)
                        : read_segment(&ahead, (uint8_t)(type - SHORT_SEGMENT), &base, &out->u.segment);
    if (!is_valid || !tf_rd_ok(&ahead)) {
        return is_valid ? TF_ERR_AGAIN : TF_ERR_PEER_SYNTAX;
    }
    *r = ahead;
    if (stream != NULL) {
        *stream = base;
    }
    return TF_OK;
}

/* False: a var cannot hold the difference. */
static bool write_step(tf_writer *w, uint64_t *base, uint64_t value)
{
    if (value < *base || value - *base >= VAR_LIMIT || value == UINT64_MAX) {
        return false;
    }
    tf_wr_var(w, value - *base);
    *base = value;
    return true;
}

static bool write_segment(tf_writer *w, tf_frame_base *base, const tf_segment *segment)
{
    tf_wr_u8(w, (uint8_t)(SHORT_SEGMENT | segment->flags));
    if (!write_step(w, &base->seq, segment->seq)) {
        return false;
    }
    tf_wr_var(w, segment->data.len);
    tf_wr_bytes(w, segment->data);
    return true;
}

static bool write_link_ack(tf_writer *w, uint8_t route, tf_frame_base *base, const tf_link_ack *ack)
{
    const tf_route_count *count = &ack->routes[0];
    if (ack->range_count > 0 || ack->route_count != 1 || count->route != route || count->bytes != 0) {
        return false;
    }
    tf_wr_u8(w, SHORT_LINK_ACK);
    return write_step(w, &base->floor, ack->floor) && write_step(w, &base->generation, count->generation) &&
           write_step(w, &base->first, count->first) && write_step(w, &base->repeats, count->repeats);
}

bool tf_short_frame_write(tf_writer *w, tf_frame_base *stream, const tf_frame *frame)
{
    tf_writer ahead = *w;
    tf_frame_base base = stream != NULL ? *stream : (tf_frame_base){0};
    bool is_short =
        (frame->type == TF_FRAME_SEGMENT && write_segment(&ahead, &base, &frame->u.segment)) ||
        (frame->type == TF_FRAME_LINK_ACK && write_link_ack(&ahead, route_of(stream), &base, &frame->u.link_ack));
    if (!is_short || !tf_wr_ok(&ahead)) {
        return tf_frame_write(w, frame);
    }
    *w = ahead;
    if (stream != NULL) {
        *stream = base;
    }
    return true;
}
