#include "node/http/http.h"

#include <http_parser.h>
#include <openssl/crypto.h>
#include <strings.h>

#include "node/http/base64.h"

#define KEY_BYTES 16u

typedef struct parse {
    tf_http_request *request;
    tf_slice field;
    tf_slice upgrade;
    tf_slice version;
    bool complete;
} parse;

static bool is_word(tf_slice text, const char *word)
{
    return text.len == strlen(word) && strncasecmp((const char *)text.data, word, text.len) == 0;
}

static tf_slice trim(tf_slice text)
{
    while (text.len > 0 && text.data[0] <= ' ') {
        text = tf_slice_of(text.data + 1, text.len - 1);
    }
    while (text.len > 0 && text.data[text.len - 1] <= ' ') {
        text.len--;
    }
    return text;
}

/* Returns the part before the separator, or everything, and leaves the part after it in *rest. */
static tf_slice split(tf_slice *rest, char separator)
{
    const uint8_t *end = memchr(rest->data, separator, rest->len);
    tf_slice part = {rest->data, end == NULL ? rest->len : (size_t)(end - rest->data)};
    size_t used = part.len + (end != NULL);
    *rest = tf_slice_of(rest->data + used, rest->len - used);
    return part;
}

static int on_url(http_parser *parser, const char *at, size_t len)
{
    const parse *p = parser->data;
    p->request->query = tf_slice_of(at, len);
    p->request->path = split(&p->request->query, '?');
    return 0;
}

static int on_field(http_parser *parser, const char *at, size_t len)
{
    parse *p = parser->data;
    p->field = tf_slice_of(at, len);
    return 0;
}

static int on_value(http_parser *parser, const char *at, size_t len)
{
    parse *p = parser->data;
    tf_http_request *request = p->request;
    tf_slice value = trim(tf_slice_of(at, len));
    const struct {
        const char *name;
        tf_slice *value;
    } unique[] = {{"host", &request->host},
                  {"upgrade", &p->upgrade},
                  {"origin", &request->origin},
                  {"authorization", &request->authorization},
                  {"sec-websocket-key", &request->key},
                  {"sec-websocket-version", &p->version}};
    for (size_t i = 0; i < sizeof(unique) / sizeof(unique[0]); i++) {
        if (is_word(p->field, unique[i].name)) {
            bool repeated = unique[i].value->data != NULL;
            *unique[i].value = value;
            return repeated;
        }
    }
    while (value.len > 0 && is_word(p->field, "x-forwarded-for")) {
        request->forwarded_for = trim(split(&value, ','));
    }
    while (value.len > 0 && is_word(p->field, "sec-websocket-protocol")) {
        if (request->protocol_count == TF_UPGRADE_PROTOCOLS) {
            return 1;
        }
        request->protocols[request->protocol_count++] = trim(split(&value, ','));
    }
    return 0;
}

static int on_complete(http_parser *parser)
{
    parse *p = parser->data;
    p->complete = true;
    p->request->method = http_method_str((enum http_method)parser->method);
    p->request->minor = parser->http_minor;
    p->request->is_websocket = parser->upgrade && is_word(p->upgrade, "websocket") && is_word(p->version, "13");
    return 2; /* neither a body nor another request follows */
}

bool tf_http_parse(tf_slice head, tf_http_request *out)
{
    static const http_parser_settings settings = {
        .on_url = on_url, .on_header_field = on_field, .on_header_value = on_value, .on_headers_complete = on_complete};
    parse p = {.request = out};
    http_parser parser = {.data = &p};
    uint8_t room[KEY_BYTES];
    tf_slice key;
    *out = (tf_http_request){0};
    http_parser_init(&parser, HTTP_REQUEST);
    if (head.len > TF_UPGRADE_HEAD_MAX ||
        http_parser_execute(&parser, &settings, (const char *)head.data, head.len) != head.len || !p.complete ||
        parser.http_errno != HPE_OK || parser.http_major != 1 || out->query.len > TF_HTTP_HEAD_MAX) {
        return false;
    }
    return !out->is_websocket ||
           (parser.method == HTTP_GET && parser.http_minor >= 1 && out->host.len > 0 &&
            out->key.len == TF_UPGRADE_KEY_LEN && tf_base64_decode(out->key, room, sizeof(room), &key));
}

static tf_slice unescape(tf_slice text, uint8_t *room)
{
    size_t len = 0;
    for (size_t i = 0; i < text.len; i++) {
        int high = text.data[i] == '%' && i + 2 < text.len ? OPENSSL_hexchar2int(text.data[i + 1]) : -1;
        int low = high < 0 ? -1 : OPENSSL_hexchar2int(text.data[i + 2]);
        room[len++] = low < 0 ? text.data[i] : (uint8_t)(high * 16 + low);
        i += low < 0 ? 0 : 2;
    }
    return tf_slice_of(room, len);
}

bool tf_http_skip(tf_slice *text, const char *prefix)
{
    size_t len = strlen(prefix);
    if (text->len < len || strncasecmp((const char *)text->data, prefix, len) != 0) {
        return false;
    }
    while (len > 0 && len < text->len && text->data[len - 1] == ' ' && text->data[len] == ' ') {
        len++;
    }
    *text = tf_slice_of(text->data + len, text->len - len);
    return true;
}

tf_slice tf_http_parameter(const tf_http_request *request, const char *name, uint8_t room[TF_HTTP_HEAD_MAX])
{
    for (tf_slice rest = request->query; rest.len > 0;) {
        tf_slice value = split(&rest, '&');
        if (tf_slice_eq(split(&value, '='), tf_slice_of(name, strlen(name)))) {
            return unescape(value, room);
        }
    }
    return tf_slice_of(NULL, 0);
}
