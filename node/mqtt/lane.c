#include "node/mqtt/lane.h"

#include "node/base/name.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_time.h"

static tf_mqtt_send *send_of(tf_queued *queued)
{
    return TF_CONTAINER(queued, tf_mqtt_send, queued);
}

static void finish(tf_mqtt_lane *lane, tf_mqtt_send *send, tf_refusal refusal)
{
    tf_send_queue_remove(&lane->sends, &send->queued);
    lane->qos0_count -= send->is_qos0;
    lane->is_probing = false;
    if (tf_mqtt_lane_is_empty(lane) || lane->delay != TF_REFUSAL_RATE_LIMITED) {
        lane->delay = TF_REFUSAL_NONE;
    }
    lane->handlers->finished(lane, send, refusal);
}

static void note_delay(tf_mqtt_lane *lane, tf_refusal cause)
{
    lane->must_retry = true;
    if (cause != lane->delay && cause != TF_REFUSAL_TOO_MANY_IN_FLIGHT) {
        lane->delay = cause;
        lane->has_new_delay = true;
    }
}

/* -- the port binding ---------------------------------------------------------------------------------------------- */

static void on_wake(tf_port *port)
{
    tf_mqtt_lane *lane = tf_port_owner(port);
    lane->handlers->wake(lane);
}

/* The lane sees each refusal at once, so the order guard only stops sends that were submitted before it. */
static uint64_t count_refusals(const tf_port *port)
{
    const tf_mqtt_lane *lane = tf_port_owner(port);
    return lane->refusals;
}

static tf_err on_opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    (void)promise;
    tf_mqtt_lane *lane = tf_port_owner(port);
    lane->channel = channel;
    lane->max_in_flight = result->max_in_flight;
    *kept = true;
    on_wake(port);
    return TF_OK;
}

static tf_err on_acked(tf_port *port, const tf_port_ack *acks, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        finish(tf_port_owner(port), (tf_mqtt_send *)(uintptr_t)acks[i].promise, TF_REFUSAL_NONE);
    }
    on_wake(port);
    return TF_OK;
}

static tf_err on_refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    tf_mqtt_lane *lane = tf_port_owner(port);
    tf_mqtt_broker *broker = lane->author->broker;
    tf_mqtt_send *send = (tf_mqtt_send *)(uintptr_t)promise;
    tf_refusal cause = tf_refusal_find(refusal->code);
    lane->refusals++;
    if (promise == (uintptr_t)lane) {
        lane->open_refusal = cause;
    } else if (refusal->retryable || lane->channel->deleted) {
        (void)tf_send_queue_retry(&lane->sends, &send->queued, broker->now, cause,
                                  tf_time_max(refusal->retry_after_ms, 1));
        send->is_doubtful |= cause == TF_REFUSAL_UNAVAILABLE && !lane->is_sending;
        lane->is_probing = cause == TF_REFUSAL_STORE_FULL || cause == TF_REFUSAL_UNAVAILABLE;
    } else {
        finish(lane, send, cause);
    }
    if (refusal->retryable) {
        note_delay(lane, cause);
    }
    on_wake(port);
    return TF_OK;
}

/* A lane only opens and sends. */
static const tf_port_binding binding = {.wake = on_wake,
                                        .sent = count_refusals,
                                        .processed = count_refusals,
                                        .opened = on_opened,
                                        .acked = on_acked,
                                        .refused = on_refused};

/* -- sending ------------------------------------------------------------------------------------------------------- */

static void note(tf_mqtt_lane *lane, tf_err err)
{
    if (err != TF_OK) {
        lane->error = err;
        lane->handlers->wake(lane);
    }
}

static tf_port_call call_of(const tf_mqtt_lane *lane, const void *cookie)
{
    return (tf_port_call){
        .hub = lane->author->broker->hub, .port = lane->port, .channel = lane->channel, .promise = (uintptr_t)cookie};
}

static void charge(tf_mqtt_lane *lane, tf_mqtt_send *send)
{
    const tf_mqtt_broker *broker = lane->author->broker;
    tf_port_rates *rates = tf_mqtt_author_identity(lane->author)->rates;
    tf_time wait = rates == NULL ? 0 : tf_port_rates_charge(rates, broker->hub, send->body.len + send->meta.len);
    if (wait == 0) {
        finish(lane, send, TF_REFUSAL_NONE);
        return;
    }
    tf_send_queue_sent(&lane->sends, &send->queued, 0);
    (void)tf_send_queue_retry(&lane->sends, &send->queued, broker->now, TF_REFUSAL_RATE_LIMITED, wait / TF_MS + 1);
    note_delay(lane, TF_REFUSAL_RATE_LIMITED);
}

static tf_err submit(tf_send_queue *queue, tf_queued *first)
{
    tf_mqtt_lane *lane = TF_CONTAINER(queue, tf_mqtt_lane, sends);
    tf_mqtt_send *send = send_of(first);
    if (lane->channel == NULL || lane->error != TF_OK ||
        queue->in_flight >= (lane->is_probing ? 1 : lane->max_in_flight)) {
        return TF_ERR_AGAIN;
    }
    tf_err err = lane->handlers->admit(lane, send);
    if (err == TF_OK && send->is_dry) {
        charge(lane, send);
    } else if (err == TF_OK) {
        uint8_t id[TF_CLIENT_ID_MAX];
        tf_port_call call = call_of(lane, send);
        call.may_defer = send->may_defer;
        call.outlasts_drain = lane->qos0_count > 0;
        tf_args_send args = {.client_id = tf_slice_of(id, tf_client_id_make(send->id.instance, send->id.counter, id)),
                             .body = send->body,
                             .meta = send->meta,
                             .expires_ms =
                                 (uint64_t)tf_expiry_shift((int64_t)send->expires_ms, tf_hub_stepped(call.hub))};
        tf_send_queue_sent(queue, first, 0); /* without transit, the time is not used */
        lane->is_sending = true;
        note(lane, tf_hub_send(&call, &args));
        lane->is_sending = false;
    } else if (err != TF_ERR_AGAIN) {
        finish(lane, send, TF_REFUSAL_FORBIDDEN);
    }
    return err == TF_ERR_AGAIN ? err : TF_OK;
}

static void open_port(tf_mqtt_lane *lane)
{
    tf_mqtt_broker *broker = lane->author->broker;
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(lane->author);
    tf_port_config config = {.id = identity->id,
                             .instance = tf_rand_u64(broker->rand),
                             .all_rights = true,
                             .is_patient = true,
                             .max_message = TF_MESSAGE_MAX,
                             .error = &lane->error,
                             .rates = identity->rates,
                             .owner = lane};
    tf_err err = tf_port_new(&lane->port, broker->hub, broker->now, &binding, &config);
    tf_port_call call = call_of(lane, lane);
    note(lane, err != TF_OK ? err : tf_hub_open(&call, &(tf_args_open){.channel = tf_mqtt_lane_name(lane)}));
}

/* Sends that were in flight are submitted again under the same ids, so none is stored twice. */
static void close_port(tf_mqtt_lane *lane, tf_refusal cause)
{
    tf_port_free(lane->port);
    for (tf_queued *at = NULL; lane->sends.in_flight > 0 && (at = tf_send_queue_next(&lane->sends, at)) != NULL;) {
        send_of(at)->is_doubtful |= at->is_in_flight;
    }
    tf_send_queue_reset(&lane->sends);
    lane->port = NULL;
    lane->channel = NULL;
    lane->error = TF_OK;
    lane->open_refusal = TF_REFUSAL_NONE;
    lane->open_at = lane->author->broker->now + tf_refusal_retry_after_ms(cause) * TF_MS;
}

static void tend_port(tf_mqtt_lane *lane)
{
    bool more = false;
    tf_refusal refusal = lane->error != TF_OK ? TF_REFUSAL_INTERNAL : lane->open_refusal;
    if (refusal != TF_REFUSAL_NONE || (lane->channel != NULL && lane->channel->deleted && lane->sends.in_flight == 0)) {
        close_port(lane, refusal);
    }
    while (refusal != TF_REFUSAL_NONE && !tf_refusal_is_retryable(refusal) && !tf_mqtt_lane_is_empty(lane)) {
        finish(lane, send_of(tf_send_queue_next(&lane->sends, NULL)), refusal);
    }
    if (lane->port != NULL) {
        note(lane, tf_port_serve(lane->port, &more));
    } else if (!tf_mqtt_lane_is_empty(lane) && lane->author->broker->now >= lane->open_at) {
        open_port(lane);
    }
}

tf_time tf_mqtt_lane_run(tf_mqtt_lane *lane)
{
    tend_port(lane);
    while (tf_send_queue_step(&lane->sends, lane->author->broker->now) == TF_OK) {
    }
    bool is_held_up = tf_send_queue_allowance(&lane->sends) == 0 || tf_send_queue_waiting(&lane->sends) != NULL;
    if (is_held_up && lane->sends.in_flight > 0) { /* the others wait for these answers */
        tf_hub_hurry(lane->author->broker->hub);
    }
    bool must_open = lane->port == NULL && !tf_mqtt_lane_is_empty(lane);
    return must_open ? lane->open_at : tf_send_queue_deadline(&lane->sends);
}

tf_mqtt_lane *tf_mqtt_lane_new(tf_mqtt_author *author, tf_slice channel, const tf_mqtt_lane_handlers *handlers,
                               void *owner)
{
    static const tf_send_handlers send_handlers = {.submit = submit};
    tf_mqtt_lane *lane = tf_alloc(author->broker->mem, sizeof(*lane));
    if (lane != NULL) {
        *lane = (tf_mqtt_lane){
            .handlers = handlers, .owner = owner, .author = tf_mqtt_author_hold(author), .name_len = channel.len};
        memcpy(lane->name, channel.data, channel.len);
        tf_send_queue_init(&lane->sends, &send_handlers);
    }
    return lane;
}

void tf_mqtt_lane_free(tf_mqtt_lane *lane)
{
    const tf_mem *mem = lane->author->broker->mem;
    tf_port_free(lane->port);
    tf_list_remove(&lane->in_owner);
    tf_mqtt_author_release(lane->author);
    tf_free(mem, lane, sizeof(*lane));
}

void tf_mqtt_lane_add(tf_mqtt_lane *lane, tf_mqtt_send *send)
{
    tf_send_queue_add(&lane->sends, &send->queued, 0);
    lane->qos0_count += send->is_qos0;
}

/* A lane that is empty tries its next send at once. */
void tf_mqtt_lane_withdraw(tf_mqtt_lane *lane, tf_mqtt_send *send)
{
    tf_send_queue_remove(&lane->sends, &send->queued);
    lane->qos0_count -= send->is_qos0;
    if (tf_mqtt_lane_is_empty(lane)) {
        tf_send_queue_reset(&lane->sends);
        lane->delay = TF_REFUSAL_NONE;
    }
}
