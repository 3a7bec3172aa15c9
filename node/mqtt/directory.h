/* An index of the committed records of all relays of a shared store, by the session that they belong to. Pure. */
#ifndef TF_NODE_MQTT_DIRECTORY_H
#define TF_NODE_MQTT_DIRECTORY_H

#include "node/base/chain.h"
#include "node/mqtt/claim.h"
#include "node/mqtt/common/broker.h"

/* One relay's records of one name: its claim, sessions, wills and receipts. Or, if it is numbered, its other records of one
 * session, whose keys start with the session's number. A bundle is never empty. Others only read it. */
typedef struct tf_mqtt_bundle {
    tf_chain same_name;
    tf_list_node in_all;
    tf_list entries;
    uint64_t relay;
    tf_mqtt_name name; /* of a numbered one: the number, then zeros */
    tf_mqtt_claim claim;
    bool is_numbered;
} tf_mqtt_bundle;

typedef struct tf_mqtt_entry {
    tf_chain same_id;
    tf_list_node in_bundle;
    tf_mqtt_bundle *bundle;
    size_t len;
    uint8_t id[];
} tf_mqtt_entry;

/* Embed it. Bundles and entries stay valid during a turn. */
typedef struct tf_mqtt_directory {
    tf_mqtt_broker *broker;
    tf_map by_name;
    tf_map by_id;
    tf_list all;
    size_t count; /* of bundles */
} tf_mqtt_directory;

void tf_mqtt_directory_init(tf_mqtt_directory *directory, tf_mqtt_broker *broker);
void tf_mqtt_directory_clear(tf_mqtt_directory *directory);
/* Follows a change. TF_OK: it concerns *name. TF_ERR_AGAIN: it concerns no name. TF_ERR_NOMEM: report it again later. */
TF_MUST_CHECK tf_err tf_mqtt_directory_update(tf_mqtt_directory *directory, tf_mqtt_record_ref ref, bool exists,
                                              tf_mqtt_name *name);

/* Iterates over the bundles of a name, one for each relay. Start with NULL. */
const tf_mqtt_bundle *tf_mqtt_directory_next(const tf_mqtt_directory *directory, const tf_mqtt_name *name,
                                             const tf_mqtt_bundle *after);
/* The numbered bundle of a session's entry, or NULL. */
const tf_mqtt_bundle *tf_mqtt_directory_parts_of(const tf_mqtt_directory *directory, const tf_mqtt_entry *session);
/* For a walk over all bundles that may pause: the first one, and a call that makes it the last. */
const tf_mqtt_bundle *tf_mqtt_directory_first(const tf_mqtt_directory *directory);
void tf_mqtt_directory_rotate(tf_mqtt_directory *directory);

/* These iterate from the oldest entry on. Start with NULL. A bundle that is NULL has none. */
const tf_mqtt_entry *tf_mqtt_bundle_next(const tf_mqtt_bundle *bundle, const tf_mqtt_entry *after);
const tf_mqtt_entry *tf_mqtt_bundle_next_of(const tf_mqtt_bundle *bundle, tf_mqtt_record_kind kind,
                                            const tf_mqtt_entry *after);
/* The entry of its newest session, or NULL. */
const tf_mqtt_entry *tf_mqtt_bundle_session(const tf_mqtt_bundle *bundle);
/* True if it has more than a claim. */
bool tf_mqtt_bundle_has_state(const tf_mqtt_bundle *bundle);

static inline tf_mqtt_record_kind tf_mqtt_entry_kind(const tf_mqtt_entry *entry)
{
    return (tf_mqtt_record_kind)entry->id[0];
}

static inline tf_mqtt_record_ref tf_mqtt_entry_ref(const tf_mqtt_entry *entry)
{
    return (tf_mqtt_record_ref){entry->bundle->relay, tf_slice_of(entry->id, entry->len)};
}

/* The key of a session, a will or a receipt. */
tf_slice tf_mqtt_entry_key(const tf_mqtt_entry *entry);
/* The mark (claim.h) of a will or a session. That of a session changes with its set of filters. */
uint32_t tf_mqtt_directory_mark(const tf_mqtt_directory *directory, const tf_mqtt_entry *entry);
/* Finds whose session, will or receipt a record is. The slices point into the value. False: it is malformed. */
bool tf_mqtt_record_read_owner(tf_mqtt_record_kind kind, tf_slice key, tf_slice value, tf_slice *user,
                               tf_slice *client_id);

#endif
