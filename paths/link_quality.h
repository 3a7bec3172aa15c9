/* Reports on uplinks that plan/quality.c has found poor. */
#ifndef TF_PATHS_LINK_QUALITY_H
#define TF_PATHS_LINK_QUALITY_H

#include "paths/link.h"

/* "delay", "flows", "rate" or "slower"; NULL: the leg is not poor. The text is static. */
const char *tf_link_poor_reason(const tf_link *leg);
/* The leg's least round trip of late. 0: unknown, or the link has no other leg. */
tf_time tf_link_path_delay(const tf_link *leg);
/* True once after each change of tf_link_poor_reason. */
bool tf_link_take_quality_change(tf_link *leg);

#endif
