/* On a shared store any relay may trim, but each knows only its own sessions. So each keeps a notice for each channel, and
 * a trim by retention waits until the notices of all relays with sessions allow it. README.md has the format. */
#include "node/hub/hub_retention.h"
#include "node/mqtt/backlog_internal.h"

#define POLL (100 * TF_MS)
#define PATIENCE (60 * TF_SECOND) /* well beyond the adoption of a dead relay's sessions */
#define KEY_MAX (sizeof(uint64_t) + TF_CHANNEL_NAME_MAX)

typedef struct visit {
    tf_mqtt_channel *channel;
    uint64_t relay;
    tf_mqtt_notice notice; /* of that relay */
    uint64_t allowed;
} visit;

/* That of a copy with the seq 0. */
static tf_slice key_of(const tf_mqtt_channel *channel, uint8_t room[KEY_MAX])
{
    tf_writer w;
    tf_wr_init(&w, room, KEY_MAX);
    tf_wr_u64(&w, 0);
    tf_wr_bytes(&w, tf_mqtt_feed_name(channel->shelf.feed));
    return tf_slice_of(room, tf_wr_len(&w));
}

static uint64_t read_seq(tf_reader *r, uint64_t end)
{
    const uint64_t seq = tf_rd_var(r);
    return seq < end ? seq : end;
}

/* One for another history of the channel says nothing. */
static tf_err parse_notice(void *ctx, tf_slice key, tf_slice value)
{
    visit *v = ctx;
    const tf_mqtt_feed *feed = v->channel->shelf.feed;
    tf_reader r;
    (void)key;
    tf_rd_init(&r, value);
    const uint64_t id = tf_rd_u64(&r);
    const uint64_t end = id == 0 ? 0 : tf_mqtt_feed_end_of(feed, id);
    v->notice.wish = read_seq(&r, end);
    v->notice.cleared = read_seq(&r, end);
    v->notice.floor = read_seq(&r, end);
    if (!tf_rd_ok(&r)) {
        v->notice = (tf_mqtt_notice){0};
    }
    return TF_OK;
}

static tf_err take_floor(void *ctx, tf_slice key, tf_slice value)
{
    visit *v = ctx;
    tf_mqtt_round *round = &v->channel->round;
    tf_err err = parse_notice(v, key, value);
    if (v->notice.floor > round->asked) {
        round->asked = v->notice.floor;
        tf_mqtt_wake(v->channel->backlogs->broker);
    }
    if (v->notice.wish > round->wish) {
        round->wish = v->notice.wish;
        tf_mqtt_wake(v->channel->backlogs->broker);
    }
    return err;
}

void tf_mqtt_relays_hear(tf_mqtt_channel *channel)
{
    const tf_mqtt_broker *broker = channel->backlogs->broker;
    uint8_t key[KEY_MAX];
    visit v = {.channel = channel};
    if (broker->roaming != NULL) { /* a notice has one piece, so reading it cannot fail */
        tf_err err = tf_mqtt_records_find_others(broker->records, TF_MQTT_RECORD_QUEUED, key_of(channel, key), &v.relay,
                                                 take_floor, &v);
        (void)err;
    }
}

/* A relay stores its position in a channel while it has persistent sessions. */
static tf_err take_allowance(void *ctx, tf_slice name, tf_slice position)
{
    visit *v = ctx;
    const tf_mqtt_broker *broker = v->channel->backlogs->broker;
    uint8_t key[KEY_MAX];
    (void)name, (void)position;
    v->notice = (tf_mqtt_notice){0};
    tf_err err = tf_mqtt_records_find(broker->records, v->relay, TF_MQTT_RECORD_QUEUED, key_of(v->channel, key),
                                      parse_notice, v);
    if (v->notice.cleared < v->allowed &&
        (v->notice.cleared >= v->channel->round.wish || broker->awaits_relay(broker->roaming, v->relay))) {
        v->allowed = v->notice.cleared;
    }
    return err;
}

static void ask_others(tf_mqtt_channel *channel)
{
    tf_mqtt_broker *broker = channel->backlogs->broker;
    tf_mqtt_relays *relays = &channel->relays;
    const tf_slice name = tf_mqtt_feed_name(channel->shelf.feed);
    visit v = {.channel = channel, .allowed = UINT64_MAX};
    if (tf_mqtt_records_find_others(broker->records, TF_MQTT_RECORD_POSITION, name, &v.relay, take_allowance, &v) !=
        TF_OK) {
        return;
    }
    if (v.allowed != relays->stuck_at || relays->waits_since == 0) {
        relays->stuck_at = v.allowed;
        relays->waits_since = broker->now;
    }
    if (v.allowed >= channel->round.wish) {
        relays->waits_since = 0;
    } else if (broker->now >= relays->waits_since + PATIENCE) {
        TF_MQTT_LOG(broker, TF_MQTT_LOG_WARN, "mqtt_queues_unsaved", tf_mqtt_log_bytes("channel", name),
                    tf_mqtt_log_text("reason", "another relay does not save its queues, so retention goes ahead"));
        v.allowed = UINT64_MAX;
    }
    relays->allowed = v.allowed < channel->round.wish ? v.allowed : channel->round.wish;
}

static tf_err write_notice(tf_mqtt_channel *channel)
{
    const tf_mqtt_backlogs *backlogs = channel->backlogs;
    tf_mqtt_relays *relays = &channel->relays;
    const tf_mqtt_notice notice = {channel->round.wish, channel->round.cleared, channel->shelf.floor};
    const bool is_news = notice.floor != relays->written.floor ||
                         (notice.wish != relays->written.wish && notice.wish > relays->allowed) ||
                         (notice.cleared != relays->written.cleared && backlogs->saves.durable_count > 0);
    if (!is_news) {
        return TF_OK;
    }
    uint8_t key[KEY_MAX];
    uint8_t value[5 * sizeof(uint64_t)];
    tf_writer w;
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_u64(&w, channel->shelf.feed->id);
    tf_wr_var(&w, notice.wish);
    tf_wr_var(&w, notice.cleared);
    tf_wr_var(&w, notice.floor);
    tf_err err = tf_mqtt_records_put(backlogs->broker->records, TF_MQTT_RECORD_QUEUED, key_of(channel, key),
                                     tf_slice_of(value, tf_wr_len(&w)));
    if (err == TF_OK) {
        relays->written = notice;
    }
    return err;
}

tf_time tf_mqtt_relays_run(tf_mqtt_channel *channel)
{
    const tf_mqtt_broker *broker = channel->backlogs->broker;
    const tf_mqtt_round *round = &channel->round;
    tf_mqtt_relays *relays = &channel->relays;
    if (broker->roaming == NULL) {
        return TF_NEVER;
    }
    if (round->wish > relays->allowed && (relays->waits_since == 0 || broker->now >= relays->asked_at + POLL)) {
        const uint64_t before = relays->allowed;
        relays->asked_at = broker->now;
        ask_others(channel);
        if (relays->allowed > before) {
            tf_hub_resume_trim(broker->hub, tf_mqtt_feed_name(channel->shelf.feed), relays->allowed);
        }
    }
    const bool is_written = write_notice(channel) == TF_OK;
    return round->wish > relays->allowed || !is_written ? broker->now + POLL : TF_NEVER;
}

/* Only a relay that has written a notice can have copies. */
static tf_err adopt_from(void *ctx, tf_slice key, tf_slice value)
{
    visit *v = ctx;
    (void)key, (void)value;
    return tf_mqtt_shelf_adopt(&v->channel->shelf, v->relay);
}

tf_err tf_mqtt_relays_adopt(tf_mqtt_channel *channel)
{
    const tf_mqtt_broker *broker = channel->backlogs->broker;
    uint8_t key[KEY_MAX];
    visit v = {.channel = channel};
    if (broker->roaming == NULL) {
        return TF_OK;
    }
    tf_mqtt_relays_hear(channel);
    return tf_mqtt_records_find_others(broker->records, TF_MQTT_RECORD_QUEUED, key_of(channel, key), &v.relay,
                                       adopt_from, &v);
}
