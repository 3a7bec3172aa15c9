#include "node/store/tools/repair.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/log/log_reader.h"

#define ASIDE_TRIES 1000
#define BUILDING TF_FOLDER_INDEX ".new" /* the new index, */
#define BUILT TF_FOLDER_INDEX TF_DB_REPAIRED /* and its name once it is complete */
#define SCRATCH TF_FOLDER_INDEX ".log"  /* an index of the segments alone */
#define PATCHED TF_FOLDER_INDEX ".patched" /* a copy of the old index with a new first page */
#define PAGE_BYTES 4096u
#define PAGE_COUNT_AT 28u /* in SQLite's header; 0 there means the size of the file */
#define COPY_BYTES 65536u

typedef struct work {
    const tf_repair_config *config;
    tf_repair_report *report;
    tf_check_report *saved; /* what the repair itself finds; in report->after, which is not yet in use */
    tf_folder store;
    char *why;
} work;

/* What a new index can be better at. Messages that are not there do not come back. */
static bool index_is_damaged(const tf_check_report *report)
{
    return tf_check_has(report, TF_CHECK_DAMAGED) || tf_check_has(report, TF_CHECK_NUMBERS) ||
           tf_check_has(report, TF_CHECK_KEYS) || tf_check_has(report, TF_CHECK_INDEX);
}

/* -- files --------------------------------------------------------------------------------------------------------- */

/* Renames a file of the store, if there is one. */
static tf_err move(const work *w, const char *from, const char *to)
{
    const tf_files *files = &w->store.files;
    tf_err err = files->table->rename(files->ctx, from, to);
    if (err != TF_OK && err != TF_ERR_CLOSED) {
        (void)tf_why(w->why, "%s/%s cannot be renamed to %s: %s", w->config->directory, from, to, strerror(errno));
        return TF_ERR_IO;
    }
    return TF_OK;
}

static tf_err sync_folder(const work *w, const char *folder)
{
    tf_err err = w->store.files.table->sync_dir(w->store.files.ctx, folder);
    return err == TF_OK ? TF_OK : tf_why_failed(err, w->config->directory, w->why);
}

static bool exists(const work *w, const char *name)
{
    char path[TF_REPAIR_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", w->config->directory, name);
    return access(path, F_OK) == 0;
}

/* Puts BUILT in the place of the index. While the store has none, no relay starts, and a repair continues here. */
static tf_err replace_index(const work *w)
{
    char aside[32];
    char aside_wal[40];
    int n = 1;
    do {
        (void)snprintf(aside, sizeof(aside), TF_FOLDER_INDEX ".damaged-%d", n++);
        (void)snprintf(aside_wal, sizeof(aside_wal), "%s-wal", aside);
    } while (n < ASIDE_TRIES && (exists(w, aside) || exists(w, aside_wal)));
    if (exists(w, TF_FOLDER_INDEX)) {
        (void)snprintf(w->report->aside, sizeof(w->report->aside), "%s/%s", w->config->directory, aside);
    }
    tf_err err = move(w, TF_FOLDER_INDEX, aside);
    err = err == TF_OK ? sync_folder(w, "") : err;
    err = err == TF_OK ? move(w, TF_FOLDER_INDEX "-wal", aside_wal) : err;
    if (err == TF_OK) {
        tf_folder_remove(&w->store, TF_FOLDER_INDEX); /* its other side files */
        err = sync_folder(w, "");
    }
    err = err == TF_OK ? move(w, BUILT, TF_FOLDER_INDEX) : err;
    return err == TF_OK ? sync_folder(w, "") : err;
}

static tf_err set_aside(const work *w, const tf_file_name *name)
{
    char aside[sizeof(name->text) + 8];
    (void)snprintf(aside, sizeof(aside), "%s.damaged", name->text);
    return move(w, name->text, aside);
}

/* The new index refers to no segment. The kept ones, and those that cannot be read whole, are left for the user to delete. */
static tf_err set_segments_aside(const work *w)
{
    const tf_log_reader_config config = {.files = w->store.files, .mem = w->config->mem};
    tf_log_reader *reader = NULL;
    tf_file_name *names = NULL;
    tf_file_name name;
    size_t count = 0;
    size_t room = 0;
    uint64_t number = 0;
    tf_err err = tf_log_reader_new(&reader, &config, w->why);
    const tf_log_contents log = err == TF_OK ? tf_log_reader_contents(reader) : (tf_log_contents){0};
    for (size_t i = 0; i < log.count && err == TF_OK; i++) {
        tf_log_file_name(log.files[i].number, &name);
        err = log.files[i].lost ? set_aside(w, &name) : TF_OK;
    }
    err = err == TF_OK ? tf_log_list(&config.files, config.mem, &names, &count, &room) : err;
    for (size_t i = 0; i < count && err == TF_OK && w->saved->left_out == 0; i++) {
        if (tf_log_kept_number(names[i].text, &number)) {
            tf_log_kept_name(number, &name);
            err = set_aside(w, &name);
        }
    }
    tf_free(config.mem, names, room * sizeof(*names));
    tf_log_reader_free(reader);
    return err;
}

/* -- the index ----------------------------------------------------------------------------------------------------- */

static tf_err open_db(const work *w, const char *name, bool read_only, tf_db **out)
{
    char path[TF_REPAIR_PATH_MAX];
    const tf_db_config config = {.path = path, .files = &w->store.files, .read_only = read_only, .mem = w->config->mem};
    (void)snprintf(path, sizeof(path), "%s/%s", w->config->directory, name);
    return tf_db_open(out, &config, w->why);
}

/* Copies a file of the store, with zeros for its bad sectors. TF_ERR_CLOSED: it is missing or empty. */
static tf_err copy_file(const work *w, const char *name, const char *copy_name)
{
    const tf_files *files = &w->store.files;
    uint8_t bytes[COPY_BYTES];
    tf_file *file = NULL;
    tf_file *copy = NULL;
    uint64_t size = 0;
    tf_err err = tf_files_open(files, name, TF_FILE_READ, &file);
    err = err == TF_OK ? files->table->size(files->ctx, file, &size) : err;
    err = err == TF_OK && size == 0 ? TF_ERR_CLOSED : err;
    err = err == TF_OK ? tf_files_open(files, copy_name, TF_FILE_CREATE, &copy) : err;
    for (uint64_t at = 0; at < size && err == TF_OK; at += sizeof(bytes)) {
        size_t len = size - at < sizeof(bytes) ? (size_t)(size - at) : sizeof(bytes);
        (void)tf_log_file_read(files, file, at, bytes, len);
        err = tf_files_write(files, copy, at, tf_slice_of(bytes, len));
    }
    tf_files_close(files, copy);
    tf_files_close(files, file);
    return err;
}

/* SQLite cannot open a file that is truncated, or whose first page is damaged. That page has only the header and the
 * schema, which are the same in every index, so a copy with the first page of BUILDING gives access to the rest. *out
 * stays NULL if that fails too. */
static tf_err open_patched(const work *w, tf_db **out)
{
    const tf_files *files = &w->store.files;
    uint8_t page[PAGE_BYTES];
    size_t len = 0;
    tf_file *model = NULL;
    tf_file *copy = NULL;
    tf_err err = copy_file(w, TF_FOLDER_INDEX, PATCHED);
    if (err == TF_ERR_CLOSED) {
        return TF_OK;
    }
    err = err == TF_OK ? copy_file(w, TF_FOLDER_INDEX "-wal", PATCHED "-wal") : err;
    err = err == TF_OK || err == TF_ERR_CLOSED ? tf_files_open(files, BUILDING, TF_FILE_READ, &model) : err;
    err = err == TF_OK ? tf_files_read(files, model, 0, page, sizeof(page), &len) : err;
    err = err == TF_OK ? tf_files_open(files, PATCHED, TF_FILE_WRITE, &copy) : err;
    memset(page + PAGE_COUNT_AT, 0, sizeof(uint32_t));
    err = err == TF_OK ? tf_files_write(files, copy, 0, tf_slice_of(page, len)) : err;
    tf_files_close(files, copy);
    tf_files_close(files, model);
    if (err != TF_OK) {
        (void)tf_why(w->why, "%s cannot be copied: %s", w->store.db_path, strerror(errno));
        return err;
    }
    err = open_db(w, PATCHED, true, out);
    return err == TF_ERR_DAMAGED ? TF_OK : err;
}

/* Copies the old index, with what the segments have of its losses. */
static tf_err merge(const work *w, tf_db *old, tf_db *fresh)
{
    tf_db *log = NULL;
    tf_db_salvage_config config = {.refers = true};
    tf_err err = tf_db_applied(old, &config.until);
    config.until = err == TF_OK ? config.until : UINT64_MAX;
    err = err == TF_OK || err == TF_ERR_DAMAGED ? open_db(w, SCRATCH, false, &log) : err;
    err = err == TF_OK ? tf_db_salvage_log(log, &config, w->saved, w->why) : err;
    /* Its findings are dropped, because the old index has most of what the segments lack. */
    *w->saved = (tf_check_report){.left_out = w->saved->left_out, .log_missing = w->saved->log_missing};
    err = err == TF_OK ? tf_db_repair(old, log, fresh, w->saved, w->why) : err;
    tf_db_free(log);
    tf_folder_remove(&w->store, SCRATCH);
    return err;
}

static tf_err apply_log(const work *w, tf_db *db)
{
    tf_err err = tf_db_salvage_log(db, &(tf_db_salvage_config){.until = UINT64_MAX}, w->saved, w->why);
    if (err == TF_OK && (err = tf_db_checkpoint(db, true)) != TF_OK) {
        (void)tf_why(w->why, "the index cannot be written: %s", tf_db_error_text(db));
    }
    return err;
}

/* Makes BUILDING. *copied: the messages that it has of the old index's range. */
static tf_err build(const work *w, uint64_t *copied)
{
    tf_db *old = NULL;
    tf_db *fresh = NULL;
    tf_err err = exists(w, TF_FOLDER_INDEX) ? open_db(w, TF_FOLDER_INDEX, true, &old) : TF_ERR_DAMAGED;
    err = err == TF_OK || err == TF_ERR_DAMAGED ? open_db(w, BUILDING, false, &fresh) : err;
    err = err == TF_OK && old == NULL ? open_patched(w, &old) : err;
    if (err == TF_OK && old != NULL) {
        err = merge(w, old, fresh);
    } else if (err == TF_OK) {
        tf_check_add_text(w->saved, TF_CHECK_INDEX, 0, 0, "the index is unreadable; rebuilding it from the commit log");
    }
    *copied = w->saved->messages;
    err = err == TF_OK ? apply_log(w, fresh) : err;
    tf_db_free(old);
    tf_db_free(fresh);
    tf_folder_remove(&w->store, PATCHED);
    return err;
}

/* `indexed`: unless UINT64_MAX, the old index is sound and has so many messages. It then stays unless more are found. */
static tf_err rebuild(const work *w, uint64_t indexed)
{
    uint64_t copied = 0;
    tf_folder_remove(&w->store, BUILT);
    tf_folder_remove(&w->store, BUILDING);
    tf_folder_remove(&w->store, SCRATCH);
    tf_folder_remove(&w->store, PATCHED);
    tf_err err = build(w, &copied);
    if (err != TF_OK || (indexed != UINT64_MAX && copied <= indexed)) {
        tf_folder_remove(&w->store, BUILDING);
        memset(w->saved, 0, sizeof(*w->saved));
        return err;
    }
    w->report->needed = true;
    err = move(w, BUILDING, BUILT);
    tf_folder_remove(&w->store, BUILDING); /* its side files */
    err = err == TF_OK ? sync_folder(w, "") : err;
    err = err == TF_OK ? replace_index(w) : err;
    return err == TF_OK ? set_segments_aside(w) : err;
}

/* A sound index only needs what the log has beyond it. */
static tf_err catch_up(const work *w)
{
    tf_db *db = NULL;
    w->report->needed = true;
    tf_err err = open_db(w, TF_FOLDER_INDEX, false, &db);
    err = err == TF_OK ? apply_log(w, db) : err;
    tf_db_free(db);
    return err;
}

/* -- all of it ----------------------------------------------------------------------------------------------------- */

/* The findings of the repair replace those of the check, except those about the log and SQLite's file. */
static void combine(tf_check_report *before, const tf_check_report *saved)
{
    size_t count = before->count;
    before->count = 0;
    before->found = 0;
    for (size_t i = 0; i < count; i++) {
        const tf_check_finding finding = before->findings[i];
        if (finding.kind == TF_CHECK_LOG || finding.kind == TF_CHECK_INDEX) {
            tf_check_add(before, &finding);
        }
    }
    for (size_t i = 0; i < saved->count; i++) {
        tf_check_add(before, &saved->findings[i]);
    }
    before->found += saved->found - saved->count;
    before->log_missing = saved->log_missing;
    before->left_out = saved->left_out;
}

static tf_err repair_parts(work *w)
{
    tf_check_report *before = &w->report->before;
    tf_err err = tf_check_open(&w->store, w->config->directory, w->config->mem, w->why);
    if (err == TF_OK && !exists(w, TF_FOLDER_INDEX) && exists(w, BUILT)) {
        w->report->needed = true;
        err = replace_index(w);
    }
    err = err == TF_OK ? tf_check_parts(&w->store, w->config->mem, before, w->why) : err;
    if (err != TF_OK || before->found == 0) {
        return err;
    }
    if (index_is_damaged(before) || before->has_bad_segment) {
        err = rebuild(w, UINT64_MAX);
    } else if (tf_check_has(before, TF_CHECK_LOST)) {
        err = rebuild(w, tf_check_has(before, TF_CHECK_LOG) ? UINT64_MAX : before->indexed);
    } else {
        err = catch_up(w);
    }
    if (err == TF_OK && w->report->needed) {
        w->report->replayed = w->saved->log_records;
        combine(before, w->saved);
    }
    return err;
}

tf_err tf_repair_store(const tf_repair_config *config, tf_repair_report *report, char why[TF_WHY_MAX])
{
    work w = {.config = config, .report = report, .saved = &report->after, .why = why};
    memset(report, 0, sizeof(*report));
    tf_err err = repair_parts(&w);
    tf_folder_close(&w.store);
    memset(&report->after, 0, sizeof(report->after));
    if (err == TF_OK) {
        err = tf_check_store(config->directory, config->mem, &report->after, why);
    }
    if (err == TF_OK && (index_is_damaged(&report->after) || tf_check_has(&report->after, TF_CHECK_LOG))) {
        (void)tf_why(why, "the store is still damaged");
        return TF_ERR_DAMAGED;
    }
    return err;
}
