/* Patterns of channel names, as they stand in the configuration: * stands for any bytes, none too, and / among them; ? for
 * exactly one; everything else for itself. Pure. Any thread. */
#ifndef TF_NODE_PATTERN_H
#define TF_NODE_PATTERN_H

#include "proto/limits.h"
#include "proto/limits.h"
#include "proto/types.h"

/* 1 to TF_CHANNEL_NAME_MAX bytes of the alphabet of channel names, * and ? */
bool tf_pattern_is_valid(tf_slice pattern);
/* Steps are bounded by the product of both lengths. */
bool tf_pattern_matches(tf_slice pattern, tf_slice name);

/* True if some name matches both. `b` has at most TF_CHANNEL_NAME_MAX bytes. Steps are bounded as above. */
bool tf_patterns_overlap(tf_slice a, tf_slice b);

/* The length of the whole levels before the first wildcard, or of the pattern if it has none. Every match starts so. */
size_t tf_pattern_stem_len(tf_slice pattern);

/* The pattern of a rule may also have {peer} once, as a whole level with no * before it. It matches a valid peer name. */
bool tf_rule_pattern_is_valid(tf_slice pattern);
/* *peer is the level that {peer} has matched, or empty. It may be NULL. */
bool tf_rule_pattern_matches(tf_slice pattern, tf_slice name, tf_slice *peer);
/* The offset of {peer}, or pattern.len. */
size_t tf_rule_pattern_find_peer(tf_slice pattern);
/* Copies a valid pattern with * in place of {peer}. */
tf_slice tf_rule_pattern_widen(tf_slice pattern, uint8_t out[TF_CHANNEL_NAME_MAX]);

#endif
