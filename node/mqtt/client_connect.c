/* From CONNECT to CONNACK: the login, the will, the takeover of a session, and the commit. */
#include "node/hub/hub_table.h"
#include "node/mqtt/client_internal.h"
#include "node/mqtt/publish_queue.h"
#include "node/mqtt/roaming.h"

#define TIMEOUT (10 * TF_SECOND) /* for each state before CONNACK */
#define POLL (10 * TF_MS)
#define HANDOVER (2 * TF_SECOND)    /* for the previous connection's unread packets */
#define SHORT_LIFE (10 * TF_SECOND) /* a connection that is taken over earlier may be part of a loop */
#define FREE_TAKEOVERS 3u
#define LOOP_DELAY TF_SECOND
#define LONG_WAIT (300 * TF_MS)            /* a move between two running relays takes less */
#define READ_AHEAD_MAX ((size_t)256 << 10) /* Paho's 20 messages in flight, at 12 KiB each */
#define ASSIGNED_ID "auto-xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"

/* Its slices point into the input. Returns its size in *size. */
static tf_mqtt_fault decode(const tf_mqtt_client *client, tf_mqtt_packet *out, size_t *size)
{
    tf_mqtt_header header = {0};
    tf_slice input = tf_mqtt_buffer_bytes(&client->input);
    (void)tf_mqtt_header_read(input, &header);
    *size = header.size;
    return tf_mqtt_packet_decode(tf_slice_of(input.data, header.size), TF_MQTT_V311, TF_MQTT_FROM_CLIENT, out);
}

static tf_slice assign_id(const tf_rand *rand, uint8_t room[sizeof(ASSIGNED_ID)])
{
    static const uint8_t digits[] = "0123456789ABCDEF";
    rand->fill(rand->ctx, room, sizeof(ASSIGNED_ID));
    for (size_t i = 0; i < sizeof(ASSIGNED_ID); i++) {
        room[i] = ASSIGNED_ID[i] == 'x' ? digits[room[i] % 16] : (uint8_t)ASSIGNED_ID[i];
    }
    return tf_slice_of(room, sizeof(ASSIGNED_ID) - 1);
}

static tf_mqtt_fault log_in(tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    const tf_mqtt_connect *connect = &packet->connect;
    uint8_t assigned[sizeof(ASSIGNED_ID)];
    uint8_t certificate[TF_MQTT_CERTIFICATE_MAX];
    if (tf_mqtt_properties_find(packet->properties, TF_MQTT_PROP_AUTH_METHOD, NULL)) {
        return (tf_mqtt_fault){TF_MQTT_BAD_AUTH_METHOD, "enhanced authentication is not supported"};
    }
    if (connect->client_id.len == 0 && !connect->clean_start && connect->version == TF_MQTT_V311) {
        return (tf_mqtt_fault){TF_MQTT_CLIENT_ID_INVALID, "a persistent session needs a client identifier"};
    }
    tf_mqtt_credentials credentials = {.client_id = connect->client_id.len > 0 ? connect->client_id
                                                                               : assign_id(broker->rand, assigned),
                                       .user = connect->user,
                                       .password = connect->password};
    client->transport->vouch(client->owner, &credentials, certificate);
    client->author = tf_mqtt_author_new(broker, broker->access->start(broker->logins, &credentials, client));
    return client->author == NULL ? TF_MQTT_OUT_OF_MEMORY : (tf_mqtt_fault){0};
}

void tf_mqtt_connect_start(tf_mqtt_client *client)
{
    tf_mqtt_packet packet;
    size_t size = 0;
    tf_mqtt_fault fault = decode(client, &packet, &size);
    client->version = fault.reason == TF_MQTT_UNSUPPORTED_VERSION ? TF_MQTT_V311 : packet.connect.version;
    client->is_v31 = packet.connect.is_v31;
    fault = fault.why != NULL ? fault : log_in(client, &packet);
    if (fault.why != NULL) {
        tf_mqtt_client_end(client, fault);
    } else {
        tf_mqtt_client_enter(client, TF_MQTT_LOGGING_IN);
        tf_mqtt_client_wake(client);
    }
}

/* -- publishes before CONNACK -------------------------------------------------------------------------------------- */

bool tf_mqtt_connect_reads_ahead(const tf_mqtt_client *client)
{
    return client->state == TF_MQTT_ADMITTING && tf_mqtt_broker_of(client)->roaming != NULL &&
           client->input.len < READ_AHEAD_MAX;
}

/* Of a PUBLISH of QoS 1 or 2, whose payload may be incomplete. 0: the id has not arrived. */
static uint16_t peek_packet_id(tf_slice packet)
{
    const uint8_t length_continues = 0x80;
    tf_reader r;
    tf_rd_init(&r, packet);
    (void)tf_rd_u8(&r); /* the type */
    while ((tf_rd_u8(&r) & length_continues) != 0) {
    }
    (void)tf_rd_bytes(&r, tf_rd_u16(&r)); /* the topic */
    return tf_rd_u16(&r);
}

/* True if the input has no DISCONNECT, and a PUBLISH of QoS 1 or 2 that may be ahead of older ones. A client numbers its
 * packets from 1, so one that skips no id has no older messages. It may be a script that connects only once. */
static bool has_overtaking_publish(tf_slice input)
{
    const uint8_t qos_bits = 0x06;
    tf_mqtt_header header = {0};
    bool has_publish = false;
    size_t number = 0; /* of the packet; CONNECT has 0 */
    for (size_t at = 0; at < input.len; at += header.size, number++) {
        const tf_slice rest = tf_slice_of(input.data + at, input.len - at);
        const tf_mqtt_fault fault = tf_mqtt_header_read(rest, &header);
        if (fault.why != NULL || header.type == TF_MQTT_DISCONNECT) {
            return false;
        }
        if (header.size == 0) {
            break;
        }
        const bool awaits_ack = header.type == TF_MQTT_PUBLISH && (rest.data[0] & qos_bits) != 0;
        has_publish |= awaits_ack && peek_packet_id(rest) > number;
    }
    return has_publish;
}

/* Paho sends new messages while it waits for CONNACK, and its older ones afterwards. In its next attempt, it sends them all
 * in order. A client that has left makes no such attempt, and one that has filled the buffer may have left. */
static bool may_have_reordered(const tf_mqtt_client *client)
{
    const bool has_waited = tf_mqtt_broker_of(client)->now > client->since + LONG_WAIT;
    const bool is_connected = tf_mqtt_connect_reads_ahead(client) && !client->has_input_ended;
    return has_waited && is_connected && has_overtaking_publish(tf_mqtt_buffer_bytes(&client->input));
}

/* False: the client was told to connect again, or its unread input has yet to show whether it has left. A wait for
 * a rival would only be repeated. */
static bool check_order(tf_mqtt_client *client, const tf_mqtt_client *rival)
{
    const bool wants_retry = rival == NULL && may_have_reordered(client);
    if (wants_retry && client->transport->has_input(client->owner)) {
        return false;
    }
    if (tf_mqtt_roaming_plan_retry(client, wants_retry)) {
        tf_mqtt_client_end(client, (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE,
                                                   "it published while it waited for its session; a new connection "
                                                   "keeps its messages in order"});
        return false;
    }
    return true;
}

/* -- admission ----------------------------------------------------------------------------------------------------- */

static const tf_mqtt_session *session_of(const tf_mqtt_client *client)
{
    const tf_mqtt_identity *identity = tf_mqtt_author_identity(client->author);
    return tf_mqtt_session_find(tf_mqtt_broker_of(client)->sessions, identity->user, identity->client_id);
}

static tf_mqtt_client *rival_of(const tf_mqtt_client *client)
{
    const tf_mqtt_session *session = session_of(client);
    return session == NULL ? NULL : tf_mqtt_session_owner(session);
}

/* The number of quick takeovers in a row, if a client that has waited since then takes over. */
static uint32_t count_takeovers(const tf_mqtt_client *rival, tf_time since)
{
    return rival->state == TF_MQTT_OPEN && since < rival->since + SHORT_LIFE ? rival->takeovers + 1 : 0;
}

/* The rival may be a device that has published and closed, whose last packets are still unread. */
bool tf_mqtt_takeover_must_wait(const tf_mqtt_client *rival, tf_time since)
{
    tf_time waited = tf_mqtt_broker_of(rival)->now - since;
    if (count_takeovers(rival, since) > FREE_TAKEOVERS && waited < LOOP_DELAY) {
        return true;
    }
    return waited < HANDOVER &&
           (rival->state != TF_MQTT_OPEN || rival->held.len > 0 || rival->transport->has_input(rival->owner));
}

uint32_t tf_mqtt_takeover_cut(tf_mqtt_client *rival, const tf_mqtt_client *named, tf_time since)
{
    const uint32_t takeovers = count_takeovers(rival, since);
    if (takeovers >= FREE_TAKEOVERS) {
        tf_mqtt_client_log(named, TF_MQTT_LOG_WARN, "mqtt_takeover_loop",
                           "clients with the same identifier keep evicting each other; give each its own");
    }
    if (rival->state != TF_MQTT_ENDING) {
        tf_mqtt_broker_of(rival)->counters.takeovers++;
        tf_mqtt_client_cut(rival, TF_MQTT_SESSION_TAKEN_OVER, "a new connection has taken over the session");
    }
    return takeovers;
}

static void on_will_committed(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed; /* a full store must not lock clients out; the record is written later */
    tf_mqtt_client_wake(TF_CONTAINER(waiter, tf_mqtt_client, waiter));
}

static tf_mqtt_fault make_will(tf_mqtt_client *client, const tf_mqtt_connect *connect)
{
    tf_mqtt_publication will = {.author = client->author,
                                .topic = connect->will_topic,
                                .body = connect->will_payload,
                                .properties = connect->will_properties,
                                .qos = connect->will_qos,
                                .retain = connect->will_retain};
    tf_mqtt_fault fault = tf_mqtt_publication_place(&will, &client->clients->placement);
    if (fault.reason == TF_MQTT_NOT_AUTHORIZED) {
        tf_mqtt_report_refusal(client->author, will.topic, "the client may not publish to the topic of its will");
        return (tf_mqtt_fault){0};
    }
    if (fault.why != NULL) {
        return (tf_mqtt_fault){client->version == TF_MQTT_V5 ? fault.reason : TF_MQTT_NOT_AUTHORIZED, fault.why};
    }
    if (tf_mqtt_will_new(&client->will, &will) != TF_OK) {
        return (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE, "the will cannot be stored"};
    }
    tf_mqtt_records_wait(tf_mqtt_broker_of(client)->records, &client->waiter, TF_MQTT_UNLESS_STALLED,
                         on_will_committed);
    return (tf_mqtt_fault){0};
}

static uint32_t expiry_of(const tf_mqtt_packet *packet)
{
    bool is_unlimited = packet->connect.version == TF_MQTT_V311 && !packet->connect.clean_start;
    return tf_mqtt_properties_number(packet->properties, TF_MQTT_PROP_SESSION_EXPIRY, is_unlimited ? UINT32_MAX : 0);
}

static tf_mqtt_fault session_fault(const tf_mqtt_client *client, tf_err err)
{
    if (err != TF_ERR_LIMIT_ITEMS) {
        return (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE, "the session cannot be stored"};
    }
    const char *cause = tf_mqtt_sessions_have_room(tf_mqtt_broker_of(client)->sessions, 0)
                            ? "offline sessions with messages fill the limit [mqtt] sessions; look for a client that "
                              "keeps changing its "
                              "identifier, and set session_expiry or raise the limit"
                            : "connected clients fill the limit [mqtt] sessions; raise it";
    tf_mqtt_client_log(client, TF_MQTT_LOG_WARN, "mqtt_session_limit", cause);
    return (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE, "the limit [mqtt] sessions is reached"};
}

static tf_mqtt_fault attach(tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    tf_slice properties = packet->properties;
    tf_mqtt_attachment attachment = {
        .outlet = &tf_mqtt_client_outlet,
        .owner = client,
        .login = client->author->login,
        .version = client->version,
        .is_bridge = packet->connect.is_bridge,
        .clean_start = packet->connect.clean_start,
        .expiry_s = expiry_of(packet),
        .receive_maximum = (uint16_t)tf_mqtt_properties_number(properties, TF_MQTT_PROP_RECEIVE_MAXIMUM, UINT16_MAX),
        .topic_aliases = (uint16_t)tf_mqtt_properties_number(properties, TF_MQTT_PROP_TOPIC_ALIAS_MAXIMUM, 0),
        .max_packet = tf_mqtt_properties_number(properties, TF_MQTT_PROP_MAXIMUM_PACKET_SIZE, UINT32_MAX)};
    tf_mqtt_session *session = NULL;
    tf_err err =
        tf_mqtt_session_attach(tf_mqtt_broker_of(client)->sessions, &attachment, &session, &client->was_present);
    if (err != TF_OK) {
        return session_fault(client, err);
    }
    client->session = session;
    client->asked_for_expiry = attachment.expiry_s > 0;
    client->publisher = tf_mqtt_publisher_attach(client->clients->publishers, tf_mqtt_author_identity(client->author),
                                                 &tf_mqtt_client_replies, client);
    if (client->publisher == NULL) {
        return (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE, "too many earlier clients still wait for the store"};
    }
    return (tf_mqtt_fault){0};
}

/* No other relay knows an identifier that was just assigned, so a plain client with one needs no claim. */
static bool is_session_here(tf_mqtt_client *client, const tf_mqtt_packet *packet, bool has_will)
{
    const bool is_plain = packet->connect.clean_start && expiry_of(packet) == 0 && !has_will;
    if (is_plain && packet->connect.client_id.len == 0) {
        return true;
    }
    const tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    const bool is_new = client->hold == NULL && session_of(client) == NULL;
    tf_err err = is_new && !tf_mqtt_sessions_have_room(broker->sessions, expiry_of(packet))
                     ? TF_ERR_LIMIT_ITEMS
                     : tf_mqtt_roaming_admit(broker->roaming, client, is_plain);
    if (err != TF_OK && err != TF_ERR_AGAIN) {
        tf_mqtt_client_end(client, session_fault(client, err));
    }
    return err == TF_OK;
}

/* Leaves the state as it is if the client has to wait. */
static void admit(tf_mqtt_client *client)
{
    if (!tf_mqtt_clients_are_ready(client->clients)) {
        return;
    }
    tf_mqtt_packet packet;
    size_t size = 0;
    (void)decode(client, &packet, &size);
    bool has_will = packet.connect.has_will && !tf_mqtt_is_bridge_state(packet.connect.will_topic);
    tf_mqtt_client *rival = rival_of(client);
    if (!is_session_here(client, &packet, has_will) ||
        (rival != NULL && tf_mqtt_takeover_must_wait(rival, client->since))) {
        return;
    }
    if (!check_order(client, rival)) {
        return;
    }
    tf_mqtt_roaming_dismiss(client);
    tf_mqtt_fault fault = has_will ? make_will(client, &packet.connect) : (tf_mqtt_fault){0};
    if (fault.why == NULL && rival != NULL) {
        client->takeovers = tf_mqtt_takeover_cut(rival, client, client->since);
        tf_mqtt_client_close(rival);
    }
    fault = fault.why != NULL ? fault : attach(client, &packet);
    if (fault.why != NULL) {
        tf_mqtt_client_end(client, fault);
    } else {
        tf_mqtt_client_enter(client, TF_MQTT_COMMITTING);
    }
}

/* -- CONNACK ------------------------------------------------------------------------------------------------------- */

/* In Mosquitto's order. The default Maximum Packet Size leaves room for a topic beside the largest body. */
static void write_properties(tf_writer *w, const tf_mqtt_client *client, const tf_mqtt_packet *connect)
{
    const tf_mqtt_limits *limits = &tf_mqtt_broker_of(client)->limits;
    uint32_t expiry_s = tf_mqtt_session_expiry(client->session);
    if (client->alias_maximum > 0) {
        tf_mqtt_property_write_number(w, TF_MQTT_PROP_TOPIC_ALIAS_MAXIMUM, client->alias_maximum);
    }
    if (client->keepalive_s != connect->connect.keepalive) {
        tf_mqtt_property_write_number(w, TF_MQTT_PROP_SERVER_KEEPALIVE, client->keepalive_s);
    }
    if (connect->connect.client_id.len == 0) {
        tf_mqtt_property_write(w, &(tf_mqtt_property){.id = TF_MQTT_PROP_ASSIGNED_CLIENT_ID,
                                                      .value = tf_mqtt_author_identity(client->author)->client_id});
    }
    if (expiry_s != expiry_of(connect)) {
        tf_mqtt_property_write_number(w, TF_MQTT_PROP_SESSION_EXPIRY, expiry_s);
    }
    tf_mqtt_property_write_number(w, TF_MQTT_PROP_MAXIMUM_PACKET_SIZE,
                                  limits->max_body + (limits->max_body < TF_BODY_MAX ? 0 : TF_MQTT_ENVELOPE));
    tf_mqtt_property_write_number(w, TF_MQTT_PROP_RECEIVE_MAXIMUM, client->receive_maximum);
}

/* A client of 3.1.1 cannot be told a keepalive, so it keeps its own. */
static void accept_client(tf_mqtt_client *client)
{
    tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    uint8_t properties[64 + sizeof(ASSIGNED_ID)];
    tf_mqtt_packet connect;
    size_t size = 0;
    tf_writer w;
    tf_wr_init(&w, properties, sizeof(properties));
    (void)decode(client, &connect, &size);
    client->keepalive_s = connect.connect.keepalive;
    if (client->version == TF_MQTT_V5) {
        uint16_t longest = broker->limits.max_keepalive_s;
        bool is_too_long = longest != 0 && (client->keepalive_s == 0 || client->keepalive_s > longest);
        client->keepalive_s = is_too_long ? longest : client->keepalive_s;
        client->alias_maximum = broker->limits.topic_aliases;
        client->receive_maximum = broker->limits.receive_maximum;
        write_properties(&w, client, &connect);
    }
    client->is_accepted = true;
    client->heard_at = broker->now;
    broker->counters.clients++;
    broker->counters.connects++;
    tf_mqtt_client_enter(client, TF_MQTT_OPEN);
    tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = TF_MQTT_CONNACK,
                                                   .session_present = client->was_present && !client->is_v31,
                                                   .properties = tf_slice_of(properties, tf_wr_len(&w))});
    tf_mqtt_client_log(client, TF_MQTT_LOG_DEBUG, "mqtt_connected", client->was_present ? "resumed" : "new session");
    tf_mqtt_buffer_drop(&client->clients->buffers, &client->input, size);
    tf_mqtt_session_start(client->session);
    tf_mqtt_input_run(client);
}

tf_time tf_mqtt_connect_run(tf_mqtt_client *client)
{
    const tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    if (client->state != TF_MQTT_AWAITING && broker->is_draining) {
        tf_mqtt_client_end(client, (tf_mqtt_fault){TF_MQTT_SERVER_UNAVAILABLE, "the relay is shutting down"});
    }
    if (client->state == TF_MQTT_ADMITTING) {
        admit(client);
    }
    if (client->state == TF_MQTT_COMMITTING && !tf_mqtt_waiter_is_waiting(&client->waiter) &&
        tf_mqtt_session_is_committed(client->session)) {
        accept_client(client);
    }
    if (client->state >= TF_MQTT_OPEN) {
        return TF_NEVER;
    }
    if (broker->now < client->since + TIMEOUT) { /* a waiting client polls less and less often */
        tf_time poll_at = broker->now + POLL + (broker->now - client->since) / 8;
        return tf_time_min(client->since + TIMEOUT, client->state == TF_MQTT_ADMITTING ? poll_at : TF_NEVER);
    }
    if (client->state == TF_MQTT_AWAITING) {
        tf_mqtt_client_cut(client, TF_MQTT_KEEPALIVE_TIMEOUT, "no CONNECT within 10 s");
    } else if (tf_hub_key_tenure(broker->hub) == TF_KEY_ELSEWHERE) {
        tf_mqtt_client_cut(client, TF_MQTT_SERVER_UNAVAILABLE, TF_KEY_ELSEWHERE_TEXT);
    } else {
        tf_mqtt_client_cut(client, TF_MQTT_SERVER_UNAVAILABLE, "the login or the store took more than 10 s");
    }
    return TF_NEVER;
}
