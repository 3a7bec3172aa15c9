/* The encoding of what a push and its target tell each other about the position (PROTOCOL.md C41 to C45). Pure. */
#ifndef TF_NODE_RPC_PUSH_H
#define TF_NODE_RPC_PUSH_H

#include "node/base/bridge_id.h"
#include "proto/wire.h"

#define TF_PUSH_MOVED "position_moved" /* the refusal code of a send that does not follow the position */
/* The target of claims for messages that were deleted with their source. No push can have it, as it names an archive. */
#define TF_PUSH_UNSENT "~unsent~archive.0"
#define TF_PUSH_PAGE_MAX 512u /* the highest `limit` of a search */
#define TF_PUSH_MARKS_MAX (2 * (size_t)TF_PUSH_PAGE_MAX)
#define TF_PUSH_MARK_BYTES 16u /* encoded, at most */
#define TF_PUSH_GENERATION_MAX UINT32_MAX

/* Where the sender believes the target to be. */
typedef struct tf_push_claim {
    uint64_t source;     /* a hash of the source's name; 0: there is no claim */
    uint64_t generation; /* 0: the sender has had no position at this peer */
    tf_bridge_mark after;
    uint64_t next;     /* the messages between `after` and this seq were skipped, */
    uint64_t lost;     /* and so many of them had not expired */
    uint64_t replaces; /* unless 0: a position of this generation is to be replaced */
    uint64_t urgent;   /* 1: its priority is high, so the target delays no commit; needs the feature `ride` */
} tf_push_claim;

/* Asks for the marks of the sender's stored messages, newest first. */
typedef struct tf_push_search {
    uint64_t limit;  /* the page ends soon after so many; 0: there is no search */
    uint64_t before; /* a seq of the target; 0: its end */
    uint64_t low;    /* this and the next: seqs of the source, inclusive */
    uint64_t high;
    uint64_t until; /* unless 0, it ends soon after the message with this hash */
} tf_push_search;

typedef struct tf_args_position {
    tf_slice channel;
    tf_push_claim claim;
    tf_push_search search;
} tf_args_position;

typedef enum tf_push_verdict {
    TF_PUSH_KEYED, /* the target keeps no position for it */
    TF_PUSH_AGREED,
    TF_PUSH_DIFFERS
} tf_push_verdict;

typedef struct tf_push_answer {
    tf_push_verdict verdict;
    uint64_t generation; /* 0: there is no position */
    tf_bridge_mark last; /* this and the next: only if it differs */
    uint64_t next;
} tf_push_answer;

typedef struct tf_result_position {
    tf_push_answer answer;
    tf_slice marks;  /* of a search, for tf_push_mark_read */
    uint64_t before; /* for its next page; 0: there is none */
} tf_result_position;

/* Adds the pair `push` to a map. All readers return TF_ERR_PEER_SYNTAX. */
void tf_push_claim_write(tf_writer *w, const tf_push_claim *claim);
TF_MUST_CHECK tf_err tf_push_claim_read(tf_slice value, tf_push_claim *out);
void tf_push_mark_write(tf_writer *w, tf_bridge_mark mark);
tf_bridge_mark tf_push_mark_read(tf_reader *r);

void tf_args_position_write(tf_writer *w, const tf_args_position *args);
TF_MUST_CHECK tf_err tf_args_position_read(tf_slice in, tf_args_position *out);
void tf_result_position_write(tf_writer *w, const tf_result_position *result);
/* It also reads the answer in a result of `open`. */
TF_MUST_CHECK tf_err tf_result_position_read(tf_slice in, tf_result_position *out);

struct tf_result_open;
/* The result of an `open` whose claim the target has judged. It says nothing about keys. */
void tf_result_push_open_write(tf_writer *w, const struct tf_result_open *open, const tf_push_answer *answer);

#endif
