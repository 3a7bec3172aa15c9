/* What an MQTT session or a shared subscription has yet to get from one channel. MQTT tells node/room in this form. */
#ifndef TF_BASE_SESSION_DEBT_H
#define TF_BASE_SESSION_DEBT_H

#include "proto/types.h"

/* A reader counts as reading for so long after a confirmation: longer than a backend waits between two batches. */
#define TF_READS_FOR (60 * TF_SECOND)

/* The slices are valid during the visit. */
typedef struct tf_session_debt {
    uint64_t id;   /* by which an operator ends it */
    tf_slice name; /* the client identifier, or "$share/GROUP/FILTER" */
    tf_slice user;
    uint64_t first;     /* the first seq that it needs from the channel; UINT64_MAX: none */
    uint64_t messages;  /* beyond some 65,000, it includes those of other topics */
    uint64_t unseen;    /* the messages from here on have not been matched with its filters */
    uint64_t joined_at; /* where it became a reader by subscribing; 0 or 1: it has skipped nothing */
    tf_time expiry;     /* 0 unless it is an offline session that expires */
    tf_time expires_at;
    tf_time reads_until; /* a while after its last acknowledgement, if it is online */
    bool is_shared;
    bool is_online;
    bool is_elsewhere; /* another relay of the store has it */
    bool is_reader;    /* it is persistent, and reads the channel under keep_unread */
    bool is_sparse;    /* it is owed so little that it gets copies when it would stop a trim */
    bool fits_queue;   /* copies of all its messages would outlive a trim */
    bool lacks_right;  /* it is online, and may not read the channel */
} tf_session_debt;

typedef void tf_session_debt_visit(void *ctx, const tf_session_debt *debt);

#endif
