/* The hub's side of mirrors (N8 to N10). node/mesh/mirror* talks to the homes; the hub stores and serves the copies. */
#ifndef TF_NODE_HUB_MIRROR_H
#define TF_NODE_HUB_MIRROR_H

#include "node/hub/archive.h"
#include "node/hub/hub_notice.h"
#include "node/hub/hub_pending.h"

struct tf_mirrors;
struct tf_origin;

/* What is known of a channel's home. 0 means unknown. */
typedef struct tf_upstream {
    uint64_t home; /* a number that identifies the home within this process */
    uint64_t head;
    uint64_t max_in_flight;
    uint64_t dedup_age_ms;
    tf_seen archived; /* an archive holds the home's history up to this message, so the copy starts after it */
} tf_upstream;

typedef struct tf_mirror_handlers {
    /* Sets channel->upstream if the channel has a home. TF_ERR_NOMEM. */
    tf_err (*adopt)(tf_hub *hub, tf_channel *channel);
    /* A change of a channel with an upstream was committed or refused. */
    void (*changed)(tf_channel *channel);
    /* The store refused the change that the copy needs next. Its bytes may be kept for tf_hub_copy_retry. */
    void (*refused)(const tf_pending *pending);
    /* Whether a new send can be forwarded now. May set a static *message. */
    tf_refusal (*judge)(const tf_channel *channel, const tf_args_send *send, tf_slice *message);
    /* Takes the send until tf_hub_forwards_acked or tf_hub_forward_refused. TF_ERR_NOMEM. */
    tf_err (*forward)(tf_pending *send, uint64_t hops);
    tf_err (*visit)(struct tf_mirrors *mirrors, tf_port *port);
    void (*detached)(tf_port *port);
} tf_mirror_handlers;

/* What the mirrors note about a port. */
typedef struct tf_port_home {
    struct tf_home *home; /* that is reached through its connection, or NULL */
    bool is_checked;
} tf_port_home;

/* -- hub.c, port.c, hub_serve.c -- */
/* NULL: no channel has another home. */
void tf_hub_set_mirrors(tf_hub *hub, struct tf_mirrors *mirrors, const tf_mirror_handlers *handlers);
struct tf_mirrors *tf_hub_mirrors(const tf_hub *hub);
/* With its defaults filled in. */
const tf_hub_config *tf_hub_get_config(const tf_hub *hub);
bool tf_hub_is_draining(const tf_hub *hub);
/* Iterates over the ports of one key; start with NULL. */
tf_port *tf_hub_next_port_of(const tf_hub *hub, const tf_node_id *id, const tf_port *after);
const tf_node_id *tf_port_id(const tf_port *port);
void tf_port_wake(tf_port *port);
tf_port_home *tf_port_get_home(tf_port *port);
/* NULL: it is not in memory. */
tf_channel *tf_hub_channel_find(const tf_hub *hub, tf_slice name);
/* Brings one into memory that is not there, stored or new; nobody uses it yet. */
TF_MUST_CHECK tf_err tf_hub_channel_bring(tf_hub *hub, tf_slice name, tf_channel **out);
/* The stored channel, which is brought into memory if need be. Release it. NULL: no memory. */
tf_channel *tf_hub_channel_use(tf_hub *hub, const tf_store_channel *stored);
/* Nothing uses it here any more? Then it leaves the memory. */
void tf_hub_channel_release(tf_hub *hub, tf_channel *channel);

/* -- hub_copy.c -- */
/* Queue the next message or gap from the home. `cost` stays in channel->copy_bytes until the store is done with it; if
 * the store refuses, channel->copy_refusal is set. TF_ERR_NOMEM; TF_ERR_PEER_*: it is invalid or out of order. */
TF_MUST_CHECK tf_err tf_hub_copy_message(tf_hub *hub, tf_channel *channel, const tf_activity *activity, size_t cost);
TF_MUST_CHECK tf_err tf_hub_copy_gap(tf_hub *hub, tf_channel *channel, const tf_gap *gap, size_t cost);
/* Queues a refused message, gap or renewal again. The copy must not have changed since. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_copy_retry(tf_hub *hub, const tf_pending *refused);
/* Makes an empty copy start after upstream->archived. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_hub_copy_skip_archived(tf_hub *hub, tf_channel *channel);
/* Identifies the head of a copy or an archive, even if it was trimmed, for the home to compare (S10). False: the store
 * must fetch it first. */
bool tf_hub_copy_seen(const tf_hub *hub, tf_channel *channel, tf_seen *out);
bool tf_hub_stored_seen(const tf_hub *hub, tf_slice name, tf_seen *out);
/* Call before the head of a copy is trimmed, and after tf_hub_copy_seen has succeeded. False: no memory. */
bool tf_hub_copy_save_head(tf_hub *hub, tf_channel *channel);
/* Why a seq that the store reports as gone is missing. */
tf_gap_reason tf_hub_gone_reason(const tf_hub *hub, const tf_channel *channel, uint64_t seq);

/* -- hub_renew.c -- */
/* Starts the channel afresh under this epoch, as a mirror if it has an upstream. Its messages become an archive, and
 * handles stay valid. Creates it if it is not stored. channel->renewing is set meanwhile. False: no memory. */
bool tf_hub_renew(tf_hub *hub, tf_channel *channel, uint64_t epoch);
/* Decides how, once all earlier changes are committed. False: the archive cannot be named. */
bool tf_hub_renew_prepare(tf_hub *hub, tf_pending *pending);
void tf_hub_renewed(tf_hub *hub, const tf_pending *pending);
/* Reloads a channel that has a new epoch in the store, and restarts its subscriptions. The caller holds a use of it. */
void tf_hub_restart_channel(tf_hub *hub, tf_channel *channel);
/* The newest archive of the channel that has this epoch and a store number below *number, which is set to its own.
 * Returns its name, or an empty slice. */
tf_slice tf_hub_find_archive(const tf_hub *hub, const tf_channel *channel, uint64_t epoch, uint64_t *number,
                             uint8_t room[TF_CHANNEL_NAME_MAX]);
#define TF_HUB_UNREAD_MAX 320u
/* The text of an "epoch" gap, if the durable subscriber has unread messages in archives; otherwise empty. Logs it. */
tf_slice tf_hub_report_unread(tf_subscription *subscription, const tf_port_gap *gap, uint8_t room[TF_HUB_UNREAD_MAX]);

/* -- hub_forward.c -- */
/* The unacked sends that one origin may have at the channel's home. */
uint32_t tf_hub_forward_window(const tf_hub *hub, const tf_channel *channel);
bool tf_hub_forward_has_room(const tf_port_call *call, const struct tf_origin *origin);
TF_MUST_CHECK tf_err tf_hub_forward(tf_pending *send, const struct tf_origin *origin, uint64_t hops);
/* These answer the sender and free the sends. Sends that are acked together have one port, and their acks are a run
 * (C28). Call tf_hub_guard_pending before a retryable refusal. */
void tf_hub_forwards_acked(tf_hub *hub, tf_pending *const *sends, const tf_port_ack *acks, size_t count);
void tf_hub_forward_refused(tf_hub *hub, tf_pending *send, const tf_result_refusal *refusal);

#endif
