#include "node/base/bridge_id.h"

#include <xxhash.h>

#include "node/base/name.h"

#define NUMBER_DIGITS_MAX 19u    /* so that a number cannot overflow */
#define CORRECTION_STEP_MS 1000u /* a correction keeps the milliseconds, which the fingerprint uses */

uint64_t tf_bridge_id_hash(const tf_slice *parts, size_t count)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < count; i++) {
        hash = XXH3_64bits_withSeed(parts[i].data, parts[i].len, hash);
    }
    return hash;
}

tf_slice tf_bridge_id_make(tf_bridge_source source, const tf_slice *parts, size_t count, uint8_t out[TF_CLIENT_ID_MAX])
{
    size_t len = 0;
    out[len++] = 'b';
    out[len++] = '~';
    if (source.is_corrected) {
        out[len++] = '0';
    }
    len += tf_decimal(source.time_ms, out + len);
    out[len++] = '~';
    len += tf_decimal(source.seq, out + len);
    out[len++] = '~';
    tf_hex16(tf_bridge_id_hash(parts, count), out + len);
    return tf_slice_of(out, len + TF_BRIDGE_HASH_DIGITS);
}

/* Reads digits and the "~" after them. */
static bool read_number(tf_slice id, size_t *at, uint64_t *out)
{
    size_t start = *at;
    for (; *at < id.len && *at - start < NUMBER_DIGITS_MAX && id.data[*at] >= '0' && id.data[*at] <= '9'; ++*at) {
        *out = *out * 10 + (uint64_t)(id.data[*at] - '0');
    }
    return *at > start && *at < id.len && id.data[(*at)++] == '~';
}

tf_bridge_source tf_bridge_id_read(tf_slice id)
{
    tf_bridge_source source = {0};
    size_t at = 2;
    bool is_valid = id.len > at && id.data[0] == 'b' && id.data[1] == '~' && read_number(id, &at, &source.time_ms) &&
                    read_number(id, &at, &source.seq) && source.seq > 0 && id.len - at == TF_BRIDGE_HASH_DIGITS;
    for (; is_valid && at < id.len; at++) {
        is_valid = (id.data[at] >= '0' && id.data[at] <= '9') || (id.data[at] >= 'a' && id.data[at] <= 'f');
    }
    source.is_corrected = is_valid && id.data[2] == '0' && source.time_ms != 0;
    return is_valid ? source : (tf_bridge_source){0};
}

tf_bridge_mark tf_bridge_id_mark(tf_slice id)
{
    tf_bridge_mark mark = {.seq = tf_bridge_id_read(id).seq};
    if (mark.seq == 0 || mark.seq >= TF_BRIDGE_SEQ_END) {
        return (tf_bridge_mark){0};
    }
    for (size_t at = id.len - TF_BRIDGE_HASH_DIGITS; at < id.len; at++) {
        mark.hash = mark.hash << 4 | ((id.data[at] & 15u) + 9u * (id.data[at] >= 'a'));
    }
    return mark;
}

void tf_bridge_source_correct(tf_bridge_source *source, int64_t actual_ms)
{
    if (source->time_ms < TF_CLOCK_SET_MS && actual_ms >= TF_CLOCK_SET_MS) {
        const uint64_t steps = ((uint64_t)actual_ms - source->time_ms + CORRECTION_STEP_MS / 2) / CORRECTION_STEP_MS;
        source->time_ms += steps * CORRECTION_STEP_MS;
        source->is_corrected = true;
    }
}

uint64_t tf_bridge_source_fixed_time(tf_bridge_source source)
{
    const bool may_change = source.is_corrected || source.time_ms < TF_CLOCK_SET_MS;
    return may_change ? source.time_ms % CORRECTION_STEP_MS : source.time_ms;
}
