/* The hub's part of tables (node/fleet/table.h). A table lives in a channel whose name starts with '$'. Only a port
 * with `for_tables` can open it. Listings, patterns, mirrors, retention rules, limits and statistics leave it out.
 * Such a port is also woken when another hub of a shared store creates a table. Pure. */
#ifndef TF_NODE_HUB_TABLE_H
#define TF_NODE_HUB_TABLE_H

#include "node/hub/port.h"

#define TF_KEY_ELSEWHERE_TEXT "another relay is running with this relay's key"

/* As far as this hub knows. */
bool tf_hub_has_table(const tf_hub *hub, tf_slice name);
bool tf_hub_is_shared(const tf_hub *hub);
/* Nothing announces a change, so poll at least once a second. */
tf_key_tenure tf_hub_key_tenure(const tf_hub *hub);
/* The timestamp that a message would get now, given the node's own clock. */
int64_t tf_hub_store_time(const tf_hub *hub, int64_t wall_ms);
/* `reserve` applies to all of the table's sends that are not with the store yet. */
TF_MUST_CHECK tf_err tf_hub_table_send(const tf_port_call *call, const tf_args_send *args, tf_reserve_use reserve);
/* Deletes the messages before `before`, unless the channel has left that epoch, and the deduplication keys that are
 * older than keys_ms. Nothing is answered. */
void tf_hub_table_trim(const tf_port_call *call, uint64_t epoch, uint64_t before, int64_t keys_ms);
/* The roster has the keys from the records of this table before `next`. The name is static. */
void tf_hub_senders_are_known(tf_hub *hub, tf_slice table, uint64_t next);

/* For the rest of the hub. */
/* True if a message of this key must wait, because another hub may have enrolled it in a record that is still unread.
 * Ports that await the store are woken when that changes. */
bool tf_hub_awaits_sender(tf_hub *hub, const tf_node_id *key);
void tf_hub_tables_wake(tf_hub *hub);

#endif
