#include "node/mqtt/will.h"

#include "node/base/keep.h"
#include "node/base/name.h"
#include "node/mqtt/codec/topic.h"

/* The record is proof, QoS and retain in a byte each, a length of two bytes for each of these fields, and the fields.
 * For a client with a certificate, the length of its common name (2), that name and the summary of its chain follow.
 * With HAS_LISTENER in the proof, the listener's name follows the lengths, padded with NULs to LISTENER_LEN. */
#define HAS_LISTENER 0x80u
#define LISTENER_LEN (TF_PEER_NAME_MAX + 1u)
enum { USER, CLIENT_ID, TOPIC, PROPERTIES, BODY, FIELDS };

static tf_mqtt_will *copy(tf_mqtt_id id, const tf_mqtt_publication *from)
{
    size_t size = sizeof(tf_mqtt_will) + from->topic.len + from->body.len + from->properties.len;
    tf_mqtt_will *will = tf_alloc(from->author->broker->mem, size);
    if (will != NULL) {
        *will = (tf_mqtt_will){.id = id, .publication = *from, .size = size};
        uint8_t *at = will->bytes;
        will->publication.author = tf_mqtt_author_hold(from->author);
        will->publication.topic = tf_keep(&at, from->topic);
        will->publication.body = tf_keep(&at, from->body);
        will->publication.properties = tf_keep(&at, from->properties);
    }
    return will;
}

tf_err tf_mqtt_will_put(const tf_mqtt_will *will)
{
    const tf_mqtt_publication *publication = &will->publication;
    tf_mqtt_broker *broker = publication->author->broker;
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(publication->author);
    uint8_t key[TF_MQTT_ID_KEY_LEN];
    uint8_t head[3 + 2 * FIELDS + LISTENER_LEN] = {0};
    const bool has_listener = identity->listener != NULL;
    const tf_mqtt_certificate *certificate = &identity->certificate;
    uint8_t name_len[2] = {0};
    const tf_slice parts[] = {tf_slice_of(head, sizeof(head) - (has_listener ? 0 : LISTENER_LEN)),
                              identity->user,
                              identity->client_id,
                              publication->topic,
                              publication->properties,
                              publication->body,
                              tf_slice_of(name_len, sizeof(name_len)),
                              certificate->common_name,
                              certificate->chain};
    tf_writer w;
    tf_wr_init(&w, head, sizeof(head));
    tf_wr_u8(&w, (uint8_t)(identity->proof | (has_listener ? HAS_LISTENER : 0)));
    tf_wr_u8(&w, publication->qos);
    tf_wr_u8(&w, publication->retain);
    for (size_t i = 1; i <= FIELDS; i++) {
        tf_wr_u16(&w, (uint16_t)parts[i].len); /* all are from one CONNECT of at most 64 KiB */
    }
    for (const char *at = identity->listener; has_listener && *at != '\0'; at++) {
        tf_wr_u8(&w, (uint8_t)*at);
    }
    tf_wr_init(&w, name_len, sizeof(name_len));
    tf_wr_u16(&w, (uint16_t)certificate->common_name.len);
    return tf_mqtt_records_put_parts(broker->records, TF_MQTT_RECORD_WILL, tf_mqtt_id_write(will->id, key), parts,
                                     certificate->chain.len > 0 ? sizeof(parts) / sizeof(parts[0]) : 1 + FIELDS);
}

tf_err tf_mqtt_will_new(tf_mqtt_will **out, const tf_mqtt_publication *publication)
{
    tf_mqtt_will *will = copy((tf_mqtt_id){tf_rand_u64(publication->author->broker->rand), 1}, publication);
    tf_err err = will == NULL ? TF_ERR_NOMEM : tf_mqtt_will_put(will);
    if (err != TF_OK) {
        tf_mqtt_will_free(will);
        return err;
    }
    *out = will;
    return TF_OK;
}

tf_err tf_mqtt_will_load(tf_mqtt_will **out, tf_mqtt_broker *broker, tf_mqtt_id id, tf_slice value)
{
    tf_slice fields[FIELDS];
    tf_reader r;
    tf_rd_init(&r, value);
    uint8_t proof = tf_rd_u8(&r);
    tf_mqtt_publication publication = {.qos = tf_rd_u8(&r)};
    publication.retain = tf_rd_u8(&r) != 0;
    for (size_t i = 0; i < FIELDS; i++) {
        fields[i].len = tf_rd_u16(&r);
    }
    const tf_slice listener = tf_rd_bytes(&r, (proof & HAS_LISTENER) != 0 ? LISTENER_LEN : 0);
    proof &= (uint8_t)~HAS_LISTENER;
    for (size_t i = 0; i < FIELDS; i++) {
        fields[i] = tf_rd_bytes(&r, fields[i].len);
    }
    tf_mqtt_credentials stored = {.client_id = fields[CLIENT_ID], .user = fields[USER]};
    if (listener.len > 0 && listener.data[listener.len - 1] == '\0') {
        stored.listener = (const char *)listener.data;
    }
    if (tf_rd_left(&r) > 0) {
        stored.has_certificate = true;
        stored.certificate.common_name = tf_rd_bytes(&r, tf_rd_u16(&r));
        stored.certificate.chain = tf_rd_bytes(&r, tf_rd_left(&r));
    }
    if (tf_rd_end(&r) != TF_OK || proof > TF_MQTT_BY_TOKEN || publication.qos > 2 ||
        !tf_mqtt_string_is_valid(tf_mqtt_user_name(fields[USER])) || !tf_mqtt_topic_is_valid(fields[TOPIC]) ||
        tf_mqtt_properties_check(fields[PROPERTIES], TF_MQTT_WILL, TF_MQTT_FROM_CLIENT).why != NULL) {
        return TF_ERR_DAMAGED;
    }
    tf_mqtt_login *login = NULL;
    tf_err err = broker->access->restore(&login, broker->logins, (tf_mqtt_proof)proof, &stored);
    if (err != TF_OK) {
        return err;
    }
    publication.author = tf_mqtt_author_new(broker, login);
    publication.topic = fields[TOPIC];
    publication.properties = fields[PROPERTIES];
    publication.body = fields[BODY];
    *out = publication.author == NULL ? NULL : copy(id, &publication);
    tf_mqtt_author_release(publication.author);
    return *out == NULL ? TF_ERR_NOMEM : TF_OK;
}

bool tf_mqtt_will_read_owner(tf_slice value, tf_slice *user, tf_slice *client_id)
{
    tf_reader r;
    tf_rd_init(&r, value);
    const bool has_listener = (tf_rd_u8(&r) & HAS_LISTENER) != 0;
    (void)tf_rd_bytes(&r, 2);
    const size_t user_len = tf_rd_u16(&r);
    const size_t id_len = tf_rd_u16(&r);
    (void)tf_rd_bytes(&r, sizeof(uint16_t) * (FIELDS - TOPIC) + (has_listener ? LISTENER_LEN : 0));
    *user = tf_rd_bytes(&r, user_len);
    *client_id = tf_rd_bytes(&r, id_len);
    return tf_rd_ok(&r);
}

void tf_mqtt_will_free(tf_mqtt_will *will)
{
    if (will != NULL) {
        const tf_mem *mem = will->publication.author->broker->mem;
        tf_mqtt_author_release(will->publication.author);
        tf_free(mem, will, will->size);
    }
}

void tf_mqtt_will_cancel(tf_mqtt_will *will)
{
    if (will != NULL) {
        tf_mqtt_id_remove(will->publication.author->broker, TF_MQTT_RECORD_WILL, will->id);
        tf_mqtt_will_free(will);
    }
}
