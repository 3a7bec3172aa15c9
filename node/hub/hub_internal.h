/* What the files of the hub share: its structs, and the functions that one file of it calls in another. Not for others.
 *
 * hub.c        life, the turn
 * port.c       one caller of the channel service
 * port_peer*.c the peer protocol as a binding of ports
 * hub_serve.c  open, close, delete
 * hub_queue.c  requests that wait for a lookup in the store (S6)
 * hub_notice.c refusals that name their cause, and notices for the log
 * hub_time.c   the steady clock, timestamps and ages (timeline.c: per channel)
 * hub_history.c whether a position belongs to the stored history (S10)
 * hub_names.c  names for objects: publish, lookup; refs
 * hub_admin.c  what there is: channels, info, gaps; trim, forget_keys
 * hub_access.c what the peer of a connection may do with a channel (hub_rights.c: the rules)
 * hub_send.c   the one path of a send up to its acceptance (S1 to S4, S7)
 * hub_origin.c windows and order guards of a connection (S7)
 * hub_pending.c changes that wait for their commit, and who waits for them
 * hub_commit.c groups for the store, acks (S5, S6)
 * hub_refused.c what the store did not take (S6, S7)
 * hub_subscribe.c subscriptions: their beginning and end (S10)
 * hub_feed.c   fan-out, replay, catching up (S8, S10)
 * hub_source.c subscriptions and reads of peers as sources of the scheduler
 * hub_cursor.c positions of durable subscriptions (S10)
 * hub_read.c   `read`
 * hub_retention.c what is kept how long (S12)
 * hub_watch.c  `watch`
 * hub_shared.c changes that other hubs make to a shared store (S13)
 * hub_copy.c, hub_renew.c, hub_forward.c mirrors (hub_mirror.h)
 * channel.c    the channels in memory */
#ifndef TF_NODE_HUB_INTERNAL_H
#define TF_NODE_HUB_INTERNAL_H

#include "node/base/chain.h"
#include "node/base/rate.h"
#include "node/hub/archive.h"
#include "node/hub/channel.h"
#include "node/hub/guard.h"
#include "node/hub/hub.h"
#include "node/hub/port.h"
#include "node/rpc/rpc_internal.h"

#define TF_HUB_GROUP_OPS 512u                  /* of one group for the store */
#define TF_HUB_GROUP_OPS_MIRRORING 4096u       /* fewer syncs while a mirror catches up */
#define TF_HUB_GROUP_BYTES ((size_t)4 * 1024 * 1024) /* or one op */
#define TF_HUB_GROUP_TIMELINES (16u * (size_t)TF_STORE_TIMELINE_MAX) /* bytes in one group */
#define TF_HUB_NOTICES 16u
#define TF_HUB_READS_MAX 16u                   /* `read` requests of a connection that wait for room */
#define TF_HUB_OPENS_MAX 64u                   /* answers of a connection that wait for the creation or end of a channel */
#define TF_HUB_READ_BYTES ((size_t)64 * 1024)       /* of one answer of `read`, or one activity */
#define TF_HUB_GUARDS_MAX 16384u               /* per connection */
#define TF_HUB_LIST_HEAD 512u /* of an answer with a list, before its items */
#define TF_HUB_IDLE_ORIGINS 4096u              /* of a relay, that are kept for their rates */

/* Somebody who waits for a commit. */
typedef struct tf_waiter {
    struct tf_waiter *next; /* of the same pending op */
    tf_list_node in_port;   /* port->waiting */
    struct tf_pending *pending;
    tf_port *port; /* NULL: gone */
    tf_local promise;
    struct tf_origin *origin; /* NULL: of an open or close */
    struct tf_subscription *subscription; /* that begins with the commit of its cursor; mostly NULL */
} tf_waiter;

/* A change that waits for its commit: the client id, the body and the meta, or the name of the channel or cursor, follow. */
typedef struct tf_pending {
    tf_list_node in_queue; /* hub->gathered, or none once it is with the store */
    tf_chain same_hash;
    tf_store_op_kind kind;
    tf_skip skip; /* APPEND: it is a gap */
    tf_channel *channel;
    tf_waiter first;    /* the one who asked: it alone takes a slot of the window */
    tf_waiter *resends; /* S3: at most one per connection, none of them takes a slot */
    uint64_t hash;      /* in hub->pending, or port->forwarded */
    tf_guard_key key;
    tf_node_id origin; /* CURSOR: the owner */
    uint64_t instance;
    bool counted; /* in hub->committing */
    bool indexed; /* in hub->pending */
    bool stated;  /* the origin is not the connection's own: no echo rule here (S8) */
    bool refused; /* marked while a group is completed */
    bool done;    /* it is durable, and so here */
    bool is_mirror; /* CREATE */
    bool is_behind; /* APPEND to a shared store: subscribers get it from the store, or have it already */
    tf_refusal if_new; /* see tf_store_op */
    bool renews;    /* CREATE, EPOCH: see tf_hub_renew. The name of the archive is in the place of the client id */
    uint64_t epoch;     /* APPEND: of its id; CREATE, EPOCH */
    uint64_t copy_from; /* APPEND, unless 0: it comes from the home, and covers the seqs from this one to `seq` */
    size_t copy_cost;
    struct tf_durable *durable; /* CURSOR: whose position it sets; NULL: deletes one */
    uint64_t seq; /* TRIM: what is below goes; CURSOR: the position, 0 deletes it */
    int64_t timestamp_ms; /* FORGET: keys before it */
    int64_t expires_ms;
    size_t client_id_len; /* CURSOR: of the name */
    size_t body_len;
    size_t meta_len;
    size_t size; /* of this block */
    uint8_t bytes[];
} tf_pending;

/* What is limited of an origin: sends, and the bytes of their bodies and metas. */
typedef enum tf_rate_kind { TF_RATE_SENDS, TF_RATE_BYTES, TF_RATES } tf_rate_kind;

/* An origin of sends on one connection (S1, S7). */
typedef struct tf_origin {
    tf_chain same_hash;
    tf_node_id node;
    uint64_t instance;
    uint64_t hash;
    uint64_t serial; /* 0: the peer itself */
    uint32_t in_flight; /* unacked sends */
    uint32_t holds;     /* guards, resends that wait */
    tf_rate rates[TF_RATES];
    tf_list_node in_idle; /* port->idle_origins: it is kept for its rates only */
} tf_origin;

/* The order guard of an origin on a channel: there while it is up. */
typedef struct tf_origin_guard {
    tf_chain same_hash;
    tf_origin *origin;
    uint64_t channel;
    uint64_t hash;
    tf_guard guard;
} tf_origin_guard;

/* The position of a durable subscription, while it is used or on its way to the store. */
typedef struct tf_durable {
    tf_list_node in_channel; /* channel->durables */
    tf_channel *channel;
    tf_node_id owner;
    uint64_t next;      /* the highest that was asked for; 0: none yet */
    uint64_t committed; /* what the store has; 0: nothing of this numbering */
    tf_pending *gathered;   /* sets it to `next`, not with the store yet */
    tf_pending *committing; /* with the store */
    struct tf_subscription *subscription;
    size_t name_len;
    uint8_t name[TF_CURSOR_NAME_MAX];
} tf_durable;

struct tf_subscription {
    tf_object object; /* exported to the subscriber: it ends the subscription by dropping it */
    tf_watch sink;    /* an object of its peer. Only the peer binding uses these two */
    tf_port *port;
    tf_channel *channel;
    uint64_t next; /* all below are queued */
    uint64_t ahead; /* from `next` up to it all have expired: announced as one gap. Below `next`: not looked yet */
    int64_t ahead_ms; /* the timestamp of the message before `ahead` */
    tf_durable *durable;
    tf_waiter *begins; /* its cursor is not durable yet: it is in neither list, and not answered. NULL: it has begun */
    tf_result_subscribe start; /* what the answer is to tell then */
    bool renumbered; /* first of all a gap "epoch" is due */
    tf_slice over;   /* why it is over: `ended` is due, and nothing else; static. Empty: it is not */
    bool echo;
    bool with_expired;
    bool may_restart;
    uint64_t sent;  /* bytes of activities */
    uint64_t limit; /* that it may be sent; at the limit it is in neither list */
    uint64_t output_until;   /* the session's count of sent messages after its last activity */
    tf_list_node in_port;    /* port->subscriptions */
    tf_list_node in_channel; /* channel->live, while next is above the head */
    tf_list_node in_lagging; /* port->lagging, else */
    tf_list_node in_subscribers;
    tf_source source; /* awake while it lags, if its port has a connection */
};

/* A `read` that waits for room, or for the store. */
typedef struct tf_read_request {
    tf_list_node in_port;
    tf_channel *channel;
    tf_local promise;
    tf_args_read range;
    tf_port *port;
    tf_source source; /* awake if its port has a connection, and no earlier read of the channel waits */
} tf_read_request;

/* A name and the object that it stands for (hub_names.c). */
typedef struct tf_name {
    tf_watch object;
    tf_chain same_hash;
    struct tf_publisher *publisher;
    struct tf_name *next_lost; /* during a review */
    uint64_t hash;
    size_t len;
    uint8_t bytes[];
} tf_name;

typedef struct tf_publisher {
    tf_chain same_hash;
    tf_node_id id;
    uint64_t hash;
    size_t count; /* names; above 0 */
    bool limited; /* as its port was */
} tf_publisher;

/* What is published: hash -> tf_name, tf_publisher, chained. */
typedef struct tf_names {
    tf_map by_name;
    tf_map publishers;
    size_t count;
} tf_names;

struct tf_port {
    const tf_port_binding *binding;
    tf_port_config config;
    tf_hub *hub;
    tf_conn *conn;            /* whose scheduler serves its reads and subscriptions; NULL: tf_port_serve does */
    uint64_t traffic_version; /* of the settings that their sources have */
    tf_list_node in_ports;
    tf_list_node in_later; /* waits for TF_STORE_READ_READY */
    tf_list waiting;       /* tf_waiter */
    size_t waiting_opens;
    tf_list subscriptions; /* tf_subscription, all */
    tf_list lagging;       /* tf_subscription that are fed from the store */
    size_t subscription_count;
    tf_list queued; /* hub_queue.c */
    size_t queued_count;
    uint64_t queued_bytes;
    tf_list reads;
    size_t read_count;
    tf_map channels; /* local -> channel: the channels that the peer holds */
    tf_map rights; /* local -> TF_RIGHT_ bits: of channels, as far as they were asked for */
    tf_map names;  /* hash -> a name that it has published or looked up (hub_access.c) */
    tf_list outputs; /* of reads and ended subscriptions that may still be queued (hub_access.c) */
    size_t output_count;
    uint64_t untracked_until; /* of the output that did not fit into that list */
    tf_map origins; /* hash -> tf_origin; only of a relay */
    tf_map guards;  /* hash -> tf_origin_guard */
    size_t guard_count;
    size_t guard_room;
    uint64_t origin_serial;
    tf_list idle_origins; /* the one that is idle for longest first */
    size_t idle_count;
    tf_rate rates[TF_RATES]; /* of all origins */
    tf_origin self;
    uint32_t in_flight; /* of all origins */
    bool has_untracked_names;
    bool has_lost_name;
    bool has_watched;
    bool is_home_checked;
    struct tf_home *home; /* that is reached through this port's connection, or NULL */
    struct tf_hub_watcher *watchers;
    tf_map batches;   /* port_peer_sends.c: first promise -> current promise and open sends */
    tf_map forwarded; /* hash of origin and home -> unacked sends */
    uint64_t committing_bytes;
};

typedef struct tf_policy {
    tf_retention keeps;
    uint8_t pattern[TF_CHANNEL_NAME_MAX];
} tf_policy;

/* When and where the next walk over the channels is (S12). */
typedef struct tf_hub_retention {
    tf_policy *policies;
    size_t count;
    tf_time next; /* TF_NEVER: nothing falls due */
    bool walking;
    uint64_t position; /* of the walk */
    tf_time soonest;   /* found by it: when the one after it is due */
    /* While the walk waits for the store, its questions about that channel must stay the same. */
    uint64_t waits_for; /* the channel's number; 0: it does not wait */
    int64_t floor_ms;
    uint64_t by_bytes;
} tf_hub_retention;

typedef struct tf_hub_clocks {
    bool started;
    tf_hub_time time;
    int64_t offset_ms;       /* steady minus monotonic */
    int64_t trusted_skew_ms; /* wall minus steady before the recent steps */
    int64_t doubt_until_ms;  /* steady */
} tf_hub_clocks;

struct tf_hub {
    tf_service service; /* first */
    tf_rpc rpc;
    tf_hub_config config;
    tf_store store;
    const tf_store_sharing *sharing; /* the store's */
    bool has_store;
    bool draining;
    uint32_t max_body;
    uint64_t hash_key;
    int64_t wall_ms;
    tf_hub_clocks clock;
    tf_hub_rights *rights; /* NULL: everybody may do everything */
    uint64_t rights_changes;
    tf_list watchers;
    struct tf_mirrors *mirrors; /* NULL: no channel has another home */
    const struct tf_mirror_handlers *mirror_handlers;
    tf_object root;
    tf_names names;
    tf_channels channels;
    tf_hub_retention retention;
    uint32_t burst;                /* sends that a rate limit always admits at once */
    tf_rate_limit rates[TF_RATES]; /* of an origin */
    tf_rate_limit relay_rates[TF_RATES]; /* of all origins of a relay together */
    tf_map pending; /* hash -> tf_pending, chained */
    tf_list gathered;
    tf_store_group group;
    size_t group_capacity;
    tf_pending **group_pending; /* [i] made group.ops[i] */
    bool group_open;            /* the store has it */
    uint64_t committing_bytes;
    size_t committing;
    tf_list ports;
    tf_list later;
    size_t subscription_count;
    size_t live_count; /* of them */
    size_t fan_out_left; /* live deliveries of this run */
    tf_hub_stats stats;
    uint64_t queued_bytes;
    size_t notice_count;
    tf_hub_notice notices[TF_HUB_NOTICES];
    uint8_t group_timelines[TF_HUB_GROUP_TIMELINES];
};

static inline tf_hub *tf_hub_of(tf_rpc *rpc)
{
    return TF_CONTAINER(rpc, tf_hub, rpc);
}

static inline void tf_port_wake(tf_port *port)
{
    port->binding->wake(port);
}

static inline bool tf_port_has_failed(const tf_port *port)
{
    return *port->config.error != TF_OK;
}

/* A port that follows a pattern cannot choose its number of channels, so it gets higher limits. */
static inline size_t tf_port_limit(const tf_port *port, uint32_t limit)
{
    return port->has_watched ? (size_t)limit * TF_WATCH_LIMIT_FACTOR : limit;
}

/* -- hub.c -- */
/* No group is open. 0 frees the arrays. False: no memory, and nothing changed. */
bool tf_hub_group_resize(tf_hub *hub, size_t capacity);

/* -- port.c -- */
/* Records the error and wakes the binding, which frees the port at its next turn. */
void tf_port_fail(tf_port *port, tf_err err);
/* Wakes the port at the next TF_STORE_READ_READY. */
void tf_port_await_store(tf_port *port);
TF_MUST_CHECK tf_err tf_port_refuse(tf_port *port, tf_local promise, tf_slice client_id, tf_refusal refusal);
/* The same, with another time to wait than the one of that refusal; 0: with that. */
TF_MUST_CHECK tf_err tf_hub_refuse_after(tf_port *port, tf_local promise, tf_slice client_id, tf_refusal refusal,
                                         uint64_t retry_after_ms);
/* Refuses a call that is no send. */
TF_MUST_CHECK tf_err tf_hub_refuse_call(const tf_port_call *call, tf_refusal refusal);
/* An empty map: it is done. */
TF_MUST_CHECK tf_err tf_hub_answer_done(tf_port *port, tf_local promise);

/* -- hub_queue.c -- */
/* A request on a channel that may have to wait for the store, or must not overtake one that does. */
typedef struct tf_hub_request {
    /* Serves it, or changes nothing, sets is_waiting and returns TF_OK. */
    tf_err (*attempt)(const tf_port_call *call, struct tf_hub_request *request);
    bool is_waiting;
    bool is_shed;      /* a send whose content was not kept */
    uint64_t acked;    /* a send: what its sender had processed (S7) */
    uint64_t ticket;   /* unless 0, it first waits for this sync of a shared store */
    tf_args_send send; /* with its effective origin */
    tf_args_subscribe subscribe;
    tf_args_open open;
    tf_args_read range;
    tf_args_channels listing;
} tf_hub_request;

/* call->channel may be NULL. */
TF_MUST_CHECK tf_err tf_hub_request_run(const tf_port_call *call, tf_hub_request *request);
/* The same for a request whose answer must reflect all that other hubs have committed so far (S13). */
TF_MUST_CHECK tf_err tf_hub_request_synced(const tf_port_call *call, tf_hub_request *request);
/* Like tf_hub_request_synced with a shared store. Otherwise the request is served at once, ahead of the queue. */
TF_MUST_CHECK tf_err tf_hub_request_query(const tf_port_call *call, tf_hub_request *request);
TF_MUST_CHECK tf_err tf_hub_requests_resume(tf_port *port);
void tf_hub_requests_clear(tf_port *port);

/* -- hub_notice.c -- */
/* call->port may be NULL. */
void tf_hub_notify(const tf_port_call *call, const char *event, tf_slice reason);
/* The reason is the parts joined, and cut to fit. peer may be NULL. */
void tf_hub_report(tf_hub *hub, const char *event, const tf_node_id *peer, tf_slice name, const tf_slice *parts,
                   size_t count);
TF_MUST_CHECK tf_err tf_hub_refuse_with(const tf_port_call *call, tf_slice client_id, tf_refusal refusal,
                                        tf_slice message);
void tf_hub_notify_step(tf_hub *hub, int64_t step_ms);
/* These refuse the call with a message that names the right or limit. */
TF_MUST_CHECK tf_err tf_hub_forbid(const tf_port_call *call, unsigned right);
TF_MUST_CHECK tf_err tf_hub_forbid_name(const tf_port_call *call, tf_slice name, unsigned right, tf_slice client_id);
TF_MUST_CHECK tf_err tf_hub_refuse_creation(const tf_port_call *call, tf_slice name);
TF_MUST_CHECK tf_err tf_hub_refuse_limit(const tf_port_call *call, tf_slice name, tf_refusal refusal, uint64_t limit,
                                         tf_slice what);

/* -- hub_time.c -- */
void tf_hub_time_tick(tf_hub *hub, tf_time now, int64_t wall_ms);
bool tf_hub_has_expired(const tf_hub *hub, int64_t expires_ms);
/* Sets channel->given_ms for a new message. If that needs a mark, writes the new timeline and returns its length. */
size_t tf_hub_stamp(const tf_hub *hub, tf_channel *channel, uint8_t timeline[TF_STORE_TIMELINE_MAX]);
/* The same for a message from the home, which keeps its timestamp. Its age counts from now. */
size_t tf_hub_stamp_copy(const tf_hub *hub, const tf_pending *pending, uint8_t timeline[TF_STORE_TIMELINE_MAX]);
/* The reading of the steady clock so long ago. */
int64_t tf_hub_ago(const tf_hub *hub, uint64_t age_ms);
/* A timestamp below which all of a channel's messages were stored by steady_ms. The two differ for messages from before
 * the channel had a timeline: their keys count as stored when it began, so that an upgrade forgets none. */
int64_t tf_hub_keys_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms);
int64_t tf_hub_messages_floor(const tf_hub *hub, const tf_store_channel *stored, int64_t steady_ms);

/* -- hub_history.c -- */
typedef enum tf_history { TF_HISTORY_SAME, TF_HISTORY_CHANGED, TF_HISTORY_LATER } tf_history;

/* TF_HISTORY_SAME also if nothing contradicts the subscriber. */
tf_history tf_hub_check_seen(const tf_port_call *call, const tf_args_subscribe *args);
/* Where the caller's cursor from an earlier epoch continues: at its position, at 1, or TF_STORE_SEQ_LATER. */
uint64_t tf_hub_carry_cursor(const tf_port_call *call, tf_slice name);

/* -- hub_serve.c -- */
TF_MUST_CHECK tf_err tf_hub_close(const tf_port_call *call, tf_hub_request *request);
TF_MUST_CHECK tf_err tf_hub_delete(const tf_port_call *call, tf_hub_request *request);
/* Queues a change that this call asks for and waits for. NULL: there is no room. */
tf_pending *tf_hub_change(const tf_port_call *call, tf_store_op_kind kind, tf_channel *channel);
/* The answer of `open`, now or after the channel was made. */
TF_MUST_CHECK tf_err tf_hub_answer_open(tf_port *port, tf_local promise, tf_channel *channel);
/* The peer dropped a channel. */
void tf_hub_port_dropped(tf_port *port, tf_local local);
/* Nobody refers to it any more. */
void tf_hub_channel_gone(tf_hub *hub, tf_channel *channel);
/* What the port had open is given back. */
void tf_hub_ports_clear(tf_port *port);
/* Waits with others for a change that is on its way. */
TF_MUST_CHECK tf_err tf_hub_wait_call(const tf_port_call *call, tf_pending *pending);
/* Brings one into memory that is not there, stored or new; nobody uses it yet. */
TF_MUST_CHECK tf_err tf_hub_channel_bring(tf_hub *hub, tf_slice name, tf_channel **out);
/* Looks again at what the store keeps of it. */
void tf_hub_channel_look(tf_hub *hub, tf_channel *channel);
/* Nothing uses it here any more? Then it leaves the memory. */
void tf_hub_channel_release(tf_hub *hub, tf_channel *channel);

/* -- hub_admin.c -- */
/* An answer with a list in the making, in the hub's scratch. */
typedef struct tf_hub_list {
    tf_writer w;
    size_t count;
    size_t bytes_max;
} tf_hub_list;

tf_channel_state tf_hub_state_of(const tf_store_channel *stored);
tf_hub_list tf_hub_list_begin(const tf_port_call *call);
bool tf_hub_list_has_room(const tf_hub_list *items);
/* Joins the head that was written (at most TF_HUB_LIST_HEAD bytes) and the items. */
tf_slice tf_hub_list_join(const tf_port_call *call, const tf_writer *head, const tf_hub_list *items);
TF_MUST_CHECK tf_err tf_hub_list_send(const tf_port_call *call, tf_slice data);
/* Does both. */
TF_MUST_CHECK tf_err tf_hub_list_finish(const tf_port_call *call, const tf_writer *head, const tf_hub_list *items);
TF_MUST_CHECK tf_err tf_hub_serve_channels(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_info(const tf_port_call *call, tf_hub_request *request);
TF_MUST_CHECK tf_err tf_hub_serve_forget_keys(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_gaps(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_trim(const tf_port_call *call, const tf_router_event *event);
/* What is below `before` is to go; joins a trim that has gathered. False: no memory. */
bool tf_hub_trim(tf_hub *hub, tf_channel *channel, uint64_t before);
TF_MUST_CHECK tf_err tf_hub_answer_trim(tf_port *port, tf_local promise, const tf_channel *channel);

/* -- hub_watch.c -- */
TF_MUST_CHECK tf_err tf_hub_serve_watch(const tf_port_call *call, const tf_router_event *event);
/* created: the name of a new channel. Empty: any channel may be new to a watcher. */
void tf_hub_watchers_wake(tf_hub *hub, tf_slice created);
void tf_hub_watchers_clear(tf_port *port);

/* -- hub_shared.c -- */
/* Applies the changes that the store reports. */
void tf_hub_shared_follow(tf_hub *hub);
/* Takes over the numbers that the store gave to a send. */
void tf_hub_shared_appended(tf_pending *pending, const tf_store_op *op);

/* -- hub_names.c -- */
void tf_hub_names_init(tf_hub *hub);
void tf_hub_names_clear(tf_hub *hub);
/* Withdraws the names that their publishers may no longer write. */
void tf_hub_names_review(tf_hub *hub);
TF_MUST_CHECK tf_err tf_hub_serve_publish(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_lookup(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_serve_refs(const tf_port_call *call, const tf_router_event *event);

/* -- hub_cursor.c -- */
/* The durable of that subscriber and name, made if there is none, to be released. NULL: the refusal says why. *renumbered:
 * there is a cursor, of another numbering. */
tf_durable *tf_hub_durable_get(const tf_port_call *call, tf_slice name, bool *renumbered, tf_refusal *refusal);
/* Frees it if nothing needs it. */
void tf_hub_durable_release(tf_hub *hub, tf_durable *durable);
/* Forgets the positions in memory, which belong to an earlier epoch. */
void tf_hub_durables_reset(tf_hub *hub, tf_channel *channel);
/* Where it begins is its position, if it has none yet. NULL: no memory. Else the op with which that becomes durable. */
tf_pending *tf_hub_durable_begin(tf_hub *hub, tf_durable *durable, uint64_t next);
TF_MUST_CHECK tf_err tf_hub_serve_forget_cursor(const tf_port_call *call, const tf_router_event *event);
/* A pending op of it goes to the store; leaves for good (committed if it is done). No-ops for others. */
void tf_hub_cursor_goes(tf_pending *pending);
void tf_hub_cursor_left(tf_hub *hub, tf_pending *pending);

/* -- hub_access.c -- */
/* Has the port's peer any of these rights? Remembered, but not by name. */
bool tf_hub_may(tf_port *port, const tf_channel *channel, unsigned right);
bool tf_hub_may_by_name(const tf_port *port, tf_slice channel, unsigned right);
bool tf_hub_key_may(const tf_hub *hub, const tf_node_id *id, bool limited, tf_slice name, unsigned right);
/* Records that references of the port's session rest on this right to a name: see tf_hub_has_lost_name. */
void tf_hub_track_name(tf_port *port, tf_slice name, unsigned right);
void tf_hub_tracked_names_clear(tf_port *port);
/* Records that messages of the channel may be queued until the peer has processed `until` messages of the session. */
void tf_hub_track_output(tf_port *port, const tf_channel *channel, uint64_t until);
void tf_hub_forget_outputs(tf_port *port, uint64_t processed);
/* Ends the subscriptions and reads of channels that were deleted or may no longer be read. */
void tf_hub_end_reading(tf_hub *hub);

/* -- hub_origin.c -- */
typedef struct tf_who {
    tf_node_id node;
    uint64_t instance;
} tf_who;

/* NULL: no memory. To be released; so long it stays where it is. */
tf_origin *tf_hub_origin_get(tf_port *port, const tf_who *who);
void tf_hub_origin_release(tf_port *port, tf_origin *origin);
/* NULL: it is down. */
tf_guard *tf_hub_guard_find(const tf_port *port, const tf_origin *origin, uint64_t channel);
/* Makes one if there is none. NULL: no memory, or too many. */
tf_guard *tf_hub_guard_get(tf_port *port, tf_origin *origin, uint64_t channel);
/* Frees it if it is down. */
void tf_hub_guard_release(tf_port *port, const tf_origin *origin, uint64_t channel);
void tf_hub_origins_clear(tf_port *port);
/* How long until that send fits the rates; 0: it does now. */
tf_time tf_hub_rate_wait(const tf_port *port, const tf_origin *origin, uint64_t bytes);
void tf_hub_rate_take(tf_port *port, tf_origin *origin, uint64_t bytes);
/* All buckets are full. */
void tf_hub_rates_init(tf_port *port);
/* Buckets are full under the new limits. */
void tf_hub_rates_changed(tf_port *port);

/* -- hub_pending.c -- */
/* Takes a new op with room for `bytes` of text; first is filled for the port (NULL: nobody asked). NULL: no memory. */
tf_pending *tf_hub_pending_new(tf_hub *hub, tf_port *port, tf_store_op_kind kind, tf_channel *channel, size_t bytes);
/* Frees it and gives back what it took. */
void tf_hub_pending_free(tf_hub *hub, tf_pending *pending);
/* Queues it for the next group. */
void tf_hub_gather(tf_hub *hub, tf_pending *pending);
/* The key of a send (S2). */
typedef struct tf_send_key {
    const tf_channel *channel;
    const tf_node_id *origin;
    tf_slice client_id;
    tf_guard_key hash; /* of the client id */
} tf_send_key;

tf_pending *tf_hub_pending_find(const tf_hub *hub, const tf_send_key *key);
TF_MUST_CHECK tf_err tf_hub_pending_index(tf_hub *hub, tf_pending *pending);
void tf_hub_pending_fill(tf_pending *pending, const tf_args_send *args);
tf_slice tf_hub_pending_client_id(const tf_pending *pending);
tf_slice tf_hub_pending_body(const tf_pending *pending);
tf_slice tf_hub_pending_meta(const tf_pending *pending);
tf_stored tf_hub_pending_message(const tf_pending *pending);
/* One more who waits for it. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_wait(tf_port *port, tf_pending *pending, tf_local promise, tf_origin *origin);
/* The port waits for nothing any more. */
void tf_hub_waiters_clear(tf_port *port);
void tf_hub_pending_clear(tf_hub *hub);

/* -- hub_commit.c -- */
/* Hands the next group to the store if it has none. True: it did, or refused something. */
bool tf_hub_hand_over(tf_hub *hub);
/* Takes what the store has to tell. True: there was something. */
bool tf_hub_poll_store(tf_hub *hub);

/* -- hub_refused.c -- */
/* Refuses what the store refused of the group, and what of the same origins and channels has gathered behind it. */
void tf_hub_refuse_group(tf_hub *hub);
/* Puts an accepted send at the front of its senders' guards. */
void tf_hub_guard_pending(tf_pending *pending, tf_refusal refusal);
/* Updates the guard after the waiter's send was answered. */
void tf_hub_guard_answered(const tf_waiter *waiter, bool is_retryable);
/* Refuses one to all who wait for it, and frees it. A retryable refusal: the guards were raised before. */
void tf_hub_refuse_pending(tf_hub *hub, tf_pending *pending, tf_refusal refusal);

/* -- hub_subscribe.c -- */
void tf_hub_subscription_end(tf_hub *hub, tf_subscription *subscription);
/* It ends for that reason (static) once its subscriber was told. */
void tf_hub_subscription_over(tf_hub *hub, tf_subscription *subscription, tf_slice reason);
void tf_hub_subscriptions_clear(tf_port *port);
/* Its cursor is durable: it is answered, and begins. Errors are of its connection. */
TF_MUST_CHECK tf_err tf_hub_subscription_begin(const tf_waiter *waiter);

/* -- hub_feed.c -- */
/* It gets what is committed at once; it lags, or waits until the subscriber takes more; neither. */
void tf_hub_set_live(tf_subscription *subscription);
void tf_hub_set_lagging(tf_subscription *subscription);
void tf_hub_set_off(tf_subscription *subscription);
/* The head moves without a fan-out: all live subscriptions continue from the store. */
void tf_hub_set_all_lagging(tf_channel *channel);
/* Delivers the messages among these committed changes to their live subscribers. Entries may be NULL. */
void tf_hub_fan_out(tf_hub *hub, tf_pending *const *changes, size_t count);
/* Feeds the lagging subscriptions of the port while its queue has room; about `budget` messages. False: the budget ended
 * it. */
bool tf_hub_feed(tf_hub *hub, tf_port *port, size_t budget);
/* Feeds it one message, notice, or run of that size. TF_ERR_AGAIN: it has to wait. */
TF_MUST_CHECK tf_err tf_hub_feed_next(tf_subscription *subscription, size_t size);
/* May optional messages be queued for it? */
bool tf_hub_has_room(const tf_port *port);
/* id: where its id is put; *out points there. NULL: the id is left empty. */
void tf_hub_activity(const tf_channel *channel, const tf_stored *stored, uint8_t id[TF_ACTIVITY_ID_MAX], tf_activity *out);

/* -- hub_source.c -- */
/* These do nothing for a port without a connection. */
void tf_hub_subscription_init_source(tf_subscription *subscription);
void tf_hub_subscription_wake_source(tf_subscription *subscription);
void tf_hub_read_init_source(tf_read_request *request);
/* Wakes the port's oldest read of the channel. */
void tf_hub_read_wake_source(const tf_port *port, const tf_channel *channel);
/* Applies changed traffic settings. */
void tf_hub_update_sources(tf_port *port);

/* -- hub_retention.c -- */
/* Copies the policies, which are in place of what there was. TF_ERR_NOMEM, TF_ERR_USAGE: nothing changed. */
TF_MUST_CHECK tf_err tf_hub_retention_set(tf_hub *hub, const tf_retention *list, size_t count);
void tf_hub_retention_clear(tf_hub *hub);
/* What applies to a channel of that name; NULL: nothing. */
const tf_retention *tf_hub_retention_of(const tf_hub *hub, tf_slice name);
/* A bounded part of the walk, if it is due. */
void tf_hub_retention_tick(tf_hub *hub);
tf_time tf_hub_retention_deadline(const tf_hub *hub);
/* Schedules a walk if the channel has a policy. */
void tf_hub_retention_changed(tf_hub *hub, tf_slice name);
/* So many bytes were appended. */
void tf_hub_retention_appended(tf_hub *hub, tf_channel *channel, uint64_t bytes);

/* -- hub_read.c -- */
/* Answers reads that wait, while there is room. */
TF_MUST_CHECK tf_err tf_hub_serve_reads(tf_port *port);
/* Answers and frees it. TF_ERR_AGAIN: it has to wait. */
TF_MUST_CHECK tf_err tf_hub_serve_read(tf_read_request *request);
void tf_hub_reads_clear(tf_port *port);
/* Refuses those that wait and may no longer be answered. */
TF_MUST_CHECK tf_err tf_hub_reads_forbid(tf_port *port);

#endif
