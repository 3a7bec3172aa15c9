#include "node/mqtt/search.h"

#include <xxhash.h>

#include "node/base/name.h"

#define RETRY TF_SECOND
#define COOKIE 1u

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
    tf_port *port;
    tf_channel *opened; /* set from the open until the subscription is asked for */
    uint64_t head;
    tf_time retry_at;
    tf_err error;
    bool is_read;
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

static tf_err want(void *ctx, tf_slice key, tf_slice value)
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

/* -- the port binding ---------------------------------------------------------------------------------------------- */

static void on_wake(tf_port *port)
{
    const tf_mqtt_search *search = tf_port_owner(port);
    tf_mqtt_wake(search->broker);
}

static bool has_room(const tf_port *port)
{
    const tf_mqtt_search *search = tf_port_owner(port);
    return !search->is_read;
}

static uint64_t no_outputs(const tf_port *port)
{
    (void)port;
    return 0;
}

static tf_err reach(tf_port *port, uint64_t next)
{
    tf_mqtt_search *search = tf_port_owner(port);
    search->is_read = search->is_read || next > search->head;
    on_wake(port);
    return TF_OK;
}

static tf_err on_opened(tf_port *port, tf_local promise, tf_channel *channel, const tf_result_open *result, bool *kept)
{
    (void)promise, (void)result;
    tf_mqtt_search *search = tf_port_owner(port);
    search->opened = channel;
    search->head = channel->head;
    *kept = true;
    on_wake(port);
    return TF_OK;
}

static tf_err on_refused(tf_port *port, tf_local promise, const tf_result_refusal *refusal)
{
    (void)promise;
    tf_mqtt_search *search = tf_port_owner(port);
    tf_hub_uncount_refusal(search->broker->hub, tf_refusal_find(refusal->code));
    search->error = refusal->retryable ? TF_ERR_IO : search->error;
    return reach(port, refusal->retryable ? 0 : UINT64_MAX);
}

static void on_abandoned(tf_port *port, tf_local promise)
{
    (void)port, (void)promise;
}

static tf_err on_bind(tf_port *port, tf_subscription *subscription, tf_local sink)
{
    (void)port, (void)subscription, (void)sink;
    return TF_OK;
}

static void on_unbind(tf_port *port, tf_subscription *subscription)
{
    (void)port, (void)subscription;
}

static tf_err on_subscribed(tf_port *port, tf_subscription *subscription, tf_local promise,
                            const tf_result_subscribe *start)
{
    (void)subscription, (void)promise;
    return reach(port, start->next);
}

static tf_err on_activity(tf_port *port, tf_subscription *subscription, tf_port_delivery *delivery, size_t *cost)
{
    (void)subscription;
    tf_mqtt_search *search = tf_port_owner(port);
    tf_mqtt_id id = {0};
    *cost = 0;
    bool is_wanted = tf_client_id_split(delivery->activity.client_id, &id.instance, &id.counter) &&
                     tf_map_get(&search->wanted, hash_of(search, id), NULL);
    tf_err err = is_wanted ? tf_map_put(&search->wanted, hash_of(search, id), true) : TF_OK;
    return err != TF_OK ? err : reach(port, delivery->activity.seq + 1);
}

static tf_err on_gap(tf_port *port, tf_subscription *subscription, const tf_gap *gap, size_t *cost)
{
    (void)subscription;
    *cost = 0;
    return reach(port, gap->next);
}

static tf_err on_ended(tf_port *port, tf_subscription *subscription, const tf_ended *ended)
{
    (void)subscription, (void)ended;
    return reach(port, UINT64_MAX);
}

static const tf_port_binding binding = {.wake = on_wake,
                                        .has_room = has_room,
                                        .sent = no_outputs,
                                        .processed = no_outputs,
                                        .opened = on_opened,
                                        .refused = on_refused,
                                        .abandoned = on_abandoned,
                                        .bind = on_bind,
                                        .unbind = on_unbind,
                                        .subscribed = on_subscribed,
                                        .activity = on_activity,
                                        .gap = on_gap,
                                        .ended = on_ended};

/* -- reading ------------------------------------------------------------------------------------------------------- */

static tf_err open_range(tf_mqtt_search *search, const range *part)
{
    tf_mqtt_broker *broker = search->broker;
    tf_port_config config = {.id = broker->node_id,
                             .all_rights = true,
                             .max_message = TF_MESSAGE_MAX,
                             .error = &search->error,
                             .owner = search};
    tf_err err = tf_port_new(&search->port, broker->hub, broker->now, &binding, &config);
    tf_port_call call = {.hub = broker->hub, .port = search->port, .promise = COOKIE};
    tf_args_open args = {.channel = tf_slice_of(part->name, part->name_len), .existing_only = true};
    return err != TF_OK ? err : tf_hub_open(&call, &args);
}

static tf_err read_range(tf_mqtt_search *search, const range *part)
{
    bool more = false;
    tf_err err = search->port == NULL ? open_range(search, part) : TF_OK;
    if (err == TF_OK && search->opened != NULL) {
        tf_port_call call = {
            .hub = search->broker->hub, .port = search->port, .channel = search->opened, .promise = COOKIE};
        uint64_t next = search->opened->epoch == part->epoch ? part->next : 1;
        tf_args_subscribe args = {.from = {TF_FROM_SEQ, next}, .echo = true, .limit = UINT64_MAX};
        search->opened = NULL;
        search->is_read = next > search->head;
        err = search->is_read ? TF_OK : tf_hub_subscribe(&call, &args);
    }
    err = err == TF_OK ? tf_port_serve(search->port, &more) : err;
    if (more) {
        tf_mqtt_wake(search->broker);
    }
    return err != TF_OK ? err : search->error;
}

static void close_port(tf_mqtt_search *search)
{
    tf_port_free(search->port);
    search->port = NULL;
    search->opened = NULL;
    search->error = TF_OK;
    search->is_read = false;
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
        if (read_range(search, range_at(search->ranges.head.next)) != TF_OK) {
            search->retry_at = search->broker->now + RETRY;
        } else if (search->is_read) {
            drop_first_range(search);
        } else {
            return TF_NEVER;
        }
        close_port(search);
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
    if (tf_mqtt_records_each(broker->records, TF_MQTT_RECORD_INBOUND, want, search) != TF_OK) {
        tf_mqtt_search_free(search);
        return NULL;
    }
    return search;
}

void tf_mqtt_search_free(tf_mqtt_search *search)
{
    if (search == NULL) {
        return;
    }
    close_port(search);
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
    return tf_map_get(&search->wanted, hash_of(search, id), &is_found) && is_found;
}
