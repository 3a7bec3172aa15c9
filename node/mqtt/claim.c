#include "node/mqtt/claim.h"

#include "proto/wire.h"

#define CONNECTION_STEP ((uint64_t)1 << 16) /* leaves room for the moves between two connections */

tf_mqtt_name tf_mqtt_name_of(const tf_mqtt_records *records, tf_slice user, tf_slice client_id)
{
    uint8_t both[2 * TF_MQTT_DIGEST_LEN];
    uint8_t digest[TF_MQTT_DIGEST_LEN];
    tf_mqtt_name name;
    tf_mqtt_records_digest(records, user, both);
    tf_mqtt_records_digest(records, client_id, both + TF_MQTT_DIGEST_LEN);
    tf_mqtt_records_digest(records, tf_slice_of(both, sizeof(both)), digest);
    memcpy(name.bytes, digest, sizeof(name.bytes));
    return name;
}

uint64_t tf_mqtt_claim_next_rank(uint64_t highest, bool is_for_connection)
{
    return is_for_connection ? (highest / CONNECTION_STEP + 1) * CONNECTION_STEP : highest + 1;
}

bool tf_mqtt_claim_outranks(const tf_mqtt_claim *claim, uint64_t relay, const tf_mqtt_claim *other,
                            uint64_t other_relay)
{
    return claim->rank != other->rank ? claim->rank > other->rank : relay > other_relay;
}

bool tf_mqtt_claim_covers(const tf_mqtt_claim *claim, uint32_t mark)
{
    for (size_t i = 0; i < claim->mark_count; i++) {
        if (claim->marks[i] == mark) {
            return true;
        }
    }
    return claim->mark_count == TF_MQTT_CLAIM_MARKS;
}

void tf_mqtt_claim_cover(tf_mqtt_claim *claim, uint32_t mark)
{
    if (!tf_mqtt_claim_covers(claim, mark)) {
        claim->marks[claim->mark_count++] = mark;
    }
}

tf_err tf_mqtt_claim_put(tf_mqtt_records *records, const tf_mqtt_name *name, const tf_mqtt_claim *claim)
{
    uint8_t value[4 + 2 * sizeof(uint64_t) + sizeof(claim->marks)];
    tf_writer w;
    if (claim->state == TF_MQTT_CLAIM_NONE) {
        return tf_mqtt_records_remove(records, TF_MQTT_RECORD_CLAIM, tf_mqtt_name_bytes(name));
    }
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_u8(&w, (uint8_t)claim->state);
    tf_wr_u64(&w, claim->rank);
    tf_wr_u64(&w, claim->held);
    tf_wr_u8(&w, claim->takeovers);
    tf_wr_u8(&w, (uint8_t)claim->mark_count);
    for (size_t i = 0; i < claim->mark_count; i++) {
        tf_wr_u32(&w, claim->marks[i]);
    }
    if (claim->state == TF_MQTT_CLAIM_RELEASED && claim->awaits_retry) {
        tf_wr_u8(&w, 1);
    }
    return tf_mqtt_records_put(records, TF_MQTT_RECORD_CLAIM, tf_mqtt_name_bytes(name),
                               tf_slice_of(value, tf_wr_len(&w)));
}

tf_mqtt_claim tf_mqtt_claim_read(tf_slice value)
{
    tf_mqtt_claim claim = {0};
    tf_reader r;
    tf_rd_init(&r, value);
    uint8_t state = tf_rd_u8(&r);
    claim.rank = tf_rd_u64(&r);
    claim.held = tf_rd_u64(&r);
    claim.takeovers = tf_rd_u8(&r);
    claim.mark_count = tf_rd_u8(&r);
    for (size_t i = 0; i < claim.mark_count && i < TF_MQTT_CLAIM_MARKS; i++) {
        claim.marks[i] = tf_rd_u32(&r);
    }
    claim.awaits_retry = tf_rd_left(&r) > 0 && tf_rd_u8(&r) == 1;
    if (!tf_rd_ok(&r) || state == TF_MQTT_CLAIM_NONE || state > TF_MQTT_CLAIM_RELEASED || claim.rank > INT64_MAX ||
        claim.held > claim.rank || claim.mark_count > TF_MQTT_CLAIM_MARKS) {
        return (tf_mqtt_claim){0};
    }
    claim.state = (tf_mqtt_claim_state)state;
    return claim;
}
