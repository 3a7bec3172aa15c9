/* A key file either yields an identity that survives a round trip through its text form, or is refused with a cause.
 * Input: the file. It is also tried as the content of an OpenSSH PEM block, and as the text of a diagnostic. */
#include <stdio.h>
#include <stdlib.h>

#include <openssl/evp.h>

#include "handshake/key_formats.h"
#include "node/config/secret.h"
#include "tests/fuzz/fuzz.h"

static void check_file(tf_slice file)
{
    char text[TF_IDENTITY_TEXT_LEN + 1];
    tf_identity *identity = NULL;
    tf_identity *again = NULL;
    if (tf_identity_parse(&identity, file) != TF_OK) {
        TF_ASSERT(identity == NULL && strstr(tf_key_problem(file), "memory") == NULL);
        return;
    }
    tf_identity_format(identity, text);
    TF_ASSERT(tf_identity_parse(&again, tf_slice_str(text)) == TF_OK);
    TF_ASSERT(tf_node_id_eq(tf_identity_node_id(identity), tf_identity_node_id(again)));
    TF_ASSERT(tf_withhold_secrets(text, false));
    tf_identity_free(identity);
    tf_identity_free(again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static char pem[2 * TF_KEY_FILE_MAX];
    check_file(tf_slice_of(data, size));
    if (size <= TF_KEY_FILE_MAX) {
        int at = snprintf(pem, sizeof(pem), "-----BEGIN %s PRIVATE KEY-----\n", "OPENSSH");
        (void)EVP_EncodeBlock((uint8_t *)pem + at, data, (int)size);
        check_file(tf_slice_str(pem));
    }
    char *text = tf_fuzz_text(tf_slice_of(data, size));
    (void)tf_withhold_secrets(text, true);
    free(text);
    return 0;
}
