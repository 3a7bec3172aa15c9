#include "node/relay/stranded.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/hub/archive.h"
#include "node/hub/readers.h"
#include "node/mqtt/front.h"
#include "node/mqtt/topics/eras_front.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_inbox.h"
#include "node/runtime/loop.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"
#include "proto/amounts.h"

#define LOOK_EVERY (2 * TF_SECOND) /* so that the warning follows the mistake while its author is watching */
#define SEARCH_PAUSE (20 * TF_MS)  /* between two steps through the store's channels */
#define GRACE (3 * TF_SECOND)      /* for a reader to connect after a start, or to find a new channel */
#define STEP_MAX 64u               /* channels in one step, however many the store has */

typedef enum verdict { EMPTY, LOCAL, UNREAD, STRANDED, MQTT_STRANDED, VERDICTS } verdict;

/* A channel that the configuration does not send anywhere. */
typedef struct candidate {
    uint64_t number;
    verdict verdict;
    tf_time unread_since; /* with UNREAD and STRANDED */
} candidate;

/* The state that a reload discards, so that the log repeats its warnings. */
typedef struct survey {
    uint64_t searched; /* the channels up to this number are candidates, or cannot be stranded */
    candidate *candidates;
    size_t count;
    size_t capacity;
    size_t next; /* the candidate to judge next */
    size_t owed; /* judgments until each candidate has had one since the last message */
    size_t with_verdict[VERDICTS];
    uint64_t named; /* the number of the channel that the explanation names; 0: it needs another */
} survey;

typedef struct stranded {
    const tf_front_host *host;
    tf_local_task task;
    tf_timer timer; /* set only while a verdict can change, so that an idle relay stays asleep */
    bool is_vehicle;
    uint64_t accepted; /* the hub's count of messages, when the task last ran */
    survey survey;
} stranded;

/* -- one channel --------------------------------------------------------------------------------------------------- */

/* A channel that a peer pulls needs no push. A push to a broker passes other topics without sending them, so beside one,
 * only the stored cursors of the other pushes count. */
static uint64_t count_unsent(const tf_hub *hub, tf_slice name, const tf_store_channel *stored)
{
    tf_channel_reader reader;
    bool has_broker = false;
    uint64_t pushed = 0;
    for (size_t at = 0; tf_readers_next(hub, stored->number, &at, &reader);) {
        if (reader.kind == TF_READER_BROKER_PUSH) {
            has_broker = true;
        } else if (tf_readers_is_own_push(hub, NULL, &reader)) {
            pushed = tf_max(pushed, reader.cursor.next);
        } else if (reader.kind == TF_READER_PULL) {
            return 0;
        }
    }
    const uint64_t first_unsent = has_broker ? pushed : tf_readers_passed_by_bridges(hub, name, stored->number);
    return tf_excess(stored->head + 1, tf_max(stored->first, first_unsent));
}

static bool has_reader(const tf_front_host *host, tf_slice name, uint64_t number)
{
    const tf_hub *hub = tf_node_inspect(host->node).hub;
    tf_channel_reader reader;
    for (size_t at = 0; tf_readers_next(hub, number, &at, &reader);) {
        if (reader.kind != TF_READER_PUSH && reader.kind != TF_READER_PULL) {
            return true;
        }
    }
    return tf_hub_get_readers(hub, name).subscribers > 0 || tf_mqtt_front_has_reader(host, name);
}

static bool has_section(const tf_config *config, const char *name)
{
    return strcmp(tf_config_section_of(config, name)->pattern, "*") != 0;
}

/* For a candidate that has unsent messages. */
static verdict verdict_of(const tf_front_host *host, const candidate *c, const char *name)
{
    if (tf_mqtt_eras_front_may_strand(host, tf_slice_str(name))) {
        return MQTT_STRANDED;
    }
    if (has_section(host->config, name) || has_reader(host, tf_slice_str(name), c->number)) {
        return LOCAL;
    }
    const bool was_unread = c->verdict == UNREAD || c->verdict == STRANDED;
    return was_unread && tf_edge_now() >= c->unread_since + GRACE ? STRANDED : UNREAD;
}

static void log_stranded(tf_log *log, verdict found, const char *name, uint64_t messages)
{
    if (found == MQTT_STRANDED) {
        TF_LOG(log, TF_LOG_WARN, "mqtt_stranded", NULL, tf_log_str("channel", name), tf_log_uint("messages", messages),
               tf_log_str("reason", "no bridge pushes this channel; first add a push for it, and then correct [topic]; "
                                    "if it is local, set max_age in a [channel] section of this name"));
    } else if (found == STRANDED) {
        TF_LOG(log, TF_LOG_WARN, "channel_stranded", NULL, tf_log_str("channel", name),
               tf_log_uint("messages", messages),
               tf_log_str("reason", "nothing pushes or reads this channel; add a push for it, or if it is local, "
                                    "a [channel] section with a max_age"));
    }
}

/* The depot is told the name of one stranded channel, for as long as that stays stranded. */
static void explain(stranded *s, const candidate *c, const char *name)
{
    if (c->verdict == STRANDED && s->survey.named == 0) {
        char text[TF_WHY_MAX];
        (void)snprintf(text, sizeof(text), "nothing pushes or reads %s", name);
        tf_node_explain_warning(s->host->node, TF_WARNING_CHANNEL_STRANDED, text);
        s->survey.named = c->number;
    } else if (c->verdict != STRANDED && s->survey.named == c->number) {
        s->survey.named = 0;
    }
}

static void copy_name(const tf_store_channel *stored, char out[TF_CHANNEL_NAME_MAX + 1])
{
    (void)snprintf(out, TF_CHANNEL_NAME_MAX + 1, "%.*s", (int)stored->name.len, (const char *)stored->name.data);
}

/* False: the channel was deleted, and the verdict is EMPTY. */
static bool judge(stranded *s, candidate *c)
{
    const tf_node_view node = tf_node_inspect(s->host->node);
    char name[TF_CHANNEL_NAME_MAX + 1] = "";
    tf_store_channel stored;
    uint64_t position = c->number - 1;
    uint64_t messages = 0;
    const bool exists = node.store->table->channel_next(node.store->ctx, &position, &stored) && position == c->number;
    if (exists) {
        copy_name(&stored, name);
        messages = count_unsent(node.hub, tf_slice_str(name), &stored);
    }
    const verdict found = messages > 0 ? verdict_of(s->host, c, name) : EMPTY;
    if (found != c->verdict) {
        log_stranded(s->host->log, found, name, messages);
        s->survey.with_verdict[c->verdict]--;
        s->survey.with_verdict[found]++;
        c->verdict = found;
        c->unread_since = found == UNREAD ? tf_edge_now() : c->unread_since;
    }
    explain(s, c, name);
    return exists;
}

/* -- all channels -------------------------------------------------------------------------------------------------- */

static bool is_candidate(const tf_config *config, const tf_store_channel *stored)
{
    char name[TF_CHANNEL_NAME_MAX + 1];
    copy_name(stored, name);
    const bool is_relays_own = tf_name_is_archive(stored->name) || tf_name_is_pattern_shard(stored->name) ||
                               strncmp(name, TF_MQTT_REFUSED_STEM, strlen(TF_MQTT_REFUSED_STEM)) == 0;
    return !is_relays_own && tf_config_is_stranded(config, name);
}

static bool make_room(survey *v)
{
    if (v->count < v->capacity) {
        return true;
    }
    const size_t capacity = 2 * v->capacity + STEP_MAX;
    candidate *grown = realloc(v->candidates, capacity * sizeof(*grown));
    if (grown != NULL) {
        v->candidates = grown;
        v->capacity = capacity;
    }
    return grown != NULL;
}

/* Adds and judges the candidates among the next channels. True: no channel is left. */
static bool search(stranded *s)
{
    const tf_store *store = tf_node_inspect(s->host->node).store;
    survey *v = &s->survey;
    tf_store_channel stored;
    for (size_t i = 0; i < STEP_MAX && make_room(v); i++) {
        if (!store->table->channel_next(store->ctx, &v->searched, &stored)) {
            v->searched = tf_max(v->searched, tf_store_last_number(store)); /* that of a table, or a deleted one */
            return true;
        }
        if (is_candidate(s->host->config, &stored)) {
            v->candidates[v->count] = (candidate){.number = stored.number, .verdict = EMPTY};
            v->with_verdict[EMPTY]++;
            (void)judge(s, &v->candidates[v->count++]);
        }
    }
    return false;
}

static void judge_next_candidates(stranded *s)
{
    survey *v = &s->survey;
    const size_t steps = (size_t)tf_min(v->count, STEP_MAX);
    for (size_t i = 0; i < steps; i++) {
        v->next = v->next < v->count ? v->next : 0;
        if (judge(s, &v->candidates[v->next])) {
            v->next++;
        } else {
            v->with_verdict[EMPTY]--;
            v->candidates[v->next] = v->candidates[--v->count];
            v->owed = v->count + steps; /* the order has changed */
        }
    }
    v->owed = (size_t)tf_excess(v->owed, steps);
}

/* A warning from before a reload stays while a channel is UNREAD, since its cause has probably not ended. */
static void report(const stranded *s)
{
    const size_t *with_verdict = s->survey.with_verdict;
    tf_node *node = s->host->node;
    tf_node_set_warning(node, TF_WARNING_MQTT_STRANDED, with_verdict[MQTT_STRANDED] > 0);
    if (with_verdict[STRANDED] > 0) {
        tf_node_set_warning(node, TF_WARNING_CHANNEL_STRANDED, true);
    } else if (with_verdict[UNREAD] == 0) {
        tf_node_set_warning(node, TF_WARNING_CHANNEL_STRANDED, false);
        tf_node_explain_warning(node, TF_WARNING_CHANNEL_STRANDED, "");
    }
}

static void look(void *front)
{
    stranded *s = front;
    const survey *v = &s->survey;
    if (s->is_vehicle && (!tf_mqtt_eras_front_is_loaded(s->host) || !search(s))) {
        tf_timer_set(&s->timer, tf_edge_now() + SEARCH_PAUSE);
        return;
    }
    judge_next_candidates(s);
    report(s);
    const bool may_change = v->owed > 0 || v->with_verdict[EMPTY] < v->count;
    tf_timer_set(&s->timer, may_change ? tf_edge_now() + LOOK_EVERY : TF_NEVER);
}

/* -- the front end ------------------------------------------------------------------------------------------------- */

/* Only a message can strand a channel that was empty or is new. */
static bool notice_messages(tf_local_task *task)
{
    stranded *s = TF_CONTAINER(task, stranded, task);
    if (!s->is_vehicle) {
        return false;
    }
    const tf_node_view node = tf_node_inspect(s->host->node);
    if (tf_hub_accepted(node.hub) == s->accepted) {
        return false;
    }
    s->accepted = tf_hub_accepted(node.hub);
    s->survey.owed = s->survey.count;
    if (!tf_timer_is_set(&s->timer) && (s->survey.count > 0 || tf_store_last_number(node.store) > s->survey.searched)) {
        tf_timer_set(&s->timer, tf_edge_now() + LOOK_EVERY);
    }
    return false;
}

static void stop_task(tf_local_task *task)
{
    tf_list_remove(&task->in_node);
}

static void begin_survey(stranded *s)
{
    free(s->survey.candidates);
    s->survey = (survey){};
    s->is_vehicle = !s->host->is_lifeline && tf_config_pushes_to_depot(s->host->config);
    look(s);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    stranded *s = *front = malloc(sizeof(*s));
    if (s == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "store", why);
    }
    *s = (stranded){.host = host, .task = {.run = notice_messages, .free = stop_task}};
    tf_timer_init(&s->timer, host->node, look, s);
    tf_local_task_start(host->node, &s->task);
    begin_survey(s);
    return TF_OK;
}

static tf_err reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        begin_survey(front);
    }
    return TF_OK;
}

static void free_front(void *front)
{
    stranded *s = front;
    stop_task(&s->task);
    tf_timer_stop(&s->timer);
    free(s->survey.candidates);
    free(s);
}

const tf_front_kind tf_stranded_front = {.name = "stranded", .start = start, .reload = reload, .free = free_front};
