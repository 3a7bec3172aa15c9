/* The parts of a URI that the public struct does not show: its proxy, bond=, max-delay= and compress=, and whether or=
 * names other relays. Any thread.
 *
 * The layout of tf_uri is frozen, so the value of proxy= is kept in the last element of `via`, beyond via_count.
 * bond=, max-delay= and compress= are kept in another unused element. */
#ifndef TF_NODE_SYS_URI_DIAL_H
#define TF_NODE_SYS_URI_DIAL_H

#include "node/sys/uri.h"
#include "paths/proxy.h"

#define TF_URI_PROXY_SLOT (TF_URI_VIA_MAX - 1)

typedef struct tf_uri_proxy {
    tf_endpoint address;
    char credentials[TF_PROXY_CREDENTIALS_MAX]; /* USER:PASSWORD, decoded; "": none */
} tf_uri_proxy;

/* Takes the value of proxy=. TF_ERR_USAGE; `why` never quotes the value. */
TF_MUST_CHECK tf_err tf_uri_set_proxy(tf_uri *uri, tf_slice value, char why[TF_WHY_MAX]);
/* False: the URI has no proxy. */
bool tf_uri_get_proxy(const tf_uri *uri, tf_uri_proxy *out);
/* [USER:PASSWORD@]HOST:PORT as it was written; "": none. */
const char *tf_uri_proxy_text(const tf_uri *uri, bool with_credentials);

static inline bool tf_uri_has_proxy(const tf_uri *uri)
{
    return tf_uri_proxy_text(uri, false)[0] != '\0';
}

/* A proxy does not carry UDP, so the datagram route then needs an address of its own. */
static inline bool tf_uri_allows_datagrams(const tf_uri *uri)
{
    return uri->has_datagram || !tf_uri_has_proxy(uri);
}

typedef struct tf_uri_link_options {
    bool bond;
    uint32_t max_delay_ms; /* up to TF_MAX_DELAY_MS_MAX; 0: none */
    bool compress;
} tf_uri_link_options;

/* Call it after `via` and `alternatives` have been filled in. */
void tf_uri_set_link_options(tf_uri *uri, tf_uri_link_options options);
tf_uri_link_options tf_uri_get_link_options(const tf_uri *uri);
/* A warning if the URI's uplinks leave bond= or max-delay= without effect; otherwise NULL. */
const char *tf_uri_link_warning(const tf_uri *uri);

/* Like tf_uri_parse, but does not accept the name of a remote, and so reads no file. */
TF_MUST_CHECK tf_err tf_uri_parse_literal(tf_uri *out, const char *text, char why[TF_WHY_MAX]);

/* True if or= names a node other than the first. */
bool tf_uri_has_other_relays(const tf_uri *uri);
/* Like tf_uri_format, but with the proxy's credentials: for comparing and copying, never for output. */
const char *tf_uri_format_secret(const tf_uri *uri, char out[TF_URI_TEXT_MAX]);

#endif
