#include "node/base/name.h"

#include "proto/wire.h"

#define EACH_BYTE UINT64_C(0x0101010101010101)

/* The alphabet of S2, a bit for each byte. */
static const uint64_t id_bytes[4] = {UINT64_C(0x07ff600000000000), UINT64_C(0x47fffffe87fffffe), 0, 0};

static bool is_id_byte(uint8_t c)
{
    return (id_bytes[c >> 6] >> (c & 63u) & 1u) != 0;
}

static bool is_id(tf_slice id, size_t len_max)
{
    for (size_t i = 0; i < id.len; i++) {
        if (!is_id_byte(id.data[i])) {
            return false;
        }
    }
    return id.len >= 1 && id.len <= len_max;
}

bool tf_client_id_is_valid(tf_slice id)
{
    return is_id(id, TF_CLIENT_ID_MAX);
}

bool tf_cursor_name_is_valid(tf_slice name)
{
    return is_id(name, TF_CURSOR_NAME_MAX);
}

bool tf_channel_name_is_valid(tf_slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (!is_id_byte(name.data[i]) && name.data[i] != '/') {
            return false;
        }
    }
    return name.len >= 1 && name.len <= TF_CHANNEL_NAME_MAX;
}

bool tf_table_name_is_valid(tf_slice name)
{
    return name.len > 1 && name.len <= TF_CHANNEL_NAME_MAX && name.data[0] == '$' &&
           tf_channel_name_is_valid(tf_slice_of(name.data + 1, name.len - 1));
}

bool tf_name_is_pattern_shard(tf_slice name)
{
    return name.len > 2 && tf_slice_eq(tf_slice_of(name.data + 2, name.len - 2), tf_slice_str(TF_PATTERN_SHARD_SUFFIX));
}

bool tf_name_is_internal(tf_slice name)
{
    return tf_table_name_is_valid(name) || tf_name_is_pattern_shard(name);
}

/* Computes the eight digits side by side, one in each byte of a word. */
static void hex8(uint32_t value, uint8_t out[8])
{
    uint64_t word = value;
    word = (word | word << 16) & UINT64_C(0x0000ffff0000ffff);
    word = (word | word << 8) & UINT64_C(0x00ff00ff00ff00ff);
    word = (word | word << 4) & 15u * EACH_BYTE;
    uint64_t letters = (word + 6u * EACH_BYTE) >> 4 & EACH_BYTE;
    tf_writer w;
    tf_wr_init(&w, out, 8);
    tf_wr_u64(&w, word + '0' * EACH_BYTE + letters * ('a' - '0' - 10));
}

bool tf_peer_name_is_valid(tf_slice name)
{
    size_t dots = 0;
    if (name.len > TF_PEER_NAME_MAX || !tf_client_id_is_valid(name)) {
        return false;
    }
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == ':' || name.data[i] == '~') {
            return false;
        }
        dots += name.data[i] == '.';
    }
    const uint8_t *c = name.data;
    return dots < name.len && !(name.len == 3 && (c[0] | 0x20) == 'a' && (c[1] | 0x20) == 'n' && (c[2] | 0x20) == 'y');
}

void tf_hex16(uint64_t value, uint8_t out[16])
{
    hex8((uint32_t)(value >> 32), out);
    hex8((uint32_t)value, out + 8);
}

/* The inverse of hex8. Other characters give an arbitrary value. */
static uint64_t unhex8(uint64_t word)
{
    word = ((word & 15u * EACH_BYTE) + 9u * (word >> 6 & EACH_BYTE)) & 15u * EACH_BYTE;
    word = (word | word >> 4) & UINT64_C(0x00ff00ff00ff00ff);
    word = (word | word >> 8) & UINT64_C(0x0000ffff0000ffff);
    return (word | word >> 16) & UINT32_MAX;
}

size_t tf_decimal(uint64_t value, uint8_t out[20])
{
    size_t len = 1;
    for (uint64_t power = 10; len < 20 && value >= power; power *= 10) {
        len++;
    }
    size_t at = len;
    for (; at >= 2; at -= 2, value /= 100) {
        unsigned pair = (unsigned)(value % 100);
        out[at - 1] = (uint8_t)('0' + pair % 10);
        out[at - 2] = (uint8_t)('0' + pair / 10);
    }
    if (at == 1) {
        out[0] = (uint8_t)('0' + value);
    }
    return len;
}

size_t tf_client_id_make(uint64_t instance, uint64_t counter, uint8_t out[TF_CLIENT_ID_MAX])
{
    tf_hex16(instance, out);
    out[16] = '-';
    return 17u + tf_decimal(counter, out + 17);
}

bool tf_client_id_split(tf_slice id, uint64_t *instance, uint64_t *counter)
{
    if (id.len < 18 || id.len > 17 + 18 || id.data[16] != '-' || id.data[17] == '0') {
        return false;
    }
    uint8_t again[16];
    tf_reader r;
    tf_rd_init(&r, id);
    *instance = unhex8(tf_rd_u64(&r)) << 32;
    *instance |= unhex8(tf_rd_u64(&r));
    tf_hex16(*instance, again);
    bool valid = memcmp(again, id.data, sizeof(again)) == 0;
    uint64_t number = 0;
    for (size_t i = 17; i < id.len; i++) {
        unsigned digit = id.data[i] - (unsigned)'0';
        valid = valid && digit < 10;
        number = number * 10 + digit;
    }
    *counter = number;
    return valid;
}
