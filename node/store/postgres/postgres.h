/* A store in PostgreSQL, which any number of relays share (S13). It is part of the program, not of libtwofold.
 * In a build without libpq, every function that returns an error fails with TF_ERR_USAGE.
 * No error text contains the password of a URL. */
#ifndef TF_NODE_STORE_POSTGRES_H
#define TF_NODE_STORE_POSTGRES_H

#include "node/store/store.h"
#include "node/sys/log.h"
#include "node/sys/why.h"

/* Checks the syntax without connecting. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_postgres_check_url(const char *url, char why[TF_WHY_MAX]);

/* Connects, creates the schema if it is missing, and loads the channels. Only the calls of this header block.
 * Gives every channel a new epoch if the database lacks the commit that the file at commit_path names, and keeps that file
 * current. The log is borrowed. Both may be NULL. TF_ERR_USAGE: a bad URL or a newer schema; TF_ERR_IO, TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_postgres_open_tracked(tf_store *out, const char *url, const char *commit_path, tf_log *log,
                                              char why[TF_WHY_MAX]);

TF_MUST_CHECK static inline tf_err tf_postgres_open(tf_store *out, const char *url, tf_log *log, char why[TF_WHY_MAX])
{
    return tf_postgres_open_tracked(out, url, NULL, log, why);
}

/* Competes for the key with the store's other relays from now on (see key_tenure), and waits for the first answer. Call it
 * before a hub uses the store. The directory tells relays on one machine apart, and need not exist. */
void tf_postgres_claim_key(const tf_store *store, const tf_node_id *key, const char *directory);
/* An open group stays without an outcome, and is not touched. A zeroed store is fine. */
void tf_postgres_close(tf_store *store);

typedef struct tf_postgres_copy {
    const char *directory; /* of an embedded store that no relay is using */
    uint64_t segment_size; /* as in its configuration; 0: the default */
    const char *url;
    /* Results: */
    uint64_t channels;
    uint64_t messages;
    uint64_t keys;
    uint64_t cursors;
    uint64_t mirrors; /* among the channels; they have become ordinary ones */
    uint64_t missing; /* seqs without a message: gaps of mirrors, and losses that a repair has recorded */
    uint8_t store_id[TF_SHARED_STORE_ID_LEN];
} tf_postgres_copy;

/* Copies an embedded store into the database in one transaction. TF_ERR_USAGE: there is no store, it is in use, or one
 * of its channel names exists in the database; TF_ERR_DAMAGED; errors of tf_postgres_open. */
TF_MUST_CHECK tf_err tf_postgres_copy_store(tf_postgres_copy *copy, char why[TF_WHY_MAX]);

#endif
