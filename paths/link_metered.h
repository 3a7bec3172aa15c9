/* What a link keeps off its metered legs while one of them has a slot. Pure. */
#ifndef TF_PATHS_LINK_METERED_H
#define TF_PATHS_LINK_METERED_H

#include "paths/link.h"

/* True during a short gap in the unmetered leg that has the backlog, and while the metered slot outlasts that gap. The
 * bulk sequence then stays off metered legs. If the gap lasts, they resend what is unacked. */
bool tf_link_keeps_bulk_unmetered(const tf_link *link);
/* A long round trip keeps a stream up for many seconds, but a metered leg takes over sooner (scenario default-second-fall).
 * So TCP must be watched from this time on. TF_NEVER: there is no need. */
tf_time tf_link_stream_late_at(const tf_link *leg);
/* TCP still delivers, although too slowly for the link's timers. Until then, a metered leg gets only a limited slot in
 * this one's place, unless there is a max_delay. */
void tf_link_stream_crawls(tf_link *leg, tf_time until);
bool tf_link_has_metered_leg(const tf_link *link);
/* Like tf_link_is_metered, but also while a metered leg carries only small messages. */
bool tf_link_uses_metered(const tf_link *link);

/* Beside a slow route, another one may get a *limited* slot. It sends no bulk and no flows, and the main sequence only up
 * to the last mark. This sets a mark after the newest message. */
void tf_link_mark_small(tf_link *link, tf_time now);
/* There is a limited slot, or may soon be. Whatever must not take it belongs in the bulk sequence. */
bool tf_link_reserves_main(const tf_link *link);
/* Bulk has just arrived, or its joins may still be on their way. Our acks for it deserve no mark. */
bool tf_link_receives_bulk(const tf_link *link);

#endif
