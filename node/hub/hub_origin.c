/* Windows, rates and order guards of a connection (S7): what belongs to one origin of sends on it. */
#include "node/hub/hub_origin.h"

#include <xxhash.h>

#include "node/hub/hub_internal.h"

#define TF_HUB_IDLE_ORIGINS 4096u              /* of a relay, that are kept for their rates */

/* The order guard of an origin on a channel: there while it is up. */
typedef struct tf_origin_guard {
    tf_chain same_hash;
    tf_origin *origin;
    uint64_t channel;
    uint64_t hash;
    tf_guard guard;
} tf_origin_guard;

struct tf_port_origins {
    tf_origin self;
    tf_map others; /* hash -> tf_origin; only of a relay */
    tf_map guards; /* hash -> tf_origin_guard */
    size_t guard_count;
    size_t guard_room;
    uint64_t origin_serial;
    tf_list idle_origins; /* the one that is idle for longest first */
    size_t idle_count;
    tf_rate rates[TF_RATES]; /* of all origins */
};

/* -- origins ------------------------------------------------------------------------------------------------------- */

static bool is_origin(const tf_origin *origin, const tf_who *who)
{
    return origin->instance == who->instance && tf_node_id_eq(&origin->node, &who->node);
}

static uint64_t hash_who(const tf_port *port, const tf_who *who)
{
    return XXH3_64bits_withSeed(who->node.bytes, TF_NODE_ID_LEN, port->hub->hash_key ^ who->instance);
}

static void fill_rates(const tf_port *port, tf_rate *rates, const tf_rate_limit *limits)
{
    for (size_t i = 0; i < TF_RATES; i++) {
        tf_rate_init(&rates[i], &limits[i], port->hub->rpc.now);
    }
}

void tf_hub_rates_changed(tf_port *port)
{
    size_t position = 0;
    uint64_t hash = 0;
    uint64_t value = 0;
    fill_rates(port, port->origins->self.rates, port->hub->rates);
    fill_rates(port, port->origins->rates, port->hub->relay_rates);
    while (tf_map_next(&port->origins->others, &position, &hash, &value)) {
        for (tf_chain *at = tf_chain_of(value); at != NULL; at = at->next) {
            fill_rates(port, TF_CONTAINER(at, tf_origin, same_hash)->rates, port->hub->rates);
        }
    }
}

bool tf_hub_origins_init(tf_port *port)
{
    const tf_hub *hub = port->hub;
    struct tf_port_origins *origins = port->origins = tf_alloc(hub->config.mem, sizeof(*origins));
    if (origins == NULL) {
        return false;
    }
    origins->self = (tf_origin){.node = port->config.id, .instance = port->config.instance};
    origins->guard_room = 16u * (size_t)hub->config.max_in_flight;
    tf_map_init(&origins->others, hub->config.mem, hub->hash_key);
    tf_map_init(&origins->guards, hub->config.mem, hub->hash_key);
    tf_list_init(&origins->idle_origins);
    tf_hub_rates_changed(port);
    return true;
}

static tf_origin *make_origin(tf_port *port, const tf_who *who, uint64_t hash)
{
    const tf_mem *mem = port->hub->config.mem;
    tf_origin *origin = tf_alloc(mem, sizeof(*origin));
    if (origin == NULL) {
        return NULL;
    }
    *origin = (tf_origin){
        .node = who->node, .instance = who->instance, .hash = hash, .serial = ++port->origins->origin_serial};
    fill_rates(port, origin->rates, port->hub->rates);
    if (tf_chain_add(&port->origins->others, hash, &origin->same_hash) != TF_OK) {
        tf_free(mem, origin, sizeof(*origin));
        return NULL;
    }
    return origin;
}

static void leave_idle(tf_port *port, tf_origin *origin)
{
    if (tf_list_has(&origin->in_idle)) {
        tf_list_remove(&origin->in_idle);
        port->origins->idle_count--;
    }
}

tf_origin *tf_hub_origin_get(tf_port *port, const tf_who *who)
{
    if (is_origin(&port->origins->self, who)) {
        return &port->origins->self;
    }
    uint64_t hash = hash_who(port, who);
    for (tf_chain *at = tf_chain_first(&port->origins->others, hash); at != NULL; at = at->next) {
        tf_origin *origin = TF_CONTAINER(at, tf_origin, same_hash);
        if (is_origin(origin, who)) {
            leave_idle(port, origin);
            return origin;
        }
    }
    return make_origin(port, who, hash);
}

static void free_origin(tf_port *port, tf_origin *origin)
{
    leave_idle(port, origin);
    tf_chain_remove(&port->origins->others, origin->hash, &origin->same_hash);
    tf_free(port->hub->config.mem, origin, sizeof(*origin));
}

static bool has_full_rates(const tf_port *port, const tf_origin *origin)
{
    const tf_hub *hub = port->hub;
    return tf_rate_is_full(&origin->rates[TF_RATE_SENDS], &hub->rates[TF_RATE_SENDS], hub->rpc.now) &&
           tf_rate_is_full(&origin->rates[TF_RATE_BYTES], &hub->rates[TF_RATE_BYTES], hub->rpc.now);
}

/* Frees two that have been idle for so long that they are as good as new ones; and the oldest if there are too many. */
static void free_idle(tf_port *port)
{
    for (size_t i = 0; i < 2 && port->origins->idle_count > 0; i++) {
        tf_origin *oldest = TF_CONTAINER(tf_list_first(&port->origins->idle_origins), tf_origin, in_idle);
        if (port->origins->idle_count <= TF_HUB_IDLE_ORIGINS && !has_full_rates(port, oldest)) {
            return;
        }
        free_origin(port, oldest);
    }
}

void tf_hub_origin_release(tf_port *port, tf_origin *origin)
{
    if (origin == &port->origins->self || origin->in_flight > 0 || origin->holds > 0) {
        return;
    }
    if (has_full_rates(port, origin)) {
        free_origin(port, origin);
        return;
    }
    if (!tf_list_has(&origin->in_idle)) {
        tf_list_append(&port->origins->idle_origins, &origin->in_idle);
        port->origins->idle_count++;
    }
    free_idle(port);
}

/* -- rates --------------------------------------------------------------------------------------------------------- */

tf_time tf_hub_rate_wait(const tf_port *port, const tf_origin *origin, uint64_t bytes)
{
    const tf_hub *hub = port->hub;
    const uint64_t amounts[TF_RATES] = {[TF_RATE_SENDS] = 1, [TF_RATE_BYTES] = bytes};
    const tf_rate *rates = port->config.rates != NULL ? port->config.rates->buckets : origin->rates;
    tf_time wait = 0;
    for (size_t i = 0; i < TF_RATES && !port->config.for_tables; i++) {
        wait = tf_time_max(wait, tf_rate_wait(&rates[i], &hub->rates[i], hub->rpc.now, amounts[i]));
        if (port->config.relay) {
            wait = tf_time_max(wait, tf_rate_wait(&port->origins->rates[i], &hub->relay_rates[i], hub->rpc.now, amounts[i]));
        }
    }
    return wait;
}

void tf_hub_rate_take(tf_port *port, tf_origin *origin, uint64_t bytes)
{
    const tf_hub *hub = port->hub;
    const uint64_t amounts[TF_RATES] = {[TF_RATE_SENDS] = 1, [TF_RATE_BYTES] = bytes};
    tf_rate *rates = port->config.rates != NULL ? port->config.rates->buckets : origin->rates;
    for (size_t i = 0; i < TF_RATES && !port->config.for_tables; i++) {
        tf_rate_take(&rates[i], &hub->rates[i], hub->rpc.now, amounts[i]);
        if (port->config.relay) {
            tf_rate_take(&port->origins->rates[i], &hub->relay_rates[i], hub->rpc.now, amounts[i]);
        }
    }
}

_Static_assert(sizeof(tf_port_rates) == TF_RATES * sizeof(tf_rate), "one bucket per rate");

void tf_port_rates_init(tf_port_rates *rates, const tf_hub *hub)
{
    for (size_t i = 0; i < TF_RATES; i++) {
        tf_rate_init(&rates->buckets[i], &hub->rates[i], hub->rpc.now);
    }
}

bool tf_port_rates_are_full(const tf_port_rates *rates, const tf_hub *hub)
{
    bool full = true;
    for (size_t i = 0; i < TF_RATES; i++) {
        full = full && tf_rate_is_full(&rates->buckets[i], &hub->rates[i], hub->rpc.now);
    }
    return full;
}

tf_time tf_port_rates_charge(tf_port_rates *rates, const tf_hub *hub, uint64_t bytes)
{
    const uint64_t amounts[TF_RATES] = {[TF_RATE_SENDS] = 1, [TF_RATE_BYTES] = bytes};
    tf_time wait = 0;
    for (size_t i = 0; i < TF_RATES; i++) {
        wait = tf_time_max(wait, tf_rate_wait(&rates->buckets[i], &hub->rates[i], hub->rpc.now, amounts[i]));
    }
    for (size_t i = 0; i < TF_RATES && wait == 0; i++) {
        tf_rate_take(&rates->buckets[i], &hub->rates[i], hub->rpc.now, amounts[i]);
    }
    return wait;
}

/* -- guards -------------------------------------------------------------------------------------------------------- */

static uint64_t hash_guard(const tf_port *port, const tf_origin *origin, uint64_t channel)
{
    uint64_t parts[2] = {origin->serial, channel};
    return XXH3_64bits_withSeed(parts, sizeof(parts), port->hub->hash_key);
}

static tf_origin_guard *find_guard(const tf_port *port, const tf_origin *origin, uint64_t channel)
{
    if (port->origins->guard_count == 0) {
        return NULL;
    }
    uint64_t hash = hash_guard(port, origin, channel);
    for (tf_chain *at = tf_chain_first(&port->origins->guards, hash); at != NULL; at = at->next) {
        tf_origin_guard *found = TF_CONTAINER(at, tf_origin_guard, same_hash);
        if (found->origin == origin && found->channel == channel) {
            return found;
        }
    }
    return NULL;
}

tf_guard *tf_hub_guard_find(const tf_port *port, const tf_origin *origin, uint64_t channel)
{
    tf_origin_guard *found = find_guard(port, origin, channel);
    return found == NULL ? NULL : &found->guard;
}

tf_guard *tf_hub_guard_get(tf_port *port, tf_origin *origin, uint64_t channel)
{
    const tf_mem *mem = port->hub->config.mem;
    tf_origin_guard *found = find_guard(port, origin, channel);
    if (found != NULL) {
        return &found->guard;
    }
    if (port->origins->guard_count >= TF_HUB_GUARDS_MAX) {
        return NULL;
    }
    found = tf_alloc(mem, sizeof(*found));
    if (found == NULL) {
        return NULL;
    }
    uint64_t hash = hash_guard(port, origin, channel);
    *found = (tf_origin_guard){.origin = origin, .channel = channel, .hash = hash};
    tf_guard_init(&found->guard, mem, 4u * (size_t)port->hub->config.max_in_flight, &port->origins->guard_room);
    if (tf_chain_add(&port->origins->guards, hash, &found->same_hash) != TF_OK) {
        tf_free(mem, found, sizeof(*found));
        return NULL;
    }
    origin->holds++;
    port->origins->guard_count++;
    return &found->guard;
}

tf_origin_counts tf_hub_origins_count(const tf_port *port)
{
    const struct tf_port_origins *origins = port->origins;
    return (tf_origin_counts){origins->others.count, origins->idle_count, origins->guard_count};
}

static const tf_guard *own_guard(const tf_port *port, const tf_channel *channel)
{
    return tf_hub_guard_find(port, &port->origins->self, channel->object.local);
}

bool tf_port_guard_allows(const tf_port *port, const tf_channel *channel, tf_slice client_id)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard == NULL ||
           tf_guard_allows(guard, tf_guard_key_of(port->hub->hash_key, client_id), port->binding->processed(port));
}

bool tf_port_guard_lists(const tf_port *port, const tf_channel *channel, tf_slice client_id)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard != NULL && tf_guard_lists(guard, tf_guard_key_of(port->hub->hash_key, client_id));
}

bool tf_port_guard_has_overflowed(const tf_port *port, const tf_channel *channel)
{
    const tf_guard *guard = own_guard(port, channel);
    return guard != NULL && guard->overflowed;
}

static void free_guard(tf_port *port, tf_origin_guard *found)
{
    found->origin->holds--;
    port->origins->guard_count--;
    tf_guard_clear(&found->guard);
    tf_free(port->hub->config.mem, found, sizeof(*found));
}

void tf_hub_guard_release(tf_port *port, const tf_origin *origin, uint64_t channel)
{
    tf_origin_guard *found = find_guard(port, origin, channel);
    if (found == NULL || tf_guard_is_up(&found->guard)) {
        return;
    }
    tf_chain_remove(&port->origins->guards, found->hash, &found->same_hash);
    free_guard(port, found);
}

void tf_hub_origins_free(tf_port *port)
{
    if (port->origins == NULL) {
        return;
    }
    size_t position = 0;
    uint64_t key = 0;
    uint64_t value = 0;
    while (tf_map_next(&port->origins->guards, &position, &key, &value)) {
        for (tf_chain *at = tf_chain_of(value), *next = NULL; at != NULL; at = next) {
            next = at->next;
            free_guard(port, TF_CONTAINER(at, tf_origin_guard, same_hash));
        }
    }
    tf_map_clear(&port->origins->guards);
    position = 0;
    while (tf_map_next(&port->origins->others, &position, &key, &value)) {
        for (tf_chain *at = tf_chain_of(value), *next = NULL; at != NULL; at = next) {
            next = at->next;
            tf_free(port->hub->config.mem, TF_CONTAINER(at, tf_origin, same_hash), sizeof(tf_origin));
        }
    }
    tf_map_clear(&port->origins->others);
    tf_free(port->hub->config.mem, port->origins, sizeof(*port->origins));
}
