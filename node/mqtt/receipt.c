#include "node/mqtt/receipt.h"

#include "node/mqtt/codec/properties.h"

tf_slice tf_mqtt_id_write(tf_mqtt_id id, uint8_t room[TF_MQTT_ID_KEY_LEN])
{
    tf_writer w;
    tf_wr_init(&w, room, TF_MQTT_ID_KEY_LEN);
    tf_wr_u64(&w, id.instance);
    tf_wr_u64(&w, id.counter);
    return tf_slice_of(room, TF_MQTT_ID_KEY_LEN);
}

bool tf_mqtt_id_read(tf_slice key, tf_mqtt_id *out)
{
    tf_reader r;
    tf_rd_init(&r, key);
    out->instance = tf_rd_u64(&r);
    out->counter = tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK;
}

void tf_mqtt_id_remove(tf_mqtt_broker *broker, tf_mqtt_record_kind kind, tf_mqtt_id id)
{
    uint8_t key[TF_MQTT_ID_KEY_LEN];
    if (tf_mqtt_records_remove(broker->records, kind, tf_mqtt_id_write(id, key)) != TF_OK) {
        TF_MQTT_LOG(broker, TF_MQTT_LOG_ERROR, "mqtt_record_kept", tf_mqtt_log_text("why", "out of memory"));
    }
}

/* State (1), packet id (2), digest, epoch and head (8 each), channel and user (each after a length of 2), client id. */
tf_err tf_mqtt_receipt_put(tf_mqtt_broker *broker, const tf_mqtt_receipt *receipt)
{
    uint8_t key[TF_MQTT_ID_KEY_LEN];
    uint8_t head[32 + TF_CHANNEL_NAME_MAX];
    tf_writer w;
    tf_wr_init(&w, head, sizeof(head));
    tf_wr_u8(&w, (uint8_t)receipt->state);
    tf_wr_u16(&w, receipt->packet_id);
    tf_wr_u64(&w, receipt->digest);
    tf_wr_u64(&w, receipt->epoch);
    tf_wr_u64(&w, receipt->head);
    tf_mqtt_wr_binary(&w, receipt->channel);
    tf_wr_u16(&w, (uint16_t)receipt->user.len);
    const tf_slice parts[] = {tf_slice_of(head, tf_wr_len(&w)), receipt->user, receipt->client_id};
    return tf_mqtt_records_put_parts(broker->records, TF_MQTT_RECORD_INBOUND, tf_mqtt_id_write(receipt->id, key), parts,
                                     sizeof(parts) / sizeof(parts[0]));
}

bool tf_mqtt_receipt_read(tf_slice key, tf_slice value, tf_mqtt_receipt *out)
{
    tf_reader r;
    tf_rd_init(&r, value);
    uint8_t state = tf_rd_u8(&r);
    out->state = (tf_mqtt_receipt_state)state;
    out->packet_id = tf_rd_u16(&r);
    out->digest = tf_rd_u64(&r);
    out->epoch = tf_rd_u64(&r);
    out->head = tf_rd_u64(&r);
    out->channel = tf_mqtt_rd_binary(&r);
    out->user = tf_mqtt_rd_binary(&r);
    out->client_id = tf_rd_bytes(&r, tf_rd_left(&r));
    return tf_rd_end(&r) == TF_OK && state <= TF_MQTT_RECEIPT_MISSED && out->channel.len <= TF_CHANNEL_NAME_MAX &&
           out->client_id.len <= TF_MQTT_STRING_MAX && tf_mqtt_id_read(key, &out->id);
}
