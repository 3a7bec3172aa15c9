/* QoS 2 is exactly-once across a crash because PUBLISH and PUBREL wait for the commit of the session's record, which
 * lists the flights. One commit covers all that has gathered since the one before. */
#include "node/mqtt/outbox.h"

#include "node/base/node_limits.h"
#include "proto/amounts.h"

#define HELD_MAX ((size_t)64 << 10)
#define HELD_MIN ((size_t)256)
#define TRAILER_MAX 96u /* twofold-time, twofold-seq, Message Expiry and Topic Alias */
#define ALIASES_MAX 32u
#define ALIAS_SIZE 3u /* of the property */
#define ALIASED_TOPIC_MAX 256u
#define FLIGHT_RECORD_MAX 16u
#define FLIGHTS_AMPLE 262144u /* of all sessions, some 25 MB; above it, none exceeds the default window */
#define HAS_SEQ 0x80u         /* in a listed flight's QoS: the seq of its retained message follows the topic */

typedef struct tf_mqtt_alias {
    struct tf_mqtt_alias *older;
    uint16_t number;
    size_t len;
    uint8_t topic[];
} alias;

static tf_mqtt_flight *next_flight(const tf_mqtt_outbox *outbox, const tf_mqtt_flight *after)
{
    tf_list_node *node = after == NULL ? outbox->flights.head.next : after->in_outbox.next;
    return node == &outbox->flights.head ? NULL : TF_CONTAINER(node, tf_mqtt_flight, in_outbox);
}

static void close_client(const tf_mqtt_outbox *outbox, uint8_t reason, const char *why)
{
    outbox->client.outlet->close(outbox->client.owner, reason, why);
}

/* -- output that waits for a commit -------------------------------------------------------------------------------- */

static void drop_held(tf_mqtt_outbox *outbox)
{
    tf_free(outbox->broker->mem, outbox->held, outbox->held_size);
    outbox->held = NULL;
    outbox->held_size = outbox->held_len = outbox->held_written = 0;
}

static uint8_t *hold(tf_mqtt_outbox *outbox, size_t size)
{
    size_t len = outbox->held_len;
    if (size > outbox->held_size - len) {
        size_t larger = 2 * len + size + HELD_MIN;
        uint8_t *held = tf_alloc(outbox->broker->mem, larger);
        if (held == NULL) {
            outbox->is_started = false;
            close_client(outbox, TF_MQTT_UNSPECIFIED_ERROR, "out of memory");
            return NULL;
        }
        if (len > 0) {
            memcpy(held, outbox->held, len);
        }
        tf_free(outbox->broker->mem, outbox->held, outbox->held_size);
        outbox->held = held;
        outbox->held_size = larger;
    }
    outbox->held_len += size;
    outbox->held_written = outbox->needs_write ? outbox->held_written : outbox->held_len;
    return outbox->held + len;
}

static void release_held(tf_mqtt_outbox *outbox, size_t len)
{
    uint8_t *out = len == 0 ? NULL : outbox->client.outlet->append(outbox->client.owner, len);
    if (out != NULL) {
        memcpy(out, outbox->held, len);
    }
    if (len == outbox->held_len) {
        drop_held(outbox);
        return;
    }
    outbox->held_len -= len;
    outbox->held_written = 0;
    memmove(outbox->held, outbox->held + len, outbox->held_len);
}

static void on_commit(tf_mqtt_waiter *waiter, bool is_committed)
{
    tf_mqtt_outbox *outbox = TF_CONTAINER(waiter, tf_mqtt_outbox, waiter);
    (void)is_committed; /* false only for a write that is not strict */
    release_held(outbox, outbox->held_written);
    if (outbox->needs_write) {
        tf_mqtt_backlog_save_soon(outbox->backlog);
    }
    outbox->committed(outbox);
}

bool tf_mqtt_outbox_is_committed(const tf_mqtt_outbox *outbox)
{
    return !outbox->needs_write && !tf_mqtt_waiter_is_waiting(&outbox->waiter);
}

bool tf_mqtt_outbox_is_clogged(const tf_mqtt_outbox *outbox)
{
    return outbox->held_len >= HELD_MAX;
}

void tf_mqtt_outbox_await_commit(tf_mqtt_outbox *outbox, bool is_strict)
{
    if (!outbox->backlog->is_durable) {
        return;
    }
    outbox->needs_write = true;
    outbox->is_strict |= is_strict;
    if (!tf_mqtt_waiter_is_waiting(&outbox->waiter)) {
        tf_mqtt_backlog_save_soon(outbox->backlog);
    }
}

void tf_mqtt_outbox_await_removal(tf_mqtt_outbox *outbox)
{
    outbox->needs_write = true;
    tf_mqtt_outbox_saved(outbox);
}

void tf_mqtt_outbox_saved(tf_mqtt_outbox *outbox)
{
    if (outbox->needs_write && !tf_mqtt_waiter_is_waiting(&outbox->waiter)) {
        tf_mqtt_records_wait(outbox->broker->records, &outbox->waiter,
                             outbox->is_strict ? TF_MQTT_UNTIL_COMMITTED : TF_MQTT_UNLESS_STALLED, on_commit);
        outbox->held_written = outbox->held_len;
        outbox->needs_write = false;
        outbox->is_strict = false;
    }
}

static void write_sized(tf_mqtt_outbox *outbox, const tf_mqtt_packet *packet, size_t size)
{
    uint8_t *out = tf_mqtt_outbox_is_committed(outbox) ? outbox->client.outlet->append(outbox->client.owner, size)
                                                       : hold(outbox, size);
    if (out != NULL) {
        tf_writer w;
        tf_wr_init(&w, out, size);
        tf_mqtt_packet_write(&w, packet, outbox->client.version);
    }
}

void tf_mqtt_outbox_write(tf_mqtt_outbox *outbox, const tf_mqtt_packet *packet)
{
    write_sized(outbox, packet, tf_mqtt_packet_size(packet, outbox->client.version));
}

/* -- flights ------------------------------------------------------------------------------------------------------- */

static uint16_t id_after(uint16_t id)
{
    return id == UINT16_MAX ? 1 : (uint16_t)(id + 1);
}

static uint16_t next_id(tf_mqtt_outbox *outbox)
{
    while (outbox->free_ids == 0) {
        uint32_t first = id_after(outbox->last_id);
        uint32_t end = UINT16_MAX + 1u;
        for (const tf_mqtt_flight *flight = NULL; (flight = next_flight(outbox, flight)) != NULL;) {
            end = flight->id >= first && flight->id < end ? flight->id : end;
        }
        outbox->free_ids = (uint16_t)(end - first);
        outbox->last_id = end == first ? (uint16_t)first : outbox->last_id;
    }
    outbox->free_ids--;
    outbox->last_id = id_after(outbox->last_id);
    return outbox->last_id;
}

static bool is_due_retained(const tf_mqtt_flight *flight)
{
    return flight->topic_len > 0 && !flight->is_sent && !flight->is_released;
}

static void set_count(tf_mqtt_outbox *outbox, uint32_t count)
{
    outbox->broker->flights += (uint64_t)count - outbox->count;
    outbox->count = count;
}

static void take_out(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    set_count(outbox, outbox->count - 1);
    outbox->sent -= flight->is_sent;
    outbox->due_retained -= is_due_retained(flight);
    flight->is_sent = false;
    tf_list_remove(&flight->in_outbox);
}

static void finish(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    if (!flight->is_shared) {
        tf_mqtt_backlog_touch(outbox->backlog);
    }
    take_out(outbox, flight);
    tf_mqtt_flight_free(outbox->broker->mem, flight);
}

static void mark_sent(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    outbox->due_retained -= is_due_retained(flight);
    outbox->sent += !flight->is_sent;
    flight->is_sent = true;
    if (flight->cursor != NULL) {
        tf_mqtt_flight_set_due(flight, false);
    }
}

static void release(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    outbox->due_retained -= is_due_retained(flight);
    flight->is_released = true;
    tf_mqtt_flight_settle(flight);
    if (outbox->is_started) {
        mark_sent(outbox, flight);
        tf_mqtt_outbox_await_commit(outbox, true);
        tf_mqtt_outbox_write(outbox, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = flight->id});
    }
}

/* A client that has received a message at QoS 2 keeps its id until PUBREL. */
void tf_mqtt_outbox_abandon(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    if (flight->is_sent) {
        return; /* its acknowledgement is on the way */
    }
    if (flight->qos == 2) {
        release(outbox, flight);
    } else {
        finish(outbox, flight);
    }
}

tf_mqtt_flight *tf_mqtt_outbox_due_retained(const tf_mqtt_outbox *outbox)
{
    tf_mqtt_flight *flight = outbox->due_retained == 0 ? NULL : next_flight(outbox, NULL);
    while (flight != NULL && !is_due_retained(flight) && !flight->is_due) {
        flight = next_flight(outbox, flight);
    }
    return flight != NULL && is_due_retained(flight) ? flight : NULL;
}

bool tf_mqtt_outbox_retained_precedes(const tf_mqtt_outbox *outbox, const tf_mqtt_flight *again)
{
    const tf_mqtt_flight *flight = outbox->due_retained == 0 ? NULL : next_flight(outbox, NULL);
    while (flight != NULL && flight != again && !is_due_retained(flight)) {
        flight = next_flight(outbox, flight);
    }
    return flight != NULL && flight != again;
}

void tf_mqtt_outbox_ack(tf_mqtt_outbox *outbox, const tf_mqtt_packet *packet)
{
    tf_mqtt_flight *flight = next_flight(outbox, NULL);
    while (flight != NULL && flight->id != packet->id) {
        flight = next_flight(outbox, flight);
    }
    bool is_receipt = packet->type == TF_MQTT_PUBREC && packet->reason < TF_MQTT_UNSPECIFIED_ERROR;
    if (flight == NULL || (flight->is_released && is_receipt)) {
        if (is_receipt && !tf_mqtt_outbox_is_clogged(outbox)) {
            tf_mqtt_outbox_write(outbox, &(tf_mqtt_packet){.type = TF_MQTT_PUBREL, .id = packet->id});
        }
        return;
    }
    tf_mqtt_type expected = flight->is_released ? TF_MQTT_PUBCOMP : TF_MQTT_PUBREC;
    if (packet->type != (flight->qos == 1 ? TF_MQTT_PUBACK : expected)) {
        close_client(outbox, TF_MQTT_PROTOCOL_ERROR, "an acknowledgement of the wrong type");
    } else if (is_receipt) {
        release(outbox, flight);
    } else {
        if (flight->loan != NULL) {
            flight->loan->is_acked = true;
        }
        finish(outbox, flight);
    }
}

/* -- messages ------------------------------------------------------------------------------------------------------ */

/* Messages that must be sent again keep their places in the window. */
static bool fits(const tf_mqtt_outbox *outbox, uint8_t qos, bool is_repeat)
{
    if (!outbox->is_started) {
        return false;
    }
    const uint32_t max_inflight = outbox->broker->access->identity(outbox->client.login)->max_inflight;
    uint64_t window = tf_min(outbox->client.receive_maximum, max_inflight != 0 ? max_inflight : TF_MQTT_INFLIGHT);
    if (!is_repeat && outbox->broker->flights >= FLIGHTS_AMPLE) {
        window = tf_min(window, TF_MQTT_INFLIGHT);
    }
    return (qos == 0 || (is_repeat ? outbox->sent : outbox->count) < window) && !tf_mqtt_outbox_is_clogged(outbox) &&
           outbox->client.outlet->has_room(outbox->client.owner);
}

bool tf_mqtt_outbox_has_room(const tf_mqtt_outbox *outbox, uint8_t qos)
{
    return fits(outbox, qos, false);
}

bool tf_mqtt_outbox_may_read(const tf_mqtt_outbox *outbox, const tf_mqtt_message *message)
{
    const tf_mqtt_access *access = outbox->broker->access;
    if (outbox->client.login != NULL) {
        return access->may_read(outbox->client.login, message->channel, message->topic);
    }
    tf_mqtt_login *login = NULL;
    /* The client may come back with another certificate, so only its user is judged. */
    tf_mqtt_credentials stored = {.client_id = outbox->backlog->name,
                                  .user = outbox->user,
                                  .has_certificate = true,
                                  .certificate.common_name = outbox->user};
    tf_err err = access->restore(&login, outbox->broker->logins, outbox->proof, &stored);
    bool may_read = err == TF_OK ? access->may_read(login, message->channel, message->topic) : err == TF_ERR_NOMEM;
    access->release(login);
    return may_read;
}

static tf_slice write_trailer(const tf_mqtt_message *message, tf_writer *w)
{
    tf_mqtt_message_write_time(message, w);
    tf_mqtt_message_write_seq(message, w);
    tf_mqtt_expiry_write(w, message->expires_ms, message->wall_ms);
    return tf_slice_of(w->start, tf_wr_len(w));
}

/* A connection's first topics get aliases. Returns the packet's new size; `size` is that without an alias. */
static size_t use_alias(tf_mqtt_outbox *outbox, tf_mqtt_packet *packet, tf_writer *trailer, size_t size)
{
    tf_slice topic = packet->topic;
    alias *known = outbox->aliases;
    uint32_t number = known == NULL ? 1 : known->number + 1u;
    while (known != NULL && !tf_slice_eq(tf_slice_of(known->topic, known->len), topic)) {
        known = known->older;
    }
    if (known != NULL) {
        packet->topic.len = 0;
    } else {
        bool is_possible = number <= outbox->client.topic_aliases && number <= outbox->broker->limits.topic_aliases &&
                           number <= ALIASES_MAX && topic.len > ALIAS_SIZE && topic.len <= ALIASED_TOPIC_MAX &&
                           size + ALIAS_SIZE + 2 <= outbox->client.max_packet; /* two lengths may grow */
        known = is_possible ? tf_alloc(outbox->broker->mem, sizeof(*known) + topic.len) : NULL;
        if (known == NULL) {
            return size;
        }
        *known = (alias){.older = outbox->aliases, .number = (uint16_t)number, .len = topic.len};
        memcpy(known->topic, topic.data, topic.len);
        outbox->aliases = known;
    }
    tf_mqtt_property_write_number(trailer, TF_MQTT_PROP_TOPIC_ALIAS, known->number);
    packet->properties_after.len = tf_wr_len(trailer);
    return tf_mqtt_packet_size(packet, outbox->client.version);
}

/* `flight` is NULL, or one that another member of a shared subscription has given back. NULL: out of memory. */
static tf_mqtt_flight *add_flight(tf_mqtt_outbox *outbox, tf_mqtt_backlog *debtor, const tf_mqtt_message *message,
                                  tf_mqtt_flight *flight, uint8_t qos)
{
    const tf_mem *mem = outbox->broker->mem;
    if (flight == NULL) {
        flight = tf_mqtt_flight_new(mem, message->feed == NULL ? message->topic : tf_slice_of(NULL, 0));
        if (flight == NULL) {
            return NULL;
        }
        flight->seq = message->seq;
        if (message->feed != NULL && !tf_mqtt_flight_owe(flight, debtor, message)) {
            tf_mqtt_flight_free(mem, flight);
            return NULL;
        }
    }
    flight->id = next_id(outbox);
    flight->qos = qos;
    flight->is_shared = debtor != outbox->backlog;
    tf_list_append(&outbox->flights, &flight->in_outbox);
    set_count(outbox, outbox->count + 1);
    outbox->due_retained += is_due_retained(flight);
    return flight;
}

tf_mqtt_offered tf_mqtt_outbox_send(tf_mqtt_outbox *outbox, tf_mqtt_backlog *debtor, const tf_mqtt_message *message,
                                    const tf_mqtt_grant *grant, tf_mqtt_flight *again)
{
    tf_mqtt_broker *broker = outbox->broker;
    bool is_repeat = again != NULL && debtor == outbox->backlog;
    uint8_t qos = message->qos < grant->qos ? message->qos : grant->qos;
    qos = is_repeat ? again->qos : qos;
    if (outbox->is_started && !tf_mqtt_outbox_may_read(outbox, message)) {
        const bool waits = grant->qos > 0 && tf_mqtt_backlog_is_kept(debtor, message->feed) &&
                           !broker->access->may_read_channel(outbox->client.login, message->channel);
        if (waits) {
            tf_mqtt_backlog_await_right(debtor, message->feed);
        }
        return waits ? TF_MQTT_NOT_NOW : TF_MQTT_SKIPPED;
    }
    if (message->is_former && outbox->is_started) {
        if (qos == 0) {
            return TF_MQTT_SKIPPED;
        }
        tf_mqtt_backlog_await_section(debtor, message);
        return TF_MQTT_NOT_NOW;
    }
    if (message->awaits_time || !fits(outbox, qos, is_repeat)) {
        return TF_MQTT_NOT_NOW;
    }
    uint8_t room[TRAILER_MAX];
    tf_writer trailer;
    tf_wr_init(&trailer, room, sizeof(room));
    tf_mqtt_packet packet = {.type = TF_MQTT_PUBLISH,
                             .qos = qos,
                             .retain = message->retain && grant->keeps_retain,
                             .dup = is_repeat,
                             .topic = message->topic,
                             .payload = message->body,
                             .properties_before = grant->ids,
                             .properties = message->properties,
                             .properties_after = write_trailer(message, &trailer)};
    size_t size = tf_mqtt_packet_size(&packet, outbox->client.version);
    if (size > outbox->client.max_packet) {
        broker->counters.discarded++;
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_discarded", tf_mqtt_log_bytes("client", outbox->backlog->name),
                    tf_mqtt_log_bytes("topic", message->topic), tf_mqtt_log_uint("bytes", size),
                    tf_mqtt_log_uint("maximum_packet_size", outbox->client.max_packet));
        return TF_MQTT_SKIPPED;
    }
    if (qos > 0) {
        tf_mqtt_flight *flight = is_repeat ? again : add_flight(outbox, debtor, message, again, qos);
        if (flight == NULL) {
            close_client(outbox, TF_MQTT_UNSPECIFIED_ERROR, "out of memory");
            return TF_MQTT_NOT_NOW;
        }
        mark_sent(outbox, flight);
        packet.id = flight->id;
    } else if (again != NULL) {
        tf_mqtt_flight_free(broker->mem, again);
    }
    if (qos == 2) {
        tf_mqtt_outbox_await_commit(outbox, true);
    }
    write_sized(outbox, &packet, use_alias(outbox, &packet, &trailer, size));
    broker->counters.delivered++;
    return TF_MQTT_SENT;
}

/* -- connections --------------------------------------------------------------------------------------------------- */

void tf_mqtt_outbox_init(tf_mqtt_outbox *outbox, tf_mqtt_broker *broker, tf_mqtt_backlog *backlog, tf_slice user,
                         void (*committed)(tf_mqtt_outbox *outbox))
{
    *outbox = (tf_mqtt_outbox){.broker = broker, .backlog = backlog, .user = user, .committed = committed};
    tf_list_init(&outbox->flights);
}

void tf_mqtt_outbox_clear(tf_mqtt_outbox *outbox)
{
    set_count(outbox, 0);
    for (tf_mqtt_flight *flight = next_flight(outbox, NULL), *next = NULL; flight != NULL; flight = next) {
        next = next_flight(outbox, flight);
        tf_mqtt_flight_free(outbox->broker->mem, flight);
    }
}

void tf_mqtt_outbox_attach(tf_mqtt_outbox *outbox, const tf_mqtt_attachment *client)
{
    outbox->client = *client;
    outbox->proof = outbox->broker->access->identity(client->login)->proof;
}

void tf_mqtt_outbox_start(tf_mqtt_outbox *outbox)
{
    outbox->is_started = true;
    for (tf_mqtt_flight *flight = NULL; (flight = next_flight(outbox, flight)) != NULL;) {
        if (flight->is_released) {
            release(outbox, flight);
        }
    }
}

/* Prepares a flight that is not sent for the next connection. */
static void recall(tf_mqtt_outbox *outbox, tf_mqtt_flight *flight)
{
    outbox->due_retained += is_due_retained(flight);
    if (flight->cursor != NULL) {
        tf_mqtt_flight_set_due(flight, true);
        if (flight->is_shared) {
            take_out(outbox, flight);
        }
    } else if (flight->topic_len == 0 && !flight->is_released) {
        tf_mqtt_outbox_abandon(outbox, flight);
    }
}

static void recall_all(tf_mqtt_outbox *outbox)
{
    outbox->sent = 0;
    outbox->due_retained = 0;
    for (tf_mqtt_flight *flight = next_flight(outbox, NULL), *next = NULL; flight != NULL; flight = next) {
        next = next_flight(outbox, flight);
        flight->is_sent = false;
        recall(outbox, flight);
    }
}

void tf_mqtt_outbox_detach(tf_mqtt_outbox *outbox)
{
    outbox->client = (tf_mqtt_attachment){0};
    outbox->is_started = false;
    outbox->needs_write = false;
    outbox->is_strict = false;
    tf_mqtt_waiter_cancel(&outbox->waiter);
    drop_held(outbox);
    for (alias *first; (first = outbox->aliases) != NULL;) {
        outbox->aliases = first->older;
        tf_free(outbox->broker->mem, first, sizeof(*first) + first->len);
    }
    recall_all(outbox);
}

/* -- records ---------------------------------------------------------------------------------------------------------
 * The proof of the login; the last packet id; the flights that no backlog owes, up to the id 0; the backlog. */

static bool is_listed(const tf_mqtt_flight *flight)
{
    return flight->cursor == NULL && !flight->is_shared;
}

size_t tf_mqtt_outbox_record_size(const tf_mqtt_outbox *outbox)
{
    size_t size = 1 + 2 * sizeof(uint16_t) + tf_mqtt_backlog_record_size(outbox->backlog);
    for (const tf_mqtt_flight *flight = NULL; (flight = next_flight(outbox, flight)) != NULL;) {
        size += FLIGHT_RECORD_MAX + flight->topic_len;
    }
    return size;
}

void tf_mqtt_outbox_write_record(const tf_mqtt_outbox *outbox, tf_writer *w)
{
    tf_wr_u8(w, (uint8_t)outbox->proof);
    tf_wr_u16(w, outbox->last_id);
    for (const tf_mqtt_flight *flight = NULL; (flight = next_flight(outbox, flight)) != NULL;) {
        if (is_listed(flight)) {
            tf_wr_u16(w, flight->id);
            const bool has_seq = flight->topic_len > 0 && !flight->is_released;
            tf_wr_u8(w, (uint8_t)(flight->qos | (has_seq ? HAS_SEQ : 0)));
            tf_wr_u8(w, flight->is_released);
            tf_mqtt_wr_binary(w, tf_slice_of(flight->topic, flight->is_released ? 0 : flight->topic_len));
            if (has_seq) {
                tf_wr_u64(w, flight->seq);
            }
        }
    }
    tf_wr_u16(w, 0);
    tf_mqtt_backlog_write(outbox->backlog, w);
}

static tf_err read_listed(tf_mqtt_outbox *outbox, tf_reader *r)
{
    for (uint16_t id; (id = tf_rd_u16(r)) != 0;) {
        uint8_t qos = tf_rd_u8(r);
        bool is_released = tf_rd_u8(r) != 0;
        tf_slice topic = tf_mqtt_rd_binary(r);
        uint64_t seq = (qos & HAS_SEQ) != 0 ? tf_rd_u64(r) : 0;
        if (!tf_rd_ok(r)) {
            break;
        }
        tf_mqtt_flight *flight = tf_mqtt_flight_new(outbox->broker->mem, topic);
        if (flight == NULL) {
            return TF_ERR_NOMEM;
        }
        flight->id = id;
        flight->seq = seq;
        flight->qos = (qos & ~HAS_SEQ) == 2 ? 2 : 1;
        flight->is_released = is_released;
        tf_list_append(&outbox->flights, &flight->in_outbox);
    }
    return TF_OK;
}

/* How many ids were given out since this flight's. */
static uint16_t age_of(const tf_mqtt_outbox *outbox, const tf_mqtt_flight *flight)
{
    return (uint16_t)(outbox->last_id - flight->id);
}

/* A record groups the flights by channel, and their ids tell the order in which they were sent. The flights of one channel
 * keep their order even if the ids have wrapped, because they can only be sent again in that order. */
static void restore_order(tf_mqtt_outbox *outbox)
{
    for (tf_mqtt_flight *flight = next_flight(outbox, NULL), *next = NULL; flight != NULL; flight = next) {
        next = next_flight(outbox, flight);
        tf_list_node *place = flight->in_outbox.next;
        tf_list_remove(&flight->in_outbox);
        for (; place->prev != &outbox->flights.head; place = place->prev) {
            const tf_mqtt_flight *other = TF_CONTAINER(place->prev, tf_mqtt_flight, in_outbox);
            if (age_of(outbox, other) >= age_of(outbox, flight) ||
                (flight->cursor != NULL && other->cursor == flight->cursor)) {
                break;
            }
        }
        tf_list_insert(place, &flight->in_outbox);
    }
}

tf_err tf_mqtt_outbox_read_record(tf_mqtt_outbox *outbox, tf_reader *r)
{
    uint8_t proof = tf_rd_u8(r);
    outbox->proof = proof <= TF_MQTT_BY_TOKEN ? (tf_mqtt_proof)proof : TF_MQTT_BY_TOKEN;
    outbox->last_id = tf_rd_u16(r);
    tf_err err = read_listed(outbox, r);
    if (err == TF_OK) {
        err = tf_mqtt_backlog_read(outbox->backlog, r, &outbox->flights);
    }
    restore_order(outbox);
    set_count(outbox, 0);
    for (const tf_mqtt_flight *flight = NULL; (flight = next_flight(outbox, flight)) != NULL;) {
        set_count(outbox, outbox->count + 1);
    }
    recall_all(outbox);
    return err;
}
