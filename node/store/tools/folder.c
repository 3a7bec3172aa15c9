#include "node/store/tools/folder.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>

tf_err tf_folder_open(tf_folder *folder, const char *path, const char *db_name, const tf_mem *mem, char why[TF_WHY_MAX])
{
    folder->db_name = db_name;
    (void)snprintf(folder->db_path, sizeof(folder->db_path), "%s/%s", path, db_name);
    tf_err err = tf_disk_files_new(&folder->disk, path, mem);
    if (err != TF_OK) {
        return tf_why_failed(err, path, why);
    }
    folder->files = tf_disk_files_get(folder->disk);
    return TF_OK;
}

void tf_folder_close(tf_folder *folder)
{
    tf_db_free(folder->db);
    tf_files_close(&folder->files, folder->lock);
    tf_disk_files_free(folder->disk);
}

static void remove_side_files(const tf_folder *folder, const char *name)
{
    static const char *const suffixes[] = {"-wal", "-shm", "-journal"};
    for (size_t i = 0; i < sizeof(suffixes) / sizeof(*suffixes); i++) {
        tf_file_name file;
        (void)snprintf(file.text, sizeof(file.text), "%s%s", name, suffixes[i]);
        (void)folder->files.table->remove(folder->files.ctx, file.text);
    }
}

void tf_folder_remove(const tf_folder *folder, const char *name)
{
    (void)folder->files.table->remove(folder->files.ctx, name);
    remove_side_files(folder, name);
}

void tf_folder_drop_db(tf_folder *folder)
{
    tf_db_free(folder->db);
    folder->db = NULL;
    tf_folder_remove(folder, folder->db_name);
}

tf_err tf_folder_finish_db(tf_folder *folder, char why[TF_WHY_MAX])
{
    const tf_files *files = &folder->files;
    tf_file *file = NULL;
    tf_err err = tf_db_checkpoint(folder->db, true);
    if (err != TF_OK) {
        return tf_folder_explain(folder, err, why);
    }
    tf_db_free(folder->db);
    folder->db = NULL;
    remove_side_files(folder, folder->db_name);
    err = tf_files_open(files, folder->db_name, TF_FILE_WRITE, &file);
    err = err == TF_OK ? tf_files_sync(files, file) : err;
    tf_files_close(files, file);
    err = err == TF_OK ? files->table->sync_dir(files->ctx, "") : err;
    return err == TF_OK ? TF_OK : tf_why_failed(err, folder->db_path, why);
}

tf_err tf_folder_explain(const tf_folder *folder, tf_err err, char why[TF_WHY_MAX])
{
    if (err != TF_OK) {
        (void)tf_why(why, "%s: %s", folder->db_path, tf_db_error_text(folder->db));
    }
    return err;
}

bool tf_folder_is_empty(const char *path, bool *exists)
{
    DIR *dir = opendir(path);
    bool empty = true;
    const struct dirent *entry = NULL;
    *exists = dir != NULL || errno != ENOENT;
    if (dir == NULL) {
        return !*exists;
    }
    while (empty && (entry = readdir(dir)) != NULL) {
        empty = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0;
    }
    (void)closedir(dir);
    return empty;
}
