#include "node/mqtt/tap.h"

#include "node/hub/hub_feed.h"

#define PROMISE ((tf_local)1) /* a tap makes one request at a time */

static void wake(tf_port *port)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    tap->kind->wake(tap);
}

static bool has_room(const tf_port *port)
{
    const tf_mqtt_tap *tap = tf_port_owner(port);
    return tap->kind->has_room(tap);
}

static tf_err end(tf_port *port)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    tap->error = TF_ERR_CLOSED;
    tap->kind->wake(tap);
    return TF_OK;
}

static tf_err opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    (void)promise;
    tap->channel = channel;
    tap->epoch = result->epoch;
    tap->head = channel->head;
    *kept = true;
    tap->kind->wake(tap);
    return TF_OK;
}

static tf_err refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    (void)promise;
    tap->refusal = tf_refusal_find(refusal->code);
    return end(port);
}

static tf_err subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                         const tf_result_subscribe *start)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    (void)subscription;
    (void)promise;
    return start->epoch == tap->epoch ? TF_OK : end(port);
}

static tf_err activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    tf_mqtt_tap *tap = tf_port_owner(port);
    (void)subscription;
    *cost = 1;
    tap->clock_ms = delivery->clock_ms;
    if (!tap->kind->message(tap, &delivery->activity)) {
        return TF_ERR_AGAIN;
    }
    tap->next = delivery->activity.seq + 1;
    return TF_OK;
}

static tf_err gap(tf_port *port, tf_subscription *subscription, const tf_port_gap *missing, size_t *cost)
{
    (void)subscription;
    *cost = 1;
    tf_mqtt_tap *tap = tf_port_owner(port);
    if (missing->next > tap->next) {
        tap->kind->gap(tap, missing->next, missing->reason);
        tap->next = missing->next;
    }
    return TF_OK;
}

static tf_err ended(tf_port *port, tf_subscription *subscription, const tf_ended *why)
{
    (void)subscription;
    (void)why;
    return end(port);
}

static const tf_port_binding binding = {.wake = wake,
                                        .has_room = has_room,
                                        .opened = opened,
                                        .refused = refused,
                                        .subscribed = subscribed,
                                        .activity = activity,
                                        .gap = gap,
                                        .ended = ended};

static bool check(tf_mqtt_tap *tap, tf_err err)
{
    tap->error = err != TF_OK ? err : tap->error;
    return tap->error == TF_OK;
}

static bool make_port(tf_mqtt_tap *tap, const tf_mqtt_tap_kind *kind, tf_mqtt_broker *broker)
{
    *tap = (tf_mqtt_tap){.kind = kind, .hub = broker->hub};
    tf_port_config config = {.id = broker->node_id,
                             .all_rights = true,
                             .is_patient = true,
                             .max_message = TF_MESSAGE_MAX,
                             .error = &tap->error,
                             .owner = tap};
    return check(tap, tf_port_new(&tap->port, broker->hub, broker->now, &binding, &config));
}

static tf_port_call call_of(const tf_mqtt_tap *tap)
{
    return (tf_port_call){.hub = tap->hub, .port = tap->port, .channel = tap->channel, .promise = PROMISE};
}

void tf_mqtt_tap_open(tf_mqtt_tap *tap, const tf_mqtt_tap_kind *kind, tf_mqtt_broker *broker, tf_slice channel)
{
    if (make_port(tap, kind, broker)) {
        tf_port_call call = call_of(tap);
        (void)check(tap, tf_hub_open(&call, &(tf_args_open){.channel = channel}));
    }
}

void tf_mqtt_tap_open_beside(tf_mqtt_tap *tap, const tf_mqtt_tap_kind *kind, tf_mqtt_broker *broker,
                             const tf_mqtt_tap *other)
{
    if (make_port(tap, kind, broker)) {
        tap->channel = other->channel;
        tap->epoch = other->epoch;
    }
}

void tf_mqtt_tap_read(tf_mqtt_tap *tap, uint64_t next)
{
    tf_port_call call = call_of(tap);
    tf_args_subscribe args = {
        .from = {TF_FROM_SEQ, next}, .echo = true, .limit = UINT64_MAX, .expired = true, .restart = true};
    tap->next = next;
    if (tap->error == TF_OK) {
        (void)check(tap, tf_hub_subscribe(&call, &args));
    }
}

bool tf_mqtt_tap_seek(tf_mqtt_tap *tap, uint64_t next)
{
    tf_subscription *subscription = tap->error == TF_OK ? tf_hub_next_subscription(tap->port, NULL) : NULL;
    if (subscription == NULL || !tf_hub_subscription_seek(subscription, next)) {
        return false;
    }
    tap->next = next;
    return true;
}

bool tf_mqtt_tap_serve(tf_mqtt_tap *tap)
{
    bool more = false;
    return tap->error == TF_OK && check(tap, tf_port_serve(tap->port, &more)) && more;
}

void tf_mqtt_tap_close(tf_mqtt_tap *tap)
{
    tf_port_free(tap->port);
    *tap = (tf_mqtt_tap){0};
}
