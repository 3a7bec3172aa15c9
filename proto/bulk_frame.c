#include "proto/bulk_frame.h"

#define BULK_SEGMENT 0xa0u /* plus the segment's flags */
#define BULK_ACK 0xa4u
#define WHOLE (TF_SEGMENT_FIRST | TF_SEGMENT_LAST)
#define VAR_LIMIT ((uint64_t)1 << 62)

static_assert(1 + 8 + 2 + TF_SEGMENT_DATA_MAX <= TF_PACKET_PLAIN_BASE, "a bulk segment fits a base packet");

bool tf_bulk_frame_is_next(const tf_reader *r)
{
    tf_reader ahead = *r;
    uint8_t type = tf_rd_u8(&ahead);
    return type >= BULK_SEGMENT && type <= BULK_ACK;
}

/* This and the next return false for a malformed frame. One that is only incomplete leaves r failed. */
static bool read_segment(tf_reader *r, uint8_t flags, tf_segment *out)
{
    uint64_t seq = tf_rd_var(r);
    uint64_t len = tf_rd_var(r);
    if (tf_rd_ok(r) && (len > TF_SEGMENT_DATA_MAX || (len == 0 && flags != WHOLE))) {
        return false;
    }
    *out = (tf_segment){.seq = seq, .flags = flags, .data = tf_rd_bytes(r, (size_t)len)};
    return true;
}

static bool read_ack(tf_reader *r, tf_link_ack *out)
{
    out->floor = tf_rd_var(r);
    out->route_count = 0;
    out->range_count = tf_rd_u8(r);
    if (out->range_count > TF_ACK_RANGES_MAX) {
        return false;
    }
    uint64_t missing = out->floor;
    for (size_t i = 0; i < out->range_count; i++) {
        tf_range *range = &out->ranges[i];
        range->first = missing + 1 + tf_rd_var(r);
        range->last = range->first + tf_rd_var(r);
        if (range->last >= VAR_LIMIT) {
            return false;
        }
        missing = range->last + 1;
    }
    return true;
}

tf_err tf_bulk_frame_read(tf_reader *r, tf_frame *out)
{
    TF_ASSERT(tf_bulk_frame_is_next(r));
    tf_reader ahead = *r;
    uint8_t type = tf_rd_u8(&ahead);
    out->type = type == BULK_ACK ? TF_FRAME_LINK_ACK : TF_FRAME_SEGMENT;
    bool is_valid = type == BULK_ACK ? read_ack(&ahead, &out->u.link_ack)
                                     : read_segment(&ahead, (uint8_t)(type - BULK_SEGMENT), &out->u.segment);
    if (!is_valid || !tf_rd_ok(&ahead)) {
        return is_valid ? TF_ERR_AGAIN : TF_ERR_PEER_SYNTAX;
    }
    *r = ahead;
    return TF_OK;
}

static void write_segment(tf_writer *w, const tf_segment *segment)
{
    TF_ASSERT(segment->flags <= WHOLE);
    tf_wr_u8(w, (uint8_t)(BULK_SEGMENT + segment->flags));
    tf_wr_var(w, segment->seq);
    tf_wr_var(w, segment->data.len);
    tf_wr_bytes(w, segment->data);
}

static void write_ack(tf_writer *w, const tf_link_ack *ack)
{
    tf_wr_u8(w, BULK_ACK);
    tf_wr_var(w, ack->floor);
    tf_wr_u8(w, (uint8_t)ack->range_count);
    uint64_t missing = ack->floor;
    for (size_t i = 0; i < ack->range_count; i++) {
        tf_wr_var(w, ack->ranges[i].first - missing - 1);
        tf_wr_var(w, ack->ranges[i].last - ack->ranges[i].first);
        missing = ack->ranges[i].last + 1;
    }
}

bool tf_bulk_frame_write(tf_writer *w, const tf_frame *frame)
{
    tf_writer ahead = *w;
    if (frame->type == TF_FRAME_SEGMENT) {
        write_segment(&ahead, &frame->u.segment);
    } else {
        TF_ASSERT(frame->type == TF_FRAME_LINK_ACK);
        write_ack(&ahead, &frame->u.link_ack);
    }
    if (!tf_wr_ok(&ahead)) {
        return false;
    }
    *w = ahead;
    return true;
}
