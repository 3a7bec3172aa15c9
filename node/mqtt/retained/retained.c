/* A checkpoint writes the topics that have changed, and then the positions that the channels had when it began. A stored
 * topic may therefore be newer than its channel's position, and a replay from there still ends at the right messages.
 *
 * In an embedded store the table drops the topics' records from its memory. To compact it, a checkpoint writes all topics.
 * In a shared store each relay writes its own checkpoints, and takes over those of another relay that is further. */
#include "node/mqtt/retained/retained.h"

#include "node/hub/hub_retention.h"
#include "node/hub/hub_table.h"
#include "node/mqtt/codec/topic.h"
#include "node/mqtt/records/records.h"
#include "node/mqtt/retained/retained_set.h"
#include "node/mqtt/topics/routes.h"
#include "proto/wire.h"

#define PERIOD (60 * TF_SECOND)
#define RETRY (200 * TF_MS)
#define SWEEP_PAUSE TF_SECOND
#define ADOPTION_WAIT (30 * TF_SECOND)   /* for the checkpoint of the relay that has trimmed; it may have no listener */
#define FULL_RETRIES 4u                  /* of a checkpoint, before a full store is trimmed without it */
#define BACKLOG ((size_t)1 << 19)        /* what the records send at once */
#define MESSAGE_COST 256u                /* of replaying one, in bytes */
#define REPLAY_USUAL ((uint64_t)4 << 20) /* a position alone is written after this much, within PERIOD */
#define REPLAY_MAX ((uint64_t)64 << 20)  /* and after this much at once */

struct tf_mqtt_retained_source {
    tf_list_node in_sources;
    tf_mqtt_retained *retained;
    uint64_t epoch;
    uint64_t next;
    uint64_t saved;     /* the committed checkpoint is right up to here */
    uint64_t saving;    /* of the one being written; 0: it has none for this channel */
    uint64_t replay;    /* the cost of what has passed since a checkpoint began */
    uint64_t trim_wish; /* a trim before this seq is held back; 0: none */
    uint64_t wished_at; /* in retries of the records */
    uint64_t forced;    /* a trim up to here may go without a checkpoint */
    uint64_t gap_end;   /* messages from gap_start up to here were trimmed unread; 0: none */
    uint64_t gap_start;
    tf_time gap_deadline;
    bool has_changes; /* since a checkpoint began */
    bool saves_changes;
    bool is_attached;
    bool is_gone;
    tf_slice channel;
    uint8_t name[TF_CHANNEL_NAME_MAX];
};

typedef tf_mqtt_retained_source source;

typedef enum phase { PHASE_LOADING, PHASE_IDLE, PHASE_WRITING, PHASE_COMMITTING } phase;

struct tf_mqtt_retained {
    tf_mqtt_broker *broker;
    tf_mqtt_records *records;
    tf_mqtt_retained_set *set;
    tf_list sources;
    phase phase;
    tf_list changed; /* held topics, for the next checkpoint */
    tf_list writing; /* for the current one */
    tf_mqtt_waiter commit;
    tf_time loaded_at;
    tf_time checkpoint_at;
    uint64_t expires_ms;    /* no message expires earlier */
    uint64_t clock_version; /* of the hub, at the last sweep */
    tf_time sweep_at;       /* not before */
    bool has_checked_senders;
    bool is_rewriting; /* the checkpoint has all topics */
    size_t backlog;    /* of the records, after the last run */
    tf_trim_hold hold;
};

/* Reads records: all of this relay, or those of another relay for one channel. */
typedef struct reading {
    tf_mqtt_retained *retained;
    source *only;
    uint64_t relay;
    uint64_t best_relay;
    uint64_t best_next;
} reading;

/* -- channels ------------------------------------------------------------------------------------------------------ */

static source *next_source(const tf_mqtt_retained *r, const source *after)
{
    tf_list_node *next = after == NULL ? r->sources.head.next : after->in_sources.next;
    return next == &r->sources.head ? NULL : TF_CONTAINER(next, source, in_sources);
}

static source *find_source(const tf_mqtt_retained *r, tf_slice channel)
{
    source *s = next_source(r, NULL);
    while (s != NULL && !tf_slice_eq(s->channel, channel)) {
        s = next_source(r, s);
    }
    return s;
}

/* Sources are few, because each was named by a [topic] section, and stay until the end. NULL: out of memory. */
static source *source_of(tf_mqtt_retained *r, tf_slice channel)
{
    source *s = find_source(r, channel);
    if (s == NULL && (s = tf_alloc(r->broker->mem, sizeof(*s))) != NULL) {
        *s = (source){.retained = r, .next = 1, .saved = 1, .channel = tf_slice_of(s->name, channel.len)};
        memcpy(s->name, channel.data, channel.len);
        tf_list_append(&r->sources, &s->in_sources);
    }
    return s;
}

static bool is_read(const tf_mqtt_retained *r, tf_slice channel)
{
    size_t index = 0;
    return tf_mqtt_routes_find_channel(r->broker->routes, channel, &index);
}

static bool is_saved(const source *s)
{
    return !s->has_changes && !s->saves_changes;
}

static void checkpoint_by(tf_mqtt_retained *r, tf_time delay)
{
    if (r->broker->now + delay < r->checkpoint_at) {
        r->checkpoint_at = r->broker->now + delay;
        tf_mqtt_wake(r->broker);
    }
}

/* -- topics -------------------------------------------------------------------------------------------------------- */

static void leave_changes(tf_mqtt_retained *r, tf_mqtt_kept *kept)
{
    tf_list_remove(&kept->in_changes);
    tf_mqtt_kept_release(r->set, kept);
}

/* Whether an older message for a topic of this channel may yet come: by an adoption, or from its former channel. */
static bool expects_older(const source *s)
{
    return s->gap_end != 0 || tf_mqtt_routes_have_past(s->retained->broker->routes);
}

/* The caller holds the topic. A cleared one without a record is forgotten, unless that could bring it back. */
static void note_change(tf_mqtt_retained *r, tf_mqtt_kept *kept)
{
    bool is_listed = tf_list_has(&kept->in_changes);
    bool matters = kept->message != NULL || kept->has_record || expects_older(kept->source);
    if (matters && !is_listed) {
        kept->holds++;
        tf_list_append(&r->changed, &kept->in_changes);
    } else if (!matters && is_listed) {
        leave_changes(r, kept);
    }
    if (is_saved(kept->source) && !tf_hub_is_shared(r->broker->hub)) {
        kept->source->saved = kept->source->next;
    }
    kept->source->has_changes = true;
    checkpoint_by(r, PERIOD);
}

static void drop(tf_mqtt_retained *r, tf_mqtt_kept *kept)
{
    tf_mqtt_kept_clear(r->set, kept);
    note_change(r, kept);
}

int64_t tf_mqtt_retained_expiry(const tf_mqtt_retained_message *message, const tf_mqtt_broker *broker)
{
    const int64_t expires_ms = (int64_t)message->expires_ms;
    return message->is_resumed ? tf_hub_resumed_expiry(broker->hub, expires_ms)
                               : tf_expiry_shift(expires_ms, tf_hub_stepped(broker->hub));
}

/* Without `keeps` the message clears its topic. */
static tf_err apply(source *s, tf_mqtt_kept *kept, tf_mqtt_retained_message message, uint64_t epoch, bool keeps)
{
    tf_mqtt_retained *r = s->retained;
    message.channel = s->channel;
    if (!keeps) {
        tf_mqtt_kept_replace(r->set, kept);
    } else if (tf_mqtt_kept_put(r->set, kept, &message) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    kept->source = s;
    kept->is_unstored = false;
    kept->epoch = epoch;
    kept->seq = message.seq;
    kept->timestamp_ms = message.timestamp_ms;
    const uint64_t expires_ms = (uint64_t)tf_mqtt_retained_expiry(&message, r->broker);
    if (keeps && expires_ms != 0 && expires_ms < r->expires_ms) {
        r->expires_ms = expires_ms;
        tf_mqtt_wake(r->broker);
    }
    return TF_OK;
}

/* Several channels can hold one topic, and only their timestamps order them. A time in the future orders nothing. */
static bool is_outdated(const source *s, const tf_mqtt_kept *kept, const tf_mqtt_retained_message *m, uint64_t epoch)
{
    if (kept->source == s) {
        return kept->epoch == s->epoch && (epoch != s->epoch || m->seq <= kept->seq);
    }
    const tf_hub *hub = s->retained->broker->hub;
    const uint64_t future_ms = (uint64_t)(tf_hub_store_time(hub, tf_hub_wall(hub)) + TF_CLOCK_STEP_MS);
    const bool was_ahead = kept->timestamp_ms > future_ms && m->timestamp_ms <= future_ms;
    return kept->source == NULL ? kept->message != NULL : kept->timestamp_ms > m->timestamp_ms && !was_ahead;
}

static bool is_of_removed_peer(const tf_mqtt_retained *r, tf_slice topic, size_t prefix_len)
{
    return tf_mqtt_routes_is_removed(r->broker->routes, tf_slice_of(topic.data, prefix_len));
}

static tf_err take(source *s, const tf_mqtt_retained_message *message, bool is_early)
{
    tf_mqtt_retained *r = s->retained;
    tf_mqtt_kept *kept = tf_mqtt_kept_hold(r->set, message->topic);
    tf_err err = kept == NULL ? TF_ERR_NOMEM : TF_OK;
    if (err == TF_OK && (is_early || !is_outdated(s, kept, message, s->epoch))) {
        const bool is_unstored = is_early && !tf_hub_is_shared(r->broker->hub);
        const bool owes_clearing = is_unstored && kept->message != NULL;
        bool keeps = (message->body.len > 0 || owes_clearing) && !tf_mqtt_retained_has_expired(message, r->broker);
        keeps = keeps && !is_of_removed_peer(r, message->topic, message->prefix_len) &&
                tf_mqtt_kept_admit(r->set, kept, message);
        bool changes = keeps || kept->message != NULL || expects_older(s);
        err = changes ? apply(s, kept, *message, s->epoch, keeps) : TF_OK;
        if (changes && err == TF_OK) {
            kept->is_unstored = is_unstored;
            note_change(r, kept);
        }
    }
    tf_mqtt_kept_release(r->set, kept);
    return err;
}

tf_err tf_mqtt_retained_take(source *s, const tf_mqtt_retained_message *message)
{
    return take(s, message, false);
}

tf_err tf_mqtt_retained_take_early(source *s, const tf_mqtt_retained_message *message)
{
    return take(s, message, true);
}

/* It keeps its serial, because walks that began after its delivery must still find it. */
tf_err tf_mqtt_retained_confirm(source *s, const tf_mqtt_retained_message *message)
{
    tf_mqtt_kept *kept = tf_mqtt_kept_hold(s->retained->set, message->topic);
    tf_err err = kept == NULL ? TF_ERR_NOMEM : TF_OK;
    if (err == TF_OK && kept->source == s) {
        const uint64_t serial = kept->serial;
        err = apply(s, kept, *message, s->epoch, kept->message != NULL && message->body.len > 0);
        kept->serial = serial;
        note_change(s->retained, kept);
    }
    tf_mqtt_kept_release(s->retained->set, kept);
    return err;
}

void tf_mqtt_retained_each_unstored(tf_mqtt_retained *r, tf_mqtt_retained_visit *visit, void *ctx)
{
    for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL;) {
        if (kept->message != NULL && kept->is_unstored && kept->source->is_attached) { /* or it may be outdated */
            const tf_mqtt_retained_message message = tf_mqtt_kept_read(r->set, kept);
            visit(ctx, &message);
        }
    }
}

tf_err tf_mqtt_retained_set_own(tf_mqtt_retained *r, const tf_mqtt_retained_message *message)
{
    tf_mqtt_kept *kept = tf_mqtt_kept_hold(r->set, message->topic);
    tf_err err = kept == NULL ? TF_ERR_NOMEM : TF_OK;
    if (err == TF_OK && message->body.len == 0) {
        tf_mqtt_kept_clear(r->set, kept);
    } else if (err == TF_OK) {
        err = tf_mqtt_kept_put(r->set, kept, message);
    }
    tf_mqtt_kept_release(r->set, kept);
    return err;
}

void tf_mqtt_retained_check_senders(tf_mqtt_retained *r)
{
    r->has_checked_senders = false;
    tf_mqtt_wake(r->broker);
}

/* The checkpoint comes at once, because the name may be given to a successor. */
static void check_senders(tf_mqtt_retained *r)
{
    if (r->has_checked_senders || !tf_mqtt_routes_are_ready(r->broker->routes)) {
        return;
    }
    r->has_checked_senders = true;
    for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL;) {
        if (kept->message != NULL && is_of_removed_peer(r, tf_mqtt_kept_topic(kept), kept->message->prefix_len)) {
            drop(r, kept);
            checkpoint_by(r, 0);
        }
    }
}

/* Records have the expiry by the wall clock, so a step changes them. */
static void check_expiry(tf_mqtt_retained *r, tf_mqtt_kept *kept, bool has_stepped)
{
    const tf_mqtt_retained_message message = tf_mqtt_kept_read(r->set, kept);
    const uint64_t expires_ms = (uint64_t)tf_mqtt_retained_expiry(&message, r->broker);
    if (expires_ms <= (uint64_t)r->broker->wall_ms) {
        drop(r, kept);
        return;
    }
    if (expires_ms < r->expires_ms) {
        r->expires_ms = expires_ms;
    }
    if (has_stepped) {
        note_change(r, kept);
        checkpoint_by(r, 0);
    }
}

static tf_time sweep(tf_mqtt_retained *r)
{
    const tf_mqtt_broker *broker = r->broker;
    const bool has_stepped = r->clock_version != tf_hub_clock_version(broker->hub);
    if (has_stepped || (r->expires_ms <= (uint64_t)broker->wall_ms && broker->now >= r->sweep_at)) {
        r->clock_version = tf_hub_clock_version(broker->hub);
        r->expires_ms = UINT64_MAX;
        r->sweep_at = broker->now + SWEEP_PAUSE;
        for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL;) {
            if (kept->message != NULL && kept->message->expires_ms != 0) {
                check_expiry(r, kept, has_stepped);
            }
        }
    }
    if (r->expires_ms == UINT64_MAX) {
        return TF_NEVER;
    }
    uint64_t left_ms = r->expires_ms > (uint64_t)broker->wall_ms ? r->expires_ms - (uint64_t)broker->wall_ms : 0;
    return tf_time_max(r->sweep_at, broker->now + tf_time_min(left_ms, PERIOD / TF_MS) * TF_MS);
}

/* -- records ------------------------------------------------------------------------------------------------------- */

static tf_err write_topic(const tf_mqtt_retained *r, const tf_mqtt_kept *kept)
{
    const tf_slice topic = tf_mqtt_kept_topic(kept);
    uint8_t head[TF_CHANNEL_NAME_MAX + TF_NODE_ID_LEN + 64];
    tf_writer w;
    if (kept->message == NULL) {
        return kept->has_record ? tf_mqtt_records_remove(r->records, TF_MQTT_RECORD_RETAINED, topic) : TF_OK;
    }
    const tf_mqtt_retained_message message = tf_mqtt_kept_read(r->set, kept);
    const tf_mqtt_retained_message *m = &message;
    tf_wr_init(&w, head, sizeof(head));
    tf_wr_var(&w, m->channel.len);
    tf_wr_bytes(&w, m->channel);
    tf_wr_u64(&w, kept->epoch);
    tf_wr_u64(&w, kept->is_unstored ? 0 : m->seq);
    tf_wr_bytes(&w, tf_slice_of(m->sender.bytes, TF_NODE_ID_LEN));
    tf_wr_u64(&w, m->timestamp_ms);
    tf_wr_u64(&w, (uint64_t)tf_mqtt_retained_expiry(m, r->broker));
    tf_wr_u8(&w, m->qos);
    tf_wr_var(&w, m->prefix_len);
    tf_wr_var(&w, m->meta.len);
    const tf_slice parts[] = {tf_slice_of(head, tf_wr_len(&w)), m->meta, m->body};
    return tf_mqtt_records_put_parts(r->records, TF_MQTT_RECORD_RETAINED, topic, parts, 3);
}

/* False: it is malformed. */
static bool parse_topic(tf_slice topic, tf_slice value, tf_mqtt_retained_message *m, uint64_t *epoch)
{
    tf_reader r;
    tf_rd_init(&r, value);
    *m = (tf_mqtt_retained_message){.topic = topic, .channel = tf_rd_bytes(&r, tf_rd_len(&r, TF_CHANNEL_NAME_MAX))};
    *epoch = tf_rd_u64(&r);
    m->seq = tf_rd_u64(&r);
    tf_slice sender = tf_rd_bytes(&r, TF_NODE_ID_LEN);
    m->timestamp_ms = tf_rd_u64(&r);
    m->expires_ms = tf_rd_u64(&r);
    m->qos = (uint8_t)tf_rd_len(&r, 2);
    m->prefix_len = tf_rd_len(&r, topic.len < UINT16_MAX ? topic.len : UINT16_MAX);
    m->meta = tf_rd_bytes(&r, tf_rd_len(&r, TF_META_MAX));
    m->body = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || !tf_channel_name_is_valid(m->channel) || topic.len > UINT16_MAX ||
        !tf_mqtt_topic_is_valid(topic)) {
        return false;
    }
    memcpy(m->sender.bytes, sender.data, TF_NODE_ID_LEN);
    return m->body.len > 0 || m->seq == 0;
}

static tf_err write_position(const tf_mqtt_retained *r, const source *s)
{
    uint8_t value[16];
    tf_writer w;
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_u64(&w, s->epoch);
    tf_wr_u64(&w, s->saving);
    return s->is_gone ? tf_mqtt_records_remove(r->records, TF_MQTT_RECORD_CHECKPOINT, s->channel)
                      : tf_mqtt_records_put(r->records, TF_MQTT_RECORD_CHECKPOINT, s->channel, tf_slice_of(value, 16));
}

/* 0: it is malformed. */
static uint64_t parse_position(tf_slice value, uint64_t *epoch)
{
    tf_reader r;
    tf_rd_init(&r, value);
    *epoch = tf_rd_u64(&r);
    uint64_t next = tf_rd_u64(&r);
    return tf_rd_end(&r) == TF_OK && next <= INT64_MAX ? next : 0;
}

/* The limits do not apply, so that lowering one loses nothing. */
static tf_err read_topic(void *ctx, tf_slice topic, tf_slice value)
{
    const reading *from = ctx;
    tf_mqtt_retained *r = from->retained;
    tf_mqtt_retained_message m;
    uint64_t epoch = 0;
    if (!parse_topic(topic, value, &m, &epoch) ||
        (from->only != NULL && !tf_slice_eq(m.channel, from->only->channel))) {
        return TF_OK;
    }
    source *s = from->only != NULL ? from->only : source_of(r, m.channel);
    tf_mqtt_kept *kept = s != NULL ? tf_mqtt_kept_hold(r->set, topic) : NULL;
    if (kept == NULL) {
        return TF_ERR_NOMEM;
    }
    const int64_t saved_ms = (int64_t)m.expires_ms;
    m.is_resumed = saved_ms != 0;
    bool is_news = !is_outdated(s, kept, &m, epoch);
    tf_err err = is_news ? apply(s, kept, m, epoch, true) : TF_OK;
    kept->is_unstored = m.seq == 0 && !tf_hub_is_shared(r->broker->hub);
    kept->is_marked = from->only != NULL;
    kept->has_record = kept->has_record || from->only == NULL;
    if (is_news && err == TF_OK && (from->only != NULL || tf_mqtt_retained_expiry(&m, r->broker) != saved_ms)) {
        note_change(r, kept);
    }
    tf_mqtt_kept_release(r->set, kept);
    return err;
}

static tf_err read_position(void *ctx, tf_slice channel, tf_slice value)
{
    uint64_t epoch = 0;
    uint64_t next = parse_position(value, &epoch);
    if (next == 0 || !tf_channel_name_is_valid(channel)) {
        return TF_OK;
    }
    source *s = source_of(ctx, channel);
    if (s == NULL) {
        return TF_ERR_NOMEM;
    }
    s->epoch = epoch;
    s->next = s->saved = next;
    return TF_OK;
}

/* -- other relays -------------------------------------------------------------------------------------------------- */

static tf_err compare_position(void *ctx, tf_slice channel, tf_slice value)
{
    (void)channel;
    reading *from = ctx;
    uint64_t epoch = 0;
    uint64_t next = parse_position(value, &epoch);
    if (epoch == from->only->epoch && next > from->best_next) {
        from->best_next = next;
        from->best_relay = from->relay;
    }
    return TF_OK;
}

/* Takes the messages of the relay whose checkpoint is furthest, if it is beyond *next, and moves *next there. */
static tf_err adopt(source *s, uint64_t *next)
{
    tf_mqtt_retained *r = s->retained;
    reading from = {.retained = r, .only = s, .best_next = *next};
    tf_err err = tf_mqtt_records_find_others(r->records, TF_MQTT_RECORD_CHECKPOINT, s->channel, &from.relay,
                                             compare_position, &from);
    if (err != TF_OK || from.best_next == *next) {
        return err;
    }
    err = tf_mqtt_records_each_of(r->records, from.best_relay, TF_MQTT_RECORD_RETAINED, read_topic, &from);
    for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL; kept->is_marked = false) {
        bool is_covered = kept->source == s && (kept->epoch != s->epoch || kept->seq < from.best_next);
        if (err == TF_OK && is_covered && !kept->is_marked && kept->message != NULL) {
            drop(r, kept);
        }
    }
    *next = err == TF_OK ? from.best_next : *next;
    tf_mqtt_retained_check_senders(r);
    return err;
}

/* The relay that has trimmed wrote its checkpoint first, but this one may not have read that yet. */
static void fill_gap(source *s)
{
    if (s->gap_end != 0 && adopt(s, &s->gap_start) == TF_OK &&
        (s->gap_start >= s->gap_end || s->retained->broker->now >= s->gap_deadline)) {
        s->gap_end = 0;
    }
}

/* The records cannot be far behind shortly after they were loaded. */
static tf_time adoption_wait(const tf_mqtt_retained *r)
{
    return tf_time_min(ADOPTION_WAIT, r->broker->now - r->loaded_at + 2 * TF_SECOND);
}

/* -- feeds --------------------------------------------------------------------------------------------------------- */

static void restart(source *s, uint64_t epoch)
{
    s->epoch = epoch;
    s->next = s->saved = 1;
    s->saving = s->saving != 0 ? 1 : 0;
    s->trim_wish = s->trim_wish != 0 ? 1 : 0; /* it trims nothing, but a waiting request is tried again */
    s->gap_end = s->forced = 0;
}

static void forget(source *s)
{
    tf_mqtt_retained *r = s->retained;
    bool has_records = s->saved > 1 || s->saving != 0;
    restart(s, 0);
    tf_mqtt_retained_set_forget_replaced(r->set);
    for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL;) {
        if (kept->source == s && kept->message != NULL) {
            drop(r, kept);
        }
    }
    s->is_gone = true;
    s->has_changes = s->has_changes || has_records;
    checkpoint_by(r, 0);
}

/* A new epoch that was not carried keeps the messages and replays the channel. Returns its first seq. */
static uint64_t follow_epoch(source *s)
{
    tf_store_channel stored;
    if (tf_hub_find_stored(s->retained->broker->hub, s->channel, &stored) != TF_OK) {
        return 1;
    }
    if (stored.epoch != s->epoch) {
        uint64_t wish = s->epoch == 0 && !s->is_gone ? s->trim_wish : 0;
        restart(s, stored.epoch);
        s->trim_wish = wish != 0 ? wish : s->trim_wish;
    }
    s->is_gone = false;
    return stored.first;
}

/* The topics keep their old epoch, so any message that follows replaces them. */
void tf_mqtt_retained_carry(tf_mqtt_retained *r, const tf_channel *channel, uint64_t old_epoch, uint64_t end)
{
    source *s = find_source(r, tf_channel_name(channel));
    if (s != NULL && s->epoch == old_epoch && s->gap_end == 0) {
        uint64_t next = s->next < end ? s->next : end;
        restart(s, channel->epoch);
        s->next = next;
        s->has_changes = true;
        checkpoint_by(r, 0);
    }
}

tf_err tf_mqtt_retained_attach(tf_mqtt_retained *r, tf_slice channel, source **out, uint64_t *next)
{
    source *s = source_of(r, channel);
    if (s == NULL) {
        return TF_ERR_NOMEM;
    }
    uint64_t first = follow_epoch(s);
    uint64_t further = s->next;
    bool is_new = s->next == 1 || s->next < first;
    if (is_new && s->gap_end == 0 && tf_hub_is_shared(r->broker->hub) && adopt(s, &further) != TF_OK) {
        return TF_ERR_NOMEM;
    }
    s->is_attached = true;
    *next = s->next = further;
    *out = s;
    tf_mqtt_wake(r->broker);
    return TF_OK;
}

void tf_mqtt_retained_detach(source *s, bool is_deleted)
{
    s->is_attached = false;
    if (is_deleted) {
        forget(s);
    }
    tf_mqtt_wake(s->retained->broker);
}

void tf_mqtt_retained_pass(source *s, uint64_t seq, size_t bytes)
{
    s->next = seq + 1;
    s->replay += bytes + MESSAGE_COST;
    if (s->replay >= REPLAY_USUAL) {
        checkpoint_by(s->retained, s->replay >= REPLAY_MAX ? 0 : PERIOD);
    }
    if (s->next == s->trim_wish) {
        tf_mqtt_wake(s->retained->broker);
    }
}

void tf_mqtt_retained_skip(source *s, uint64_t next)
{
    tf_mqtt_broker *broker = s->retained->broker;
    uint64_t first = follow_epoch(s);
    if (s->next < first && s->next < next && tf_hub_is_shared(broker->hub)) {
        s->gap_start = s->gap_end != 0 ? s->gap_start : s->next;
        s->gap_end = first < next ? first : next;
        s->gap_deadline = TF_NEVER; /* the clock is set only in a turn */
        fill_gap(s);
    }
    s->next = next;
    tf_mqtt_wake(broker);
}

/* -- trims --------------------------------------------------------------------------------------------------------- */

/* The position that the messages in memory reflect completely. */
static uint64_t position_of(const source *s)
{
    return s->gap_end != 0 ? s->gap_start : s->next;
}

/* Other relays of a shared store need a position at or beyond each trim. */
static uint64_t trim_limit(const source *s)
{
    const tf_mqtt_retained *r = s->retained;
    if (r->phase == PHASE_LOADING) {
        return 1;
    }
    if (is_saved(s) && !is_read(r, s->channel)) {
        return UINT64_MAX;
    }
    uint64_t limit = is_saved(s) && !tf_hub_is_shared(r->broker->hub) ? s->next : s->saved;
    return limit > s->forced ? limit : s->forced;
}

static uint64_t hold_trim(void *ctx, tf_slice channel, uint64_t before, tf_trim_cause cause)
{
    (void)cause;
    tf_mqtt_retained *r = ctx;
    source *s = is_read(r, channel) ? source_of(r, channel) : find_source(r, channel);
    if (s == NULL) {
        return is_read(r, channel) ? 1 : UINT64_MAX;
    }
    uint64_t limit = trim_limit(s);
    if (limit < before) {
        s->wished_at = s->trim_wish == 0 ? tf_mqtt_records_retries(r->records) : s->wished_at;
        s->trim_wish = before > s->trim_wish ? before : s->trim_wish;
        tf_mqtt_wake(r->broker);
    }
    return limit;
}

/* A store that stays full cannot take a checkpoint until the trim has made room. The messages are then only in memory
 * for a moment. */
static void release_trim(source *s)
{
    const tf_mqtt_retained *r = s->retained;
    uint64_t wish = s->trim_wish;
    if (wish != 0 && tf_mqtt_records_are_full(r->records) && (s->next >= wish || !is_read(r, s->channel)) &&
        tf_mqtt_records_retries(r->records) >= s->wished_at + FULL_RETRIES) {
        s->forced = wish;
    }
    if (wish != 0 && trim_limit(s) >= wish) {
        s->trim_wish = 0;
        tf_hub_resume_trim(r->broker->hub, s->channel, wish);
    }
}

/* -- checkpoints --------------------------------------------------------------------------------------------------- */

static bool holds_trim(const source *s)
{
    return s->trim_wish != 0 &&
           (position_of(s) >= s->trim_wish || (!s->is_attached && s->has_changes && s->gap_end == 0));
}

/* A position alone spares the next start a long replay. */
static bool is_due_at_stop(const source *s)
{
    return (s->has_changes || s->replay >= REPLAY_USUAL) && s->gap_end == 0;
}

void tf_mqtt_retained_save_now(tf_mqtt_retained *r)
{
    if (!tf_list_is_empty(&r->changed)) {
        checkpoint_by(r, 0);
    }
}

static void begin_checkpoint(tf_mqtt_retained *r)
{
    r->checkpoint_at = TF_NEVER;
    for (source *s = NULL; (s = next_source(r, s)) != NULL;) {
        if (s->has_changes || s->replay >= REPLAY_USUAL || holds_trim(s)) {
            s->saving = position_of(s);
            s->saves_changes = s->has_changes;
            s->has_changes = false;
            s->replay = 0;
            r->phase = PHASE_WRITING;
        }
    }
    for (tf_list_node *node = r->changed.head.next, *next = NULL; node != &r->changed.head; node = next) {
        const tf_mqtt_kept *kept = TF_CONTAINER(node, tf_mqtt_kept, in_changes);
        next = node->next;
        if (kept->source->gap_end != 0) { /* it stays in memory for the adoption, and is replayed after a crash */
            kept->source->has_changes = true;
            r->checkpoint_at = r->broker->now + PERIOD;
        }
        if (kept->source->gap_end == 0 || kept->message != NULL) {
            tf_list_remove(node);
            tf_list_append(&r->writing, node);
        }
    }
}

static void note_all(tf_mqtt_retained *r)
{
    for (tf_mqtt_kept *kept = NULL; (kept = tf_mqtt_kept_step(r->set, kept)) != NULL;) {
        if (kept->message != NULL && kept->message->channel_len > 0) {
            note_change(r, kept);
        }
    }
}

static void rewrite_if_due(tf_mqtt_retained *r)
{
    if (r->broker->is_draining || !tf_mqtt_records_begin_rewrite(r->records, tf_mqtt_retained_set_bytes(r->set))) {
        return;
    }
    note_all(r);
    begin_checkpoint(r);
    r->phase = PHASE_WRITING; /* also if there are no topics */
    r->is_rewriting = true;
}

static void committed(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    tf_mqtt_retained *r = TF_CONTAINER(waiter, tf_mqtt_retained, commit);
    for (source *s = NULL; (s = next_source(r, s)) != NULL;) {
        s->saved = s->saving > s->saved ? s->saving : s->saved;
        s->saving = 0;
        s->saves_changes = false;
    }
    r->phase = PHASE_IDLE;
    if (r->is_rewriting) {
        r->is_rewriting = false;
        tf_mqtt_records_end_rewrite(r->records);
    }
}

/* It continues when the records have committed some of their backlog. */
static tf_err write_checkpoint(tf_mqtt_retained *r)
{
    for (tf_list_node *node; (node = tf_list_first(&r->writing)) != NULL;) {
        tf_mqtt_kept *kept = TF_CONTAINER(node, tf_mqtt_kept, in_changes);
        if (tf_mqtt_records_backlog(r->records) >= BACKLOG) {
            return TF_OK;
        }
        tf_err err = write_topic(r, kept);
        if (err != TF_OK) {
            return err;
        }
        kept->has_record = kept->message != NULL;
        leave_changes(r, kept);
    }
    for (const source *s = NULL; (s = next_source(r, s)) != NULL;) {
        tf_err err = s->saving != 0 ? write_position(r, s) : TF_OK;
        if (err != TF_OK) {
            return err;
        }
    }
    r->phase = PHASE_COMMITTING;
    tf_mqtt_records_wait(r->records, &r->commit, TF_MQTT_UNTIL_COMMITTED, committed);
    return TF_OK;
}

/* -- dead relays --------------------------------------------------------------------------------------------------- */

/* An error means that the other relay's checkpoint may have messages that this relay has not saved. */
static tf_err check_covered(void *ctx, tf_slice channel, tf_slice value)
{
    tf_mqtt_retained *r = ctx;
    source *s = find_source(r, channel);
    tf_store_channel stored;
    uint64_t epoch = 0;
    const uint64_t next = parse_position(value, &epoch);
    if (next == 0 || tf_hub_find_stored(r->broker->hub, channel, &stored) == TF_ERR_CLOSED) {
        return TF_OK;
    }
    if (s == NULL || !s->is_attached || s->gap_end != 0) {
        return TF_ERR_CLOSED;
    }
    const uint64_t needed = epoch == s->epoch ? next : stored.first;
    if (s->saved < needed && s->next >= needed && s->saving == 0) {
        s->has_changes = true;
        checkpoint_by(r, 0);
    }
    return s->saved >= needed ? TF_OK : TF_ERR_AGAIN;
}

/* The positions go first, so that nobody takes the remaining topics for a whole checkpoint. */
tf_err tf_mqtt_retained_purge(tf_mqtt_retained *r, uint64_t relay)
{
    if (r->phase == PHASE_LOADING) {
        return TF_ERR_AGAIN;
    }
    tf_err err = tf_mqtt_records_each_of(r->records, relay, TF_MQTT_RECORD_CHECKPOINT, check_covered, r);
    if (err == TF_OK && !(tf_mqtt_records_purge_all(r->records, relay, TF_MQTT_RECORD_CHECKPOINT) &&
                          tf_mqtt_records_purge_all(r->records, relay, TF_MQTT_RECORD_RETAINED))) {
        return TF_ERR_AGAIN;
    }
    return err;
}

/* This relay was taken for dead. A position that is on its way would claim topics that are gone, so it is removed until
 * all are written again. If memory is short for that, it is wrong only until then. */
static void recover_from_purge(tf_mqtt_retained *r)
{
    for (source *s = NULL; (s = next_source(r, s)) != NULL;) {
        tf_err err = tf_mqtt_records_remove(r->records, TF_MQTT_RECORD_CHECKPOINT, s->channel);
        (void)err;
        s->saved = 1;
        s->saving = 0;
        s->has_changes = true;
    }
    note_all(r);
    checkpoint_by(r, 0);
}

/* -- the whole ----------------------------------------------------------------------------------------------------- */

static tf_err load(tf_mqtt_retained *r)
{
    reading from = {.retained = r};
    tf_err err = tf_mqtt_records_each(r->records, TF_MQTT_RECORD_CHECKPOINT, read_position, r);
    err = err == TF_OK ? tf_mqtt_records_take(r->records, TF_MQTT_RECORD_RETAINED, read_topic, &from) : err;
    if (err == TF_OK) {
        r->phase = PHASE_IDLE;
        r->loaded_at = r->broker->now;
        tf_mqtt_wake(r->broker);
    }
    return err;
}

/* A channel without a feed can be deleted too. */
static void check_existence(source *s)
{
    tf_store_channel stored;
    if (!s->is_attached && !s->is_gone &&
        tf_hub_find_stored(s->retained->broker->hub, s->channel, &stored) == TF_ERR_CLOSED) {
        forget(s);
    }
}

tf_time tf_mqtt_retained_run(tf_mqtt_retained *r)
{
    const tf_mqtt_broker *broker = r->broker;
    tf_time deadline = tf_mqtt_records_run(r->records, broker->now);
    if (r->phase == PHASE_LOADING && !tf_mqtt_records_are_loaded(r->records)) {
        return deadline;
    }
    if (r->phase == PHASE_LOADING && load(r) != TF_OK) {
        return broker->now + RETRY;
    }
    if (tf_mqtt_records_backlog(r->records) < r->backlog) { /* some were committed */
        TF_ASSERT(tf_mqtt_records_take(r->records, TF_MQTT_RECORD_RETAINED, NULL, NULL) == TF_OK);
    }
    if (tf_mqtt_records_take_upsets(r->records).were_purged) {
        recover_from_purge(r);
    }
    check_senders(r);
    deadline = tf_time_min(deadline, sweep(r));
    for (source *s = NULL; (s = next_source(r, s)) != NULL;) {
        check_existence(s);
        s->gap_deadline = tf_time_min(s->gap_deadline, broker->now + adoption_wait(r));
        fill_gap(s);
        release_trim(s);
        deadline = s->gap_end != 0 ? tf_time_min(deadline, broker->now + RETRY) : deadline;
        if (r->phase == PHASE_IDLE && (holds_trim(s) || (broker->is_draining && is_due_at_stop(s)))) {
            r->checkpoint_at = broker->now;
        }
    }
    if (r->phase == PHASE_IDLE) {
        rewrite_if_due(r);
    }
    if (r->phase == PHASE_IDLE && broker->now >= r->checkpoint_at) {
        begin_checkpoint(r);
    }
    const bool has_failed = r->phase == PHASE_WRITING && write_checkpoint(r) != TF_OK;
    r->backlog = tf_mqtt_records_backlog(r->records);
    if (has_failed) {
        return broker->now + RETRY;
    }
    return r->phase == PHASE_IDLE ? tf_time_min(deadline, r->checkpoint_at) : deadline;
}

tf_err tf_mqtt_retained_new(tf_mqtt_retained **out, tf_mqtt_broker *broker, tf_mqtt_records *records)
{
    tf_mqtt_retained *r = tf_alloc(broker->mem, sizeof(*r));
    tf_mqtt_retained_set *set = r != NULL ? tf_mqtt_retained_set_new(broker) : NULL;
    if (set == NULL) {
        tf_free(broker->mem, r, sizeof(*r));
        return TF_ERR_NOMEM;
    }
    *r = (tf_mqtt_retained){
        .broker = broker, .records = records, .set = set, .checkpoint_at = TF_NEVER, .expires_ms = UINT64_MAX};
    tf_list_init(&r->sources);
    tf_list_init(&r->changed);
    tf_list_init(&r->writing);
    r->hold = (tf_trim_hold){.limit = hold_trim, .ctx = r};
    tf_trim_hold_add(broker->hub, &r->hold);
    *out = r;
    return TF_OK;
}

void tf_mqtt_retained_free(tf_mqtt_retained *r)
{
    if (r == NULL) {
        return;
    }
    tf_trim_hold_remove(&r->hold);
    tf_mqtt_waiter_cancel(&r->commit);
    tf_mqtt_retained_set_free(r->set);
    for (source *s; (s = next_source(r, NULL)) != NULL;) {
        tf_list_remove(&s->in_sources);
        tf_free(r->broker->mem, s, sizeof(*s));
    }
    tf_free(r->broker->mem, r, sizeof(*r));
}

bool tf_mqtt_retained_is_loaded(const tf_mqtt_retained *r)
{
    return r->phase != PHASE_LOADING;
}

bool tf_mqtt_retained_is_drained(const tf_mqtt_retained *r)
{
    bool has_changes = r->phase == PHASE_WRITING || r->phase == PHASE_COMMITTING;
    for (const source *s = NULL; (s = next_source(r, s)) != NULL;) {
        has_changes = has_changes || is_due_at_stop(s);
    }
    return !has_changes || tf_mqtt_records_are_stalled(r->records);
}

uint64_t tf_mqtt_retained_position(const tf_mqtt_retained *r, tf_slice channel)
{
    const source *s = find_source(r, channel);
    return s != NULL && s->is_attached ? position_of(s) : 0;
}

void tf_mqtt_retained_begin(tf_mqtt_retained *r, tf_mqtt_retained_walk *walk)
{
    tf_mqtt_retained_set_begin(r->set, walk);
}

tf_err tf_mqtt_retained_next(tf_mqtt_retained *r, tf_mqtt_retained_walk *walk, tf_slice filter, size_t *budget,
                             tf_mqtt_retained_message *out)
{
    return tf_mqtt_retained_set_next(r->set, walk, filter, budget, out);
}

void tf_mqtt_retained_note_sent(const tf_mqtt_retained_walk *walk)
{
    walk->at->was_sent = walk->at->message != NULL;
}

bool tf_mqtt_retained_find_sent(tf_mqtt_retained *r, tf_slice topic, uint64_t seq, tf_mqtt_retained_message *out)
{
    tf_mqtt_retained_message m;
    if (!tf_mqtt_retained_set_find_sent(r->set, topic, seq, &m) || (m.seq != seq && seq != 0 && m.qos > 0) ||
        tf_mqtt_retained_has_expired(&m, r->broker) || is_of_removed_peer(r, m.topic, m.prefix_len)) {
        return false;
    }
    *out = m;
    return true;
}

void tf_mqtt_retained_end(tf_mqtt_retained *r, tf_mqtt_retained_walk *walk)
{
    tf_mqtt_kept_release(r->set, walk->at);
    walk->at = NULL;
}
