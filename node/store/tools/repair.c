#include "node/store/tools/repair.h"

#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "node/store/tools/log_apply.h"

#define ASIDE_TRIES 1000
#define APPLY_LOOK_MS 500 /* the store tells when it has applied; a failure is looked for */

/* What a new index can be better at. Messages that are not there do not come back. */
static bool index_is_damaged(const tf_check_report *report)
{
    return tf_check_has(report, TF_CHECK_DAMAGED) || tf_check_has(report, TF_CHECK_NUMBERS) ||
           tf_check_has(report, TF_CHECK_KEYS) || tf_check_has(report, TF_CHECK_INDEX);
}

/* -- files --------------------------------------------------------------------------------------------------------- */

/* Renames the file with that suffix, if there is one. */
static tf_err move(const char *from, const char *to, const char *suffix, char why[TF_WHY_MAX])
{
    char old_name[TF_REPAIR_PATH_MAX + 8];
    char new_name[TF_REPAIR_PATH_MAX + 8];
    (void)snprintf(old_name, sizeof(old_name), "%s%s", from, suffix);
    (void)snprintf(new_name, sizeof(new_name), "%s%s", to, suffix);
    if (rename(old_name, new_name) != 0 && errno != ENOENT) {
        (void)tf_why(why, "%s cannot be renamed to %s: %s", old_name, new_name, strerror(errno));
        return TF_ERR_IO;
    }
    return TF_OK;
}

/* Renames a database of the store with its side files, durably. */
static tf_err move_db(const tf_folder *store, const char *from, const char *to, char why[TF_WHY_MAX])
{
    tf_err err = move(from, to, "-wal", why);
    err = err == TF_OK ? move(from, to, "-shm", why) : err;
    err = err == TF_OK ? move(from, to, "", why) : err;
    return err == TF_OK ? store->files.table->sync_dir(store->files.ctx, "") : err;
}

static void choose_aside(const char *path, char aside[TF_REPAIR_PATH_MAX])
{
    int n = 1;
    do {
        (void)snprintf(aside, TF_REPAIR_PATH_MAX, "%s.damaged-%d", path, n);
        n++;
    } while (n < ASIDE_TRIES && access(aside, F_OK) == 0);
}

/* The old index gets a second name, and its write-ahead log goes with it. Then the new one replaces it in one step, so
 * the store has an index at all times. */
static tf_err replace_index(const tf_folder *store, const char *fresh, const char *aside, char why[TF_WHY_MAX])
{
    if (link(store->db_path, aside) != 0) {
        (void)tf_why(why, "%s cannot be kept as %s: %s", store->db_path, aside, strerror(errno));
        return TF_ERR_IO;
    }
    tf_err err = move(store->db_path, aside, "-wal", why);
    err = err == TF_OK ? store->files.table->remove(store->files.ctx, TF_FOLDER_INDEX "-shm") : err;
    return err == TF_OK || err == TF_ERR_CLOSED ? move_db(store, fresh, store->db_path, why) : err;
}

/* -- the index ----------------------------------------------------------------------------------------------------- */

/* Saves the readable part of the index. On success its findings replace those of the check, except those about the log
 * and SQLite's file. They are collected in report->after, which is not yet in use. */
static tf_err salvage(const tf_folder *store, const tf_mem *mem, tf_repair_report *report, char why[TF_WHY_MAX])
{
    char fresh[TF_REPAIR_PATH_MAX];
    const tf_db_config config = {.path = store->db_path, .files = &store->files, .mem = mem};
    for (size_t i = 0; i < report->before.count; i++) {
        const tf_check_finding *finding = &report->before.findings[i];
        if (finding->kind == TF_CHECK_LOG || finding->kind == TF_CHECK_INDEX) {
            tf_check_add(&report->after, finding);
        }
    }
    (void)snprintf(fresh, sizeof(fresh), "%s.repair", store->db_path);
    tf_folder_remove(store, TF_FOLDER_INDEX ".repair"); /* left by an interrupted repair */
    tf_err err = tf_db_repair(&config, fresh, &report->after, why);
    err = err == TF_OK ? replace_index(store, fresh, report->aside, why) : err;
    if (err == TF_OK) {
        report->before = report->after;
    }
    memset(&report->after, 0, sizeof(report->after));
    return err;
}

/* Makes a new index from the segments, up to the first missing record. It gets its name only when it is complete. */
static tf_err rebuild(const tf_folder *store, const tf_mem *mem, tf_repair_report *report, char why[TF_WHY_MAX])
{
    char fresh[TF_REPAIR_PATH_MAX];
    const tf_db_config config = {.path = fresh, .files = &store->files, .mem = mem};
    tf_db *db = NULL;
    tf_log_apply_report log = {0};
    (void)snprintf(fresh, sizeof(fresh), "%s.new", store->db_path);
    tf_folder_remove(store, TF_FOLDER_INDEX ".new");
    tf_folder_remove(store, TF_FOLDER_INDEX); /* only its side files can be left */
    tf_err err = tf_db_open(&db, &config, why);
    if (err == TF_OK) {
        (void)tf_why(why, "the index cannot be rebuilt from the commit log; check the free disk space");
        err = tf_log_apply(db, &store->files, mem, &log, why);
    }
    report->replayed = log.records;
    tf_db_free(db);
    return err == TF_OK ? move_db(store, fresh, store->db_path, why) : err;
}

/* The new index refers to no segment. The kept ones belong to the old index, and are renamed for the user to delete. */
static void set_segments_aside(const char *directory)
{
    char name[TF_REPAIR_PATH_MAX];
    (void)snprintf(name, sizeof(name), "%s/" TF_LOG_FOLDER, directory);
    DIR *dir = opendir(name);
    if (dir == NULL) {
        return;
    }
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        const char *suffix = strrchr(entry->d_name, '.');
        if (suffix != NULL && strcmp(suffix, ".seg") == 0) {
            (void)snprintf(name, sizeof(name), "%s.damaged", entry->d_name);
            (void)renameat(dirfd(dir), entry->d_name, dirfd(dir), name);
        }
    }
    (void)closedir(dir);
}

static tf_err save_index(const tf_folder *store, const tf_mem *mem, tf_repair_report *report, char why[TF_WHY_MAX])
{
    if (access(store->db_path, F_OK) != 0) {
        return errno == ENOENT ? rebuild(store, mem, report, why) : tf_why_failed(TF_ERR_IO, store->db_path, why);
    }
    choose_aside(store->db_path, report->aside);
    tf_err err = salvage(store, mem, report, why);
    if (err == TF_ERR_DAMAGED) {
        tf_check_add_text(&report->before, TF_CHECK_INDEX, 0, 0,
                          "the index is unreadable; rebuilding it from the commit log");
        err = move_db(store, store->db_path, report->aside, why);
        err = err == TF_OK ? rebuild(store, mem, report, why) : err;
    }
    return err;
}

/* -- all of it ----------------------------------------------------------------------------------------------------- */

static tf_err save_parts(const tf_repair_config *config, tf_repair_report *report, char why[TF_WHY_MAX])
{
    tf_folder store = {0};
    tf_err err = tf_check_open(&store, config->directory, config->mem, why);
    if (err == TF_OK) {
        err = tf_check_parts(&store, config->mem, &report->before, why);
    }
    bool index = err == TF_OK && index_is_damaged(&report->before);
    report->needed = index || tf_check_has(&report->before, TF_CHECK_LOG);
    if (index) {
        err = save_index(&store, config->mem, report, why);
    }
    if (index && err == TF_OK) {
        set_segments_aside(config->directory);
    }
    tf_folder_close(&store);
    return err;
}

/* Until the index has all that the log has; a failure of the disk ends that. */
static tf_err wait_applied(tf_disk_store *disk, char why[TF_WHY_MAX])
{
    tf_store store = tf_disk_store_get(disk);
    struct pollfd fd = {.fd = tf_disk_store_fd(disk), .events = POLLIN};
    tf_store_event_type event;
    tf_store_stats stats;
    store.table->get_stats(store.ctx, &stats);
    while (stats.unapplied > 0 && stats.commits_failed == 0) {
        (void)poll(&fd, 1, APPLY_LOOK_MS);
        while (store.table->poll(store.ctx, &event)) {
            continue; /* nothing was submitted or asked for */
        }
        store.table->get_stats(store.ctx, &stats);
    }
    if (stats.unapplied == 0) {
        return TF_OK;
    }
    int error = tf_disk_store_errno(disk);
    (void)tf_why(why, "the index cannot be written: %s", strerror(error));
    return tf_files_err(error);
}

/* A start of the store moves what the log has into the index, passes over what it has lost, and renews epochs. */
static tf_err replay(const tf_repair_config *config, tf_repair_report *report, char why[TF_WHY_MAX])
{
    const tf_disk_store_config disk = {.directory = config->directory,
                                       .mem = config->mem,
                                       .rand = config->rand,
                                       .segment_size = config->segment_size};
    tf_disk_store *store = NULL;
    tf_err err = tf_disk_store_open(&store, &disk, why);
    if (err != TF_OK) {
        return err;
    }
    report->replayed += tf_disk_store_report(store)->replayed;
    report->new_epochs = tf_disk_store_report(store)->new_epochs;
    err = wait_applied(store, why);
    tf_disk_store_close(store);
    return err;
}

tf_err tf_repair_store(const tf_repair_config *config, tf_repair_report *report, char why[TF_WHY_MAX])
{
    memset(report, 0, sizeof(*report));
    tf_err err = save_parts(config, report, why);
    if (err == TF_OK && report->needed) {
        err = replay(config, report, why);
    }
    if (err == TF_OK) {
        err = tf_check_store(config->directory, config->mem, &report->after, why);
    }
    if (err == TF_OK && (index_is_damaged(&report->after) || tf_check_has(&report->after, TF_CHECK_LOG))) {
        (void)tf_why(why, "the store is still damaged");
        return TF_ERR_DAMAGED;
    }
    return err;
}
