/* One segment file of the commit log: its name, and what is done to it as a whole. Not for: appending groups
 * (commit_log.h), which files there are (log_room.h, log_reader.h). All calls go to the disk and are slow; errors as
 * files.h has them, with errno. Any thread, one at a time per file. */
#ifndef TF_NODE_STORE_LOG_FILE_H
#define TF_NODE_STORE_LOG_FILE_H

#include "node/store/log/files.h"
#include "node/store/log/log_segment.h"
#include "node/sys/why.h"

#define TF_LOG_FOLDER "log"

/* What all files of a log have in common. */
typedef struct tf_log_files {
    tf_files files;
    const tf_mem *mem;
    uint64_t key;
} tf_log_files;

/* Below the directory of `files`. */
void tf_log_file_name(uint64_t number, tf_file_name *out);
/* The name of a segment that has left the log and still holds messages (L30). */
void tf_log_kept_name(uint64_t number, tf_file_name *out);
/* Opens a segment for reading under either name, also while it is being renamed. After TF_ERR_IO, why (may be NULL)
 * has the file's name and the reason. */
TF_MUST_CHECK tf_err tf_log_file_find(const tf_files *files, uint64_t number, tf_file **out, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_log_file_open(const tf_log_files *log, uint64_t number, tf_file_how how, tf_file **out);

/* Reads `size` bytes at `offset`; what cannot be read is zeros. True: all of it could. */
bool tf_log_file_read(const tf_files *files, tf_file *file, uint64_t offset, uint8_t *out, size_t size);

/* Makes a segment of zeros; it and its name are durable after TF_OK. On an error it was removed, if that could be done. */
TF_MUST_CHECK tf_err tf_log_file_make(const tf_log_files *log, uint64_t number, uint64_t size, bool prewrite);

/* Gives a segment another number, so that nothing in it is believed any more; durable after TF_OK. On an error *number is
 * what its file is called now, and *touched tells whether anything was written. */
TF_MUST_CHECK tf_err tf_log_file_renumber(const tf_log_files *log, uint64_t *number, uint64_t to, uint64_t size,
                                          bool *touched);

/* Overwrites the headers of all groups that end at the LSN `from` or above it, so that these LSNs can be given again;
 * durable after TF_OK. */
TF_MUST_CHECK tf_err tf_log_file_void(const tf_log_files *log, uint64_t number, uint64_t from);

/* Overwrites the bytes from the offset `from` to `size` with zeros; durable after TF_OK. */
TF_MUST_CHECK tf_err tf_log_file_clear(const tf_log_files *log, uint64_t number, uint64_t from, uint64_t size);

/* Records in a segment without groups that it and its name are durable (L42). It does not sync, and a failure only costs
 * the next opening some syncs. */
void tf_log_file_mark_ready(const tf_log_files *log, uint64_t number);

/* Records that the log with this key is durable up to `lsn` (L36). It does not sync, and a failure only leaves the record
 * out of date. *file starts as NULL, and stays open for the next call. */
void tf_log_durable_write(const tf_files *files, tf_file **file, uint64_t key, uint64_t lsn);
/* Reads that record. *lsn is 0 if it is missing or unreadable. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_log_durable_read(const tf_files *files, uint64_t *key, uint64_t *lsn);

#endif
