#include "node/store/tools/backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/log/log_reader.h"
#include "node/store/tools/log_apply.h"
#include "node/sys/edge_mem.h"
#include "node/sys/moment.h"
#include "proto/version.h"

#define MANIFEST_NEW TF_MANIFEST_NAME ".new"
#define DAMAGED_TOO "use --damaged-too to copy the readable data"
#define TRIES 20 /* of what the relay's work may be in the way of */

typedef struct work {
    const tf_backup_config *config;
    tf_check_report *check;
    tf_folder from;  /* its database is the index of the relay, for reading */
    tf_folder to;    /* once it is open, everything in it is ours */
    bool made;       /* the directory */
    uint64_t needed; /* LSN that was there at the beginning */
    bool is_short;   /* the copy lacks part of the log */
} work;

/* -- what is to be copied ------------------------------------------------------------------------------------------ */

static tf_err open_store(work *w, char why[TF_WHY_MAX])
{
    const char *store = w->config->store;
    tf_err err = tf_folder_open(&w->from, store, TF_FOLDER_INDEX, w->config->mem, why);
    bool has_index = err != TF_ERR_CLOSED && (access(w->from.db_path, F_OK) == 0 || errno != ENOENT);
    if (!has_index && (err != TF_OK || tf_log_find_any(&w->from.files, w->config->mem) == TF_ERR_CLOSED)) {
        return tf_why(why, "there is no store in %s", store);
    }
    const tf_db_config config = {
        .path = w->from.db_path, .files = &w->from.files, .read_only = true, .mem = w->config->mem};
    err = err != TF_OK ? err : has_index ? tf_db_open(&w->from.db, &config, why) : TF_ERR_DAMAGED;
    if (err == TF_ERR_DAMAGED) {
        (void)tf_why(why, "%s is missing or too damaged to open; run `twofold store repair` first", w->from.db_path);
    }
    return err;
}

/* All that was acked until now has an LSN up to w->needed. If the record after the index is missing and the index does
 * not move on, that is damage and not recycling. */
static tf_err find_needed(work *w, char why[TF_WHY_MAX])
{
    tf_log_apply_report log = {0};
    uint64_t applied = 0;
    uint64_t before = UINT64_MAX;
    tf_err err = TF_ERR_AGAIN;
    for (int i = 0; i < TRIES && err == TF_ERR_AGAIN; i++) {
        (void)tf_why(why, "the relay recycles its commit log faster than it can be read");
        err = tf_folder_explain(&w->from, tf_db_applied(w->from.db, &applied), why);
        if (err == TF_OK && (applied != before || log.durable <= applied)) {
            err = tf_log_look(applied, &w->from.files, w->config->mem, &log, why);
        }
        before = applied;
    }
    w->needed = err != TF_OK ? 0 : log.last > log.durable ? log.last : log.durable;
    err = err == TF_OK ? tf_db_segments_audit(w->from.db, &w->from.files, why) : err;
    w->is_short = err == TF_ERR_DAMAGED && w->config->damaged_too;
    return w->is_short ? TF_OK : err;
}

/* -- the copy ------------------------------------------------------------------------------------------------------ */

/* The index as of now, what the log has beyond it, and the messages that these refer to. An index whose pages cannot be
 * copied is read block by block. *reached: LSN up to which all is there. */
static tf_err copy_once(work *w, bool by_blocks, uint64_t *reached, char why[TF_WHY_MAX])
{
    tf_log_apply_report log = {.last = 0};
    const tf_db_config config = {.path = w->to.db_path, .files = &w->from.files, .mem = w->config->mem};
    (void)tf_why(why, "%s cannot be copied", w->from.db_path);
    tf_err err = by_blocks ? TF_OK : tf_db_backup(w->from.db, w->to.db_path, why);
    err = err == TF_OK ? tf_db_open(&w->to.db, &config, why) : err;
    if (err == TF_OK && by_blocks) {
        err = tf_db_repair(w->from.db, NULL, w->to.db, w->check, why);
    }
    if (err == TF_OK) {
        (void)tf_why(why, "the commit log cannot be applied to the copy");
        err = tf_log_apply(w->to.db, &w->from.files, w->config->mem, &log, why);
    }
    *reached = log.last;
    if (err == TF_OK && (*reached >= w->needed || w->config->damaged_too)) {
        err = tf_db_absorb(w->to.db);
        (void)tf_why(why, "the messages cannot be copied: %s", tf_db_error_text(w->to.db));
    }
    return err;
}

/* The relay deletes none of the segments that the copy refers to meanwhile (L31). */
static tf_err copy_pinned(work *w, uint64_t *reached, char why[TF_WHY_MAX])
{
    (void)tf_why(why, "%s cannot be read", w->from.db_path);
    tf_err err = tf_db_pin(w->from.db);
    if (err != TF_OK) {
        return err;
    }
    err = copy_once(w, false, reached, why);
    if (err == TF_ERR_DAMAGED && w->config->damaged_too) {
        tf_folder_drop_db(&w->to);
        err = copy_once(w, true, reached, why);
    } else if (err == TF_ERR_DAMAGED) {
        (void)tf_why(why, "%s is damaged; " DAMAGED_TOO, w->from.db_path);
    }
    tf_db_unpin(w->from.db);
    return err;
}

static tf_err not_there(const work *w, uint64_t reached, char why[TF_WHY_MAX])
{
    (void)tf_why(why, "the commit log is damaged: changes %" PRIu64 " to %" PRIu64 " cannot be read", reached + 1,
                 w->needed);
    return TF_ERR_DAMAGED;
}

/* What was recycled before it was read is in the index by now: then a newer copy of that has it. */
static tf_err copy_all(work *w, char why[TF_WHY_MAX])
{
    uint64_t reached = 0;
    uint64_t applied = 0;
    tf_err err = TF_OK;
    for (int i = 0; i < TRIES && err == TF_OK; i++) {
        err = copy_pinned(w, &reached, why);
        if (err != TF_OK || reached >= w->needed) {
            return err;
        }
        err = tf_folder_explain(&w->from, tf_db_applied(w->from.db, &applied), why);
        if (err == TF_OK && applied <= reached) {
            w->is_short = true;
            return w->config->damaged_too ? TF_OK : not_there(w, reached, why);
        }
        tf_folder_drop_db(&w->to);
    }
    return err == TF_OK ? not_there(w, reached, why) : err;
}

/* Adds what the log has after its damage. The check of the copy reports the losses, except at the end of a channel. */
static tf_err copy_rest(work *w, char why[TF_WHY_MAX])
{
    const tf_db_config config = {.path = w->to.db_path, .files = &w->from.files, .mem = w->config->mem};
    tf_db_free(w->to.db);
    w->to.db = NULL;
    tf_err err = tf_db_open(&w->to.db, &config, why);
    return err == TF_OK ? tf_db_salvage_log(w->to.db, &(tf_db_salvage_config){.until = UINT64_MAX}, w->check, why) : err;
}

/* Missing messages alone are no reason to refuse: no repair brings them back, and the copy has the same holes. */
static tf_err check_copy(work *w, tf_check_report *check, tf_manifest *m, char why[TF_WHY_MAX])
{
    char text[TF_WHY_MAX];
    uint64_t log_missing = check->log_missing;
    memset(check, 0, sizeof(*check));
    tf_err err = tf_db_check(w->to.db, check);
    if (err != TF_OK) {
        return tf_folder_explain(&w->to, err, why);
    }
    m->applied_lsn = check->applied_lsn;
    m->channels = check->channels;
    m->messages = check->messages;
    if (log_missing > 0) {
        (void)tf_why(text, "%" PRIu64 " unreadable changes", log_missing);
        tf_check_add_text(check, TF_CHECK_LOG, 0, 0, text);
    }
    if ((check->kinds & ~(1u << TF_CHECK_LOST)) != 0 && !w->config->damaged_too) {
        (void)tf_why(why, "the store is damaged; " DAMAGED_TOO);
        return TF_ERR_DAMAGED;
    }
    return TF_OK;
}

/* -- the manifest -------------------------------------------------------------------------------------------------- */

static void fill_manifest(tf_manifest *m)
{
    char utc[TF_MOMENT_TEXT_MAX];
    (void)snprintf(m->twofold, sizeof(m->twofold), "%s", TF_VERSION);
    (void)snprintf(m->created, sizeof(m->created), "%.19sZ", tf_moment_text(tf_edge_wall_ms(), utc));
}

static tf_err write_manifest(const tf_files *files, tf_manifest *m)
{
    char text[TF_MANIFEST_MAX];
    tf_file *file = NULL;
    tf_err err = tf_manifest_sum(files, TF_MANIFEST_DB, NULL, NULL, m);
    if (err != TF_OK) {
        return err;
    }
    fill_manifest(m);
    size_t len = tf_manifest_format(m, text);
    err = tf_files_open(files, MANIFEST_NEW, TF_FILE_CREATE, &file);
    if (err == TF_OK) {
        err = tf_files_write(files, file, 0, tf_slice_of(text, len));
    }
    if (err == TF_OK) {
        err = tf_files_sync(files, file);
    }
    tf_files_close(files, file);
    if (err == TF_OK) {
        err = files->table->rename(files->ctx, MANIFEST_NEW, TF_MANIFEST_NAME);
    }
    return err == TF_OK ? files->table->sync_dir(files->ctx, "") : err;
}

/* -- all of it ----------------------------------------------------------------------------------------------------- */

static tf_err open_backup(work *w, char why[TF_WHY_MAX])
{
    const char *path = w->config->backup;
    bool exists = false;
    if (!tf_folder_is_empty(path, &exists)) {
        return tf_why(why, "%s is not an empty directory; back up to a new or empty one", path);
    }
    w->made = !exists;
    tf_err err = exists ? TF_OK : tf_directory_make(path, why);
    return err == TF_OK ? tf_folder_open(&w->to, path, TF_MANIFEST_DB, w->config->mem, why) : err;
}

static tf_err write_all(work *w, tf_manifest *out, tf_check_report *check, char why[TF_WHY_MAX])
{
    tf_err err = open_store(w, why);
    if (err == TF_OK) {
        err = open_backup(w, why);
    }
    if (err == TF_OK) {
        err = find_needed(w, why);
    }
    if (err == TF_OK) {
        err = copy_all(w, why);
    }
    if (err == TF_OK && w->is_short) {
        err = copy_rest(w, why);
    }
    if (err == TF_OK) {
        err = check_copy(w, check, out, why);
    }
    if (err == TF_OK) {
        err = tf_folder_finish_db(&w->to, why);
    }
    if (err == TF_OK && w->config->copy_files != NULL) {
        err = w->config->copy_files(w->config->ctx, why);
    }
    if (err != TF_OK) {
        return err;
    }
    err = write_manifest(&w->to.files, out);
    return err == TF_OK ? TF_OK : tf_why_failed(err, w->config->backup, why);
}

static void undo(work *w)
{
    tf_folder_drop_db(&w->to);
    tf_folder_remove(&w->to, MANIFEST_NEW);
    tf_folder_remove(&w->to, TF_MANIFEST_NAME);
    if (w->config->remove_files != NULL) {
        w->config->remove_files(w->config->ctx);
    }
    if (w->made) {
        (void)rmdir(w->config->backup);
    }
}

tf_err tf_backup_write(const tf_backup_config *config, tf_manifest *out, tf_check_report *check, char why[TF_WHY_MAX])
{
    work w = {.config = config, .check = check};
    *out = (tf_manifest){.size = 0};
    memset(check, 0, sizeof(*check));
    tf_err err = write_all(&w, out, check, why);
    if (err != TF_OK && w.to.disk != NULL) {
        undo(&w);
    }
    if (err == TF_ERR_FULL) {
        (void)tf_why(why, "%s: no space left on the disk", config->backup);
    }
    tf_folder_close(&w.to);
    tf_folder_close(&w.from);
    return err;
}
