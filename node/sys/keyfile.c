#include "node/sys/keyfile.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "handshake/key_formats.h"
#include "node/sys/secret_file.h"

#define KEY_REMEDY "name the key file with -i, or with the option identity in a program"

#ifndef RENAME_NOREPLACE /* musl has neither this flag nor a wrapper for renameat2 */
#define RENAME_NOREPLACE 1
#endif

/* -- paths --------------------------------------------------------------------------------------------------------- */

/* An environment variable that holds an absolute path (XDG Base Directory: others are to be ignored). */
static const char *directory_of(const char *variable)
{
    const char *value = getenv(variable);
    return value != NULL && value[0] == '/' ? value : NULL;
}

static tf_err join(char out[TF_PATH_MAX], const char *directory, size_t len, const char *rest, char why[TF_WHY_MAX])
{
    int n = len < TF_PATH_MAX ? snprintf(out, TF_PATH_MAX, "%.*s%s", (int)len, directory, rest) : -1;
    return n >= 0 && (size_t)n < TF_PATH_MAX ? TF_OK : tf_why(why, "a path is longer than %u bytes", TF_PATH_MAX - 1);
}

static tf_err below_home(char out[TF_PATH_MAX], const char *variable, const char *home_rest, const char *rest,
                         const char *remedy, char why[TF_WHY_MAX])
{
    const char *directory = directory_of(variable);
    const char *home = directory_of("HOME");
    char both[64];
    if (directory != NULL) {
        return join(out, directory, strlen(directory), rest, why);
    }
    if (home == NULL) {
        return tf_why(why, "neither $%s nor $HOME is set to an absolute path: %s", variable, remedy);
    }
    (void)snprintf(both, sizeof(both), "%s%s", home_rest, rest);
    return join(out, home, strlen(home), both, why);
}

tf_err tf_keyfile_default_path(char out[TF_PATH_MAX], char why[TF_WHY_MAX])
{
    if (out == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    return below_home(out, "XDG_CONFIG_HOME", "/.config", "/twofold/key", KEY_REMEDY, why);
}

tf_err tf_data_default_path(char out[TF_PATH_MAX], char why[TF_WHY_MAX])
{
    if (out == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    const char *state = directory_of("STATE_DIRECTORY");
    if (state != NULL) {
        return join(out, state, strcspn(state, ":"), "", why); /* systemd separates several with colons */
    }
    return below_home(out, "XDG_STATE_HOME", "/.local/state", "/twofold", "name the data directory with --data", why);
}

static tf_err failed(char why[TF_WHY_MAX], const char *what, const char *path)
{
    int error = errno;
    (void)tf_why(why, "%s %s: %s", what, tf_quote(tf_slice_str(path)).text, strerror(error));
    errno = error;
    return TF_ERR_IO;
}

void tf_sync_parent(const char *path)
{
    char parent[TF_PATH_MAX];
    size_t end = strlen(path);
    while (end > 1 && path[end - 1] == '/') {
        end--;
    }
    const char *slash = memrchr(path, '/', end);
    size_t len = slash == NULL ? 0 : slash == path ? 1 : (size_t)(slash - path);
    if (join(parent, len == 0 ? "." : path, len == 0 ? 1 : len, "", NULL) != TF_OK) {
        return;
    }
    int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)fsync(fd); /* some file systems cannot; the file itself is synced */
        (void)close(fd);
    }
}

static tf_err make_one(const char *path, char why[TF_WHY_MAX])
{
    struct stat status;
    if (mkdir(path, S_IRWXU) == 0) {
        tf_sync_parent(path);
        return TF_OK;
    }
    if (errno != EEXIST) {
        return failed(why, "cannot create the directory", path);
    }
    if (stat(path, &status) != 0) {
        return failed(why, "cannot stat", path);
    }
    return S_ISDIR(status.st_mode) ? TF_OK : tf_why(why, "%s is not a directory", tf_quote(tf_slice_str(path)).text);
}

tf_err tf_directory_make(const char *path, char why[TF_WHY_MAX])
{
    if (path == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    char part[TF_PATH_MAX] = "";
    tf_err err = join(part, path, strlen(path), "", why);
    if (err == TF_OK && part[0] == '\0') {
        err = tf_why(why, "the directory path is empty");
    }
    for (char *at = part + 1; err == TF_OK && *at != '\0'; at++) {
        if (*at == '/' && at[1] != '/' && at[1] != '\0') {
            *at = '\0';
            err = make_one(part, why);
            *at = '/';
        }
    }
    return err != TF_OK ? err : make_one(part, why);
}

/* The directory that a file lies in, with all above it. */
static tf_err make_parent(const char *path, char why[TF_WHY_MAX])
{
    char parent[TF_PATH_MAX];
    tf_err err = join(parent, path, strlen(path), "", why);
    if (err != TF_OK) {
        return err;
    }
    char *slash = strrchr(parent, '/');
    if (slash == NULL || slash == parent) {
        return TF_OK;
    }
    *slash = '\0';
    return tf_directory_make(parent, why);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

/* A group that may read may also write, since Kubernetes grants both at each mount of a volume. A read-only mount is
 * how a container gets a secret, usually with mode 0644 or 0444, which the container cannot change. */
static bool is_exposed(int fd, mode_t mode)
{
    struct statvfs mount;
    const bool is_open = (mode & S_IRWXO) != 0 || (mode & (S_IRGRP | S_IWGRP)) == S_IWGRP;
    return is_open && (fstatvfs(fd, &mount) != 0 || (mount.f_flag & ST_RDONLY) == 0);
}

static tf_err read_identity(tf_identity **out, int fd, const char *path, char why[TF_WHY_MAX])
{
    struct stat status;
    if (fstat(fd, &status) != 0) {
        return failed(why, "cannot stat the key file", path);
    }
    tf_quoted name = tf_quote(tf_slice_str(path));
    if (!S_ISREG(status.st_mode)) {
        return tf_why(why, "%s is not a file", name.text);
    }
    tf_identity *identity = NULL;
    char text[TF_KEY_FILE_MAX];
    size_t len = 0;
    ssize_t got = 1;
    tf_err err = TF_OK;
    while (got > 0 && len < sizeof(text)) {
        got = read(fd, text + len, sizeof(text) - len);
        len += got > 0 ? (size_t)got : 0;
    }
    if (got < 0) {
        err = failed(why, "cannot read the key file", path);
        goto out;
    }
    err = tf_identity_parse(&identity, tf_slice_of(text, len));
    if (err != TF_OK) {
        (void)tf_why(why, "%s %s", name.text, tf_key_problem(tf_slice_of(text, len)));
    } else if (is_exposed(fd, status.st_mode)) {
        err = tf_why(why,
                     "the key file %s is accessible to other users (mode %04o): run 'chmod 600' on it, or mount FAT "
                     "and exFAT with umask=077",
                     name.text, (unsigned)(status.st_mode & 07777));
        tf_identity_free(identity);
    } else {
        *out = identity;
    }
out:
    tf_wipe(text, sizeof(text));
    return err;
}

tf_err tf_keyfile_load(tf_identity **out, const char *path, char why[TF_WHY_MAX])
{
    if (out == NULL || path == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return failed(why, "cannot open the key file", path);
    }
    tf_err err = read_identity(out, fd, path, why);
    (void)close(fd);
    return err;
}

/* -- writing ------------------------------------------------------------------------------------------------------- */

static bool write_all(int fd, const char *text, size_t len)
{
    while (len > 0) {
        ssize_t done = write(fd, text, len);
        if (done < 0 && errno == EINTR) {
            continue;
        }
        if (done <= 0) {
            return false;
        }
        text += done;
        len -= (size_t)done;
    }
    return true;
}

/* For file systems without hard links. */
static bool rename_new(const char *from, const char *to)
{
    if (errno == EEXIST) {
        return false;
    }
    if (syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0) {
        return true;
    }
    /* Some, such as exFAT through FUSE, lack that flag too. An empty file then claims the name. */
    int fd = errno == EEXIST ? -1 : open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0) {
        return false;
    }
    (void)close(fd);
    if (rename(from, to) == 0) {
        return true;
    }
    int error = errno;
    (void)unlink(to);
    errno = error;
    return false;
}

/* Under a name of its own; linked, not renamed, so that a file that is there is never replaced. */
static tf_err write_and_link(const char *path, char *temporary, tf_slice text, bool replaces, char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    int fd = mkostemp(temporary, O_CLOEXEC); /* mode 0600 */
    if (fd < 0) {
        return failed(why, "cannot write", temporary);
    }
    if (!write_all(fd, (const char *)text.data, text.len) || fsync(fd) != 0) {
        err = failed(why, "cannot write", temporary);
    } else if (replaces ? rename(temporary, path) != 0 : link(temporary, path) != 0 && !rename_new(temporary, path)) {
        err = errno == EEXIST
                  ? tf_why(why, "%s already exists; refusing to overwrite it", tf_quote(tf_slice_str(path)).text)
                  : failed(why, "cannot write", path);
    }
    (void)close(fd);
    (void)unlink(temporary);
    return err;
}

tf_err tf_keyfile_create(const char *path, const tf_identity *identity, char why[TF_WHY_MAX])
{
    if (path == NULL || identity == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    char text[TF_IDENTITY_TEXT_LEN + 1];
    tf_identity_format(identity, text);
    text[TF_IDENTITY_TEXT_LEN] = '\n';
    tf_err err = tf_secret_file_create(path, tf_slice_of(text, sizeof(text)), why);
    tf_wipe(text, sizeof(text));
    return err;
}

static tf_err write_secret(const char *path, tf_slice text, bool replaces, char why[TF_WHY_MAX])
{
    char temporary[TF_PATH_MAX];
    tf_err err = join(temporary, path, strlen(path), ".XXXXXX", why);
    err = err != TF_OK ? err : make_parent(path, why);
    err = err != TF_OK ? err : write_and_link(path, temporary, text, replaces, why);
    if (err == TF_OK) {
        tf_sync_parent(path);
    }
    return err;
}

tf_err tf_secret_file_create(const char *path, tf_slice text, char why[TF_WHY_MAX])
{
    return write_secret(path, text, false, why);
}

tf_err tf_secret_file_replace(const char *path, tf_slice text, char why[TF_WHY_MAX])
{
    return write_secret(path, text, true, why);
}

/* The user has not asked for the default key, so an error that names only a directory would be a surprise. */
static void explain_default_key(const char *path, char why[TF_WHY_MAX])
{
    char default_path[TF_PATH_MAX];
    if (why == NULL || tf_keyfile_default_path(default_path, NULL) != TF_OK || strcmp(path, default_path) != 0) {
        return;
    }
    char cause[TF_WHY_MAX];
    (void)tf_why(cause, "%s", why);
    (void)tf_why(why, "cannot save a new key: %s; set $XDG_CONFIG_HOME, or " KEY_REMEDY, cause);
}

tf_err tf_keyfile_load_or_create(tf_identity **out, const char *path, const tf_rand *rand, bool *made,
                                 char why[TF_WHY_MAX])
{
    if (out == NULL || path == NULL || rand == NULL || made == NULL) {
        return tf_why(why, "a required argument is NULL");
    }
    tf_identity *identity = NULL;
    *made = false;
    tf_err err = tf_keyfile_load(out, path, why);
    if (err != TF_ERR_IO || errno != ENOENT) {
        return err;
    }
    err = tf_identity_generate(&identity, rand);
    if (err != TF_OK) {
        (void)tf_why(why, "cannot generate a key: %s", tf_err_text(err));
        return err;
    }
    err = tf_keyfile_create(path, identity, why);
    if (err == TF_OK) {
        *made = true;
        *out = identity;
        return TF_OK;
    }
    tf_identity_free(identity);
    if (err == TF_ERR_USAGE) { /* Another process may have been faster: then its key is the one. */
        return tf_keyfile_load(out, path, why);
    }
    explain_default_key(path, why);
    return err;
}
