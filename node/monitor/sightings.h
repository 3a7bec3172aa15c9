/* Records when each enrolled peer was last heard from, and keeps the last report of its bridges while it is away. */
#ifndef TF_NODE_MONITOR_SIGHTINGS_H
#define TF_NODE_MONITOR_SIGHTINGS_H

#include "node/twofold.h"
#include "proto/map.h"

struct tf_connection_view;
struct tf_registry_node;

/* What a peer has reported about its bridges to this relay. */
typedef struct tf_peer_report {
    uint64_t backlog; /* messages */
    bool is_known;
    bool is_stalled;
} tf_peer_report;

/* A plain struct to embed. */
typedef struct tf_sightings {
    tf_map departures;
    const tf_node *node;
    struct tf_registry_node *registry; /* NULL: nothing is recorded */
} tf_sightings;

void tf_sightings_init(tf_sightings *sightings, const tf_node *node, struct tf_registry_node *registry);
void tf_sightings_clear(tf_sightings *sightings);

bool tf_sightings_is_enrolled(const tf_sightings *sightings, const tf_node_id *id);
tf_peer_report tf_peer_report_of(const struct tf_connection_view *c);
/* The session works, or did until now. This and the next ignore keys that are not enrolled. */
void tf_sightings_saw(tf_sightings *sightings, const struct tf_connection_view *c);
void tf_sightings_ended(tf_sightings *sightings, const struct tf_connection_view *c);
/* The report of the key's last session here. It is unknown if the peer was seen later, on another relay. */
tf_peer_report tf_sightings_last_report(const tf_sightings *sightings, const tf_node_id *id, int64_t seen_ms);
/* Forgets the keys that are no longer enrolled. */
void tf_sightings_prune(tf_sightings *sightings);

#endif
