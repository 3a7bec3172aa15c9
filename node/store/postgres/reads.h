/* Questions for the database and a bounded cache of their answers: pages of messages and searches. */
#ifndef TF_NODE_STORE_POSTGRES_READS_H
#define TF_NODE_STORE_POSTGRES_READS_H

#include "node/store/postgres/link.h"
#include "node/store/postgres/read_ahead.h"

#define TF_PG_QUESTIONS 256u
#define TF_PG_ASKED_MAX 16u /* in one job */

typedef enum tf_pg_kind { TF_PG_PAGE, TF_PG_TIME, TF_PG_BYTES, TF_PG_KEYS } tf_pg_kind;
typedef enum tf_pg_stage { TF_PG_UNUSED, TF_PG_WANTED, TF_PG_ASKED, TF_PG_ANSWERED } tf_pg_stage;

typedef struct tf_pg_question {
    tf_pg_stage stage;
    tf_pg_kind kind;
    uint64_t channel;
    uint64_t value;   /* a seq, a time or a size */
    uint64_t covered; /* an answered page: the seqs from `value` on that it answers for */
    uint64_t used;    /* orders questions by their last use */
    PGresult *answer;
} tf_pg_question;

/* Zero-initialize it. */
typedef struct tf_pg_reads {
    tf_pg_question questions[TF_PG_QUESTIONS];
    tf_pg_question *asked[TF_PG_ASKED_MAX];
    size_t asked_count;
    size_t open_count; /* wanted or asked */
    size_t last_page;  /* the index of the last page that was read */
    size_t bytes;      /* of the answers */
    uint64_t uses;
    uint64_t uses_at_tick;
    tf_pg_read_ahead ahead;
} tf_pg_reads;

void tf_pg_reads_clear(tf_pg_reads *reads);
/* As `read` in tf_store_table, for a seq that the channel keeps. */
tf_store_presence tf_pg_reads_message(tf_pg_reads *reads, const tf_store_channel *channel, uint64_t seq,
                                      tf_stored *out);
/* The answer to any other question, which is given only once. False: not yet. */
bool tf_pg_reads_number(tf_pg_reads *reads, tf_pg_kind kind, uint64_t channel, uint64_t value, uint64_t *out);
/* Sends the oldest wanted questions on an idle link. */
void tf_pg_reads_send(tf_pg_reads *reads, tf_pg_link *link, tf_pg_args *args);
/* Takes the results of that job. True: there is an answer for the hub. */
bool tf_pg_reads_take(tf_pg_reads *reads, tf_pg_link *link);
/* Drops the answers that were not used since the last tick. */
void tf_pg_reads_tick(tf_pg_reads *reads);

#endif
