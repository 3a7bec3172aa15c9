/* Feeds read each channel that the routes name. Each message is decoded once, given to the retained store, and then to
 * the sessions. A feed's position is also the position of every session that has no backlog there, and is stored as
 * such. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_FEED_H
#define TF_NODE_MQTT_FEED_H

#include "node/hub/hub_history.h"
#include "node/mqtt/early_copies.h"
#include "node/mqtt/early_log.h"
#include "node/mqtt/retained/retained.h"
#include "node/mqtt/tap.h"
#include "node/mqtt/topics/message.h"

typedef struct tf_mqtt_feeds tf_mqtt_feeds;

#define TF_MQTT_FORKS_MAX 4u

/* An earlier id of a feed. Positions that were recorded under it hold up to `end`. */
typedef struct tf_mqtt_fork {
    uint64_t id;
    uint64_t end;
} tf_mqtt_fork;

/* Others only read it. */
typedef struct tf_mqtt_feed {
    tf_list_node in_feeds;
    tf_mqtt_feeds *feeds;
    tf_mqtt_tap tap;
    tf_mqtt_retained_source *source; /* NULL: it is not reading */
    size_t index;                    /* in the routes */
    uint64_t fingerprint;
    bool keeps_unread;
    bool is_latest;                        /* see tf_hub_is_latest */
    uint32_t former_eras;                  /* with keep_unread, a bit for each era that gave it other topics */
    uint64_t retained_from;                /* the retained store had all before it when the feed started */
    size_t rank;                           /* of the channel's priority; 0 is the highest */
    uint64_t id;                           /* names the channel and its epoch in records; 0: unknown */
    uint64_t next;                         /* the sessions were offered all before it */
    uint64_t cut;                          /* `next` when the current checkpoint began */
    uint64_t safe;                         /* every session with a backlog before it has a record of that */
    uint64_t saved;                        /* the position in its own record; 0: none */
    uint64_t first_done;                   /* the lowest seq given to tf_mqtt_feed_note_done since the last cut */
    uint64_t first_done_in_cut;            /* the same for the current checkpoint; for both, UINT64_MAX: none */
    uint64_t goal;                         /* see tf_mqtt_feeds_mark */
    size_t work;                           /* since the last run */
    size_t early_work;                     /* the same for early deliveries */
    tf_time checkpoint_at;                 /* not 0: only QoS 0 has passed since the cut, which can wait until then */
    tf_time retry_at;                      /* not 0: it has failed */
    uint64_t counted_from;                 /* it has itself counted the undeliverable messages from here on */
    int64_t read_ms;                       /* the timestamp of the message before `next`; 0: unknown */
    tf_history_search history;             /* has the epoch of `id` */
    tf_mqtt_fork forks[TF_MQTT_FORKS_MAX]; /* newest first */
    tf_mqtt_early_log log;
    tf_mqtt_early_log unstored_log;
    tf_mqtt_copies copies;
    bool is_woken;
    size_t name_len;
    uint8_t name[TF_CHANNEL_NAME_MAX];
} tf_mqtt_feed;

typedef struct tf_mqtt_feeds_handlers {
    /* Runs inside hub calls. Adds the number of matches to *work. False: out of memory; it is offered again. */
    bool (*message)(void *ctx, const tf_mqtt_message *message, size_t *work);
    /* The feed starts to read, and its channel ends before `end`. With `end` 0, its old positions are void instead: the
     * channel is a new one, or the feed is about to be freed. */
    void (*restart)(void *ctx, tf_mqtt_feed *feed, uint64_t end);
    void *ctx;
} tf_mqtt_feeds_handlers;

static inline tf_slice tf_mqtt_feed_name(const tf_mqtt_feed *feed)
{
    return tf_slice_of(feed->name, feed->name_len);
}

/* NULL: out of memory. */
tf_mqtt_feeds *tf_mqtt_feeds_new(tf_mqtt_broker *broker, const tf_mqtt_feeds_handlers *handlers);
void tf_mqtt_feeds_free(tf_mqtt_feeds *feeds);
/* Reads the stored positions. Call it before the first run. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_feeds_load(tf_mqtt_feeds *feeds);
tf_time tf_mqtt_feeds_run(tf_mqtt_feeds *feeds);
void tf_mqtt_feeds_reload(tf_mqtt_feeds *feeds);

/* Start with NULL. */
tf_mqtt_feed *tf_mqtt_feeds_next(const tf_mqtt_feeds *feeds, const tf_mqtt_feed *after);
/* Returns the seq before which a position that was recorded under `id` holds in this feed. 0: it does not belong to it. */
uint64_t tf_mqtt_feed_end_of(const tf_mqtt_feed *feed, uint64_t id);
/* NULL: that channel is not read any more, or was replaced. */
tf_mqtt_feed *tf_mqtt_feeds_find(const tf_mqtt_feeds *feeds, uint64_t id);

/* NULL: that channel is not read. `feeds` may be NULL. */
tf_mqtt_feed *tf_mqtt_feeds_find_named(const tf_mqtt_feeds *feeds, tf_slice channel);

/* -- QoS 0 is delivered early: see early_log.h --------------------------------------------------------------------- */

/* The seq after the channel's last committed message, as far as it is known. */
uint64_t tf_mqtt_feed_end(const tf_mqtt_feed *feed);
/* True if it may deliver a message early now that follows those before `end`. Nothing announces the change, so poll. */
bool tf_mqtt_feed_is_ready(const tf_mqtt_feed *feed, uint64_t end);
/* It has read all that is committed, or cannot read. */
bool tf_mqtt_feed_is_current(const tf_mqtt_feed *feed);
/* Delivers and retains a message that has no seq. `id` is that of its send; NULL: it will not be stored.
 * `stores_qos0` is the setting of its topic. Not for hub handlers. False: nothing was done, because memory is short or a reload has moved its topic. */
bool tf_mqtt_feed_deliver_early(tf_mqtt_feed *feed, const tf_activity *activity, const tf_mqtt_id *id,
                                bool stores_qos0);

typedef enum tf_mqtt_outcome { TF_MQTT_STORED, TF_MQTT_NOT_STORED, TF_MQTT_MAYBE_STORED } tf_mqtt_outcome;

/* The send of such a message has ended. */
void tf_mqtt_feed_settle(tf_mqtt_feed *feed, const tf_node_id *sender, tf_mqtt_id id, tf_mqtt_outcome outcome);
/* Its send has failed. True: it is the newest retained message of its topic, and will be sent again, so settle it later. */
bool tf_mqtt_feed_postpone(tf_mqtt_feed *feed, const tf_node_id *sender, tf_mqtt_id id);

/* -- positions ----------------------------------------------------------------------------------------------------- */

/* Returns a mark, which has passed once the feeds have read everything that is stored now. */
uint64_t tf_mqtt_feeds_mark(tf_mqtt_feeds *feeds);
bool tf_mqtt_feeds_have_passed(const tf_mqtt_feeds *feeds, uint64_t mark);

/* A checkpoint is a cut, then the records of all sessions that have changed, then a save. */
bool tf_mqtt_feeds_have_moved(const tf_mqtt_feeds *feeds);
void tf_mqtt_feeds_cut(tf_mqtt_feeds *feeds);
void tf_mqtt_feeds_end_cut(tf_mqtt_feeds *feeds);
/* A durable session no longer waits for this message. Its record says so only after the next checkpoint. */
void tf_mqtt_feed_note_done(tf_mqtt_feed *feed, uint64_t seq);
/* The first seq that the feed, or a session that is done with it, would read again after a crash. */
uint64_t tf_mqtt_feed_replay_start(const tf_mqtt_feed *feed);
/* The next save writes all positions. */
void tf_mqtt_feeds_rewrite(tf_mqtt_feeds *feeds);
/* Writes the positions of the last checkpoint, or removes them if no session needs them. An error is the records'. */
TF_MUST_CHECK tf_err tf_mqtt_feeds_save(tf_mqtt_feeds *feeds, bool are_needed);

/* These return false for a message that is invalid or has expired. *out is valid until the next call of either. */
bool tf_mqtt_feed_decode(tf_mqtt_feed *feed, const tf_activity *activity, tf_mqtt_message *out);
bool tf_mqtt_feeds_decode_retained(tf_mqtt_feeds *feeds, const tf_mqtt_retained_message *kept, tf_mqtt_message *out);
/* False if the messages of such a gap have expired, or are superseded. */
bool tf_mqtt_feed_is_loss(const tf_mqtt_feed *feed, tf_gap_reason reason);
/* Iterates over the forms that earlier [topic] sections would give a message under keep_unread, from *era = 0. It also
 * ends the validity of earlier results. */
bool tf_mqtt_feed_next_former(tf_mqtt_feed *feed, const tf_activity *activity, size_t *era, tf_mqtt_message *out);

#endif
