#include "node/cli/send_file.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#define CHANGED "it changed while it was sent, so nobody gets it; send it again"

static const char *check_kind(tf_send_file *file)
{
    if (fstat(file->fd, &file->opened) != 0) {
        return strerror(errno);
    }
    if (S_ISDIR(file->opened.st_mode)) {
        return "it is a folder; pack it with tar";
    }
    /* The files of /proc and /sys take no blocks, and their sizes say nothing. */
    uint8_t end[2];
    const off_t size = file->opened.st_size;
    struct stat now;
    const bool has_false_size = S_ISREG(file->opened.st_mode) && file->opened.st_blocks == 0 &&
                                pread(file->fd, end, sizeof(end), size > 0 ? size - 1 : 0) != (size > 0 ? 1 : 0) &&
                                fstat(file->fd, &now) == 0 && now.st_size == size;
    if (!S_ISREG(file->opened.st_mode) || has_false_size) {
        return "it is not a regular file; copy it to one first";
    }
    return (uint64_t)size > TF_FILE_BYTES_MAX ? "it is larger than 10 TB" : NULL;
}

const char *tf_send_file_open(tf_send_file *file, const char *path)
{
    *file = (tf_send_file){.fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)};
    if (file->fd < 0) {
        return strerror(errno);
    }
    const char *fault = check_kind(file);
    if (fault != NULL) {
        tf_send_file_close(file);
    }
    return fault;
}

void tf_send_file_close(tf_send_file *file)
{
    (void)close(file->fd);
    file->fd = -1;
}

static bool was_written(const struct stat *before, const struct stat *now)
{
    return now->st_size != before->st_size || now->st_mtim.tv_sec != before->st_mtim.tv_sec ||
           now->st_mtim.tv_nsec != before->st_mtim.tv_nsec;
}

const char *tf_send_file_read(tf_send_file *file, const tf_file_part *part, uint8_t body[TF_PART_BYTES])
{
    struct stat now;
    const ssize_t got = pread(file->fd, body, tf_file_part_len(part), (off_t)part->offset);
    if (got < 0 || fstat(file->fd, &now) != 0) {
        return strerror(errno);
    }
    file->has_grown = now.st_size > file->opened.st_size;
    if ((size_t)got != tf_file_part_len(part) || (file->has_grown && part->is_latest)) {
        return CHANGED;
    }
    if (!tf_file_part_is_last(part) || !was_written(&file->opened, &now)) {
        return NULL;
    }
    tf_hash hash;
    const int error = tf_hash_of_file(file->fd, part->size, &hash, NULL, NULL);
    if (error != 0) {
        return strerror(error);
    }
    return strcmp(hash.text, part->sha256.text) == 0 ? NULL : CHANGED;
}
