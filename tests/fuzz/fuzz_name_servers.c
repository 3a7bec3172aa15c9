/* resolv.conf: every server that is read has a port, is listed once, and is read back from its own text. */
#include "node/sys/name_servers.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    tf_name_servers servers = {.count = 0};
    tf_name_servers again = {.count = 0};
    char *contents = calloc(1, size + 1);
    TF_ASSERT(contents != NULL);
    if (size > 0) {
        memcpy(contents, data, size);
    }
    FILE *file = fmemopen(contents, size + 1, "r");
    TF_ASSERT(file != NULL);
    tf_name_servers_read(&servers, file);
    (void)fclose(file);
    free(contents);
    TF_ASSERT(servers.count <= TF_NAME_SERVERS_MAX);
    for (size_t i = 0; i < servers.count; i++) {
        char text[TF_ADDRESS_TEXT_MAX];
        TF_ASSERT(tf_address_port(&servers.addresses[i]) != 0);
        tf_name_servers_add(&again, tf_address_format(&servers.addresses[i], text));
        TF_ASSERT(again.count == i + 1 && tf_address_eq(&again.addresses[i], &servers.addresses[i]));
    }
    return 0;
}
