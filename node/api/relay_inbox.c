#include "node/api/relay_inbox.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "node/api/error.h"
#include "node/api/event.h"
#include "node/api/text_calls.h"
#include "node/base/chain.h"
#include "node/runtime/remote.h"
#include "node/sys/edge_mem.h"

/* A channel of a subscription that has something to confirm or to report. */
typedef struct mark {
    tf_list_node in_sub;
    tf_chain same_hash;
    char channel[TF_CHANNEL_NAME_MAX + 1];
    uint64_t seq;                       /* 0: nothing to confirm */
    char code[TF_REFUSAL_CODE_MAX + 1]; /* of a refusal; "": none */
    char text[TF_REFUSAL_MESSAGE_MAX + 1];
} mark;

typedef struct tf_inbox_sub {
    struct tf_inbox_sub *next;
    tf_sub *handle;
    uint64_t cookie;
    bool is_durable;
    tf_list marks;
    tf_map marks_by_name;
    char name[TF_CHANNEL_NAME_MAX + 1];
} subscription;

static void copy_text(char *out, size_t cap, tf_slice text)
{
    (void)snprintf(out, cap, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
}

static subscription **find_name(tf_inbox *inbox, const char *name)
{
    subscription **at = &inbox->subs;
    while (*at != NULL && !tf_slice_eq(tf_slice_str((*at)->name), tf_slice_str(name))) {
        at = &(*at)->next;
    }
    return at;
}

static subscription *find_cookie(const tf_inbox *inbox, uint64_t cookie)
{
    subscription *sub = inbox->subs;
    while (sub != NULL && sub->cookie != cookie) {
        sub = sub->next;
    }
    return sub;
}

static uint64_t hash_of(const subscription *sub, tf_slice channel)
{
    return XXH3_64bits_withSeed(channel.data, channel.len, sub->marks_by_name.hash_key);
}

static mark *find_mark(const subscription *sub, tf_slice channel)
{
    for (tf_chain *at = tf_chain_first(&sub->marks_by_name, hash_of(sub, channel)); at != NULL; at = at->next) {
        mark *m = TF_CONTAINER(at, mark, same_hash);
        if (tf_slice_eq(tf_slice_str(m->channel), channel)) {
            return m;
        }
    }
    return NULL;
}

/* NULL: no memory. */
static mark *get_mark(subscription *sub, tf_slice channel)
{
    mark *m = find_mark(sub, channel);
    if (m != NULL || (m = calloc(1, sizeof(*m))) == NULL) {
        return m;
    }
    copy_text(m->channel, sizeof(m->channel), channel);
    if (tf_chain_add(&sub->marks_by_name, hash_of(sub, tf_slice_str(m->channel)), &m->same_hash) != TF_OK) {
        free(m);
        return NULL;
    }
    tf_list_append(&sub->marks, &m->in_sub);
    return m;
}

static void remove_mark(tf_inbox *inbox, subscription *sub, mark *gone)
{
    if (gone != NULL) {
        inbox->refusals -= gone->code[0] != '\0' ? 1 : 0;
        tf_chain_remove(&sub->marks_by_name, hash_of(sub, tf_slice_str(gone->channel)), &gone->same_hash);
        tf_list_remove(&gone->in_sub);
        free(gone);
    }
}

tf_err tf_inbox_add(tf_inbox *inbox, tf_peer *peer, const char *name, tf_options_list options, uint64_t cookie)
{
    subscription **at = find_name(inbox, name);
    if (*at != NULL) {
        return tf_fail(TF_ERR_USAGE, "already subscribed to %s; unsubscribe first", name);
    }
    subscription *sub = calloc(1, sizeof(*sub));
    if (sub == NULL) {
        return tf_fail_if(TF_ERR_NOMEM);
    }
    tf_err err = tf_peer_follow(peer, name, options, cookie, &sub->handle);
    if (err != TF_OK) {
        free(sub);
        return err;
    }
    for (; options != NULL && options[0] != NULL; options += 2) {
        sub->is_durable = sub->is_durable || strcmp(options[0], "durable") == 0;
    }
    sub->cookie = cookie;
    tf_list_init(&sub->marks);
    tf_map_init(&sub->marks_by_name, tf_edge_mem(), tf_rand_u64(tf_edge_rand()));
    copy_text(sub->name, sizeof(sub->name), tf_slice_str(name));
    tf_sub_pause(sub->handle, true);
    *at = sub;
    return TF_OK;
}

static void remove_sub(tf_inbox *inbox, subscription **at)
{
    subscription *sub = *at;
    TF_ASSERT(sub != NULL);
    TF_LIST_FOR_EACH (node, &sub->marks) {
        remove_mark(inbox, sub, TF_CONTAINER(node, mark, in_sub));
    }
    tf_map_clear(&sub->marks_by_name);
    *at = sub->next;
    tf_sub_free(sub->handle);
    free(sub);
}

bool tf_inbox_remove(tf_inbox *inbox, const char *name)
{
    subscription **at = find_name(inbox, name);
    if (*at == NULL) {
        return false;
    }
    remove_sub(inbox, at);
    return true;
}

void tf_inbox_clear(tf_inbox *inbox)
{
    while (inbox->subs != NULL) {
        remove_sub(inbox, &inbox->subs);
    }
}

void tf_inbox_set_open(tf_inbox *inbox, bool is_open)
{
    for (subscription *sub = inbox->subs; sub != NULL && inbox->is_open != is_open; sub = sub->next) {
        tf_sub_pause(sub->handle, !is_open);
    }
    inbox->is_open = is_open;
}

void tf_inbox_refuse(tf_inbox *inbox, const tf_node_event *event)
{
    subscription *sub = find_cookie(inbox, event->cookie);
    mark *m = sub != NULL ? get_mark(sub, event->name) : NULL;
    if (m != NULL && m->code[0] == '\0') {
        copy_text(m->code, sizeof(m->code), event->code);
        copy_text(m->text, sizeof(m->text), event->text);
        inbox->refusals += m->code[0] != '\0' ? 1 : 0;
    }
}

bool tf_inbox_take_refusal(tf_inbox *inbox, tf_event *out)
{
    for (subscription *sub = inbox->subs; inbox->refusals > 0 && sub != NULL; sub = sub->next) {
        TF_LIST_FOR_EACH (node, &sub->marks) {
            const mark *m = TF_CONTAINER(node, mark, in_sub);
            if (m->code[0] != '\0') {
                tf_fields_set(out, &(tf_node_event){.type = TF_EVENT_ENDED,
                                                    .cookie = sub->cookie,
                                                    .name = tf_slice_str(m->channel),
                                                    .code = tf_slice_str(m->code),
                                                    .text = tf_slice_str(m->text)});
                return true;
            }
        }
    }
    return false;
}

tf_err tf_inbox_deliver(tf_inbox *inbox, const tf_event *event)
{
    subscription *sub = find_cookie(inbox, tf_event_number(event, "cookie"));
    const tf_slice channel = tf_slice_str(tf_event_text(event, "channel"));
    const int type = tf_event_type(event);
    if (sub == NULL) {
        return TF_OK;
    }
    if (type == TF_EVENT_ENDED && tf_slice_eq(channel, tf_slice_str(sub->name))) {
        remove_sub(inbox, find_name(inbox, sub->name));
    } else if (type == TF_EVENT_ENDED) {
        remove_mark(inbox, sub, find_mark(sub, channel));
    } else if (sub->is_durable) {
        mark *m = get_mark(sub, channel);
        if (m == NULL) {
            return tf_fail_if(TF_ERR_NOMEM);
        }
        m->seq = tf_event_number(event, "seq") - (type == TF_EVENT_GAP ? 1 : 0);
    }
    return TF_OK;
}

static tf_err confirm_sub(tf_inbox *inbox, subscription *sub, tf_err err)
{
    TF_LIST_FOR_EACH (node, &sub->marks) {
        mark *m = TF_CONTAINER(node, mark, in_sub);
        tf_err result = m->seq == 0 ? TF_OK : tf_sub_confirm_name(sub->handle, m->channel, m->seq);
        err = result != TF_OK ? result : err;
        if (m->code[0] == '\0' && result != TF_ERR_NOMEM) {
            remove_mark(inbox, sub, m);
        }
    }
    return err;
}

tf_err tf_inbox_confirm(tf_inbox *inbox)
{
    tf_err err = TF_OK;
    bool has_durable = false;
    for (subscription *sub = inbox->subs; sub != NULL; sub = sub->next) {
        has_durable = has_durable || sub->is_durable;
        err = confirm_sub(inbox, sub, err);
    }
    return has_durable ? err : tf_fail(TF_ERR_USAGE, "there is no durable subscription to confirm");
}

tf_err tf_inbox_done(tf_inbox *inbox, const char *channel, uint64_t seq)
{
    bool is_found = false;
    for (const subscription *sub = inbox->subs; sub != NULL; sub = sub->next) {
        const tf_err err = tf_sub_finish(sub->handle, tf_slice_str(channel), seq);
        if (err == TF_OK) {
            is_found = true;
        } else if (err != TF_ERR_USAGE && err != TF_ERR_CLOSED) {
            return tf_fail_confirmation(err, channel);
        }
    }
    return is_found ? TF_OK
                    : tf_fail(TF_ERR_USAGE, "no durable subscription has received message %llu of %s",
                              (unsigned long long)seq, tf_quote(tf_slice_str(channel)).text);
}

bool tf_inbox_has_unread(const tf_inbox *inbox)
{
    const subscription *sub = inbox->subs;
    while (sub != NULL && !tf_client_follow_has_parked(sub->handle)) {
        sub = sub->next;
    }
    return sub != NULL;
}

bool tf_inbox_is_confirming(const tf_inbox *inbox, const char *name)
{
    for (const subscription *sub = inbox->subs; sub != NULL; sub = sub->next) {
        if ((name == NULL || strcmp(sub->name, name) == 0) && tf_sub_is_confirming(sub->handle)) {
            return true;
        }
    }
    return false;
}
