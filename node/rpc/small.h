/* Decides which messages are *small*: those that may take a limited slot beside a slow route (link_metered.h). The rest
 * is a backlog, video or `metered = no`, and must stay off a metered uplink. Pure. */
#ifndef TF_NODE_RPC_SMALL_H
#define TF_NODE_RPC_SMALL_H

#include "node/router/deferred.h"
#include "node/rpc/source.h"

#define TF_SMALL_MAX ((size_t)2 * TF_SEGMENT_DATA_MAX)

/* Which of the session messages that wait for the link are small. Zeroed at first. */
typedef struct tf_small_output {
    bool has_earlier;
    bool is_newest; /* this may still be corrected */
} tf_small_output;

/* The source has recently sent at the rate of a backlog or of video. */
bool tf_small_is_heavy(const tf_source *source, const tf_conn *conn);
/* The source has turned out to be a new circuit. */
void tf_small_note_circuit(const tf_conn *conn, tf_source *source);
/* The link reserves its main sequence, and a message of that size from this source does not belong there. */
bool tf_small_excludes(const tf_source *source, const tf_conn *conn, size_t len);

/* A call or an answer is about to enter the session, in the scheduler's present turn or outside any. */
void tf_small_note_message(tf_conn *conn, tf_outgoing message);
/* It was deferred instead. */
void tf_small_note_deferred(tf_conn *conn);
/* It was this source's, although outside a turn. */
void tf_small_note_source(tf_conn *conn, tf_source *source, size_t len);
/* It opens a pipe or answers that, so it is no ack. */
void tf_small_note_opening(tf_conn *conn);
/* The link has taken all of the session's messages. */
void tf_small_note_flushed(tf_conn *conn);

#endif
