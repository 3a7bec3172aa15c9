/* The accepting side of enrollment. A request is part of a HELLO, so the session starts as soon as the key is known.
 * The node checks and rate-limits requests, and leaves the decision to its enroller. */
#ifndef TF_NODE_RUNTIME_ENROLLER_H
#define TF_NODE_RUNTIME_ENROLLER_H

#include "node/sys/ticket.h"
#include "node/twofold.h"

#define TF_ENROLLER_HASH_LEN 32u

typedef enum tf_enroller_state {
    TF_ENROLLER_CLOSED, /* unknown keys are refused by TLS */
    TF_ENROLLER_OPEN,   /* an invitation is open: an unknown key with a ticket may send one request */
    TF_ENROLLER_UNSURE  /* the enrolled keys are not known yet: unknown keys fail in a way that they retry */
} tf_enroller_state;

typedef struct tf_enroller_request {
    uint64_t number;                    /* for tf_node_answer_enrollment; never 0 */
    tf_node_id key;                     /* proved; not configured */
    uint8_t hash[TF_ENROLLER_HASH_LEN]; /* SHA-256 of the secret */
    tf_slice name;                      /* a valid name, or empty */
    tf_slice software;
    bool is_optional; /* the key is enrolled, and is admitted whatever the verdict. The enroller retries by itself */
} tf_enroller_request;

/* The functions are called from the event loop, and their arguments are borrowed. */
typedef struct tf_enroller {
    /* Called for each accepted connection, so it must be cheap. */
    tf_enroller_state (*state)(void *ctx);
    /* Answer each request once, inside this call or later. */
    void (*request)(void *ctx, const tf_enroller_request *request);
    /* The state of a ticket that an enrolled key presents. It must not wait for the store. */
    tf_ticket_use (*ticket_use)(void *ctx, const tf_node_id *key, const uint8_t hash[TF_ENROLLER_HASH_LEN]);
    /* Adds the store's relays and their new keys to an empty answer, for the WELCOME of each enrolled peer. */
    void (*relays)(void *ctx, tf_enroll_answer *out);
    /* A peer is welcomed, and has saved these keys of relays. */
    void (*welcomed)(void *ctx, const tf_node_id *key, const tf_key_tags *saved);
    void *ctx;
} tf_enroller;

typedef enum tf_enroller_verdict {
    TF_ENROLLER_ADMIT, /* after tf_node_add_key */
    TF_ENROLLER_REFUSE,
    TF_ENROLLER_RETRY
} tf_enroller_verdict;

/* The enroller is copied. NULL removes it. A node without one tells diallers that it does not support enrollment. */
void tf_node_set_enroller(tf_node *node, const tf_enroller *enroller);
/* Call it when the list of relays may have changed. If it has, the streams of enrolled peers are closed. Their sessions
 * continue, and the WELCOME of the next stream has the new list. */
void tf_node_announce_relays(tf_node *node);
/* reason: for the dialler's user and the log, at most 120 bytes; unused with ADMIT. It is fine if the connection has
 * ended meanwhile. The answer takes effect in the next turn of the event loop. */
void tf_node_answer_enrollment(tf_node *node, uint64_t number, tf_enroller_verdict verdict, const char *reason);

#endif
