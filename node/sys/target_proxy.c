/* The URI option proxy=[http://][USER:PASSWORD@]HOST:PORT. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "node/sys/target.h"

static const char scheme[] = "http://";

/* Decodes %XX. False: a malformed escape, a control character, or no colon. */
static bool decode_credentials(const char *text, const char *end, char *out)
{
    bool has_colon = memchr(text, ':', (size_t)(end - text)) != NULL;
    for (; text < end; text++) {
        uint8_t byte = (uint8_t)*text;
        if (byte == '%') {
            if (!isxdigit((uint8_t)text[1]) || !isxdigit((uint8_t)text[2])) {
                return false;
            }
            byte = (uint8_t)strtoul((const char[]){text[1], text[2], '\0'}, NULL, 16);
            text += 2;
        }
        if (byte < ' ' || byte == 0x7f) {
            return false;
        }
        *out++ = (char)byte;
    }
    *out = '\0';
    return has_colon;
}

static tf_err parse(const char *text, tf_target_proxy *out, char why[TF_WHY_MAX])
{
    const char *at = strrchr(text, '@');
    out->credentials[0] = '\0';
    if (tf_endpoint_parse(&out->address, tf_slice_str(at != NULL ? at + 1 : text), false, NULL) != TF_OK) {
        return tf_why(why, "proxy=: expected [http://][USER:PASSWORD@]HOST:PORT, as in proxy=proxy.example:3128; "
                           "write & in a password as %%26");
    }
    if (at != NULL && !decode_credentials(text, at, out->credentials)) {
        return tf_why(why, "proxy=: expected USER:PASSWORD before the @, without control characters; write %% as %%25");
    }
    return TF_OK;
}

tf_err tf_target_set_proxy(tf_target *uri, tf_slice value, char why[TF_WHY_MAX])
{
    char text[sizeof(uri->proxy)] = "";
    tf_target_proxy parsed;
    const size_t skip = sizeof(scheme) - 1;
    if (value.len >= skip && strncasecmp((const char *)value.data, scheme, skip) == 0) {
        value = tf_slice_of(value.data + skip, value.len - skip);
    }
    value.len -= value.len > 0 && value.data[value.len - 1] == '/' ? 1 : 0;
    if (value.len > TF_ENDPOINT_HOST_MAX) {
        return tf_why(why, "proxy= has more than %u characters", TF_ENDPOINT_HOST_MAX);
    }
    if (value.len > 0) {
        memcpy(text, value.data, value.len);
    }
    if (strstr(text, "://") != NULL) {
        return tf_why(why, "proxy=: only http:// proxies are supported, not https:// or SOCKS");
    }
    tf_err err = parse(text, &parsed, why);
    if (err == TF_OK) {
        memcpy(uri->proxy, text, sizeof(text));
    }
    return err;
}

const char *tf_target_proxy_text(const tf_target *uri, bool with_credentials)
{
    const char *at = strrchr(uri->proxy, '@');
    return at == NULL || with_credentials ? uri->proxy : at + 1;
}

bool tf_target_get_proxy(const tf_target *uri, tf_target_proxy *out)
{
    return tf_target_has_proxy(uri) && parse(tf_target_proxy_text(uri, true), out, NULL) == TF_OK;
}
