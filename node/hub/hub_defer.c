#include "node/hub/hub_defer.h"

#include "node/hub/hub_commit.h"
#include "node/hub/hub_feed.h"
#include "node/hub/hub_internal.h"

#define DEFER_LEAST (4 * TF_SECOND)      /* after a pause; it leaves a second for the commit itself */
#define SHORT_LIFE_MS 30000              /* waiting would take a noticeable part of it */
#define BYTES_MAX ((uint64_t)2 << 20)    /* half a group, so that one commit takes them all */
#define CHANNELS_MAX 64u                 /* each run of the hub looks for readers in all of them */
#define REQUEST_WAIT_MAX (2 * TF_SECOND) /* a disk that hangs must not keep readers from what is stored */

struct tf_hub_deferral {
    tf_channel *channels[CHANNELS_MAX]; /* of the gathered deferred sends; each is in use */
    size_t channel_count;
    tf_time commit_at; /* TF_NEVER: none has gathered, or they do not wait */
    tf_time next_at;   /* the commit after the last one */
    bool is_urgent;
    uint64_t taken;  /* deferred sends so far */
    uint64_t left;   /* those that were committed or refused */
    tf_time wake_at; /* of waiting requests; TF_NEVER: there are none */
};

bool tf_hub_defer_init(tf_hub *hub)
{
    hub->deferral = tf_alloc(hub->config.mem, sizeof(*hub->deferral));
    if (hub->deferral != NULL) {
        hub->deferral->commit_at = TF_NEVER;
        hub->deferral->wake_at = TF_NEVER;
    }
    return hub->deferral != NULL;
}

void tf_hub_defer_free(tf_hub *hub)
{
    if (hub->deferral != NULL) {
        tf_hub_defer_end(hub);
        tf_free(hub->config.mem, hub->deferral, sizeof(*hub->deferral));
    }
}

void tf_hub_hurry(tf_hub *hub)
{
    if (!tf_list_is_empty(tf_hub_gathered(hub))) {
        hub->deferral->is_urgent = true;
    }
}

static bool has_channel(const struct tf_hub_deferral *d, const tf_channel *channel)
{
    size_t i = 0;
    while (i < d->channel_count && d->channels[i] != channel) {
        i++;
    }
    return i < d->channel_count;
}

void tf_hub_defer_gathered(tf_hub *hub, const tf_pending *pending)
{
    struct tf_hub_deferral *d = hub->deferral;
    if (!pending->is_deferred) {
        d->is_urgent = true;
        return;
    }
    d->taken++;
    if (d->channel_count == 0) {
        d->commit_at = tf_time_max(hub->rpc.now + DEFER_LEAST, d->next_at);
    }
    if (has_channel(d, pending->channel)) {
        return;
    }
    if (d->channel_count == CHANNELS_MAX) {
        d->is_urgent = true;
        return;
    }
    d->channels[d->channel_count++] = pending->channel;
    pending->channel->uses++;
}

void tf_hub_defer_left(tf_hub *hub)
{
    hub->deferral->left++;
}

static bool is_alone(const tf_hub *hub)
{
    return hub->sharing == NULL || (hub->sharing->is_alone != NULL && hub->sharing->is_alone(hub->store.ctx));
}

static bool carries(const tf_carrier *carrier, const tf_pending *pending)
{
    const tf_stored stored = tf_hub_pending_message(pending);
    tf_activity message;
    tf_hub_activity(pending->channel, &stored, NULL, &message);
    return carrier->carries == NULL || carrier->carries(carrier, &message);
}

static bool expires_soon(const tf_hub *hub, const tf_pending *pending)
{
    return pending->expires_ms != 0 && pending->expires_ms < hub->wall_ms + SHORT_LIFE_MS;
}

/* While the commit is held, only deferred sends have gathered, so the unexamined ones end the list. */
bool tf_hub_defer_is_needed_by(const tf_hub *hub, const tf_channel *channel, tf_carrier *carrier)
{
    uint64_t unexamined = hub->deferral->taken - carrier->examined;
    if (unexamined == 0 || !carrier->can_send(carrier)) {
        return false;
    }
    carrier->examined = hub->deferral->taken;
    const bool is_low = tf_hub_traffic_of(hub, tf_channel_name(channel)).priority == TF_PRIORITY_LOW;
    const tf_list_node *head = &tf_hub_gathered(hub)->head;
    for (const tf_list_node *at = head->prev; at != head && unexamined > 0; at = at->prev, unexamined--) {
        const tf_pending *pending = TF_CONST_CONTAINER(at, tf_pending, in_queue);
        const bool may_wait = is_low && !expires_soon(hub, pending);
        if (pending->channel == channel && !may_wait && carries(carrier, pending)) {
            return true;
        }
    }
    return false;
}

bool tf_hub_defer_holds(tf_hub *hub)
{
    struct tf_hub_deferral *d = hub->deferral;
    bool holds = d->channel_count > 0 && !d->is_urgent && !hub->lazy.is_urgent && !hub->draining &&
                 hub->rpc.now < d->commit_at && tf_hub_committing(hub) < TF_HUB_GROUP_OPS_LARGE / 2 &&
                 tf_hub_committing_bytes(hub) < BYTES_MAX && is_alone(hub);
    for (size_t i = 0; holds && i < d->channel_count; i++) {
        holds = !tf_hub_has_waiting_reader(d->channels[i]);
    }
    d->is_urgent = !holds; /* also for what does not fit into the next group */
    return holds;
}

void tf_hub_defer_end(tf_hub *hub)
{
    struct tf_hub_deferral *d = hub->deferral;
    if (d->channel_count > 0) {
        d->next_at = hub->rpc.now + TF_HUB_DEFER_MAX;
    }
    while (d->channel_count > 0) {
        tf_hub_channel_release(hub, d->channels[--d->channel_count]);
    }
    d->commit_at = TF_NEVER;
    d->is_urgent = false;
}

/* -- requests that read -------------------------------------------------------------------------------------------- */

/* A request that names no channel, such as a listing, concerns them all. */
static bool concerns_deferred(const tf_port_call *call, const tf_hub_request *request)
{
    const struct tf_hub_deferral *d = call->hub->deferral;
    if (call->channel != NULL) {
        return has_channel(d, call->channel);
    }
    tf_slice name = request->open.channel;
    return name.len == 0 || has_channel(d, tf_channels_find(&call->hub->channels, name));
}

bool tf_hub_defer_request(const tf_port_call *call, tf_hub_request *request)
{
    struct tf_hub_deferral *d = call->hub->deferral;
    if (d->channel_count == 0 || call->port->config.is_patient || !concerns_deferred(call, request)) {
        return false;
    }
    d->is_urgent = true;
    request->deferred = d->taken;
    request->deferred_until = call->hub->rpc.now + REQUEST_WAIT_MAX;
    return true;
}

bool tf_hub_defer_blocks(tf_hub *hub, const tf_hub_request *request)
{
    struct tf_hub_deferral *d = hub->deferral;
    bool blocks = d->left < request->deferred && hub->rpc.now < request->deferred_until;
    if (blocks) {
        d->wake_at = tf_time_min(d->wake_at, request->deferred_until);
    }
    return blocks;
}

bool tf_hub_defer_is_awaited(const tf_hub *hub)
{
    return hub->deferral->wake_at != TF_NEVER;
}

void tf_hub_defer_tick(tf_hub *hub)
{
    struct tf_hub_deferral *d = hub->deferral;
    if (hub->rpc.now >= d->commit_at) { /* the store may be busy, and then no deadline is needed */
        d->commit_at = TF_NEVER;
        d->is_urgent = true;
    }
    if (hub->rpc.now >= d->wake_at) {
        d->wake_at = TF_NEVER;
        tf_hub_wake_waiting(hub);
    }
}

tf_time tf_hub_defer_deadline(const tf_hub *hub)
{
    return tf_time_min(hub->deferral->commit_at, hub->deferral->wake_at);
}
