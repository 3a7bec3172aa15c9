/* The file creation of keyfile.c, for other secrets. Not part of the library's API. */
#ifndef TF_NODE_SYS_SECRET_FILE_H
#define TF_NODE_SYS_SECRET_FILE_H

#include "node/sys/keyfile.h"

/* Like tf_keyfile_create, with the given contents. */
TF_MUST_CHECK tf_err tf_secret_file_create(const char *path, tf_slice text, char why[TF_WHY_MAX]);
/* The same, but atomically replaces a file that exists. */
TF_MUST_CHECK tf_err tf_secret_file_replace(const char *path, tf_slice text, char why[TF_WHY_MAX]);
/* Syncs the directory of a file, so that its creation or removal survives a power cut. */
void tf_sync_parent(const char *path);

#endif
