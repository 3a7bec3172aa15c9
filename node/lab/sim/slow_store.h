/* A store whose commits take time, fail now and then, and survive a crash of the node as a disk would: what was under way
 * is there afterwards, or not, and nobody knows. On top of the store in memory. */
#ifndef TF_TESTS_SIM_SLOW_STORE_H
#define TF_TESTS_SIM_SLOW_STORE_H

#include "node/lab/sim/support.h"
#include "node/store/memory/memory.h"

#define SLOW_TABLES_MAX 16u

typedef struct slow_store {
    tf_memory_store *memory;
    tf_store inner;
    tf_test_random *random;
    tf_time now;       /* set by the host before it runs the hub */
    tf_time least;     /* a commit takes so long, */
    tf_time spread;    /* and up to so much more */
    unsigned refusals; /* in 1/1000: of a group; after some ops, all the rest is refused */
    unsigned later;    /* in 1/1000: of a read */
    tf_refusal refuses; /* STORE_FULL: of what takes room, UNAVAILABLE: of all, from the next commit on; NONE */
    tf_store_group *group;
    tf_time due; /* of the group, or of the reads that wait; TF_NEVER */
    bool reads_wait;
    tf_time reads_due;
    /* of a shared store */
    struct slow_store *next; /* in the ring of its users; NULL: it is not shared */
    uint64_t changed_at;     /* the channel that changed_next reported last */
    uint64_t newest;         /* the highest channel that it has ever reported */
    char tables[SLOW_TABLES_MAX][TF_CHANNEL_NAME_MAX + 1]; /* their names, because channel_next leaves them out */
    size_t table_count;
    size_t tables_reported; /* by changed_next, in this round */
    tf_store_table table;
} slow_store;

void slow_init(slow_store *s, tf_test_random *random, const tf_mem *mem);
/* Makes the unused store `s` one more user of `first`, which must outlive it. Both then follow the rules of
 * tf_store_sharing, without a delay between them. They do not report deleted channels to each other. */
void slow_share(slow_store *s, slow_store *first);
void slow_free(slow_store *s);
tf_store slow_get(slow_store *s);
/* When it has something to tell; TF_NEVER. */
tf_time slow_deadline(const slow_store *s);
/* The node is gone: the group under way is committed, or not. */
void slow_crash(slow_store *s);

#endif
