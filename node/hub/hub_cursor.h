/* The positions of durable subscriptions, while they are used or on their way to the store (S10). */
#ifndef TF_NODE_HUB_CURSOR_H
#define TF_NODE_HUB_CURSOR_H

#include "node/hub/hub_pending.h"

#define TF_CURSORS_PER_ENROLLED 32u  /* in one channel, of an enrolled peer or a caller that a relay has named */
#define TF_CURSOR_CHANGES_MAX 16384u /* pending changes at which work on a pattern pauses, to bound their memory */

typedef struct tf_durable tf_durable;

typedef struct tf_durable_state {
    tf_slice name;
    uint64_t next;      /* the highest that was asked for; 0: none yet */
    uint64_t committed; /* what the store has; 0: nothing of this numbering */
} tf_durable_state;

/* The durable of that subscriber and name, made if there is none, to be released. NULL: the refusal says why. *renumbered:
 * there is a cursor, of another numbering. */
tf_durable *tf_hub_durable_get(const tf_port_call *call, tf_slice name, bool *renumbered, tf_refusal *refusal);
/* For the refusal TF_REFUSAL_STORE_FULL: names the limit. */
TF_MUST_CHECK tf_err tf_hub_refuse_cursor(const tf_port_call *call);
/* If the caller needs a new cursor in a full channel, deletes the cursors of removed peers. TF_ERR_AGAIN: repeat the
 * call after the next commit. */
TF_MUST_CHECK tf_err tf_hub_cursor_make_room(const tf_port_call *call, tf_slice name);
/* The store takes no further cursor in the channel, whatever the hub's own limit is. */
bool tf_hub_cursors_fill_store(const tf_hub *hub, uint64_t channel);
tf_durable_state tf_hub_durable_state(const tf_durable *durable);
/* Gives it to a subscription, or to none. Returns the one that had it. */
tf_subscription *tf_hub_durable_assign(tf_durable *durable, tf_subscription *subscription);
TF_MUST_CHECK tf_err tf_hub_durable_confirm(const tf_port_call *call, tf_durable *durable, uint64_t next);
/* Its pull was told that the seqs from `first` to before `next` are gone (pull_gaps.h). */
void tf_hub_durable_note_gap(tf_hub *hub, tf_durable *durable, uint64_t first, uint64_t next);
/* Its subscriber will not get these seqs, which have expired or are its own. It cannot confirm them until a message
 * follows. With keep_unread, a program's cursor passes them once all before them are confirmed. */
void tf_hub_durable_note_skip(tf_hub *hub, tf_durable *durable, uint64_t first, uint64_t next);
/* The end of that range if the cursor's subscriber has skipped `seq` and is still there; otherwise `seq`. */
uint64_t tf_hub_cursor_after_skip(const tf_hub *hub, tf_slice name, const tf_store_cursor *cursor, uint64_t seq);
/* Its channel is numbered afresh. */
void tf_hub_durable_rewind(tf_durable *durable);
/* Frees it if nothing needs it. */
void tf_hub_durable_release(tf_hub *hub, tf_durable *durable);
/* Forgets the positions in memory, which belong to an earlier epoch. */
void tf_hub_durables_reset(tf_hub *hub, tf_channel *channel);
/* Tells the other hubs of a shared store that the caller now has the cursor. Returns the change that does so, or NULL if
 * there is none to wait for. */
tf_pending *tf_hub_durable_take_over(const tf_port_call *call, tf_durable *durable);
/* Call it after each event of the store. It ends the subscriptions that were taken over at another hub. */
void tf_hub_durables_follow(tf_hub *hub);
/* Where it begins is its position, if it has none yet. NULL: no memory. Else the op with which that becomes durable. */
tf_pending *tf_hub_durable_begin(tf_hub *hub, tf_durable *durable, uint64_t next);
/* Queues a change that stores the cursor as given, or deletes it if `next` is 0. Unless `call` is NULL, the commit answers
 * it. NULL: no memory. */
tf_pending *tf_hub_cursor_put(tf_hub *hub, const tf_port_call *call, const tf_store_channel *stored,
                              const tf_store_cursor *cursor);
/* Raises the position of a stored cursor for its owner, unless a change on its way may make that wrong. */
void tf_hub_cursor_advance(tf_hub *hub, const tf_store_channel *stored, const tf_store_cursor *cursor);
/* A subscriber that is connected to this hub uses the cursor. */
bool tf_hub_cursor_is_running(const tf_hub *hub, tf_slice name, const tf_store_cursor *cursor);
/* Queues the move of a stored cursor back to `next`, and ends a subscription that has it. One at another hub ends when
 * it next confirms. False: too many changes wait, or there is no memory. */
bool tf_hub_cursor_rewind(tf_hub *hub, const tf_store_channel *stored, const tf_store_cursor *cursor, uint64_t next);
/* Such a move in the channel is neither committed nor refused yet. */
bool tf_hub_cursor_is_rewinding(const tf_hub *hub, tf_slice name);
TF_MUST_CHECK tf_err tf_hub_serve_forget_cursor(const tf_port_call *call, const tf_router_event *event);
/* A pending op of it goes to the store; leaves for good (committed if it is done). No-ops for others. */
void tf_hub_cursor_goes(tf_pending *pending);
void tf_hub_cursor_left(tf_hub *hub, tf_pending *pending);

#endif
