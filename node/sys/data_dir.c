#include "node/sys/data_dir.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

tf_data_path tf_data_path_of(const char *directory, const char *name)
{
    return tf_data_path_with(directory, name, "");
}

tf_data_path tf_data_path_with(const char *directory, const char *name, const char *suffix)
{
    tf_data_path path;
    if (snprintf(path.text, sizeof(path.text), "%s/%s%s", directory, name, suffix) < 0) {
        path.text[0] = '\0';
    }
    return path;
}

tf_slice tf_data_read(const char *path, void *room, size_t cap)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return (tf_slice){NULL, 0};
    }
    const size_t len = fread(room, 1, cap, file);
    (void)fclose(file);
    return (tf_slice){room, len};
}

bool tf_data_delete(const char *path)
{
    if (access(path, F_OK) != 0 && errno == ENOENT) { /* on a read-only mount, unlink does not tell */
        return true;
    }
    if (unlink(path) != 0) {
        return false;
    }
    tf_sync_parent(path);
    return true;
}
