/* A bridge stores its notes under the key by which it names its peer. That key changes when a relay gets a new one, or
 * another relay of the same store comes first in the list. The notes of the earlier keys still apply. */
#ifndef TF_NODE_BRIDGE_PEER_NOTE_H
#define TF_NODE_BRIDGE_PEER_NOTE_H

#include "node/bridge/lane.h"

/* The key of a note (pattern_cursor.h) about the peer: that of an existing note, or else one for its present key.
 * `source` and `target` are both NULL if the note concerns no channel. */
uint64_t tf_peer_note_key(const tf_lanes *lanes, unsigned kind, const char *source, const char *target);

#endif
