/* The authorities in [mqtt] tls_ca and the certificates that they have revoked.
 *
 * TLS verifies a client's chain. This module then judges a summary of that chain, which a login keeps and a will stores,
 * so a revocation also applies after the connection has ended. Unlike OpenSSL's check, it ignores the dates of a CRL
 * and needs none for an authority: a missed update or a wrong clock must not lock every device out. */
#ifndef TF_NODE_MQTT_ACCESS_AUTHORITIES_H
#define TF_NODE_MQTT_ACCESS_AUTHORITIES_H

#include "node/mqtt/access/access.h"
#include "node/sys/why.h"

struct ssl_st;

typedef struct tf_mqtt_authorities tf_mqtt_authorities;

/* From the contents of tls_ca, including any CRLs in it. TF_ERR_USAGE, TF_ERR_NOMEM. Free *out in either case. */
TF_MUST_CHECK tf_err tf_mqtt_authorities_parse(tf_mqtt_authorities **out, tf_slice pem, char why[TF_WHY_MAX]);
/* Adds the contents of tls_crl: CRLs in PEM, or one in DER. TF_ERR_USAGE, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_authorities_add_crls(tf_mqtt_authorities *authorities, tf_slice file,
                                                  char why[TF_WHY_MAX]);
/* NULL is fine. */
void tf_mqtt_authorities_free(tf_mqtt_authorities *authorities);

/* NULL, or a static text that says why the CRLs may not be the intended ones. `authorities` may be NULL. */
const char *tf_mqtt_authorities_warning(const tf_mqtt_authorities *authorities, int64_t now_ms);
/* NULL, or a static text that says why a client with this chain is refused. */
const char *tf_mqtt_authorities_refusal(const tf_mqtt_authorities *authorities, tf_slice chain);

/* The summary of a connection's verified chain. If it cannot be made, the result is one that is always refused. */
tf_slice tf_mqtt_chain_of(const struct ssl_st *tls, uint8_t room[TF_MQTT_CHAIN_MAX]);

#endif
