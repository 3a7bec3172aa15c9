/* The encodings of the registry's requests and rows. README.md describes them. Pure. */
#ifndef TF_NODE_FLEET_REGISTRY_RECORD_H
#define TF_NODE_FLEET_REGISTRY_RECORD_H

#include "node/base/text_in.h"
#include "node/fleet/registry.h"
#include "proto/wire.h"

/* These numbers are stored. The comments name the rest of the key. */
typedef enum tf_registry_kind {
    TF_KIND_PEER,       /* its key */
    TF_KIND_REMOVED,    /* its key; the value is that of the peer, with the time of removal as seen_ms */
    TF_KIND_NAME,       /* in lower case */
    TF_KIND_OPEN,       /* the id of an invitation, which may have expired since */
    TF_KIND_CLOSED,     /* the same */
    TF_KIND_RELAY,      /* its key */
    TF_KIND_HANDOVER,   /* the replaced key, then its successor; no value */
    TF_KIND_USED,       /* a key, then the id of an invitation that it has used besides the one in its row; no value */
    TF_KIND_SAVED_KEYS, /* the key of a peer; the value is a tf_key_tags */
    TF_KIND_SUCCESSOR,  /* the previous key of a relay; the value is its new key */
    TF_KIND_NOTE,       /* nothing; the value is the last note */
    TF_KIND_SHARING,    /* the key of a relay whose next registration keeps the other keys at its address; no value */
    TF_KIND_HOLD,       /* nothing; no value */
    TF_KIND_GROUPS_DATE /* the key of an enrolled or removed peer; the value is a time */
} tf_registry_kind;

/* They share the numbers of tf_registry_verb. */
enum { TF_VERB_SEEN = TF_REGISTRY_REMOVE + 1, TF_VERB_RELAY, TF_VERB_HANDED_OVER };
enum { TF_VERB_SEEN_WITH_KEYS = TF_REGISTRY_SET_GROUPS + 1, TF_VERB_SUCCESSOR, TF_VERB_NOTE, TF_VERB_SHARING };

/* Configurations differ, so the relay that makes a request records which names it reserves. */
typedef struct tf_registry_reserved {
    bool requested;
    bool invited;
} tf_registry_reserved;

typedef struct tf_registry_name {
    bool was_used;
    tf_node_id key;       /* the last that had it */
    uint32_t invitations; /* rows of TF_KIND_OPEN with this name */
    int64_t invited_until_ms;
} tf_registry_name;

typedef struct tf_registry_key {
    size_t len;
    uint8_t bytes[1 + 2 * TF_NODE_ID_LEN];
} tf_registry_key;

tf_slice tf_registry_key_slice(const tf_registry_key *key);
tf_registry_key tf_registry_key_of_node(tf_registry_kind kind, const tf_node_id *id);
/* The name has at most TF_PEER_NAME_MAX bytes. */
tf_registry_key tf_registry_key_of_name(tf_slice name);
tf_registry_key tf_registry_key_of_invitation(tf_registry_kind kind, uint64_t id);
tf_registry_key tf_registry_key_of_handover(const tf_node_id *from, const tf_node_id *to);
tf_registry_key tf_registry_key_of_use(const tf_node_id *user, uint64_t invitation);
uint64_t tf_registry_invitation_id(const uint8_t hash[TF_REGISTRY_HASH_LEN]);

/* Rows. A reader returns false for NULL and for a malformed row. A peer that `waits` for its cursors is not admitted. */
bool tf_registry_peer_read(const tf_row *row, tf_registry_peer *out, bool *waits);
void tf_registry_peer_put(tf_rows *rows, tf_registry_kind kind, const tf_registry_peer *peer, bool waits);
bool tf_registry_invitation_read(const tf_row *row, tf_registry_invitation *out);
void tf_registry_invitation_put(tf_rows *rows, tf_registry_kind kind, const tf_registry_invitation *invitation);
/* A missing row reads as a name that was never used. */
tf_registry_name tf_registry_name_get(const tf_rows *rows, tf_slice name);
void tf_registry_name_put(tf_rows *rows, tf_slice name, const tf_registry_name *state);
void tf_registry_groups_date_put(tf_rows *rows, const tf_node_id *key, int64_t time_ms);
bool tf_registry_relay_read(const tf_row *row, tf_registry_relay *out);
void tf_registry_relay_put(tf_rows *rows, const tf_registry_relay *relay);
bool tf_registry_handover_read(const tf_row *row, tf_node_id *from, tf_node_id *to);

/* What can be said of a request without the rows. */
tf_registry_outcome tf_registry_request_check(const tf_registry_request *request);
/* The request has passed that check. */
void tf_registry_request_write(tf_writer *w, const tf_registry_request *request, tf_registry_reserved reserved);
/* The name and software point into the input. False: it is malformed, or has another verb. */
bool tf_registry_request_read(tf_slice in, tf_registry_request *out, tf_registry_reserved *reserved);

/* An entry of TF_VERB_SEEN, which has any number of them. */
#define TF_REGISTRY_SIGHTING_MAX (TF_NODE_ID_LEN + 10u + TF_SOFTWARE_MAX + sizeof(tf_key_tags))
typedef struct tf_registry_sighting {
    tf_node_id key;
    int64_t time_ms;
    char software[TF_SOFTWARE_MAX + 1];
    tf_key_tags keys; /* empty: unchanged. TF_VERB_SEEN_WITH_KEYS has them after each entry */
} tf_registry_sighting;

/* Invalid text becomes "". */
void tf_registry_software_copy(char out[TF_SOFTWARE_MAX + 1], tf_slice software);
void tf_registry_sighting_write(tf_writer *w, const tf_registry_sighting *sighting);
void tf_registry_sighting_read(tf_reader *r, tf_registry_sighting *out);
/* Whole requests. An empty address withdraws the relay. The readers start after the verb. */
bool tf_registry_address_is_valid(tf_slice address);
void tf_registry_registration_write(tf_writer *w, const tf_node_id *key, tf_slice address);
bool tf_registry_registration_read(tf_reader *r, tf_registry_relay *out);
void tf_registry_sharing_write(tf_writer *w, const tf_node_id *key);
bool tf_registry_sharing_read(tf_reader *r, tf_node_id *key);
void tf_registry_handed_over_write(tf_writer *w, const tf_node_id *from, const tf_node_id *to);
bool tf_registry_handed_over_read(tf_reader *r, tf_node_id *from, tf_node_id *to);
/* Equal keys withdraw a successor. */
void tf_registry_successor_write(tf_writer *w, const tf_node_id *previous, const tf_node_id *key);
bool tf_registry_successor_read(tf_reader *r, tf_node_id *previous, tf_node_id *key);
void tf_registry_note_write(tf_writer *w, const tf_registry_note *note);
bool tf_registry_note_read(tf_slice bytes, tf_registry_note *out);

#endif
