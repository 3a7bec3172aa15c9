#include "paths/proxy.h"

#include <stdio.h>

#include <openssl/evp.h>

static const char status_line[] = "HTTP/1.# ###"; /* # stands for a digit */
#define STATUS_AT 9u
#define STATUS_END (sizeof(status_line) - 1)

size_t tf_proxy_write_request(const tf_proxy *proxy, size_t target, char out[TF_PROXY_REQUEST_MAX])
{
    char encoded[(TF_PROXY_CREDENTIALS_MAX + 2) / 3 * 4 + 1];
    const char *to = proxy->targets[target];
    int len = EVP_EncodeBlock((uint8_t *)encoded, (const uint8_t *)proxy->credentials, (int)strlen(proxy->credentials));
    len = snprintf(out, TF_PROXY_REQUEST_MAX, "CONNECT %s HTTP/1.1\r\nHost: %s%s%s\r\n\r\n", to, to,
                   len > 0 ? "\r\nProxy-Authorization: Basic " : "", encoded);
    TF_ASSERT(len > 0 && (size_t)len < TF_PROXY_REQUEST_MAX);
    return (size_t)len;
}

static tf_proxy_outcome read_status(tf_proxy_reply *reply, uint8_t byte)
{
    if (reply->column == STATUS_END) {
        if ((byte != ' ' && byte != '\n') || reply->status < 100) {
            return TF_PROXY_MALFORMED;
        }
        return reply->status < 300 ? TF_PROXY_INCOMPLETE : TF_PROXY_REFUSED;
    }
    uint8_t expected = (uint8_t)status_line[reply->column];
    if (expected == '#' ? byte < '0' || byte > '9' : byte != expected) {
        return TF_PROXY_MALFORMED;
    }
    reply->status = reply->column < STATUS_AT ? 0 : 10 * reply->status + (unsigned)(byte - '0');
    return TF_PROXY_INCOMPLETE;
}

static tf_proxy_outcome read_byte(tf_proxy_reply *reply, uint8_t byte)
{
    if (++reply->len > TF_PROXY_REPLY_MAX) {
        return TF_PROXY_TOO_LONG;
    }
    if (byte == '\r') {
        return TF_PROXY_INCOMPLETE;
    }
    if (reply->in_headers && reply->column == 0 && byte == '\n') {
        reply->in_headers = false; /* another reply follows one with a status of 1xx */
        return reply->status >= 200 ? TF_PROXY_OPEN : TF_PROXY_INCOMPLETE;
    }
    bool in_status = !reply->in_headers && reply->column <= STATUS_END;
    tf_proxy_outcome outcome = in_status ? read_status(reply, byte) : TF_PROXY_INCOMPLETE;
    reply->in_headers = reply->in_headers || byte == '\n';
    reply->column = byte == '\n' ? 0 : reply->column + 1;
    return outcome;
}

void tf_proxy_read_reply(tf_proxy_reply *reply, tf_slice bytes)
{
    for (size_t i = 0; i < bytes.len && reply->outcome == TF_PROXY_INCOMPLETE; i++) {
        reply->outcome = read_byte(reply, bytes.data[i]);
    }
}

static const char *meaning_of(unsigned status, bool has_credentials)
{
    if (status == 407 || status == 401) {
        return has_credentials ? "it rejected the user name or password" : "it requires proxy=USER:PASSWORD@HOST:PORT";
    }
    if (status == 403) {
        return "its rules forbid this client, host or port";
    }
    return status >= 500 ? "it could not reach the relay" : "it opened no tunnel";
}

void tf_proxy_explain(const tf_proxy *proxy, size_t target, const tf_proxy_reply *reply, char *out, size_t cap)
{
    const char *to = proxy->targets[target];
    if (reply->outcome == TF_PROXY_REFUSED) {
        (void)snprintf(out, cap, "HTTP status %u for CONNECT %.60s: %s", reply->status, to,
                       meaning_of(reply->status, proxy->credentials[0] != '\0'));
    } else {
        (void)snprintf(out, cap, "the reply to CONNECT %.60s %s", to,
                       reply->outcome == TF_PROXY_MALFORMED  ? "is not HTTP"
                       : reply->outcome == TF_PROXY_TOO_LONG ? "is too long"
                                                             : "is missing: the connection was closed");
    }
}
