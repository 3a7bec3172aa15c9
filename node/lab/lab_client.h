/* A client of the lab: a player on a peer of the library. It runs in a process of its own, or on a simulated node. */
#ifndef TF_NODE_LAB_LAB_CLIENT_H
#define TF_NODE_LAB_LAB_CLIENT_H

#include "node/lab/lab_calls.h"

typedef struct tf_lab_client {
    tf_lab_player player;
    tf_node *node;
    tf_peer *peer;
    tf_remote *subs[TF_SCENARIO_SUBS_MAX]; /* NULL: another client's */
    tf_remote *channels[TF_SCENARIO_FLOWS_MAX + TF_SCENARIO_SUBS_MAX];
    size_t channel_count;
    bool
        is_missing[TF_SCENARIO_SUBS_MAX]; /* the client may not create the channel, so it asks again with each sample */
    tf_lab_calls calls;
} tf_lab_client;

/* Opens the channels and subscribes, once `player`, `node` and `peer` are set and the rest is zero. */
bool tf_lab_client_begin(tf_lab_client *c);
/* Sends and counts what is due. start: of the traffic; 0: not known yet. Returns the time of the next send. */
tf_time tf_lab_client_play(tf_lab_client *c, tf_time start, tf_time now);
/* Takes the node's events. */
void tf_lab_client_hear(tf_lab_client *c, tf_time now);
void tf_lab_client_sample(tf_lab_client *c, tf_time start, tf_time now);

#endif
