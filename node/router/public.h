/* Public API: references in messages and answers. */
#ifndef TF_NODE_ROUTER_PUBLIC_H
#define TF_NODE_ROUTER_PUBLIC_H

#include "proto/public.h"

/* A reference to an object or promise. */
typedef struct tf_mention {
    tf_local local;
    tf_ref_kind kind;
} tf_mention;

/* The resolution of one promise. */
typedef struct tf_answer {
    tf_local promise;
    tf_resolution_kind kind;
    tf_mention object;      /* for TF_RESOLUTION_OBJECT */
    tf_slice data;          /* for the other kinds; a rejection has at most TF_REJECTION_MAX bytes */
    const tf_mention *refs; /* references that accompany the data */
    size_t ref_count;
} tf_answer;

typedef struct tf_router_stats {
    size_t records;
    size_t resolved;   /* of these: resolved promises */
    size_t held_items; /* messages that wait for a resolution */
    size_t held_bytes;
    size_t fences;
    uint64_t forwarded; /* deliveries from one session to another */
    uint64_t overloaded;
    uint64_t cycles; /* records of dead cycles that were collected */
} tf_router_stats;

#endif
