/* The arguments and results of the methods of root, channel and sink objects: MessagePack maps (PROTOCOL.md "Hub").
 *
 * Arguments are read strictly (an unknown key is refused, so that nothing asked for is silently not done); results and
 * activities leniently (unknown keys are skipped, so that a later version may tell more). Reading validates everything
 * before a value is used (items of a list when they are read); slices point into the input. Pure. Any thread. */
#ifndef TF_NODE_CALLS_H
#define TF_NODE_CALLS_H

#include "node/base/refusal.h"
#include "node/rpc/public.h"
#include "node/rpc/push.h"
#include "proto/limits.h"
#include "proto/wire.h"

#define TF_EPOCH_UNKNOWN 0u /* of an empty mirror that has not heard from its home yet (C23) */

/* -- arguments ----------------------------------------------------------------------------------------------------- */

typedef struct tf_args_open {
    tf_slice channel; /* any text: the hub judges it */
    bool existing_only; /* a missing one is not made (`create`: false) */
    tf_push_claim push;
} tf_args_open;

/* Of the root: a page of what it stores. */
typedef struct tf_args_channels {
    uint64_t after;   /* where the page before ended; 0: from the beginning */
    uint64_t limit;   /* channels; 0: as many as fit */
    tf_slice pattern; /* empty: all */
} tf_args_channels;

/* Of the root: `publish` (with the object as its ref; without one the name is withdrawn), `lookup`. */
typedef struct tf_args_name {
    tf_slice name; /* any text: the hub judges it */
} tf_args_name;

/* Of the root: a page of its c-list of this connection. */
typedef struct tf_args_refs {
    uint64_t after; /* where the page before ended; 0: from the beginning */
    uint64_t limit; /* entries; 0: as many as fit */
} tf_args_refs;

typedef struct tf_args_send {
    tf_slice client_id; /* any text: the hub judges it */
    tf_slice body;
    bool has_origin;
    tf_node_id origin;
    uint64_t instance;
    tf_slice meta;       /* empty: none; the hub judges its length */
    uint64_t expires_ms; /* since 1970 UTC; 0: never */
    uint64_t hops;       /* mirrors that have forwarded it */
} tf_args_send;

typedef enum tf_from_kind { TF_FROM_NEW, TF_FROM_FIRST, TF_FROM_SEQ, TF_FROM_TIME } tf_from_kind;

typedef struct tf_from {
    tf_from_kind kind;
    uint64_t value; /* SEQ: the first wanted, from 1; TIME: milliseconds since 1970 UTC */
} tf_from;

/* The last message that a subscriber knows of (S10). 0 means unknown in every field. */
typedef struct tf_seen {
    uint64_t seq;
    uint64_t timestamp_ms;
    uint64_t id_hash; /* XXH3-64 of its client id */
} tf_seen;

tf_seen tf_seen_of(uint64_t seq, uint64_t timestamp_ms, tf_slice client_id);

typedef struct tf_args_subscribe {
    tf_from from;
    bool has_epoch; /* the seq in `from` belongs to this numbering */
    uint64_t epoch;
    bool echo;
    uint64_t limit; /* bytes of activities and gaps that may come before `more`; UINT64_MAX: no limit */
    tf_slice durable; /* the name of its cursor (tf_cursor_name_is_valid); empty: none */
    tf_seen seen;
    bool expired; /* expired messages are delivered too */
    bool restart; /* the subscriber subscribes again after `ended` with the reason "epoch" */
} tf_args_subscribe;

/* To a durable subscription: all below `next` need not come again. */
typedef struct tf_args_confirm {
    uint64_t epoch;
    uint64_t next; /* >= 1 */
} tf_args_confirm;

/* To a subscription: so many bytes of activities and gaps may come in all, since it began. */
typedef struct tf_args_more {
    uint64_t limit;
} tf_args_more;

typedef struct tf_args_read {
    uint64_t from; /* >= 1 */
    uint64_t to;   /* inclusive */
} tf_args_read;

typedef struct tf_args_trim {
    uint64_t before; /* >= 1: what is below goes */
} tf_args_trim;

typedef struct tf_args_gaps {
    uint64_t from; /* >= 1 */
} tf_args_gaps;

typedef struct tf_args_forget_cursor {
    tf_slice name;
    bool has_owner; /* else it is the caller's own */
    tf_node_id owner;
} tf_args_forget_cursor;

/* TF_ERR_PEER_SYNTAX: a `bad_request`. */
TF_MUST_CHECK tf_err tf_args_open_read(tf_slice in, tf_args_open *out);
TF_MUST_CHECK tf_err tf_args_name_read(tf_slice in, tf_args_name *out);
TF_MUST_CHECK tf_err tf_args_refs_read(tf_slice in, tf_args_refs *out);
TF_MUST_CHECK tf_err tf_args_send_read(tf_slice in, tf_args_send *out);
TF_MUST_CHECK tf_err tf_args_subscribe_read(tf_slice in, tf_args_subscribe *out);
TF_MUST_CHECK tf_err tf_args_read_read(tf_slice in, tf_args_read *out);
TF_MUST_CHECK tf_err tf_args_more_read(tf_slice in, tf_args_more *out);
TF_MUST_CHECK tf_err tf_args_channels_read(tf_slice in, tf_args_channels *out);
TF_MUST_CHECK tf_err tf_args_confirm_read(tf_slice in, tf_args_confirm *out);
TF_MUST_CHECK tf_err tf_args_trim_read(tf_slice in, tf_args_trim *out);
TF_MUST_CHECK tf_err tf_args_gaps_read(tf_slice in, tf_args_gaps *out);
TF_MUST_CHECK tf_err tf_args_forget_cursor_read(tf_slice in, tf_args_forget_cursor *out);
TF_MUST_CHECK tf_err tf_args_forget_keys_read(tf_slice in, uint64_t *age_ms);
TF_MUST_CHECK tf_err tf_args_none_read(tf_slice in); /* an empty map: `info`, `close`, `delete` */

void tf_args_open_write(tf_writer *w, const tf_args_open *args);
void tf_args_name_write(tf_writer *w, const tf_args_name *args);
void tf_args_refs_write(tf_writer *w, const tf_args_refs *args);
void tf_args_send_write(tf_writer *w, const tf_args_send *args);
void tf_args_subscribe_write(tf_writer *w, const tf_args_subscribe *args);
void tf_args_read_write(tf_writer *w, const tf_args_read *args);
void tf_args_more_write(tf_writer *w, const tf_args_more *args);
void tf_args_channels_write(tf_writer *w, const tf_args_channels *args);
void tf_args_confirm_write(tf_writer *w, const tf_args_confirm *args);
void tf_args_trim_write(tf_writer *w, const tf_args_trim *args);
void tf_args_gaps_write(tf_writer *w, const tf_args_gaps *args);
void tf_args_forget_cursor_write(tf_writer *w, const tf_args_forget_cursor *args);
void tf_args_forget_keys_write(tf_writer *w, uint64_t age_ms);
void tf_args_none_write(tf_writer *w);

/* Upper bound of tf_args_send_write. */
size_t tf_args_send_bound(const tf_args_send *args);

/* -- results ------------------------------------------------------------------------------------------------------- */

void tf_result_open_write(tf_writer *w, const tf_result_open *result);
void tf_result_ack_write(tf_writer *w, const tf_result_ack *result);
void tf_result_subscribe_write(tf_writer *w, const tf_result_subscribe *result);
void tf_result_trim_write(tf_writer *w, const tf_result_trim *result);
void tf_result_refusal_write(tf_writer *w, const tf_result_refusal *result);
/* Results with lists: the head (`items` and the like are not looked at), to be followed by that many items. */
void tf_result_channels_write_head(tf_writer *w, const tf_result_channels *result, size_t items);
void tf_result_refs_write_head(tf_writer *w, const tf_result_refs *result, size_t items);
void tf_result_info_write_head(tf_writer *w, const tf_result_info *result, size_t cursors);
void tf_result_gaps_write_head(tf_writer *w, const tf_result_gaps *result, size_t items);
/* The head, to be followed by `items` activities, and if there are gaps by tf_result_read_write_gaps and the ranges. */
void tf_result_read_write_head(tf_writer *w, const tf_result_read *result, size_t items, size_t gaps);
void tf_result_read_write_gaps(tf_writer *w, size_t gaps);
void tf_channel_state_write(tf_writer *w, const tf_channel_state *state);
void tf_ref_state_write(tf_writer *w, const tf_ref_state *state);
void tf_cursor_state_write(tf_writer *w, const tf_cursor_state *state);
void tf_hole_write(tf_writer *w, const tf_hole *range);

/* Upper bounds of what the writers above write: */
#define TF_RESULT_SMALL_MAX 512u /* a result without lists, or the head of one with; an item but an activity */

/* -- watch (C22) --------------------------------------------------------------------------------------------------- */

#define TF_WATCH_LIMIT_FACTOR 8u /* multiplies the limits on channels and subscriptions of a connection that watches */

#define TF_SINKS_PER_MATCH 4u /* beyond max_refs, for each open channel of a large watch: patterns may overlap */
/* A bridge or mirror makes its watches large from this many channels on, well before it meets the ordinary limits.
 * A vehicle thus keeps the small bound on the objects that its peer may create. */
#define TF_WATCH_LARGE_FROM 512u

/* Zero at the start of a session; afterwards copied from each result to the next call. */
typedef struct tf_watch_place {
    uint64_t after;
    uint64_t rights; /* the version of the access rules */
    bool wait;       /* the list is complete up to now */
} tf_watch_place;

#define TF_PATTERN_SHARES_MAX 65536u /* as many processes as one key can connect */

/* Part `index` of `count` of a pattern's channels, from 1. All zero: every channel. */
typedef struct tf_pattern_share {
    uint32_t index;
    uint32_t count;
} tf_pattern_share;

bool tf_pattern_share_has(tf_pattern_share share, tf_slice channel);

typedef struct tf_args_watch {
    tf_slice pattern;
    tf_slice durable; /* may be empty */
    tf_watch_place place;
    bool is_large; /* only after a result with `matches`: the caller accepts as many objects as its requests return */
    tf_pattern_share share; /* only after a result with `takes_share` */
} tf_args_watch;

typedef struct tf_result_watch {
    tf_watch_place place;
    tf_items items;
    bool resumed; /* the caller has the cursor `durable` in one of them */
    uint64_t matches; /* the channels that the caller may have open; 0: not stated */
    bool takes_share;
} tf_result_watch;

/* The objects that the caller of a large watch accepts: a channel and a subscription for each match. */
uint32_t tf_watch_objects(uint64_t matches);

TF_MUST_CHECK tf_err tf_args_watch_read(tf_slice in, tf_args_watch *out);
void tf_args_watch_write(tf_writer *w, const tf_args_watch *args);
TF_MUST_CHECK tf_err tf_result_watch_read(tf_slice in, tf_result_watch *out);
void tf_result_watch_write_head(tf_writer *w, const tf_result_watch *result, size_t items);
/* The next channel. TF_ERR_CLOSED: no more. TF_ERR_PEER_SYNTAX: it is malformed or does not match. */
TF_MUST_CHECK tf_err tf_result_watch_next(tf_result_watch *result, tf_slice pattern, tf_channel_state *out);

/* -- what a sink gets ---------------------------------------------------------------------------------------------- */

/* The numbers go on at `next`: what lies between cannot be had. */
typedef struct tf_gap {
    uint64_t epoch;
    uint64_t next;
    tf_slice reason; /* "trimmed", "damaged", "too_large", "expired", "epoch" */
    uint64_t timestamp_ms; /* of the message before `next`; 0: unknown */
} tf_gap;

/* What a gap may say besides. None of it affects the position. */
typedef struct tf_gap_details {
    tf_slice message; /* for people; may be empty */
    bool only_copies; /* of retained values (node/base/copy_id.h) */
} tf_gap_details;

/* The subscription is over. */
typedef struct tf_ended {
    tf_slice reason; /* "taken_over", "forbidden", "deleted", "epoch" */
} tf_ended;

#define TF_ACTIVITY_OVERHEAD 512u /* upper bound of an encoded activity, less its body and meta */

TF_MUST_CHECK tf_err tf_gap_read(tf_slice in, tf_gap *out);
/* All zero if they are absent or malformed. */
tf_gap_details tf_gap_read_details(tf_slice in);
void tf_gap_write_with_details(tf_writer *w, const tf_gap *gap, tf_gap_details details);
TF_MUST_CHECK tf_err tf_ended_read(tf_slice in, tf_ended *out);
void tf_activity_write(tf_writer *w, const tf_activity *activity);
/* Adds the key `clock` (C40), unless it is 0. */
void tf_activity_write_with_clock(tf_writer *w, const tf_activity *activity, int64_t clock_ms);
void tf_gap_write(tf_writer *w, const tf_gap *gap);
void tf_ended_write(tf_writer *w, const tf_ended *ended);

#endif
