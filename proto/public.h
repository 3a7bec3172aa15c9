/* Public API: types of the reference protocol. */
#ifndef TF_PROTO_PUBLIC_H
#define TF_PROTO_PUBLIC_H

#include "proto/limits.h"
#include "proto/ref.h"

/* A position in a byte buffer. */
typedef struct tf_reader {
    const uint8_t *at;
    const uint8_t *end;
    bool bad;
} tf_reader;

/* The outcome of a promise. */
typedef enum tf_resolution_kind {
    TF_RESOLUTION_OBJECT = 0,
    TF_RESOLUTION_DATA = 1,
    TF_RESOLUTION_REJECTION = 2
} tf_resolution_kind;

typedef struct tf_session_stats {
    uint64_t sent;           /* messages encoded */
    uint64_t received;       /* messages processed */
    uint64_t peer_processed; /* how many of ours the peer has processed */
    size_t imports;          /* objects of the peer, its root included */
    size_t exports;          /* objects of ours that the peer knows, the root included */
    size_t promises_ours;    /* that we decide, unresolved */
    size_t promises_theirs;  /* that the peer decides, unresolved */
    size_t retirements;      /* entries of the retirement table (D10) */
    size_t kept_bytes;       /* of values that wait there for the peer's ack */
    uint64_t drops_executed; /* of the peer's drops */
    uint64_t drops_ignored;  /* a mention was in flight */
} tf_session_stats;

/* One reference that a session holds. */
typedef struct tf_session_entry {
    tf_ref ref;
    tf_local local; /* TF_LOCAL_NONE: an import that was dropped */
    bool is_export;
    bool is_retired;  /* resolved, revoked hard or dropped, and the peer has not acked that */
    uint64_t retired; /* the number of our message that said so */
    bool is_revoked;  /* soft: our REVOKE was sent (an export) or came (an import) */
    bool is_mentioned;
    uint64_t mentioned; /* export: number of our last message that mentions it (lastMentioned) */
    uint32_t count;     /* what refers to the record here */
} tf_session_entry;

#endif
