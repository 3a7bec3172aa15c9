/* The part of the dial policy that places the two routes of a leg on its uplinks. Pure; a zeroed value has no uplinks.
 *
 * If the peer supports legs, tf_uplinks_share divides the uplinks among them. Otherwise one leg has them all.
 * Its goal is then to occupy the two most preferred uplinks that work. The stream does most of the searching, because a dial
 * can test an uplink while the old stream still carries messages. The datagram route has one socket, so it leaves a
 * working uplink only for a better one that the stream does not test, and only while the stream is live.
 *
 * `live` is the set of routes that currently work. A name has TF_UPLINK_NAME_MAX bytes, padded with zeros. */
#ifndef TF_NODE_BASE_UPLINKS_H
#define TF_NODE_BASE_UPLINKS_H

#include "paths/link.h"

#define TF_UPLINKS_MAX 8u
#define TF_UPLINK_NAME_MAX 16u
#define TF_UPLINK_HOLD (5 * TF_SECOND)
#define TF_UPLINK_HOLD_MAX (320 * TF_SECOND)

/* Hysteresis: a working route does not move to this uplink before `until`. */
typedef struct tf_uplink_hold {
    tf_time until;
    tf_time span; /* doubles with each failure */
} tf_uplink_hold;

typedef struct tf_uplink {
    char name[TF_UPLINK_NAME_MAX];
    tf_routes routes; /* those that are placed here */
    bool tried;       /* by the datagram route, in its current search */
    tf_uplink_hold holds[TF_ROUTE_COUNT];
} tf_uplink;

typedef struct tf_uplinks {
    tf_uplink list[TF_UPLINKS_MAX]; /* in order of preference */
    size_t count;
    bool together; /* set by the owner: only one route carries messages, so both belong on the best uplink */
    bool paired;   /* the datagram route never leaves the stream's uplink */
} tf_uplinks;

/* Replaces the list by the interfaces that exist now. Known ones keep their state. True if one is new. */
bool tf_uplinks_update(tf_uplinks *uplinks, tf_time now, const char *const *names, size_t count);
/* Like tf_uplinks_update for all legs: each gets one uplink, and one also gets those beyond TF_LEGS_MAX. A leg keeps the
 * uplink that it has. Returns the legs that gained one, as bits. */
unsigned tf_uplinks_share(tf_uplinks *const legs[TF_LEGS_MAX], tf_time now, const char *const *names, size_t count);
/* The index of the route's uplink, or `count` if it has none. */
size_t tf_uplinks_of(const tf_uplinks *uplinks, tf_route route);
/* The route has stopped working on its uplink. */
void tf_uplinks_failed(tf_uplinks *uplinks, tf_time now, tf_route route);
/* When a live route should try a better uplink; TF_NEVER: there is none. */
tf_time tf_uplinks_improve_at(const tf_uplinks *uplinks, tf_routes live, tf_route route);

/* Writes the indexes of the uplinks to dial, in order, and returns their number. returning: only the better ones. */
size_t tf_uplinks_dial_order(const tf_uplinks *uplinks, tf_time now, tf_routes live, bool returning,
                             size_t out[TF_UPLINKS_MAX]);
/* The lead of each uplink over the next one, in a dial by count > 0 uplinks that may take `limit`. */
tf_time tf_uplinks_head_start(tf_time limit, size_t count);
/* A dial was welcomed by this interface. */
void tf_uplinks_joined(tf_uplinks *uplinks, tf_time now, const char *name, bool returning);

/* Places the datagram route on the best uplink that this search has not tried. fresh: a new search begins. */
void tf_uplinks_move_datagram(tf_uplinks *uplinks, tf_time now, bool fresh);
/* Forgets the placements and the datagram route's failures, which the peer may have caused. */
void tf_uplinks_session_over(tf_uplinks *uplinks);

#endif
