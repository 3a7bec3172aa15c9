/* What `restore` says about the enrolled peers and tickets in a backup. */
#ifndef TF_NODE_CLI_RESTORED_FLEET_H
#define TF_NODE_CLI_RESTORED_FLEET_H

#include <jansson.h>

#include "node/store/tools/backup.h"

/* For tf_backup_config.inspect. If the store has a registry, it sets the json_t * at `ctx` to a new report. */
void tf_restored_fleet_read(void *ctx, tf_db *db);
void tf_restored_fleet_print(const json_t *fleet);

#endif
