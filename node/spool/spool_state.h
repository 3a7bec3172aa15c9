/* The file "spool" of a spool: whose it is, and how far it was answered. Not for: the messages (node/spool/spool.h).
 *
 * Three blocks of 4096 bytes, big-endian. The first holds the owner: "TFSPOOL\n", version u32, identity and relay (32 bytes
 * each), length of the channel's name u8, the name. Its second 512 bytes may list equivalent relays, with a checksum of
 * their own: count u8, 32 bytes each. The other two blocks take turns: serial u64, answered u64, sent_to u64,
 * sent_ms u64, ack_seq u64, ack_ms u64, spooled u64, behind_ms u64, zeros. Releases 0.1 and 0.2 wrote spooled as 0, and
 * those up to 0.8 behind_ms.
 * At byte 504 of each block stands the XXH3 (64 bits) of the 504 bytes before it. The valid one with the higher
 * serial counts. A block that was synced is not written again before the other one was synced, so a torn write costs
 * nothing that was promised; writes that were not synced survive the end of the process, but not of the machine.
 * A spool that knows no relay's key yet is unbound, and starts with "TFSPOOL?".
 * One thread. */
#ifndef TF_NODE_SPOOL_STATE_H
#define TF_NODE_SPOOL_STATE_H

#include "node/store/log/files.h"
#include "node/sys/why.h"
#include "proto/limits.h"

#define TF_SPOOL_STATE_FILE "spool"
#define TF_SPOOL_VERSION 1u
#define TF_SPOOL_RELAYS_MAX 15u
/* Messages wait for a key that may be that of the local relay. Open the spool again when that relay has answered. */
#define TF_SPOOL_AWAITS_RELAY TF_ERR_PEER_STATE

/* The sends of a spool are pending for one identity on one channel of one relay. */
typedef struct tf_spool_owner {
    tf_node_id identity;
    tf_node_id relay;
    tf_slice channel;
    const tf_node_id *alternatives; /* relays equivalent to `relay`; the spool remembers them */
    size_t alternative_count;
    tf_node_id as_local;   /* the placeholder of `relay` if that is on this machine, or zeros */
    bool is_relay_unknown; /* `relay` is only a placeholder */
    bool takes_over;       /* a spool of another owner passes to this one */
} tf_spool_owner;

/* How far its messages are; their numbers go from 1. */
typedef struct tf_spool_progress {
    uint64_t answered; /* this one and all before it need not be sent any more */
    uint64_t sent_to;  /* this one and all before it may have been sent, */
    int64_t sent_ms;   /* but none that is not answered before this time; milliseconds since 1970 */
    uint64_t ack_seq;  /* seq and timestamp of the relay's last ack of a new message; 0: unknown */
    int64_t ack_ms;
    uint64_t spooled;   /* the log has synced this message; it may have later ones */
    uint64_t behind_ms; /* this machine's clock was at least so far behind ack_ms */
} tf_spool_progress;

typedef struct tf_spool_state {
    tf_files files;
    tf_file *file;
    uint64_t serial;
    bool dirty; /* what was written last is not synced */
    tf_spool_progress progress;
    bool has_owner;    /* the file had a valid owner when it was opened */
    bool has_progress; /* likewise */
    bool is_unbound;
    tf_node_id identity; /* of that owner */
    char channel[TF_CHANNEL_NAME_MAX + 1];
    tf_node_id relays[TF_SPOOL_RELAYS_MAX];
    size_t relay_count;
} tf_spool_state;

typedef struct tf_spool_summary {
    char channel[TF_CHANNEL_NAME_MAX + 1]; /* empty: there is no valid file */
    bool has_waiting;                      /* only a hint, since the log decides */
} tf_spool_summary;

/* Changes nothing. */
tf_spool_summary tf_spool_state_summarize(const tf_files *files);

/* Opens or creates the file, and reads the parts that are valid. TF_ERR_USAGE: it has a later version; TF_ERR_NOMEM, IO,
 * FULL. why says what was wrong. The caller holds the spool's lock. */
TF_MUST_CHECK tf_err tf_spool_state_open(tf_spool_state *state, const tf_files *files, char why[TF_WHY_MAX]);
/* Call it after open. Records the owner, and rewrites the parts that were not valid. An empty spool belongs to nobody.
 * TF_ERR_PEER_REFUSED: it has messages for another identity, channel or relay; TF_SPOOL_AWAITS_RELAY;
 * TF_ERR_NOMEM, IO, FULL. */
TF_MUST_CHECK tf_err tf_spool_state_claim(tf_spool_state *state, const tf_spool_owner *owner, bool is_empty,
                                          char why[TF_WHY_MAX]);
/* Adopts the progress that another process has written. False, without a change: the file is unreadable, or that process
 * has added messages or changed the owner. */
bool tf_spool_state_reload(tf_spool_state *state);
/* See tf_spool_add_relay. */
void tf_spool_state_add_relay(tf_spool_state *state, const tf_node_id *relay);
void tf_spool_state_close(tf_spool_state *state);

/* Writes state->progress, and syncs it if it is to be durable. TF_ERR_IO, FULL, NOMEM: nothing that was synced before is
 * lost. */
TF_MUST_CHECK tf_err tf_spool_state_keep(tf_spool_state *state, bool durably);

#endif
