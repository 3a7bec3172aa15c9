/* Looks at all that a store holds and names what of it is damaged or lost: the index (structure, the checksum of every
 * block, seqs without a hole, keys), and whether the commit log goes on where it ends. Changes nothing. One thread
 * per report. */
#ifndef TF_NODE_STORE_CHECK_H
#define TF_NODE_STORE_CHECK_H

#include "node/store/index/db_care.h"
#include "node/store/tools/folder.h"

static inline bool tf_check_has(const tf_check_report *report, tf_check_kind kind)
{
    return (report->kinds & 1u << kind) != 0;
}

/* "damaged", "lost", ... */
const char *tf_check_kind_name(tf_check_kind kind);

/* A whole store, whose lock it takes. TF_ERR_USAGE: there is none, a relay uses it, or a later version wrote it;
 * TF_ERR_IO, TF_ERR_AGAIN, TF_ERR_NOMEM. Damage is in the report. why says what was wrong. */
TF_MUST_CHECK tf_err tf_check_store(const char *directory, const tf_mem *mem, tf_check_report *report,
                                    char why[TF_WHY_MAX]);

/* The steps of that: opening and locking the store, which the caller closes even after an error; and the check. On a
 * read-only file system the store is left unlocked. */
TF_MUST_CHECK tf_err tf_check_open(tf_folder *store, const char *directory, const tf_mem *mem, char why[TF_WHY_MAX]);
TF_MUST_CHECK tf_err tf_check_parts(const tf_folder *store, const tf_mem *mem, tf_check_report *report,
                                    char why[TF_WHY_MAX]);

#endif
