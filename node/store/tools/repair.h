/* Makes a damaged store usable again: `twofold store repair`. Every readable message of the index and of the segments is
 * copied into a new index, and the old files are kept under other names. Channels that lost messages get new epochs (S10).
 * A sound store is not touched. Not for: what the command prints. Blocks; one thread. */
#ifndef TF_NODE_STORE_REPAIR_H
#define TF_NODE_STORE_REPAIR_H

#include "node/store/tools/check.h"

#define TF_REPAIR_PATH_MAX 4400u

typedef struct tf_repair_config {
    const char *directory; /* of the store */
    const tf_mem *mem;
} tf_repair_config;

typedef struct tf_repair_report {
    bool needed;            /* false: it was sound, or nothing but lost messages could be found; nothing was done */
    char aside[TF_REPAIR_PATH_MAX]; /* where the old index is kept; "": it was left as it was */
    tf_check_report before; /* what was found, and what saving it gave up or changed */
    tf_check_report after;  /* what is found now */
    uint64_t replayed;      /* changes of the log that the index had not */
} tf_repair_report;

/* TF_OK: it can be used, less what report->after says is lost. TF_ERR_USAGE: there is no store, a relay uses it, or a later
 * version wrote it; TF_ERR_DAMAGED: it is still damaged; TF_ERR_FULL, TF_ERR_IO, TF_ERR_NOMEM. why says what was wrong. */
TF_MUST_CHECK tf_err tf_repair_store(const tf_repair_config *config, tf_repair_report *report, char why[TF_WHY_MAX]);

#endif
