#include "node/http/upgrade.h"

#include <http_parser.h>
#include <openssl/sha.h>

#include "node/http/base64.h"

bool tf_upgrade_offers(const tf_http_request *request, const char *protocol)
{
    for (size_t i = 0; i < request->protocol_count; i++) {
        if (tf_slice_eq(request->protocols[i], tf_slice_str(protocol))) {
            return true;
        }
    }
    return false;
}

bool tf_upgrade_accept(const tf_http_request *request, const char *protocol, struct evbuffer *out)
{
    static const char guid[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    uint8_t text[TF_UPGRADE_KEY_LEN + sizeof(guid)];
    uint8_t digest[SHA_DIGEST_LENGTH];
    char proof[TF_BASE64_SIZE(SHA_DIGEST_LENGTH)];
    memcpy(text, request->key.data, TF_UPGRADE_KEY_LEN);
    memcpy(text + TF_UPGRADE_KEY_LEN, guid, sizeof(guid));
    if (SHA1(text, sizeof(text) - 1, digest) == NULL) {
        return false;
    }
    (void)tf_base64_encode(tf_slice_of(digest, sizeof(digest)), proof);
    return evbuffer_add_printf(out,
                               "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                               "Sec-WebSocket-Accept: %s%s%s\r\n\r\n",
                               proof, protocol != NULL ? "\r\nSec-WebSocket-Protocol: " : "",
                               protocol != NULL ? protocol : "") > 0;
}

void tf_upgrade_answer(int status, const char *text, bool is_head, struct evbuffer *out)
{
    const char *fields =
        status == HTTP_STATUS_UPGRADE_REQUIRED ? "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n" : "";
    (void)evbuffer_add_printf(
        out, "HTTP/1.1 %d %s\r\n%sConnection: close\r\nContent-Type: text/plain\r\nContent-Length: %zu\r\n\r\n%s%s",
        status, http_status_str((enum http_status)status), fields, strlen(text) + 1, is_head ? "" : text,
        is_head ? "" : "\n");
}
