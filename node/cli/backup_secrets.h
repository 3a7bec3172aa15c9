/* The relay's keys and secrets in a backup. Each is a file of its own there, under a fixed name. At the relay, it lies
 * where the configuration says, or else in the data directory. */
#ifndef TF_NODE_CLI_BACKUP_SECRETS_H
#define TF_NODE_CLI_BACKUP_SECRETS_H

#include <jansson.h>

#include "node/cli/cli.h"

typedef struct tf_backup_secrets {
    const tf_cli_store *store;
    const tf_config *config; /* NULL: there is none */
    const char *backup;      /* its directory */
    json_t *copied;          /* an array that receives their names */
    json_t *warnings;        /* an array that receives objects with a `message` */
} tf_backup_secrets;

/* Copies those that exist into the backup, and warns if there is no key. */
TF_MUST_CHECK tf_err tf_backup_secrets_save(const tf_backup_secrets *secrets, char why[TF_WHY_MAX]);
/* Creates those that the relay lacks. It warns of each one that differs, and if there is no key at all. */
TF_MUST_CHECK tf_err tf_backup_secrets_restore(const tf_backup_secrets *secrets, char why[TF_WHY_MAX]);

#endif
