/* Lets QoS 2 exchanges outlive a process. It lists them for the journal, and matches those of an earlier process with
 * the messages that are read again. */
#include "node/mqtt/bridge/outflow_internal.h"

#define CLAIM_PATIENCE (5 * TF_SECOND) /* less than a quota's, because the broker may refuse others until then */

typedef tf_mqtt_flight flight;

static tf_mqtt_exchange exchange_of(const flight *f, uint16_t id)
{
    return (tf_mqtt_exchange){.channel = (uint32_t)f->message.channel,
                              .epoch = (uint32_t)f->message.epoch,
                              .seq = (uint32_t)f->message.seq,
                              .id = (uint8_t)id};
}

static bool shares_channel(const tf_mqtt_exchange *exchange, const flight *f)
{
    return f != NULL && exchange->channel == (uint32_t)f->message.channel &&
           exchange->epoch == (uint32_t)f->message.epoch;
}

static bool belongs_to(const tf_mqtt_exchange *exchange, const flight *f)
{
    return shares_channel(exchange, f) && exchange->seq == (uint32_t)f->message.seq;
}

/* -- listing ------------------------------------------------------------------------------------------------------- */

void tf_mqtt_exchanges_note_completed(tf_mqtt_outflow *outflow, const flight *f)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    if (f->message.channel != 0) {
        all->completed[all->completed_count++ % TF_MQTT_OUTFLOW_QOS2_IDS] = exchange_of(f, 0);
    }
}

size_t tf_mqtt_outflow_list_exchanges(const tf_mqtt_outflow *outflow, tf_mqtt_exchange out[TF_MQTT_EXCHANGES_LISTED])
{
    const tf_mqtt_exchanges *all = &outflow->exchanges;
    size_t count = 0;
    for (uint16_t id = 1; id <= TF_MQTT_OUTFLOW_QOS2_IDS; id++) {
        const flight *f = outflow->by_id[id];
        if (f != NULL && !f->is_dropped && f->message.channel != 0) {
            out[count++] = exchange_of(f, f->is_released ? 0 : id);
        }
    }
    for (size_t i = 0; i < all->inherited_count; i++) {
        out[count++] = all->inherited[i];
    }
    for (uint64_t age = 1; age <= all->completed_count && age <= TF_MQTT_OUTFLOW_QOS2_IDS; age++) {
        out[count++] = all->completed[(all->completed_count - age) % TF_MQTT_OUTFLOW_QOS2_IDS];
    }
    return count;
}

/* -- those of an earlier process ----------------------------------------------------------------------------------- */

bool tf_mqtt_outflow_holds_id(const tf_mqtt_outflow *outflow, uint16_t id)
{
    return outflow->by_id[id] != NULL || outflow->exchanges.is_reserved[id];
}

void tf_mqtt_outflow_inherit(tf_mqtt_outflow *outflow, const tf_mqtt_exchange *exchange)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    if (all->inherited_count == TF_MQTT_EXCHANGES_SAVED || exchange->channel == 0 ||
        exchange->id > TF_MQTT_OUTFLOW_QOS2_IDS || all->is_reserved[exchange->id]) {
        return;
    }
    all->inherited[all->inherited_count++] = *exchange;
    all->is_reserved[exchange->id] = exchange->id != 0;
    all->reserved_count += exchange->id != 0;
}

static void remove_inherited(tf_mqtt_exchanges *all, size_t at)
{
    all->reserved_count -= all->inherited[at].id != 0;
    all->is_reserved[all->inherited[at].id] = false;
    all->inherited[at] = all->inherited[--all->inherited_count];
}

/* Its message is gone, but the broker may still hold the id. */
static void abandon(tf_mqtt_exchanges *all, size_t at)
{
    all->needs_sweep = all->needs_sweep || all->inherited[at].id != 0;
    remove_inherited(all, at);
}

void tf_mqtt_exchanges_connect(tf_mqtt_outflow *outflow)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    all->claim_by = TF_NEVER;
    for (size_t at = all->inherited_count; at-- > 0;) {
        if (!outflow->terms.has_session || (all->inherited[at].id != 0 && outflow->terms.max_qos < 2)) {
            remove_inherited(all, at);
            outflow->counts.qos2_steps++;
        }
    }
}

/* True if the queue may still come to a message that has an exchange. Retries are not read in the order of their seqs. */
static bool claim_for(tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    flight *next = tf_mqtt_flight_next(&queue->waiting, NULL);
    bool expects_more = false;
    for (size_t at = all->inherited_count; at-- > 0;) {
        const tf_mqtt_exchange *exchange = &all->inherited[at];
        if (!shares_channel(exchange, next)) {
            expects_more = expects_more || shares_channel(exchange, tf_mqtt_flight_next(&queue->sent, NULL));
        } else if (next->message.retry == TF_MQTT_RETRY_NONE &&
                   tf_mqtt_exchange_is_before(exchange, next->message.seq)) {
            abandon(all, at);
        } else {
            expects_more = true;
            if (belongs_to(exchange, next) && exchange->id != 0 && next->id == 0) {
                next->qos = 2;
                next->id = exchange->id;
                outflow->by_id[next->id] = next;
                remove_inherited(all, at);
            }
        }
    }
    return expects_more;
}

void tf_mqtt_exchanges_claim(tf_mqtt_outflow *outflow, tf_time now)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    if (all->inherited_count == 0) {
        return;
    }
    bool expects_more = outflow->waiting.is_loading;
    for (const tf_mqtt_queue *queue = NULL; (queue = tf_mqtt_queue_next(outflow, queue)) != NULL;) {
        expects_more = claim_for(outflow, queue) || expects_more;
    }
    all->claim_by = expects_more ? TF_NEVER : tf_time_min(all->claim_by, now + CLAIM_PATIENCE);
    while (now >= all->claim_by && all->inherited_count > 0) {
        abandon(all, 0);
    }
}

bool tf_mqtt_exchanges_take_received(tf_mqtt_outflow *outflow, const flight *f)
{
    tf_mqtt_exchanges *all = &outflow->exchanges;
    for (size_t at = 0; f->id == 0 && at < all->inherited_count; at++) {
        if (all->inherited[at].id == 0 && belongs_to(&all->inherited[at], f)) {
            remove_inherited(all, at);
            return true;
        }
    }
    return false;
}

bool tf_mqtt_outflow_take_sweep(tf_mqtt_outflow *outflow)
{
    const bool needs_sweep = outflow->exchanges.needs_sweep;
    outflow->exchanges.needs_sweep = false;
    return needs_sweep;
}
