/* A client of the lab: a player on a peer of the library. It runs in a process of its own, or on a simulated node. */
#ifndef TF_NODE_LAB_LAB_CLIENT_H
#define TF_NODE_LAB_LAB_CLIENT_H

#include "node/lab/lab_player.h"
#include "node/sys/target.h"

typedef struct tf_lab_client {
    tf_lab_player player;
    tf_node *node;
    tf_peer *peer;
    tf_remote *subs[TF_SCENARIO_SUBS_MAX]; /* NULL: another client's */
    tf_remote *channels[TF_SCENARIO_FLOWS_MAX + TF_SCENARIO_SUBS_MAX];
    size_t channel_count;
} tf_lab_client;

/* Adds the client's options to a URI that has all its addresses. */
void tf_lab_client_set_options(const tf_lab_player *p, tf_target *uri);
/* Opens the channels and subscribes, once `player`, `node` and `peer` are set and the rest is zero. */
bool tf_lab_client_begin(tf_lab_client *c);
/* Sends and counts what is due. start: of the traffic; 0: not known yet. Returns the time of the next send. */
tf_time tf_lab_client_play(tf_lab_client *c, tf_time start, tf_time now);
/* Takes the node's events. */
void tf_lab_client_hear(tf_lab_client *c, tf_time now);
void tf_lab_client_sample(tf_lab_client *c, tf_time start, tf_time now);

#endif
