#include "node/rpc/compression.h"

#include "proto/amounts.h"
#include "proto/wire.h"

#define MARK 0xc1u /* as for parts, whose types are lower */
#define TYPE 4u
#define SLOT_AT 2u
#define RESTART 0x80u /* added to a slot: its history is emptied first */

#define STREAM_MIN 64u /* shorter messages cannot make up for the headers */
#define ALONE_MIN 512u
#define SAVING_MIN_PART 32u
#define IDLE_MESSAGES 64u /* until a history is given to another stream, so that many streams do not evict each other */
#define FAILURES_MAX 30u
#define TRENDS 32u
#define SPANS 32u
#define ALL_HISTORIES ((size_t)2 * TF_HISTORIES) /* those of the main sequence, then those of the bulk sequence */

typedef struct history {
    size_t len;
    uint8_t bytes[TF_HISTORY_SIZE];
} history;

typedef struct slot {
    uint64_t stream;
    uint64_t used_at; /* in messages sent */
    history *history;
} slot;

/* How well a stream has compressed. It is only a hint, so streams may displace each other's. */
typedef struct trend {
    uint64_t stream;
    uint32_t pause; /* bytes that go as they are before the next attempt */
    uint16_t plain; /* the last message's sizes; 0: it did not shrink */
    uint16_t packed;
    uint8_t failures;
} trend;

/* Session messages from `from` up to `to`, exclusive. */
typedef struct span {
    uint64_t from;
    uint64_t to;
    uint64_t stream;
} span;

struct tf_compression {
    tf_codec *codec;
    const tf_mem *mem;
    tf_compression_totals totals;
    /* Sending */
    uint64_t sent;
    slot slots[ALL_HISTORIES];
    trend trends[TRENDS];
    span spans[SPANS]; /* a ring */
    size_t first_span;
    size_t span_count;
    /* Receiving */
    size_t max_message;
    history *received[ALL_HISTORIES];
    uint8_t *unpacked;
    size_t unpacked_len;
};

tf_err tf_compression_new(tf_compression **out, tf_codec *codec, const tf_mem *mem, size_t max_message)
{
    tf_compression *c = tf_alloc(mem, sizeof(*c));
    if (c == NULL) {
        return TF_ERR_NOMEM;
    }
    *c = (tf_compression){.codec = codec, .mem = mem, .max_message = max_message};
    *out = c;
    return TF_OK;
}

void tf_compression_free(tf_compression *c)
{
    if (c == NULL) {
        return;
    }
    for (size_t i = 0; i < ALL_HISTORIES; i++) {
        tf_free(c->mem, c->slots[i].history, sizeof(history));
        tf_free(c->mem, c->received[i], sizeof(history));
    }
    tf_compression_release(c);
    tf_free(c->mem, c, sizeof(*c));
}

tf_compression_totals tf_compression_get_totals(const tf_compression *c)
{
    return c->totals;
}

/* -- histories ----------------------------------------------------------------------------------------------------- */

static bool provide(const tf_compression *c, history **h)
{
    if (*h == NULL) {
        *h = tf_alloc(c->mem, sizeof(history));
    }
    return *h != NULL;
}

static tf_slice history_for(const history *h, unsigned slot_byte)
{
    return h == NULL || (slot_byte & RESTART) != 0 ? (tf_slice){NULL, 0} : tf_slice_of(h->bytes, h->len);
}

static void remember(history *h, unsigned slot_byte, tf_slice message)
{
    size_t added = tf_size_min(message.len, TF_HISTORY_SIZE);
    size_t kept = (slot_byte & RESTART) != 0 ? 0 : tf_size_min(h->len, TF_HISTORY_SIZE - added);
    memmove(h->bytes, h->bytes + h->len - kept, kept);
    memcpy(h->bytes + kept, message.data + message.len - added, added);
    h->len = kept + added;
}

/* -- sending ------------------------------------------------------------------------------------------------------- */

void tf_compression_assign(tf_compression *c, uint64_t number, uint64_t stream)
{
    span *last = &c->spans[(c->first_span + c->span_count + SPANS - 1) % SPANS];
    if (c->span_count > 0 && number < last->to) {
        return;
    }
    if (c->span_count > 0 && number == last->to && stream == last->stream) {
        last->to++;
    } else if (c->span_count < SPANS) {
        c->spans[(c->first_span + c->span_count++) % SPANS] = (span){number, number + 1, stream};
    }
}

uint64_t tf_compression_stream_of(tf_compression *c, uint64_t number)
{
    while (c->span_count > 0 && c->spans[c->first_span].to <= number) {
        c->first_span = (c->first_span + 1) % SPANS;
        c->span_count--;
    }
    const span *first = &c->spans[c->first_span];
    return c->span_count > 0 && first->from <= number ? first->stream : TF_STREAM_NONE;
}

size_t tf_compression_capacity(const tf_compression *c, uint64_t stream, size_t size)
{
    const trend *t = &c->trends[stream % TRENDS];
    if (t->stream != stream || t->plain == 0) {
        return size;
    }
    uint64_t expected = (uint64_t)(size - size / 8) * t->plain / t->packed;
    size_t capacity = expected < TF_CODEC_MAX ? (size_t)expected : TF_CODEC_MAX;
    return capacity > size ? capacity : size;
}

static slot *slots_of(tf_compression *c, uint64_t stream)
{
    return &c->slots[(stream & TF_STREAM_BULK) != 0 ? TF_HISTORIES : 0];
}

/* The slot as it is sent. 0: the message gets no history. */
static unsigned choose_slot(tf_compression *c, uint64_t stream)
{
    slot *slots = slots_of(c, stream);
    unsigned oldest = 0;
    if (stream == TF_STREAM_NONE) {
        return 0;
    }
    for (unsigned i = 0; i < TF_HISTORIES; i++) {
        if (slots[i].stream == stream) {
            return i + 1;
        }
        oldest = slots[i].used_at < slots[oldest].used_at ? i : oldest;
    }
    slot *s = &slots[oldest];
    bool is_free = s->stream == TF_STREAM_NONE || c->sent - s->used_at >= IDLE_MESSAGES;
    return is_free && provide(c, &s->history) ? RESTART | (oldest + 1) : 0;
}

static tf_slice encode(tf_compression *c, uint64_t stream, tf_slice message)
{
    uint8_t *room = c->codec->room;
    unsigned slot_byte = choose_slot(c, stream);
    const history *h = slot_byte == 0 ? NULL : slots_of(c, stream)[(slot_byte & ~RESTART) - 1].history;
    tf_writer w;
    tf_wr_init(&w, room, TF_COMPRESSED_HEADER);
    tf_wr_u8(&w, MARK);
    tf_wr_u8(&w, TYPE);
    tf_wr_u8(&w, (uint8_t)slot_byte);
    tf_wr_u16(&w, (uint16_t)message.len);
    size_t len = c->codec->compress(c->codec, history_for(h, slot_byte), message, room + TF_COMPRESSED_HEADER,
                                    TF_CODEC_MAX - TF_COMPRESSED_HEADER);
    bool has_shrunk = len > 0 && TF_COMPRESSED_HEADER + len <= message.len - message.len / SAVING_MIN_PART;
    return tf_slice_of(room, has_shrunk ? TF_COMPRESSED_HEADER + len : 0);
}

/* Pauses grow slowly, so that mixed data loses little. In the end only one byte in 16 is tried. */
tf_slice tf_compression_pack(tf_compression *c, uint64_t stream, tf_slice message, size_t max)
{
    const tf_slice none = {NULL, 0};
    trend *t = &c->trends[stream % TRENDS];
    if (stream == TF_STREAM_OPAQUE || message.len < (stream == TF_STREAM_NONE ? ALONE_MIN : STREAM_MIN)) {
        return none;
    }
    uint64_t source = stream & ~TF_STREAM_BULK;
    *t = t->stream == source ? (trend){.stream = source, .pause = t->pause, .failures = t->failures}
                             : (trend){.stream = source};
    if (message.len > TF_CODEC_MAX) {
        return none;
    }
    if (message.len <= t->pause) {
        t->pause -= (uint32_t)message.len;
        return none;
    }
    tf_slice packed = encode(c, stream, message);
    if (packed.len == 0) {
        t->pause = (uint32_t)message.len * (t->failures / 2u);
        t->failures = (uint8_t)tf_size_min(t->failures + 1u, FAILURES_MAX);
        return none;
    }
    if (packed.len > max) {
        return none;
    }
    *t = (trend){.stream = source, .plain = (uint16_t)message.len, .packed = (uint16_t)packed.len};
    return packed;
}

void tf_compression_sent(tf_compression *c, uint64_t stream, tf_slice message, tf_slice packed)
{
    unsigned slot_byte = packed.data[SLOT_AT];
    c->sent++;
    c->totals.saved_sent += message.len - packed.len;
    if (slot_byte != 0) {
        slot *s = &slots_of(c, stream)[(slot_byte & ~RESTART) - 1];
        s->stream = stream;
        s->used_at = c->sent;
        remember(s->history, slot_byte, message);
    }
}

/* -- receiving ----------------------------------------------------------------------------------------------------- */

bool tf_is_compressed(tf_slice message)
{
    return message.len >= 2 && message.data[0] == MARK && message.data[1] == TYPE;
}

/* *out stays NULL for slot 0. */
static tf_err find_history(tf_compression *c, history **received, unsigned slot_byte, history **out)
{
    unsigned number = slot_byte & ~RESTART;
    if (slot_byte == 0) {
        return TF_OK;
    }
    if (number == 0 || number > TF_HISTORIES) {
        return TF_ERR_PEER_SYNTAX;
    }
    if (received[number - 1] == NULL && (slot_byte & RESTART) == 0) {
        return TF_ERR_PEER_STATE;
    }
    bool has_memory = provide(c, &received[number - 1]);
    *out = received[number - 1];
    return has_memory ? TF_OK : TF_ERR_NOMEM;
}

static tf_err unpack(tf_compression *c, history **received, tf_slice in, tf_slice *out)
{
    tf_reader r;
    history *h = NULL;
    tf_compression_release(c);
    tf_rd_init(&r, in);
    (void)tf_rd_bytes(&r, SLOT_AT);
    unsigned slot_byte = tf_rd_u8(&r);
    size_t len = tf_rd_u16(&r);
    tf_slice frame = tf_rd_bytes(&r, tf_rd_left(&r));
    if (tf_rd_end(&r) != TF_OK || !tf_is_compressed(in) || len <= in.len) {
        return TF_ERR_PEER_SYNTAX;
    }
    tf_err err = len > c->max_message ? TF_ERR_PEER_LIMIT : find_history(c, received, slot_byte, &h);
    if (err != TF_OK) {
        return err;
    }
    c->unpacked = tf_alloc(c->mem, len);
    if (c->unpacked == NULL) {
        return TF_ERR_NOMEM;
    }
    c->unpacked_len = len;
    err = c->codec->decompress(c->codec, history_for(h, slot_byte), frame, c->unpacked, len);
    if (err != TF_OK) {
        return err;
    }
    *out = tf_slice_of(c->unpacked, len);
    c->totals.saved_received += len - in.len;
    if (h != NULL) {
        remember(h, slot_byte, *out);
    }
    return TF_OK;
}

tf_err tf_compression_unpack(tf_compression *c, tf_slice in, tf_slice *out)
{
    return unpack(c, c->received, in, out);
}

tf_err tf_compression_unpack_bulk(tf_compression *c, tf_slice in, tf_slice *out)
{
    return unpack(c, c->received + TF_HISTORIES, in, out);
}

void tf_compression_release(tf_compression *c)
{
    tf_free(c->mem, c->unpacked, c->unpacked_len);
    c->unpacked = NULL;
    c->unpacked_len = 0;
}
