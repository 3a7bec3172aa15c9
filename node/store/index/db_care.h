/* Looking after the index of the embedded store: is it whole, what can be saved of it, a copy of it. These take as long as
 * the database is large; all but tf_db_salvage_log may run while another connection writes.
 * Errors as in db.h. */
#ifndef TF_NODE_STORE_DB_CARE_H
#define TF_NODE_STORE_DB_CARE_H

#include "node/store/index/db.h"

#define TF_DB_REPAIRED ".repair" /* the suffix of a complete new index, until it replaces the old one */
#define TF_CHECK_FINDINGS 256u /* are kept; more are only counted */

typedef enum tf_check_kind {
    TF_CHECK_DAMAGED, /* messages that are present but unreadable */
    TF_CHECK_LOST,    /* missing messages */
    TF_CHECK_NUMBERS, /* the head or timestamps of a channel do not match its messages */
    TF_CHECK_KEYS,    /* missing or wrong dedup keys: resends may be stored twice, or sends refused */
    TF_CHECK_INDEX,   /* SQLite's file */
    TF_CHECK_LOG,     /* LSNs of the commit log */
    TF_CHECK_NAME,    /* repair: a channel whose name was lost is now called lost-found/NUMBER */
    TF_CHECK_EPOCH    /* repair: a channel that lost messages starts a new epoch (S10) */
} tf_check_kind;

typedef struct tf_check_finding {
    tf_check_kind kind;
    char channel[TF_CHANNEL_NAME_MAX + 1]; /* "": none; "#NUMBER": its name is unreadable */
    uint64_t first;                        /* seq, or for TF_CHECK_LOG an LSN; 0: no range */
    uint64_t last;
    char text[TF_WHY_MAX]; /* for people */
} tf_check_finding;

/* Starts as zeros. */
typedef struct tf_check_report {
    uint64_t channels; /* checked, or saved */
    uint64_t messages; /* readable */
    uint64_t indexed;  /* those of them that the index has */
    uint64_t keys;
    uint64_t applied_lsn;
    uint64_t log_records; /* not yet in the index */
    uint64_t lost;        /* messages in all TF_CHECK_DAMAGED and TF_CHECK_LOST findings */
    uint64_t log_missing; /* repair: records that neither the log nor the index has */
    uint64_t left_out;    /* repair: readable messages that fit no channel */
    uint64_t found;       /* all findings, including those that were not kept */
    unsigned kinds;       /* of all findings: bits 1 << kind */
    bool has_bad_segment; /* part of a file of the commit log cannot be read */
    size_t count;
    tf_check_finding findings[TF_CHECK_FINDINGS];
} tf_check_report;

void tf_check_add(tf_check_report *report, const tf_check_finding *finding);
/* Adds a finding that concerns no channel. */
void tf_check_add_text(tf_check_report *report, tf_check_kind kind, uint64_t first, uint64_t last, const char *text);
/* Adds a finding for a range of a channel, with the standard text of its kind. */
void tf_check_add_range(tf_check_report *report, tf_check_kind kind, const tf_store_channel *channel, uint64_t first,
                        uint64_t last);

/* Reads everything, as of one moment: the structure, every block and part with its checksum, whether seqs are dense and
 * times do not go back, whether each kept message has its key. Damage is not an error: it is added to the report, which
 * must be empty. TF_OK: the report is complete; without findings all is well. */
TF_MUST_CHECK tf_err tf_db_check(tf_db *db, tf_check_report *report);

/* A consistent copy of the database as of one moment, durable when TF_OK is returned. TF_ERR_USAGE: `path` exists already.
 * After an error there is nothing at `path`. why (may be NULL) says more. */
TF_MUST_CHECK tf_err tf_db_backup(tf_db *db, const char *path, char why[TF_WHY_MAX]);
/* Until tf_db_unpin, the connection sees the present state, and no segment that this state refers to is deleted. */
TF_MUST_CHECK tf_err tf_db_pin(tf_db *db);
void tf_db_unpin(tf_db *db);
/* Copies all readable messages from segments into the database, which then needs no other file. */
TF_MUST_CHECK tf_err tf_db_absorb(tf_db *db);

/* Copies what can be read of `from` into the empty database `to`, and adds the losses to the report. The keys of lost
 * messages are saved too, so a resend is still recognized. `log` may be NULL. Otherwise it is an
 * index that tf_db_salvage_log has made up to the LSN of `from`, and supplies what that has lost. */
TF_MUST_CHECK tf_err tf_db_repair(tf_db *from, tf_db *log, tf_db *to, tf_check_report *report, char why[TF_WHY_MAX]);

typedef struct tf_db_salvage_config {
    uint64_t until; /* the last LSN to apply, which is known to be durable; UINT64_MAX: all */
    bool refers;    /* to the messages in their segments, instead of copying them */
} tf_db_salvage_config;

/* Applies every readable record beyond the index, from kept segments too, and adds the losses to the report. TF_ERR_USAGE:
 * a later version wrote the log. */
TF_MUST_CHECK tf_err tf_db_salvage_log(tf_db *db, const tf_db_salvage_config *config, tf_check_report *report,
                                       char why[TF_WHY_MAX]);

#endif
