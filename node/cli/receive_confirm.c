#include "node/cli/receive_confirm.h"

#include <stdlib.h>

#include "node/base/name.h"
#include "node/runtime/remote.h"
#include "proto/amounts.h"

#define PENDING_MAX 512u /* with a batch, fewer than the channels that a client may open */
#define TRIMS_AT_ONCE 32u

typedef enum stage { REPORTING, CONFIRMING, CONFIRMED, TRIMMING } stage;

/* Its address is the cookie of its requests. */
typedef struct pending {
    tf_list_node in_list;
    tf_confirmation message;
    stage stage;
    tf_remote *handle; /* of the report's channel, and later of its own */
    bool is_forgotten;
} pending;

bool tf_report_channel(const char *report, tf_slice origin, char out[TF_CHANNEL_NAME_MAX + 1])
{
    const size_t star = strcspn(report, "*");
    const bool has_star = report[star] != '\0';
    const int len = snprintf(out, TF_CHANNEL_NAME_MAX + 1, "%.*s%.*s%s", (int)star, report,
                             has_star ? (int)origin.len : 0, (const char *)origin.data, report + star + has_star);
    return len <= (int)TF_CHANNEL_NAME_MAX && tf_channel_name_is_valid(tf_slice_str(out));
}

static bool has_one_report_channel(const tf_confirmer *c)
{
    return c->report != NULL && strchr(c->report, '*') == NULL;
}

static int code_of(const tf_confirmer *c, tf_err err)
{
    return err == TF_OK ? -1 : tf_cli_error(c->cli, err);
}

int tf_confirmer_start(tf_confirmer *c)
{
    return code_of(
        c, has_one_report_channel(c) ? tf_remote_open(c->cli->peer, tf_slice_str(c->report), &c->cli->channel) : TF_OK);
}

static void drop(tf_confirmer *c, pending *p)
{
    c->trimming -= p->stage == TRIMMING;
    c->pending_count--;
    tf_remote_free(p->handle);
    tf_list_remove(&p->in_list);
    free(p);
}

void tf_confirmer_free(tf_confirmer *c)
{
    for (tf_list_node *at = c->pending.head.next; at != &c->pending.head;) {
        pending *p = TF_CONTAINER(at, pending, in_list);
        at = at->next;
        drop(c, p);
    }
}

bool tf_confirmer_is_full(const tf_confirmer *c)
{
    return c->pending_count >= PENDING_MAX;
}

bool tf_confirmer_is_idle(const tf_confirmer *c)
{
    return c->pending_count == 0 && !tf_sub_is_confirming(c->subscription);
}

/* -- trims --------------------------------------------------------------------------------------------------------- */

static int start_trims(tf_confirmer *c)
{
    tf_err err = TF_OK;
    for (tf_list_node *at = c->pending.head.next; err == TF_OK && at != &c->pending.head;) {
        pending *p = TF_CONTAINER(at, pending, in_list);
        at = at->next;
        if (p->stage != CONFIRMED || c->trimming == TRIMS_AT_ONCE) {
            continue;
        }
        p->stage = TRIMMING;
        c->trimming++;
        err = tf_remote_find(c->cli->peer, tf_slice_str(p->message.channel), &p->handle);
        err = err != TF_OK ? err : tf_remote_ask_info(p->handle, (uintptr_t)p);
        if (err == TF_ERR_CLOSED) {
            drop(c, p);
            err = TF_OK;
        }
    }
    return code_of(c, err);
}

/* The first seq that a subscriber may still need. 0: nothing can be deleted. */
static uint64_t needed_from(const pending *p, tf_slice answer)
{
    tf_result_info info;
    tf_cursor_state cursor;
    tf_slice bytes;
    if (tf_result_info_read(answer, &info) != TF_OK || info.state.epoch != p->message.epoch) {
        return 0;
    }
    uint64_t from = p->message.seq + 1;
    uint64_t listed = 0;
    for (; tf_items_next(&info.cursors, &bytes) && tf_cursor_state_read(bytes, &cursor) == TF_OK; listed++) {
        from = tf_min(from, cursor.next);
    }
    from = tf_max(listed >= info.cursor_count ? from : 0, p->message.superseded_end);
    return from > info.state.first ? from : 0;
}

static int answered(tf_confirmer *c, pending *p, const tf_node_event *answer)
{
    if (answer->asked == TF_ASKED_TRIM && answer->code.len > 0 && !c->cannot_trim) {
        c->cannot_trim = true;
        tf_complain("receive", "warning: cannot delete the received parts from %s: %.*s: %.*s", p->message.channel,
                    (int)answer->code.len, (const char *)answer->code.data, (int)answer->text.len,
                    (const char *)answer->text.data);
    }
    const uint64_t from = answer->asked == TF_ASKED_INFO && answer->code.len == 0 ? needed_from(p, answer->data) : 0;
    if (from == 0 || tf_remote_ask_trim(p->handle, from, (uintptr_t)p) != TF_OK) {
        drop(c, p);
    }
    return start_trims(c);
}

/* One trim serves all messages that the position has passed. */
static int confirmed(tf_confirmer *c, const tf_node_event *event)
{
    pending *newest = NULL;
    for (tf_list_node *at = c->pending.head.next; at != &c->pending.head;) {
        pending *p = TF_CONTAINER(at, pending, in_list);
        at = at->next;
        if (p->stage != CONFIRMING || p->message.seq > event->seq ||
            !tf_slice_eq(event->name, tf_slice_str(p->message.channel))) {
            continue;
        }
        if (newest != NULL) {
            p->message.superseded_end = tf_max(p->message.superseded_end, newest->message.superseded_end);
            drop(c, newest);
        }
        newest = p;
        p->stage = CONFIRMED;
    }
    return start_trims(c);
}

/* -- reports and confirmations ------------------------------------------------------------------------------------- */

/* If this fails, the subscription to that channel has ended, and the message comes again. */
static void confirm(tf_confirmer *c, pending *p)
{
    tf_remote_free(p->handle);
    p->handle = NULL;
    p->stage = CONFIRMING;
    if (p->is_forgotten || tf_sub_finish(c->subscription, tf_slice_str(p->message.channel), p->message.seq) != TF_OK ||
        !p->message.trims) {
        drop(c, p);
    }
}

/* With a *, a sender chooses the channel, so its refusal must not stop the files of the others. */
static int report_refused(tf_confirmer *c, pending *p, tf_slice code, tf_slice text)
{
    tf_complain("receive", "cannot report on a file of %s: %.*s: %.*s", p->message.channel, (int)code.len,
                (const char *)code.data, (int)text.len, (const char *)text.data);
    if (has_one_report_channel(c)) {
        return TF_EXIT_REFUSED;
    }
    confirm(c, p);
    return -1;
}

int tf_confirmer_add(tf_confirmer *c, const tf_confirmation *message, const tf_remote_send_args *report,
                     tf_slice origin)
{
    char channel[TF_CHANNEL_NAME_MAX + 1];
    pending *p = calloc(1, sizeof(*p));
    if (p == NULL) {
        return code_of(c, TF_ERR_NOMEM);
    }
    p->message = *message;
    tf_list_append(&c->pending, &p->in_list);
    c->pending_count++;
    if (report == NULL || c->report == NULL) {
        confirm(c, p);
        return -1;
    }
    if (!tf_report_channel(c->report, origin, channel)) {
        return report_refused(c, p, tf_slice_str("invalid channel name"), tf_slice_str(channel));
    }
    tf_remote_send_args send = *report;
    send.cookie = (uintptr_t)p;
    const tf_err err = tf_remote_open(c->cli->peer, tf_slice_str(channel), &p->handle);
    return code_of(c, err != TF_OK ? err : tf_remote_send(p->handle, &send));
}

void tf_confirmer_forget(tf_confirmer *c, tf_slice channel)
{
    for (tf_list_node *at = c->pending.head.next; at != &c->pending.head;) {
        pending *p = TF_CONTAINER(at, pending, in_list);
        at = at->next;
        p->is_forgotten |= tf_slice_eq(channel, tf_slice_str(p->message.channel));
        if (p->is_forgotten && p->stage == CONFIRMING) {
            drop(c, p);
        }
    }
}

int tf_confirmer_handle(tf_confirmer *c, const tf_node_event *event)
{
    pending *p = (pending *)(uintptr_t)event->cookie;
    if (event->type == TF_EVENT_ACK) {
        confirm(c, p);
        return -1;
    }
    if (event->type == TF_EVENT_REFUSED) {
        return report_refused(c, p, event->code, event->text);
    }
    if (event->type == TF_EVENT_CONFIRMED) {
        return confirmed(c, event);
    }
    if (event->type == TF_EVENT_ANSWER) {
        return answered(c, p, event);
    }
    /* The requests on any other refused channel get their own answers. */
    const bool is_other_channel =
        event->type == TF_EVENT_CHANNEL_REFUSED && (event->channel == NULL || event->channel != c->cli->channel);
    return is_other_channel ? -1 : tf_cli_event(c->cli, event);
}
