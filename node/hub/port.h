/* A port is one caller of the channel service: its identity, send window, order guards and subscriptions. A binding
 * connects ports to a transport. All bindings share one send path (S4). Pure. Not thread-safe. */
#ifndef TF_NODE_HUB_PORT_H
#define TF_NODE_HUB_PORT_H

#include "node/base/rate.h"
#include "node/hub/channel.h"
#include "node/hub/hub.h"
#include "node/rpc/batch.h"

typedef struct tf_port tf_port;
typedef struct tf_subscription tf_subscription;

typedef struct tf_port_ack {
    tf_local promise;
    tf_result_ack result;
} tf_port_ack;

/* One message on its way to any number of subscribers. */
typedef struct tf_port_delivery {
    tf_activity activity; /* its expiry is by the present wall clock */
    int64_t clock_ms;     /* see tf_stored_clock */
    bool states_clock;    /* to a peer (C40) */
    uint8_t id[TF_ACTIVITY_ID_MAX];
    tf_slice encoded; /* empty until the peer binding encodes it for its first subscriber */
} tf_port_delivery;

typedef enum tf_gap_reason {
    TF_GAP_TRIMMED,
    TF_GAP_DAMAGED,
    TF_GAP_TOO_LARGE,
    TF_GAP_EXPIRED,
    TF_GAP_EPOCH /* another history begins, and earlier positions mean nothing in it */
} tf_gap_reason;

/* Its name on the wire, in events and in logs. */
tf_slice tf_gap_reason_name(tf_gap_reason reason);

/* A subscription skips the messages from `first` to before `next`. With TF_GAP_EPOCH the two are equal. */
typedef struct tf_port_gap {
    tf_gap_reason reason;
    uint64_t epoch;
    uint64_t first;
    uint64_t next;
    uint64_t timestamp_ms; /* of the message before `next`; 0: unknown */
    bool only_copies;      /* all are copies of retained values, so the subscriber has missed nothing */
} tf_port_gap;

/* The output of a port. Handlers run inside hub calls, including the request that they answer, so they only queue
 * output and never call the hub. Structs and slices are borrowed. An error ends the port unless stated otherwise.
 *
 * A binding needs `refused`, `opened` and `acked` for the requests that it makes, and `subscribed`, `activity`, `gap`
 * and `ended` if it subscribes. The others may be NULL: the port then has room, counts no outputs, or ignores the call. */
typedef struct tf_port_binding {
    /* Asks for a call of tf_port_serve. */
    void (*wake)(tf_port *port);
    /* While false, subscriptions and reads pause. Answers to other requests are still handed over. */
    bool (*has_room)(const tf_port *port);
    /* Optional. A further limit on sends in flight, which may span several ports. */
    bool (*window_is_full)(const tf_port *port);
    /* For the order guard (S7): the outputs so far, and how many of them the caller had seen at its current send. */
    uint64_t (*sent)(const tf_port *port);
    uint64_t (*processed)(const tf_port *port);

    /* Sets *kept to keep the channel valid while the port lives. */
    tf_err (*opened)(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept);
    tf_err (*acked)(tf_port *port, const tf_port_ack *acks, size_t count);
    /* Any other result, encoded as in calls.h. */
    tf_err (*answered)(tf_port *port, tf_local promise, tf_slice data);
    tf_err (*refused)(tf_port *port, tf_local promise, const tf_result_refusal *refusal);
    /* The request gets no answer, because its port or subscription is ending. */
    void (*abandoned)(tf_port *port, tf_local promise);

    /* A subscription is valid from bind to unbind. */
    tf_err (*bind)(tf_port *port, tf_subscription *subscription, tf_local sink);
    void (*unbind)(tf_port *port, tf_subscription *subscription);
    /* If it starts after the seq that was asked for, or in another epoch, `gap` follows at once. A peer gets no such
     * call, because it derives that gap from the answer. */
    tf_err (*subscribed)(tf_port *port, tf_subscription *subscription, tf_local promise,
                         const tf_result_subscribe *start);
    /* *cost is charged to the subscription's credit. After TF_ERR_AGAIN the output is offered again. An activity that
     * gets TF_ERR_LIMIT_BYTES becomes a gap. */
    tf_err (*activity)(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost);
    /* Optional, both or neither: the size of the runs that the caller takes now, which may be 0, and their delivery. */
    size_t (*run_size)(const tf_port *port);
    tf_err (*activities)(tf_port *port, tf_subscription *subscription, const tf_batch *run);
    tf_err (*gap)(tf_port *port, tf_subscription *subscription, const tf_port_gap *gap, size_t *cost);
    tf_err (*ended)(tf_port *port, tf_subscription *subscription, const tf_ended *ended);
} tf_port_binding;

/* Rate limits that several ports share. */
typedef struct tf_port_rates {
    tf_rate buckets[2];
} tf_port_rates;

void tf_port_rates_init(tf_port_rates *rates, const tf_hub *hub);
bool tf_port_rates_are_full(const tf_port_rates *rates, const tf_hub *hub);
/* Charges a message that is not sent to the hub. Unless the result is 0, it must wait that long instead. */
tf_time tf_port_rates_charge(tf_port_rates *rates, const tf_hub *hub, uint64_t bytes);

typedef struct tf_port_config {
    tf_node_id id; /* origin of sends, owner of cursors, subject of access rules */
    uint64_t instance;
    tf_standing standing;
    bool relay;           /* may state another origin (S1) */
    bool all_rights;      /* exempt from access rules */
    bool for_tables;      /* it opens the channels of tables and no others: see hub_table.h */
    bool small_meta;      /* the caller gets no meta above TF_META_SMALL */
    bool counts_requests; /* the statistics count its refusals of all requests, not only of sends */
    bool tracks_output;   /* it queues much, so tf_hub_has_withdrawn_output must know the channels */
    bool is_patient;      /* its requests and subscriptions do not hurry deferred sends: see hub_defer.h */
    uint32_t max_message; /* the largest answer that the caller accepts */
    tf_err *error;        /* set by the hub or the binding when the port must end; the binding then frees it */
    tf_port_rates *rates; /* borrowed; NULL: each origin has its own */
    void *owner;
} tf_port_config;

/* TF_ERR_NOMEM. The binding is copied. Free every port before its hub. */
TF_MUST_CHECK tf_err tf_port_new(tf_port **out, tf_hub *hub, tf_time now, const tf_port_binding *binding,
                                 const tf_port_config *config);
/* Ends its subscriptions. Accepted sends are still committed. NULL is fine. */
void tf_port_free(tf_port *port);
void *tf_port_owner(const tf_port *port);
/* Ends the subscriptions and reads that the new standing does not allow. */
void tf_port_set_standing(tf_port *port, tf_time now, tf_standing standing);
/* Answers waiting reads and feeds lagging subscriptions. Call it after `wake` and when there is room again. Sets *more
 * if its budget ran out. */
TF_MUST_CHECK tf_err tf_port_serve(tf_port *port, bool *more);

/* For requests that are made between runs of the hub. */
void tf_port_set_clock(tf_hub *hub, tf_time now);

/* Queries, which handlers may call too. The guard is that of the port's own origin. */
uint32_t tf_port_in_flight(const tf_port *port);
bool tf_port_window_is_full(const tf_port *port);
bool tf_port_may_send(tf_port *port, const tf_channel *channel);
bool tf_port_guard_allows(const tf_port *port, const tf_channel *channel, tf_slice client_id);
bool tf_port_guard_lists(const tf_port *port, const tf_channel *channel, tf_slice client_id);
bool tf_port_guard_has_overflowed(const tf_port *port, const tf_channel *channel);
/* The meta as this port's caller may receive it. */
tf_slice tf_port_meta(const tf_port *port, tf_slice meta);

/* The store is shared, and cannot be reached now. */
bool tf_hub_is_cut_off(const tf_hub *hub);
/* False while its peer has no route, and its session only waits to be resumed. */
bool tf_port_is_connected(const tf_port *port);

/* For a send that a binding refuses itself. */
void tf_hub_count_refusal(tf_hub *hub, tf_refusal refusal);

typedef struct tf_port_call {
    tf_hub *hub;
    tf_port *port;
    tf_channel *channel; /* from `opened`; NULL for tf_hub_open */
    tf_local promise;    /* the binding's cookie, returned with the answer; TF_LOCAL_NONE: no answer is wanted */
    tf_local sink;       /* tf_hub_subscribe only: an object of the router or TF_LOCAL_NONE, passed to `bind` */
    tf_local intake;     /* tf_hub_send only: the intake of a push (hub_push.h), or TF_LOCAL_NONE */
    bool may_defer;      /* tf_hub_send only: see hub_defer.h */
    bool outlasts_drain; /* tf_hub_send only: it is taken also while the hub drains */
    bool is_pulled;      /* tf_hub_send only: see tf_hub_holds_back */
} tf_port_call;

/* Requests. Each is answered or refused through the binding; an error ends the port. Run the hub afterwards. */
TF_MUST_CHECK tf_err tf_hub_open(const tf_port_call *call, const tf_args_open *args);
TF_MUST_CHECK tf_err tf_hub_send(const tf_port_call *call, const tf_args_send *args);
TF_MUST_CHECK tf_err tf_hub_subscribe(const tf_port_call *call, const tf_args_subscribe *args);
TF_MUST_CHECK tf_err tf_hub_confirm(const tf_port_call *call, tf_subscription *subscription,
                                    const tf_args_confirm *args);
TF_MUST_CHECK tf_err tf_hub_read(const tf_port_call *call, const tf_args_read *range);
/* Calls a method that takes no references, with arguments encoded as in calls.h. It is one of call->channel, or of the
 * root if that is NULL. Only for the methods that manage a channel, which need no connection. */
TF_MUST_CHECK tf_err tf_hub_manage(const tf_port_call *call, tf_slice method, tf_slice args);
/* Raises the total cost that the subscription may receive. */
void tf_hub_credit(tf_subscription *subscription, uint64_t limit);
void tf_hub_unsubscribe(tf_subscription *subscription);

#endif
