/* What a relay tells its peers while it cannot reach a shared store. Those that know other relays get a new WELCOME
 * when the outage begins and ends. Watchers (store_watch.h) get reports. Enrolled peers can be sent away,
 * which also holds them after a restore. */
#ifndef TF_NODE_RUNTIME_OUTAGE_H
#define TF_NODE_RUNTIME_OUTAGE_H

#include "node/twofold.h"
#include "paths/stream.h"

#define TF_OUTAGE_REASON "this relay cannot reach its database, or was restored and waits for `twofold peer resume`"

typedef struct tf_outage tf_outage;

/* NULL: no memory. */
tf_outage *tf_outage_new(tf_node *node);
void tf_outage_free(tf_outage *outage); /* NULL is fine */
/* Call it after each poll of a shared store. */
void tf_outage_review(tf_outage *outage);
bool tf_outage_is_down(const tf_outage *outage);
/* True once it has lasted too long for a reconnect. */
bool tf_outage_is_lasting(const tf_outage *outage);
/* Takes the stream and sets it to NULL, unless there are too many watchers. */
void tf_outage_add_watcher(tf_outage *outage, tf_stream **stream, const tf_node_id *key, tf_time interval);

/* While it is on, enrolled peers have no sessions. It ends with the outage at the latest. */
void tf_outage_set_shedding(tf_outage *outage, bool is_on);
bool tf_outage_is_shedding(const tf_outage *outage);
/* The same, on any store and until it is turned off. */
void tf_outage_set_holding(tf_outage *outage, bool is_on);
/* Ends the sessions of a key that has become an enrolled one meanwhile. */
void tf_outage_review_key(tf_outage *outage, const tf_node_id *key);
bool tf_outage_sheds(const tf_outage *outage, const tf_node_id *key);

#endif
