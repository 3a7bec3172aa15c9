/* The subscriptions of a blocking client, and the positions that it may confirm.
 *
 * Messages are not stored here. While the client waits for something else the subscriptions are paused, so their flow
 * control bounds what arrives. Failures are recorded for tf_error_text. */
#ifndef TF_NODE_API_RELAY_INBOX_H
#define TF_NODE_API_RELAY_INBOX_H

#include "node/twofold.h"

typedef struct tf_inbox {
    struct tf_inbox_sub *subs;
    bool is_open;    /* the subscriptions are not paused */
    size_t refusals; /* that wait to be reported */
} tf_inbox;

/* Adds a subscription, whose events carry the cookie. The inbox must be closed. */
TF_MUST_CHECK tf_err tf_inbox_add(tf_inbox *inbox, tf_peer *peer, const char *name, tf_options_list options,
                                  uint64_t cookie);
/* False: there is no such subscription. */
bool tf_inbox_remove(tf_inbox *inbox, const char *name);
void tf_inbox_clear(tf_inbox *inbox);
void tf_inbox_set_open(tf_inbox *inbox, bool is_open);

/* Keeps a TF_EVENT_CHANNEL_REFUSED, which pausing does not hold back, if it belongs to a subscription. */
void tf_inbox_refuse(tf_inbox *inbox, const tf_node_event *event);
/* Shows a kept refusal in *out, as TF_EVENT_ENDED. False: there is none. */
bool tf_inbox_take_refusal(tf_inbox *inbox, tf_event *out);
/* The program receives this message, gap or end. An end removes a subscription that has no other channels. */
TF_MUST_CHECK tf_err tf_inbox_deliver(tf_inbox *inbox, const tf_event *event);

/* Confirms everything that was delivered. */
TF_MUST_CHECK tf_err tf_inbox_confirm(tf_inbox *inbox);
/* Finishes a message in each durable subscription that has delivered it. */
TF_MUST_CHECK tf_err tf_inbox_done(tf_inbox *inbox, const char *channel, uint64_t seq);
/* True if the closed inbox holds back messages that have arrived. */
bool tf_inbox_has_unread(const tf_inbox *inbox);
/* Of one subscription, or with NULL of any. */
bool tf_inbox_is_confirming(const tf_inbox *inbox, const char *name);

#endif
