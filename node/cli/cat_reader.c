#include "node/cli/cat_reader.h"

#include <stdlib.h>

#include "node/base/copy_id.h"
#include "node/base/refusal.h"
#include "node/runtime/remote.h"
#include "node/sys/text.h"

#define CHANNELS_MAX (1u << 20)
#define AHEAD 256u /* channels that are subscribed to at once, to save round trips */

/* The following are amounts of a subscription's credit. */
#define ROOM_FIRST                                                                                                     \
    ((uint64_t)512 << 10) /* for all windows. It grows with the output, since `head` may end that soon. */
#define ROOM_MAX TF_CLIENT_EVENT_BYTES
#define OPEN_END_FIRST ((uint64_t)16 << 10) /* the window of a range that ends at a time, which grows likewise */
#define PLAN_STEP ((uint64_t)16 << 10)      /* the room is shared again after this much */
#define MESSAGE_OVERHEAD 208u
#define MESSAGE_GUESS 1024u
#define WINDOW_FOR_ONE 4u /* the relay sends a whole message while any credit is left */

#define OPEN_START_MESSAGES 4u /* are asked for while the relay has not said where a time is */

typedef tf_cat_source source;

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static bool is_finished(const source *s)
{
    return s->is_known && s->next > s->last;
}

/* -- ranges -------------------------------------------------------------------------------------------------------- */

static void set_listed_range(const tf_cat_reader *r, source *s, const tf_channel_state *state)
{
    s->is_known = true;
    s->epoch = state->epoch;
    s->last = smaller(s->last, state->head);
    s->has_start = r->from.start != TF_START_TIME || r->only_newest;
    s->has_end = s->has_end || state->timestamp_ms <= r->to.value;
    if (r->from.start != TF_START_SEQ && state->first > 0) {
        s->next = state->first;
    }
    if ((r->from.start == TF_START_LAST || r->only_newest) && state->head > s->next) {
        s->next = state->head;
    }
    if (r->from.start == TF_START_TIME && state->timestamp_ms < r->from.value) {
        s->last = 0;
    }
    if (state->head >= state->first) {
        s->message_cost = state->bytes / (state->head - state->first + 1) + MESSAGE_OVERHEAD;
    }
}

int tf_cat_reader_add(tf_cat_reader *reader, tf_slice name, const tf_channel_state *state)
{
    if (reader->source_count == CHANNELS_MAX) {
        return tf_usage("cat", "more than %u channels match; use a narrower pattern", CHANNELS_MAX);
    }
    if ((reader->source_count & (reader->source_count - 1)) == 0) {
        source *larger = realloc(reader->sources, (2 * reader->source_count + 1) * sizeof(*larger));
        if (larger == NULL) {
            return tf_cli_error(reader->cli, TF_ERR_NOMEM);
        }
        reader->sources = larger;
    }
    source *s = &reader->sources[reader->source_count++];
    *s = (source){.next = reader->from.start == TF_START_SEQ ? reader->from.value : 1,
                  .last = reader->to.start == TF_START_SEQ ? reader->to.value : UINT64_MAX,
                  .message_cost = MESSAGE_GUESS,
                  .has_start = reader->from.start == TF_START_SEQ && !reader->only_newest,
                  .has_end = reader->to.start != TF_START_TIME};
    (void)snprintf(s->name, sizeof(s->name), "%.*s", (int)name.len, (const char *)name.data);
    if (state != NULL) {
        set_listed_range(reader, s, state);
    }
    return -1;
}

static bool reads_newest(const tf_cat_reader *r)
{
    return r->only_newest || r->from.start == TF_START_LAST;
}

/* Takes the state of a channel that was not listed from its subscription. */
static void set_subscribed_range(const tf_cat_reader *r, source *s, const tf_node_event *start)
{
    s->is_known = true;
    s->epoch = start->epoch;
    s->last = smaller(s->last, reads_newest(r) ? smaller(start->seq, start->head) : start->head);
    if (r->from.start == TF_START_SEQ && r->from.value > start->head + 1) {
        tf_complain("cat", "--from %llu is beyond the head of the channel (seq %llu)",
                    (unsigned long long)r->from.value, (unsigned long long)start->head);
    }
}

/* -- subscriptions and their windows ------------------------------------------------------------------------------- */

static tf_err subscribe(const tf_cat_reader *r, size_t index)
{
    source *s = &r->sources[index];
    tf_sub_options options = {
        .start = TF_START_SEQ, .value = s->next, .existing_only = true, .with_expired = true, .cookie = index};
    if (!s->has_start) {
        options.start = r->only_newest ? TF_START_LAST : r->from.start;
        options.value = r->only_newest ? 0 : r->from.value;
    }
    return tf_sub_new(r->cli->peer, tf_slice_str(s->name), &options, &s->sub);
}

static void unsubscribe(source *s)
{
    tf_sub_free(s->sub);
    s->sub = NULL;
}

static uint64_t whole_room(const tf_cat_reader *r)
{
    return smaller(ROOM_FIRST + 2 * r->cost, ROOM_MAX);
}

/* Returns the number of messages that the window is meant for, which is at least 1. */
static uint64_t set_window(const tf_cat_reader *r, const source *s, uint64_t wanted, uint64_t room)
{
    const bool is_current = s == &r->sources[r->current];
    uint64_t count = reads_newest(r) ? 1 : smaller(s->last - s->next + 1, wanted);
    if (!s->has_start && !is_current) {
        count = smaller(count, OPEN_START_MESSAGES);
    }
    if (!s->has_end) {
        room = smaller(room, OPEN_END_FIRST + (is_current ? 4 * r->current_cost : 0));
    }
    count = smaller(count, room / s->message_cost + 1);
    tf_sub_set_window(s->sub, (count - 1) * s->message_cost + WINDOW_FOR_ONE);
    return count;
}

/* Shares the room among the next channels in their order, so that little is fetched that will not be printed. */
static int plan(tf_cat_reader *r)
{
    uint64_t room = whole_room(r);
    uint64_t wanted = r->wanted;
    const size_t end = (size_t)smaller(r->source_count, r->current + AHEAD);
    r->planned_cost = r->cost;
    for (size_t i = r->current; i < end && room > 0 && wanted > 0; i++) {
        source *s = &r->sources[i];
        if (is_finished(s)) {
            continue;
        }
        const tf_err err = s->sub != NULL ? TF_OK : subscribe(r, i);
        if (err != TF_OK) {
            return tf_cli_error(r->cli, err);
        }
        const uint64_t count = set_window(r, s, wanted, room);
        tf_sub_pause(s->sub, i != r->current);
        room -= smaller(room, (s->has_start ? count : smaller(count, OPEN_START_MESSAGES)) * s->message_cost);
        wanted -= s->has_start && s->has_end ? count : 1;
    }
    return -1;
}

/* -- the turns of the channels ------------------------------------------------------------------------------------- */

/* Begins a diagnostic about one channel. Returns out. */
static const char *label(const tf_cat_reader *r, const source *s, char out[TF_CHANNEL_NAME_MAX + 8])
{
    (void)snprintf(out, TF_CHANNEL_NAME_MAX + 8, r->is_pattern ? "cat: %s" : "cat", s->name);
    return out;
}

/* A pattern covers the channels that can be read, so a missing right or a deletion is no failure there. */
static int report_end(tf_cat_reader *r, const source *s)
{
    char name[TF_CHANNEL_NAME_MAX + 8];
    if (s->refusal_code != NULL && !r->is_pattern) {
        tf_complain("cat", "refused: %s: %s", s->refusal_code, s->refusal_text);
        return TF_EXIT_REFUSED;
    }
    if (s->refusal_code != NULL) {
        const tf_refusal refusal = tf_refusal_find(tf_slice_str(s->refusal_code));
        tf_complain(label(r, s, name), "skipped: %s: %s", s->refusal_code, s->refusal_text);
        r->has_holes |= refusal != TF_REFUSAL_FORBIDDEN && refusal != TF_REFUSAL_CHANNEL_NOT_FOUND;
    } else if (s->is_recreated) {
        tf_complain(label(r, s, name), "the channel was recreated while it was being read");
        r->has_holes = true;
    }
    return -1;
}

static int advance(tf_cat_reader *r)
{
    for (; r->current < r->source_count && is_finished(&r->sources[r->current]); r->current++) {
        unsubscribe(&r->sources[r->current]);
        r->current_cost = 0;
        const int code = report_end(r, &r->sources[r->current]);
        if (code >= 0) {
            return code;
        }
    }
    return plan(r);
}

int tf_cat_reader_start(tf_cat_reader *reader)
{
    return advance(reader);
}

/* Drops the rest of the range. */
static int finish(tf_cat_reader *r, source *s)
{
    s->is_known = true;
    s->last = 0;
    unsubscribe(s);
    return advance(r);
}

/* -- events -------------------------------------------------------------------------------------------------------- */

static int take_recreation(tf_cat_reader *r, source *s)
{
    s->is_recreated = true;
    return finish(r, s);
}

static int take_refusal(tf_cat_reader *r, source *s, tf_slice code, tf_slice text)
{
    s->refusal_code = tf_text_copy(code);
    s->refusal_text = tf_text_copy(text);
    return s->refusal_code != NULL && s->refusal_text != NULL ? finish(r, s) : tf_cli_error(r->cli, TF_ERR_NOMEM);
}

/* This comes again after each new session, which may be with another relay. */
static int take_start(tf_cat_reader *r, source *s, const tf_node_event *start)
{
    if (!s->is_known) {
        set_subscribed_range(r, s, start);
    }
    if (start->epoch != s->epoch) {
        return take_recreation(r, s);
    }
    if (start->head < s->last) { /* the rest of the range would never come */
        s->is_recreated = true;
        s->last = start->head;
    } else if (s->has_start && s != &r->sources[r->current]) {
        return -1; /* the plan holds */
    }
    if (!s->has_start) {
        s->has_start = true;
        s->next = start->seq;
    }
    return advance(r);
}

static int take_end(tf_cat_reader *r, source *s, tf_slice reason)
{
    if (tf_slice_eq(reason, tf_slice_str("deleted"))) {
        return take_refusal(r, s, tf_refusal_code(TF_REFUSAL_CHANNEL_NOT_FOUND),
                            tf_refusal_message(TF_REFUSAL_CHANNEL_NOT_FOUND));
    }
    unsubscribe(s); /* the refusal of the next subscription explains the missing right */
    return plan(r);
}

static int take_gap(tf_cat_reader *r, source *s, const tf_node_event *gap)
{
    char name[TF_CHANNEL_NAME_MAX + 8];
    if (tf_slice_eq(gap->code, tf_slice_str("epoch"))) {
        return take_recreation(r, s);
    }
    tf_complain(label(r, s, name), "gap: %.*s: seq %llu to %llu", (int)gap->code.len, (const char *)gap->code.data,
                (unsigned long long)gap->first, (unsigned long long)smaller(gap->seq - 1, s->last));
    r->has_holes = true;
    s->next = gap->seq;
    return advance(r);
}

static uint64_t position_of(const tf_activity *activity, const tf_cli_from *bound)
{
    return bound->start == TF_START_TIME ? activity->timestamp_ms : activity->seq;
}

static int take_message(tf_cat_reader *r, source *s, const tf_node_event *event)
{
    tf_activity activity = tf_cli_activity_of(event);
    activity.meta = tf_copy_unwrap(activity.client_id, activity.meta);
    if (r->to.start == TF_START_TIME && activity.timestamp_ms > r->to.value) {
        return finish(r, s);
    }
    if (position_of(&activity, &r->from) >= r->from.value) {
        r->wanted--;
        const int code = r->take(r->ctx, s->name, &activity);
        if (code >= 0 || r->wanted == 0) {
            return code;
        }
    }
    const uint64_t cost = activity.client_id.len + activity.meta.len + activity.body.len + MESSAGE_OVERHEAD;
    s->message_cost = cost > s->message_cost ? cost : s->message_cost;
    s->next = activity.seq + 1;
    r->cost += cost;
    r->current_cost += cost;
    if (is_finished(s) || r->cost - r->planned_cost >= PLAN_STEP) {
        return advance(r);
    }
    (void)set_window(r, s, r->wanted, whole_room(r));
    return -1;
}

static void end_probe(tf_cat_reader *r)
{
    tf_remote_free(r->probed);
    r->probed = NULL;
}

void tf_cat_reader_probe(tf_cat_reader *reader)
{
    if (reader->probed != NULL || tf_cat_reader_is_done(reader) || !reader->sources[reader->current].is_known) {
        return;
    }
    const tf_slice name = tf_slice_str(reader->sources[reader->current].name);
    if (tf_remote_find(reader->cli->peer, name, &reader->probed) == TF_OK &&
        tf_remote_ask_read(reader->probed, INT64_MAX, INT64_MAX, 0) != TF_OK) {
        end_probe(reader);
    }
}

int tf_cat_reader_event(tf_cat_reader *reader, const tf_node_event *event)
{
    if (event->type == TF_EVENT_ANSWER) {
        end_probe(reader);
        return -1;
    }
    source *s = event->cookie < reader->source_count ? &reader->sources[event->cookie] : NULL;
    if (s == NULL || is_finished(s) || event->channel != NULL) {
        return -1;
    }
    switch (event->type) {
    case TF_EVENT_SUBSCRIBED:
        return take_start(reader, s, event);
    case TF_EVENT_ACTIVITY:
        return take_message(reader, s, event);
    case TF_EVENT_GAP:
        return take_gap(reader, s, event);
    case TF_EVENT_ENDED:
        return take_end(reader, s, event->code);
    case TF_EVENT_CHANNEL_REFUSED:
        return take_refusal(reader, s, event->code, event->text);
    default:
        return -1;
    }
}

bool tf_cat_reader_is_done(const tf_cat_reader *reader)
{
    return reader->current == reader->source_count || reader->wanted == 0;
}

void tf_cat_reader_clear(tf_cat_reader *reader)
{
    for (size_t i = 0; i < reader->source_count; i++) {
        unsubscribe(&reader->sources[i]);
        free(reader->sources[i].refusal_code);
        free(reader->sources[i].refusal_text);
    }
    end_probe(reader);
    free(reader->sources);
    reader->sources = NULL;
    reader->source_count = 0;
    reader->current = 0;
}
