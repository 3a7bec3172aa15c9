/* Copies of queued messages that retention deletes from their channel. A copy is shared by all who are owed it, and names
 * none of them: like a message of the channel, it goes to the sessions whose position and filters cover it. The copies
 * are in memory and, for persistent sessions, in records. Pure. */
#ifndef TF_NODE_MQTT_BACKLOG_SHELF_H
#define TF_NODE_MQTT_BACKLOG_SHELF_H

#include "node/mqtt/feed.h"
#include "proto/map.h"

#define TF_MQTT_COPY_OVERHEAD 256u /* about its size in memory and in a record, without the message */

/* The copies of all channels. */
typedef struct tf_mqtt_shelves {
    tf_mqtt_broker *broker;
    tf_list unwritten;
    tf_list unused; /* the oldest first */
} tf_mqtt_shelves;

/* The copies of one channel. */
typedef struct tf_mqtt_shelf {
    tf_mqtt_shelves *shelves;
    tf_mqtt_feed *feed;
    tf_map by_seq;
    size_t count;
    uint64_t floor;    /* a requested trim has deleted all before it */
    tf_list unclaimed; /* loaded copies for which a pass may yet find holders */
} tf_mqtt_shelf;

/* Others only read it. */
typedef struct tf_mqtt_shelved {
    tf_list_node in_unwritten;
    tf_list_node in_unused; /* or unclaimed */
    tf_mqtt_shelf *shelf;
    uint64_t feed_id; /* in its record; 0: it has none */
    size_t holders;
    tf_time unused_since;
    tf_stored stored;
    uint8_t bytes[];
} tf_mqtt_shelved;

/* Finds the shelf of a feed, or makes it. NULL: out of memory. */
typedef tf_mqtt_shelf *tf_mqtt_shelf_of(void *ctx, tf_mqtt_feed *feed);

void tf_mqtt_shelves_init(tf_mqtt_shelves *shelves, tf_mqtt_broker *broker);
/* Reads this relay's records, after the feeds' positions. The copies start unclaimed. TF_ERR_NOMEM: call it again. */
TF_MUST_CHECK tf_err tf_mqtt_shelves_load(tf_mqtt_shelves *shelves, const tf_mqtt_feeds *feeds,
                                          tf_mqtt_shelf_of *shelf_of, void *ctx);
/* Writes records, and removes the copies that have been unused for a while. Returns its next deadline. */
tf_time tf_mqtt_shelves_run(tf_mqtt_shelves *shelves);
/* Whether so many more bytes fit the total limit. Unused copies are removed to make room. */
bool tf_mqtt_shelves_have_room(tf_mqtt_shelves *shelves, uint64_t size);

void tf_mqtt_shelf_init(tf_mqtt_shelf *shelf, tf_mqtt_shelves *shelves, tf_mqtt_feed *feed);
/* Frees the copies and keeps their records. */
void tf_mqtt_shelf_clear(tf_mqtt_shelf *shelf);
/* NULL: there is none. */
tf_mqtt_shelved *tf_mqtt_shelf_find(const tf_mqtt_shelf *shelf, uint64_t seq);
/* Iterates in no order, from *position = 0. Add and remove none meanwhile. */
tf_mqtt_shelved *tf_mqtt_shelf_next(const tf_mqtt_shelf *shelf, size_t *position);
/* The seqs of all copies in order, as `count` numbers for the caller to free. It has copies. NULL: out of memory. */
uint64_t *tf_mqtt_shelf_list(const tf_mqtt_shelf *shelf);
/* Makes an unused copy. NULL: out of memory. */
tf_mqtt_shelved *tf_mqtt_shelf_add(tf_mqtt_shelf *shelf, const tf_stored *stored);
/* Adds another relay's copies as unclaimed ones. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_shelf_adopt(tf_mqtt_shelf *shelf, uint64_t relay);
/* The unclaimed copies become unused. */
void tf_mqtt_shelf_end_claims(tf_mqtt_shelf *shelf);
/* Removes the copies without holders that are not from `first` to before `end`, with their records. */
void tf_mqtt_shelf_keep_only(tf_mqtt_shelf *shelf, uint64_t first, uint64_t end);
/* Writes again the records that have an earlier id of the feed. */
void tf_mqtt_shelf_follow_feed(tf_mqtt_shelf *shelf);
/* The records may be gone. Each is written again when its copy has a holder. */
void tf_mqtt_shelf_rewrite(tf_mqtt_shelf *shelf);

/* What a message counts for in the total limit. */
uint64_t tf_mqtt_shelved_size(const tf_stored *stored);
void tf_mqtt_shelved_hold(tf_mqtt_shelved *copy, bool needs_record);
void tf_mqtt_shelved_release(tf_mqtt_shelved *copy);

#endif
