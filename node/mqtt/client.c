/* The life of a client: its output, its timeouts and its end. */
#include "node/mqtt/client_internal.h"
#include "node/mqtt/roaming.h"

#define CLAIMED_NAME_MAX 64u
#define GRACE TF_SECOND                /* for the answers that an ending connection is owed */
#define UNREAD_MAX ((size_t)256 << 10) /* input pauses for a client that does not read its answers */

void tf_mqtt_client_wake(tf_mqtt_client *client)
{
    tf_mqtt_task_wake(&client->clients->tasks, &client->task);
}

void tf_mqtt_client_enter(tf_mqtt_client *client, tf_mqtt_client_state state)
{
    client->state = state;
    client->since = tf_mqtt_broker_of(client)->now;
    client->transport->changed(client->owner);
}

/* Some devices send their token as the user name. */
static tf_slice without_secret(tf_slice user)
{
    bool is_token = user.len > CLAIMED_NAME_MAX || (user.len >= 3 && memcmp(user.data, "eyJ", 3) == 0);
    return is_token ? tf_slice_str("(withheld)") : user;
}

void tf_mqtt_client_log(const tf_mqtt_client *client, tf_mqtt_log_level level, const char *event, const char *why)
{
    uint8_t certificate[TF_MQTT_CERTIFICATE_MAX];
    tf_mqtt_packet connect = {0};
    tf_mqtt_header header = {0};
    tf_slice input = tf_mqtt_buffer_bytes(&client->input);
    if (client->is_accepted) {
        const tf_mqtt_identity *identity = tf_mqtt_author_identity(client->author);
        connect.connect = (tf_mqtt_connect){.client_id = identity->client_id, .user = identity->user};
    } else if (input.len > 0 && tf_mqtt_header_read(input, &header).why == NULL && header.size > 0 &&
               header.size <= input.len) {
        (void)tf_mqtt_packet_decode(tf_slice_of(input.data, header.size), TF_MQTT_V311, TF_MQTT_FROM_CLIENT, &connect);
        connect.connect.user = without_secret(connect.connect.user);
        if (connect.connect.user.len == 0) {
            tf_mqtt_credentials known = {0};
            client->transport->vouch(client->owner, &known, certificate);
            connect.connect.user = known.certificate.common_name;
        }
    }
    TF_MQTT_LOG(tf_mqtt_broker_of(client), level, event,
                (tf_mqtt_log_field){.key = "address", .address = client->address},
                tf_mqtt_log_bytes("client", connect.connect.client_id), tf_mqtt_log_bytes("user", connect.connect.user),
                tf_mqtt_log_text("why", why));
}

/* -- the end ------------------------------------------------------------------------------------------------------- */

static void report(const tf_mqtt_client *client, tf_mqtt_fault fault)
{
    tf_mqtt_counters *counters = &tf_mqtt_broker_of(client)->counters;
    switch (fault.reason) {
    case TF_MQTT_MALFORMED_PACKET:
    case TF_MQTT_PROTOCOL_ERROR:
    case TF_MQTT_FILTER_INVALID:
    case TF_MQTT_TOPIC_INVALID:
    case TF_MQTT_RECEIVE_MAXIMUM_EXCEEDED:
    case TF_MQTT_TOPIC_ALIAS_INVALID:
    case TF_MQTT_PACKET_TOO_LARGE:
    case TF_MQTT_PAYLOAD_FORMAT_INVALID:
        counters->protocol_errors++;
        tf_mqtt_client_log(client, TF_MQTT_LOG_INFO, "mqtt_protocol_error", fault.why);
        return;
    case TF_MQTT_KEEPALIVE_TIMEOUT:
        counters->timeouts++;
        tf_mqtt_client_log(client, TF_MQTT_LOG_INFO, "mqtt_timeout", fault.why);
        return;
    default:
        counters->connects_refused += !client->is_accepted;
        tf_mqtt_client_log(client, fault.reason == TF_MQTT_SERVER_SHUTTING_DOWN ? TF_MQTT_LOG_DEBUG : TF_MQTT_LOG_INFO,
                           client->is_accepted ? "mqtt_closed" : "mqtt_refused", fault.why);
    }
}

void tf_mqtt_client_note_refusal(const tf_mqtt_client *client)
{
    if (client->fault.why == NULL &&
        tf_mqtt_refusal_loops_note(&client->clients->refusal_loops, tf_mqtt_author_identity(client->author),
                                   client->is_id_assigned, tf_mqtt_broker_of(client)->now)) {
        tf_mqtt_client_log(client, TF_MQTT_LOG_WARN, "mqtt_refusal_loop", TF_MQTT_LOOP_ADVICE);
    }
}

void tf_mqtt_client_end(tf_mqtt_client *client, tf_mqtt_fault fault)
{
    if (client->state == TF_MQTT_CLOSED) {
        return;
    }
    if (client->fault.why == NULL && fault.why != NULL) {
        client->fault = fault;
        report(client, fault);
    }
    if (client->state != TF_MQTT_ENDING) {
        tf_mqtt_client_enter(client, TF_MQTT_ENDING);
    }
    tf_mqtt_client_wake(client);
}

void tf_mqtt_client_cut(tf_mqtt_client *client, uint8_t reason, const char *why)
{
    client->is_cut = true;
    tf_mqtt_client_end(client, (tf_mqtt_fault){reason, why});
}

/* Version 3.1.1 has no DISCONNECT from the server, and no CONNACK for a malformed CONNECT. */
static void write_fault(tf_mqtt_client *client)
{
    uint8_t reason = client->fault.reason;
    bool has_return_code = reason >= TF_MQTT_UNSUPPORTED_VERSION && reason <= TF_MQTT_SERVER_BUSY;
    if (reason != 0 && (client->version == TF_MQTT_V5 ||
                        (client->version == TF_MQTT_V311 && !client->is_accepted && has_return_code))) {
        tf_mqtt_type type = client->is_accepted ? TF_MQTT_DISCONNECT : TF_MQTT_CONNACK;
        tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = type, .reason = reason});
    }
}

void tf_mqtt_client_close(tf_mqtt_client *client)
{
    tf_mqtt_input_take_held(client, true);
    write_fault(client);
    if (client->is_accepted && client->fault.why == NULL) {
        tf_mqtt_client_log(client, TF_MQTT_LOG_DEBUG, "mqtt_disconnected", client->has_left ? "DISCONNECT" : "closed");
    }
    tf_mqtt_broker_of(client)->counters.clients -= client->is_accepted;
    tf_mqtt_client_enter(client, TF_MQTT_CLOSED);
    if (!client->is_accepted || client->has_left) {
        tf_mqtt_will_cancel(client->will);
        client->will = NULL;
    }
    if (client->publisher != NULL) {
        tf_mqtt_publisher_detach(client->publisher, client->will, tf_mqtt_session_has_no_local(client->session));
    }
    if (client->session != NULL) {
        tf_mqtt_session_detach(client->session);
    }
    tf_mqtt_roaming_dismiss(client);
    tf_mqtt_waiter_cancel(&client->waiter);
    tf_mqtt_author_release(client->author);
    tf_mqtt_input_clear(client);
    client->publisher = NULL;
    client->session = NULL;
    client->author = NULL;
    client->will = NULL;
}

static void on_will_removed(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    tf_mqtt_client_wake(TF_CONTAINER(waiter, tf_mqtt_client, waiter));
}

/* Once a client that has left sees the end of the stream, a crash no longer brings back its will. */
static tf_time run_ending(tf_mqtt_client *client)
{
    if (client->has_left && client->will != NULL && client->held.len == 0 && client->releases.len == 0) {
        tf_mqtt_will_cancel(client->will);
        client->will = NULL;
        tf_mqtt_records_wait(tf_mqtt_broker_of(client)->records, &client->waiter, TF_MQTT_UNLESS_STALLED,
                             on_will_removed);
    }
    bool is_owed = client->is_accepted && !client->is_cut &&
                   (client->held.len > 0 || tf_mqtt_waiter_is_waiting(&client->waiter) ||
                    !tf_mqtt_publisher_is_done(client->publisher) || !tf_mqtt_session_is_committed(client->session));
    if (is_owed && tf_mqtt_broker_of(client)->now < client->since + GRACE) {
        return client->since + GRACE;
    }
    tf_mqtt_client_close(client);
    return TF_NEVER;
}

/* -- output -------------------------------------------------------------------------------------------------------- */

static uint8_t *append(void *owner, size_t size)
{
    tf_mqtt_client *client = owner;
    uint8_t *room = client->transport->append(client->owner, size);
    if (room == NULL) {
        client->is_mute = true;
        tf_mqtt_client_cut(client, TF_MQTT_SERVER_BUSY, "out of memory");
    }
    return room;
}

void tf_mqtt_client_write(tf_mqtt_client *client, const tf_mqtt_packet *packet)
{
    size_t size = tf_mqtt_packet_size(packet, client->version);
    uint8_t *room = append(client, size);
    if (room != NULL) {
        tf_writer w;
        tf_wr_init(&w, room, size);
        tf_mqtt_packet_write(&w, packet, client->version);
    }
}

static bool has_room(const void *owner)
{
    const tf_mqtt_client *client = owner;
    return client->state == TF_MQTT_OPEN && client->transport->has_room(client->owner);
}

void tf_mqtt_client_has_room(tf_mqtt_client *client)
{
    client->unread = 0;
    if (client->state == TF_MQTT_OPEN) {
        tf_mqtt_session_has_room(client->session);
    }
}

static void resume(void *owner)
{
    tf_mqtt_client *client = owner;
    if (client->state != TF_MQTT_OPEN || client->held.len > 0) {
        tf_mqtt_client_wake(client);
    }
    client->transport->changed(client->owner);
}

static void cut(void *owner, uint8_t reason, const char *why)
{
    tf_mqtt_client_cut(owner, reason, why);
}

static void answer(void *owner, tf_mqtt_type type, uint16_t id, uint8_t reason)
{
    tf_mqtt_client *client = owner;
    tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    const bool cannot_tell_refusal = reason != TF_MQTT_SUCCESS && (id == 0 || client->version == TF_MQTT_V311);
    if (cannot_tell_refusal && broker->limits.drops_refused) {
        broker->silent_drops++;
    } else if (cannot_tell_refusal && id != 0) {
        client->is_mute = true;
        tf_mqtt_client_note_refusal(client);
        tf_mqtt_client_cut(client, TF_MQTT_NOT_AUTHORIZED, "a publish was refused; see [mqtt] refused");
    }
    if (id != 0 && !client->is_mute) {
        tf_mqtt_client_write(client, &(tf_mqtt_packet){.type = type, .id = id, .reason = reason});
    }
}

const tf_mqtt_outlet tf_mqtt_client_outlet = {.append = append, .has_room = has_room, .resume = resume, .close = cut};
const tf_mqtt_replies tf_mqtt_client_replies = {.answer = answer, .resume = resume};

/* -- timeouts ------------------------------------------------------------------------------------------------------ */

bool tf_mqtt_client_can_queue(const tf_mqtt_client *client, size_t size)
{
    return client->state == TF_MQTT_OPEN &&
           tf_mqtt_publisher_has_room(client->publisher, size + client->held.len + client->releases.len);
}

bool tf_mqtt_client_wants_input(const tf_mqtt_client *client)
{
    if (client->state == TF_MQTT_AWAITING || tf_mqtt_connect_reads_ahead(client)) {
        return true;
    }
    return tf_mqtt_client_can_queue(client, 0) && client->unread < UNREAD_MAX;
}

/* Silence is not the client's fault while the relay holds it up, or has yet to read what it sent. */
static bool is_keepalive_suspended(const tf_mqtt_client *client)
{
    if (!tf_mqtt_publisher_is_done(client->publisher) || client->releases.len > 0 ||
        (tf_mqtt_publisher_queued(client->publisher) > 0 && !tf_mqtt_client_can_queue(client, 0))) {
        return true;
    }
    return tf_mqtt_client_wants_input(client) && client->transport->has_input(client->owner);
}

static tf_time check_keepalive(tf_mqtt_client *client)
{
    tf_time now = tf_mqtt_broker_of(client)->now;
    tf_time span = client->keepalive_s * TF_SECOND * 3 / 2;
    if (span != 0 && now >= client->heard_at + span) {
        bool is_suspended = is_keepalive_suspended(client);
        /* A check this late follows a sleep of the machine, in which a local client could not send either. The margin is
         * a quarter of the keepalive, which a busy relay does not use up. */
        bool has_slept = now > client->heard_at + span + span / 6;
        if (!is_suspended && !client->was_suspended && !has_slept) {
            tf_mqtt_client_cut(client, TF_MQTT_KEEPALIVE_TIMEOUT, "silent for 1.5 keepalives");
        }
        client->was_suspended = is_suspended;
        client->heard_at = now;
    }
    return span == 0 ? TF_NEVER : client->heard_at + span;
}

static tf_time check_login(tf_mqtt_client *client)
{
    const tf_mqtt_broker *broker = tf_mqtt_broker_of(client);
    int64_t expires_ms = tf_mqtt_author_identity(client->author)->expires_ms;
    const char *problem =
        expires_ms <= broker->wall_ms ? "the token has expired" : tf_mqtt_author_problem(client->author);
    if (problem != NULL) {
        tf_mqtt_client_cut(client, TF_MQTT_NOT_AUTHORIZED, problem);
    }
    if (problem != NULL || expires_ms == INT64_MAX) {
        return TF_NEVER;
    }
    return broker->now + tf_time_min((tf_time)(expires_ms - broker->wall_ms), 60000) * TF_MS; /* the clock may step */
}

static void run(tf_mqtt_task *task)
{
    tf_mqtt_client *client = TF_CONTAINER(task, tf_mqtt_client, task);
    tf_time deadline = TF_NEVER;
    if (client->state > TF_MQTT_LOGGING_IN && client->state <= TF_MQTT_OPEN) {
        deadline = check_login(client);
    }
    if (client->state < TF_MQTT_OPEN) {
        deadline = tf_time_min(deadline, tf_mqtt_connect_run(client));
    }
    tf_mqtt_input_take_held(client, false);
    if (client->state == TF_MQTT_OPEN && tf_mqtt_broker_of(client)->is_draining) {
        tf_mqtt_client_end(client, (tf_mqtt_fault){TF_MQTT_SERVER_SHUTTING_DOWN, "the relay is shutting down"});
    }
    if (client->state == TF_MQTT_OPEN) {
        deadline = tf_time_min(deadline, check_keepalive(client));
    }
    if (client->state == TF_MQTT_ENDING) {
        deadline = run_ending(client);
    }
    tf_mqtt_task_wake_at(&client->clients->tasks, task, deadline);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_mqtt_client *tf_mqtt_client_new(tf_mqtt_clients *clients, const tf_mqtt_transport *transport, void *owner,
                                   const struct tf_address *address)
{
    tf_mqtt_client *client = tf_alloc(clients->broker->mem, sizeof(*client));
    if (client != NULL) {
        *client = (tf_mqtt_client){.task.run = run,
                                   .clients = clients,
                                   .transport = transport,
                                   .owner = owner,
                                   .address = address,
                                   .since = clients->broker->now};
        tf_mqtt_client_wake(client);
    }
    return client;
}

void tf_mqtt_client_free(tf_mqtt_client *client)
{
    if (client == NULL) {
        return;
    }
    if (client->state != TF_MQTT_CLOSED) {
        tf_mqtt_client_end(client, (tf_mqtt_fault){0});
        tf_mqtt_client_close(client);
    }
    tf_mqtt_task_cancel(&client->clients->tasks, &client->task);
    tf_free(tf_mqtt_broker_of(client)->mem, client, sizeof(*client));
}

bool tf_mqtt_client_is_authenticated(const tf_mqtt_client *client)
{
    return client->state == TF_MQTT_ADMITTING || client->session != NULL;
}

bool tf_mqtt_client_is_closed(const tf_mqtt_client *client)
{
    return client->state == TF_MQTT_CLOSED;
}

bool tf_mqtt_client_get_view(const tf_mqtt_client *client, tf_mqtt_client_view *out)
{
    if (client->state != TF_MQTT_OPEN) {
        return false;
    }
    *out = (tf_mqtt_client_view){.identity = tf_mqtt_author_identity(client->author),
                                 .version = client->version,
                                 .keepalive_s = client->keepalive_s,
                                 .is_persistent = tf_mqtt_session_expiry(client->session) > 0,
                                 .since = client->since,
                                 .queued_bytes = tf_mqtt_publisher_queued(client->publisher) + client->held.len,
                                 .stall = tf_mqtt_publisher_stall(client->publisher)};
    return true;
}

/* -- all clients --------------------------------------------------------------------------------------------------- */

tf_mqtt_clients *tf_mqtt_clients_new(tf_mqtt_broker *broker)
{
    tf_mqtt_clients *clients = tf_alloc(broker->mem, sizeof(*clients));
    if (clients == NULL) {
        return NULL;
    }
    clients->broker = broker;
    clients->buffers.mem = broker->mem;
    tf_mqtt_tasks_init(&clients->tasks, broker);
    clients->publishers = tf_mqtt_publishers_new(&clients->tasks);
    if (clients->publishers == NULL) {
        tf_mqtt_clients_free(clients);
        return NULL;
    }
    return clients;
}

void tf_mqtt_clients_free(tf_mqtt_clients *clients)
{
    if (clients != NULL) {
        tf_mqtt_publishers_free(clients->publishers);
        tf_free(clients->broker->mem, clients, sizeof(*clients));
    }
}

tf_time tf_mqtt_clients_run(tf_mqtt_clients *clients)
{
    void *owner = NULL;
    const char *problem = NULL;
    if (clients->broker->access->run(clients->broker->logins)) {
        tf_mqtt_wake(clients->broker);
    }
    while (clients->broker->access->next(clients->broker->logins, &owner, &problem)) {
        tf_mqtt_client *client = owner;
        if (problem != NULL) {
            tf_mqtt_client_cut(client, TF_MQTT_NOT_AUTHORIZED, problem);
        } else if (client->state == TF_MQTT_LOGGING_IN) {
            tf_mqtt_client_enter(client, TF_MQTT_ADMITTING);
            tf_mqtt_client_wake(client);
        }
    }
    tf_time deadline = tf_mqtt_publishers_load(clients->publishers);
    return tf_time_min(deadline, tf_mqtt_tasks_run(&clients->tasks));
}

bool tf_mqtt_clients_are_ready(const tf_mqtt_clients *clients)
{
    return tf_mqtt_publishers_are_loaded(clients->publishers);
}

const tf_mqtt_refusal_loops *tf_mqtt_clients_refusal_loops(const tf_mqtt_clients *clients)
{
    return &clients->refusal_loops;
}

void tf_mqtt_clients_end_session(tf_mqtt_broker *broker, tf_slice user, tf_slice client_id)
{
    tf_mqtt_publishers_end_session(broker->clients->publishers, user, client_id);
    tf_mqtt_roaming_notice(broker->roaming, user, client_id);
}
