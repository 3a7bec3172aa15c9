/* Deletes a channel's oldest messages, and decides who is asked before that. Pure.
 *
 * A *hold* delays a trim until its owner has saved what it needs from the messages. For one cause, a hold may *lead*:
 * it is asked first, and the other holds hear only of the part that it allows. It must lead if they could otherwise
 * resume a trim that it still delays, because a resumed trim no longer has its cause. */
#ifndef TF_NODE_HUB_TRIMS_H
#define TF_NODE_HUB_TRIMS_H

#include "node/hub/port.h"

typedef enum tf_trim_cause {
    TF_TRIM_POLICY,  /* a limit of retention */
    TF_TRIM_REQUEST, /* a call of `trim`; a hold that leads is asked even if the messages are gone */
    TF_TRIM_OTHER,   /* a trim for space, or one that is resumed */
    TF_TRIM_CAUSES
} tf_trim_cause;

/* To be embedded. The owner sets the fields after the first. */
typedef struct tf_trim_hold {
    tf_list_node in_hub;
    /* The messages below `before` are to go. Returns the first seq that must stay for now, or UINT64_MAX. It does not
     * call the hub, except for queries. */
    uint64_t (*limit)(void *ctx, tf_slice channel, uint64_t before, tf_trim_cause cause);
    void *ctx;
    bool leads[TF_TRIM_CAUSES];
} tf_trim_hold;

/* Remove the hold before the hub is freed. */
void tf_trim_hold_add(tf_hub *hub, tf_trim_hold *hold);
void tf_trim_hold_remove(tf_trim_hold *hold);
/* Trims for space, or because a hold now allows a trim that it had delayed. Run the hub afterwards. */
void tf_hub_resume_trim(tf_hub *hub, tf_slice name, uint64_t before);
/* Waiting requests try again. tf_hub_resume_trim includes this. */
void tf_hub_retry_trims(tf_hub *hub);

/* Speaks for the readers of all channels. Its functions do not call the hub, except for queries. */
typedef struct tf_trim_readers {
    /* Lowers `before` to the first seq that a reader waits for; `awaits_reader` is as in tf_retention. Retention asks
     * this before any hold, which could resume a trim past it. */
    uint64_t (*spare)(void *ctx, tf_slice channel, uint64_t before, bool awaits_reader);
    /* A trim of any cause deletes the seqs from `first` to before `end`. */
    void (*note_trim)(void *ctx, tf_slice channel, uint64_t first, uint64_t end);
    void *ctx;
} tf_trim_readers;

/* The table is borrowed. While it is NULL, retention deletes nothing from a channel that keeps unread messages. */
void tf_hub_set_trim_readers(tf_hub *hub, const tf_trim_readers *readers);
/* The channel's limits spare what a reader waits for. `keeps` is its policy, or NULL. */
bool tf_hub_keeps_unread(tf_slice name, const tf_retention *keeps);

/* -- for the rest of the hub --------------------------------------------------------------------------------------- */

/* Lowers the end of a trim by retention to what keep_unread allows. */
uint64_t tf_hub_limit_trim(const tf_hub *hub, tf_slice name, const tf_retention *keeps, uint64_t before);
/* Lowers the end of a trim for max_bytes to what `size_spares` allows. */
uint64_t tf_hub_limit_trim_by_size(const tf_hub *hub, tf_slice name, const tf_retention *keeps, uint64_t before);
/* Asks no hold. Joins a trim that has gathered. False: no memory. */
bool tf_hub_trim(tf_hub *hub, tf_channel *channel, uint64_t before);
/* Trims as far as the holds allow. Without memory it does nothing. */
void tf_hub_trim_as_allowed(tf_hub *hub, tf_channel *channel, uint64_t before, tf_trim_cause cause);
TF_MUST_CHECK tf_err tf_hub_serve_trim(const tf_port_call *call, const tf_router_event *event);
TF_MUST_CHECK tf_err tf_hub_answer_trim(tf_port *port, tf_local promise, const tf_channel *channel);

#endif
