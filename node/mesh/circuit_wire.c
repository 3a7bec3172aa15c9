#include "node/mesh/circuit_wire.h"

#include "node/base/slice.h"
#include "node/base/text_in.h"
#include "node/mesh/circuits.h"
#include "proto/wire.h"

#define PREFIX "~circuit/"
#define WORD(text) {(const uint8_t *)(text), sizeof(text) - 1}

static const char digits[] = "0123456789abcdef";
static const tf_slice stems[] = {
    [TF_SERVICE_CONNECT] = WORD(PREFIX "connect/"),    [TF_SERVICE_TRANSIT] = WORD(PREFIX "transit/"),
    [TF_SERVICE_ACCEPT] = WORD(PREFIX "accept"),       [TF_SERVICE_LOOKUP] = WORD(PREFIX "lookup"),
    [TF_SERVICE_INTRODUCE] = WORD(PREFIX "introduce"), [TF_SERVICE_WATCH] = WORD(PREFIX "watch"),
    [TF_SERVICE_RESOLVE] = WORD(PREFIX "resolve/")};

bool tf_circuits_is_service(tf_slice service)
{
    return tf_slice_has_prefix(service, (tf_slice)WORD(PREFIX));
}

static void write_key(tf_writer *w, const tf_recent_key *key)
{
    tf_wr_bytes(w, tf_slice_of(key->sender.bytes, TF_NODE_ID_LEN));
    tf_wr_u64(w, key->instance);
    tf_wr_u64(w, key->seq);
}

static void read_id(tf_reader *r, tf_node_id *id)
{
    for (size_t i = 0; i < TF_NODE_ID_LEN; i++) {
        id->bytes[i] = tf_rd_u8(r);
    }
}

static void read_key(tf_reader *r, tf_recent_key *key)
{
    read_id(r, &key->sender);
    key->instance = tf_rd_u64(r);
    key->seq = tf_rd_u64(r);
}

tf_slice tf_circuit_name_write(const tf_circuit_name *name, uint8_t out[TF_CHANNEL_NAME_MAX])
{
    uint8_t bytes[sizeof(tf_recent_key)] = {0};
    tf_writer w;
    tf_wr_init(&w, bytes, sizeof(bytes));
    if (name->service == TF_SERVICE_CONNECT) {
        tf_wr_bytes(&w, tf_slice_of(name->member.bytes, TF_NODE_ID_LEN));
    } else if (name->service == TF_SERVICE_TRANSIT) {
        write_key(&w, &name->lookup);
    }
    size_t len = tf_wr_len(&w);
    tf_wr_init(&w, out, TF_CHANNEL_NAME_MAX);
    tf_wr_bytes(&w, stems[name->service]);
    tf_wr_bytes(&w, tf_text_in(name->peer, name->service == TF_SERVICE_RESOLVE ? sizeof(name->peer) : 0));
    for (size_t i = 0; i < len; i++) {
        tf_wr_u8(&w, (uint8_t)digits[bytes[i] >> 4]);
        tf_wr_u8(&w, (uint8_t)digits[bytes[i] & 15]);
    }
    return tf_slice_of(out, tf_wr_len(&w));
}

static bool read_argument(tf_slice hex, tf_circuit_name *name)
{
    uint8_t bytes[sizeof(tf_recent_key)] = {0};
    if (hex.len % 2 != 0 || hex.len > 2 * sizeof(bytes)) {
        return false;
    }
    for (size_t i = 0; i < hex.len; i++) {
        const char *digit = memchr(digits, hex.data[i], sizeof(digits) - 1);
        if (digit == NULL) {
            return false;
        }
        bytes[i / 2] = (uint8_t)(bytes[i / 2] << 4 | (digit - digits));
    }
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(bytes, hex.len / 2));
    if (name->service == TF_SERVICE_CONNECT) {
        read_id(&r, &name->member);
    } else if (name->service == TF_SERVICE_TRANSIT) {
        read_key(&r, &name->lookup);
    }
    return tf_rd_end(&r) == TF_OK;
}

static bool read_peer_name(tf_slice text, char out[TF_PEER_NAME_MAX + 1])
{
    if (!tf_peer_name_is_valid(text)) {
        return false;
    }
    memcpy(out, text.data, text.len);
    return true;
}

bool tf_circuit_name_read(tf_slice text, tf_circuit_name *out)
{
    for (size_t i = 0; i < sizeof(stems) / sizeof(stems[0]); i++) {
        if (tf_slice_has_prefix(text, stems[i])) {
            *out = (tf_circuit_name){.service = (tf_circuit_service)i};
            tf_slice rest = tf_slice_of(text.data + stems[i].len, text.len - stems[i].len);
            return out->service == TF_SERVICE_RESOLVE ? read_peer_name(rest, out->peer) : read_argument(rest, out);
        }
    }
    return false;
}

tf_slice tf_lookup_record_write(const tf_lookup_record *record, uint8_t out[TF_LOOKUP_QUERY_LEN])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_LOOKUP_QUERY_LEN);
    write_key(&w, &record->key);
    if (record->result == TF_LOOKUP_PENDING) {
        tf_wr_u8(&w, record->hops);
        tf_wr_bytes(&w, tf_slice_of(record->target.bytes, TF_NODE_ID_LEN));
    } else {
        tf_wr_u8(&w, (uint8_t)record->result);
    }
    return tf_slice_of(out, tf_wr_len(&w));
}

bool tf_lookup_record_read(tf_slice bytes, tf_lookup_record *out)
{
    bool is_query = bytes.len == TF_LOOKUP_QUERY_LEN;
    tf_reader r;
    *out = (tf_lookup_record){.result = TF_LOOKUP_PENDING};
    tf_rd_init(&r, bytes);
    read_key(&r, &out->key);
    uint8_t value = tf_rd_u8(&r);
    if (value == 0 || value > (is_query ? TF_LOOKUP_HOPS : (unsigned)TF_LOOKUP_BUSY)) {
        return false;
    }
    if (is_query) {
        out->hops = value;
        read_id(&r, &out->target);
    } else {
        out->result = (tf_lookup_result)value;
    }
    return tf_rd_end(&r) == TF_OK;
}

tf_slice tf_caller_record_write(const tf_caller_record *record, uint8_t out[TF_CALLER_RECORD_MAX])
{
    tf_writer w;
    tf_wr_init(&w, out, TF_CALLER_RECORD_MAX);
    tf_wr_bytes(&w, tf_slice_of(record->id.bytes, TF_NODE_ID_LEN));
    tf_wr_u8(&w, (uint8_t)TF_TEXT_IN(record->name).len);
    tf_wr_u16(&w, (uint16_t)TF_TEXT_IN(record->groups).len);
    tf_wr_bytes(&w, TF_TEXT_IN(record->name));
    tf_wr_bytes(&w, TF_TEXT_IN(record->groups));
    return tf_slice_of(out, tf_wr_len(&w));
}

tf_err tf_caller_record_read(tf_slice bytes, tf_caller_record *out, size_t *len)
{
    tf_reader r;
    *out = (tf_caller_record){.name = ""};
    tf_rd_init(&r, bytes);
    read_id(&r, &out->id);
    size_t name_len = tf_rd_u8(&r);
    size_t groups_len = tf_rd_u16(&r);
    if (tf_rd_ok(&r) && (name_len > TF_PEER_NAME_MAX || groups_len == 0 || groups_len >= sizeof(out->groups))) {
        return TF_ERR_PEER_STATE;
    }
    tf_slice name = tf_rd_bytes(&r, name_len);
    tf_slice groups = tf_rd_bytes(&r, groups_len);
    if (!tf_rd_ok(&r)) {
        return TF_ERR_AGAIN;
    }
    if ((name.len > 0 && !read_peer_name(name, out->name)) || !tf_groups_are_valid(groups)) {
        return TF_ERR_PEER_STATE;
    }
    memcpy(out->groups, groups.data, groups.len);
    *len = bytes.len - tf_rd_left(&r);
    return TF_OK;
}
