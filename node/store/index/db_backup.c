#include "node/store/index/db_care.h"
#include "node/store/index/db_internal.h"

static tf_err fail(tf_db *db, sqlite3 *copy, int code, const char *path, char why[TF_WHY_MAX])
{
    tf_err err = tf_db_fail(db, code);
    if (err == TF_ERR_DAMAGED || code == SQLITE_IOERR_READ) { /* the copy is only written */
        (void)tf_why(why, "%s cannot be read: %s", sqlite3_db_filename(db->sqlite, "main"), sqlite3_errstr(code));
        return err;
    }
    (void)tf_why(why, "%s: %s", path, copy == NULL ? sqlite3_errstr(code) : sqlite3_errmsg(copy));
    return err;
}

/* All pages as of the transaction that is open: while it is, the copy does not begin anew. */
static int copy_pages(tf_db *db, sqlite3 *copy)
{
    sqlite3_backup *backup = sqlite3_backup_init(copy, "main", db->sqlite, "main");
    if (backup == NULL) {
        return sqlite3_extended_errcode(copy);
    }
    int code = sqlite3_backup_step(backup, -1);
    int end = sqlite3_backup_finish(backup);
    return code == SQLITE_DONE ? end : code;
}

static tf_err copy_to(tf_db *db, const char *path, char why[TF_WHY_MAX])
{
    sqlite3 *copy = NULL;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE;
    int code = sqlite3_open_v2(path, &copy, flags, db->vfs);
    if (code == SQLITE_OK) {
        code = sqlite3_exec(copy, "PRAGMA synchronous = EXTRA", NULL, NULL, NULL); /* its name, too, is durable */
    }
    if (code == SQLITE_OK) {
        code = copy_pages(db, copy);
    }
    tf_err err = code == SQLITE_OK ? TF_OK : fail(db, copy, code, path, why);
    (void)sqlite3_close(copy);
    return err;
}

tf_err tf_db_pin(tf_db *db)
{
    tf_err err = tf_db_begin(db, false);
    if (err != TF_OK) {
        return err;
    }
    err = tf_db_state_load(db); /* the first read takes the snapshot */
    return err == TF_OK ? TF_OK : tf_db_finish(db, err);
}

void tf_db_unpin(tf_db *db)
{
    tf_err ignored = tf_db_finish(db, TF_OK); /* nothing was written */
    (void)ignored;
}

tf_err tf_db_backup(tf_db *db, const char *path, char why[TF_WHY_MAX])
{
    sqlite3_vfs *vfs = sqlite3_vfs_find(db->vfs);
    int exists = 0;
    TF_ASSERT(vfs != NULL);
    int code = vfs->xAccess(vfs, path, SQLITE_ACCESS_EXISTS, &exists);
    if (code != SQLITE_OK) {
        return fail(db, NULL, code, path, why);
    }
    if (exists != 0) {
        return tf_why(why, "%s already exists; a backup never overwrites a file", path);
    }
    tf_err err = tf_db_pin(db);
    if (err != TF_OK) {
        return err;
    }
    err = copy_to(db, path, why);
    tf_db_unpin(db);
    if (err != TF_OK) {
        (void)vfs->xDelete(vfs, path, 0); /* as far as it can be */
    }
    return err;
}
