/* The alphabets of names that travel: client ids (S2), names of cursors and channels. Pure. Any thread. */
#ifndef TF_NODE_NAME_H
#define TF_NODE_NAME_H

#include "proto/limits.h"
#include "proto/types.h"

/* 1 to TF_CLIENT_ID_MAX bytes of A-Z a-z 0-9 . _ : ~ - */
bool tf_client_id_is_valid(tf_slice id);
/* Of a durable subscription (S10): 1 to TF_CURSOR_NAME_MAX bytes of the same */
bool tf_cursor_name_is_valid(tf_slice name);
/* 1 to TF_CHANNEL_NAME_MAX bytes of the same and of / */
bool tf_channel_name_is_valid(tf_slice name);
/* The channel of a table (node/hub/hub_table.h): '$' and a channel name. No client can name it. */
bool tf_table_name_is_valid(tf_slice name);
/* The names of bridges to brokers (node/mqtt/bridge/names.h). With a slash and such a name, that bridge's QoS 2 exchanges
 * (journal.h). A store can do without these tables. */
#define TF_BROKERS_TABLE "$brokers"
#define TF_EXCHANGES_TABLES TF_BROKERS_TABLE "/"
/* Two hexadecimal digits and this suffix name a channel of pattern cursors (node/hub/pattern_cursor.h). To a store,
 * it is an empty archive. */
#define TF_PATTERN_SHARD_SUFFIX "~patterns~archive.0"
bool tf_name_is_pattern_shard(tf_slice name);
/* A table or a shard of pattern cursors. It is neither listed nor counted. */
bool tf_name_is_internal(tf_slice name);

#define TF_PEER_NAME_MAX 40u
#define TF_PEER_NAME_RULE "1 to 40 characters from A-Z a-z 0-9 . _ -"
#define TF_PEER_GROUPS_MAX 16u
/* The name of an enrolled peer or of a group. "any", in either case, and names of dots alone are not valid. */
bool tf_peer_name_is_valid(tf_slice name);

/* Lower-case hex of value, 16 digits, no terminator. */
void tf_hex16(uint64_t value, uint8_t out[16]);
/* Decimal digits of value, no terminator; their number. */
size_t tf_decimal(uint64_t value, uint8_t out[20]);
/* A generated client id (S2). Returns its length. */
size_t tf_client_id_make(uint64_t instance, uint64_t counter, uint8_t out[TF_CLIENT_ID_MAX]);
/* The inverse. False: tf_client_id_make does not produce exactly this id, or the counter has more than 18 digits. */
bool tf_client_id_split(tf_slice id, uint64_t *instance, uint64_t *counter);

/* The object with which a member lists its group for the programs on its machine, and its method. */
#define TF_MEMBERS_OBJECT "~members"
#define TF_MEMBERS_METHOD "list"

#endif
