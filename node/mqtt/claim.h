/* A claim is a relay's record of its part in a session of a shared store. Each relay writes only its own, and the one with
 * the highest rank decides. README.md has the protocol and the format. Pure. */
#ifndef TF_NODE_MQTT_CLAIM_H
#define TF_NODE_MQTT_CLAIM_H

#include "node/mqtt/records/records.h"

#define TF_MQTT_CLAIM_MARKS 16u /* a session and a will at each of eight relays */

/* A digest of a user and a client identifier. */
typedef struct tf_mqtt_name {
    uint8_t bytes[16];
} tf_mqtt_name;

/* The numbers are stored. */
typedef enum tf_mqtt_claim_state {
    TF_MQTT_CLAIM_NONE,
    TF_MQTT_CLAIM_ASKING,  /* it waits until the others have released theirs */
    TF_MQTT_CLAIM_TAKING,  /* it does not wait, so the others must stop at once */
    TF_MQTT_CLAIM_HELD,    /* its records are the session, and the others may remove theirs */
    TF_MQTT_CLAIM_RELEASED /* it has no client, and its records are up to date */
} tf_mqtt_claim_state;

typedef struct tf_mqtt_claim {
    tf_mqtt_claim_state state;
    uint64_t rank;
    uint64_t held; /* the rank at which the relay last held the session; 0: never */
    /* The sessions and wills without a claim, those of release 0.3, that its records include or supersede. */
    uint32_t marks[TF_MQTT_CLAIM_MARKS];
    size_t mark_count;
    uint8_t takeovers; /* of one that is released: quick ones in a row, including this */
    bool awaits_retry; /* its client was told to connect again; stored only when it is released */
} tf_mqtt_claim;

tf_mqtt_name tf_mqtt_name_of(const tf_mqtt_records *records, tf_slice user, tf_slice client_id);

static inline tf_slice tf_mqtt_name_bytes(const tf_mqtt_name *name)
{
    return tf_slice_of(name->bytes, sizeof(name->bytes));
}

/* A rank above `highest`. One for a connection also beats those that other relays choose meanwhile without one. */
uint64_t tf_mqtt_claim_next_rank(uint64_t highest, bool is_for_connection);
bool tf_mqtt_claim_outranks(const tf_mqtt_claim *claim, uint64_t relay, const tf_mqtt_claim *other,
                            uint64_t other_relay);

/* A claim that has no room for more marks covers all. */
bool tf_mqtt_claim_covers(const tf_mqtt_claim *claim, uint32_t mark);
void tf_mqtt_claim_cover(tf_mqtt_claim *claim, uint32_t mark);

/* The state TF_MQTT_CLAIM_NONE removes the record. The errors are those of tf_mqtt_records_put. */
TF_MUST_CHECK tf_err tf_mqtt_claim_put(tf_mqtt_records *records, const tf_mqtt_name *name, const tf_mqtt_claim *claim);
/* A malformed one has the state TF_MQTT_CLAIM_NONE. */
tf_mqtt_claim tf_mqtt_claim_read(tf_slice value);

#endif
