#include "node/http/websocket.h"

#include <stdlib.h>
#include <wslay/wslay.h>

#include "node/base/keep.h"
#include "proto/wire.h"

#define FIN 0x80u
#define SHORT_MAX 125u
#define HEADER_MAX 10u
#define MASK_LEN 4u
#define NEWER_CODE_FIRST 1012u /* close codes that IANA has registered and wslay rejects */
#define NEWER_CODE_LAST 1014u

typedef struct entry {
    uint32_t len;
    uint32_t opcode;
} entry;

struct tf_ws {
    wslay_event_context_ptr parser;
    struct evbuffer *out;
    struct evbuffer *payloads; /* of the complete messages, then of the partial one */
    struct evbuffer *entries;  /* one per complete message */
    tf_slice input;
    uint8_t *unwrapped; /* where tf_ws_unwrap puts the next payload byte; NULL while messages are collected */
    uint64_t fed;
    uint64_t next_frame; /* offset in the input */
    uint32_t partial;
    uint16_t failure;    /* a close code that wslay does not know of */
    uint16_t close_code; /* of the client's close frame */
    uint8_t close_len;   /* of that frame's payload */
    uint8_t close_read;
    uint8_t tail[HEADER_MAX + MASK_LEN]; /* the last bytes fed */
    bool in_control;
    bool closed;
};

static void fail(tf_ws *ws, uint16_t code)
{
    ws->failure = code;
    wslay_event_shutdown_read(ws->parser);
}

static ssize_t on_recv(wslay_event_context_ptr parser, uint8_t *room, size_t cap, int flags, void *ctx)
{
    (void)flags;
    tf_ws *ws = ctx;
    size_t len = ws->input.len < cap ? ws->input.len : cap;
    if (len == 0) {
        wslay_event_set_error(parser, WSLAY_ERR_WOULDBLOCK);
        return -1;
    }
    memcpy(room, ws->input.data, len);
    ws->input = tf_slice_of(ws->input.data + len, ws->input.len - len);
    return (ssize_t)len;
}

static ssize_t on_send(wslay_event_context_ptr parser, const uint8_t *data, size_t len, int flags, void *ctx)
{
    (void)parser, (void)flags;
    tf_ws *ws = ctx;
    ws->closed = ws->closed || evbuffer_add(ws->out, data, len) != 0;
    return (ssize_t)len;
}

static void on_frame(wslay_event_context_ptr parser, const struct wslay_event_on_frame_recv_start_arg *frame, void *ctx)
{
    (void)parser;
    tf_ws *ws = ctx;
    uint64_t len = frame->payload_length;
    ws->next_frame += (len > UINT16_MAX ? HEADER_MAX : 2u + 2u * (len > SHORT_MAX)) + MASK_LEN + len;
    ws->in_control = wslay_is_ctrl_frame(frame->opcode);
    ws->close_len = frame->opcode == WSLAY_CONNECTION_CLOSE ? (uint8_t)len : 0;
    if (ws->close_len == 1) {
        fail(ws, WSLAY_CODE_PROTOCOL_ERROR);
    } else if (ws->unwrapped != NULL && frame->opcode == WSLAY_TEXT_FRAME) {
        fail(ws, WSLAY_CODE_UNSUPPORTED_DATA);
    } else if (ws->unwrapped == NULL && !ws->in_control && len > TF_WS_MESSAGE_MAX - ws->partial) {
        fail(ws, WSLAY_CODE_MESSAGE_TOO_BIG);
    }
}

static void read_close(tf_ws *ws, tf_slice chunk)
{
    for (size_t i = 0; i < chunk.len; i++) {
        if (ws->close_read++ < sizeof(ws->close_code)) {
            ws->close_code = (uint16_t)(ws->close_code * 256u + chunk.data[i]);
        }
    }
    if (ws->close_read == ws->close_len && ws->close_code >= NEWER_CODE_FIRST && ws->close_code <= NEWER_CODE_LAST) {
        fail(ws, ws->close_code);
    }
}

static void on_chunk(wslay_event_context_ptr parser, const struct wslay_event_on_frame_recv_chunk_arg *chunk, void *ctx)
{
    (void)parser;
    tf_ws *ws = ctx;
    if (ws->close_len > 0 && ws->failure == 0) {
        read_close(ws, tf_slice_of(chunk->data, chunk->data_length));
    }
    if (ws->in_control || ws->failure != 0) {
        return;
    }
    if (ws->unwrapped != NULL) { /* wslay has copied at least these bytes out of the input */
        (void)tf_keep(&ws->unwrapped, tf_slice_of(chunk->data, chunk->data_length));
        return;
    }
    ws->partial += (uint32_t)chunk->data_length;
    if (evbuffer_add(ws->payloads, chunk->data, chunk->data_length) != 0) {
        fail(ws, WSLAY_CODE_INTERNAL_SERVER_ERROR);
    }
}

static void on_message(wslay_event_context_ptr parser, const struct wslay_event_on_msg_recv_arg *message, void *ctx)
{
    tf_ws *ws = ctx;
    if (message->opcode == WSLAY_PING) {
        (void)wslay_event_send(parser); /* pongs never accumulate in wslay's unbounded queue */
    } else if (!ws->in_control && ws->failure == 0 && ws->unwrapped == NULL) {
        if (evbuffer_add(ws->entries, &(entry){ws->partial, message->opcode}, sizeof(entry)) != 0) {
            fail(ws, WSLAY_CODE_INTERNAL_SERVER_ERROR);
        }
        ws->partial = 0;
    }
}

tf_ws *tf_ws_new(struct evbuffer *out)
{
    static const struct wslay_event_callbacks callbacks = {.recv_callback = on_recv,
                                                           .send_callback = on_send,
                                                           .on_frame_recv_start_callback = on_frame,
                                                           .on_frame_recv_chunk_callback = on_chunk,
                                                           .on_msg_recv_callback = on_message};
    wslay_event_context_ptr parser = NULL;
    tf_ws *ws = malloc(sizeof(*ws));
    if (ws == NULL) {
        return NULL;
    }
    *ws = (tf_ws){.out = out, .payloads = evbuffer_new(), .entries = evbuffer_new()};
    if (ws->payloads == NULL || ws->entries == NULL || wslay_event_context_server_init(&parser, &callbacks, ws) != 0) {
        tf_ws_free(ws);
        return NULL;
    }
    wslay_event_config_set_no_buffering(parser, 1); /* its own buffering allocates per fragment */
    ws->parser = parser;
    return ws;
}

void tf_ws_free(tf_ws *ws)
{
    if (ws == NULL) {
        return;
    }
    wslay_event_context_free(ws->parser);
    if (ws->payloads != NULL) {
        evbuffer_free(ws->payloads);
    }
    if (ws->entries != NULL) {
        evbuffer_free(ws->entries);
    }
    free(ws);
}

/* wslay reports a frame only with its first payload byte. A header that announces too much is refused at once. */
static void check_bare_header(tf_ws *ws, tf_slice bytes)
{
    size_t fresh = bytes.len < sizeof(ws->tail) ? bytes.len : sizeof(ws->tail);
    memmove(ws->tail, ws->tail + fresh, sizeof(ws->tail) - fresh);
    memcpy(ws->tail + sizeof(ws->tail) - fresh, bytes.data + bytes.len - fresh, fresh);
    ws->fed += bytes.len;
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(ws->tail + 1, HEADER_MAX - 1));
    if (ws->fed == ws->next_frame + sizeof(ws->tail) && tf_rd_u8(&r) == 0xff &&
        tf_rd_u64(&r) > TF_WS_MESSAGE_MAX - ws->partial) {
        fail(ws, WSLAY_CODE_MESSAGE_TOO_BIG);
    }
}

static void parse(tf_ws *ws, tf_slice bytes)
{
    ws->input = bytes;
    while (ws->input.len > 0 && !tf_ws_has_ended(ws)) {
        int result = wslay_event_recv(ws->parser);
        if (result != 0) {
            fail(ws, result == WSLAY_ERR_NOMEM ? WSLAY_CODE_INTERNAL_SERVER_ERROR : WSLAY_CODE_PROTOCOL_ERROR);
        }
    }
}

void tf_ws_feed(tf_ws *ws, tf_slice bytes)
{
    parse(ws, bytes);
    if (bytes.len > 0 && !tf_ws_has_ended(ws)) {
        check_bare_header(ws, bytes);
    }
}

size_t tf_ws_unwrap(tf_ws *ws, uint8_t *bytes, size_t len)
{
    ws->unwrapped = bytes;
    parse(ws, tf_slice_of(bytes, len));
    TF_ASSERT(ws->unwrapped <= bytes + len);
    return (size_t)(ws->unwrapped - bytes);
}

bool tf_ws_peek(tf_ws *ws, tf_slice *message, bool *is_text)
{
    entry first;
    if (ws->closed || evbuffer_copyout(ws->entries, &first, sizeof(first)) <= 0) {
        return false;
    }
    *is_text = first.opcode == WSLAY_TEXT_FRAME;
    *message =
        first.len == 0 ? tf_slice_of("", 0) : tf_slice_of(evbuffer_pullup(ws->payloads, (ssize_t)first.len), first.len);
    if (message->data == NULL) {
        tf_ws_close(ws, WSLAY_CODE_INTERNAL_SERVER_ERROR, "out of memory");
    }
    return message->data != NULL;
}

void tf_ws_pop(tf_ws *ws)
{
    entry first = {0};
    (void)evbuffer_remove(ws->entries, &first, sizeof(first));
    (void)evbuffer_drain(ws->payloads, first.len);
}

bool tf_ws_has_ended(const tf_ws *ws)
{
    return ws->closed || !wslay_event_want_read(ws->parser);
}

/* Returns the end of the header. */
static uint8_t *put_header(uint8_t *at, uint8_t opcode, uint64_t len)
{
    *at++ = FIN | opcode;
    if (len > SHORT_MAX) {
        *at++ = len > UINT16_MAX ? 127 : 126;
        for (unsigned shift = len > UINT16_MAX ? 56 : 8; shift > 0; shift -= 8) {
            *at++ = (uint8_t)(len >> shift);
        }
    }
    *at++ = (uint8_t)len;
    return at;
}

size_t tf_ws_wrap(struct evbuffer *buffer, size_t len)
{
    uint8_t header[HEADER_MAX];
    size_t size = (size_t)(put_header(header, WSLAY_BINARY_FRAME, len) - header);
    return evbuffer_prepend(buffer, header, size) == 0 ? size + len : 0;
}

/* Bypasses wslay's queue, which copies each message and refuses messages as soon as it has parsed a close frame. */
static bool put_frame(tf_ws *ws, uint8_t opcode, const tf_slice *parts, size_t count)
{
    struct evbuffer_iovec space;
    uint64_t len = 0;
    for (size_t i = 0; i < count; i++) {
        if (parts[i].data == NULL) {
            return false;
        }
        len += parts[i].len;
    }
    if (ws->closed || evbuffer_reserve_space(ws->out, (ssize_t)(HEADER_MAX + len), &space, 1) != 1) {
        return false;
    }
    uint8_t *at = put_header(space.iov_base, opcode, len);
    for (size_t i = 0; i < count; i++) {
        (void)tf_keep(&at, parts[i]);
    }
    space.iov_len = (size_t)(at - (uint8_t *)space.iov_base);
    return evbuffer_commit_space(ws->out, &space, 1) == 0;
}

void tf_ws_send(tf_ws *ws, const tf_slice *parts, size_t count)
{
    if (!put_frame(ws, WSLAY_TEXT_FRAME, parts, count)) {
        tf_ws_close(ws, WSLAY_CODE_INTERNAL_SERVER_ERROR, "out of memory");
    }
}

void tf_ws_ping(tf_ws *ws)
{
    (void)put_frame(ws, WSLAY_PING, NULL, 0);
}

void tf_ws_close(tf_ws *ws, uint16_t code, const char *reason)
{
    code = code != 0 ? code : ws->failure;
    uint8_t bytes[] = {(uint8_t)(code >> 8), (uint8_t)code};
    tf_slice parts[] = {{bytes, sizeof(bytes)}, tf_slice_of(reason, strnlen(reason, SHORT_MAX - sizeof(bytes)))};
    if (code == 0) {
        (void)wslay_event_send(ws->parser);
    } else {
        (void)put_frame(ws, WSLAY_CONNECTION_CLOSE, parts, 2);
    }
    ws->closed = true;
}
