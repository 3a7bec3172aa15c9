/* Watermarks and epochs as clients write them. */
#include <inttypes.h>

#include "node/gateway/internal.h"
#include "node/http/base64.h"

#define PREFIX "seq:"

static bool read_number(tf_slice text, bool hex, uint64_t *out)
{
    char digits[20] = "";
    if (text.len == 0 || text.len > (hex ? 16u : 18u)) {
        return false;
    }
    memcpy(digits, text.data, text.len);
    *out = strtoull(digits, NULL, hex ? 16 : 10);
    return strspn(digits, hex ? "0123456789abcdefABCDEF" : "0123456789") == text.len;
}

static bool read_watermark(const json_t *value, uint64_t *out)
{
    uint8_t room[TF_GW_WATERMARK_SIZE];
    tf_slice text = tf_json_slice(value);
    size_t skip = strlen(PREFIX);
    if (json_is_integer(value)) {
        *out = (uint64_t)json_integer_value(value);
        return json_integer_value(value) >= 0;
    }
    return read_number(text, false, out) ||
           (tf_base64_decode(text, room, sizeof(room), &text) && text.len > skip && memcmp(room, PREFIX, skip) == 0 &&
            read_number(tf_slice_of(room + skip, text.len - skip), false, out));
}

tf_gw_position tf_gw_position_read(const json_t *object)
{
    const json_t *watermark = tf_json_get(object, "watermark");
    const json_t *epoch = tf_json_get(object, "epoch");
    if (tf_json_is(watermark, "last")) {
        return (tf_gw_position){.has_watermark = true, .is_last = true};
    }
    tf_gw_position position = {.is_new = tf_json_is(watermark, "new"), .has_epoch = epoch != NULL};
    position.has_watermark = watermark != NULL && !position.is_new;
    position.is_invalid = (position.has_watermark && !read_watermark(watermark, &position.watermark)) ||
                          (epoch != NULL && !read_number(tf_json_slice(epoch), true, &position.epoch));
    return position;
}

const char *tf_gw_watermark(uint64_t seq, char out[TF_GW_WATERMARK_SIZE])
{
    char text[sizeof(PREFIX) + 20];
    (void)snprintf(text, sizeof(text), PREFIX "%" PRIu64, seq);
    (void)tf_base64url_encode(tf_slice_str(text), out);
    return out;
}

json_t *tf_gw_hex(uint64_t value)
{
    return json_sprintf("%016" PRIx64, value);
}
