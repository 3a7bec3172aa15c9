/* The dialling side of enrollment. A node keeps one enrollment for each store that it has a ticket for, or is enrolled
 * in. Each dial of one of that store's relays presents the ticket, and learns the node's name and the current list of
 * relays. */
#ifndef TF_NODE_RUNTIME_ENROLLMENT_H
#define TF_NODE_RUNTIME_ENROLLMENT_H

#include "node/sys/ticket.h"
#include "node/twofold.h"

typedef struct tf_enrollment tf_enrollment;

typedef struct tf_enrollment_config {
    const tf_relay_list *relays;
    const tf_ticket *ticket; /* NULL: the node is enrolled already */
    const char *name;        /* to ask for, unless the ticket has one; NULL or "": the host name */
    const char *known_name;  /* from an earlier enrollment; may be NULL or "" */
    /* Called from the event loop after each answer, and may free the enrollment. If it is NULL, the enrollment itself
     * gives a changed list to the dialled peer. */
    void (*answered)(void *ctx, tf_enrollment *enrollment);
    void *ctx;
    bool must_apply;               /* see tf_enroll_request */
    const tf_key_changes *changes; /* from an earlier enrollment; may be NULL */
} tf_enrollment_config;

typedef enum tf_enrollment_state {
    TF_ENROLLMENT_WAITING,  /* no relay has answered yet */
    TF_ENROLLMENT_DEFERRED, /* the relay cannot decide now */
    TF_ENROLLMENT_REFUSED,  /* the node still retries, unless its peer stops when it is refused */
    TF_ENROLLMENT_ADMITTED
} tf_enrollment_state;

typedef struct tf_enrollment_view {
    tf_enrollment_state state;
    char reason[TF_WHY_MAX];         /* DEFERRED, REFUSED */
    char name[TF_PEER_NAME_MAX + 1]; /* as enrolled; "": not enrolled yet, or the relay has configured this key */
    tf_relay_list relays;
    tf_ticket_use use;
    tf_key_changes changes; /* all that it has learned; `relays` has their new keys */
} tf_enrollment_view;

/* Everything is copied. It replaces each enrollment without `answered` that has one of its relays. `out` may be NULL:
 * the node frees what is left. TF_ERR_NOMEM, TF_ERR_CRYPTO. */
TF_MUST_CHECK tf_err tf_node_add_enrollment(tf_node *node, const tf_enrollment_config *config, tf_enrollment **out);
void tf_enrollment_free(tf_enrollment *enrollment); /* NULL is fine */
const tf_enrollment_view *tf_enrollment_inspect(const tf_enrollment *enrollment);
/* For `answered`: the node would dial these relays after a restart. The relay is told if that has changed. */
void tf_enrollment_set_saved(tf_enrollment *enrollment, const tf_relay_list *relays);
/* For `answered`, if it cannot save them: it is called again after a pause. True: this is the first failure in a row. */
bool tf_enrollment_retry_save(tf_enrollment *enrollment);

/* If the text of a URI names a remote that was saved by enrollment, keeps that remote's list of relays up to date. */
TF_MUST_CHECK tf_err tf_node_follow_remote(tf_node *node, const char *text);
/* A key that one of the relays of that remote had before. NULL: none. */
const tf_node_id *tf_node_former_relay(const tf_node *node, const tf_node_id *relay);

typedef struct tf_relay_keys {
    size_t count;
    tf_node_id ids[4 * TF_TICKET_RELAYS_MAX + 2]; /* the lists of tf_node_relay_keys, and two single keys */
} tf_relay_keys;

/* Every key under which this node knows the store of a relay: `relay` itself, then the store's other relays, and the
 * keys that they have replaced. A key can occur more than once. */
tf_relay_keys tf_node_relay_keys(const tf_node *node, const tf_node_id *relay);

/* The name that `{self}` stands for towards a relay: the one that it has enrolled this node under, else the ticket's,
 * else the one that was given with the ticket, else the host name. False: the host name is not a valid name. */
bool tf_node_own_name(const tf_node *node, const tf_node_id *relay, char out[TF_PEER_NAME_MAX + 1]);
/* How often that relay has answered with another name than the one that this node had there, since the node started. */
unsigned tf_node_renames(const tf_node *node, const tf_node_id *relay);
/* Why that relay has refused this node's ticket. NULL: it has not. */
const char *tf_node_ticket_refusal(const tf_node *node, const tf_node_id *relay);

#endif
