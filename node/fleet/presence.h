/* What the relays of a store tell each other, as the rows and requests of a table (table.h): which relays run, the
 * sessions and last report of each enrolled peer, the totals of each name, and recent refusals. presence_node.h runs it
 * on a node. Pure.
 *
 * Times are milliseconds since 1970 UTC by the store's clock. Texts are printable ASCII. */
#ifndef TF_NODE_FLEET_PRESENCE_H
#define TF_NODE_FLEET_PRESENCE_H

#include "node/base/name.h"
#include "node/fleet/table.h"
#include "node/rpc/bridge_report.h"

#define TF_PRESENCE_RELAYS_MAX 64u
#define TF_PRESENCE_SESSIONS_MAX 8u /* of one key; as many as the relays in a ticket */
#define TF_PRESENCE_REFUSALS_MAX 256u
#define TF_PRESENCE_ITEM_MAX 512u       /* bytes that one tf_presence_write_ call adds */
#define TF_PRESENCE_TOTALS_ITEM_MAX 96u /* the same for totals */

typedef enum tf_presence_kind {
    TF_PRESENCE_RELAY,
    TF_PRESENCE_PEER,
    TF_PRESENCE_REFUSAL,
    TF_PRESENCE_TOTALS
} tf_presence_kind;

/* One run of a relay. */
typedef struct tf_presence_relay {
    tf_node_id key;
    uint64_t run;
    int64_t seen_ms;
    char name[264];   /* its public HOST:PORT, or "" */
    bool is_starting; /* in a request: it replaces the earlier runs of its key */
    bool has_stopped;
    bool is_live; /* not stored; presence_node.h sets it */
} tf_presence_relay;

/* The values of these two are stored. */
typedef enum tf_presence_state {
    TF_PRESENCE_ENDED,
    TF_PRESENCE_DOWN,
    TF_PRESENCE_DEGRADED,
    TF_PRESENCE_UP
} tf_presence_state;

typedef enum tf_presence_uplink_state {
    TF_PRESENCE_UPLINK_NONE,
    TF_PRESENCE_UPLINK_DOWN,
    TF_PRESENCE_UPLINK_STALLED,
    TF_PRESENCE_UPLINK_STANDBY,
    TF_PRESENCE_UPLINK_UP
} tf_presence_uplink_state;

typedef struct tf_presence_uplink {
    tf_presence_uplink_state state;
    uint32_t rtt_us; /* 0: unknown */
    bool is_metered;
} tf_presence_uplink;

/* The best session of a key on one relay. */
typedef struct tf_presence_session {
    uint64_t run;      /* of the relay */
    uint64_t instance; /* of the peer */
    uint64_t digest;   /* see tf_presence_digest */
    int64_t heard_ms;
    tf_presence_state state;
    tf_presence_uplink uplinks[TF_LEGS_MAX];
    char reason[48];
    bool is_exclusive;
    bool has_joined;
    bool has_bridges;
} tf_presence_session;

/* What outlasts a session. */
typedef struct tf_presence_facts {
    int64_t heard_ms;
    int64_t conflict_ms; /* when a second node with the key was last refused; 0: never */
    int64_t clock_s;     /* by how much the peer's clock is ahead; 0: by little, or unknown */
    tf_bridge_report report;
    bool has_report;
    bool has_left; /* it closed its last session itself */
} tf_presence_facts;

/* What one relay knows of a key. */
typedef struct tf_presence_note {
    tf_node_id key;
    tf_presence_session session;
    tf_presence_facts facts;
} tf_presence_note;

/* What all relays know of a key. */
typedef struct tf_presence_peer {
    tf_presence_facts facts;
    int64_t noted_ms;  /* 0: nothing is known */
    uint64_t last_run; /* that has heard from it last */
    size_t session_count;
    tf_presence_session sessions[TF_PRESENCE_SESSIONS_MAX];
} tf_presence_peer;

typedef struct tf_presence_refusal {
    tf_node_id key;
    int64_t time_ms;
    char name[TF_PEER_NAME_MAX + 1]; /* that it asked for, or had; "": unknown */
    char address[64];
    char reason[128];
} tf_presence_refusal;

/* Of an enrolled name, so they continue when its key is replaced. They only grow. */
typedef struct tf_presence_totals {
    uint64_t bytes;
    uint64_t metered_bytes;
    uint64_t missed; /* messages that its pulls have passed without getting them */
} tf_presence_totals;

/* Queries take constant time. Iterators start with *at = NULL, and begin with the oldest row. */
bool tf_presence_find_relay(const tf_rows *rows, uint64_t run, tf_presence_relay *out);
bool tf_presence_next_relay(const tf_rows *rows, const tf_row **at, tf_presence_relay *out);
/* Without a row, *out is empty. */
void tf_presence_find_peer(const tf_rows *rows, const tf_node_id *key, tf_presence_peer *out);
bool tf_presence_find_refusal(const tf_rows *rows, const tf_node_id *key, tf_presence_refusal *out);
bool tf_presence_next_refusal(const tf_rows *rows, const tf_row **at, tf_presence_refusal *out);
tf_presence_totals tf_presence_find_totals(const tf_rows *rows, tf_slice name);
/* The key in the row of a peer or a refusal. */
bool tf_presence_key_of(const tf_row *row, tf_node_id *out);

/* NULL: that run has none. */
const tf_presence_session *tf_presence_session_of(const tf_presence_peer *peer, uint64_t run);
/* True if the first contact was clearly before the second. Relays read the store's clock with a small error. */
bool tf_presence_is_earlier(int64_t first_ms, int64_t second_ms);
/* The later contact decides, so a relay that a peer has left cannot overwrite its newer report. */
void tf_presence_merge_facts(tf_presence_facts *facts, const tf_presence_facts *news, int64_t now_ms);
/* Applies a note as the table does. */
void tf_presence_merge(tf_presence_peer *peer, const tf_presence_note *note, int64_t now_ms);
/* Both work field by field. */
tf_presence_totals tf_presence_totals_max(tf_presence_totals a, tf_presence_totals b);
tf_presence_totals tf_presence_totals_sum(tf_presence_totals a, tf_presence_totals b);
/* A hash of the note without its times and round trips. While it stays the same, there is nothing to write. */
uint64_t tf_presence_digest(const tf_presence_note *note);

/* A request is the relay that makes it, followed by any number of items. */
void tf_presence_write_relay(tf_writer *w, const tf_presence_relay *relay);
void tf_presence_write_note(tf_writer *w, const tf_presence_note *note);
void tf_presence_write_removal(tf_writer *w, const tf_node_id *key);
void tf_presence_write_refusal(tf_writer *w, const tf_presence_refusal *refusal);
/* The table keeps the maximum, so a repeated request is harmless. */
void tf_presence_write_totals(tf_writer *w, tf_slice name, tf_presence_totals totals);
/* The outcome of a request is 0 unless it is malformed. */
tf_table_rules tf_presence_rules(void);

#endif
