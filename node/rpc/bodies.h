/* Bodies: the bytes of a session message that travel ahead of it in the link's bulk sequence (PROTOCOL.md M13). This
 * module has their encoding and the receiver. Pure. */
#ifndef TF_NODE_RPC_BODIES_H
#define TF_NODE_RPC_BODIES_H

#include "proto/map.h"
#include "proto/wire.h"

#define TF_BODY_OVERHEAD 64u   /* counted for each body beside its bytes, which bounds their number */
#define TF_BODY_HEADER_MAX 10u /* of DATA and DISCARD */
#define TF_JOIN_HEADER_MAX 18u

typedef enum tf_body_type { TF_BODY_DATA = 5, TF_BODY_DISCARD, TF_BODY_JOIN } tf_body_type;

typedef struct tf_body_header {
    tf_body_type type;
    uint64_t id;
    uint64_t len;    /* JOIN: of the whole body */
    uint64_t offset; /* JOIN: where the body belongs in the bytes that follow */
} tf_body_header;

void tf_body_write_header(tf_writer *w, const tf_body_header *header);
bool tf_body_is_join(tf_slice message);

/* To be embedded. */
typedef struct tf_bodies {
    const tf_mem *mem;
    uint32_t limit; /* that we announced */
    uint32_t max_message;
    size_t held;
    uint64_t next_id;
    tf_map by_id;
    tf_body_header join;
    uint8_t *message; /* of `join`, with a hole for its body. NULL: there is none */
    size_t message_len;
} tf_bodies;

void tf_bodies_init(tf_bodies *bodies, const tf_mem *mem, uint64_t hash_key, uint32_t limit, uint32_t max_message);
void tf_bodies_clear(tf_bodies *bodies);

/* The bulk sequence must not be read until a join has made room. */
bool tf_bodies_are_full(const tf_bodies *bodies);
/* The main sequence must not be read until tf_bodies_complete has returned this join's message. */
bool tf_bodies_have_join(const tf_bodies *bodies);

/* After TF_ERR_PEER_* or TF_ERR_NOMEM from these three, the connection must end. */
TF_MUST_CHECK tf_err tf_bodies_recv_bulk(tf_bodies *bodies, tf_slice message);
TF_MUST_CHECK tf_err tf_bodies_recv_join(tf_bodies *bodies, tf_slice message);
/* *out is empty while the join's body is incomplete. Otherwise it is valid until tf_bodies_release, which must follow. */
TF_MUST_CHECK tf_err tf_bodies_complete(tf_bodies *bodies, tf_slice *out);
void tf_bodies_release(tf_bodies *bodies);

#endif
