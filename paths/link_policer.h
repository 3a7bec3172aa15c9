/* Keeps a backlog of datagrams within the rate of a policer, which drops packets without ever delaying one. As with BBR's
 * long-term bandwidth, heavy loss limits the sender to the rate that was delivered. If slowing down does not reduce the
 * loss, then it is random, and the limit is lifted. A zeroed struct has no limit. Pure. */
#ifndef TF_PATHS_LINK_POLICER_H
#define TF_PATHS_LINK_POLICER_H

#include "proto/types.h"

typedef struct tf_link_policer {
    uint64_t limit; /* bytes a second; 0: none */
    tf_time pace_at;
    tf_time began; /* the route has had a backlog since then */
    tf_time since; /* the interval covers the packets sent after this */
    tf_time outage_ended;
    uint64_t bytes;
    uint64_t lost;
    uint64_t run;        /* bytes delivered since the last loss */
    uint16_t noise;      /* the random loss, of 1000 bytes */
    uint16_t loss;       /* smoothed over the intervals */
    uint16_t least_loss; /* of the lossy intervals */
    uint8_t lossy;       /* intervals in a row with more loss than the noise, */
    uint8_t clean;       /* or without */
    bool confirmed;      /* there was heavy loss at the limit, so the limit is near the policer's rate */
} tf_link_policer;

bool tf_link_policer_is_suspected(const tf_link_policer *policer, tf_time now);
/* The route is so far ahead of its limit that urgent packets must wait too. */
bool tf_link_policer_is_overdrawn(const tf_link_policer *policer, tf_time now);
/* The rate of the policer. 0: none has been confirmed. */
uint64_t tf_link_policer_rate(const tf_link_policer *policer, tf_time now);
/* A packet of a backlog was sent. Returns when the next one may go. */
tf_time tf_link_policer_sent(tf_link_policer *policer, tf_time now, size_t bytes);
/* The same for a flow. A needless limit would delay it, so more loss is taken for random. */
tf_time tf_link_policer_sent_flow(tf_link_policer *policer, tf_time now, size_t bytes);
/* Such a packet was acked or lost. */
void tf_link_policer_count(tf_link_policer *policer, tf_time now, tf_time sent_at, size_t bytes, bool lost);
/* An ack has ended a silence that was this much longer than a round trip. */
void tf_link_policer_heard(tf_link_policer *policer, tf_time now, tf_time silence);

#endif
