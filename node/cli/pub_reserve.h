/* Limits the input that `pub --spool` reads ahead to what it can save on a full disk.
 *
 * The reserve is space allocated beyond the end of refused.jsonl. Until that file is needed, it is empty and named
 * refused.reserve. The space is never freed in order to use it, because another program could take it first. */
#ifndef TF_NODE_CLI_PUB_RESERVE_H
#define TF_NODE_CLI_PUB_RESERVE_H

#include "node/cli/pub_spool.h"

typedef struct tf_pub_reserve {
    tf_pub_spool *spool;
    size_t line_cost; /* upper bound for a line of refused.jsonl without its body */
    uint64_t held;    /* bytes in the reserve */
    uint64_t cost;    /* upper bound for saving the buffered input */
    size_t counted;   /* bytes of that input which `cost` includes */
    bool has_message; /* they contain a whole one */
    bool can_grow;
} tf_pub_reserve;

void tf_pub_reserve_attach(tf_pub_reserve *reserve, tf_pub_spool *spool, tf_pub_input *input, tf_slice meta);
/* Opens refused.jsonl so that writes use the reserve. NULL on failure. */
FILE *tf_pub_reserve_open(const tf_pub_spool *spool);
/* Adds space for a refused message, which must not use that of the input. False: the disk is full. */
bool tf_pub_reserve_add(const tf_pub_spool *spool, const tf_spool_message *message);

#endif
