#include "node/store/tools/check.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/log/file_lock.h"
#include "node/store/tools/log_apply.h"

const char *tf_check_kind_name(tf_check_kind kind)
{
    static const char *const names[] = {
        [TF_CHECK_DAMAGED] = "damaged", [TF_CHECK_LOST] = "lost",   [TF_CHECK_NUMBERS] = "numbers",
        [TF_CHECK_KEYS] = "keys",       [TF_CHECK_INDEX] = "index", [TF_CHECK_LOG] = "log",
        [TF_CHECK_NAME] = "name",       [TF_CHECK_EPOCH] = "epoch"};
    return names[kind];
}

/* No relay can start on a read-only file system, but one may be running on another mount of it. */
static tf_err check_unlocked(const char *directory)
{
    char path[TF_FOLDER_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/" TF_FOLDER_LOCK, directory);
    return tf_file_is_locked(path) ? TF_ERR_USAGE : TF_OK;
}

tf_err tf_check_open(tf_folder *store, const char *directory, const tf_mem *mem, char why[TF_WHY_MAX])
{
    char log[TF_FOLDER_PATH_MAX];
    char repaired[TF_FOLDER_PATH_MAX];
    (void)snprintf(log, sizeof(log), "%s/" TF_LOG_FOLDER, directory);
    (void)snprintf(repaired, sizeof(repaired), "%s/" TF_FOLDER_INDEX TF_DB_REPAIRED, directory);
    tf_err err = tf_folder_open(store, directory, TF_FOLDER_INDEX, mem, why);
    if (access(store->db_path, F_OK) != 0 && access(log, F_OK) != 0 && access(repaired, F_OK) != 0) {
        return tf_why(why, "there is no store in %s", directory);
    }
    if (err != TF_OK) {
        return err;
    }
    err = store->files.table->lock(store->files.ctx, TF_FOLDER_LOCK, &store->lock);
    if (err == TF_ERR_IO && errno == EROFS) {
        err = check_unlocked(directory);
    }
    if (err == TF_ERR_USAGE) {
        return tf_why(why,
                      "%s is in use by a running relay; stop it first, or use `twofold backup`, which checks its copy. "
                      "Stopping it ends logins through it: see \"Damaged store\" in troubleshooting.md",
                      directory);
    }
    if (err != TF_OK) {
        (void)tf_why(why, "%s/" TF_FOLDER_LOCK " cannot be locked: %s", directory, strerror(errno));
    }
    return err;
}

static tf_err check_kept(tf_db *db, const tf_folder *store, tf_check_report *report, char why[TF_WHY_MAX])
{
    uint64_t applied = 0;
    if (tf_db_applied(db, &applied) == TF_ERR_DAMAGED) {
        return TF_OK; /* that was reported, and there is nothing to compare with */
    }
    tf_err err = tf_db_segments_audit(db, &store->files, why);
    if (err == TF_ERR_DAMAGED) {
        tf_check_add_text(report, TF_CHECK_LOG, 0, 0, why);
    }
    return err == TF_ERR_DAMAGED ? TF_OK : err;
}

tf_err tf_check_parts(const tf_folder *store, const tf_mem *mem, tf_check_report *report, char why[TF_WHY_MAX])
{
    const char *path = store->db_path;
    tf_db *db = NULL;
    if (access(path, F_OK) != 0) {
        tf_check_add_text(report, TF_CHECK_INDEX, 0, 0, TF_FOLDER_INDEX " is missing");
        return TF_OK;
    }
    const tf_db_config config = {.path = path, .files = &store->files, .read_only = true, .mem = mem};
    tf_err err = tf_db_open(&db, &config, why);
    if (err == TF_ERR_DAMAGED) {
        tf_check_add_text(report, TF_CHECK_INDEX, 0, 0, why);
        return TF_OK;
    }
    if (err == TF_OK) {
        err = tf_db_check(db, report);
        if (err != TF_OK) {
            (void)tf_why(why, "cannot read %s: %s", path, tf_db_error_text(db));
        }
    }
    if (err == TF_OK) {
        (void)tf_why(why, "the commit log cannot be read");
        err = tf_log_check(db, &store->files, mem, report, why);
        err = err == TF_OK ? check_kept(db, store, report, why) : err;
    }
    tf_db_free(db);
    return err;
}

tf_err tf_check_store(const char *directory, const tf_mem *mem, tf_check_report *report, char why[TF_WHY_MAX])
{
    tf_folder store = {0};
    memset(report, 0, sizeof(*report));
    tf_err err = tf_check_open(&store, directory, mem, why);
    if (err == TF_OK) {
        err = tf_check_parts(&store, mem, report, why);
    }
    tf_folder_close(&store);
    return err;
}
