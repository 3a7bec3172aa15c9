#include "node/rpc/bodies.h"

#define MARK 0xc1u /* as for parts and compressed messages, whose types are lower */

typedef struct body {
    size_t len;
    size_t capacity; /* at most twice len */
    uint8_t bytes[];
} body;

void tf_body_write_header(tf_writer *w, const tf_body_header *header)
{
    tf_wr_u8(w, MARK);
    tf_wr_u8(w, (uint8_t)header->type);
    tf_wr_var(w, header->id);
    if (header->type == TF_BODY_JOIN) {
        tf_wr_var(w, header->len);
        tf_wr_var(w, header->offset);
    }
}

bool tf_body_is_join(tf_slice message)
{
    return message.len >= 2 && message.data[0] == MARK && message.data[1] == TF_BODY_JOIN;
}

static bool parse(tf_slice in, tf_body_header *header, tf_slice *bytes)
{
    tf_reader r;
    tf_rd_init(&r, in);
    uint8_t mark = tf_rd_u8(&r);
    uint8_t type = tf_rd_u8(&r);
    if (mark != MARK || type < TF_BODY_DATA || type > TF_BODY_JOIN) {
        return false;
    }
    *header = (tf_body_header){.type = (tf_body_type)type, .id = tf_rd_var(&r)};
    if (type == TF_BODY_JOIN) {
        header->len = tf_rd_var(&r);
        header->offset = tf_rd_var(&r);
    }
    *bytes = tf_rd_bytes(&r, tf_rd_left(&r));
    return tf_rd_end(&r) == TF_OK && (bytes->len == 0) == (type == TF_BODY_DISCARD) && header->offset <= bytes->len;
}

void tf_bodies_init(tf_bodies *bodies, const tf_mem *mem, uint64_t hash_key, uint32_t limit, uint32_t max_message)
{
    *bodies = (tf_bodies){.mem = mem, .limit = limit, .max_message = max_message};
    tf_map_init(&bodies->by_id, mem, hash_key);
}

static void free_body(const tf_bodies *bodies, body *b)
{
    tf_free(bodies->mem, b, sizeof(*b) + b->capacity);
}

void tf_bodies_clear(tf_bodies *bodies)
{
    uint64_t id = 0;
    uint64_t value = 0;
    for (size_t position = 0; tf_map_next(&bodies->by_id, &position, &id, &value);) {
        free_body(bodies, (body *)(uintptr_t)value);
    }
    tf_map_clear(&bodies->by_id);
    tf_bodies_release(bodies);
}

bool tf_bodies_are_full(const tf_bodies *bodies)
{
    return bodies->held > bodies->limit;
}

bool tf_bodies_have_join(const tf_bodies *bodies)
{
    return bodies->message != NULL;
}

static body *find(const tf_bodies *bodies, uint64_t id)
{
    uint64_t value = 0;
    return tf_map_get(&bodies->by_id, id, &value) ? (body *)(uintptr_t)value : NULL;
}

static void discard(tf_bodies *bodies, uint64_t id, body *b)
{
    bodies->held -= b->len + TF_BODY_OVERHEAD;
    (void)tf_map_remove(&bodies->by_id, id);
    free_body(bodies, b);
}

/* `old` NULL: opens the id. Returns NULL without memory. */
static body *enlarge(tf_bodies *bodies, uint64_t id, body *old, size_t len)
{
    size_t capacity = old == NULL ? len : (size_t)tf_time_min(2 * len, bodies->max_message);
    body *b = tf_alloc(bodies->mem, sizeof(*b) + capacity);
    if (b == NULL || tf_map_put(&bodies->by_id, id, (uintptr_t)b) != TF_OK) {
        tf_free(bodies->mem, b, sizeof(*b) + capacity);
        return NULL;
    }
    *b = (body){.capacity = capacity};
    if (old == NULL) {
        bodies->next_id++;
        bodies->held += TF_BODY_OVERHEAD;
    } else {
        b->len = old->len;
        memcpy(b->bytes, old->bytes, old->len);
        free_body(bodies, old);
    }
    return b;
}

tf_err tf_bodies_recv_bulk(tf_bodies *bodies, tf_slice message)
{
    tf_body_header header;
    tf_slice bytes;
    TF_ASSERT(!tf_bodies_are_full(bodies));
    if (!parse(message, &header, &bytes) || header.type == TF_BODY_JOIN) {
        return TF_ERR_PEER_SYNTAX;
    }
    body *b = find(bodies, header.id);
    if (b == NULL && (header.type == TF_BODY_DISCARD || header.id != bodies->next_id)) {
        return TF_ERR_PEER_STATE;
    }
    if (header.type == TF_BODY_DISCARD) {
        discard(bodies, header.id, b);
        return TF_OK;
    }
    size_t len = (b == NULL ? 0 : b->len) + bytes.len;
    if (len > bodies->max_message) {
        return TF_ERR_PEER_LIMIT;
    }
    if (b == NULL || len > b->capacity) {
        b = enlarge(bodies, header.id, b, len);
    }
    if (b == NULL) {
        return TF_ERR_NOMEM;
    }
    memcpy(b->bytes + b->len, bytes.data, bytes.len);
    b->len = len;
    bodies->held += bytes.len;
    return TF_OK;
}

tf_err tf_bodies_recv_join(tf_bodies *bodies, tf_slice message)
{
    tf_body_header join;
    tf_slice rest;
    TF_ASSERT(!tf_bodies_have_join(bodies));
    if (!parse(message, &join, &rest) || join.type != TF_BODY_JOIN || join.len == 0) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (join.len + rest.len > bodies->max_message) {
        return TF_ERR_PEER_LIMIT;
    }
    size_t offset = (size_t)join.offset;
    bodies->message_len = (size_t)join.len + rest.len;
    bodies->message = tf_alloc(bodies->mem, bodies->message_len);
    if (bodies->message == NULL) {
        return TF_ERR_NOMEM;
    }
    bodies->join = join;
    memcpy(bodies->message, rest.data, offset);
    memcpy(bodies->message + offset + join.len, rest.data + offset, rest.len - offset);
    return TF_OK;
}

tf_err tf_bodies_complete(tf_bodies *bodies, tf_slice *out)
{
    const tf_body_header *join = &bodies->join;
    body *b = find(bodies, join->id);
    *out = (tf_slice){NULL, 0};
    if (b == NULL ? join->id < bodies->next_id : b->len > join->len) {
        return TF_ERR_PEER_STATE;
    }
    if (b == NULL || b->len < join->len) {
        return tf_bodies_are_full(bodies) ? TF_ERR_PEER_LIMIT : TF_OK; /* each sequence would wait for the other */
    }
    memcpy(bodies->message + join->offset, b->bytes, b->len);
    discard(bodies, join->id, b);
    *out = tf_slice_of(bodies->message, bodies->message_len);
    return TF_OK;
}

void tf_bodies_release(tf_bodies *bodies)
{
    tf_free(bodies->mem, bodies->message, bodies->message_len);
    bodies->message = NULL;
}
