#include "node/mqtt/bridge/intake.h"

static tf_mqtt_intake_entry *entry_of(tf_mqtt_intake *intake, uint64_t ticket)
{
    return &intake->ring[ticket % TF_MQTT_INTAKE_MAX];
}

static bool is_unreleased(const tf_mqtt_intake *intake, uint16_t id)
{
    return (intake->unreleased_ids[id / 8] & (1u << (id % 8))) != 0;
}

bool tf_mqtt_intake_has_room(const tf_mqtt_intake *intake)
{
    return intake->next - intake->first < TF_MQTT_INTAKE_MAX && intake->bytes < TF_MQTT_INTAKE_BYTES;
}

bool tf_mqtt_intake_is_resend(const tf_mqtt_intake *intake, const tf_mqtt_packet *publish)
{
    return publish->qos == 2 && publish->dup && is_unreleased(intake, publish->id);
}

void tf_mqtt_intake_add(tf_mqtt_intake *intake, const tf_mqtt_packet *publish, bool is_settled)
{
    uint32_t size = is_settled ? 0 : (uint32_t)(publish->topic.len + publish->properties.len + publish->payload.len);
    *entry_of(intake, intake->next++) = (tf_mqtt_intake_entry){
        .size = size, .id = publish->id, .qos = publish->qos, .is_settled = is_settled, .needs_ack = publish->qos > 0};
    intake->bytes += size;
    if (publish->qos == 2 && !is_unreleased(intake, publish->id)) {
        intake->unreleased_ids[publish->id / 8] |= (uint8_t)(1u << (publish->id % 8));
        intake->unreleased++;
    }
}

void tf_mqtt_intake_settle(tf_mqtt_intake *intake, uint64_t ticket)
{
    TF_ASSERT(ticket >= intake->first && ticket < intake->next);
    entry_of(intake, ticket)->is_settled = true;
}

bool tf_mqtt_intake_decline(tf_mqtt_intake *intake, uint64_t ticket)
{
    tf_mqtt_intake_entry *entry = entry_of(intake, ticket);
    tf_mqtt_intake_settle(intake, ticket);
    entry->needs_ack = false;
    if (entry->qos != 2) {
        return entry->qos == 1;
    }
    tf_mqtt_intake_release(intake, entry->id);
    for (uint64_t later = ticket + 1; later < intake->next; later++) {
        tf_mqtt_intake_entry *resend = entry_of(intake, later);
        if (resend->id == entry->id && resend->is_settled) { /* it was taken for a duplicate */
            resend->needs_ack = false;
        }
    }
    return true;
}

bool tf_mqtt_intake_owes_ack(const tf_mqtt_intake *intake)
{
    for (uint64_t ticket = intake->first; ticket < intake->next; ticket++) {
        if (intake->ring[ticket % TF_MQTT_INTAKE_MAX].needs_ack) {
            return true;
        }
    }
    return false;
}

bool tf_mqtt_intake_next_ack(tf_mqtt_intake *intake, tf_mqtt_packet *out)
{
    while (intake->first < intake->next && entry_of(intake, intake->first)->is_settled) {
        const tf_mqtt_intake_entry *entry = entry_of(intake, intake->first++);
        intake->bytes -= entry->size;
        if (entry->needs_ack) {
            *out = (tf_mqtt_packet){.type = entry->qos == 1 ? TF_MQTT_PUBACK : TF_MQTT_PUBREC, .id = entry->id};
            return true;
        }
    }
    return false;
}

void tf_mqtt_intake_release(tf_mqtt_intake *intake, uint16_t id)
{
    intake->unreleased -= is_unreleased(intake, id);
    intake->unreleased_ids[id / 8] &= (uint8_t)~(1u << (id % 8));
}

void tf_mqtt_intake_disconnect(tf_mqtt_intake *intake)
{
    for (uint64_t ticket = intake->first; ticket < intake->next; ticket++) {
        entry_of(intake, ticket)->needs_ack = false;
    }
}

void tf_mqtt_intake_forget_ids(tf_mqtt_intake *intake)
{
    memset(intake->unreleased_ids, 0, sizeof(intake->unreleased_ids));
    intake->unreleased = 0;
}

void tf_mqtt_intake_abandon(tf_mqtt_intake *intake)
{
    for (; intake->first < intake->next; intake->first++) {
        const tf_mqtt_intake_entry *entry = entry_of(intake, intake->first);
        if (entry->qos == 2 && !entry->is_settled) {
            tf_mqtt_intake_release(intake, entry->id);
        }
    }
    intake->bytes = 0;
}
