#include "node/hub/hub_quota.h"

#include <xxhash.h>

#include "node/base/pattern.h"
#include "node/hub/hub_internal.h"
#include "node/hub/hub_retention.h"

#define STALE_MAX 1024u /* deleted channels that stay counted, beyond as many as there are stored ones */

typedef struct counted {
    struct counted *next;
    size_t len;
    uint8_t name[];
} counted;

typedef struct owner {
    counted *first;
    size_t count;
} owner;

static uint64_t hash_of(tf_slice text, uint64_t seed)
{
    return XXH3_64bits_withSeed(text.data, text.len, seed);
}

void tf_hub_quota_init(tf_hub_quota *quota, const tf_hub *hub)
{
    quota->position = 0;
    tf_map_init(&quota->owners, hub->config.mem, hub->hash_key);
    tf_map_init(&quota->channels, hub->config.mem, hub->hash_key);
}

void tf_hub_quota_clear(tf_hub_quota *quota, const tf_hub *hub)
{
    uint64_t hash = 0;
    uint64_t value = 0;
    for (size_t at = 0; tf_map_next(&quota->owners, &at, &hash, &value);) {
        owner *o = (owner *)(uintptr_t)value;
        for (counted *c = o->first, *next = NULL; c != NULL; c = next) {
            next = c->next;
            tf_free(hub->config.mem, c, sizeof(*c) + c->len);
        }
        tf_free(hub->config.mem, o, sizeof(*o));
    }
    tf_map_clear(&quota->owners);
    tf_map_clear(&quota->channels);
    quota->position = 0;
}

/* 0: the channel is not counted. */
static uint32_t limit_of(const tf_hub *hub, tf_slice channel, uint64_t *owner_hash)
{
    const tf_retention *rule = tf_hub_retention_of(hub, channel);
    tf_slice peer;
    if (rule == NULL || rule->max_channels == 0 || tf_name_is_archive(channel) ||
        !tf_rule_pattern_matches(rule->pattern, channel, &peer)) {
        return 0;
    }
    *owner_hash = hash_of(peer, hash_of(rule->pattern, hub->hash_key));
    return rule->max_channels;
}

/* Made if there is none. NULL: no memory. */
static owner *get_owner(tf_hub_quota *quota, const tf_hub *hub, uint64_t hash)
{
    uint64_t value = 0;
    if (tf_map_get(&quota->owners, hash, &value)) {
        return (owner *)(uintptr_t)value;
    }
    owner *o = tf_alloc(hub->config.mem, sizeof(*o));
    if (o == NULL || tf_map_put(&quota->owners, hash, (uintptr_t)o) != TF_OK) {
        tf_free(hub->config.mem, o, sizeof(*o));
        return NULL;
    }
    *o = (owner){0};
    return o;
}

static tf_err add(tf_hub_quota *quota, const tf_hub *hub, owner *o, tf_slice channel)
{
    uint64_t hash = hash_of(channel, hub->hash_key);
    if (tf_map_get(&quota->channels, hash, NULL)) {
        return TF_OK;
    }
    counted *c = o == NULL ? NULL : tf_alloc(hub->config.mem, sizeof(*c) + channel.len);
    if (c == NULL || tf_map_put(&quota->channels, hash, 0) != TF_OK) {
        tf_free(hub->config.mem, c, sizeof(*c) + channel.len);
        return TF_ERR_NOMEM;
    }
    *c = (counted){.next = o->first, .len = channel.len};
    memcpy(c->name, channel.data, channel.len);
    o->first = c;
    o->count++;
    return TF_OK;
}

static tf_err catch_up(tf_hub_quota *quota, const tf_hub *hub)
{
    tf_store_stats stats;
    tf_store_channel stored;
    uint64_t hash = 0;
    hub->store.table->get_stats(hub->store.ctx, &stats);
    /* Channels in memory include those that are being created. */
    if (quota->channels.count > 2 * (stats.channels + hub->channels.count) + STALE_MAX) {
        tf_hub_quota_clear(quota, hub);
    }
    for (uint64_t at = quota->position; hub->store.table->channel_next(hub->store.ctx, &at, &stored);) {
        if (limit_of(hub, stored.name, &hash) > 0 &&
            add(quota, hub, get_owner(quota, hub, hash), stored.name) != TF_OK) {
            return TF_ERR_NOMEM;
        }
        quota->position = at;
    }
    return TF_OK;
}

/* Also while it is being created, or the store cannot tell. */
static bool exists(const tf_hub *hub, tf_slice name)
{
    const tf_channel *channel = tf_channels_find(&hub->channels, name);
    tf_store_channel stored;
    return (channel != NULL && channel->change != NULL) ||
           hub->store.table->channel_find(hub->store.ctx, name, &stored) != TF_ERR_CLOSED;
}

static void drop_deleted(tf_hub_quota *quota, const tf_hub *hub, owner *o)
{
    for (counted **at = &o->first; *at != NULL;) {
        counted *c = *at;
        if (exists(hub, tf_slice_of(c->name, c->len))) {
            at = &c->next;
            continue;
        }
        *at = c->next;
        o->count--;
        (void)tf_map_remove(&quota->channels, hash_of(tf_slice_of(c->name, c->len), hub->hash_key));
        tf_free(hub->config.mem, c, sizeof(*c) + c->len);
    }
}

tf_err tf_hub_quota_admit(tf_hub_quota *quota, const tf_hub *hub, tf_slice channel)
{
    uint64_t hash = 0;
    uint32_t limit = limit_of(hub, channel, &hash);
    if (limit == 0) {
        return TF_OK;
    }
    owner *o = catch_up(quota, hub) == TF_OK ? get_owner(quota, hub, hash) : NULL;
    if (o == NULL) {
        return TF_ERR_NOMEM;
    }
    if (o->count >= limit) {
        drop_deleted(quota, hub, o);
    }
    return o->count >= limit ? TF_ERR_LIMIT_ITEMS : add(quota, hub, o, channel);
}
