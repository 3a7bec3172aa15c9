/* How much of the store its channels take. Messages are counted by the store. Deduplication keys outlive them, and cost
 * a lookup, so they are measured in the background where enough has changed. */
#ifndef TF_ROOM_SIZES_H
#define TF_ROOM_SIZES_H

#include "node/room/room.h"
#include "node/runtime/inspect.h"
#include "node/runtime/loop.h"

/* To be embedded. It must not move. The maps are by channel number. */
typedef struct tf_sizes {
    const tf_room_config *config;
    tf_node_view view;
    tf_timer timer;
    tf_map key_bytes;
    tf_map progress; /* this and the next: of the channel when it was measured */
    tf_map keys_since;
    uint64_t all_key_bytes;
    uint64_t step;     /* of progress, after which a channel is measured again */
    uint64_t position; /* of the walk */
    uint64_t walked_key_bytes;
    tf_time walk_at; /* TF_NEVER: it is under way; 0: there was none */
} tf_sizes;

/* Borrows the configuration. */
void tf_sizes_start(tf_sizes *sizes, const tf_room_config *config);
void tf_sizes_stop(tf_sizes *sizes);
/* Stops measuring, and forgets the keys. It may be used again. */
void tf_sizes_clear(tf_sizes *sizes);
/* Call it after each run of the hub while keys matter. The keys of a channel may be off by `tolerance` bytes. */
void tf_sizes_update(tf_sizes *sizes, uint64_t tolerance);

/* What a message takes beyond its bytes. */
uint64_t tf_sizes_overhead(const tf_store *store);
uint64_t tf_sizes_of_messages(const tf_store *store, const tf_store_channel *channel);
/* As far as that does not include them. */
uint64_t tf_sizes_of_keys(const tf_sizes *sizes, uint64_t channel);
/* Both, for all channels. It takes constant time. */
uint64_t tf_sizes_of_store(const tf_sizes *sizes);

#endif
