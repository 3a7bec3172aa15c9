/* A client's packets. PUBLISH, SUBSCRIBE and UNSUBSCRIBE keep their order, and are held while the first of them has to
 * wait. All other packets pass them. */
#include "node/mqtt/client_internal.h"

#define CONTROL_MAX ((size_t)64 << 10) /* the largest CONNECT; any other packet but PUBLISH may have this much, too */
/* Of an oversized PUBLISH, so much is kept beyond the largest body. It exceeds any topic and properties that can be
 * stored, so the remainder is still refused. */
#define KEPT_HEAD ((size_t)128 << 10)

static const tf_mqtt_fault no_fault = {0};

static tf_slice after(tf_slice bytes, size_t len)
{
    return len < bytes.len ? tf_slice_of(bytes.data + len, bytes.len - len) : tf_slice_of(NULL, 0);
}

static tf_mqtt_fault decode(const tf_mqtt_client *client, tf_slice bytes, tf_mqtt_packet *out)
{
    return tf_mqtt_packet_decode(bytes, client->is_v31 ? TF_MQTT_V31 : client->version, TF_MQTT_FROM_CLIENT, out);
}

/* -- PUBLISH ------------------------------------------------------------------------------------------------------- */

static tf_mqtt_fault resolve_alias(tf_mqtt_client *client, const tf_mqtt_packet *packet, tf_slice *topic)
{
    tf_mqtt_buffers *buffers = &client->clients->buffers;
    tf_mqtt_property alias;
    if (packet->properties.len == 0 || !tf_mqtt_properties_find(packet->properties, TF_MQTT_PROP_TOPIC_ALIAS, &alias)) {
        return no_fault;
    }
    if (alias.number == 0 || alias.number > client->alias_maximum) {
        return (tf_mqtt_fault){TF_MQTT_TOPIC_ALIAS_INVALID, "a topic alias above [mqtt] topic_aliases"};
    }
    if (client->aliases == NULL) {
        client->aliases = tf_alloc(buffers->mem, client->alias_maximum * sizeof(*client->aliases));
    }
    if (client->aliases == NULL) {
        return TF_MQTT_OUT_OF_MEMORY;
    }
    tf_mqtt_buffer *known = &client->aliases[alias.number - 1];
    if (topic->len == 0) {
        *topic = tf_mqtt_buffer_bytes(known);
        return known->len > 0 ? no_fault : (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "a topic alias that was not set"};
    }
    tf_mqtt_buffer_drop(buffers, known, SIZE_MAX);
    return tf_mqtt_buffer_add(buffers, known, *topic) ? no_fault : TF_MQTT_OUT_OF_MEMORY;
}

static tf_mqtt_fault publish(tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    tf_mqtt_publication publication = {.author = client->author,
                                       .topic = packet->topic,
                                       .body = packet->payload,
                                       .properties = packet->properties,
                                       .qos = packet->qos,
                                       .retain = packet->retain,
                                       .names_client = tf_mqtt_session_has_no_local(client->session)};
    tf_mqtt_arrival arrival = {.packet_id = packet->id,
                               .receive_maximum = client->receive_maximum,
                               .is_durable = tf_mqtt_session_expiry(client->session) > 0};
    uint8_t refusal = 0;
    tf_mqtt_fault fault = resolve_alias(client, packet, &publication.topic);
    fault = fault.why != NULL ? fault : tf_mqtt_publisher_add(client->publisher, &publication, &arrival, &refusal);
    if (refusal != 0 && packet->qos > 0 && client->version == TF_MQTT_V311 &&
        !tf_mqtt_broker_of(client)->limits.drops_refused) {
        tf_mqtt_client_note_refusal(client);
        return (tf_mqtt_fault){TF_MQTT_NOT_AUTHORIZED, "a publish was refused; see [mqtt] refused"};
    }
    if (fault.reason == TF_MQTT_PACKET_TOO_LARGE) {
        tf_mqtt_client_note_refusal(client);
    }
    return fault;
}

/* -- PUBREL -------------------------------------------------------------------------------------------------------- */

static void on_released(tf_mqtt_waiter *waiter, bool is_committed);

static void await_releases(tf_mqtt_client *client)
{
    if (client->releases.len > 0 && !tf_mqtt_waiter_is_waiting(&client->waiter)) {
        client->releasing = client->releases.len;
        tf_mqtt_records_wait(tf_mqtt_broker_of(client)->records, &client->waiter, TF_MQTT_UNTIL_COMMITTED, on_released);
    }
}

static void on_released(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    tf_mqtt_client *client = TF_CONTAINER(waiter, tf_mqtt_client, waiter);
    tf_reader r;
    tf_rd_init(&r, tf_slice_of(tf_mqtt_buffer_bytes(&client->releases).data, client->releasing));
    while (tf_rd_left(&r) > 0) {
        tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = tf_rd_u16(&r)});
    }
    tf_mqtt_buffer_drop(&client->clients->buffers, &client->releases, client->releasing);
    await_releases(client);
    tf_mqtt_client_replies.resume(client);
}

/* An unknown id waits for the commit too: an earlier connection may have released it a moment ago. */
static tf_mqtt_fault release(tf_mqtt_client *client, uint16_t id)
{
    const uint8_t bytes[] = {(uint8_t)(id >> 8), (uint8_t)id};
    tf_err err = tf_mqtt_publisher_release(client->publisher, id);
    if (err != TF_OK) {
        return err == TF_ERR_AGAIN ? no_fault : TF_MQTT_OUT_OF_MEMORY;
    }
    if (tf_mqtt_session_expiry(client->session) == 0) {
        tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = TF_MQTT_PUBCOMP, .id = id});
        return no_fault;
    }
    if (!tf_mqtt_buffer_add(&client->clients->buffers, &client->releases, tf_slice_of(bytes, sizeof(bytes)))) {
        return TF_MQTT_OUT_OF_MEMORY;
    }
    await_releases(client);
    return no_fault;
}

/* -- dispatch ------------------------------------------------------------------------------------------------------ */

static tf_mqtt_fault disconnect(tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    tf_mqtt_property expiry;
    if (tf_mqtt_properties_find(packet->properties, TF_MQTT_PROP_SESSION_EXPIRY, &expiry)) {
        if (expiry.number > 0 && !client->asked_for_expiry) {
            return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "DISCONNECT sets a session expiry, but CONNECT had none"};
        }
        tf_mqtt_session_set_expiry(client->session, expiry.number);
    }
    client->has_left = packet->reason == TF_MQTT_SUCCESS;
    tf_mqtt_client_end(client, no_fault);
    return no_fault;
}

/* Sets *waits, and changes nothing, if the session cannot take the packet now. */
static tf_mqtt_fault dispatch(tf_mqtt_client *client, const tf_mqtt_packet *packet, bool *waits)
{
    switch (packet->type) {
    case TF_MQTT_PUBLISH:
        return publish(client, packet);
    case TF_MQTT_PUBREL:
        return release(client, packet->id);
    case TF_MQTT_PINGREQ:
        tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = TF_MQTT_PINGRESP});
        return no_fault;
    case TF_MQTT_DISCONNECT:
        return disconnect(client, packet);
    case TF_MQTT_SUBSCRIBE:
    case TF_MQTT_UNSUBSCRIBE:
    case TF_MQTT_PUBACK:
    case TF_MQTT_PUBREC:
    case TF_MQTT_PUBCOMP: {
        tf_err err = tf_mqtt_session_receive(client->session, packet);
        *waits = err == TF_ERR_AGAIN;
        return err == TF_OK || *waits ? no_fault : TF_MQTT_OUT_OF_MEMORY;
    }
    case TF_MQTT_CONNECT:
        return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "a second CONNECT"};
    case TF_MQTT_WILL:
    case TF_MQTT_CONNACK:
    case TF_MQTT_SUBACK:
    case TF_MQTT_UNSUBACK:
    case TF_MQTT_PINGRESP:
    case TF_MQTT_AUTH:
        return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "a packet type that this server does not take"};
    }
    TF_UNREACHABLE();
}

static bool changes_filters(const tf_mqtt_packet *packet)
{
    return packet->type == TF_MQTT_SUBSCRIBE || packet->type == TF_MQTT_UNSUBSCRIBE;
}

/* Whether it has to wait although no packet is held before it. */
static bool is_blocked(const tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    if (packet->type == TF_MQTT_PUBLISH) {
        return !tf_mqtt_publisher_has_room(client->publisher, 0);
    }
    return changes_filters(packet) && !tf_mqtt_publisher_is_done(client->publisher);
}

void tf_mqtt_input_take_held(tf_mqtt_client *client, bool is_forced)
{
    while (client->held.len > 0) {
        tf_slice bytes = tf_mqtt_buffer_bytes(&client->held);
        tf_mqtt_header header = {0};
        tf_mqtt_packet packet;
        (void)tf_mqtt_header_read(bytes, &header);
        (void)decode(client, tf_slice_of(bytes.data, header.size), &packet);
        bool waits = !is_forced && is_blocked(client, &packet);
        tf_mqtt_fault fault = waits ? no_fault : dispatch(client, &packet, &waits);
        if (waits && !is_forced) {
            return;
        }
        tf_mqtt_buffer_drop(&client->clients->buffers, &client->held, fault.why != NULL ? SIZE_MAX : header.size);
        client->transport->changed(client->owner);
        if (fault.why != NULL) {
            client->has_left = false;
            tf_mqtt_client_end(client, fault);
        }
    }
    client->holds_resend = false;
}

static tf_mqtt_fault take_packet(tf_mqtt_client *client, tf_slice bytes)
{
    tf_mqtt_packet packet;
    tf_mqtt_fault fault = decode(client, bytes, &packet);
    if (fault.why != NULL) {
        return fault;
    }
    if (!client->transport->has_room(client->owner) && (packet.type != TF_MQTT_PUBLISH || packet.qos > 0)) {
        client->unread += packet.type == TF_MQTT_PUBLISH ? TF_MQTT_ACK_MAX : bytes.len;
    }
    bool keeps_order = packet.type == TF_MQTT_PUBLISH || changes_filters(&packet) ||
                       (packet.type == TF_MQTT_PUBREL && client->holds_resend);
    bool waits = keeps_order && (client->held.len > 0 || is_blocked(client, &packet));
    fault = waits ? no_fault : dispatch(client, &packet, &waits);
    if (!waits) {
        return fault;
    }
    if (packet.type == TF_MQTT_PUBLISH && packet.qos == 2 &&
        (packet.dup || tf_mqtt_publisher_knows(client->publisher, packet.id))) {
        client->holds_resend = true; /* after the release of its id, it would count as a new message */
    }
    return tf_mqtt_buffer_add(&client->clients->buffers, &client->held, bytes) ? no_fault : TF_MQTT_OUT_OF_MEMORY;
}

/* -- framing ------------------------------------------------------------------------------------------------------- */

static tf_mqtt_fault judge_header(const tf_mqtt_client *client, const tf_mqtt_header *header)
{
    size_t largest = (size_t)tf_mqtt_broker_of(client)->limits.max_body + TF_MQTT_ENVELOPE;
    if (client->state == TF_MQTT_AWAITING && header->type != TF_MQTT_CONNECT) {
        return (tf_mqtt_fault){TF_MQTT_PROTOCOL_ERROR, "the first packet is not CONNECT"};
    }
    if (client->state == TF_MQTT_AWAITING && header->size > CONTROL_MAX) {
        return (tf_mqtt_fault){TF_MQTT_PACKET_TOO_LARGE, "CONNECT is larger than 64 KiB"};
    }
    if (header->type == TF_MQTT_PUBLISH && tf_mqtt_broker_of(client)->limits.drops_refused) {
        return no_fault;
    }
    if (header->size > largest && (header->type == TF_MQTT_PUBLISH || header->size > CONTROL_MAX)) {
        return (tf_mqtt_fault){TF_MQTT_PACKET_TOO_LARGE, "the packet is larger than [limits] max_message allows"};
    }
    return no_fault;
}

/* The size of the whole packet that the bytes start with. 0: more bytes are needed, or the connection ends. */
static size_t frame(tf_mqtt_client *client, tf_slice bytes)
{
    tf_mqtt_header header = {0};
    tf_mqtt_fault fault = tf_mqtt_header_read(bytes, &header);
    fault = fault.why != NULL || header.size == 0 ? fault : judge_header(client, &header);
    if (fault.why != NULL) {
        bool is_tls = client->state == TF_MQTT_AWAITING && bytes.data[0] == 0x16;
        fault.why = is_tls ? "the client speaks TLS; set [mqtt] tls_cert and tls_key" : fault.why;
        if (fault.reason == TF_MQTT_PACKET_TOO_LARGE && header.type == TF_MQTT_PUBLISH) {
            tf_mqtt_client_note_refusal(client);
        }
        tf_mqtt_client_end(client, fault);
        return 0;
    }
    client->missing = header.size > bytes.len ? header.size - bytes.len : 1;
    return header.size <= bytes.len ? header.size : 0;
}

/* Returns the number of bytes that it has taken. */
static size_t take_packets(tf_mqtt_client *client, tf_slice bytes)
{
    size_t taken = 0;
    for (size_t size = 0; client->state == TF_MQTT_OPEN && taken < bytes.len; taken += size) {
        size = frame(client, after(bytes, taken));
        if (size == 0) {
            break;
        }
        tf_mqtt_fault fault = take_packet(client, tf_slice_of(bytes.data + taken, size));
        if (fault.why != NULL) {
            tf_mqtt_client_end(client, fault);
        }
    }
    return taken;
}

/* Lowers the length in the header of an oversized, incomplete packet, so that the rest of it takes no memory. */
static void cut_short(tf_mqtt_client *client)
{
    tf_slice bytes = tf_mqtt_buffer_bytes(&client->input);
    tf_mqtt_header header = {0};
    size_t kept = (size_t)tf_mqtt_broker_of(client)->limits.max_body + KEPT_HEAD + bytes.len;
    if (client->state != TF_MQTT_OPEN || tf_mqtt_header_read(bytes, &header).why != NULL || header.size <= kept) {
        return;
    }
    tf_mqtt_header_shorten(client->input.data + client->input.start, kept);
    client->excess = header.size - kept;
    client->missing = kept - bytes.len;
}

/* The bytes start with a whole CONNECT. */
static bool lacks_identifier(tf_slice bytes)
{
    tf_mqtt_header header = {0};
    tf_mqtt_packet packet;
    (void)tf_mqtt_header_read(bytes, &header);
    tf_mqtt_fault fault =
        tf_mqtt_packet_decode(tf_slice_of(bytes.data, header.size), TF_MQTT_V311, TF_MQTT_FROM_CLIENT, &packet);
    return fault.why == NULL && packet.connect.client_id.len == 0;
}

void tf_mqtt_input_run(tf_mqtt_client *client)
{
    tf_slice bytes = tf_mqtt_buffer_bytes(&client->input);
    if (client->state == TF_MQTT_OPEN) {
        tf_mqtt_buffer_drop(&client->clients->buffers, &client->input, take_packets(client, bytes));
        cut_short(client);
    } else if (client->state == TF_MQTT_AWAITING && bytes.len > 0 && frame(client, bytes) > 0) {
        client->is_id_assigned = lacks_identifier(bytes);
        tf_mqtt_connect_start(client);
    } else if (client->state == TF_MQTT_ADMITTING) {
        tf_mqtt_client_wake(client);
    }
    if (client->has_input_ended && (client->state == TF_MQTT_AWAITING || client->state == TF_MQTT_OPEN)) {
        tf_mqtt_client_end(client, no_fault);
    }
}

/* Whole packets are handled where they lie. Only one that spans two reads is copied. */
void tf_mqtt_client_feed(tf_mqtt_client *client, tf_slice bytes)
{
    if (bytes.len > 0) {
        client->heard_at = tf_mqtt_broker_of(client)->now;
        client->was_suspended = false;
    }
    while (bytes.len > 0 && client->state <= TF_MQTT_OPEN) {
        if (client->excess > 0 && client->input.len == 0) {
            tf_slice rest = after(bytes, client->excess);
            client->excess -= bytes.len - rest.len;
            bytes = rest;
            continue;
        }
        size_t len = bytes.len;
        if (client->state == TF_MQTT_OPEN && client->input.len == 0) {
            bytes = after(bytes, take_packets(client, bytes));
            len = client->state == TF_MQTT_OPEN ? bytes.len : 0;
        } else if (client->state == TF_MQTT_OPEN && client->missing < len) {
            len = client->missing;
        }
        if (!tf_mqtt_buffer_add(&client->clients->buffers, &client->input, tf_slice_of(bytes.data, len))) {
            tf_mqtt_client_end(client, TF_MQTT_OUT_OF_MEMORY);
        }
        bytes = after(bytes, len);
        tf_mqtt_input_run(client);
    }
}

void tf_mqtt_client_end_input(tf_mqtt_client *client)
{
    client->has_input_ended = true;
    tf_mqtt_input_run(client);
}

void tf_mqtt_input_clear(tf_mqtt_client *client)
{
    tf_mqtt_buffers *buffers = &client->clients->buffers;
    tf_mqtt_buffer_drop(buffers, &client->input, SIZE_MAX);
    tf_mqtt_buffer_drop(buffers, &client->held, SIZE_MAX);
    tf_mqtt_buffer_drop(buffers, &client->releases, SIZE_MAX);
    for (size_t i = 0; client->aliases != NULL && i < client->alias_maximum; i++) {
        tf_mqtt_buffer_drop(buffers, &client->aliases[i], SIZE_MAX);
    }
    tf_free(buffers->mem, client->aliases, client->alias_maximum * sizeof(*client->aliases));
    client->aliases = NULL;
}
