/* Where the events of a handle go if a part of the node owns it instead of the program. The owner takes them when it
 * can, so one handle never delays another. Pure. */
#ifndef TF_NODE_BASE_INBOX_H
#define TF_NODE_BASE_INBOX_H

#include "node/base/list.h"
#include "node/base/refusal.h"

typedef struct tf_inbox {
    tf_list events; /* their type depends on the handle */
    tf_list *ready; /* the owner's list of inboxes with news */
    tf_list_node in_ready;
    void *owner;
    bool is_open;          /* the channel has been opened */
    bool outlasts_drain;   /* the owner sets it: the hub takes the handle's sends also while it drains */
    bool is_pull;          /* likewise: its sends are pulled messages, which a large channel refuses last */
    uint64_t dedup_age_ms; /* how long it keeps client ids; 0: forever, or it never had a message */
    tf_refusal retried;    /* a temporary refusal that the handle is retrying, until an ack or the owner clears it */
    tf_time retried_since;
    char retried_text[TF_REFUSAL_MESSAGE_MAX + 1];
} tf_inbox;

static inline void tf_inbox_init(tf_inbox *inbox, tf_list *ready, void *owner)
{
    *inbox = (tf_inbox){.ready = ready, .owner = owner};
    tf_list_init(&inbox->events);
}

static inline void tf_inbox_alert(tf_inbox *inbox)
{
    if (!tf_list_has(&inbox->in_ready)) {
        tf_list_append(inbox->ready, &inbox->in_ready);
    }
}

static inline void tf_inbox_add(tf_inbox *inbox, tf_list_node *event)
{
    tf_list_append(&inbox->events, event);
    tf_inbox_alert(inbox);
}

static inline void tf_inbox_opened(tf_inbox *inbox, uint64_t head, uint64_t dedup_age_ms)
{
    inbox->is_open = true;
    inbox->dedup_age_ms = head > 0 ? dedup_age_ms : 0;
    inbox->retried = TF_REFUSAL_NONE;
    tf_inbox_alert(inbox);
}

/* Call it when the ack arrives. By the time that the owner takes it, a later send may have been refused. */
static inline void tf_inbox_acked(tf_inbox *inbox)
{
    inbox->retried = TF_REFUSAL_NONE;
}

static inline void tf_inbox_retrying(tf_inbox *inbox, tf_time now, tf_refusal refusal, tf_slice text)
{
    size_t len = text.len < TF_REFUSAL_MESSAGE_MAX ? text.len : TF_REFUSAL_MESSAGE_MAX;
    inbox->retried_since = inbox->retried == TF_REFUSAL_NONE ? now : inbox->retried_since;
    inbox->retried = refusal != TF_REFUSAL_NONE ? refusal : TF_REFUSAL_UNAVAILABLE;
    if (len > 0) {
        memcpy(inbox->retried_text, text.data, len);
    }
    inbox->retried_text[len] = '\0';
    tf_inbox_alert(inbox);
}

#endif
