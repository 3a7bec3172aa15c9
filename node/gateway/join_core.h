/* A join is one channel on one connection of a front end: a hub port with its subscription and its queue of sends.
 * It knows no protocol; the front end embeds these structs in its own and writes the output.
 *
 * The hub calls the handlers at any time, so they only queue output. Make requests, and free joins, only in the
 * connection's own turn. The front end may read the fields, and only join_core.c and join_sends.c change them. */
#ifndef TF_NODE_GATEWAY_JOIN_CORE_H
#define TF_NODE_GATEWAY_JOIN_CORE_H

#include "node/base/name.h"
#include "node/base/send_queue.h"
#include "node/front/users.h"

typedef struct tf_caller tf_caller;
typedef struct tf_join tf_join;

/* A message to store. It is copied, and comes back with its answer. */
typedef struct tf_join_send {
    tf_slice client_id; /* empty: one is made up, and retryable refusals are retried here */
    tf_slice body;
    tf_slice meta;
    tf_slice context; /* this and the next are the front end's own */
    bool flag;
    bool waits_for_room; /* a full window delays it, and does not refuse it */
} tf_join_send;

typedef struct tf_join_handlers {
    const char *noun; /* the protocol's word for a channel */
    /* Asks for a call of tf_caller_run. */
    void (*wake)(tf_caller *caller);
    /* While false, subscriptions pause. */
    bool (*has_room)(const tf_caller *caller);
    /* The channel is open. It runs in the connection's turn, and calls tf_join_subscribe. */
    void (*opened)(tf_join *join);
    /* Once, when the join is ready. `head` is 0 for a user who may only write. */
    void (*started)(tf_join *join, uint64_t head, bool can_read);
    /* TF_ERR_LIMIT_BYTES turns the message into a gap. */
    tf_err (*message)(tf_join *join, const tf_activity *activity);
    void (*gap)(tf_join *join, const tf_port_gap *gap);
    /* No more messages come in this turn. */
    void (*flush)(tf_join *join);
    void (*acked)(tf_join *join, const tf_join_send *send, const tf_result_ack *ack);
    /* `waiting_for` is empty, or the client id that the client has to send again first. */
    void (*refused)(tf_join *join, const tf_join_send *send, const tf_result_refusal *refusal, tf_slice waiting_for);
    /* A send was refused, and is retried here. */
    void (*delayed)(tf_join *join);
    /* The join has failed or lost its right. It is freed in the next turn. */
    void (*ended)(tf_join *join, tf_refusal refusal, tf_slice message);
    /* Frees the struct that holds the join. */
    void (*release)(tf_join *join);
} tf_join_handlers;

/* One connection: its user, and the joins that share its window. */
struct tf_caller {
    const tf_join_handlers *handlers;
    tf_hub *hub;
    tf_login login;
    tf_standing standing; /* of the login */
    tf_list joins;
    size_t join_count;
    size_t waiting;    /* sends that were never submitted */
    size_t submitted;  /* sends that the hub has not answered */
    size_t send_bytes; /* of all queued sends */
    uint64_t instance;
    uint64_t ids_made;
    uint32_t window;
};

typedef enum tf_join_state {
    TF_JOIN_ASKING, /* the hub has an open or subscribe request */
    TF_JOIN_OPENED,
    TF_JOIN_READY,
    TF_JOIN_ENDED
} tf_join_state;

struct tf_join {
    tf_list_node in_caller;
    tf_caller *caller;
    tf_port *port;
    tf_channel *channel;
    tf_subscription *subscription;
    uint64_t replay_end;
    uint64_t max_body;
    uint64_t max_in_flight; /* that the hub allows on this channel */
    tf_send_queue sends;
    tf_list refused; /* refused by the hub; the client retries them */
    size_t refused_count;
    tf_err error;
    tf_join_state state;
    bool has_started;
    bool overflowed;
    char name[TF_CHANNEL_NAME_MAX + 1];
};

void tf_caller_init(tf_caller *caller, const tf_join_handlers *handlers, tf_hub *hub, uint32_t window);
/* Frees its joins and releases its login. */
void tf_caller_clear(tf_caller *caller, tf_users *users);
/* Does the pending work, frees joins that have ended, and returns the next deadline. */
tf_time tf_caller_run(tf_caller *caller, tf_time now);
/* Ends all joins silently, and drops the sends that the hub has not accepted. */
void tf_caller_abandon(tf_caller *caller);
/* Ends the joins that the current token does not cover. Call it after a new token or a reload. */
void tf_caller_check_scope(tf_caller *caller, const tf_users *users);
/* False while input has to pause: a join is not ready, or too many sends are unanswered. */
bool tf_caller_takes_input(const tf_caller *caller);
/* Iterates over its joins; start with NULL. */
tf_join *tf_caller_next_join(const tf_caller *caller, const tf_join *after);

/* The name must be valid, and the caller authenticated. Handlers may run before it returns. */
void tf_join_open(tf_join *join, tf_caller *caller, tf_slice name);
/* Subscribes from this seq of the current epoch, or with 0 to new messages. It replaces an earlier subscription. */
void tf_join_subscribe(tf_join *join, uint64_t next, bool echo);
/* The seq of the open channel's latest message, or of its next one if none is kept. */
uint64_t tf_join_latest_seq(const tf_join *join);
/* TF_ERR_NOMEM. The answer may come before it returns. */
TF_MUST_CHECK tf_err tf_join_send_add(tf_join *join, const tf_join_send *message);
/* True if a send will be answered without further input from the client. */
bool tf_join_is_sending(const tf_join *join);
void tf_join_free(tf_join *join);

#endif
