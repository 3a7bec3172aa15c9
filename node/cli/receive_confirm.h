/* What `receive` tells the relay about a message that is safe in the folder: first the report on its file, then its
 * confirmation, and then a trim of a vehicle's copy. Nothing here waits. Functions that return int give the code to
 * exit with, or -1. */
#ifndef TF_NODE_CLI_RECEIVE_CONFIRM_H
#define TF_NODE_CLI_RECEIVE_CONFIRM_H

#include "node/base/list.h"
#include "node/cli/cli.h"

typedef struct tf_confirmer {
    tf_cli *cli;
    tf_sub *subscription;
    const char *report; /* of --report, where * stands for the file's origin; NULL: none */
    tf_list pending;
    size_t pending_count;
    size_t trimming;
    bool cannot_trim;
} tf_confirmer;

typedef struct tf_confirmation {
    char channel[TF_CHANNEL_NAME_MAX + 1];
    uint64_t epoch;
    uint64_t seq;
    bool trims;              /* the parts up to this one, as far as no other subscriber needs them */
    uint64_t superseded_end; /* nobody needs the parts before this seq, since a later version is whole */
} tf_confirmation;

/* The channel of the reports on files from `origin`. False: that is no valid name. */
bool tf_report_channel(const char *report, tf_slice origin, char out[TF_CHANNEL_NAME_MAX + 1]);

/* Opens a channel of reports that has no *, so that its refusal comes at once. */
int tf_confirmer_start(tf_confirmer *c);
void tf_confirmer_free(tf_confirmer *c);

/* `report` is NULL for a message that ends no file. */
int tf_confirmer_add(tf_confirmer *c, const tf_confirmation *message, const tf_remote_send_args *report,
                     tf_slice origin);
/* Takes every event that is not the subscription's message, gap, end or refusal. */
int tf_confirmer_handle(tf_confirmer *c, const tf_node_event *event);
/* The channel's history has ended, so the numbers of its earlier messages mean nothing. */
void tf_confirmer_forget(tf_confirmer *c, tf_slice channel);

/* No further messages should be taken now. */
bool tf_confirmer_is_full(const tf_confirmer *c);
bool tf_confirmer_is_idle(const tf_confirmer *c);

#endif
