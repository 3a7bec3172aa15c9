/* The embedding program's use of the node's own channels, through one hub port per handle.
 *
 * local.c        the API: handles, requests, events
 * local_queue.c  submits requests, and reports their refusals
 * local_port.c   the port binding: turns the hub's output into events */
#ifndef TF_NODE_RUNTIME_LOCAL_INTERNAL_H
#define TF_NODE_RUNTIME_LOCAL_INTERNAL_H

#include "node/base/keep.h"
#include "node/base/send_queue.h"
#include "node/hub/port.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/node_internal.h"

#define TF_LOCAL_SENDS 4096u
#define TF_LOCAL_SEND_BYTES ((size_t)16 << 20)
#define TF_LOCAL_CONTROL_WINDOW 8u
#define TF_LOCAL_EVENT_BYTES ((size_t)4 << 20) /* of unpulled events; beyond it the subscription pauses */
#define TF_LOCAL_INBOX_EVENT_BYTES ((size_t)128 << 10)
#define TF_LOCAL_INBOX_SEND_BYTES ((size_t)1 << 20)

typedef enum tf_local_kind {
    TF_LOCAL_EVENT, /* not a request */
    TF_LOCAL_OPEN,
    TF_LOCAL_SEND,
    TF_LOCAL_SUBSCRIBE,
    TF_LOCAL_CONFIRM
} tf_local_kind;

/* A request or an event. A request turns into the event that answers it, so an ack or refusal needs no memory. Its
 * address is its cookie at the port. */
typedef struct tf_local_item {
    tf_queued queued;
    tf_list_node in_list; /* of node->locals->events */
    tf_local_kind kind;
    bool is_cancelled;            /* its subscription was ended by the program, so its answer is not reported */
    bool is_last;                 /* TF_LOCAL_SUBSCRIBE: it starts at the latest message */
    struct tf_local_queue *queue; /* charged for the item until it is pulled; NULL: charged to event_bytes */
    union {
        tf_args_open open;
        tf_args_send send;
        tf_args_subscribe subscribe;
        tf_args_confirm confirm;
    } args;
    tf_node_event event;
    size_t size;
    uint8_t *spare; /* the unused part of bytes */
    uint8_t bytes[];
} tf_local_item;

typedef struct tf_local_queue {
    tf_send_queue requests;
    size_t count;
    size_t bytes;
} tf_local_queue;

struct tf_local_channel {
    tf_node *node;
    tf_list_node in_node;
    tf_list_node in_ready;
    tf_port *port;
    tf_err error;        /* once set, the handle takes no more requests */
    tf_refusal refusal;  /* of the open */
    tf_local_item *open; /* kept after the open, to report a later failure */
    tf_channel *channel; /* NULL until it is open */
    uint64_t refusals;   /* so far */
    uint64_t instance;
    uint64_t ids_made;
    tf_timer retry;
    tf_local_queue sends;
    tf_local_queue controls; /* separate, so that reading continues while sends wait for disk space */
    bool wants_room;
    tf_inbox *inbox;            /* takes its events instead of the program; may be NULL */
    struct tf_carrier *carrier; /* NULL: its reader is not a bridge */
    bool is_halted;
    size_t event_bytes;
    size_t event_limit;
    tf_node_id origin;
    bool no_echo;
    /* The subscription as the hub sees it */
    bool is_ending; /* it is ended once its cancelled requests are answered */
    uint64_t floor; /* the channel's head + 1 at the first open or send after the subscribe call; 0: none yet */
    tf_subscription *subscription;
    uint64_t next;
    /* The subscription as the program sees it, by the events pulled */
    bool subscribed;
    bool durable;
    uint64_t pulled; /* all seqs below it */
    uint64_t confirmed;
    size_t rewinds; /* epoch gaps that are not pulled yet; until then confirms refer to the old history */
};

typedef struct tf_locals {
    tf_list all;            /* tf_local_channel */
    tf_list ready;          /* those with work to do */
    tf_list events;         /* tf_local_item */
    tf_list tasks;          /* tf_local_task */
    tf_local_item *current; /* pulled last */
    tf_local_channel *room; /* its TF_EVENT_ROOM comes next */
} tf_locals;

extern const tf_port_binding tf_local_binding;
extern const tf_send_handlers tf_local_handlers;

/* An item with room for `bytes`. NULL: no memory. */
tf_local_item *tf_local_item_new(tf_local_channel *local, tf_local_kind kind, size_t bytes);
/* Removes the item from its list and its queue's account. */
void tf_local_detach(tf_local_item *item);
void tf_local_item_free(tf_node *node, tf_local_item *item); /* detached, or NULL */
void tf_local_drop(tf_local_item *item);                     /* detaches and frees it */

/* Schedules the handle for tf_locals_run. */
void tf_local_wake(tf_local_channel *local);
void tf_local_enqueue(tf_local_queue *queue, tf_local_item *item);
/* Moves the item to the node's events, or frees it if its subscription was ended by the program. */
void tf_local_emit(tf_local_item *item, tf_node_event_type type);
/* A request or event of the handle's subscription. */
bool tf_local_is_of_subscription(const tf_local_item *item);
/* Schedules a retry of the request, or reports the refusal. */
void tf_local_refused(tf_local_item *item, tf_refusal refusal, uint64_t retry_after_ms);
/* Answers every queued request with local->refusal. The port must be freed. */
void tf_local_refuse_all(tf_local_channel *local);

#endif
