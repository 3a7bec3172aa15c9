/* A store made of a backup. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/tools/backup.h"

typedef struct work {
    const tf_backup_config *config;
    tf_folder from;
    tf_folder to;
    char made[TF_PATH_MAX]; /* the store under its first name */
    bool started;           /* what is in the directory is ours */
} work;

static tf_err read_manifest(work *w, tf_manifest *out, char why[TF_WHY_MAX])
{
    uint8_t text[TF_MANIFEST_MAX];
    size_t len = 0;
    tf_file *file = NULL;
    const char *path = w->config->backup;
    tf_err err = tf_folder_open(&w->from, path, TF_MANIFEST_DB, w->config->mem, why);
    if (err != TF_OK) {
        return err == TF_ERR_CLOSED ? tf_why(why, "there is no backup in %s", path) : err;
    }
    err = tf_files_open(&w->from.files, TF_MANIFEST_NAME, TF_FILE_READ, &file);
    if (err == TF_ERR_CLOSED) {
        (void)tf_why(why, "%s has no " TF_MANIFEST_NAME ": not a backup, or an incomplete one", path);
        return TF_ERR_DAMAGED;
    }
    if (err == TF_OK) {
        err = tf_files_read(&w->from.files, file, 0, text, sizeof(text), &len);
    }
    tf_files_close(&w->from.files, file);
    return err == TF_OK ? tf_manifest_parse(out, tf_slice_of(text, len), why) : tf_why_failed(err, path, why);
}

/* The directory in which the store is made. One that a crash left behind is taken. */
static tf_err begin(work *w, char why[TF_WHY_MAX])
{
    const char *store = w->config->store;
    bool exists = false;
    if (!tf_folder_is_empty(store, &exists)) {
        return tf_why(why, "%s is not empty; restore into a new data directory", store);
    }
    int len = snprintf(w->made, sizeof(w->made), "%s.new", store);
    if (len < 0 || (size_t)len >= TF_PATH_MAX) {
        return tf_why(why, "%s: the name is too long", store);
    }
    tf_err err = tf_directory_make(w->made, why);
    err = err == TF_OK ? tf_folder_open(&w->to, w->made, TF_FOLDER_INDEX, w->config->mem, why) : err;
    if (err != TF_OK) {
        return err;
    }
    tf_disk_files_overwrite_in_place(w->to.disk, ".");
    err = w->to.files.table->lock(w->to.files.ctx, TF_FOLDER_LOCK, &w->to.lock);
    if (err == TF_ERR_USAGE) {
        return tf_why(why, "another restore is in progress in %s", w->made);
    }
    if (err != TF_OK) {
        return tf_why_failed(err, w->made, why);
    }
    w->started = true;
    tf_folder_drop_db(&w->to);
    return TF_OK;
}

static tf_err copy(work *w, const tf_manifest *m, char why[TF_WHY_MAX])
{
    tf_manifest got;
    tf_file *file = NULL;
    tf_err err = tf_files_open(&w->to.files, TF_FOLDER_INDEX, TF_FILE_CREATE, &file);
    if (err != TF_OK) {
        return tf_why_failed(err, w->to.db_path, why);
    }
    err = tf_manifest_sum(&w->from.files, TF_MANIFEST_DB, &w->to.files, file, &got);
    tf_files_close(&w->to.files, file);
    if (err == TF_ERR_CLOSED) {
        (void)tf_why(why, "%s has no " TF_MANIFEST_DB, w->config->backup);
        return TF_ERR_DAMAGED;
    }
    if (err != TF_OK) {
        return tf_why_failed(err, w->config->backup, why);
    }
    if (got.size != m->size || strcmp(got.sum, m->sum) != 0) {
        (void)tf_why(why, "%s/" TF_MANIFEST_DB " is damaged: its checksum does not match the " TF_MANIFEST_NAME,
                     w->config->backup);
        return TF_ERR_DAMAGED;
    }
    return TF_OK;
}

/* -- new epochs ---------------------------------------------------------------------------------------------------- */

/* Gives each channel a new epoch, as the changes after `lsn`. A mirror keeps its own, and catches up with its home. */
static tf_err renew_all(tf_db *db, const tf_rand *rand, uint64_t lsn)
{
    uint64_t position = 0;
    tf_store_channel channel;
    tf_err err = tf_db_apply_begin(db);
    while (err == TF_OK && (err = tf_db_channel_next(db, &position, &channel)) == TF_OK) {
        tf_store_op op = {.kind = TF_STORE_EPOCH, .channel = channel.number, .epoch = tf_rand_u64(rand)};
        op.epoch = tf_store_is_mirror(&channel) ? channel.epoch : op.epoch;
        err = tf_db_apply_op(db, ++lsn, &op);
    }
    return err == TF_ERR_CLOSED ? tf_db_apply_commit(db) : err;
}

static tf_err renew_epochs(work *w, const tf_manifest *m, char why[TF_WHY_MAX])
{
    uint64_t applied = 0;
    const tf_db_config config = {.path = w->to.db_path, .mem = w->config->mem};
    tf_err err = tf_db_open(&w->to.db, &config, why);
    if (err != TF_OK) {
        return err;
    }
    err = tf_db_applied(w->to.db, &applied);
    if (err == TF_OK && applied != m->applied_lsn) {
        (void)tf_why(why, "%s contains changes up to %" PRIu64 ", but its " TF_MANIFEST_NAME " says %" PRIu64,
                     w->config->backup, applied, m->applied_lsn);
        return TF_ERR_DAMAGED;
    }
    if (err == TF_OK) {
        err = renew_all(w->to.db, w->config->rand, applied);
    }
    if (err == TF_OK && w->config->inspect != NULL) {
        w->config->inspect(w->config->ctx, w->to.db);
    }
    return err == TF_OK ? tf_folder_finish_db(&w->to, why) : tf_folder_explain(&w->to, err, why);
}

/* -- the end ------------------------------------------------------------------------------------------------------- */

/* Takes its name, in place of an empty directory at most. */
static tf_err put_in_place(work *w, char why[TF_WHY_MAX])
{
    const char *store = w->config->store;
    char path[TF_FOLDER_PATH_MAX];
    tf_disk_files *above = NULL;
    (void)snprintf(path, sizeof(path), "%s/..", w->made); /* which is beside the store, and there already */
    tf_err err = tf_disk_files_new(&above, path, w->config->mem);
    if (err != TF_OK) {
        return tf_why_failed(err, w->to.db_path, why);
    }
    if (rename(w->made, store) != 0) {
        (void)tf_why(why, "cannot rename %s to %s: %s", w->made, store, strerror(errno));
        err = tf_files_err(errno);
    } else {
        w->started = false; /* it is the user's now */
        tf_files files = tf_disk_files_get(above);
        err = files.table->sync_dir(files.ctx, "");
        err = err == TF_OK ? TF_OK : tf_why_failed(err, store, why);
    }
    tf_disk_files_free(above);
    return err;
}

tf_err tf_backup_restore(const tf_backup_config *config, tf_manifest *out, char why[TF_WHY_MAX])
{
    work w = {.config = config};
    tf_err err = read_manifest(&w, out, why);
    if (err == TF_OK) {
        err = begin(&w, why);
    }
    if (err == TF_OK) {
        err = copy(&w, out, why);
    }
    if (err == TF_OK) {
        err = renew_epochs(&w, out, why);
    }
    if (err == TF_OK && config->copy_files != NULL) {
        err = config->copy_files(config->ctx, why);
    }
    if (err == TF_OK) {
        err = put_in_place(&w, why);
    }
    if (err != TF_OK && w.started) {
        tf_folder_drop_db(&w.to);
        tf_folder_remove(&w.to, TF_FOLDER_LOCK);
        (void)rmdir(w.made);
    }
    tf_folder_close(&w.to);
    tf_folder_close(&w.from);
    return err;
}
