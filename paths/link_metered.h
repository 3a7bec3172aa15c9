/* What a link keeps off its metered legs while one of them has a slot. Pure. */
#ifndef TF_PATHS_LINK_METERED_H
#define TF_PATHS_LINK_METERED_H

#include "paths/link.h"

/* True during a short gap in the unmetered leg that has the backlog, and while the metered slot outlasts that gap. The
 * bulk sequence then stays off metered legs. If the gap lasts, they resend what is unacked. */
bool tf_link_keeps_bulk_unmetered(const tf_link *link);

#endif
