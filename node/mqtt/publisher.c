#include "node/mqtt/publisher.h"

#include <xxhash.h>

#include "node/base/keep.h"
#include "node/hub/hub_defer.h"
#include "node/hub/hub_time.h"
#include "node/mqtt/publish_queue.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/roaming.h"
#include "node/mqtt/session.h"

#define MEMORY_MAX ((size_t)64 << 20) /* of all queues; beyond it, each takes only QUEUE_BYTES_MIN */
#define QUEUE_BYTES_MIN 1024u
#define MEMORY_HARD_MAX                                                                                                \
    ((size_t)256 << 20) /* beyond it, a publish that does not fit QUEUE_BYTES_MIN ends its connection */
#define RECEIPT_NAMES_MAX                                                                                              \
    ((size_t)4 << 20)          /* of one publisher; each receipt repeats the user and the client identifier */
#define SPARE_PUBLISHERS 1024u /* of clients that have left, also with few sessions */
#define POLL (20 * TF_MS)
#define RETRY TF_SECOND /* after running out of memory */

/* A QoS 2 packet id between PUBLISH and PUBREL. */
typedef struct exchange {
    tf_mqtt_id id;
    uint64_t digest;
    uint64_t connection;      /* on which the PUBLISH came last */
    tf_mqtt_publish *publish; /* while it is queued */
    bool is_stored;
    bool has_receipt; /* or its publish has */
} exchange;

struct tf_mqtt_publishers {
    tf_mqtt_broker *broker;
    tf_mqtt_tasks *tasks;
    tf_map by_key;
    tf_list all;
    size_t count;
    tf_mqtt_publish_queues queues;
    tf_mqtt_publish_queue unsaved;
    tf_mqtt_task unsaved_task;
    uint64_t connections;
    tf_mqtt_search *search;
    bool is_loaded;
    tf_mqtt_placement placement; /* scratch space */
};

struct tf_mqtt_publisher {
    tf_mqtt_task task;
    tf_chain same_hash;
    tf_list_node in_all;
    tf_mqtt_publishers *set;
    const tf_mqtt_replies *replies;
    void *owner;
    uint64_t connection; /* 0: it is not attached */
    tf_mqtt_publish_queue queue;
    tf_mqtt_id last_id;
    tf_map exchanges;      /* by packet id */
    size_t open_exchanges; /* of this connection */
    tf_mqtt_will *will;
    tf_time will_at;
    tf_slice user;
    tf_slice client_id;
    uint8_t bytes[];
};

static const tf_mqtt_fault out_of_memory = {TF_MQTT_UNSPECIFIED_ERROR, "out of memory"};

/* -- QoS 2 --------------------------------------------------------------------------------------------------------- */

static exchange *find_exchange(const tf_mqtt_publisher *publisher, uint16_t packet_id)
{
    uint64_t value = 0;
    return tf_map_get(&publisher->exchanges, packet_id, &value) ? (exchange *)(uintptr_t)value : NULL;
}

static exchange *add_exchange(tf_mqtt_publisher *publisher, uint16_t packet_id, tf_mqtt_id id, uint64_t digest)
{
    const tf_mem *mem = publisher->set->broker->mem;
    exchange *made = tf_alloc(mem, sizeof(*made));
    if (made == NULL || tf_map_put(&publisher->exchanges, packet_id, (uintptr_t)made) != TF_OK) {
        tf_free(mem, made, sizeof(*made));
        return NULL;
    }
    *made = (exchange){.id = id, .digest = digest};
    return made;
}

/* A publish that is still queued is stored all the same. The caller removes the packet id from the map. */
static void end_exchange(tf_mqtt_publisher *publisher, exchange *ended)
{
    tf_mqtt_broker *broker = publisher->set->broker;
    if (ended->has_receipt || (ended->publish != NULL && ended->publish->has_receipt)) {
        tf_mqtt_id_remove(broker, TF_MQTT_RECORD_INBOUND, ended->id);
    }
    if (ended->publish != NULL) {
        ended->publish->needs_receipt = false;
    }
    publisher->open_exchanges -= ended->connection != 0 && ended->connection == publisher->connection;
    tf_free(broker->mem, ended, sizeof(*ended));
}

static void remove_exchange(tf_mqtt_publisher *publisher, uint16_t packet_id, exchange *ended)
{
    end_exchange(publisher, ended);
    (void)tf_map_remove(&publisher->exchanges, packet_id);
}

static void clear_exchanges(tf_mqtt_publisher *publisher, bool keeps_receipts)
{
    uint64_t packet_id = 0;
    uint64_t value = 0;
    for (size_t at = 0; tf_map_next(&publisher->exchanges, &at, &packet_id, &value);) {
        exchange *ended = (exchange *)(uintptr_t)value;
        if (keeps_receipts) {
            *ended = (exchange){0};
        }
        end_exchange(publisher, ended);
    }
    tf_map_clear(&publisher->exchanges);
}

/* If this fails, the next start searches for the message again. */
static void note_outcome(tf_mqtt_publisher *publisher, uint16_t packet_id, const exchange *noted)
{
    tf_mqtt_receipt receipt = {.id = noted->id,
                               .state = noted->is_stored ? TF_MQTT_RECEIPT_STORED : TF_MQTT_RECEIPT_MISSED,
                               .packet_id = packet_id,
                               .digest = noted->digest,
                               .user = publisher->user,
                               .client_id = publisher->client_id};
    tf_err err = tf_mqtt_receipt_put(publisher->set->broker, &receipt);
    (void)err;
}

static void settle_exchange(tf_mqtt_publisher *publisher, const tf_mqtt_publish *publish)
{
    exchange *settled = find_exchange(publisher, publish->packet_id);
    if (settled == NULL || settled->publish != publish) {
        return;
    }
    if (publish->reason == TF_MQTT_SUCCESS) {
        settled->publish = NULL;
        settled->is_stored = true;
        settled->has_receipt = settled->has_receipt || publish->has_receipt;
        if (settled->has_receipt) {
            note_outcome(publisher, publish->packet_id, settled);
        }
        return;
    }
    remove_exchange(publisher, publish->packet_id, settled);
    for (tf_mqtt_publish *at = tf_mqtt_publish_queue_next(&publisher->queue, publish); at != NULL;
         at = tf_mqtt_publish_queue_next(&publisher->queue, at)) {
        if (at->answer == TF_MQTT_PUBREC && at->packet_id == publish->packet_id && at->author == NULL) {
            at->reason = publish->reason; /* the answer to a resend */
        }
    }
}

/* -- wills --------------------------------------------------------------------------------------------------------- */

/* TF_ERR_NOMEM: nothing changed. */
static tf_err send_will(tf_mqtt_publisher *publisher, tf_mqtt_will *will)
{
    tf_mqtt_placement *placement = &publisher->set->placement;
    tf_mqtt_fault fault = tf_mqtt_publication_place(&will->publication, placement);
    if (fault.why != NULL) {
        tf_mqtt_report_refusal(will->publication.author, will->publication.topic, fault.why);
        tf_mqtt_will_cancel(will);
        return TF_OK;
    }
    will->publication.is_will = true;
    tf_mqtt_publish *publish = tf_mqtt_publish_queue_add(&publisher->queue, &will->publication, placement);
    if (publish == NULL) {
        return TF_ERR_NOMEM;
    }
    publish->send.id = will->id;
    publish->needs_receipt = true;
    tf_mqtt_will_free(will);
    return TF_OK;
}

/* A draining hub stores nothing, so the will is left to the next start. */
static tf_time send_will_if_due(tf_mqtt_publisher *publisher)
{
    const tf_mqtt_broker *broker = publisher->set->broker;
    if (publisher->will == NULL || broker->is_draining) {
        return TF_NEVER;
    }
    if (broker->now < publisher->will_at) {
        return publisher->will_at;
    }
    if (send_will(publisher, publisher->will) != TF_OK) {
        return broker->now + RETRY;
    }
    publisher->will = NULL;
    return TF_NEVER;
}

/* The will goes first: without its receipt, it would be sent again. */
static void forget_will(tf_mqtt_broker *broker, tf_mqtt_id id, bool has_receipt)
{
    tf_mqtt_id_remove(broker, TF_MQTT_RECORD_WILL, id);
    if (has_receipt) {
        tf_mqtt_id_remove(broker, TF_MQTT_RECORD_INBOUND, id);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static uint64_t hash_of(uint64_t seed, tf_slice first, tf_slice second)
{
    return XXH3_64bits_withSeed(second.data, second.len, XXH3_64bits_withSeed(first.data, first.len, seed));
}

static void publisher_free(tf_mqtt_publisher *publisher)
{
    tf_mqtt_publishers *set = publisher->set;
    clear_exchanges(publisher, true);
    tf_mqtt_publish_queue_clear(&publisher->queue);
    tf_mqtt_will_free(publisher->will);
    tf_mqtt_task_cancel(set->tasks, &publisher->task);
    tf_chain_remove(&set->by_key, hash_of(set->broker->hash_key, publisher->user, publisher->client_id),
                    &publisher->same_hash);
    tf_list_remove(&publisher->in_all);
    set->count--;
    tf_free(set->broker->mem, publisher, sizeof(*publisher) + publisher->user.len + publisher->client_id.len);
}

static void complete(tf_mqtt_publisher *publisher, tf_mqtt_publish *publish)
{
    if (publish->is_will) {
        forget_will(publisher->set->broker, publish->send.id, publish->has_receipt);
    } else if (publish->answer == TF_MQTT_PUBREC) {
        settle_exchange(publisher, publish);
    }
    if (publish->connection != 0 && publish->connection == publisher->connection) {
        publisher->replies->answer(publisher->owner, publish->answer, publish->packet_id, publish->reason);
    }
    tf_mqtt_publish_free(publish);
}

static void run(tf_mqtt_task *task)
{
    tf_mqtt_publisher *publisher = TF_CONTAINER(task, tf_mqtt_publisher, task);
    for (tf_mqtt_publish *publish = tf_mqtt_publish_queue_finished(&publisher->queue, NULL); publish != NULL;) {
        tf_mqtt_publish *next = tf_mqtt_publish_queue_finished(&publisher->queue, publish);
        complete(publisher, publish);
        publish = next;
    }
    tf_time deadline = send_will_if_due(publisher);
    deadline = tf_time_min(deadline, tf_mqtt_publish_queue_run(&publisher->queue));
    tf_mqtt_task_wake_at(publisher->set->tasks, task, deadline);
    /* Deferred QoS 0 must not use up the room of its publisher, or the number of publishers. */
    if (!tf_list_is_empty(&publisher->queue.delivered) &&
        (!tf_mqtt_publisher_has_room(publisher, TF_MQTT_QUEUE_BYTES / 2) ||
         publisher->set->count > publisher->set->broker->limits.sessions + SPARE_PUBLISHERS / 2)) {
        tf_hub_hurry(publisher->set->broker->hub);
    }
    bool is_idle = publisher->queue.bytes == 0 && publisher->exchanges.count == 0;
    if (is_idle && publisher->queue.lane_count == 0) {
        tf_map_clear(&publisher->exchanges);
    }
    if (publisher->connection != 0) {
        publisher->replies->resume(publisher->owner);
    } else if (is_idle && publisher->will == NULL) {
        tf_mqtt_roaming_notice(publisher->set->broker->roaming, publisher->user, publisher->client_id);
        publisher_free(publisher);
    }
}

static tf_mqtt_publisher *find(const tf_mqtt_publishers *set, tf_slice user, tf_slice client_id)
{
    uint64_t hash = hash_of(set->broker->hash_key, user, client_id);
    for (tf_chain *at = tf_chain_first(&set->by_key, hash); at != NULL; at = at->next) {
        tf_mqtt_publisher *publisher = TF_CONTAINER(at, tf_mqtt_publisher, same_hash);
        if (tf_slice_eq(publisher->user, user) && tf_slice_eq(publisher->client_id, client_id)) {
            return publisher;
        }
    }
    return NULL;
}

/* A new one frees itself in its first run, unless it has been given work or a connection. */
static tf_mqtt_publisher *find_or_add(tf_mqtt_publishers *set, tf_slice user, tf_slice client_id)
{
    const tf_mqtt_broker *broker = set->broker;
    tf_mqtt_publisher *publisher = find(set, user, client_id);
    if (publisher != NULL) {
        return publisher;
    }
    size_t size = sizeof(*publisher) + user.len + client_id.len;
    publisher = tf_alloc(broker->mem, size);
    if (publisher == NULL ||
        tf_chain_add(&set->by_key, hash_of(broker->hash_key, user, client_id), &publisher->same_hash) != TF_OK) {
        tf_free(broker->mem, publisher, size);
        return NULL;
    }
    uint8_t *at = publisher->bytes;
    publisher->user = tf_keep(&at, user);
    publisher->client_id = tf_keep(&at, client_id);
    publisher->set = set;
    publisher->task.run = run;
    publisher->last_id.instance = tf_rand_u64(broker->rand);
    tf_mqtt_publish_queue_init(&publisher->queue, set->tasks, &publisher->task, &set->queues);
    tf_map_init(&publisher->exchanges, broker->mem, broker->hash_key);
    tf_list_append(&set->all, &publisher->in_all);
    set->count++;
    tf_mqtt_task_wake(set->tasks, &publisher->task);
    return publisher;
}

tf_mqtt_publisher *tf_mqtt_publisher_attach(tf_mqtt_publishers *publishers, const tf_mqtt_identity *identity,
                                            const tf_mqtt_replies *replies, void *owner)
{
    bool is_full = publishers->count >= 2 * (size_t)publishers->broker->limits.sessions + SPARE_PUBLISHERS;
    tf_mqtt_publisher *publisher = is_full ? find(publishers, identity->user, identity->client_id)
                                           : find_or_add(publishers, identity->user, identity->client_id);
    if (publisher == NULL) {
        return NULL;
    }
    if (send_will_if_due(publisher) != TF_NEVER && publishers->broker->now >= publisher->will_at) {
        return NULL;
    }
    tf_mqtt_will_cancel(publisher->will);
    publisher->will = NULL;
    publisher->replies = replies;
    publisher->owner = owner;
    publisher->connection = ++publishers->connections;
    publisher->open_exchanges = 0;
    return publisher;
}

void tf_mqtt_publisher_detach(tf_mqtt_publisher *publisher, tf_mqtt_will *will, bool names_client)
{
    for (tf_mqtt_publish *at = NULL; (at = tf_mqtt_publish_queue_next(&publisher->queue, at)) != NULL;) {
        at->is_awaited = false;
    }
    publisher->connection = 0;
    publisher->will = will;
    if (will != NULL) {
        uint32_t delay_s = tf_mqtt_properties_number(will->publication.properties, TF_MQTT_PROP_WILL_DELAY, 0);
        will->publication.names_client = names_client;
        publisher->will_at = publisher->set->broker->now + delay_s * TF_SECOND;
    }
    tf_mqtt_task_wake(publisher->set->tasks, &publisher->task);
}

void tf_mqtt_publishers_end_session(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id)
{
    tf_mqtt_publisher *publisher = find(publishers, user, client_id);
    if (publisher != NULL) {
        clear_exchanges(publisher, false);
        publisher->will_at = 0;
        tf_mqtt_task_wake(publishers->tasks, &publisher->task);
    }
}

/* -- publishing ---------------------------------------------------------------------------------------------------- */

static tf_mqtt_id next_id(tf_mqtt_publisher *publisher)
{
    publisher->last_id.counter++;
    return publisher->last_id;
}

static tf_mqtt_fault expect(tf_mqtt_publisher *publisher, tf_mqtt_publish *publish, tf_mqtt_type answer,
                            uint16_t packet_id)
{
    if (publish == NULL) {
        return out_of_memory;
    }
    publish->answer = answer;
    publish->packet_id = packet_id;
    publish->is_awaited = packet_id != 0;
    publish->connection = publisher->connection;
    return (tf_mqtt_fault){0};
}

static void adopt_exchange(tf_mqtt_publisher *publisher, exchange *adopted)
{
    publisher->open_exchanges += adopted->connection != publisher->connection;
    adopted->connection = publisher->connection;
    if (adopted->publish != NULL) {
        adopted->publish->is_awaited = true;
    }
}

/* `known` is NULL, or has missed the store in a crash. */
static tf_mqtt_fault add_exactly_once(tf_mqtt_publisher *publisher, const tf_mqtt_publication *publication,
                                      const tf_mqtt_arrival *arrival, exchange *known, uint64_t digest)
{
    exchange *own = known != NULL ? known : add_exchange(publisher, arrival->packet_id, next_id(publisher), digest);
    if (own == NULL) {
        return out_of_memory;
    }
    adopt_exchange(publisher, own);
    own->publish = tf_mqtt_publish_queue_add(&publisher->queue, publication, &publisher->set->placement);
    if (own->publish != NULL) {
        own->publish->send.id = own->id;
        own->publish->digest = digest;
        own->publish->needs_receipt = arrival->is_durable;
    }
    return expect(publisher, own->publish, TF_MQTT_PUBREC, arrival->packet_id);
}

/* Back-pressure alone does not bound the memory: each new client may add one large publish, and a connection that ends
 * adds all that it has sent. */
static tf_mqtt_fault check_memory(const tf_mqtt_publisher *publisher, const tf_mqtt_publication *publication,
                                  bool needs_receipt)
{
    const tf_mqtt_publishers *set = publisher->set;
    size_t bytes = publication->body.len + set->placement.meta_len;
    if (set->queues.memory >= MEMORY_HARD_MAX &&
        (bytes > QUEUE_BYTES_MIN || publisher->queue.bytes >= QUEUE_BYTES_MIN)) {
        return (tf_mqtt_fault){TF_MQTT_SERVER_BUSY, "256 MiB of publishes wait for the store or a rate limit"};
    }
    if (needs_receipt &&
        (uint64_t)publisher->exchanges.count * (publisher->user.len + publisher->client_id.len) > RECEIPT_NAMES_MAX) {
        return (tf_mqtt_fault){TF_MQTT_QUOTA_EXCEEDED, "too many QoS 2 publishes are not released"};
    }
    return (tf_mqtt_fault){0};
}

tf_mqtt_fault tf_mqtt_publisher_add(tf_mqtt_publisher *publisher, const tf_mqtt_publication *publication,
                                    const tf_mqtt_arrival *arrival, uint8_t *refusal)
{
    tf_mqtt_publish_queue *queue = &publisher->queue;
    bool is_once = publication->qos == 2;
    tf_mqtt_type answer = is_once ? TF_MQTT_PUBREC : TF_MQTT_PUBACK;
    uint64_t digest = is_once ? hash_of(0, publication->topic, publication->body) : 0;
    exchange *known = is_once ? find_exchange(publisher, arrival->packet_id) : NULL;
    *refusal = 0;
    if (tf_mqtt_is_bridge_state(publication->topic)) {
        return expect(publisher, tf_mqtt_publish_queue_add_answer(queue, TF_MQTT_SUCCESS), answer, arrival->packet_id);
    }
    if (known != NULL && known->digest != digest) { /* a client that has lost its state uses the id again */
        remove_exchange(publisher, arrival->packet_id, known);
        known = NULL;
    }
    if (known != NULL && (known->is_stored || known->publish != NULL)) {
        adopt_exchange(publisher, known);
        return expect(publisher, tf_mqtt_publish_queue_add_answer(queue, TF_MQTT_SUCCESS), answer, arrival->packet_id);
    }
    if (is_once && arrival->receive_maximum != 0 && publisher->open_exchanges >= arrival->receive_maximum) {
        return (tf_mqtt_fault){TF_MQTT_RECEIVE_MAXIMUM_EXCEEDED, "more QoS 2 publishes than [mqtt] receive_maximum"};
    }
    tf_mqtt_fault fault = tf_mqtt_publication_place(publication, &publisher->set->placement);
    if (fault.reason == TF_MQTT_PACKET_TOO_LARGE) {
        if (!publisher->set->broker->limits.drops_refused) {
            return fault;
        }
        fault.reason = TF_MQTT_IMPLEMENTATION_ERROR; /* an ack has no code for the size */
    }
    if (fault.why != NULL) {
        *refusal = fault.reason;
        tf_mqtt_report_refusal(publication->author, publication->topic, fault.why);
        return expect(publisher, tf_mqtt_publish_queue_add_answer(queue, fault.reason), answer, arrival->packet_id);
    }
    fault = check_memory(publisher, publication, is_once && known == NULL && arrival->is_durable);
    if (fault.why != NULL) {
        return fault;
    }
    if (is_once) {
        return add_exactly_once(publisher, publication, arrival, known, digest);
    }
    tf_mqtt_publish *publish = tf_mqtt_publish_queue_add(queue, publication, &publisher->set->placement);
    if (publish != NULL) {
        publish->send.id = next_id(publisher);
    }
    return expect(publisher, publish, answer, arrival->packet_id);
}

tf_err tf_mqtt_publisher_release(tf_mqtt_publisher *publisher, uint16_t packet_id)
{
    exchange *known = find_exchange(publisher, packet_id);
    if (known == NULL) {
        return TF_OK;
    }
    bool is_early = known->publish != NULL;
    adopt_exchange(publisher, known);
    remove_exchange(publisher, packet_id, known);
    tf_mqtt_task_wake_at(publisher->set->tasks, &publisher->task, publisher->set->broker->now + RETRY); /* to tidy up */
    if (!is_early) {
        return TF_OK;
    }
    tf_mqtt_publish *answer = tf_mqtt_publish_queue_add_answer(&publisher->queue, TF_MQTT_SUCCESS);
    return expect(publisher, answer, TF_MQTT_PUBCOMP, packet_id).why == NULL ? TF_ERR_AGAIN : TF_ERR_NOMEM;
}

bool tf_mqtt_publisher_knows(const tf_mqtt_publisher *publisher, uint16_t packet_id)
{
    return find_exchange(publisher, packet_id) != NULL;
}

bool tf_mqtt_publisher_has_room(const tf_mqtt_publisher *publisher, size_t held)
{
    return publisher->queue.bytes + held <
           (publisher->set->queues.memory < MEMORY_MAX ? TF_MQTT_QUEUE_BYTES : QUEUE_BYTES_MIN);
}

size_t tf_mqtt_publisher_queued(const tf_mqtt_publisher *publisher)
{
    return publisher->queue.bytes;
}

bool tf_mqtt_publisher_is_done(const tf_mqtt_publisher *publisher)
{
    return tf_mqtt_publish_queue_due(&publisher->queue, NULL) == NULL;
}

tf_refusal tf_mqtt_publisher_stall(const tf_mqtt_publisher *publisher)
{
    return publisher->queue.stall;
}

/* -- after a restart ----------------------------------------------------------------------------------------------- */

tf_err tf_mqtt_publishers_restore_receipt(tf_mqtt_publishers *set, const tf_mqtt_search *search, tf_slice key,
                                          tf_slice value)
{
    tf_mqtt_broker *broker = set->broker;
    tf_mqtt_receipt receipt;
    if (!tf_mqtt_receipt_read(key, value, &receipt)) {
        return tf_mqtt_records_remove(broker->records, TF_MQTT_RECORD_INBOUND, key);
    }
    bool is_found = tf_mqtt_search_has_found(search, receipt.id);
    if (receipt.packet_id == 0 && is_found) {
        forget_will(broker, receipt.id, true);
        return TF_OK;
    }
    if (receipt.packet_id == 0 || tf_mqtt_session_find(broker->sessions, receipt.user, receipt.client_id) == NULL) {
        return tf_mqtt_records_remove(broker->records, TF_MQTT_RECORD_INBOUND, key);
    }
    tf_mqtt_publisher *publisher = find_or_add(set, receipt.user, receipt.client_id);
    if (publisher == NULL) {
        return TF_ERR_NOMEM;
    }
    exchange *older = find_exchange(publisher, receipt.packet_id);
    if (older != NULL) {
        older->has_receipt = memcmp(&older->id, &receipt.id, sizeof(receipt.id)) != 0;
        remove_exchange(publisher, receipt.packet_id, older);
    }
    exchange *loaded = add_exchange(publisher, receipt.packet_id, receipt.id, receipt.digest);
    if (loaded == NULL) {
        return TF_ERR_NOMEM;
    }
    loaded->has_receipt = true;
    loaded->is_stored = is_found || receipt.state == TF_MQTT_RECEIPT_STORED;
    if (receipt.state == TF_MQTT_RECEIPT_SENDING) {
        note_outcome(publisher, receipt.packet_id, loaded);
    }
    return TF_OK;
}

/* Without memory, the will waits for the next start. */
tf_err tf_mqtt_publishers_restore_will(tf_mqtt_publishers *set, const tf_mqtt_search *search, tf_slice key,
                                       tf_slice value, bool may_wait)
{
    tf_mqtt_will *will = NULL;
    tf_mqtt_id id;
    bool has_id = tf_mqtt_id_read(key, &id);
    if (has_id && tf_mqtt_search_has_found(search, id)) {
        return TF_OK;
    }
    tf_err err = has_id ? tf_mqtt_will_load(&will, set->broker, id, value) : TF_ERR_DAMAGED;
    if (err == TF_OK) {
        const tf_mqtt_identity *identity = tf_mqtt_author_identity(will->publication.author);
        tf_mqtt_publisher *publisher = find_or_add(set, identity->user, identity->client_id);
        if (may_wait && publisher != NULL && publisher->will == NULL && publisher->connection == 0 &&
            tf_mqtt_session_find(set->broker->sessions, identity->user, identity->client_id) != NULL) {
            tf_mqtt_publisher_detach(publisher, will, false);
            return TF_OK;
        }
        err = publisher == NULL ? TF_ERR_NOMEM : send_will(publisher, will);
    }
    if (err == TF_OK) {
        return TF_OK;
    }
    tf_mqtt_will_free(will);
    TF_MQTT_LOG(set->broker, TF_MQTT_LOG_WARN, "mqtt_will_not_sent",
                tf_mqtt_log_text("why", err == TF_ERR_USAGE ? "its user is no longer admitted" : tf_err_text(err)));
    return err == TF_ERR_NOMEM ? TF_OK : tf_mqtt_records_remove(set->broker->records, TF_MQTT_RECORD_WILL, key);
}

static tf_err load_receipt(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_publishers *set = ctx;
    return tf_mqtt_publishers_restore_receipt(set, set->search, key, value);
}

static tf_err load_will(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_publishers *set = ctx;
    return tf_mqtt_publishers_restore_will(set, set->search, key, value, false);
}

/* Bridges read only the channel, so a value that just the checkpoint has is published again. Without memory or a route,
 * it waits for the next start. */
static void load_unstored(void *ctx, const tf_mqtt_retained_message *message)
{
    tf_mqtt_publishers *set = ctx;
    tf_mqtt_broker *broker = set->broker;
    tf_mqtt_placement *placement = &set->placement;
    if (tf_mqtt_routes_publish(broker->routes, message->topic, &placement->target) != NULL ||
        !tf_slice_eq(placement->target.topic, message->topic)) {
        return;
    }
    memcpy(placement->meta, message->meta.data, message->meta.len);
    placement->meta_len = message->meta.len;
    const tf_mqtt_publication publication = {.author = tf_mqtt_author_of_sender(broker, &message->sender),
                                             .topic = message->topic,
                                             .body = message->body,
                                             .retain = true};
    /* No client has an empty identifier. */
    tf_mqtt_publisher *publisher =
        find_or_add(set, tf_slice_of(message->sender.bytes, TF_NODE_ID_LEN), tf_slice_str(""));
    const bool has_memory = publisher != NULL && publication.author != NULL;
    tf_mqtt_publish *publish =
        has_memory ? tf_mqtt_publish_queue_add(&publisher->queue, &publication, placement) : NULL;
    if (publish != NULL) {
        publish->send.id = next_id(publisher);
        publish->send.expires_ms =
            (uint64_t)tf_expiry_shift(tf_mqtt_retained_expiry(message, broker), -tf_hub_stepped(broker->hub));
    }
    tf_mqtt_author_release(publication.author);
}

static tf_err each_stored(const tf_mqtt_broker *broker, tf_mqtt_record_kind kind, tf_mqtt_record_visit *visit,
                          void *ctx)
{
    return broker->roaming != NULL ? TF_OK : tf_mqtt_records_each(broker->records, kind, visit, ctx);
}

tf_time tf_mqtt_publishers_load(tf_mqtt_publishers *publishers)
{
    tf_mqtt_broker *broker = publishers->broker;
    if (publishers->is_loaded || !tf_mqtt_records_are_loaded(broker->records)) {
        return TF_NEVER;
    }
    if (publishers->search == NULL && (publishers->search = tf_mqtt_search_new(broker)) != NULL &&
        each_stored(broker, TF_MQTT_RECORD_INBOUND, tf_mqtt_search_add, publishers->search) != TF_OK) {
        tf_mqtt_search_free(publishers->search);
        publishers->search = NULL;
    }
    if (publishers->search == NULL) {
        return broker->now + RETRY;
    }
    tf_time deadline = tf_mqtt_search_run(publishers->search);
    if (!tf_mqtt_search_is_done(publishers->search) || !tf_mqtt_sessions_are_ready(broker->sessions)) {
        return deadline;
    }
    if (!tf_mqtt_routes_are_ready(broker->routes)) {
        return broker->now + POLL;
    }
    if (each_stored(broker, TF_MQTT_RECORD_INBOUND, load_receipt, publishers) != TF_OK) {
        return broker->now + RETRY;
    }
    tf_mqtt_retained_each_unstored(broker->retained, load_unstored, publishers);
    if (each_stored(broker, TF_MQTT_RECORD_WILL, load_will, publishers) != TF_OK) {
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_will_not_sent", tf_mqtt_log_text("why", "out of memory"));
    }
    tf_mqtt_search_free(publishers->search);
    publishers->search = NULL;
    publishers->is_loaded = true;
    return TF_NEVER;
}

bool tf_mqtt_publishers_are_loaded(const tf_mqtt_publishers *publishers)
{
    return publishers->is_loaded;
}

tf_mqtt_publisher *tf_mqtt_publishers_find(const tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id)
{
    return find(publishers, user, client_id);
}

void tf_mqtt_publishers_abandon(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id)
{
    tf_mqtt_publisher *publisher = find(publishers, user, client_id);
    if (publisher != NULL) {
        publisher_free(publisher);
    }
}

tf_err tf_mqtt_publishers_rewrite(tf_mqtt_publishers *publishers, tf_slice user, tf_slice client_id)
{
    tf_mqtt_publisher *publisher = find(publishers, user, client_id);
    uint64_t packet_id = 0;
    uint64_t value = 0;
    for (size_t at = 0; publisher != NULL && tf_map_next(&publisher->exchanges, &at, &packet_id, &value);) {
        const exchange *known = (const exchange *)(uintptr_t)value;
        if (known->has_receipt && known->is_stored) {
            note_outcome(publisher, (uint16_t)packet_id, known);
        }
    }
    return publisher != NULL && publisher->will != NULL ? tf_mqtt_will_put(publisher->will) : TF_OK;
}

static void run_unsaved(tf_mqtt_task *task)
{
    tf_mqtt_publishers *set = TF_CONTAINER(task, tf_mqtt_publishers, unsaved_task);
    tf_mqtt_task_wake_at(set->tasks, task, tf_mqtt_publish_queue_run(&set->unsaved));
}

tf_mqtt_publishers *tf_mqtt_publishers_new(tf_mqtt_tasks *tasks)
{
    tf_mqtt_publishers *set = tf_alloc(tasks->broker->mem, sizeof(*set));
    if (set != NULL) {
        set->broker = tasks->broker;
        set->tasks = tasks;
        tf_map_init(&set->by_key, set->broker->mem, set->broker->hash_key);
        tf_map_init(&set->queues.order, set->broker->mem, set->broker->hash_key);
        tf_list_init(&set->all);
        set->unsaved_task.run = run_unsaved;
        set->queues.unsaved = &set->unsaved;
        tf_mqtt_publish_queue_init(&set->unsaved, tasks, &set->unsaved_task, &set->queues);
    }
    return set;
}

void tf_mqtt_publishers_free(tf_mqtt_publishers *publishers)
{
    if (publishers == NULL) {
        return;
    }
    while (publishers->count > 0) {
        publisher_free(TF_CONTAINER(publishers->all.head.next, tf_mqtt_publisher, in_all));
    }
    tf_mqtt_publish_queue_clear(&publishers->unsaved);
    tf_mqtt_task_cancel(publishers->tasks, &publishers->unsaved_task);
    tf_mqtt_search_free(publishers->search);
    tf_map_clear(&publishers->by_key);
    tf_map_clear(&publishers->queues.order);
    tf_free(publishers->broker->mem, publishers, sizeof(*publishers));
}
