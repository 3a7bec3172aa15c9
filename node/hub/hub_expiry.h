/* What a stored message records about the clock, and when it expires (S1, S12). Pure.
 *
 * An expiry that was set by this machine's clock, or converted to it, stands for a lifetime, which a step of the clock
 * does not change. Any other is a date. */
#ifndef TF_NODE_HUB_EXPIRY_H
#define TF_NODE_HUB_EXPIRY_H

#include "node/hub/port.h"

struct tf_pending;

/* A filled send is accepted from this port. */
void tf_hub_expiry_accept(const tf_port *port, struct tf_pending *pending);
/* The send gets at least this timestamp. */
void tf_hub_expiry_stamp(const tf_hub *hub, struct tf_pending *pending, int64_t timestamp_ms);

/* The message's expiry by the wall clock as it is now set; 0: never. */
int64_t tf_hub_expiry(const tf_hub *hub, tf_slice channel, const tf_stored *message);
/* The same for a push, which drops nothing for a clock that may be wrong: see tf_clock_history_strict_time_off. */
int64_t tf_hub_push_expiry(const tf_hub *hub, tf_slice channel, const tf_stored *message);

#endif
