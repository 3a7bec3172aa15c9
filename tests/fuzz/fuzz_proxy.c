/* A proxy's reply to CONNECT: the outcome does not depend on how the bytes are split, and only a 2xx status opens. */
#include "paths/proxy.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tf_proxy proxy = {.targets = {"relay.example:7420"}, .target_count = 1};
    tf_proxy_reply whole = {0};
    tf_proxy_reply split = {0};
    char text[200];
    tf_proxy_read_reply(&whole, tf_slice_of(data, size));
    for (size_t i = 0; i < size; i++) {
        tf_proxy_read_reply(&split, tf_slice_of(data + i, 1));
    }
    TF_ASSERT(whole.outcome == split.outcome && whole.status == split.status && whole.len == split.len);
    TF_ASSERT(whole.len <= size && whole.len <= TF_PROXY_REPLY_MAX + 1 && whole.status <= 999);
    TF_ASSERT(whole.outcome != TF_PROXY_INCOMPLETE || whole.len == size);
    TF_ASSERT((whole.outcome == TF_PROXY_TOO_LONG) == (whole.len > TF_PROXY_REPLY_MAX));
    TF_ASSERT(whole.outcome != TF_PROXY_REFUSED || whole.status >= 300);
    if (whole.outcome == TF_PROXY_OPEN) {
        TF_ASSERT(whole.status / 100 == 2 && data[whole.len - 1] == '\n');
        return 0;
    }
    tf_proxy_explain(&proxy, 0, &whole, text, sizeof(text));
    TF_ASSERT(strstr(text, proxy.targets[0]) != NULL);
    return 0;
}
