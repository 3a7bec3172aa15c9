#include "node/mqtt/codec/meta.h"

#include "node/mqtt/codec/topic.h"

#define LIT(text) tf_slice_of(text, sizeof(text) - 1)
#define USER_PROPERTIES "user_properties"
#define CORRELATION_HEX "correlation_data_hex"

static const char hex_digits[] = "0123456789abcdef";

/* The properties that have one value. */
static const struct {
    char name[20];
    uint8_t len;
    tf_mqtt_property_id id;
} names[] = {{"payload_format", 14, TF_MQTT_PROP_PAYLOAD_FORMAT},
             {"content_type", 12, TF_MQTT_PROP_CONTENT_TYPE},
             {"response_topic", 14, TF_MQTT_PROP_RESPONSE_TOPIC},
             {"correlation_data", 16, TF_MQTT_PROP_CORRELATION_DATA}};
#define NAME_COUNT (sizeof(names) / sizeof(names[0]))

static void write_hex(tf_writer *w, uint8_t byte)
{
    tf_wr_u8(w, (uint8_t)hex_digits[byte >> 4]);
    tf_wr_u8(w, (uint8_t)hex_digits[byte & 15]);
}

static bool needs_escape(uint8_t c)
{
    return c < 0x20 || c == '"' || c == '\\';
}

static void write_string(tf_writer *w, tf_slice text)
{
    tf_wr_u8(w, '"');
    for (size_t at = 0; at < text.len; at++) {
        const size_t start = at;
        while (at < text.len && !needs_escape(text.data[at])) {
            at++;
        }
        tf_wr_bytes(w, tf_slice_of(text.data + start, at - start));
        if (at < text.len && text.data[at] < 0x20) {
            tf_wr_bytes(w, LIT("\\u00"));
            write_hex(w, text.data[at]);
        } else if (at < text.len) {
            tf_wr_u8(w, '\\');
            tf_wr_u8(w, text.data[at]);
        }
    }
    tf_wr_u8(w, '"');
}

/* Writes a comma unless this is the first member of its object. */
static void write_key(tf_writer *w, tf_slice name)
{
    if (w->at[-1] != '{') {
        tf_wr_u8(w, ',');
    }
    tf_wr_u8(w, '"');
    tf_wr_bytes(w, name);
    tf_wr_bytes(w, LIT("\":"));
}

static void write_member(tf_writer *w, tf_slice name, tf_slice text)
{
    if (text.len > 0) {
        write_key(w, name);
        write_string(w, text);
    }
}

static void write_single(tf_writer *w, tf_slice name, const tf_mqtt_property *p)
{
    bool is_binary = p->id == TF_MQTT_PROP_CORRELATION_DATA && !tf_mqtt_string_is_valid(p->value);
    write_key(w, is_binary ? LIT(CORRELATION_HEX) : name);
    if (p->id == TF_MQTT_PROP_PAYLOAD_FORMAT) {
        tf_wr_u8(w, p->number != 0 ? '1' : '0');
    } else if (is_binary) {
        tf_wr_u8(w, '"');
        for (size_t i = 0; i < p->value.len; i++) {
            write_hex(w, p->value.data[i]);
        }
        tf_wr_u8(w, '"');
    } else {
        write_string(w, p->value);
    }
}

/* `run` counts the arrays of user properties from 1. A new one starts unless the output ends with one. */
static void write_pair(tf_writer *w, const tf_mqtt_property *p, unsigned *run)
{
    if (w->at[-1] == ']') {
        w->at[-1] = ',';
    } else {
        char name[] = USER_PROPERTIES "_N";
        name[sizeof(name) - 2] = (char)('0' + ++*run);
        write_key(w, *run == 1 ? LIT(USER_PROPERTIES) : LIT(name));
        tf_wr_u8(w, '[');
    }
    tf_wr_u8(w, '[');
    write_string(w, p->name);
    tf_wr_u8(w, ',');
    write_string(w, p->value);
    tf_wr_bytes(w, LIT("]]"));
}

static void write_properties(tf_writer *w, tf_slice properties)
{
    bool is_open = false;
    unsigned run = 0;
    tf_mqtt_property p;
    while (tf_mqtt_properties_next(&properties, &p)) {
        size_t i = 0;
        while (i < NAME_COUNT && names[i].id != p.id) {
            i++;
        }
        if (!is_open && (i < NAME_COUNT || p.id == TF_MQTT_PROP_USER)) {
            write_key(w, LIT("properties"));
            tf_wr_u8(w, '{');
            is_open = true;
        }
        if (i < NAME_COUNT) {
            write_single(w, tf_slice_of(names[i].name, names[i].len), &p);
        } else if (p.id == TF_MQTT_PROP_USER) {
            write_pair(w, &p, &run);
        }
    }
    if (is_open) {
        tf_wr_u8(w, '}');
    }
}

size_t tf_mqtt_meta_write(const tf_mqtt_meta *meta, uint8_t out[TF_META_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_META_MAX);
    tf_wr_u8(&w, '{');
    write_member(&w, LIT("topic"), meta->topic);
    if (meta->qos != 1) {
        write_key(&w, LIT("qos"));
        tf_wr_u8(&w, (uint8_t)('0' + meta->qos));
    }
    if (meta->retain) {
        write_key(&w, LIT("retain"));
        tf_wr_bytes(&w, LIT("true"));
    }
    write_member(&w, LIT("user"), meta->user);
    write_member(&w, LIT("client"), meta->client);
    write_properties(&w, meta->properties);
    tf_wr_u8(&w, '}');
    return tf_wr_ok(&w) ? tf_wr_len(&w) : 0;
}

/* Reading has two steps. The first finds the text of each known member, and checks the syntax of the whole. The second
 * converts these texts. No result is longer than its text, so everything fits the room. */

static void skip_space(tf_reader *r)
{
    while (r->at < r->end && (*r->at == ' ' || *r->at == '\n' || *r->at == '\r' || *r->at == '\t')) {
        r->at++;
    }
}

static bool take(tf_reader *r, char c)
{
    skip_space(r);
    bool is_next = r->at < r->end && *r->at == (uint8_t)c;
    r->at += is_next;
    return is_next;
}

static void expect(tf_reader *r, char c)
{
    if (!take(r, c)) {
        tf_rd_fail(r);
    }
}

/* Skips to the end of a string whose opening quote has been read. */
static void skip_string(tf_reader *r)
{
    const uint8_t *at = r->at;
    while (at < r->end && *at != '"') {
        at += *at == '\\' && at + 1 < r->end ? 2 : 1;
    }
    r->at = at;
    (void)tf_rd_u8(r);
}

static bool is_in_word(uint8_t c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '-' || c == '+' || c == '.';
}

/* The text of the next value. Of an object or array it checks only that the brackets are balanced. */
static tf_slice read_value(tf_reader *r)
{
    size_t depth = 0;
    skip_space(r);
    const uint8_t *start = r->at;
    do {
        const uint8_t c = tf_rd_u8(r);
        if (c == '"') {
            skip_string(r);
        } else if (c == '{' || c == '[') {
            depth++;
        } else if (depth > 0) {
            depth -= c == '}' || c == ']';
        } else if (!is_in_word(c)) {
            tf_rd_fail(r);
        }
        while (is_in_word(c) && r->at < r->end && is_in_word(*r->at)) {
            r->at++;
        }
    } while (depth > 0 && tf_rd_ok(r));
    return tf_slice_of(start, tf_rd_ok(r) ? (size_t)(r->at - start) : 0);
}

/* The elements of an array or the members of an object. After the last, r.bad tells whether the text was malformed. */
typedef struct items {
    tf_reader r;
    bool is_object;
    bool has_started;
    tf_slice key; /* with its quotes, like a value */
    tf_slice value;
} items;

static items items_of(tf_slice text)
{
    items it = {0};
    tf_rd_init(&it.r, text);
    it.is_object = take(&it.r, '{');
    if (!it.is_object) {
        expect(&it.r, '[');
    }
    return it;
}

static bool next_item(items *it)
{
    if (take(&it->r, it->is_object ? '}' : ']')) {
        return false;
    }
    if (it->has_started) {
        expect(&it->r, ',');
    }
    it->has_started = true;
    if (it->is_object) {
        it->key = read_value(&it->r);
        if (it->key.len > 0 && it->key.data[0] != '"') {
            tf_rd_fail(&it->r);
        }
        expect(&it->r, ':');
    }
    it->value = read_value(&it->r);
    return tf_rd_ok(&it->r);
}

static uint32_t read_hex(tf_reader *r, unsigned digits)
{
    uint32_t value = 0;
    while (digits-- > 0) {
        const uint8_t c = tf_rd_u8(r);
        const uint32_t letter = (c | 0x20u) - 'a';
        const uint32_t digit = letter < 6 ? 10 + letter : (uint32_t)c - '0';
        if (letter >= 6 && digit > 9) {
            tf_rd_fail(r);
        }
        value = value << 4 | (digit & 15);
    }
    return value;
}

/* Converts the digits of a \u escape, or of two that are a surrogate pair. A lone surrogate is an error. */
static void unescape_code_point(tf_reader *r, tf_writer *w)
{
    uint32_t c = read_hex(r, 4);
    if (c >> 11 == 0xd800 >> 11) {
        const uint32_t low = tf_slice_eq(tf_rd_bytes(r, 2), LIT("\\u")) ? read_hex(r, 4) : 0;
        if (c >= 0xdc00 || low >> 10 != 0xdc00 >> 10) {
            tf_rd_fail(r);
        }
        c = 0x10000 + ((c & 0x3ff) << 10 | (low & 0x3ff));
    }
    unsigned tail = c < 0x80 ? 0 : c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
    tf_wr_u8(w, (uint8_t)(tail == 0 ? c : 0xff80u >> tail | c >> 6 * tail));
    while (tail-- > 0) {
        tf_wr_u8(w, (uint8_t)(0x80 | (c >> 6 * tail & 0x3f)));
    }
}

static bool is_string(tf_slice value)
{
    return value.len >= 2 && value.data[0] == '"';
}

/* Appends the content of a value. False: it is not a string, or there is no room. */
static bool unescape(tf_slice value, tf_writer *w)
{
    static const char letters[] = "\"\\/bfnrt";
    static const char meanings[] = "\"\\/\b\f\n\r\t";
    tf_reader r;
    if (!is_string(value)) {
        return false;
    }
    tf_rd_init(&r, tf_slice_of(value.data + 1, value.len - 2));
    while (tf_rd_left(&r) > 0) {
        uint8_t c = tf_rd_u8(&r);
        if (c != '\\') {
            tf_wr_u8(w, c);
            continue;
        }
        c = tf_rd_u8(&r);
        const char *letter = memchr(letters, c, sizeof(letters) - 1);
        if (letter != NULL) {
            tf_wr_u8(w, (uint8_t)meanings[letter - letters]);
        } else if (c == 'u') {
            unescape_code_point(&r, w);
        } else {
            return false;
        }
    }
    return tf_rd_ok(&r) && tf_wr_ok(w);
}

/* The content of a string, which is copied only if it has an escape. Empty for any other value. */
static tf_slice content_of(tf_slice value, tf_writer *room)
{
    const uint8_t *start = room->at;
    if (is_string(value) && memchr(value.data, '\\', value.len) == NULL) {
        return tf_slice_of(value.data + 1, value.len - 2);
    }
    return unescape(value, room) ? tf_slice_of(start, (size_t)(room->at - start)) : tf_slice_of(NULL, 0);
}

/* It is valid until the room is next written. */
static tf_slice name_of(const items *it, const tf_writer *room)
{
    tf_writer scratch = *room;
    return content_of(it->key, &scratch);
}

static bool unhex(tf_slice value, tf_writer *w)
{
    tf_reader r;
    if (!is_string(value)) {
        return false;
    }
    tf_rd_init(&r, tf_slice_of(value.data + 1, value.len - 2));
    while (tf_rd_left(&r) > 0) {
        tf_wr_u8(w, (uint8_t)read_hex(&r, 2));
    }
    return tf_rd_ok(&r);
}

/* Appends a string as binary data of the wire format. */
static bool append_binary(tf_slice value, bool is_hex, tf_writer *w)
{
    tf_writer length = *w;
    tf_wr_u16(w, 0);
    const size_t start = tf_wr_len(w);
    const bool is_valid = is_hex ? unhex(value, w) : unescape(value, w);
    tf_wr_u16(&length, (uint16_t)(tf_wr_len(w) - start));
    return is_valid;
}

static bool is_absent(tf_slice value)
{
    return value.len == 0 || tf_slice_eq(value, LIT("null"));
}

/* A number from 0 to 9, which may have a fraction of zeros. Any other value gives more than 9. */
static unsigned digit_of(tf_slice value)
{
    for (size_t i = 1; i < value.len; i++) {
        if (value.data[i] != (i == 1 ? '.' : '0')) {
            return 10;
        }
    }
    return (unsigned)value.data[0] - '0';
}

/* 0 or 1, also written as false or true. Any other value gives more. */
static unsigned flag_of(tf_slice value)
{
    return tf_slice_eq(value, LIT("true")) ? 1 : tf_slice_eq(value, LIT("false")) ? 0 : digit_of(value);
}

static bool append_pairs(tf_slice list, tf_writer *w)
{
    items it = items_of(list);
    while (next_item(&it)) {
        tf_slice name = it.key;
        tf_slice value = it.value;
        if (!it.is_object) {
            items pair = items_of(it.value);
            name = next_item(&pair) ? pair.value : tf_slice_of(NULL, 0);
            value = next_item(&pair) ? pair.value : tf_slice_of(NULL, 0);
            if (pair.is_object || next_item(&pair) || !tf_rd_ok(&pair.r)) {
                return false;
            }
        }
        tf_wr_u8(w, TF_MQTT_PROP_USER);
        if (!append_binary(name, false, w) || !append_binary(value, false, w)) {
            return false;
        }
    }
    return tf_rd_ok(&it.r);
}

static const char *append_property(tf_slice name, tf_slice value, tf_writer *w)
{
    const size_t stem = sizeof(USER_PROPERTIES) - 1;
    const bool is_hex = tf_slice_eq(name, LIT(CORRELATION_HEX));
    if ((name.len == stem || name.len == stem + 2) && memcmp(name.data, USER_PROPERTIES, stem) == 0) {
        return append_pairs(value, w) ? NULL : "user_properties is not a list of pairs of strings";
    }
    size_t i = 0;
    while (i < NAME_COUNT && !tf_slice_eq(name, tf_slice_of(names[i].name, names[i].len))) {
        i++;
    }
    if (i == NAME_COUNT && !is_hex) {
        return "a property has an unknown name";
    }
    const tf_mqtt_property_id id = is_hex ? TF_MQTT_PROP_CORRELATION_DATA : names[i].id;
    if (id == TF_MQTT_PROP_PAYLOAD_FORMAT) {
        tf_mqtt_property_write_number(w, id, flag_of(value));
        return flag_of(value) <= 1 ? NULL : "payload_format is not 0 or 1";
    }
    tf_wr_u8(w, (uint8_t)id);
    return append_binary(value, is_hex, w) ? NULL : "a property is not a valid string";
}

static const char *read_properties(tf_slice text, tf_writer *room, tf_slice *out)
{
    const uint8_t *start = room->at;
    items it = items_of(text);
    while (it.is_object && next_item(&it)) {
        const char *why = is_absent(it.value) ? NULL : append_property(name_of(&it, room), it.value, room);
        if (why != NULL) {
            return why;
        }
    }
    if (!it.is_object || !tf_rd_ok(&it.r)) {
        return "properties is not an object";
    }
    *out = tf_slice_of(start, (size_t)(room->at - start));
    return tf_mqtt_properties_check(*out, TF_MQTT_PUBLISH, TF_MQTT_FROM_CLIENT).why;
}

/* The text of each known member. The last of a repeated one counts, as in most JSON parsers. */
typedef struct members {
    tf_slice topic, qos, retain, user, client, properties, unknown;
} members;

static tf_slice *member_named(members *m, tf_slice name)
{
    return tf_slice_eq(name, LIT("topic"))        ? &m->topic
           : tf_slice_eq(name, LIT("qos"))        ? &m->qos
           : tf_slice_eq(name, LIT("retain"))     ? &m->retain
           : tf_slice_eq(name, LIT("user"))       ? &m->user
           : tf_slice_eq(name, LIT("client"))     ? &m->client
           : tf_slice_eq(name, LIT("properties")) ? &m->properties
                                                  : &m->unknown;
}

static const char *convert(const members *m, tf_writer *room, tf_mqtt_meta *out)
{
    const unsigned qos = is_absent(m->qos) ? 1 : digit_of(m->qos);
    const unsigned retain = is_absent(m->retain) ? 0 : flag_of(m->retain);
    out->topic = content_of(m->topic, room);
    if (!is_absent(m->topic) && (out->topic.len > TF_MQTT_TOPIC_MAX || !tf_mqtt_topic_is_valid(out->topic))) {
        return "the topic is invalid";
    }
    if (qos > 2) {
        return "qos is not 0, 1 or 2";
    }
    if (retain > 1) {
        return "retain is not true or false";
    }
    out->qos = (uint8_t)qos;
    out->retain = retain == 1;
    out->user = content_of(m->user, room);
    out->client = content_of(m->client, room);
    return is_absent(m->properties) ? NULL : read_properties(m->properties, room, &out->properties);
}

const char *tf_mqtt_meta_read(tf_slice text, tf_mqtt_meta_room *room, tf_mqtt_meta *out)
{
    members m = {0};
    tf_writer w;
    *out = (tf_mqtt_meta){.qos = 1};
    if (text.len > TF_META_MAX) {
        return "the metadata is too large";
    }
    tf_wr_init(&w, room->bytes, sizeof(room->bytes));
    items it = items_of(text);
    while (it.is_object && next_item(&it)) {
        *member_named(&m, name_of(&it, &w)) = it.value;
    }
    skip_space(&it.r);
    if (tf_rd_end(&it.r) != TF_OK) {
        /* A message that was meant for a topic must not appear under the channel's name. */
        bool has_topic = m.topic.len > 0 || tf_slice_eq(it.key, LIT("\"topic\""));
        return has_topic ? "the metadata is not valid JSON" : NULL;
    }
    return convert(&m, &w, out);
}

int64_t tf_mqtt_expires_ms(tf_slice properties, int64_t wall_ms)
{
    tf_mqtt_property expiry;
    if (!tf_mqtt_properties_find(properties, TF_MQTT_PROP_MESSAGE_EXPIRY, &expiry) || expiry.number == 0) {
        return 0;
    }
    return wall_ms + (int64_t)expiry.number * 1000;
}

void tf_mqtt_expiry_write(tf_writer *w, int64_t expires_ms, int64_t wall_ms)
{
    if (expires_ms != 0) {
        const uint64_t seconds = expires_ms <= wall_ms ? 1 : ((uint64_t)expires_ms - (uint64_t)wall_ms - 1) / 1000 + 1;
        tf_mqtt_property_write_number(w, TF_MQTT_PROP_MESSAGE_EXPIRY,
                                      seconds < UINT32_MAX ? (uint32_t)seconds : UINT32_MAX);
    }
}
