/* Parts: link messages that carry most of a large session message ahead of it (PROTOCOL.md "Parts"). This module has
 * their encoding and the receiver, which joins them. Pure. */
#ifndef TF_NODE_RPC_PARTS_H
#define TF_NODE_RPC_PARTS_H

#include "proto/limits.h"
#include "proto/wire.h"

#define TF_PARTS_IDS 64u /* unfinished messages in one direction */
#define TF_PART_HEADER_MAX 7u

typedef enum tf_part_type { TF_PART_FIRST, TF_PART_NEXT, TF_PART_LAST, TF_PART_CANCEL } tf_part_type;

typedef struct tf_part_header {
    tf_part_type type;
    unsigned id;
    uint32_t value; /* FIRST: the size to reserve. LAST: the offset at which the earlier parts belong */
} tf_part_header;

void tf_part_write_header(tf_writer *w, const tf_part_header *header);
/* False: it is a session message. */
bool tf_part_is_part(tf_slice message);

/* To be embedded, with the first three members set and the others zero. */
typedef struct tf_parts {
    const tf_mem *mem;
    uint32_t limit; /* that we announced; 0: parts were not agreed */
    uint32_t max_message;
    size_t reserved;
    struct tf_unfinished *unfinished;
    uint8_t *joined;
    size_t joined_len;
} tf_parts;

/* Takes one part. *joined is the session message that it completes, or empty; it is valid until tf_parts_release.
 * After TF_ERR_PEER_* or TF_ERR_NOMEM the connection must end. */
TF_MUST_CHECK tf_err tf_parts_recv(tf_parts *parts, tf_slice part, tf_slice *joined);
void tf_parts_release(tf_parts *parts);
void tf_parts_clear(tf_parts *parts);

#endif
