/* Shared by roaming.c (all names, dead relays), roaming_survey.c (what the records say about one name), roaming_hold.c
 * (this relay's claim to one name) and roaming_take.c (making its records this relay's own). shared_relays.c uses the pulse
 * and the merger. */
#ifndef TF_NODE_MQTT_ROAMING_INTERNAL_H
#define TF_NODE_MQTT_ROAMING_INTERNAL_H

#include "node/mqtt/client_internal.h"
#include "node/mqtt/pulse.h"
#include "node/mqtt/roaming.h"
#include "node/mqtt/search.h"
#include "node/mqtt/session_merge.h"

/* Bytes of uncommitted changes above which work that no client waits for pauses, so that clients and beats go first. */
#define TF_MQTT_ROAMING_BUSY ((size_t)512 << 10)

struct tf_mqtt_roaming {
    tf_mqtt_broker *broker;
    uint64_t relay;
    tf_mqtt_directory directory;
    tf_mqtt_pulse pulse;
    tf_mqtt_merger merger;
    tf_mqtt_tasks tasks;
    tf_map by_name; /* of the holds */
    tf_list holds;
    tf_mqtt_search *search;
    tf_list searched;   /* holds whose receipts that search has */
    tf_list unsearched; /* those that wait for the next one */
    size_t sweep_left;  /* bundles that the current sweep has yet to visit */
    tf_time sweep_at;
    tf_time adopts_at;  /* until then, a name without a holder may have one whose claim the store has lost */
    tf_time remains_at; /* when dead relays are next checked for records that belong to no name */
    bool purges_remains;
    bool is_indexed;
    bool is_started; /* each of this relay's stored names has had a hold */
    bool has_lapsed; /* and has not got its lease again */
};

typedef enum tf_mqtt_leaving {
    TF_MQTT_STAYING,
    TF_MQTT_FINISHING, /* the client's last packets are still read */
    TF_MQTT_DRAINING,  /* it is closed, and its publishes are still stored */
    TF_MQTT_SAVING
} tf_mqtt_leaving;

/* This relay's part in one name. It exists while the relay has records of that name, or a client waits for it. */
typedef struct tf_mqtt_hold {
    tf_mqtt_task task;
    tf_chain same_hash;
    tf_list_node in_all;
    tf_list_node in_search;
    tf_mqtt_roaming *roaming;
    tf_list guests; /* clients that wait */
    tf_mqtt_waiter waiter;
    tf_mqtt_name name;
    tf_mqtt_claim claim; /* as last put */
    tf_time since;       /* of its state, or of leaving */
    tf_time kept_until;  /* for a client that was told to connect again */
    tf_mqtt_leaving leaving;
    bool has_asked;
    bool is_for_guest; /* the last request */
    bool is_taken;     /* the session is here, and the claim is held once that is saved */
    bool is_restored;  /* its wills and receipts are with the publisher */
    bool has_lapsed;
    bool must_rewrite;
    tf_slice user;
    tf_slice client_id;
    uint8_t bytes[];
} tf_mqtt_hold;

/* The committed records of a name, with this relay's own claim as last put. */
typedef struct tf_mqtt_survey {
    const tf_mqtt_roaming *roaming;
    const tf_mqtt_name *name;
    const tf_mqtt_claim *claim;
    const tf_mqtt_bundle *own;
    const tf_mqtt_bundle *top;    /* the highest claim of another relay */
    const tf_mqtt_bundle *source; /* of the last relay to hold the name; NULL also if that has no records */
    const tf_mqtt_claim *basis;   /* that relay's claim */
    bool has_others;
    bool has_state; /* some relay has more than a claim */
    bool is_outranked;
    bool is_overruled; /* by a claim that does not wait */
} tf_mqtt_survey;

/* A session or a will of a relay that has never held the name, and that the basis does not cover, is loose. */
typedef struct tf_mqtt_loose {
    bool has_any;
    bool has_will;
    bool has_final; /* at a relay that will not use it again */
    bool has_own;
} tf_mqtt_loose;

static inline tf_mqtt_publishers *tf_mqtt_publishers_of(const tf_mqtt_hold *hold)
{
    return hold->roaming->broker->clients->publishers;
}

static inline tf_mqtt_session *tf_mqtt_hold_session(const tf_mqtt_hold *hold)
{
    return tf_mqtt_session_find(hold->roaming->broker->sessions, hold->user, hold->client_id);
}

static inline tf_mqtt_client *tf_mqtt_hold_client(const tf_mqtt_hold *hold)
{
    const tf_mqtt_session *session = tf_mqtt_hold_session(hold);
    return session == NULL ? NULL : tf_mqtt_session_owner(session);
}

static inline bool tf_mqtt_hold_is_wanted(const tf_mqtt_hold *hold)
{
    return !tf_list_is_empty(&hold->guests) || tf_mqtt_hold_client(hold) != NULL;
}

/* -- roaming_survey.c ---------------------------------------------------------------------------------------------- */

tf_mqtt_survey tf_mqtt_survey_of(const tf_mqtt_roaming *roaming, const tf_mqtt_name *name, const tf_mqtt_claim *claim);
/* Iterates over the sessions and wills of the relays that have never held the name. Start with NULL. */
const tf_mqtt_entry *tf_mqtt_survey_next_unclaimed(const tf_mqtt_survey *survey, const tf_mqtt_entry *after);
bool tf_mqtt_survey_covers(const tf_mqtt_survey *survey, const tf_mqtt_entry *entry);
/* False for a relay of release 0.3 that may be running. */
bool tf_mqtt_survey_is_final(const tf_mqtt_survey *survey, uint64_t relay);
tf_mqtt_loose tf_mqtt_survey_loose(const tf_mqtt_survey *survey);
/* True if no live relay looks after the name, and this one should. */
bool tf_mqtt_survey_is_orphan(const tf_mqtt_survey *survey);
/* True if nothing is lost with this bundle of another relay. */
bool tf_mqtt_survey_is_obsolete(const tf_mqtt_survey *survey, const tf_mqtt_bundle *bundle);
/* The entry of the bundle's session, or NULL if it has none that a relay could still take. */
const tf_mqtt_entry *tf_mqtt_survey_live_session(const tf_mqtt_roaming *roaming, const tf_mqtt_bundle *bundle);

/* -- roaming_hold.c ------------------------------------------------------------------------------------------------ */

tf_mqtt_hold *tf_mqtt_hold_find(const tf_mqtt_roaming *roaming, const tf_mqtt_name *name);
/* It goes on from this relay's stored claim, if there is one. NULL: out of memory. */
tf_mqtt_hold *tf_mqtt_hold_new(tf_mqtt_roaming *roaming, const tf_mqtt_name *name, tf_slice user, tf_slice client_id);
void tf_mqtt_hold_free(tf_mqtt_hold *hold);
void tf_mqtt_hold_wake(tf_mqtt_hold *hold);
/* Whether a guest may attach. */
bool tf_mqtt_hold_is_open(const tf_mqtt_hold *hold);
/* The relay's lease has ended. True: the hold gives up a client or a will. */
bool tf_mqtt_hold_lapse(tf_mqtt_hold *hold);
void tf_mqtt_hold_upset(tf_mqtt_hold *hold, tf_mqtt_records_upsets upsets);
/* The search for its receipts is done. */
void tf_mqtt_hold_searched(tf_mqtt_hold *hold, const tf_mqtt_search *search);

/* -- roaming_take.c. After an error, each may be called again. ----------------------------------------------------- */

/* Brings the session into memory, copies the wills and receipts, and sets the claim's marks. */
TF_MUST_CHECK tf_err tf_mqtt_take_records(tf_mqtt_hold *hold, const tf_mqtt_survey *survey);
/* Removes this relay's records of a kind. With TF_MQTT_RECORD_SESSION, those of sessions and filters that are not in memory. */
TF_MUST_CHECK tf_err tf_mqtt_take_remove(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey,
                                         tf_mqtt_record_kind kind);
/* Visits this relay's receipts. */
TF_MUST_CHECK tf_err tf_mqtt_take_receipts(const tf_mqtt_hold *hold, tf_mqtt_record_visit *visit, void *ctx);
/* Gives this relay's receipts and wills to the publisher. `search` is NULL if no send was unfinished. */
TF_MUST_CHECK tf_err tf_mqtt_take_restore(const tf_mqtt_hold *hold, const tf_mqtt_search *search);

#endif
