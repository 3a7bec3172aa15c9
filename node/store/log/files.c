#include "node/store/log/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>

#include "node/store/log/async_write.h"
#include "node/store/log/file_lock.h"
#include "node/sys/edge_mem.h"
#include "proto/wire.h"

/* Written at a time. Larger writes make the kernel cache the file in larger units, and every commit dirties a whole one. */
#define ZEROS 4096u
#define ZERO_PARTS 256u /* of DIRECT_MAX bytes, in one direct write of zeros */
#define SECTOR 512u
#define DIRECT_MAX TF_ASYNC_WRITE_MAX /* larger commits gain little, and are likely to be read again from the cache */

struct tf_file {
    tf_list_node in_disk;
    tf_file_name name;
    int fd; /* -1 for a lock, and while it is suspended */
    int access;
    struct timespec modified; /* when it was suspended */
    tf_file_lock lock;
    bool is_lock;
    bool may_be_direct;
    bool may_be_async;
    bool is_direct; /* O_DIRECT is set */
};

struct tf_disk_files {
    const tf_mem *mem;
    int dir; /* -1: suspended */
    tf_async_writer *async;
    pthread_mutex_t mutex; /* for the list */
    tf_list files;
};

tf_err tf_files_err(int error)
{
    switch (error) {
    case 0:
        return TF_OK;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return TF_ERR_FULL;
    case ENOENT:
    case ENOTDIR:
        return TF_ERR_CLOSED;
    case EEXIST:
    case EWOULDBLOCK:
        return TF_ERR_USAGE;
    case ENOMEM:
        return TF_ERR_NOMEM;
    default:
        return TF_ERR_IO;
    }
}

static tf_err failed(void)
{
    tf_err err = tf_files_err(errno);
    return err == TF_OK ? TF_ERR_IO : err; /* a call that failed has an errno */
}

/* Of what gives -1 on an error. */
static tf_err outcome(int result)
{
    return result < 0 ? failed() : TF_OK;
}

static void close_fd(int fd)
{
    int error = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = error;
}

/* -- files --------------------------------------------------------------------------------------------------------- */

static int flags_of(tf_file_how how)
{
    switch (how) {
    case TF_FILE_READ:
        return O_RDONLY;
    case TF_FILE_WRITE:
    case TF_FILE_COMMITS:
        return O_RDWR;
    case TF_FILE_CREATE:
        return O_RDWR | O_CREAT | O_EXCL;
    case TF_FILE_ANY:
        return O_RDWR | O_CREAT;
    }
    TF_UNREACHABLE();
}

static tf_file *file_new(tf_disk_files *disk, const char *name)
{
    tf_file *file = tf_alloc(disk->mem, sizeof(*file));
    if (file == NULL) {
        errno = ENOMEM;
        return NULL;
    }
    file->fd = -1;
    (void)snprintf(file->name.text, sizeof(file->name.text), "%s", name);
    (void)pthread_mutex_lock(&disk->mutex);
    tf_list_append(&disk->files, &file->in_disk);
    (void)pthread_mutex_unlock(&disk->mutex);
    return file;
}

static void disk_close(void *ctx, tf_file *file)
{
    tf_disk_files *disk = ctx;
    (void)pthread_mutex_lock(&disk->mutex);
    tf_list_remove(&file->in_disk);
    (void)pthread_mutex_unlock(&disk->mutex);
    tf_file_lock_release(&file->lock);
    close_fd(file->fd);
    tf_free(disk->mem, file, sizeof(*file));
}

static tf_err disk_open(void *ctx, const char *name, tf_file_how how, tf_file **out)
{
    tf_disk_files *disk = ctx;
    tf_file *file = file_new(disk, name);
    if (file == NULL) {
        return TF_ERR_NOMEM;
    }
    file->access = flags_of(how) & O_ACCMODE;
    file->fd = openat(disk->dir, name, flags_of(how) | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file->fd < 0) {
        tf_err err = failed();
        disk_close(disk, file);
        return err;
    }
    file->may_be_direct = how == TF_FILE_COMMITS;
    file->may_be_async = file->may_be_direct && tf_async_write_is_durable(file->fd);
    if (file->may_be_direct) { /* an asynchronous write is declined where the cache has a page */
        (void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_DONTNEED);
    }
    *out = file;
    return TF_OK;
}

static tf_err disk_read_at(void *ctx, tf_file *file, uint64_t offset, void *out, size_t len, size_t *got)
{
    (void)ctx;
    size_t done = 0;
    while (done < len) {
        ssize_t n = pread(file->fd, (uint8_t *)out + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0) {
            return failed();
        }
        if (n == 0) {
            break;
        }
        done += (size_t)n;
    }
    *got = done;
    return TF_OK;
}

/* Takes what was written from the front of the parts; returns the index of the first that has bytes left. */
static size_t advance(struct iovec *parts, size_t first, size_t count, size_t written)
{
    while (first < count && written >= parts[first].iov_len) {
        written -= parts[first++].iov_len;
    }
    if (first < count) {
        parts[first].iov_base = (uint8_t *)parts[first].iov_base + written;
        parts[first].iov_len -= written;
    }
    return first;
}

static tf_err write_all(const tf_file *file, uint64_t offset, struct iovec *left, size_t count)
{
    size_t first = advance(left, 0, count, 0);
    while (first < count) {
        ssize_t n = pwritev(file->fd, left + first, (int)(count - first), (off_t)offset);
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n <= 0) {
            errno = n == 0 ? EIO : errno;
            return failed();
        }
        offset += (uint64_t)n;
        first = advance(left, first, count, (size_t)n);
    }
    return TF_OK;
}

static bool set_direct(tf_file *file, bool direct)
{
    if (file->is_direct != direct && fcntl(file->fd, F_SETFL, direct ? O_DIRECT : 0) == 0) {
        file->is_direct = direct;
    }
    return file->is_direct == direct;
}

static bool suits_direct(const tf_file *file, uint64_t offset, const tf_slice *parts, size_t count)
{
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        len += parts[i].len;
    }
    return file->may_be_direct && len <= DIRECT_MAX && len % SECTOR == 0 && offset % SECTOR == 0;
}

static size_t gather(uint8_t out[DIRECT_MAX], const tf_slice *parts, size_t count)
{
    tf_writer w;
    tf_wr_init(&w, out, DIRECT_MAX);
    for (size_t i = 0; i < count; i++) {
        tf_wr_bytes(&w, parts[i]);
    }
    return tf_wr_len(&w);
}

/* Fails with errno EINVAL if the file system or the device does not support it. */
static tf_err write_direct(tf_file *file, uint64_t offset, const tf_slice *parts, size_t count)
{
    _Alignas(SECTOR) uint8_t bytes[DIRECT_MAX];
    struct iovec whole = {bytes, gather(bytes, parts, count)};
    return set_direct(file, true) ? write_all(file, offset, &whole, 1) : failed();
}

static tf_err disk_write_at(void *ctx, tf_file *file, uint64_t offset, const tf_slice *parts, size_t count)
{
    (void)ctx;
    struct iovec left[TF_FILE_PARTS_MAX];
    TF_ASSERT(count <= TF_FILE_PARTS_MAX);
    for (size_t i = 0; i < count; i++) {
        left[i] = (struct iovec){.iov_base = (void *)(uintptr_t)parts[i].data, .iov_len = parts[i].len};
    }
    if (suits_direct(file, offset, parts, count)) {
        tf_err err = write_direct(file, offset, parts, count);
        if (err == TF_OK || errno != EINVAL) {
            return err;
        }
        file->may_be_direct = false;
    }
    return set_direct(file, false) ? write_all(file, offset, left, count) : failed();
}

static bool disk_start_write(void *ctx, tf_file *file, uint64_t offset, const tf_slice parts[], size_t count, int event_fd)
{
    const tf_disk_files *disk = ctx;
    uint8_t *buffer = file->may_be_async ? tf_async_writer_admit(disk->async, tf_edge_now(), event_fd) : NULL;
    return buffer != NULL && suits_direct(file, offset, parts, count) && set_direct(file, true) &&
           tf_async_writer_start(disk->async, file->fd, offset, gather(buffer, parts, count));
}

static tf_err disk_finish_write(void *ctx, bool waits)
{
    const tf_disk_files *disk = ctx;
    return tf_async_writer_finish(disk->async, waits);
}

static tf_err disk_sync(void *ctx, tf_file *file)
{
    (void)ctx;
    return outcome(fdatasync(file->fd));
}

static tf_err disk_size(void *ctx, tf_file *file, uint64_t *out)
{
    (void)ctx;
    struct stat st;
    if (fstat(file->fd, &st) < 0) {
        return failed();
    }
    *out = (uint64_t)st.st_size;
    return TF_OK;
}

static tf_err disk_set_size(void *ctx, tf_file *file, uint64_t size)
{
    (void)ctx;
    return outcome(ftruncate(file->fd, (off_t)size));
}

/* Large direct writes take far less processor time than filling the cache, so they delay fewer commits. Returns the
 * number of bytes written. The caller writes the rest, and so meets a lasting error again. */
static uint64_t zero_directly(tf_file *file, uint64_t size)
{
    _Alignas(ZEROS) uint8_t zeros[DIRECT_MAX] = {0};
    struct iovec parts[ZERO_PARTS];
    uint64_t at = 0;
    for (bool works = set_direct(file, true); works && size - at >= DIRECT_MAX;) {
        size_t count = 0;
        for (; count < ZERO_PARTS && size - at >= (count + 1) * DIRECT_MAX; count++) {
            parts[count] = (struct iovec){zeros, DIRECT_MAX};
        }
        works = write_all(file, at, parts, count) == TF_OK;
        at += works ? count * DIRECT_MAX : 0;
    }
    (void)set_direct(file, false);
    return at;
}

/* The blocks first: that tells of a full disk before anything was written. A filesystem that cannot do that is told by
 * the zeros. */
static tf_err disk_allocate(void *ctx, tf_file *file, uint64_t size)
{
    static const uint8_t zeros[ZEROS];
    int error = posix_fallocate(file->fd, 0, (off_t)size);
    if (error != 0 && error != EOPNOTSUPP && error != EINVAL) {
        errno = error;
        return failed();
    }
    for (uint64_t at = zero_directly(file, size); at < size;) {
        const tf_slice part = tf_slice_of(zeros, size - at < ZEROS ? (size_t)(size - at) : ZEROS);
        tf_err err = disk_write_at(ctx, file, at, &part, 1);
        if (err != TF_OK) {
            return err;
        }
        at += part.len;
    }
    return TF_OK;
}

static tf_err disk_reserve(void *ctx, tf_file *file, uint64_t size)
{
    return posix_fallocate(file->fd, 0, (off_t)size) == 0 ? TF_OK : disk_allocate(ctx, file, size);
}

static void disk_uncache(void *ctx, tf_file *file)
{
    (void)ctx;
    (void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_DONTNEED);
    (void)posix_fadvise(file->fd, 0, 0, POSIX_FADV_RANDOM); /* read-ahead would use large units; see ZEROS */
}

/* -- names --------------------------------------------------------------------------------------------------------- */

static tf_err disk_remove(void *ctx, const char *name)
{
    const tf_disk_files *disk = ctx;
    return outcome(unlinkat(disk->dir, name, 0));
}

static tf_err disk_rename(void *ctx, const char *from, const char *to)
{
    const tf_disk_files *disk = ctx;
    return outcome(renameat(disk->dir, from, disk->dir, to));
}

static tf_err disk_make_dir(void *ctx, const char *folder)
{
    const tf_disk_files *disk = ctx;
    struct stat st;
    if (mkdirat(disk->dir, folder, 0700) == 0) {
        return TF_OK;
    }
    if (fstatat(disk->dir, folder, &st, 0) == 0 && S_ISDIR(st.st_mode)) {
        return TF_OK; /* also on a disk that cannot be written */
    }
    return failed();
}

static int open_folder(const tf_disk_files *disk, const char *folder)
{
    return openat(disk->dir, folder[0] == '\0' ? "." : folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static bool is_plain_file(int dir, const struct dirent *entry)
{
    struct stat st;
    if (entry->d_type != DT_UNKNOWN) {
        return entry->d_type == DT_REG;
    }
    return fstatat(dir, entry->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode);
}

static tf_err list_entries(DIR *dir, tf_file_name *out, size_t cap, size_t *count)
{
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            return errno == 0 ? TF_OK : failed();
        }
        size_t len = strlen(entry->d_name);
        if (len > TF_FILE_NAME_MAX || !is_plain_file(dirfd(dir), entry)) {
            continue;
        }
        if (*count < cap) {
            memcpy(out[*count].text, entry->d_name, len + 1);
        }
        ++*count;
    }
}

static tf_err disk_list(void *ctx, const char *folder, tf_file_name *out, size_t cap, size_t *count)
{
    int fd = open_folder(ctx, folder);
    if (fd < 0) {
        return failed();
    }
    DIR *dir = fdopendir(fd);
    if (dir == NULL) {
        close_fd(fd);
        return failed();
    }
    *count = 0;
    tf_err err = list_entries(dir, out, cap, count);
    int error = errno;
    (void)closedir(dir);
    errno = error;
    return err;
}

static tf_err disk_sync_dir(void *ctx, const char *folder)
{
    int fd = open_folder(ctx, folder);
    if (fd < 0) {
        return failed();
    }
    tf_err err = outcome(fsync(fd));
    close_fd(fd);
    return err;
}

static tf_err disk_free_bytes(void *ctx, uint64_t *out)
{
    const tf_disk_files *disk = ctx;
    struct statvfs st;
    if (fstatvfs(disk->dir, &st) < 0) {
        return failed();
    }
    *out = (uint64_t)st.f_bavail * st.f_frsize;
    return TF_OK;
}

/* The blocks that are reserved for root do not count. */
static bool disk_measure(void *ctx, uint64_t *size, uint64_t *free_bytes)
{
    const tf_disk_files *disk = ctx;
    struct statvfs st;
    if (fstatvfs(disk->dir, &st) < 0 || st.f_blocks == 0) {
        return false;
    }
    *size = ((uint64_t)st.f_blocks - st.f_bfree + st.f_bavail) * st.f_frsize;
    *free_bytes = (uint64_t)st.f_bavail * st.f_frsize;
    return true;
}

static tf_err disk_lock(void *ctx, const char *name, tf_file **out)
{
    tf_disk_files *disk = ctx;
    tf_file *file = file_new(disk, name);
    if (file == NULL) {
        return TF_ERR_NOMEM;
    }
    file->is_lock = true;
    if (!tf_file_lock_take(&file->lock, disk->dir, name, false)) {
        tf_err err = failed();
        disk_close(ctx, file);
        return err;
    }
    *out = file;
    return TF_OK;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_err tf_disk_files_new(tf_disk_files **out, const char *path, const tf_mem *mem)
{
    return tf_disk_files_new_at(out, AT_FDCWD, path, mem);
}

tf_err tf_disk_files_new_at(tf_disk_files **out, int at, const char *path, const tf_mem *mem)
{
    tf_disk_files *disk = tf_alloc(mem, sizeof(*disk));
    if (disk == NULL) {
        errno = ENOMEM;
        return TF_ERR_NOMEM;
    }
    *disk = (tf_disk_files){.mem = mem, .dir = openat(at, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (disk->dir < 0) {
        tf_err err = failed();
        tf_free(mem, disk, sizeof(*disk));
        return err;
    }
    (void)pthread_mutex_init(&disk->mutex, NULL);
    tf_list_init(&disk->files);
    disk->async = tf_async_writer_new();
    if (disk->async == NULL) {
        tf_disk_files_free(disk);
        return TF_ERR_NOMEM;
    }
    *out = disk;
    return TF_OK;
}

void tf_disk_files_free(tf_disk_files *disk)
{
    if (disk == NULL) {
        return;
    }
    tf_async_writer_free(disk->async);
    close_fd(disk->dir);
    (void)pthread_mutex_destroy(&disk->mutex);
    tf_free(disk->mem, disk, sizeof(*disk));
}

void tf_disk_files_suspend(tf_disk_files *disk)
{
    for (tf_list_node *node = disk->files.head.next; node != &disk->files.head; node = node->next) {
        tf_file *file = TF_CONTAINER(node, tf_file, in_disk);
        struct stat st;
        if (file->fd >= 0 && fstat(file->fd, &st) == 0) {
            file->modified = st.st_mtim;
        }
        tf_file_lock_release(&file->lock);
        close_fd(file->fd);
        file->fd = -1;
        file->is_direct = false;
    }
    close_fd(disk->dir);
    disk->dir = -1;
}

static bool reopen(const tf_disk_files *disk, tf_file *file)
{
    struct stat st;
    if (file->is_lock) {
        return tf_file_lock_take(&file->lock, disk->dir, file->name.text, false);
    }
    file->fd = openat(disk->dir, file->name.text, file->access | O_CLOEXEC | O_NOFOLLOW);
    if (file->fd < 0 || fstat(file->fd, &st) != 0) {
        return false;
    }
    return st.st_mtim.tv_sec == file->modified.tv_sec && st.st_mtim.tv_nsec == file->modified.tv_nsec;
}

bool tf_disk_files_resume(tf_disk_files *disk, int at, const char *path)
{
    disk->dir = openat(at, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_open = disk->dir >= 0;
    for (tf_list_node *node = disk->files.head.next; is_open && node != &disk->files.head; node = node->next) {
        is_open = reopen(disk, TF_CONTAINER(node, tf_file, in_disk));
    }
    return is_open;
}

bool tf_disk_files_set_locked(tf_disk_files *disk, bool is_locked)
{
    bool is_free = true;
    for (tf_list_node *node = disk->files.head.next; is_free && node != &disk->files.head; node = node->next) {
        tf_file *file = TF_CONTAINER(node, tf_file, in_disk);
        tf_file_lock_release(&file->lock);
        if (file->is_lock && is_locked) {
            is_free = reopen(disk, file);
        }
    }
    struct stat st;
    return is_free && fstat(disk->dir, &st) == 0 && st.st_nlink > 0;
}

void tf_disk_files_overwrite_in_place(const tf_disk_files *disk, const char *folder)
{
    int flags = 0;
    int fd = openat(disk->dir, folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    /* By syscall, because C libraries disagree on the type of ioctl's request. */
    if (syscall(SYS_ioctl, fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) == 0) {
        flags |= FS_NOCOW_FL;
        (void)syscall(SYS_ioctl, fd, FS_IOC_SETFLAGS, &flags);
    }
    close_fd(fd);
}

tf_files tf_disk_files_get(tf_disk_files *disk)
{
    static const tf_files_table table = {
        .open = disk_open,
        .close = disk_close,
        .read_at = disk_read_at,
        .write_at = disk_write_at,
        .sync = disk_sync,
        .size = disk_size,
        .set_size = disk_set_size,
        .allocate = disk_allocate,
        .reserve = disk_reserve,
        .uncache = disk_uncache,
        .remove = disk_remove,
        .rename = disk_rename,
        .make_dir = disk_make_dir,
        .list = disk_list,
        .sync_dir = disk_sync_dir,
        .free_bytes = disk_free_bytes,
        .lock = disk_lock,
        .start_write = disk_start_write,
        .finish_write = disk_finish_write,
        .measure = disk_measure,
    };
    return (tf_files){&table, disk};
}
