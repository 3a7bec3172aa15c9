/* QoS 2 exchanges that an earlier bridge has begun. Their messages are read from the channels again, and get their ids
 * back. An exchange is written as its id and whether it is released (1 byte each), then its source, seq and digest
 * (8 each). */
#include <xxhash.h>

#include "node/mqtt/bridge/outflow_internal.h"

/* Without the prefix, which a reload may change. */
static uint64_t digest_of(const tf_mqtt_outgoing *m)
{
    const uint64_t topic = XXH3_64bits_withSeed(m->topic.data + m->prefix_len, m->topic.len - m->prefix_len, m->seq);
    return XXH3_64bits_withSeed(m->payload.data, m->payload.len, topic);
}

static void write_exchange(tf_mqtt_exchange exchange, tf_writer *w)
{
    tf_wr_u8(w, exchange.id);
    tf_wr_u8(w, exchange.is_released);
    tf_wr_u64(w, exchange.source);
    tf_wr_u64(w, exchange.seq);
    tf_wr_u64(w, exchange.digest);
}

void tf_mqtt_outflow_write_exchanges(const tf_mqtt_outflow *outflow, tf_writer *w)
{
    for (size_t i = 0; i < outflow->awaited_count; i++) {
        write_exchange(outflow->awaited[i], w);
    }
    for (uint8_t id = 1; id <= TF_MQTT_OUTFLOW_QOS2_IDS; id++) {
        const tf_mqtt_flight *f = outflow->by_id[id];
        if (f != NULL && !f->is_dropped) {
            write_exchange(
                (tf_mqtt_exchange){id, f->is_released, f->queue->source, f->message.seq, digest_of(&f->message)}, w);
        }
    }
}

void tf_mqtt_outflow_read_exchanges(tf_mqtt_outflow *outflow, tf_reader *r)
{
    while (outflow->awaited_count < TF_MQTT_OUTFLOW_QOS2_IDS) {
        tf_mqtt_exchange exchange = {.id = tf_rd_u8(r)};
        exchange.is_released = tf_rd_u8(r) != 0;
        exchange.source = tf_rd_u64(r);
        exchange.seq = tf_rd_u64(r);
        exchange.digest = tf_rd_u64(r);
        if (!tf_rd_ok(r) || exchange.id == 0 || exchange.id > TF_MQTT_OUTFLOW_QOS2_IDS) {
            return;
        }
        outflow->awaited[outflow->awaited_count++] = exchange;
    }
}

bool tf_mqtt_outflow_awaits(const tf_mqtt_outflow *outflow, const tf_mqtt_queue *queue, uint64_t seq)
{
    bool awaits = false;
    for (size_t i = 0; !awaits && i < outflow->awaited_count; i++) {
        awaits = outflow->awaited[i].seq >= seq && (queue == NULL || outflow->awaited[i].source == queue->source);
    }
    return awaits;
}

bool tf_mqtt_outflow_uses_id(const tf_mqtt_outflow *outflow, uint16_t id)
{
    return outflow->by_id[id] != NULL;
}

void tf_mqtt_resume_note_put(tf_mqtt_outflow *outflow, tf_mqtt_flight *f)
{
    const uint64_t digest = outflow->awaited_count > 0 ? digest_of(&f->message) : 0;
    for (size_t i = 0; i < outflow->awaited_count; i++) {
        const tf_mqtt_exchange exchange = outflow->awaited[i];
        if (exchange.source == f->queue->source && exchange.digest == digest && outflow->by_id[exchange.id] == NULL) {
            f->id = exchange.id;
            f->qos = 2;
            f->is_released = exchange.is_released;
            f->is_resumed = true;
            outflow->by_id[f->id] = f;
            outflow->awaited[i] = outflow->awaited[--outflow->awaited_count];
            return;
        }
    }
}

tf_mqtt_flight *tf_mqtt_resume_before(const tf_mqtt_outflow *outflow, tf_mqtt_flight *first)
{
    const bool needs_id = first != NULL && first->message.qos == 2 && first->id == 0;
    for (unsigned id = 1; needs_id && id <= TF_MQTT_OUTFLOW_QOS2_IDS; id++) {
        tf_mqtt_flight *f = outflow->by_id[id];
        if (f != NULL && f->is_resumed && f->queue == first->queue && f->place == TF_MQTT_WAITING) {
            return f;
        }
    }
    return first;
}
