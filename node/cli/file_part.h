/* How files travel in channels: their parts, their names, and the reports of their receivers. twofold(1) has the
 * formats. Parts and reports come from other machines. Pure. */
#ifndef TF_NODE_CLI_FILE_PART_H
#define TF_NODE_CLI_FILE_PART_H

#include "node/cli/file_hash.h"
#include "proto/limits.h"

#define TF_PART_BYTES 1'000'000u
#define TF_FILE_BYTES_MAX UINT64_C(10'000'000'000'000)
#define TF_FILE_NAME_MAX 255u
#define TF_TRANSFER_MAX 64u
#define TF_FILE_LEVEL_MAX 64u
#define TF_SUBFOLDER_MAX (TF_CHANNEL_NAME_MAX + 1)
#define TF_FILE_PATH_MAX (TF_SUBFOLDER_MAX + 1 + TF_FILE_NAME_MAX) /* below the receiver's folder */
#define TF_FILE_REPORT_MAX (sizeof("failed ") + TF_HASH_SHORT_DIGITS + TF_FILE_PATH_MAX)

/* Below it, `send` gives each name a channel of its own, which keeps the latest version. */
#define TF_FILES_PREFIX "files/"

/* The metadata of each message. It describes the whole file, since a receiver may begin at any part. */
typedef struct tf_file_part {
    char name[TF_FILE_NAME_MAX + 1];
    uint64_t size;
    tf_hash sha256;
    char transfer[TF_TRANSFER_MAX + 1];
    uint64_t offset;
    unsigned mode; /* only the bits of 0777 */
    bool is_latest;
} tf_file_part;

static inline bool tf_is_below_files(tf_slice channel)
{
    return channel.len >= strlen(TF_FILES_PREFIX) &&
           memcmp(channel.data, TF_FILES_PREFIX, strlen(TF_FILES_PREFIX)) == 0;
}

/* The length of its body. */
size_t tf_file_part_len(const tf_file_part *part);
bool tf_file_part_is_last(const tf_file_part *part);

/* The result points into `out`. It is empty if memory runs out. */
tf_slice tf_file_part_write(const tf_file_part *part, char out[TF_META_SMALL]);
/* These two return NULL, or what is wrong. Unknown fields are ignored. */
const char *tf_file_part_read(tf_slice meta, size_t body_len, tf_file_part *out);
const char *tf_file_name_fault(tf_slice name);

/* The last level of the channel of a valid name below TF_FILES_PREFIX. */
void tf_file_level(const char *name, char out[TF_FILE_LEVEL_MAX + 1]);
/* The text from the first wildcard of a pattern to its last, in a channel that matches it, without the level that only
 * stands for a file's name. False: there is none, so the file belongs in the receiver's folder itself. */
bool tf_file_origin(const char *pattern, const char *channel, bool is_latest, tf_slice *out);
/* That text as the name of one visible folder. Different texts give different names. */
void tf_file_subfolder(tf_slice origin, char out[TF_SUBFOLDER_MAX + 1]);

/* What `receive --report` publishes. */
typedef struct tf_file_report {
    bool is_ok;
    tf_slice hash; /* at least TF_HASH_SHORT_DIGITS */
    tf_slice path;
} tf_file_report;

/* The result points into `out`. */
tf_slice tf_file_report_write(const tf_file_report *report, char out[TF_FILE_REPORT_MAX + 1]);
/* False: the body is no report. The slices point into it. */
bool tf_file_report_read(tf_slice body, tf_file_report *out);

#endif
