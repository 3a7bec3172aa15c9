#include "node/rpc/compact.h"

#include "proto/message.h"
#include "proto/mp.h"

#define FORM_SHIFT 4u /* the first byte is the form, and a bit for each optional field that is present */
#define OPTIONS 0x0fu
#define COMPACT_LIMIT 0x80u
#define FIELDS_MAX 9u
#define FIXMAP 0x80u
#define NUMBER_LIMIT ((uint64_t)1 << 61) /* so that a var holds any difference, with its sign */
#define HEAD_MAX 48u                     /* of a session message, before its arguments or data */
#define UINT_MAX_LEN 9u

typedef enum form_id { PATCH, SEND, ACK, ACTIVITY, CONFIRM, CONFIRM_WITH_RESULT, FORM_COUNT } form_id;

/* Indexes of tf_compact.numbers. */
typedef enum number_id { RESULT, ANSWERED, TIMESTAMP, EXPIRES, NEXT } number_id;

static_assert(NEXT + 1 == TF_COMPACT_NUMBERS, "each number has its place");
static_assert(HEAD_MAX <= TF_COMPACT_GROWTH, "the room holds a head beside the largest message");

typedef enum field_type {
    VALUE,     /* any MessagePack value that tends to repeat */
    CLIENT_ID, /* a str that tends to count up */
    ID,        /* the same, ending in the seq */
    SEQ,       /* next to ID, and left out */
    NUMBER,    /* sent as the difference from the previous one */
    BODY
} field_type;

typedef struct field {
    const char *key;
    uint8_t key_len;
    uint8_t option; /* its bit in the first byte; 0: it is required */
    field_type type;
    number_id number;
} field;

typedef struct form {
    tf_slice method; /* empty: a resolve */
    bool has_result;
    size_t count;
    const field *fields;
} form;

#define KEY(text) .key = (text), .key_len = sizeof(text) - 1
#define METHOD(text) .method.data = (const uint8_t *)(text), .method.len = sizeof(text) - 1
#define FIELDS(array) sizeof(array) / sizeof((array)[0]), array

static const field send_fields[] = {
    {KEY("client_id"), .type = CLIENT_ID},
    {KEY("body"), .type = BODY},
    {KEY("origin"), .type = VALUE, .option = 4},
    {KEY("meta"), .type = VALUE, .option = 1},
    {KEY("expires"), .type = NUMBER, .number = EXPIRES, .option = 2},
    {KEY("hops"), .type = VALUE, .option = 8},
};

static const field ack_fields[] = {
    {KEY("client_id"), .type = CLIENT_ID},
    {KEY("id"), .type = ID},
    {KEY("seq"), .type = SEQ},
    {KEY("timestamp"), .type = NUMBER, .number = TIMESTAMP},
    {KEY("duplicate"), .type = VALUE, .option = 1},
};

static const field activity_fields[FIELDS_MAX] = {
    {KEY("epoch"), .type = VALUE},
    {KEY("seq"), .type = SEQ},
    {KEY("id"), .type = ID},
    {KEY("sender"), .type = VALUE},
    {KEY("client_id"), .type = CLIENT_ID},
    {KEY("timestamp"), .type = NUMBER, .number = TIMESTAMP},
    {KEY("body"), .type = BODY},
    {KEY("meta"), .type = VALUE, .option = 1},
    {KEY("expires"), .type = NUMBER, .number = EXPIRES, .option = 2},
};

static const field confirm_fields[] = {
    {KEY("next"), .type = NUMBER, .number = NEXT},
    {KEY("epoch"), .type = VALUE},
};

static const form forms[FORM_COUNT] = {
    [SEND] = {METHOD("send"), .has_result = true, FIELDS(send_fields)},
    [ACK] = {METHOD(""), .has_result = false, FIELDS(ack_fields)},
    [ACTIVITY] = {METHOD("activity"), .has_result = false, FIELDS(activity_fields)},
    [CONFIRM] = {METHOD("confirm"), .has_result = false, FIELDS(confirm_fields)},
    [CONFIRM_WITH_RESULT] = {METHOD("confirm"), .has_result = true, FIELDS(confirm_fields)},
};

/* A session message, apart from its map. */
typedef struct envelope {
    form_id form;
    uint8_t options;
    uint64_t ack_delta;
    tf_ref target;
    tf_ref promise; /* the result of a deliver, or the promise that is resolved */
} envelope;

/* The values of a map, by the index of their field. */
typedef struct values {
    tf_slice strings[FIELDS_MAX];
    uint64_t numbers[FIELDS_MAX];
} values;

void tf_compact_clear(tf_compact *compact)
{
    tf_string_table_clear(&compact->strings);
}

static bool is_present(const field *f, uint8_t options)
{
    return f->option == 0 || (options & f->option) != 0;
}

/* NUMBER_LIMIT: the id does not end in a number of 1 to 18 digits. */
static uint64_t seq_of(tf_slice id)
{
    size_t digits = tf_trailing_digits(id);
    if (digits == 0 || digits > 18) {
        return NUMBER_LIMIT;
    }
    uint64_t seq = 0;
    for (size_t i = id.len - digits; i < id.len; i++) {
        seq = seq * 10 + (id.data[i] - (unsigned)'0');
    }
    return seq;
}

/* -- encoding ------------------------------------------------------------------------------------------------------ */

/* Credit counts the bytes of arguments, so the peer must get exactly those back. Only shortest encodings match. */
static bool match_value(tf_reader *r, field_type type, tf_slice *string, uint64_t *number)
{
    size_t left = tf_rd_left(r);
    switch (type) {
    case VALUE:
        *string = tf_mp_rd_raw(r);
        return true;
    case CLIENT_ID:
    case ID:
        *string = tf_mp_rd_str(r, TF_STRING_MAX);
        return left - tf_rd_left(r) == string->len + (string->len < 32 ? 1 : 2);
    case BODY:
        *string = tf_mp_rd_bin(r, TF_COMPACT_MAX);
        return left - tf_rd_left(r) == string->len + (string->len < 256 ? 2 : 3);
    case SEQ:
    case NUMBER: {
        uint8_t shortest[UINT_MAX_LEN];
        tf_writer w;
        tf_reader start = *r;
        *number = tf_mp_rd_uint(r);
        tf_wr_init(&w, shortest, sizeof(shortest));
        tf_mp_wr_uint(&w, *number);
        return *number < NUMBER_LIMIT &&
               tf_slice_eq(tf_rd_bytes(&start, tf_wr_len(&w)), tf_slice_of(shortest, tf_wr_len(&w)));
    }
    }
    TF_UNREACHABLE();
}

static bool match_key(tf_reader *r, const field *f)
{
    tf_reader ahead = *r;
    if (tf_rd_u8(&ahead) != (0xa0u | f->key_len) ||
        !tf_slice_eq(tf_rd_bytes(&ahead, f->key_len), tf_slice_of(f->key, f->key_len))) {
        return false;
    }
    *r = ahead;
    return true;
}

static bool match_map(tf_slice map, envelope *e, values *out)
{
    const form *shape = &forms[e->form];
    tf_reader r;
    tf_rd_init(&r, map);
    unsigned head = tf_rd_u8(&r);
    unsigned pairs = 0;
    uint64_t seq = 0;
    uint64_t seq_in_id = 0;
    for (size_t i = 0; i < shape->count; i++) {
        const field *f = &shape->fields[i];
        bool has_key = match_key(&r, f);
        if (has_key ? !match_value(&r, f->type, &out->strings[i], &out->numbers[i]) : f->option == 0) {
            return false;
        }
        pairs += has_key ? 1 : 0;
        e->options |= has_key ? f->option : 0;
        seq = f->type == SEQ ? out->numbers[i] : seq;
        seq_in_id = f->type == ID ? seq_of(out->strings[i]) : seq_in_id;
    }
    return tf_rd_end(&r) == TF_OK && head == (FIXMAP | pairs) && seq == seq_in_id;
}

/* Returns the message's map. It is empty if no form has such an envelope. */
static tf_slice match_envelope(const tf_message *m, envelope *out)
{
    const tf_slice none = {NULL, 0};
    tf_resolution_list list = m->resolutions;
    tf_resolution one;
    if (m->kind == TF_MESSAGE_RESOLVE && list.count == 1 && tf_resolutions_next(&list, &one)) {
        *out = (envelope){.form = ACK, .ack_delta = m->ack_delta, .promise = one.promise};
        return one.kind == TF_RESOLUTION_DATA && one.refs.count == 0 && one.hops == 0 ? one.data : none;
    }
    const bool is_plain_deliver = m->kind == TF_MESSAGE_DELIVER && m->refs.count == 0 && !m->timing.is_present;
    for (form_id id = SEND; is_plain_deliver && id < FORM_COUNT; id++) {
        if (id != ACK && forms[id].has_result == m->has_result && tf_slice_eq(m->method, forms[id].method)) {
            *out = (envelope){id, 0, m->ack_delta, m->target, m->has_result ? m->result : 0};
            return m->args;
        }
    }
    return none;
}

static void write_number(tf_compact *compact, tf_writer *w, number_id id, uint64_t value)
{
    uint64_t before = compact->numbers[id];
    tf_wr_var(w, value >= before ? 2 * (value - before) : 2 * (before - value) - 1);
    compact->numbers[id] = value;
}

static void write_field(tf_compact *compact, tf_writer *w, const field *f, tf_slice string, uint64_t number)
{
    tf_string_kind kind = f->type == VALUE ? TF_STRING_VALUE : TF_STRING_ID;
    switch (f->type) {
    case VALUE:
    case CLIENT_ID:
    case ID:
        tf_string_table_write(&compact->strings, w, kind, tf_string_table_place(&compact->strings, kind, string),
                              string);
        return;
    case SEQ:
        return;
    case NUMBER:
        write_number(compact, w, f->number, number);
        return;
    case BODY:
        tf_wr_var(w, string.len);
        tf_wr_bytes(w, string);
        return;
    }
    TF_UNREACHABLE();
}

/* Writes nothing if the message has no form. */
static void write_form(tf_compact *compact, tf_writer *w, const tf_message *m)
{
    envelope e = {0};
    values v = {0};
    tf_slice map = match_envelope(m, &e);
    if (map.len == 0 || (e.ack_delta | e.target | e.promise) >= NUMBER_LIMIT || !match_map(map, &e, &v)) {
        return;
    }
    const form *shape = &forms[e.form];
    tf_wr_u8(w, (uint8_t)((unsigned)e.form << FORM_SHIFT | e.options));
    tf_wr_var(w, e.ack_delta);
    if (e.form != ACK) {
        tf_wr_var(w, e.target);
    }
    if (e.form == ACK || shape->has_result) {
        write_number(compact, w, e.form == ACK ? ANSWERED : RESULT, e.promise);
    }
    for (size_t i = 0; i < shape->count; i++) {
        if (is_present(&shape->fields[i], e.options)) {
            write_field(compact, w, &shape->fields[i], v.strings[i], v.numbers[i]);
        }
    }
}

static void write_run(tf_writer *w, tf_slice message, size_t from, size_t end)
{
    tf_wr_var(w, end - from);
    tf_wr_bytes(w, tf_slice_of(message.data + from, end - from));
}

/* Writes nothing if no value of the batch has a slot. */
static void write_patch(tf_compact *compact, tf_writer *w, tf_slice message, const tf_excerpt *excerpt)
{
    size_t done = 0;
    for (size_t i = 0; i < excerpt->values->count; i++) {
        tf_batch_value value = excerpt->values->items[i];
        size_t at = value.at - excerpt->from + excerpt->at;
        if (value.at < excerpt->from || at + value.len > message.len) {
            continue;
        }
        tf_slice string = tf_slice_of(message.data + at, value.len);
        size_t slot = tf_string_table_place(&compact->strings, TF_STRING_VALUE, string);
        if (slot == TF_STRING_NO_SLOT) {
            continue;
        }
        if (done == 0) {
            tf_wr_u8(w, PATCH);
        }
        write_run(w, message, done, at);
        tf_string_table_write(&compact->strings, w, TF_STRING_VALUE, slot, string);
        done = at + value.len;
    }
    if (done > 0 && done < message.len) {
        write_run(w, message, done, message.len);
    }
}

static void write_message(tf_compact *compact, tf_writer *w, tf_slice message)
{
    tf_message m;
    if (tf_message_read(message, &m) != TF_OK) {
        return;
    }
    if (m.kind == TF_MESSAGE_DELIVER &&
        (tf_slice_eq(m.method, tf_slice_str("sends")) || tf_slice_eq(m.method, tf_slice_str("activities")))) {
        tf_batch_values found;
        tf_batch_find_values(m.args, &found);
        write_patch(compact, w, message, &(tf_excerpt){&found, 0, (size_t)(m.args.data - message.data)});
    } else {
        write_form(compact, w, &m);
    }
}

tf_slice tf_compact_encode(tf_compact *compact, tf_slice message, const tf_excerpt *excerpt,
                           uint8_t room[TF_COMPACT_ROOM])
{
    tf_writer w;
    if (message.len >= TF_COMPACT_MAX) {
        return message;
    }
    tf_wr_init(&w, room, TF_COMPACT_ROOM);
    if (excerpt != NULL) {
        write_patch(compact, &w, message, excerpt);
    } else {
        write_message(compact, &w, message);
    }
    TF_ASSERT(tf_wr_ok(&w));
    return tf_wr_len(&w) > 0 ? tf_slice_of(room, tf_wr_len(&w)) : message;
}

/* -- decoding ------------------------------------------------------------------------------------------------------ */

bool tf_is_compact(tf_slice message)
{
    return message.len > 0 && message.data[0] < COMPACT_LIMIT;
}

static uint64_t read_number(tf_compact *compact, tf_reader *r, number_id id)
{
    uint64_t code = tf_rd_var(r);
    uint64_t *number = &compact->numbers[id];
    *number = code % 2 == 0 ? *number + code / 2 : *number - code / 2 - 1;
    if (*number >= NUMBER_LIMIT) {
        tf_rd_fail(r);
    }
    return *number;
}

static tf_slice read_run(tf_reader *r)
{
    return tf_rd_bytes(r, tf_rd_len(r, tf_rd_left(r)));
}

/* *id is empty until the first of ID and SEQ has read it. */
static tf_err expand_field(tf_compact *compact, tf_reader *r, const field *f, tf_slice *id, tf_writer *w)
{
    tf_slice string = {NULL, 0};
    tf_err err = TF_OK;
    tf_mp_wr_str(w, tf_slice_of(f->key, f->key_len));
    switch (f->type) {
    case VALUE:
        err = tf_string_table_read(&compact->strings, r, TF_STRING_VALUE, &string);
        tf_wr_bytes(w, string);
        return err;
    case CLIENT_ID:
        err = tf_string_table_read(&compact->strings, r, TF_STRING_ID, &string);
        tf_mp_wr_str(w, string);
        return err;
    case ID:
    case SEQ:
        err = id->len > 0 ? TF_OK : tf_string_table_read(&compact->strings, r, TF_STRING_ID, id);
        if (f->type == ID) {
            tf_mp_wr_str(w, *id);
        } else {
            tf_mp_wr_uint(w, seq_of(*id));
        }
        return err == TF_OK && seq_of(*id) == NUMBER_LIMIT ? TF_ERR_PEER_SYNTAX : err;
    case NUMBER:
        tf_mp_wr_uint(w, read_number(compact, r, f->number));
        return TF_OK;
    case BODY:
        tf_mp_wr_bin(w, read_run(r));
        return TF_OK;
    }
    TF_UNREACHABLE();
}

static tf_err expand_map(tf_compact *compact, tf_reader *r, const envelope *e, tf_writer *w)
{
    const form *shape = &forms[e->form];
    size_t pairs = 0;
    unsigned known = 0;
    for (size_t i = 0; i < shape->count; i++) {
        pairs += is_present(&shape->fields[i], e->options) ? 1 : 0;
        known |= shape->fields[i].option;
    }
    tf_mp_wr_map(w, pairs);
    tf_slice id = {NULL, 0};
    tf_err err = (e->options & ~known) == 0 ? TF_OK : TF_ERR_PEER_SYNTAX;
    for (size_t i = 0; err == TF_OK && i < shape->count; i++) {
        if (is_present(&shape->fields[i], e->options)) {
            err = expand_field(compact, r, &shape->fields[i], &id, w);
        }
    }
    return err;
}

/* The session message up to the bytes of its map. Its number is nil, which stands for the expected one. */
static void write_head(tf_writer *w, const envelope *e, size_t map_len)
{
    bool is_resolve = e->form == ACK;
    tf_mp_wr_array(w, is_resolve ? 4 : 8);
    tf_mp_wr_uint(w, is_resolve ? TF_MESSAGE_RESOLVE : TF_MESSAGE_DELIVER);
    tf_mp_wr_nil(w);
    tf_mp_wr_uint(w, e->ack_delta);
    if (is_resolve) {
        tf_mp_wr_array(w, 1);
        tf_mp_wr_array(w, 4);
        tf_mp_wr_uint(w, e->promise);
        tf_mp_wr_uint(w, TF_RESOLUTION_DATA);
    } else {
        tf_mp_wr_uint(w, e->target);
        tf_mp_wr_str(w, forms[e->form].method);
    }
    if (map_len < 256) {
        tf_wr_u16(w, (uint16_t)(0xc400u | map_len));
    } else {
        tf_wr_u8(w, 0xc5);
        tf_wr_u16(w, (uint16_t)map_len);
    }
}

/* Writes the map and the rest to w, then the head before them. Sets *head_len. */
static tf_err expand_form(tf_compact *compact, tf_reader *r, uint8_t first, tf_writer *w, size_t *head_len)
{
    envelope e = {.form = (form_id)(first >> FORM_SHIFT), .options = first & OPTIONS};
    if (e.form == PATCH || e.form >= FORM_COUNT) {
        return TF_ERR_PEER_SYNTAX;
    }
    bool has_result = forms[e.form].has_result;
    e.ack_delta = tf_rd_var(r);
    e.target = e.form != ACK ? tf_rd_var(r) : 0;
    e.promise = e.form == ACK || has_result ? read_number(compact, r, e.form == ACK ? ANSWERED : RESULT) : 0;
    tf_err err = expand_map(compact, r, &e, w);
    uint8_t bytes[HEAD_MAX];
    tf_writer head;
    tf_wr_init(&head, bytes, sizeof(bytes));
    write_head(&head, &e, tf_wr_len(w));
    *head_len = tf_wr_len(&head);
    memcpy(w->start - *head_len, bytes, *head_len);
    tf_mp_wr_array(w, 0);
    if (has_result) {
        tf_mp_wr_uint(w, e.promise);
    } else if (e.form != ACK) {
        tf_mp_wr_nil(w);
    }
    return err;
}

static tf_err expand_patch(tf_compact *compact, tf_reader *r, tf_writer *w)
{
    tf_err err = TF_OK;
    for (bool is_run = true; err == TF_OK && tf_wr_ok(w) && tf_rd_left(r) > 0; is_run = !is_run) {
        tf_slice bytes = {NULL, 0};
        if (is_run) {
            bytes = read_run(r);
        } else {
            err = tf_string_table_read(&compact->strings, r, TF_STRING_VALUE, &bytes);
        }
        tf_wr_bytes(w, bytes);
    }
    return err;
}

tf_err tf_compact_decode(tf_compact *compact, tf_slice in, uint8_t room[TF_COMPACT_ROOM], tf_slice *out)
{
    tf_reader r;
    tf_writer w;
    size_t head_len = 0;
    tf_rd_init(&r, in);
    tf_wr_init(&w, room + HEAD_MAX, TF_COMPACT_MAX);
    uint8_t first = tf_rd_u8(&r);
    tf_err err = first == PATCH ? expand_patch(compact, &r, &w) : expand_form(compact, &r, first, &w, &head_len);
    *out = tf_slice_of(w.start - head_len, head_len + tf_wr_len(&w));
    if (err == TF_OK && (!tf_wr_ok(&w) || out->len > TF_COMPACT_MAX)) {
        return TF_ERR_PEER_LIMIT;
    }
    return err == TF_OK ? tf_rd_end(&r) : err;
}
