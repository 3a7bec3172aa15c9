#include "node/hub/archive.h"

#include "node/base/keep.h"
#include "node/base/name.h"

#define MARK tf_slice_str("~archive.")

tf_slice tf_archive_name(tf_slice name, uint64_t number, uint8_t out[TF_CHANNEL_NAME_MAX])
{
    uint8_t digits[20];
    size_t count = tf_decimal(number, digits);
    size_t room = TF_CHANNEL_NAME_MAX - MARK.len - count;
    uint8_t *at = out;
    (void)tf_keep(&at, tf_slice_of(name.data, name.len < room ? name.len : room));
    (void)tf_keep(&at, MARK);
    (void)tf_keep(&at, tf_slice_of(digits, count));
    return tf_slice_of(out, (size_t)(at - out));
}

tf_slice tf_archive_original(tf_slice name)
{
    size_t end = name.len;
    while (end > 0 && name.data[end - 1] >= '0' && name.data[end - 1] <= '9') {
        end--;
    }
    if (end == name.len || end <= MARK.len || !tf_slice_eq(tf_slice_of(name.data + end - MARK.len, MARK.len), MARK)) {
        return name;
    }
    return tf_slice_of(name.data, end - MARK.len);
}

bool tf_name_is_archive(tf_slice name)
{
    return tf_archive_original(name).len != name.len;
}
