#include "node/api/async/subscriber.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/api/named.h"

#define BUFFER_BYTES ((size_t)512 * 1024)
#define ITEM_BYTES 512u /* charged for a message or a gap, besides its body and meta */
#define ITEMS_MAX (BUFFER_BYTES / ITEM_BYTES)
#define FINISHING_MAX 64u /* a program may never finish what it has taken; the oldest such subscription then ends */

typedef enum feed_state {
    WAITING, /* for the confirmations of the feed whose position it takes over */
    OPEN,
    FINISHING, /* cancelled; the program may still finish the messages that it has taken */
    ENDED      /* it only waits for its confirmations */
} feed_state;

/* A message or a gap that the program has not taken. */
typedef struct item {
    uint64_t history;
    uint64_t seq;
    size_t bytes;
} item;

typedef struct feed {
    tf_async_task task;
    tf_list_node in_state;
    feed_state state;
    bool is_subscribed;
    tf_async_command *command;
    tf_slice durable;
    tf_slice share;
    uint64_t number;
    tf_sub *sub;
    tf_list histories;
    size_t bytes; /* of the items */
    size_t oldest;
    size_t count;
    item items[ITEMS_MAX]; /* a ring */
} feed;

static feed *feed_at(tf_list_node *node)
{
    return TF_CONTAINER(node, feed, in_state);
}

void tf_async_subscriber_init(tf_async_subscriber *subscriber, const tf_async_env *env)
{
    *subscriber = (tf_async_subscriber){.env = env};
    tf_async_histories_init(&subscriber->histories);
    tf_async_map_init(&subscriber->by_number);
    tf_list_init(&subscriber->waiting);
    tf_list_init(&subscriber->open);
    tf_list_init(&subscriber->finishing);
    tf_list_init(&subscriber->ended);
}

/* -- the life of a feed -------------------------------------------------------------------------------------------- */

static tf_list *feeds_in(tf_async_subscriber *subscriber, feed_state state)
{
    tf_list *const lists[] = {[WAITING] = &subscriber->waiting,
                              [OPEN] = &subscriber->open,
                              [FINISHING] = &subscriber->finishing,
                              [ENDED] = &subscriber->ended};
    return lists[state];
}

static void set_state(tf_async_subscriber *subscriber, feed *f, feed_state state)
{
    f->state = state;
    tf_list_remove(&f->in_state);
    tf_list_append(feeds_in(subscriber, state), &f->in_state);
    if (state == FINISHING || state == ENDED) {
        tf_sub_stop(f->sub);
    }
}

/* A feed that the program has cancelled cannot fail any more. */
static void fail_feed(tf_async_subscriber *subscriber, feed *f, tf_async_failure failure)
{
    if (f->state == WAITING || f->state == OPEN) {
        tf_async_tasks_fail(subscriber->env->tasks, &f->task, failure);
    }
    set_state(subscriber, f, ENDED);
}

static void warn_if_overdue(const tf_async_subscriber *subscriber, const feed *f, const char *channel, bool is_closing)
{
    char text[TF_WHY_MAX];
    const uint64_t seq = subscriber->env->wants_warnings ? tf_sub_overdue(f->sub, channel, is_closing) : 0;
    if (seq != 0) {
        (void)tf_why(text, "message %" PRIu64 " of %s is not done, so the next run repeats all later ones", seq,
                     channel);
        const tf_node_event event = {.code = tf_slice_str("unfinished"), .text = tf_slice_str(text)};
        tf_mailbox_emit(subscriber->env->mailbox, tf_async_result_new(TF_EVENT_WARNING, 0, &event));
    }
}

static void free_feed(tf_async_subscriber *subscriber, feed *f)
{
    TF_LIST_FOR_EACH (at, &f->histories) {
        tf_async_history *history = TF_CONTAINER(at, tf_async_history, in_owner);
        warn_if_overdue(subscriber, f, history->channel, true);
        tf_async_histories_end(&subscriber->histories, history);
    }
    tf_async_tasks_finish(subscriber->env->tasks, &f->task, NULL);
    (void)tf_map_remove(&subscriber->by_number, f->number);
    tf_list_remove(&f->in_state);
    tf_sub_free(f->sub);
    free(f->command);
    free(f);
}

static void withdraw(void *owner, tf_async_task *task, tf_async_failure failure)
{
    feed *f = TF_CONTAINER(task, feed, task);
    if (!f->is_subscribed) {
        fail_feed(owner, f, failure);
    } else if (f->state == OPEN) {
        set_state(owner, f, FINISHING);
    }
}

static bool have_same_position(const feed *a, const feed *b)
{
    return a->durable.len > 0 && tf_slice_eq(a->durable, b->durable) && tf_slice_eq(a->share, b->share) &&
           strcmp(a->command->name, b->command->name) == 0;
}

static void follow_unless_preceded(tf_async_subscriber *subscriber, feed *f)
{
    TF_LIST_FOR_EACH (at, &subscriber->ended) {
        if (have_same_position(f, feed_at(at))) {
            return;
        }
    }
    if (tf_map_put(&subscriber->by_number, f->number, (uintptr_t)f) != TF_OK) {
        fail_feed(subscriber, f, TF_ASYNC_NO_MEMORY);
    } else if (tf_peer_follow(subscriber->env->peer, f->command->name, f->command->options, f->number, &f->sub) !=
               TF_OK) {
        fail_feed(subscriber, f, tf_async_last_failure());
    } else {
        tf_sub_expedite_takeover(f->sub);
        set_state(subscriber, f, OPEN);
    }
}

void tf_async_subscriber_add(tf_async_subscriber *subscriber, tf_async_command **command)
{
    feed *f = tf_async_tasks_start(subscriber->env->tasks, *command, sizeof(*f), withdraw, subscriber);
    if (f == NULL) {
        return;
    }
    f->command = *command;
    *command = NULL;
    f->durable = tf_slice_str(tf_named_text(f->command->options, "durable"));
    f->share = tf_slice_str(tf_named_text(f->command->options, "share"));
    f->number = ++subscriber->numbers;
    tf_list_init(&f->histories);
    const tf_async_failure takeover =
        tf_async_failure_of("taken_over", "another subscription of this connection took it over");
    for (feed_state state = WAITING; state < ENDED; state++) {
        TF_LIST_FOR_EACH (at, feeds_in(subscriber, state)) {
            if (have_same_position(f, feed_at(at))) {
                fail_feed(subscriber, feed_at(at), takeover);
            }
        }
    }
    set_state(subscriber, f, WAITING);
    follow_unless_preceded(subscriber, f);
}

/* -- the consumer's reports ---------------------------------------------------------------------------------------- */

void tf_async_subscriber_taken(tf_async_subscriber *subscriber, const tf_async_command *command)
{
    tf_async_task *task = tf_async_tasks_find(subscriber->env->tasks, command->cookie);
    if (task == NULL || task->withdraw != withdraw) {
        return;
    }
    feed *f = TF_CONTAINER(task, feed, task);
    for (uint64_t i = 0; i < command->count && f->count > 0; i++) {
        const item *taken = &f->items[f->oldest];
        tf_async_history *history = tf_async_histories_get(&subscriber->histories, taken->history);
        if (history != NULL) {
            history->taken = taken->seq;
        }
        f->bytes -= taken->bytes;
        f->oldest = (f->oldest + 1) % ITEMS_MAX;
        f->count--;
    }
    if (f->state == OPEN && f->bytes < BUFFER_BYTES) {
        tf_sub_pause(f->sub, false);
    }
}

void tf_async_subscriber_confirm(tf_async_subscriber *subscriber, const tf_async_command *command)
{
    tf_async_history *history = tf_async_histories_get(&subscriber->histories, command->history);
    if (history == NULL) {
        return;
    }
    feed *f = TF_CONTAINER(history->owner, feed, histories);
    const tf_err err = command->verb == TF_ASYNC_DONE ? tf_sub_done(f->sub, history->channel, command->seq)
                                                      : tf_sub_confirm_name(f->sub, history->channel, command->seq);
    warn_if_overdue(subscriber, f, history->channel, false);
    if (err == TF_ERR_CLOSED && f->state != OPEN) { /* the event that tells why waits behind its pause */
        tf_async_histories_end(&subscriber->histories, history);
    } else if (err != TF_OK && err != TF_ERR_CLOSED) {
        fail_feed(subscriber, f, tf_async_last_failure());
    }
}

/* -- the node's events --------------------------------------------------------------------------------------------- */

static void announce(tf_async_subscriber *subscriber, feed *f, const tf_node_event *event)
{
    if (!f->is_subscribed) {
        f->is_subscribed = true;
        tf_async_tasks_stop_timer(subscriber->env->tasks, &f->task);
        tf_mailbox_emit(subscriber->env->mailbox, tf_async_result_new(TF_EVENT_SUBSCRIBED, f->task.cookie, event));
    }
}

/* A pause does not hold back the refusal of a pattern's channel, so such a gap may find the ring full. It then goes
 * unrecorded, and later items only count as taken a little early. */
static void deliver(tf_async_subscriber *subscriber, feed *f, const tf_node_event *event, uint64_t history)
{
    announce(subscriber, f, NULL);
    tf_async_result *result = tf_async_result_new((int)event->type, f->task.cookie, event);
    if (result != NULL) {
        result->fields.history = history;
    }
    tf_mailbox_emit(subscriber->env->mailbox, result);
    if (f->count < ITEMS_MAX) {
        const item added = {history, event->seq, event->body.len + event->meta.len + ITEM_BYTES};
        f->items[(f->oldest + f->count) % ITEMS_MAX] = added;
        f->count++;
        f->bytes += added.bytes;
    }
    if (f->bytes >= BUFFER_BYTES) {
        tf_sub_pause(f->sub, true);
    }
}

static void note_message(tf_async_subscriber *subscriber, feed *f, const tf_node_event *event)
{
    if (f->durable.len == 0) {
        deliver(subscriber, f, event, 0);
        return;
    }
    const tf_async_history *history =
        tf_async_histories_open(&subscriber->histories, &f->histories, tf_fields_channel_of(event));
    if (history == NULL) {
        fail_feed(subscriber, f, TF_ASYNC_NO_MEMORY);
    } else {
        deliver(subscriber, f, event, history->number);
    }
}

static tf_async_history *history_of(tf_async_subscriber *subscriber, const feed *f, const tf_node_event *event)
{
    return tf_async_histories_find(&subscriber->histories, &f->histories, tf_fields_channel_of(event));
}

static void deliver_gap(tf_async_subscriber *subscriber, feed *f, tf_node_event gap)
{
    char text[TF_WHY_MAX];
    gap.text = tf_async_gap_text(&gap, text);
    deliver(subscriber, f, &gap, 0);
}

/* When its right returns, a pattern's channel continues in the same history, behind its unfinished messages. */
static void note_interruption(tf_async_subscriber *subscriber, feed *f, const tf_node_event *event)
{
    const tf_node_event gap = {.type = TF_EVENT_GAP, .name = tf_fields_channel_of(event), .code = event->code};
    const bool may_continue = f->state == OPEN && tf_async_failure_is(tf_async_failure_in(event), "forbidden");
    if (!may_continue) {
        tf_async_histories_end(&subscriber->histories, history_of(subscriber, f, event));
    }
    if (f->state == OPEN) {
        deliver_gap(subscriber, f, gap);
    }
}

static bool is_about_whole_feed(const feed *f, const tf_node_event *event)
{
    return tf_slice_eq(tf_fields_channel_of(event), tf_slice_str(f->command->name));
}

static void note_delivery(tf_async_subscriber *subscriber, feed *f, const tf_node_event *event)
{
    const bool is_gap = event->type == TF_EVENT_GAP && !event->duplicate; /* nobody misses copies of retained values */
    if (event->type == TF_EVENT_ACTIVITY) {
        note_message(subscriber, f, event);
    } else if (is_gap && tf_async_failure_is(tf_async_failure_in(event), "epoch")) {
        note_interruption(subscriber, f, event);
    } else if (is_gap) {
        deliver_gap(subscriber, f, *event);
    } else if (event->type == TF_EVENT_SUBSCRIBED && is_about_whole_feed(f, event)) {
        announce(subscriber, f, event);
    }
}

void tf_async_subscriber_note(tf_async_subscriber *subscriber, const tf_node_event *event)
{
    feed *f = tf_async_map_find(&subscriber->by_number, event->cookie);
    if (f == NULL) {
        return;
    }
    if (event->type == TF_EVENT_CONFIRMED) {
        tf_async_history *history = history_of(subscriber, f, event);
        if (history != NULL) {
            history->stored = event->seq;
        }
    } else if (event->type == TF_EVENT_ENDED || event->type == TF_EVENT_CHANNEL_REFUSED) {
        const tf_async_failure failure = tf_async_failure_in(event);
        if (is_about_whole_feed(f, event) || tf_async_failure_is(failure, "taken_over")) {
            fail_feed(subscriber, f, failure);
        }
        note_interruption(subscriber, f, event);
    } else if (f->state == OPEN) {
        note_delivery(subscriber, f, event);
    }
}

/* In a new session, a cancelled feed could take its position back from a successor. */
void tf_async_subscriber_lose_session(tf_async_subscriber *subscriber)
{
    TF_LIST_FOR_EACH (at, &subscriber->finishing) {
        set_state(subscriber, feed_at(at), ENDED);
    }
}

/* -- turns --------------------------------------------------------------------------------------------------------- */

static bool has_unfinished(const feed *f)
{
    TF_LIST_FOR_EACH (at, &f->histories) {
        const tf_async_history *history = TF_CONTAINER(at, tf_async_history, in_owner);
        if (history->stored < history->taken) {
            return true;
        }
    }
    return false;
}

/* For a feed that delivers no more. True: it is still needed. */
static bool wind_down(tf_async_subscriber *subscriber, feed *f)
{
    const bool is_confirming = tf_sub_is_confirming(f->sub);
    if (!is_confirming || !subscriber->env->is_connected) {
        tf_async_tasks_finish(subscriber->env->tasks, &f->task, NULL);
    }
    if (is_confirming || (f->state == FINISHING && has_unfinished(f))) {
        return true;
    }
    free_feed(subscriber, f);
    return false;
}

void tf_async_subscriber_step(tf_async_subscriber *subscriber)
{
    size_t finishing = 0;
    TF_LIST_FOR_EACH (at, &subscriber->finishing) {
        finishing += wind_down(subscriber, feed_at(at));
    }
    for (; finishing > FINISHING_MAX; finishing--) {
        set_state(subscriber, feed_at(subscriber->finishing.head.next), ENDED);
    }
    TF_LIST_FOR_EACH (at, &subscriber->ended) {
        (void)wind_down(subscriber, feed_at(at));
    }
    TF_LIST_FOR_EACH (at, &subscriber->waiting) {
        follow_unless_preceded(subscriber, feed_at(at));
    }
}

void tf_async_subscriber_close(tf_async_subscriber *subscriber, tf_async_failure failure)
{
    for (feed_state state = WAITING; state < ENDED; state++) {
        TF_LIST_FOR_EACH (at, feeds_in(subscriber, state)) {
            fail_feed(subscriber, feed_at(at), failure);
        }
    }
}

bool tf_async_subscriber_is_busy(const tf_async_subscriber *subscriber)
{
    return !tf_list_is_empty(&subscriber->ended);
}

void tf_async_subscriber_end(tf_async_subscriber *subscriber, tf_async_failure failure)
{
    tf_async_subscriber_close(subscriber, failure);
    TF_LIST_FOR_EACH (at, &subscriber->ended) {
        free_feed(subscriber, feed_at(at));
    }
    tf_async_histories_clear(&subscriber->histories);
    tf_map_clear(&subscriber->by_number);
}
