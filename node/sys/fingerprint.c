#define OPENSSL_SUPPRESS_DEPRECATED /* unlike their replacements, the SHA256_ functions need no memory and cannot fail */
#include "node/sys/fingerprint.h"

#include <openssl/sha.h>

#include "handshake/node_id.h"
#include "node/base/bridge_id.h"
#include "node/base/name.h"
#include "proto/wire.h"

static void add_line(SHA256_CTX *hash, tf_slice text)
{
    (void)SHA256_Update(hash, text.data, text.len);
    (void)SHA256_Update(hash, "\n", 1);
}

static void add_number(SHA256_CTX *hash, uint64_t number)
{
    uint8_t digits[20];
    add_line(hash, tf_slice_of(digits, tf_decimal(number, digits)));
}

/* A bridge's key may be replaced, so it is left out. The time tells apart equal messages in copies of one store. */
tf_fingerprint tf_fingerprint_of(tf_slice channel, const tf_node_id *sender, uint64_t timestamp_ms, tf_slice client_id)
{
    const tf_bridge_source source = tf_bridge_id_read(client_id);
    SHA256_CTX hash;
    (void)SHA256_Init(&hash);
    add_line(&hash, channel);
    if (source.seq != 0) {
        add_number(&hash, tf_bridge_source_fixed_time(source));
        add_number(&hash, source.seq);
        add_line(&hash, tf_slice_of(client_id.data + client_id.len - TF_BRIDGE_HASH_DIGITS, TF_BRIDGE_HASH_DIGITS));
    } else {
        char key[TF_NODE_ID_TEXT_LEN + 1];
        tf_node_id_format(sender, key);
        add_line(&hash, tf_slice_str(key));
        add_number(&hash, timestamp_ms);
        add_line(&hash, client_id);
    }
    uint8_t digest[SHA256_DIGEST_LENGTH];
    (void)SHA256_Final(digest, &hash);

    tf_fingerprint result = {{0}};
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(digest, sizeof(digest)));
    tf_hex16(tf_rd_u64(&r), (uint8_t *)result.text);
    tf_hex16(tf_rd_u64(&r), (uint8_t *)result.text + TF_FINGERPRINT_LEN / 2);
    return result;
}
