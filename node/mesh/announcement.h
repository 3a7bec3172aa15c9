/* The packet with which a member of a group announces itself on a LAN (EXTENSIONS.md, "Groups"). Pure. */
#ifndef TF_NODE_MESH_ANNOUNCEMENT_H
#define TF_NODE_MESH_ANNOUNCEMENT_H

#include "proto/types.h"

#define TF_ANNOUNCEMENT_LEN 9u
#define TF_ANNOUNCEMENT_PERIOD (3 * TF_SECOND) /* with the handshakes, a group forms within 5 s */

uint64_t tf_announcement_tag(const tf_node_id *id);
void tf_announcement_write(uint64_t tag, uint8_t out[TF_ANNOUNCEMENT_LEN]);
/* False: the packet is of another kind. */
bool tf_announcement_read(uint64_t *tag, tf_slice packet);

#endif
