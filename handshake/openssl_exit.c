#include "handshake/openssl_exit.h"

#include <openssl/crypto.h>
#include <stdlib.h>

static void *allocate(size_t size, const char *file, int line)
{
    (void)file, (void)line;
    return malloc(size);
}

/* Only the first initialization of OpenSSL can decline the handler, so this runs before the program's own code. With
 * static linking that needs a priority, and 101 is the first that is not reserved.
 *
 * OpenSSL refuses CRYPTO_set_mem_functions once its default allocator has been used. The temporary allocator keeps that
 * call available to the program. */
__attribute__((constructor(101))) static void decline_exit_handler(void)
{
    CRYPTO_malloc_fn original = NULL;
    CRYPTO_get_mem_functions(&original, NULL, NULL);
    bool is_replaced = original == CRYPTO_malloc && CRYPTO_set_mem_functions(allocate, NULL, NULL) == 1;
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
    if (is_replaced) {
        (void)CRYPTO_set_mem_functions(original, NULL, NULL);
    }
}

bool tf_openssl_has_exited(void)
{
    return OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL) != 1;
}
