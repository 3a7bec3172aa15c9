/* If the relay accepts the lab's copy of a file, it finds none of the user's data, keys, listeners or remote peers in it.
 * Input: the file. */
#include <stdlib.h>

#include "node/config/config.h"
#include "node/lab/config_copy.h"
#include "tests/fuzz/fuzz.h"

#define KEY "aeaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

static void check_copy(const tf_scenario *s, uint32_t node, tf_slice file)
{
    static tf_config_errors errors;
    const tf_lab_config_changes changes = {
        .keys = {NULL, KEY}, .relay_keys = "key = " KEY "\nuri = twofold://" KEY "@127.0.0.1", .adds_groups = true};
    tf_lab_config scanned;
    tf_config *config = NULL;
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    TF_ASSERT(out != NULL);
    tf_lab_config_scan(&scanned, file, s, node);
    tf_lab_config_copy(&scanned, s, node, &changes, out);
    (void)fclose(out);
    if (scanned.outside_line == 0 && tf_config_parse(&config, "copy", text, &errors) == TF_OK) {
        size_t dialed = 0;
        for (size_t i = 0; i < config->peer_count; i++) {
            dialed += config->peers[i].has_uri ? 1 : 0;
            TF_ASSERT(!config->peers[i].has_ticket);
        }
        TF_ASSERT(dialed <= (node == s->relay ? 0 : 1) && config->store.kind != TF_CONFIG_STORE_POSTGRES);
        TF_ASSERT(config->data[0] == '\0' && config->key[0] == '\0');
        TF_ASSERT(config->public_address.port == 0 && config->listen_count == 0);
    }
    tf_config_free(config);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tf_scenario s = {.nodes = {{.name = "depot", .is_relay = true}, {.name = "car7", .groups = "cars"}},
                                  .node_count = 2};
    for (uint32_t node = 0; node < s.node_count; node++) {
        check_copy(&s, node, tf_slice_of(data, size));
    }
    return 0;
}
