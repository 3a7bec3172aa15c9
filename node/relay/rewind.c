#include "node/relay/rewind.h"

#include <stdlib.h>

#include "handshake/node_id.h"
#include "node/base/keep.h"
#include "node/base/pattern.h"
#include "node/hub/hub_cursor.h"
#include "node/hub/hub_history.h"
#include "node/hub/hub_table.h"
#include "node/mqtt/front.h"
#include "node/relay/release.h"
#include "node/relay/rewind_search.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define POLL (2 * TF_MS)          /* about one lookup */
#define PATIENCE (30 * TF_SECOND) /* for one lookup or commit; it outlasts a restart of a database */
#define SETTLE TF_SECOND          /* for a confirmation that another relay had begun to commit */

typedef enum stage { IDLE, MOVING, CHECKING } stage;

typedef struct job {
    uint64_t number;
    tf_rewind_reader reader;
    char pattern[TF_CHANNEL_NAME_MAX + 1];
    char name[TF_CURSOR_NAME_MAX + 1]; /* of a cursor */
    uint64_t from_ms;                  /* 0: the first message */
    stage stage;
    uint64_t position; /* among the channels */
    tf_time give_up_at;
    const char *failure; /* or NULL */
    uint64_t messages;
    uint64_t moved;   /* channels */
    uint64_t trimmed; /* channels that may have had older messages in the range */
} job;

struct tf_rewind {
    const tf_front_host *host;
    tf_node_view view;
    tf_timer timer;
    tf_map channels; /* the number of each that it reads -> the new position of a cursor, or 0 */
    job job;         /* the latest */
};

/* -- one channel --------------------------------------------------------------------------------------------------- */

/* Each of these returns TF_ERR_AGAIN if it must be repeated, and TF_ERR_CLOSED if the rewind has failed. */

static bool find_cursor(const tf_rewind *r, const tf_store_channel *channel, tf_store_cursor *out)
{
    const tf_store *store = r->view.store;
    return store->table->cursor_find(store->ctx, channel->number, &r->job.reader.owner, tf_slice_str(r->job.name),
                                     out) == TF_OK;
}

/* A cursor from before a restore keeps its epoch, so that its subscriber is still told of the restore. */
static tf_err move_cursor(tf_rewind *r, const tf_store_channel *channel, uint64_t seq)
{
    tf_store_cursor cursor;
    if (!find_cursor(r, channel, &cursor) || cursor.next <= seq) {
        return TF_OK;
    }
    const uint64_t next =
        cursor.epoch == channel->epoch ? cursor.next : tf_hub_carried_position(r->view.hub, channel, &cursor);
    if (next == TF_STORE_SEQ_LATER) {
        return TF_ERR_AGAIN;
    }
    if (next <= seq) {
        return TF_OK;
    }
    cursor.name = tf_slice_str(r->job.name); /* a read may invalidate the store's copy */
    if (tf_hub_cursor_is_running(r->view.hub, channel->name, &cursor)) {
        return TF_ERR_CLOSED;
    }
    if (tf_map_put(&r->channels, channel->number, seq) != TF_OK ||
        !tf_hub_cursor_rewind(r->view.hub, channel, &cursor, seq)) {
        return TF_ERR_AGAIN;
    }
    r->job.messages += cursor.next - seq;
    return TF_OK;
}

static tf_err move(tf_rewind *r, const tf_store_channel *channel)
{
    const tf_store *store = r->view.store;
    job *j = &r->job;
    if (channel->timestamp_ms < (int64_t)j->from_ms) {
        return TF_OK;
    }
    const uint64_t seq =
        j->from_ms == 0 ? channel->first : store->table->find_time(store->ctx, channel->number, (int64_t)j->from_ms);
    if (seq == TF_STORE_SEQ_LATER) {
        return TF_ERR_AGAIN;
    }
    const uint64_t before = j->messages;
    const tf_err err = j->reader.is_session
                           ? tf_mqtt_front_rewind(r->host, j->reader.session, channel->name, seq, &j->messages)
                           : move_cursor(r, channel, seq);
    j->moved += j->messages > before;
    j->trimmed += err == TF_OK && seq == channel->first && seq > 1;
    return err;
}

static tf_err check(const tf_rewind *r, const tf_store_channel *channel, uint64_t seq)
{
    tf_store_cursor cursor;
    if (r->job.reader.is_session) {
        return tf_mqtt_front_check_rewind(r->host, r->job.reader.session);
    }
    if (tf_hub_cursor_is_rewinding(r->view.hub, channel->name)) {
        return TF_ERR_AGAIN;
    }
    return seq == 0 || (find_cursor(r, channel, &cursor) && cursor.next == seq) ? TF_OK : TF_ERR_CLOSED;
}

/* -- the job ------------------------------------------------------------------------------------------------------- */

static tf_err run_stage(tf_rewind *r, tf_time now)
{
    uint8_t name[TF_CHANNEL_NAME_MAX];
    tf_store_channel channel;
    job *j = &r->job;
    for (uint64_t at = j->position; tf_store_next_candidate(r->view.store, tf_slice_str(j->pattern), &at, &channel);
         j->position = at) {
        uint64_t seq = 0;
        if (!tf_map_get(&r->channels, channel.number, &seq)) {
            continue;
        }
        channel.name = tf_keep(&(uint8_t *){name}, channel.name);
        const tf_err err = j->stage == MOVING ? move(r, &channel) : check(r, &channel, seq);
        if (err != TF_OK) {
            return err;
        }
        j->give_up_at = now + PATIENCE;
    }
    return TF_OK;
}

static const char *explain(const job *j, tf_err err)
{
    if (err != TF_ERR_CLOSED) {
        return "the store has not committed the rewind; repeat the command when it is writable";
    }
    if (j->reader.is_session) {
        return "the session has ended or moved to another relay meanwhile; repeat the command";
    }
    return "a running subscriber has moved the cursor, or the store has refused the change; stop the subscriber, and "
           "repeat the command";
}

static void finish(tf_rewind *r, tf_err err)
{
    job *j = &r->job;
    j->stage = IDLE;
    j->failure = err != TF_OK ? explain(j, err) : NULL;
    tf_map_clear(&r->channels);
    if (j->failure != NULL) {
        TF_LOG(r->host->log, TF_LOG_WARN, "rewind_failed", NULL, tf_log_str("reader", j->reader.description),
               tf_log_str("pattern", j->pattern), tf_log_str("reason", j->failure));
    } else {
        TF_LOG(r->host->log, TF_LOG_INFO, "reader_rewound", NULL, tf_log_str("reader", j->reader.description),
               tf_log_str("pattern", j->pattern), tf_log_uint("messages", j->messages));
    }
}

static void on_timer(void *ctx)
{
    tf_rewind *r = ctx;
    job *j = &r->job;
    const tf_time now = tf_edge_now();
    const tf_hub *hub = tf_local_hub_enter(r->host->node);
    const tf_err err = run_stage(r, now);
    if (err == TF_OK && j->stage == MOVING) {
        const bool may_run_elsewhere = tf_hub_is_shared(hub) && !j->reader.is_session;
        j->stage = CHECKING;
        j->position = 0;
        tf_timer_set(&r->timer, now + (may_run_elsewhere ? SETTLE : POLL));
    } else if (err == TF_OK || err == TF_ERR_CLOSED || now >= j->give_up_at) {
        finish(r, err);
    } else {
        tf_timer_set(&r->timer, now + POLL);
    }
}

static tf_http_reply report(const job *j)
{
    if (j->failure != NULL) {
        return tf_reply_refused(j->failure);
    }
    return tf_front_json_reply("200 OK", json_pack("{sb sI sb ss sI sI sI}", "ok", true, "job", (json_int_t)j->number,
                                                   "done", j->stage == IDLE, "reader", j->reader.description,
                                                   "messages", (json_int_t)j->messages, "channels",
                                                   (json_int_t)j->moved, "trimmed_channels", (json_int_t)j->trimmed));
}

static tf_http_reply begin(tf_rewind *r, const tf_rewind_query *query, uint64_t from_ms)
{
    if (r->job.stage != IDLE) {
        return tf_reply_refused("another rewind is running; repeat the command when it has ended");
    }
    if (tf_hub_is_cut_off(r->view.hub)) {
        return tf_reply_refused("the database is unreachable; repeat the command when it is back");
    }
    const tf_time now = tf_edge_now();
    job j = {.number = r->job.number + 1, .from_ms = from_ms, .stage = MOVING, .give_up_at = now + PATIENCE};
    const char *refusal = tf_rewind_search(r->host, query, &j.reader, &r->channels);
    if (refusal != NULL) {
        tf_map_clear(&r->channels);
        return tf_reply_refused(refusal);
    }
    (void)snprintf(j.pattern, sizeof(j.pattern), "%.*s", (int)query->pattern.len, (const char *)query->pattern.data);
    (void)snprintf(j.name, sizeof(j.name), "%.*s", (int)query->name.len, (const char *)query->name.data);
    r->job = j;
    tf_timer_set(&r->timer, now);
    return report(&r->job);
}

tf_http_reply tf_rewind_serve(tf_rewind *rewind, const tf_http_request *request)
{
    uint8_t room[3][TF_HTTP_HEAD_MAX];
    uint64_t number = 0;
    if (tf_request_number(request, "job", &number)) {
        const bool is_latest = number != 0 && number == rewind->job.number;
        return is_latest ? report(&rewind->job) : tf_reply_refused("the result is unknown; repeat the command");
    }
    tf_node_id owner;
    const tf_slice owner_text = tf_http_parameter(request, "owner", room[0]);
    if (owner_text.len > 0 && tf_node_id_parse(&owner, owner_text) != TF_OK) {
        return tf_reply_bad_request("owner: expected a node id");
    }
    const bool is_anonymous = tf_http_parameter(request, "anonymous", room[0]).len > 0;
    const tf_slice user = tf_http_parameter(request, "user", room[0]);
    const tf_rewind_query query = {.pattern = tf_http_parameter(request, "pattern", room[1]),
                                   .name = tf_http_parameter(request, "name", room[2]),
                                   .owner = owner_text.len > 0 ? &owner : NULL,
                                   .user = user.len > 0 || is_anonymous ? &user : NULL};
    uint64_t from_ms = 0;
    if (!tf_pattern_is_valid(query.pattern) || query.name.len == 0 ||
        !tf_request_number(request, "from_ms", &from_ms)) {
        return tf_reply_bad_request("expected a pattern, a name and from_ms");
    }
    return begin(rewind, &query, from_ms);
}

tf_rewind *tf_rewind_new(const tf_front_host *host)
{
    tf_rewind *r = malloc(sizeof(*r));
    if (r != NULL) {
        *r = (tf_rewind){.host = host, .view = tf_node_inspect(host->node)};
        tf_map_init(&r->channels, r->view.mem, r->view.instance);
        tf_timer_init(&r->timer, host->node, on_timer, r);
    }
    return r;
}

void tf_rewind_free(tf_rewind *rewind)
{
    if (rewind != NULL) {
        tf_timer_stop(&rewind->timer);
        tf_map_clear(&rewind->channels);
        free(rewind);
    }
}
