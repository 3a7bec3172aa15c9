/* A file that `send` reads, and that other programs may write meanwhile. The functions return NULL, or what is wrong. */
#ifndef TF_NODE_CLI_SEND_FILE_H
#define TF_NODE_CLI_SEND_FILE_H

#include <sys/stat.h>

#include "node/cli/file_part.h"

typedef struct tf_send_file {
    int fd;
    struct stat opened; /* its size is what is sent */
    bool has_grown;
} tf_send_file;

/* After a failure there is nothing to close. */
const char *tf_send_file_open(tf_send_file *file, const char *path);
void tf_send_file_close(tf_send_file *file);

/* Reads the body of a part. If the file no longer has the part's hash, this fails at the last part or earlier, so that
 * no receiver completes it. A file may grow, unless it is to be the latest version. */
const char *tf_send_file_read(tf_send_file *file, const tf_file_part *part, uint8_t body[TF_PART_BYTES]);

#endif
