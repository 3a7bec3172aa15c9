/* The tables of the database, and how an older database becomes a present one.
 *
 *     state       one row: the LSN up to which all is applied, the secret of the key hashes, the next number of a part
 *     channels    `bytes` counts all that was ever appended; `collected`: blocks below were deleted
 *     blocks      the index of a channel's messages: which block holds them (db_block.h), their times, and the bytes of
 *                 the channel before them, so that a time or an amount of bytes is found by bisection
 *     block_data  the blocks, or references to their messages in log segments (db_ref.h)
 *     refs        the rows of block_data that are references, with their segment and the bytes that they use in it
 *     segments    `live` is the sum of these bytes; `damaged`: its messages could not be copied out
 *     key_spans   the dedup keys (S2) of generated client ids (db_span.h); `series` is a hash of tf_db_series
 *     key_runs    the other dedup keys: a run is a set of keys, sorted by hash, cut into 1 << bits parts (db_part.h) by
 *                 the upper bits; a batch makes a run, TF_DB_FANOUT runs of a level are merged into one of the next.
 *                 A key is in one run, or in none; while a run is made of others, they are read
 *     key_parts   the parts; those of a run have consecutive numbers, an empty part has no row
 *     key_counts  keys of a channel in a run, and the newest time among them: what was forgotten
 *     key_garbage parts of runs that are no more
 *     cursors     positions of durable subscriptions
 *     timelines   each channel's timeline (store.h), with its XXH3-64
 *     expiries    channels with spans, and after a delete also blocks, that are yet to be removed
 *     highest     one row: the highest channel number that version 2 has created or deleted
 *     gaps        ranges of a mirror that its home could not supply (store/gaps.h)
 *     positions   of pushes (store/position.h), each with its XXH3-64
 *
 * Version 2 added key_spans, timelines, expiries and highest; version 3 added gaps; version 4 added refs and segments.
 * Version 5 has the same tables. A file gets it with its first channel whose name starts with '$' (FORMAT.md, L37).
 * Version 6 added positions. A file gets it with its first position (L39).
 * An older file can be read without migrating it.
 *
 * PRAGMA application_id and user_version (the version of the tables) name the file. */
#ifndef TF_NODE_STORE_DB_SCHEMA_H
#define TF_NODE_STORE_DB_SCHEMA_H

#include "node/store/index/db.h"

#define TF_DB_APPLICATION_ID 0x74776f66 /* "twof" */
#define TF_DB_VERSION 6
#define TF_DB_VERSION_POSITIONS 6
#define TF_DB_VERSION_TABLES 5
#define TF_DB_VERSION_PLAIN 4 /* of a new or migrated file */

/* Makes or migrates the tables and sets the connection up; see tf_db_open for errors. */
TF_MUST_CHECK tf_err tf_db_schema_prepare(tf_db *db, const tf_db_config *config, char why[TF_WHY_MAX]);
/* Completes the migration and checkpoint that were postponed on a full disk; returns TF_OK if it is still full. Until
 * then tf_db_apply_op returns TF_ERR_FULL, while reading, tf_db_apply_early and tf_db_reclaim work. */
TF_MUST_CHECK tf_err tf_db_finish_open(tf_db *db);
/* Within a transaction: raises the file to at least this version. */
TF_MUST_CHECK tf_err tf_db_schema_raise(tf_db *db, unsigned version);
/* Within the transaction that gives a channel this name: raises the version if the name needs it. */
TF_MUST_CHECK tf_err tf_db_schema_admit_name(tf_db *db, tf_slice name);
/* Between transactions: notices that another connection has migrated the file. */
TF_MUST_CHECK tf_err tf_db_schema_refresh(tf_db *db);

#endif
