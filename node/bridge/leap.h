/* Decides how one source of a merged target passes the messages that the target already has, without fetching them.
 * README.md has the rules. Pure. */
#ifndef TF_NODE_BRIDGE_LEAP_H
#define TF_NODE_BRIDGE_LEAP_H

#include "node/bridge/merge.h"

/* Less than this is fetched twice, which is about as quick as the round trips of a leap. */
#define TF_LEAP_BYTES ((uint64_t)256 << 10)
/* A message of 1 MiB takes this long at 0.6 Mbit/s. */
#define TF_LEAP_STILL (15 * TF_SECOND)
/* Small messages follow each other sooner, even after a loss. */
#define TF_LEAP_STILL_SMALL (2 * TF_SECOND)
/* After a rest of this length the cursor moves, and the faster source can take over. */
#define TF_LEAP_REST_MAX (60 * TF_SECOND)

typedef enum tf_leap_step {
    TF_LEAP_NONE,
    TF_LEAP_ASK,  /* the source is open without credit, to learn its head */
    TF_LEAP_REST, /* it is closed, and will be asked again */
    TF_LEAP_LAND  /* it is open beyond its cursor, at a message that the target must have */
} tf_leap_step;

typedef struct tf_leap_message {
    uint64_t seq; /* at this source */
    tf_place place;
    uint64_t size;
} tf_leap_message;

/* To be embedded, and zeroed at first. The owner may read the fields. */
typedef struct tf_leap {
    tf_leap_step step;
    bool must_reopen; /* the subscription belongs to an earlier step */
    bool is_barred;   /* it has to read the known messages */
    uint64_t epoch;   /* of the source */
    uint64_t head;
    tf_time grown_at;      /* when the head last rose */
    tf_time subscribed_at; /* outside a leap */
    tf_time asked_at;
    tf_time rest_began;   /* 0: it does not rest */
    bool was_ahead;       /* of the target, at that time */
    uint64_t lead;        /* its head, if that was beyond the target when it last subscribed; otherwise 0 */
    tf_leap_message from; /* the known message that started the leap */
    uint64_t to_seq;      /* of the last landing */
} tf_leap;

/* What the owner knows of the target and its other sources. */
typedef struct tf_leap_outlook {
    const tf_merge *merge;
    tf_time now;
    bool is_writer;   /* this source */
    bool is_relieved; /* off the LAN, while another source supplies the target and none waits at a gap */
    tf_time taken_at; /* this and the next: of the target's last message */
    uint64_t taken_size;
    bool has_writer; /* like is_relieved, but the writer only has to be connected */
} tf_leap_outlook;

/* This keeper had the target's last message first, although the writer's copy arrived a little sooner. Both would go on
 * bringing each large message, so the writer should rest. */
bool tf_leap_is_level(const tf_leap *leap, const tf_leap_outlook *outlook, const tf_leap_message *known);
/* The source has brought a message that the target has. That completes a landing, or may start a leap. */
void tf_leap_known(tf_leap *leap, const tf_leap_outlook *outlook, const tf_leap_message *message, bool may_start);
/* The landing has found anything else, so the source goes back to its cursor. */
void tf_leap_missed(tf_leap *leap);
/* `next` is where the subscription begins. */
void tf_leap_subscribed(tf_leap *leap, const tf_leap_outlook *outlook, uint64_t epoch, uint64_t next, uint64_t head);
/* When a resting source must open again. */
tf_time tf_leap_deadline(const tf_leap *leap, const tf_leap_outlook *outlook);
void tf_leap_opened(tf_leap *leap);

#endif
