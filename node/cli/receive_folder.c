#include "node/cli/receive_folder.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DRAFTS ".twofold"
#define DRAFT_MODE 0600
#define FOLDER_FLAGS (O_RDONLY | O_DIRECTORY | O_CLOEXEC)
#define BACKUP_STEM_MAX (TF_FILE_NAME_MAX - TF_HASH_SHORT_DIGITS - (sizeof(".~~") - 1))

static int error_of(int result)
{
    return result < 0 ? errno : 0;
}

/* EINVAL: the file system has no sync. */
static int sync_file(int fd)
{
    return fsync(fd) == 0 || errno == EINVAL ? 0 : errno;
}

/* Opens a folder in another, and creates it if it is missing. Returns -1 with errno. */
static int open_folder(int parent, const char *name, mode_t mode, int flags)
{
    const int fd = openat(parent, name, FOLDER_FLAGS | flags);
    if (fd >= 0 || errno != ENOENT) {
        return fd;
    }
    errno = mkdirat(parent, name, mode) == 0 || errno == EEXIST ? sync_file(parent) : errno;
    return errno == 0 ? openat(parent, name, FOLDER_FLAGS | flags) : -1;
}

/* Like open_folder, with all missing parents. It cuts `path` short. */
static int open_path(char *path)
{
    size_t len = strlen(path);
    const size_t end = len;
    int fd = open(path, FOLDER_FLAGS);
    while (fd < 0 && errno == ENOENT && len > 0) {
        char *slash = strrchr(path, '/');
        const char *parent = ".";
        len = 0;
        if (slash != NULL) {
            *slash = '\0';
            len = (size_t)(slash - path);
            parent = len > 0 ? path : "/";
        }
        fd = open(parent, FOLDER_FLAGS);
    }
    for (const char *name = path + len; fd >= 0 && name < path + end; name += strlen(name) + 1) {
        if (*name != '\0') {
            const int inner = open_folder(fd, name, ACCESSPERMS, 0);
            const int error = errno;
            (void)close(fd);
            fd = inner;
            errno = error;
        }
    }
    return fd;
}

int tf_destination_open(tf_destination *folder, const char *path)
{
    char copy[PATH_MAX];
    *folder = (tf_destination){.root = -1, .drafts = -1, .umask = umask(0)};
    (void)umask(folder->umask);
    if (snprintf(copy, sizeof(copy), "%s", path) >= (int)sizeof(copy)) {
        return ENAMETOOLONG;
    }
    folder->root = open_path(copy);
    if (folder->root < 0) {
        return errno;
    }
    return error_of(faccessat(folder->root, ".", W_OK, 0));
}

static void close_unsynced(tf_destination *folder)
{
    while (folder->unsynced_count > 0) {
        (void)close(folder->unsynced[--folder->unsynced_count].fd);
    }
}

void tf_destination_close(tf_destination *folder)
{
    close_unsynced(folder);
    if (folder->drafts >= 0) {
        (void)close(folder->drafts);
    }
    if (folder->root >= 0) {
        (void)close(folder->root);
    }
}

bool tf_destination_was_used(const tf_destination *folder)
{
    return faccessat(folder->root, DRAFTS, F_OK, 0) == 0;
}

int tf_destination_prepare(tf_destination *folder)
{
    folder->drafts = open_folder(folder->root, DRAFTS, S_IRWXU, O_NOFOLLOW);
    return error_of(folder->drafts);
}

/* -- batches ------------------------------------------------------------------------------------------------------- */

/* Without a lock, another receiver could restart a draft between its hash and its rename. */
void tf_destination_begin(const tf_destination *folder)
{
    (void)flock(folder->drafts, LOCK_EX);
}

void tf_destination_end(const tf_destination *folder)
{
    (void)flock(folder->drafts, LOCK_UN);
}

/* -1: it is not open. */
static int find_unsynced(const tf_destination *folder, const char *name)
{
    for (size_t i = 0; i < folder->unsynced_count; i++) {
        if (strcmp(folder->unsynced[i].name, name) == 0) {
            return folder->unsynced[i].fd;
        }
    }
    return -1;
}

/* Returns fd, which may be -1. */
static int add_unsynced(tf_destination *folder, const char *name, int fd)
{
    if (fd >= 0) {
        TF_ASSERT(folder->unsynced_count < TF_RECEIVE_BATCH_MAX);
        tf_destination_entry *entry = &folder->unsynced[folder->unsynced_count++];
        entry->fd = fd;
        (void)snprintf(entry->name, sizeof(entry->name), "%s", name);
    }
    return fd;
}

int tf_destination_sync(tf_destination *folder)
{
    int error = 0;
    for (size_t i = 0; error == 0 && i < folder->unsynced_count; i++) {
        error = sync_file(folder->unsynced[i].fd);
    }
    close_unsynced(folder);
    if (error == 0 && folder->has_new_draft) {
        error = sync_file(folder->drafts);
    }
    folder->has_new_draft = false;
    return error;
}

/* -- drafts -------------------------------------------------------------------------------------------------------- */

/* Returns -1 with errno. A draft has its file's mode if a crash came just before its rename. */
static int open_draft(tf_destination *folder, const tf_arrival *arrival)
{
    const char *name = arrival->draft.text;
    int fd = find_unsynced(folder, name);
    if (fd >= 0) {
        return fd;
    }
    const int flags = O_RDWR | O_NOFOLLOW | O_CLOEXEC | (arrival->part.offset == 0 ? O_CREAT : 0);
    fd = openat(folder->drafts, name, flags, DRAFT_MODE);
    if (fd < 0 && errno == EACCES) {
        (void)fchmodat(folder->drafts, name, DRAFT_MODE, 0);
        fd = openat(folder->drafts, name, flags, DRAFT_MODE);
    }
    return add_unsynced(folder, name, fd);
}

static int write_at(int fd, tf_slice body, uint64_t offset)
{
    for (size_t done = 0; done < body.len;) {
        const ssize_t written = pwrite(fd, body.data + done, body.len - done, (off_t)(offset + done));
        if (written < 0) {
            return errno;
        }
        done += (size_t)written;
    }
    /* The drafts of a batch then reach the disk together, and not one sync after another. */
    (void)sync_file_range(fd, (off_t)offset, (off_t)body.len, SYNC_FILE_RANGE_WRITE);
    return 0;
}

static int verify(const tf_destination *folder, int fd, tf_arrival *arrival)
{
    tf_hash hash;
    const int error = tf_hash_of_file(fd, UINT64_MAX, &hash, NULL, NULL);
    arrival->is_whole = error == 0 && strcmp(hash.text, arrival->part.sha256.text) == 0;
    if (arrival->is_whole) { /* FAT and some network file systems refuse this, and have one mode for all files */
        (void)fchmod(fd, (arrival->part.mode & ~folder->umask) | S_IRUSR);
    }
    return error;
}

/* Waiting for room would then stop the other files for good. Some file systems state no size. */
static bool can_never_fit(const tf_destination *folder, uint64_t size)
{
    struct statvfs disk;
    return size > TF_PART_BYTES && fstatvfs(folder->drafts, &disk) == 0 && disk.f_blocks > 0 &&
           size > (uint64_t)disk.f_blocks * disk.f_frsize;
}

int tf_destination_write(tf_destination *folder, tf_arrival *arrival, tf_slice body)
{
    const tf_file_part *part = &arrival->part;
    struct stat draft;
    if (can_never_fit(folder, part->size)) {
        arrival->fault = "it is larger than the folder's file system";
        return 0;
    }
    const int fd = open_draft(folder, arrival);
    if (fd < 0 || fstat(fd, &draft) != 0) {
        return errno == ENOENT && part->offset > 0 ? 0 : errno;
    }
    if (part->offset > (uint64_t)draft.st_size) {
        return 0;
    }
    const bool is_last = tf_file_part_is_last(part);
    const bool has_older_data = draft.st_size > 0 && (is_last || (part->is_latest && part->offset == 0));
    folder->has_new_draft |= part->offset == 0 && !is_last;
    int error = write_at(fd, body, part->offset);
    if (error == 0 && has_older_data) {
        error = error_of(ftruncate(fd, (off_t)(part->offset + body.len)));
    }
    return error == 0 && is_last ? verify(folder, fd, arrival) : error;
}

/* -- whole files --------------------------------------------------------------------------------------------------- */

/* The hash stays empty if there is no regular file of that name. */
static int hash_existing(int parent, const char *name, tf_hash *out)
{
    struct stat file;
    *out = (tf_hash){};
    if (fstatat(parent, name, &file, AT_SYMLINK_NOFOLLOW) != 0 || !S_ISREG(file.st_mode)) {
        return 0;
    }
    const int fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return errno == ENOENT ? 0 : errno;
    }
    const int error = tf_hash_of_file(fd, UINT64_MAX, out, NULL, NULL);
    (void)close(fd);
    return error;
}

static void backup_name(const char *name, const tf_hash *hash, char out[TF_FILE_NAME_MAX + 1])
{
    size_t len = strnlen(name, BACKUP_STEM_MAX);
    while (((uint8_t)name[len] & 0xc0) == 0x80) { /* within a character */
        len--;
    }
    memcpy(out, name, len);
    (void)snprintf(out + len, TF_FILE_NAME_MAX + 1 - len, ".~%.*s~", TF_HASH_SHORT_DIGITS, hash->text);
}

/* In a queue, an earlier file of the same name is no outdated version. */
static int rename_draft(const tf_destination *folder, int parent, const tf_arrival *arrival)
{
    const tf_file_part *part = &arrival->part;
    tf_hash earlier = {};
    int error = part->is_latest ? 0 : hash_existing(parent, part->name, &earlier);
    if (error == 0 && earlier.text[0] != '\0' && strcmp(earlier.text, part->sha256.text) != 0) {
        char backup[TF_FILE_NAME_MAX + 1];
        backup_name(part->name, &earlier, backup);
        error = renameat(parent, part->name, parent, backup) == 0 || errno == ENOENT ? 0 : errno;
    }
    return error != 0 ? error : error_of(renameat(folder->drafts, arrival->draft.text, parent, part->name));
}

/* After a crash or a restore, the last parts of a file can come again when it is in place. */
static int find_earlier_copy(int parent, tf_arrival *arrival)
{
    const tf_file_part *part = &arrival->part;
    char backup[TF_FILE_NAME_MAX + 1];
    tf_hash hash;
    backup_name(part->name, &part->sha256, backup);
    int error = hash_existing(parent, part->name, &hash);
    if (error == 0 && !part->is_latest && strcmp(hash.text, part->sha256.text) != 0) {
        error = hash_existing(parent, backup, &hash);
    }
    if (strcmp(hash.text, part->sha256.text) != 0) {
        arrival->fault = "parts are missing or damaged; repeat `twofold send` with --again";
    }
    return error;
}

/* The sender chooses the name, so these concern one file, and must not stop the others. */
static const char *fault_of_name(int error)
{
    switch (error) {
    case EISDIR:
    case ENOTEMPTY:
    case EBUSY:
        return "a folder or a mount point has that name";
    case ENOTDIR:
    case ELOOP:
        return "its subfolder is a file or a link";
    case EINVAL:
    case EILSEQ:
    case ENAMETOOLONG:
        return "the file system does not accept that name";
    default:
        return NULL;
    }
}

int tf_destination_place(tf_destination *folder, tf_arrival *arrival)
{
    const char *name = arrival->subfolder[0] != '\0' ? arrival->subfolder : ".";
    int parent = find_unsynced(folder, name);
    if (parent < 0) {
        parent = add_unsynced(folder, name, open_folder(folder->root, name, ACCESSPERMS, O_NOFOLLOW));
    }
    int error = error_of(parent);
    if (error == 0 && arrival->fault == NULL) {
        error = arrival->is_whole ? rename_draft(folder, parent, arrival) : find_earlier_copy(parent, arrival);
    }
    if (error != 0) {
        arrival->fault = fault_of_name(error);
        if (arrival->fault == NULL) {
            return error;
        }
    }
    if (arrival->fault != NULL || !arrival->is_whole) {
        (void)unlinkat(folder->drafts, arrival->draft.text, 0);
    }
    return 0;
}
