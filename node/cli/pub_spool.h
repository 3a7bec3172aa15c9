/* The spool of pub (node/spool/spool.h), as a directory of the command line: made when it is missing, and told on stderr what is
 * wrong with it. One thread. */
#ifndef TF_NODE_CLI_PUB_SPOOL_H
#define TF_NODE_CLI_PUB_SPOOL_H

#include "node/cli/pub_input.h"
#include "node/runtime/spooler.h"

typedef struct tf_pub_spool {
    const char *path; /* NULL: there is no spool */
    tf_spool_dir dir;
    tf_spooler_config config;
    tf_spooler sender;
    bool move;         /* --spool-move */
    bool damaged;     /* messages in it are lost */
    bool blocked;     /* what was put is not durable yet: no more is read */
    bool told_full;   /* the disk is full, and the user knows */
    bool told_note;   /* the same, of what was answered */
    bool told_aside;  /* the user knows about refused.jsonl */
    tf_time retry_at; /* TF_NEVER: when something was answered */
    int code;         /* -1: all is well; else what to exit with (the user was told) */
} tf_pub_spool;

/* --priority and --metered */
typedef struct tf_pub_traffic {
    tf_traffic value;
    bool has_priority;
    bool has_metered;
} tf_pub_traffic;

/* Opens it for the identity, relay and channel of a client that was started. It keeps the traffic settings that were
 * given, and fills in the others from its waiting messages. TF_EXIT_OK, or the code to exit with. */
int tf_pub_spool_open(tf_pub_spool *s, tf_cli *cli, tf_pub_traffic *traffic);
/* Notes what was answered and frees everything. */
void tf_pub_spool_close(tf_pub_spool *s);

/* Takes a message. False: not now (blocked), or code is set. at_once: there is a connection. */
bool tf_pub_spool_put(tf_pub_spool *s, const tf_spool_message *message, bool at_once);
/* Pauses the input for a moment, because the disk is full. */
void tf_pub_spool_pause(tf_pub_spool *s);
/* Makes durable what was put, as far as the disk and the bound allow. */
void tf_pub_spool_sync(tf_pub_spool *s);
/* Notes what was answered, so that the next pub does not send it again; where it cannot, it comes as a duplicate. */
void tf_pub_spool_note(tf_pub_spool *s, bool durably);
/* The oldest message that may be sent and was not taken. */
bool tf_pub_spool_next(tf_pub_spool *s, tf_spool_message *out);
/* Handles a permanent refusal. True: the message is saved in refused.jsonl and may leave the spool. False: it stays in
 * the spool, and pub must stop. */
bool tf_pub_spool_set_aside(tf_pub_spool *s, const tf_node_event *refusal);
/* At exit: saves the messages that did not fit the spool, and the input read beyond them, in refused.jsonl. */
void tf_pub_spool_save_rest(tf_pub_spool *s, const tf_pub_input *input);

#endif
