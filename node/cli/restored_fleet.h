/* What `restore` says about the enrolled peers and tickets in a backup. */
#ifndef TF_NODE_CLI_RESTORED_FLEET_H
#define TF_NODE_CLI_RESTORED_FLEET_H

#include <jansson.h>

#include "node/store/tools/backup.h"

/* If the store has a registry, it sets *out to a new report. `data` is the data directory. */
void tf_restored_fleet_read(json_t **out, tf_db *db, const char *data);
void tf_restored_fleet_print(const json_t *fleet);

#endif
