/* Answers the programs that look for `local` (node/sys/local_relay.h) on a client with `strict-local` and no node of its
 * own. The relay's answer would lead around the client's faults. Like the relay, the lab answers only while that runs. */
#ifndef TF_NODE_LAB_LAB_LOCAL_H
#define TF_NODE_LAB_LAB_LOCAL_H

#include "node/lab/lab.h"

typedef struct tf_lab_local_answer {
    struct event *asked; /* NULL: not listening */
    char uri[TF_URI_TEXT_MAX];
} tf_lab_local_answer;

/* Zero bytes are an empty one. */
typedef struct tf_lab_local {
    tf_lab_local_answer answers[TF_SCENARIO_NODES_MAX];
} tf_lab_local;

/* Starts or stops listening, as the relay has. Call it after tf_lab_reap. */
void tf_lab_local_follow_relay(tf_lab_local *local, const tf_lab *lab);
void tf_lab_local_close(tf_lab_local *local);

#endif
