/* Records what a relay sees of enrolled and refused peers in the tables of its store. */
#ifndef TF_NODE_MONITOR_SIGHTINGS_H
#define TF_NODE_MONITOR_SIGHTINGS_H

#include "node/fleet/presence.h"
#include "node/monitor/health.h"

struct tf_connection_view;
struct tf_presence_node;
struct tf_refused_peer;
struct tf_registry_node;

/* What a peer has reported about its bridges to this relay. */
typedef struct tf_peer_report {
    uint64_t backlog; /* messages */
    bool is_known;
    bool is_stalled;
} tf_peer_report;

typedef struct tf_sightings {
    const tf_node *node;
    struct tf_registry_node *registry;
    struct tf_presence_node *presence;
    struct tf_expiries *expiries;
} tf_sightings;

bool tf_sightings_is_enrolled(const tf_sightings *sightings, const tf_node_id *id);
tf_peer_report tf_peer_report_of(const struct tf_connection_view *c);
/* The session works, or did until now. Keys that are not enrolled are ignored. */
void tf_sightings_saw(const tf_sightings *sightings, const struct tf_connection_view *c);
/* Records the session as the best one of its enrolled key. `health` NULL: it ends. */
void tf_sightings_note(const tf_sightings *sightings, const struct tf_connection_view *c, const tf_health *health,
                       const tf_peer_stats *stats);
/* Adds to the totals of the name that the key has, or had. Other keys are ignored. */
void tf_sightings_count(const tf_sightings *sightings, const tf_node_id *key, tf_presence_totals more);
void tf_sightings_refused(const tf_sightings *sightings, const struct tf_refused_peer *peer);
/* Forgets the keys that were removed. */
void tf_sightings_prune(const tf_sightings *sightings);

#endif
