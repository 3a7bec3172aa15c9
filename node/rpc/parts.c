#include "node/rpc/parts.h"

#define MARK 0xc1u /* no MessagePack value starts with it */

typedef struct tf_unfinished {
    struct tf_unfinished *next;
    unsigned id;
    size_t reserved;
    size_t len;
    size_t capacity; /* at most twice len */
    uint8_t *bytes;
} tf_unfinished;

static bool has_value(tf_part_type type)
{
    return type == TF_PART_FIRST || type == TF_PART_LAST;
}

void tf_part_write_header(tf_writer *w, const tf_part_header *header)
{
    tf_wr_u8(w, MARK);
    tf_wr_u8(w, (uint8_t)header->type);
    tf_wr_u8(w, (uint8_t)header->id);
    if (has_value(header->type)) {
        tf_wr_u32(w, header->value);
    }
}

bool tf_part_is_part(tf_slice message)
{
    return message.len > 0 && message.data[0] == MARK;
}

static tf_err read_part(tf_slice in, tf_part_header *header, tf_slice *bytes)
{
    tf_reader r;
    tf_rd_init(&r, in);
    uint8_t mark = tf_rd_u8(&r);
    uint8_t type = tf_rd_u8(&r);
    header->id = tf_rd_u8(&r);
    if (mark != MARK || type > TF_PART_CANCEL || header->id >= TF_PARTS_IDS) {
        return TF_ERR_PEER_SYNTAX;
    }
    header->type = (tf_part_type)type;
    header->value = has_value(header->type) ? tf_rd_u32(&r) : 0;
    *bytes = tf_rd_bytes(&r, tf_rd_left(&r));
    bool is_valid =
        (bytes->len == 0) == (type == TF_PART_CANCEL) && (type != TF_PART_LAST || header->value <= bytes->len);
    return is_valid ? tf_rd_end(&r) : TF_ERR_PEER_SYNTAX;
}

static void discard(tf_parts *parts, tf_unfinished **place)
{
    tf_unfinished *message = *place;
    *place = message->next;
    parts->reserved -= message->reserved;
    tf_free(parts->mem, message->bytes, message->capacity);
    tf_free(parts->mem, message, sizeof(*message));
}

static tf_err append(const tf_parts *parts, tf_unfinished *message, tf_slice bytes)
{
    if (bytes.len > message->reserved - message->len) {
        return TF_ERR_PEER_LIMIT;
    }
    size_t len = message->len + bytes.len;
    if (message->bytes == NULL || len > message->capacity) {
        size_t capacity = 2 * len < message->reserved ? 2 * len : message->reserved;
        uint8_t *larger = tf_alloc(parts->mem, capacity);
        if (larger == NULL) {
            return TF_ERR_NOMEM;
        }
        if (message->bytes != NULL) {
            memcpy(larger, message->bytes, message->len);
        }
        tf_free(parts->mem, message->bytes, message->capacity);
        message->bytes = larger;
        message->capacity = capacity;
    }
    memcpy(message->bytes + message->len, bytes.data, bytes.len);
    message->len = len;
    return TF_OK;
}

static tf_err begin(tf_parts *parts, tf_unfinished **place, const tf_part_header *header, tf_slice bytes)
{
    if (header->value > parts->max_message || header->value > parts->limit - parts->reserved) {
        return TF_ERR_PEER_LIMIT;
    }
    tf_unfinished *message = tf_alloc(parts->mem, sizeof(*message));
    if (message == NULL) {
        return TF_ERR_NOMEM;
    }
    *message = (tf_unfinished){.id = header->id, .reserved = header->value};
    *place = message;
    parts->reserved += message->reserved;
    return append(parts, message, bytes);
}

static tf_err join(tf_parts *parts, tf_unfinished **place, size_t offset, tf_slice rest)
{
    size_t len = (*place)->len + rest.len;
    if (len > parts->max_message) {
        return TF_ERR_PEER_LIMIT;
    }
    parts->joined = tf_alloc(parts->mem, len);
    if (parts->joined == NULL) {
        return TF_ERR_NOMEM;
    }
    parts->joined_len = len;
    tf_writer w;
    tf_wr_init(&w, parts->joined, len);
    tf_wr_bytes(&w, tf_slice_of(rest.data, offset));
    tf_wr_bytes(&w, tf_slice_of((*place)->bytes, (*place)->len));
    tf_wr_bytes(&w, tf_slice_of(rest.data + offset, rest.len - offset));
    discard(parts, place);
    return TF_OK;
}

tf_err tf_parts_recv(tf_parts *parts, tf_slice part, tf_slice *joined)
{
    tf_part_header header;
    tf_slice bytes;
    tf_parts_release(parts);
    *joined = (tf_slice){NULL, 0};
    if (parts->limit == 0 || read_part(part, &header, &bytes) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_unfinished **place = &parts->unfinished;
    while (*place != NULL && (*place)->id != header.id) {
        place = &(*place)->next;
    }
    if (*place == NULL) {
        return header.type == TF_PART_FIRST ? begin(parts, place, &header, bytes) : TF_ERR_PEER_STATE;
    }
    switch (header.type) {
    case TF_PART_FIRST:
        return TF_ERR_PEER_STATE;
    case TF_PART_NEXT:
        return append(parts, *place, bytes);
    case TF_PART_LAST: {
        tf_err err = join(parts, place, header.value, bytes);
        *joined = tf_slice_of(parts->joined, parts->joined_len);
        return err;
    }
    case TF_PART_CANCEL:
        discard(parts, place);
        return TF_OK;
    }
    TF_UNREACHABLE();
}

void tf_parts_release(tf_parts *parts)
{
    tf_free(parts->mem, parts->joined, parts->joined_len);
    parts->joined = NULL;
    parts->joined_len = 0;
}

void tf_parts_clear(tf_parts *parts)
{
    tf_parts_release(parts);
    while (parts->unfinished != NULL) {
        discard(parts, &parts->unfinished);
    }
}
