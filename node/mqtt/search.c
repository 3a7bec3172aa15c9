#include "node/mqtt/search.h"

#include <xxhash.h>

#include "node/base/name.h"
#include "node/mqtt/tap.h"

#define RETRY TF_SECOND

/* The part of one channel that may hold the messages. */
typedef struct range {
    tf_list_node in_search;
    uint64_t epoch;
    uint64_t next;
    size_t name_len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
} range;

/* It reads the first range. */
struct tf_mqtt_search {
    tf_mqtt_broker *broker;
    tf_map wanted; /* the hash of an id -> whether it was found */
    tf_list ranges;
    tf_mqtt_tap tap;
    tf_time retry_at;
};

static uint64_t hash_of(const tf_mqtt_search *search, tf_mqtt_id id)
{
    return XXH3_64bits_withSeed(&id, sizeof(id), search->broker->hash_key);
}

static range *range_at(tf_list_node *node)
{
    return TF_CONTAINER(node, range, in_search);
}

static range *range_for(tf_mqtt_search *search, const tf_mqtt_receipt *receipt)
{
    for (tf_list_node *at = search->ranges.head.next; at != &search->ranges.head; at = at->next) {
        range *known = range_at(at);
        if (known->epoch == receipt->epoch &&
            tf_slice_eq(tf_slice_of(known->name, known->name_len), receipt->channel)) {
            return known;
        }
    }
    range *made = tf_alloc(search->broker->mem, sizeof(*made));
    if (made != NULL) {
        *made = (range){.epoch = receipt->epoch, .next = UINT64_MAX, .name_len = receipt->channel.len};
        memcpy(made->name, receipt->channel.data, receipt->channel.len);
        tf_list_append(&search->ranges, &made->in_search);
    }
    return made;
}

tf_err tf_mqtt_search_add(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_search *search = ctx;
    tf_mqtt_receipt receipt;
    if (!tf_mqtt_receipt_read(key, value, &receipt) || receipt.state != TF_MQTT_RECEIPT_SENDING) {
        return TF_OK;
    }
    range *part = range_for(search, &receipt);
    if (part == NULL) {
        return TF_ERR_NOMEM;
    }
    part->next = receipt.head < part->next ? receipt.head + 1 : part->next;
    return tf_map_put(&search->wanted, hash_of(search, receipt.id), false);
}

/* -- reading ------------------------------------------------------------------------------------------------------- */

static void on_wake(tf_mqtt_tap *tap)
{
    tf_mqtt_wake(TF_CONTAINER(tap, tf_mqtt_search, tap)->broker);
}

static bool has_more(const tf_mqtt_tap *tap)
{
    return tap->next <= tap->head;
}

static bool on_message(tf_mqtt_tap *tap, const tf_activity *activity)
{
    tf_mqtt_search *search = TF_CONTAINER(tap, tf_mqtt_search, tap);
    tf_mqtt_id id = {0};
    on_wake(tap);
    return !tf_client_id_split(activity->client_id, &id.instance, &id.counter) ||
           !tf_map_get(&search->wanted, hash_of(search, id), NULL) ||
           tf_map_put(&search->wanted, hash_of(search, id), true) == TF_OK;
}

static void on_gap(tf_mqtt_tap *tap, uint64_t next, tf_gap_reason reason)
{
    (void)next, (void)reason;
    on_wake(tap);
}

/* TF_OK: it is read. TF_ERR_AGAIN: a turn follows when there is more. After any other error, try again later. */
static tf_err read_range(tf_mqtt_search *search, const range *part)
{
    static const tf_mqtt_tap_kind kind = {on_wake, has_more, on_message, on_gap};
    tf_mqtt_tap *tap = &search->tap;
    if (tap->port == NULL) {
        tf_mqtt_tap_open(tap, &kind, search->broker, tf_slice_of(part->name, part->name_len));
    }
    if (tap->channel != NULL && tap->next == 0) {
        uint64_t next = tap->epoch == part->epoch ? part->next : 1;
        if (next > tap->head) {
            return TF_OK;
        }
        tf_mqtt_tap_read(tap, next);
    }
    if (tf_mqtt_tap_serve(tap)) {
        on_wake(tap);
    }
    if (tap->refusal == TF_REFUSAL_STORE_FULL ||
        (tap->refusal != TF_REFUSAL_NONE && !tf_refusal_is_retryable(tap->refusal))) {
        return TF_OK; /* the channel is gone */
    }
    return tap->error != TF_OK ? tap->error : has_more(tap) ? TF_ERR_AGAIN : TF_OK;
}

static void drop_first_range(tf_mqtt_search *search)
{
    range *part = range_at(search->ranges.head.next);
    tf_list_remove(&part->in_search);
    tf_free(search->broker->mem, part, sizeof(*part));
}

tf_time tf_mqtt_search_run(tf_mqtt_search *search)
{
    while (!tf_mqtt_search_is_done(search) && search->broker->now >= search->retry_at) {
        tf_err err = read_range(search, range_at(search->ranges.head.next));
        if (err == TF_ERR_AGAIN) {
            return TF_NEVER;
        }
        tf_mqtt_tap_close(&search->tap);
        if (err == TF_OK) {
            drop_first_range(search);
        } else {
            search->retry_at = search->broker->now + RETRY;
        }
    }
    return tf_mqtt_search_is_done(search) ? TF_NEVER : search->retry_at;
}

tf_mqtt_search *tf_mqtt_search_new(tf_mqtt_broker *broker)
{
    tf_mqtt_search *search = tf_alloc(broker->mem, sizeof(*search));
    if (search == NULL) {
        return NULL;
    }
    search->broker = broker;
    tf_map_init(&search->wanted, broker->mem, broker->hash_key);
    tf_list_init(&search->ranges);
    return search;
}

void tf_mqtt_search_free(tf_mqtt_search *search)
{
    if (search == NULL) {
        return;
    }
    tf_mqtt_tap_close(&search->tap);
    while (!tf_mqtt_search_is_done(search)) {
        drop_first_range(search);
    }
    tf_map_clear(&search->wanted);
    tf_free(search->broker->mem, search, sizeof(*search));
}

bool tf_mqtt_search_is_done(const tf_mqtt_search *search)
{
    return tf_list_is_empty(&search->ranges);
}

bool tf_mqtt_search_has_found(const tf_mqtt_search *search, tf_mqtt_id id)
{
    uint64_t is_found = false;
    return search != NULL && tf_map_get(&search->wanted, hash_of(search, id), &is_found) && is_found;
}
