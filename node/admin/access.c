/* Access control for the TCP listeners. */
#include <openssl/crypto.h>

#include "node/admin/view.h"
#include "node/http/base64.h"

static bool is_name(tf_slice host, const char *name)
{
    return tf_http_skip(&host, name) && host.len == 0;
}

/* A web page can point its own name at this listener (DNS rebinding), but cannot make the browser send another name. */
static bool host_is_allowed(const tf_config_list *names, tf_slice host)
{
    tf_address address;
    if (host.len == 0) {
        return true; /* every browser sends one */
    }
    bool bracketed = tf_http_skip(&host, "[");
    const uint8_t *end = memchr(host.data, bracketed ? ']' : ':', host.len);
    host.len = end != NULL ? (size_t)(end - host.data) : host.len;
    bool allowed = is_name(host, "localhost") || tf_address_parse(&address, host, 0) == TF_OK;
    for (size_t i = 0; !allowed && i < names->count; i++) {
        allowed = is_name(host, names->items[i]);
    }
    return allowed;
}

static bool has_token(tf_slice given, tf_slice token)
{
    uint8_t room[TF_HTTP_HEAD_MAX];
    if (tf_http_skip(&given, "Basic ")) {
        const uint8_t *colon =
            tf_base64_decode(given, room, sizeof(room), &given) ? memchr(room, ':', given.len) : NULL;
        if (colon == NULL) {
            return false;
        }
        given = tf_slice_of(colon + 1, given.len - (size_t)(colon + 1 - room));
    } else if (!tf_http_skip(&given, "Bearer ")) {
        return false;
    }
    return given.len == token.len && CRYPTO_memcmp(given.data, token.data, token.len) == 0;
}

bool tf_admin_admits(const tf_admin_view *view, const tf_http_request *request, bool needs_token,
                     tf_http_reply *refusal)
{
    if (!host_is_allowed(&view->host->config->admin.hosts, request->host)) {
        *refusal = tf_http_text("403 Forbidden", "unknown Host; use an IP address, or add the name to [admin] hosts\n");
        return false;
    }
    *refusal = (tf_http_reply){.status = "401 Unauthorized",
                               .fields = TF_HTTP_TEXT "WWW-Authenticate: Basic realm=\"twofold\"\r\n",
                               .text = "send the admin token as a bearer token, or as the password of any user\n"};
    return !needs_token || view->token.len == 0 || has_token(request->authorization, view->token);
}
