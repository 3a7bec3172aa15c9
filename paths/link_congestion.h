/* How much the datagram slot may have in flight, and how fast it may send: NewReno as in RFC 9002 §7, with a pacer. A
 * loss without a queue is taken for noise, as in TCP Veno. While such losses prevail and the queue stays short compared
 * with the longest one seen, the window of a backlog grows quickly, as in TCP-Illinois. Belongs to the slot, not to a
 * generation of keys. Plain struct. */
#ifndef TF_PATHS_LINK_CONGESTION_H
#define TF_PATHS_LINK_CONGESTION_H

#include "paths/link_policer.h"
#include "paths/link_rtt.h"

typedef struct tf_link_congestion {
    size_t window;
    size_t threshold;   /* of slow start */
    size_t growth;      /* in a round trip, after slow start */
    size_t in_flight;   /* bytes */
    size_t flow_flight; /* of these, forwarded datagrams, which are outside the window */
    tf_time recovery;   /* losses of packets sent before were answered already */
    size_t round_acked; /* bytes since then */
    size_t round_lost;
    size_t missed;           /* packets that are lost and not yet answered */
    size_t unproved;         /* those that were answered last, less those that came after all; once all have, */
    size_t before_window;    /* it was no loss, and the window is as it was before the answer, */
    size_t before_threshold; /* and this, too */
    bool limited;            /* the window, not the sender, was the bound since the last ack */
    tf_time filled_at;       /* by a backlog; all earlier packets grow the window, however many one ack covers */
    tf_time pace_at;         /* the next packet may go then */
    size_t beside;           /* our bytes that the stream has on the same path */
    tf_time reorders_until;  /* packets keep coming too late for loss detection, so a loss is doubtful */
    tf_time full_queue;      /* the longest queue delay of late */
    tf_time noise_until;     /* a leaky bucket: losses without a queue fill it, and the others empty it */
    tf_link_policer policer;
} tf_link_congestion;

void tf_link_congestion_init(tf_link_congestion *cc);
/* The path is another one, or was gone: start anew, with what is in flight. */
void tf_link_congestion_restart(tf_link_congestion *cc);

bool tf_link_congestion_has_room(const tf_link_congestion *cc);
/* When the pacer lets the next packet go; at or before now: at once. */
tf_time tf_link_congestion_pace(const tf_link_congestion *cc);

void tf_link_congestion_sent(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, size_t bytes);
/* Instead, for a packet of forwarded datagrams. */
void tf_link_congestion_sent_flow(tf_link_congestion *cc, size_t bytes);
/* The packet just sent belongs to a backlog. */
void tf_link_congestion_sent_backlog(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, size_t bytes);
/* The path keeps losing packets although its queue is far from full. */
bool tf_link_congestion_is_noisy(const tf_link_congestion *cc, tf_time now);
void tf_link_congestion_acked(tf_link_congestion *cc, tf_time sent_at, size_t bytes);
/* One packet is lost; then, once for all that were found lost together, the answer. sent_at: of the latest of them. */
void tf_link_congestion_missed(tf_link_congestion *cc, size_t bytes);
void tf_link_congestion_lost(tf_link_congestion *cc, const tf_link_rtt *rtt, tf_time now, tf_time sent_at);
/* So many that counted as lost were only late. An answer to none but such is taken back (as in RFC 9438 §4.9). */
void tf_link_congestion_came(tf_link_congestion *cc, size_t count);
/* Left the flight, and is neither acked nor lost on the path. */
void tf_link_congestion_gone(tf_link_congestion *cc, size_t bytes);
/* Nothing was heard for several PTO. */
void tf_link_congestion_collapse(tf_link_congestion *cc);

#endif
