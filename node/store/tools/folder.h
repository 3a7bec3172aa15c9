/* A directory with one database, as the tools use it: a store, a backup, or a store that is being restored. */
#ifndef TF_NODE_STORE_FOLDER_H
#define TF_NODE_STORE_FOLDER_H

#include "node/store/index/db.h"
#include "node/sys/keyfile.h"

#define TF_FOLDER_INDEX "index.db"
#define TF_FOLDER_LOCK "lock"
#define TF_FOLDER_PATH_MAX (TF_PATH_MAX + 32)

/* Starts as zeros. The caller may take the lock and open the database; tf_folder_close releases both. */
typedef struct tf_folder {
    tf_disk_files *disk;
    tf_files files;
    const char *db_name;
    char db_path[TF_FOLDER_PATH_MAX];
    tf_file *lock;
    tf_db *db;
} tf_folder;

/* Sets db_path even if it fails. TF_ERR_CLOSED: there is no such directory. */
TF_MUST_CHECK tf_err tf_folder_open(tf_folder *folder, const char *path, const char *db_name, const tf_mem *mem,
                                    char why[TF_WHY_MAX]);
void tf_folder_close(tf_folder *folder);

/* Removes a file, and the files that SQLite keeps beside a database of that name. Failures are ignored. */
void tf_folder_remove(const tf_folder *folder, const char *name);
/* Closes the database if it is open, and removes it. */
void tf_folder_drop_db(tf_folder *folder);
/* Closes the database, and leaves it as one durable file without a write-ahead log. */
TF_MUST_CHECK tf_err tf_folder_finish_db(tf_folder *folder, char why[TF_WHY_MAX]);
/* Returns err. If it is an error, why gets the path and the last error of the open database. */
TF_MUST_CHECK tf_err tf_folder_explain(const tf_folder *folder, tf_err err, char why[TF_WHY_MAX]);

/* True: it is a directory without entries, or there is nothing of that name (*exists tells). */
bool tf_folder_is_empty(const char *path, bool *exists);

#endif
