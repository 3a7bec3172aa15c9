/* Reads a range of each of several channels, one channel after the other, through subscriptions that run ahead. */
#ifndef TF_NODE_CLI_CAT_READER_H
#define TF_NODE_CLI_CAT_READER_H

#include "node/cli/cli.h"

/* One channel, as it was when cat began. */
typedef struct tf_cat_source {
    char name[TF_CHANNEL_NAME_MAX + 1];
    tf_sub *sub;
    uint64_t epoch;
    uint64_t next;         /* to be read */
    uint64_t last;         /* of the range; 0 leaves the channel out */
    uint64_t message_cost; /* an estimate of the credit that one message takes */
    bool is_known;         /* the epoch and the head are known */
    bool has_start;        /* `next` is exact */
    bool has_end;          /* `last` is exact */
    bool is_recreated;     /* reported when its turn ends, like the refusal */
    char *refusal_code;
    char *refusal_text;
} tf_cat_source;

/* Functions that return an int return an exit code, or -1 to go on. */
typedef struct tf_cat_reader {
    tf_cli *cli;
    tf_cli_from from;
    tf_cli_from to;   /* TF_START_LAST: the last message that is stored when the channel is found */
    uint64_t wanted;  /* messages that are still to be read at most */
    bool only_newest; /* read only the newest message of each channel, if it is in the range */
    bool is_pattern;  /* a refused channel is skipped, and diagnostics name their channel */
    int (*take)(void *ctx, const char *channel, const tf_activity *activity);
    void *ctx;
    bool has_holes; /* something in a range could not be read */
    tf_cat_source *sources;
    size_t source_count;
    size_t current;
    uint64_t cost;         /* of all messages so far */
    uint64_t current_cost; /* of those of the current channel */
    uint64_t planned_cost; /* `cost` when the room was last shared */
    tf_remote *probed;     /* the channel of an unanswered probe, or NULL */
} tf_cat_reader;

/* state is NULL for a channel that was not listed. Its subscription then tells the state. */
int tf_cat_reader_add(tf_cat_reader *reader, tf_slice name, const tf_channel_state *state);
/* Call it after the last channel was added. */
int tf_cat_reader_start(tf_cat_reader *reader);
int tf_cat_reader_event(tf_cat_reader *reader, const tf_node_event *event);
/* A subscription that stalls gets no explanation, but a request does. So this asks for an empty range of the current
 * channel, and the usual notices tell the user why that waits. */
void tf_cat_reader_probe(tf_cat_reader *reader);
bool tf_cat_reader_is_done(const tf_cat_reader *reader);
/* Forgets the channels, so that others can be added. Call it before the node is freed. */
void tf_cat_reader_clear(tf_cat_reader *reader);

#endif
