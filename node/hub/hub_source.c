/* The subscriptions and reads of a peer as sources of its connection's scheduler (node/rpc/source.h). */
#include "node/hub/hub_internal.h"

static tf_traffic traffic_of(const tf_port *port, const tf_channel *channel)
{
    return tf_hub_traffic_of(port->hub, tf_channel_name(channel));
}

/* -- subscriptions ------------------------------------------------------------------------------------------------- */

static tf_err subscription_turn(tf_source *source, size_t size)
{
    (void)size;
    return tf_hub_feed_next(TF_CONTAINER(source, tf_subscription, source), tf_source_batch_size(source));
}

static uint64_t subscription_waiting(const tf_source *source)
{
    const tf_subscription *subscription = TF_CONST_CONTAINER(source, tf_subscription, source);
    return subscription->over.len > 0 ? 0 : tf_channel_estimate(subscription->channel, subscription->next, UINT64_MAX);
}

static const tf_source_kind subscription_kind = {.turn = subscription_turn, .waiting = subscription_waiting};

void tf_hub_subscription_init_source(tf_subscription *subscription)
{
    if (subscription->port->conn != NULL) {
        subscription->source.kind = &subscription_kind;
        tf_source_set_traffic(&subscription->source, traffic_of(subscription->port, subscription->channel));
    }
}

void tf_hub_subscription_wake_source(tf_subscription *subscription)
{
    tf_source *source = &subscription->source;
    if (subscription->port->conn == NULL) {
        return;
    }
    if (subscription->over.len > 0) { /* its unfinished message is cancelled, and `ended` is never held */
        tf_source_sleep(source);
        tf_source_set_traffic(source, (tf_traffic){.priority = TF_PRIORITY_HIGH});
    }
    tf_source_wake(source, subscription->port->conn);
    if (!tf_list_has(&subscription->in_lagging)) {
        tf_source_pause(source);
    }
}

/* -- reads --------------------------------------------------------------------------------------------------------- */

static tf_err read_turn(tf_source *source, size_t size)
{
    (void)size;
    return tf_hub_serve_read(TF_CONTAINER(source, tf_read_request, source));
}

static uint64_t read_waiting(const tf_source *source)
{
    const tf_read_request *request = TF_CONST_CONTAINER(source, tf_read_request, source);
    uint64_t all = tf_channel_estimate(request->channel, request->range.from, request->range.to);
    return all < TF_HUB_READ_BYTES ? all : TF_HUB_READ_BYTES;
}

static const tf_source_kind read_kind = {.turn = read_turn, .waiting = read_waiting};

void tf_hub_read_init_source(tf_read_request *request)
{
    if (request->port->conn != NULL) {
        request->source.kind = &read_kind;
        tf_source_set_traffic(&request->source, traffic_of(request->port, request->channel));
    }
}

void tf_hub_read_wake_source(const tf_port *port, const tf_channel *channel)
{
    const tf_list_node *end = &port->reads.head;
    for (tf_list_node *node = end->next; port->conn != NULL && node != end; node = node->next) {
        tf_read_request *request = TF_CONTAINER(node, tf_read_request, in_port);
        if (request->channel == channel) {
            tf_source_wake(&request->source, port->conn);
            return;
        }
    }
}

/* -- reloads ------------------------------------------------------------------------------------------------------- */

void tf_hub_update_sources(tf_port *port)
{
    uint64_t version = tf_hub_traffic_version(port->hub);
    if (port->traffic_version == version) {
        return;
    }
    port->traffic_version = version;
    for (tf_list_node *node = port->subscriptions.head.next; node != &port->subscriptions.head; node = node->next) {
        tf_subscription *subscription = TF_CONTAINER(node, tf_subscription, in_port);
        if (subscription->over.len == 0) {
            tf_hub_subscription_init_source(subscription);
        }
    }
    for (tf_list_node *node = port->reads.head.next; node != &port->reads.head; node = node->next) {
        tf_hub_read_init_source(TF_CONTAINER(node, tf_read_request, in_port));
    }
}
