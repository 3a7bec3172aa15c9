/* The file `registry-copy`. The input is read as it is, and again with the checks of its entries corrected, which
 * mutations would almost never get right. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <xxhash.h>

#include "node/relay/enrollment/copy.h"
#include "node/sys/data_dir.h"
#include "proto/wire.h"
#include "tests/fuzz/fuzz.h"

static void check_round_trip(const char *directory, tf_slice bytes)
{
    char why[TF_WHY_MAX];
    FILE *file = fopen(tf_data_path_of(directory, TF_REGISTRY_COPY_FILE).text, "we");
    TF_ASSERT(file != NULL && (bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, file) == 1) && fclose(file) == 0);
    tf_registry_copy *copy = tf_registry_copy_open(directory);
    TF_ASSERT(copy != NULL && tf_registry_copy_save(copy, tf_registry_copy_state(copy), why) == TF_OK);
    tf_registry_copy *again = tf_registry_copy_open(directory);
    TF_ASSERT(again != NULL && tf_registry_copy_is_complete(again));
    TF_ASSERT(tf_registry_copy_state(again).epoch == tf_registry_copy_state(copy).epoch);
    TF_ASSERT(tf_rows_bytes(tf_registry_copy_rows(again)) == tf_rows_bytes(tf_registry_copy_rows(copy)));
    tf_registry_copy_free(again);
    tf_registry_copy_free(copy);
}

static void correct_checks(uint8_t *bytes, size_t size)
{
    for (size_t at = 0; at + 3 <= size;) {
        const size_t len = 3u + bytes[at] + ((size_t)bytes[at + 1] << 8 | bytes[at + 2]);
        if (at + len + 4 <= size) {
            tf_writer w;
            tf_wr_init(&w, bytes + at + len, 4);
            tf_wr_u32(&w, (uint32_t)XXH3_64bits(bytes + at, len));
        }
        at += len + 4;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char directory[] = "/dev/shm/tf-fuzz-XXXXXX"; /* where a sync costs nothing */
    uint8_t *corrected = malloc(size + 1);
    TF_ASSERT(corrected != NULL && mkdtemp(directory) != NULL);
    if (size > 0) {
        memcpy(corrected, data, size);
    }
    check_round_trip(directory, tf_slice_of(corrected, size));
    correct_checks(corrected, size);
    check_round_trip(directory, tf_slice_of(corrected, size));
    free(corrected);
    TF_ASSERT(unlink(tf_data_path_of(directory, TF_REGISTRY_COPY_FILE).text) == 0 && rmdir(directory) == 0);
    return 0;
}
