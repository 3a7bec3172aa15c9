#include "node/runtime/spool_dir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/base/name.h"
#include "node/store/log/log_file.h"
#include "node/sys/edge_mem.h"
#include "node/sys/secret_file.h"

#define SUFFIX ".spool"
#define TRASH ".twofold-removed" /* a spool gets this name first, so that a crash leaves no part of one */
#define MARK_SIZE 511            /* of the lock file of a program's spool; a script's lock has at most a process id */

static const char *path_in(char out[TF_PATH_MAX], const char *dir, const char *name)
{
    (void)snprintf(out, TF_PATH_MAX, "%.*s/%.32s", (int)TF_PATH_MAX - 64, dir, name);
    return out;
}

static void replace_all(char *text, char from, char to)
{
    while ((text = strchr(text, from)) != NULL) {
        *text++ = to;
    }
}

/* Empty unless the name ends in SUFFIX. */
static tf_slice stem_of(const char *name)
{
    const char *suffix = strrchr(name, '.');
    return tf_slice_of(name, suffix != NULL && strcmp(suffix, SUFFIX) == 0 ? (size_t)(suffix - name) : 0);
}

tf_err tf_spool_dir_open(tf_spool_dir *dir, const char *path, char why[TF_WHY_MAX])
{
    char absolute[TF_PATH_MAX]; /* the program may change its working directory */
    const tf_err err = tf_directory_make(path, why);
    if (err != TF_OK) {
        return err;
    }
    if (realpath(path, absolute) == NULL || strlen(absolute) >= sizeof(dir->path)) {
        return tf_why(why, "the path is too long, or cannot be resolved");
    }
    memcpy(dir->path, absolute, strlen(absolute) + 1);
    dir->fd = open(absolute, O_PATH | O_CLOEXEC);
    dir->spare_fd = dir->fd < 0 ? -1 : openat(dir->fd, "lock", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    dir->family_fd = dir->spare_fd < 0 ? -1 : memfd_create("twofold-spool", MFD_CLOEXEC);
    return dir->family_fd < 0 ? tf_why_failed(TF_ERR_IO, "cannot lock", why) : tf_spool_dir_lock(dir, why);
}

void tf_spool_dir_close(tf_spool_dir *dir)
{
    if (dir->path[0] != '\0') {
        tf_spool_dir_unlock(dir);
        (void)close(dir->family_fd);
        (void)close(dir->spare_fd);
        (void)close(dir->fd);
    }
}

bool tf_spool_dir_is_accessible(const char *path)
{
    return faccessat(AT_FDCWD, path, R_OK | X_OK, AT_EACCESS) == 0;
}

/* A hole needs no free space. Without the mark, the lock of each open channel still applies. */
void tf_spool_dir_mark_as_parent(const tf_spool_dir *dir)
{
    const int ignored = ftruncate(dir->lock.fd, MARK_SIZE);
    (void)ignored;
}

/* The outer lock is shared, so that several commands can each send one channel of a program's spool. */
static bool lock_outer(tf_spool_dir *dir)
{
    char path[TF_PATH_MAX];
    struct stat file;
    const bool is_marked = stat(path_in(path, dir->path, "../lock"), &file) == 0 && file.st_size == MARK_SIZE;
    if (stem_of(dir->path).len == 0 || !is_marked) {
        return true;
    }
    return tf_file_lock_take(&dir->outer_lock, AT_FDCWD, path, true) || errno != EWOULDBLOCK;
}

/* The spare descriptor is the last resort, because children inherit it, and so keep its lock if this process is killed. */
static bool lock_inner(tf_spool_dir *dir)
{
    if (fcntl(dir->family_fd, F_SETLK, &(struct flock){.l_type = F_WRLCK}) != 0) {
        return false;
    }
    (void)flock(dir->spare_fd, LOCK_UN); /* whoever has locked it has ended */
    if (tf_file_lock_take(&dir->lock, dir->fd, "lock", false)) {
        return true;
    }
    return errno == EACCES && tf_file_lock_take(&dir->lock, dir->spare_fd, NULL, false);
}

pid_t tf_spool_dir_holder(const tf_spool_dir *dir)
{
    struct flock record = {.l_type = F_WRLCK};
    (void)fcntl(dir->family_fd, F_GETLK, &record);
    return record.l_pid;
}

tf_err tf_spool_dir_lock(tf_spool_dir *dir, char why[TF_WHY_MAX])
{
    if (lock_outer(dir) && lock_inner(dir)) {
        return TF_OK;
    }
    tf_spool_dir_unlock(dir);
    if (errno != EWOULDBLOCK) {
        return tf_why_failed(TF_ERR_IO, "cannot lock", why);
    }
    (void)tf_why(why, "in use by another process or connection");
    return TF_ERR_AGAIN;
}

void tf_spool_dir_unlock(tf_spool_dir *dir)
{
    tf_file_lock_release(&dir->lock);
    tf_file_lock_release(&dir->outer_lock);
    (void)fcntl(dir->family_fd, F_SETLK, &(struct flock){.l_type = F_UNLCK});
}

const char *tf_spool_dir_path_of(const tf_spool_dir *dir, tf_slice channel, char out[TF_PATH_MAX])
{
    (void)snprintf(out, TF_PATH_MAX, "%s/%.*s" SUFFIX, dir->path, (int)channel.len, (const char *)channel.data);
    replace_all(out + strlen(dir->path) + 1, '/', '+');
    return out;
}

tf_err tf_spool_dir_check_spelling(const tf_spool_dir *dir, tf_slice channel, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX];
    char other[TF_PATH_MAX];
    if (faccessat(dir->fd, "LOCK", F_OK, 0) != 0) { /* the file system distinguishes case */
        return TF_OK;
    }
    const tf_spool_summary found = tf_spool_dir_summarize(tf_spool_dir_path_of(dir, channel, path));
    (void)tf_spool_dir_path_of(dir, tf_slice_str(found.channel), other);
    const bool differs_in_case = strcmp(path, other) != 0 && strcasecmp(path, other) == 0;
    if (differs_in_case && access(other, F_OK) == 0) {
        return tf_why(why, "has the channel '%s', and its file system ignores letter case", found.channel);
    }
    return TF_OK;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

void tf_spool_dir_remove(const tf_spool_dir *dir, tf_slice channel)
{
    char spool[TF_PATH_MAX];
    char path[TF_PATH_MAX];
    if (access(path_in(path, tf_spool_dir_path_of(dir, channel, spool), TF_SPOOL_REFUSED_FILE), F_OK) == 0) {
        return;
    }
    (void)nftw(path_in(path, dir->path, TRASH), remove_entry, 2, FTW_DEPTH | FTW_PHYS);
    if (rename(spool, path) == 0) {
        tf_sync_parent(path);
        (void)nftw(path, remove_entry, 2, FTW_DEPTH | FTW_PHYS);
    }
}

void tf_spool_dir_remove_unused(const tf_spool_dir *dir)
{
    char path[TF_PATH_MAX];
    if (!tf_spool_dir_summarize(dir->path).was_used && rmdir(path_in(path, dir->path, TF_LOG_FOLDER)) == 0) {
        (void)unlink(path_in(path, dir->path, TF_SPOOL_STATE_FILE));
    }
}

tf_spool_summary tf_spool_dir_summarize(const char *path)
{
    tf_spool_summary summary = {0};
    tf_disk_files *disk = NULL;
    if (tf_disk_files_new(&disk, path, tf_edge_mem()) == TF_OK) {
        const tf_files files = tf_disk_files_get(disk);
        summary = tf_spool_state_summarize(&files);
        tf_disk_files_free(disk);
    }
    return summary;
}

bool tf_spool_dir_has_nameless(const tf_spool_dir *dir)
{
    char path[TF_PATH_MAX];
    const bool has_file = access(path_in(path, dir->path, TF_SPOOL_STATE_FILE), F_OK) == 0;
    return has_file && tf_spool_dir_summarize(dir->path).channel[0] == '\0';
}

tf_err tf_spool_dir_each(const tf_spool_dir *dir, tf_spool_visit visit, void *ctx, char why[TF_WHY_MAX])
{
    char path[TF_PATH_MAX];
    DIR *entries = opendir(dir->path);
    if (entries == NULL) {
        return tf_why_failed(TF_ERR_IO, "cannot list", why);
    }
    tf_err err = TF_OK;
    for (struct dirent *entry; err == TF_OK && (entry = readdir(entries)) != NULL;) {
        replace_all(entry->d_name, '+', '/');
        const tf_slice channel = stem_of(entry->d_name);
        if (tf_channel_name_is_valid(channel)) {
            err = visit(ctx, channel, tf_spool_dir_path_of(dir, channel, path), why);
        }
    }
    (void)closedir(entries);
    const tf_spool_summary top = tf_spool_dir_summarize(dir->path);
    return err != TF_OK || top.channel[0] == '\0' ? err : visit(ctx, tf_slice_str(top.channel), dir->path, why);
}
