/* A node's identity: its Ed25519 key, the text forms, the self-signed certificate and the TLS rules that go with it
 * (PROTOCOL.md H1 to H4). OpenSSL as arithmetic; no sockets, no files, no clock.
 *
 * Trust is the peer's raw public key and nothing else: names, dates, chains and extensions of certificates are
 * ignored. A key that is not let in gets a TLS alert in the middle of the handshake (P8).
 *
 * An identity is immutable after _new; SSL_CTXs made from it hold their own references to the key and certificate.
 * Everything here may be used from any thread, one object by one thread at a time. */
#ifndef TF_HANDSHAKE_IDENTITY_H
#define TF_HANDSHAKE_IDENTITY_H

#include "handshake/node_id.h"
#include "handshake/public.h"
#include "proto/types.h"

struct ssl_st;     /* OpenSSL's SSL */
struct ssl_ctx_st; /* OpenSSL's SSL_CTX */

#define TF_ALPN "twofold/1"
#define TF_ALPN_ENROLL "twofold-enroll/1" /* the same protocol, and the HELLO may hold a ticket's secret */
#define TF_CERTIFICATE_MESSAGE_MAX 4096   /* bytes of a peer's TLS Certificate message */

/* Gives an identity its history, before it is used. It takes `previous`, which may be NULL. A server shows that key to
 * clients that hint at it or give no hint, so the identity must then outlive its contexts. */
void tf_identity_set_history(tf_identity *identity, tf_identity **previous, const tf_node_id *first);
/* Both are the identity's own id if it has no history. */
const tf_node_id *tf_identity_previous_id(const tf_identity *identity);
const tf_node_id *tf_identity_first_id(const tf_identity *identity);

/* Whether this key may complete a handshake. Called in the middle of it, before the peer has proved that it holds the
 * key: it must answer only, and change nothing. */
typedef bool tf_tls_allow(void *ctx, const tf_node_id *peer);

/* An SSL_CTX for one end, the caller frees it with SSL_CTX_free: TLS 1.3 only, Ed25519 both ways, client certificate
 * required, ALPN "twofold/1" required, no tickets, no session cache, no 0-RTT, partial and moving writes, released
 * buffers. allow may be NULL: then only keys pinned with tf_identity_ssl get in. TF_ERR_CRYPTO. */
TF_MUST_CHECK tf_err tf_identity_ssl_ctx(struct ssl_ctx_st **out, const tf_identity *identity, bool server,
                                         tf_tls_allow *allow, void *allow_ctx);

/* An SSL of a context made above, in its accept or connect state; the caller frees it with SSL_free. pin (copied): the
 * one key that is accepted, instead of asking `allow`, and that a client hints at; NULL: ask.
 * If the SSL has app data, that is a tf_node_id which
 * receives a rejected key. TF_ERR_NOMEM, TF_ERR_CRYPTO. */
TF_MUST_CHECK tf_err tf_identity_ssl(struct ssl_st **out, struct ssl_ctx_st *ctx, const tf_node_id *pin);

/* What a server does with a key that `allow` rejects. */
typedef enum tf_tls_enrollment {
    TF_TLS_ENROLLMENT_CLOSED, /* refuses it */
    TF_TLS_ENROLLMENT_OPEN,   /* lets it complete the handshake if it has asked for TF_ALPN_ENROLL */
    TF_TLS_ENROLLMENT_UNSURE  /* sends an alert that is not a refusal, so that it tries again */
} tf_tls_enrollment;

/* Makes a client's context offer TF_ALPN_ENROLL besides TF_ALPN. TF_ERR_CRYPTO. */
TF_MUST_CHECK tf_err tf_identity_request_enrollment(struct ssl_ctx_st *ctx);
/* Makes a server's SSL select TF_ALPN_ENROLL if it is offered. Call it before the handshake. */
void tf_identity_offer_enrollment(struct ssl_st *ssl, tf_tls_enrollment mode);
/* True if TF_ALPN_ENROLL was selected. */
bool tf_identity_is_enrolling(const struct ssl_st *ssl);

/* The key that the peer has proved to hold. TF_ERR_PEER_AUTH before the handshake is finished. */
TF_MUST_CHECK tf_err tf_identity_peer_id(const struct ssl_st *ssl, tf_node_id *out);

/* The key that this end has shown. */
tf_node_id tf_identity_shown_id(const struct ssl_st *ssl);

/* Whether a code of the OpenSSL error queue is an alert by which the peer says that it does not let us in or does not
 * speak our protocol. In TLS 1.3 a dialler meets it at its first read. It means "refused", not "unreachable". */
bool tf_identity_error_is_refusal(unsigned long openssl_error);

/* Whether it says that we did not accept the key that the peer showed: another node than the pinned one is there. */
bool tf_identity_error_is_wrong_key(unsigned long openssl_error);

#endif
