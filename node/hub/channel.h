/* The channels that a hub has in memory: those that somebody has open, is subscribed to, or writes to just now. By name,
 * bounded. What is stored in them is the store's business. Pure. Part of the hub. */
#ifndef TF_NODE_CHANNEL_H
#define TF_NODE_CHANNEL_H

#include "node/base/chain.h"
#include "node/hub/timeline.h"
#include "node/rpc/calls.h"
#include "node/rpc/handlers.h"
#include "node/store/store.h"
#include "proto/ref.h"

/* Who made a client id. A pushed message has a position, and a bridged one has not. */
typedef enum tf_id_kind { TF_ID_PUSHED, TF_ID_BRIDGED, TF_ID_GENERATED, TF_ID_CHOSEN, TF_ID_KINDS } tf_id_kind;

/* What hub_share.c found when it last looked at a channel's keys. */
typedef struct tf_share {
    uint64_t size;
    uint64_t sends_left; /* before it looks again */
    tf_time looked_at;
    tf_id_kind refused; /* of the last send that it refused */
    bool refuses[TF_ID_KINDS];
    bool is_over; /* and no send of a bridge has come since */
} tf_share;

typedef struct tf_channel {
    tf_object object;
    tf_chain same_hash;
    bool stored;  /* false: its creation is being committed */
    bool is_table;
    tf_reserve_use reserve; /* of a table's appends */
    bool is_mirror; /* as it is stored */
    bool renewing;  /* see tf_hub_renew */
    tf_refusal copy_refusal;      /* the store refused a copy or a renewal */
    struct tf_upstream *upstream; /* NULL: this node is its home */
    uint64_t copied;              /* the last seq taken from the home */
    uint64_t copy_bytes;          /* the cost of the copies that wait for their commit */
    tf_seen seen;                 /* the last result of tf_hub_copy_seen */
    uint64_t number;
    uint64_t epoch;
    uint64_t head; /* of what is committed */
    int64_t timestamp_ms;
    bool closed;
    uint64_t given; /* the last seq given to a message: head, or more while a group is with the store */
    int64_t given_ms;
    bool has_mark;
    tf_mark mark; /* the last one of its timeline, including the group with the store */
    bool deleted; /* it has given up its name, and stays only while it is in use */
    bool deleting; /* the group with the store deletes or renews it */
    bool closing; /* the group with the store closes it */
    bool refused; /* marked while a group is completed */
    uint64_t first; /* the oldest seq that is kept */
    uint64_t bytes; /* of what was kept when it was looked at last (S12), */
    uint64_t grown; /* and what came since */
    uint64_t committing_bytes;
    tf_time paced_until; /* hub_pace.c: so long its cursors may wait */
    uint64_t sampled_bytes; /* of so many messages, for estimates */
    uint64_t sampled_count;
    uint64_t last_bytes; /* of the newest message; 0: unknown */
    uint64_t trim_to; /* a trim up to it is on its way; 0: none */
    uint64_t excess_appends; /* with keep_unread: while it was above max_count */
    bool forgetting;  /* so is a forgetting of keys */
    bool mentioned;   /* somebody refers to it: a peer that has it open, or one that it was passed on to */
    uint32_t keeps_version;           /* of the rules in which `keeps` was found */
    const struct tf_retention *keeps; /* only for tf_hub_keeps */
    struct tf_pending *change; /* its creation or its end, while it waits for its commit */
    struct tf_pending *trim;   /* the trim that has gathered: it may still grow */
    size_t uses;  /* connections that have it open, subscriptions, changes that wait, that somebody refers to it */
    size_t subscriptions;
    tf_share share;
    tf_list subscribers; /* all of them */
    tf_list live; /* subscriptions that get what is committed at once */
    tf_list durables; /* positions of durable subscriptions (S10) */
    size_t new_cursors; /* those of them that the store does not have yet */
    size_t cursor_deletions; /* on their way to the store */
    size_t cursor_rewinds;   /* likewise */
    const struct tf_pending *bridge_move; /* hub_cursor.c: the furthest uncommitted cursor of a bridge, or NULL */
    tf_time evict_at;   /* hub_cursor.c: no search for the cursors of removed peers before then */
    uint64_t takeover_round; /* hub_cursor.c: the last search for takeovers that looked at it */
    size_t name_len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
} tf_channel;

typedef struct tf_channels {
    const tf_mem *mem;
    uint64_t hash_key;
    size_t max;
    size_t count; /* without tables */
    tf_map by_name; /* hash -> tf_channel, chained by same_hash */
} tf_channels;

void tf_channels_init(tf_channels *channels, const tf_mem *mem, uint64_t hash_key, size_t max);
/* All were removed. */
void tf_channels_clear(tf_channels *channels);

/* NULL when it is not in memory. */
tf_channel *tf_channels_find(const tf_channels *channels, tf_slice name);
typedef struct tf_channels_walk {
    size_t position;
    tf_chain *at;
} tf_channels_walk;

/* Iterates over the listed channels except tables, from a zeroed walk. Add and remove none meanwhile. */
tf_channel *tf_channels_next(const tf_channels *channels, tf_channels_walk *walk);
/* A new one, not stored yet, unused. TF_ERR_LIMIT_ITEMS, NOMEM. */
TF_MUST_CHECK tf_err tf_channels_add(tf_channels *channels, tf_slice name, tf_local local, tf_channel **out);
/* Marks it as deleted, which frees its name and its place. */
void tf_channels_unlist(tf_channels *channels, tf_channel *channel);
void tf_channels_remove(tf_channels *channels, tf_channel *channel);

tf_slice tf_channel_name(const tf_channel *channel);
/* Takes what the store knows of it. */
void tf_channel_load(tf_channel *channel, const tf_store_channel *stored);
/* A message of this size was appended. */
void tf_channel_sample(tf_channel *channel, uint64_t bytes);
/* About how many bytes it takes to deliver the messages from `first` to `last`, as far as they exist. */
uint64_t tf_channel_estimate(const tf_channel *channel, uint64_t first, uint64_t last);

#endif
