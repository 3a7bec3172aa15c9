/* Asks a relay for a cookie while its dials get nowhere over TCP, and then adds a handshake over UDP to the dial (H21).
 *
 * Requests outlive their dial. So a rejected TCP connection is reported and retried without waiting for UDP, and the
 * cookie may still take a long round trip.
 *
 * A plain struct to embed; it must not move. The owner may reset `pause`. */
#ifndef TF_NODE_RUNTIME_COOKIE_SEARCH_H
#define TF_NODE_RUNTIME_COOKIE_SEARCH_H

#include "node/base/dial.h"
#include "node/runtime/binding.h"
#include "node/runtime/node_internal.h"

typedef struct tf_cookie_owner {
    const tf_host *host; /* the addresses for TCP */
    tf_stream **dial;    /* NULL between dials */
    bool (*wants_udp)(void *ctx);
    void (*dial_now)(void *ctx); /* a cookie has come between dials */
    void *ctx;
} tf_cookie_owner;

typedef struct tf_cookie_search {
    tf_cookie_owner owner;
    tf_udp_pause pause;
    const tf_node_id *relay;
    const tf_endpoint *datagram; /* of datagram=, or NULL */
    tf_host datagram_host;
    tf_bind binds[TF_UPLINKS_MAX];
    size_t bind_count; /* 0: stopped */
    struct tf_cookie_request {
        struct tf_cookie_search *search;
        tf_udp_dial *udp;
        tf_bind bind;
    } requests[TF_STREAM_ATTEMPTS_MAX]; /* a new one replaces the oldest */
    size_t request_count;
    tf_timer timer;
    tf_time dialled_at;
    bool is_in_round; /* a round asks each address by each binding */
    size_t next_path;
    bool has_asked;       /* in this dial */
    bool has_cookie;      /* in this dial */
    tf_time silent_since; /* the first request since the last answer; 0: none */
    const char *failure;  /* of the last handshake, or NULL */
} tf_cookie_search;

void tf_cookie_search_init(tf_cookie_search *s, const tf_cookie_owner *owner);
/* A dial of this target has begun. Its pin and `datagram` are borrowed. */
void tf_cookie_search_begin(tf_cookie_search *s, const tf_binding *binding, const tf_stream_target *target,
                            const tf_endpoint *datagram);
/* The dial has failed. */
void tf_cookie_search_dial_ended(tf_cookie_search *s, const tf_stream_end *end);
/* Call it when a TLS handshake has succeeded, and before the struct is freed. */
void tf_cookie_search_stop(tf_cookie_search *s);
/* The text to append to the error of TCP; may be empty. */
const char *tf_cookie_search_note(const tf_cookie_search *s);

#endif
