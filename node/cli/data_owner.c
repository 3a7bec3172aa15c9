/* Files that root creates in another user's data directory must belong to that user, or the relay cannot open them.
 * That user controls the directory, so links in it are never followed. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/cli/cli.h"
#include "node/relay/key_history.h"

static void give(const tf_cli_store *s, int fd, const char *name)
{
    struct stat status;
    bool ours = fstat(fd, &status) == 0 && status.st_uid == 0 &&
                (S_ISDIR(status.st_mode) || (S_ISREG(status.st_mode) && status.st_nlink == 1));
    if (ours && fchownat(fd, "", s->uid, s->gid, AT_EMPTY_PATH) != 0) {
        tf_complain(s->command, "cannot give %s to user %u: %s", name, (unsigned)s->uid, strerror(errno));
    }
}

static void give_file(const tf_cli_store *s, int directory, const char *name)
{
    int file = openat(directory, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (file >= 0) {
        give(s, file, name);
        (void)close(file);
    }
}

static void give_entries(const tf_cli_store *s, int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *list = fd < 0 ? NULL : fdopendir(fd);
    if (list == NULL) {
        (void)close(fd);
        return;
    }
    for (const struct dirent *entry; (entry = readdir(list)) != NULL;) {
        if (entry->d_name[0] != '.') {
            give_file(s, fd, entry->d_name);
        }
    }
    (void)closedir(list);
}

void tf_cli_note_owner(tf_cli_store *s, bool creating)
{
    char path[sizeof(s->path)];
    struct stat status;
    if (geteuid() != 0) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s", creating ? s->directory : s->path);
    while ((s->existing = open(path[0] != '\0' ? path : ".", O_PATH | O_DIRECTORY | O_CLOEXEC)) < 0) {
        char *slash = strrchr(path, '/');
        if (!creating || path[0] == '\0' || slash == path) {
            return;
        }
        *(slash != NULL ? slash : path) = '\0';
    }
    s->existing_len = strlen(path);
    bool prepared = creating && lstat(s->path, &status) == 0 && status.st_uid != 0; /* an empty store directory */
    if (prepared || (fstat(s->existing, &status) == 0 && status.st_uid != 0)) {
        s->uid = status.st_uid;
        s->gid = status.st_gid;
    } else {
        (void)close(s->existing);
    }
}

void tf_cli_give_file(const tf_cli_store *s, const char *path)
{
    if (s->uid != 0) {
        give_file(s, AT_FDCWD, path);
    }
}

void tf_cli_restore_owner(const tf_cli_store *s, bool with_store)
{
    char path[sizeof(s->path)];
    char *rest = NULL;
    int fd = s->existing;
    if (s->uid == 0) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s", (with_store ? s->path : s->directory) + s->existing_len);
    for (const char *name = strtok_r(path, "/", &rest); name != NULL; name = strtok_r(NULL, "/", &rest)) {
        int next = strcmp(name, "..") == 0 ? -1 : openat(fd, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        (void)close(fd);
        if (next < 0) {
            return;
        }
        fd = next;
        give(s, fd, name);
    }
    if (with_store) {
        give_entries(s, fd, ".");
        give_entries(s, fd, "log");
        give_file(s, fd, "../" TF_KEY_HISTORY_FILE);
    }
    (void)close(fd);
}
