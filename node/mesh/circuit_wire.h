/* The service names of circuits, and the records of lookups and callers (PROTOCOL.md "Circuits"). Pure. Any thread. */
#ifndef TF_NODE_MESH_CIRCUIT_WIRE_H
#define TF_NODE_MESH_CIRCUIT_WIRE_H

#include "dedup/recent.h"
#include "node/base/roster.h"
#include "proto/limits.h"

#define TF_LOOKUP_QUERY_LEN 81u
#define TF_LOOKUP_ANSWER_LEN 49u

typedef enum tf_circuit_service {
    TF_SERVICE_CONNECT, /* caller to relay */
    TF_SERVICE_TRANSIT, /* relay to relay */
    TF_SERVICE_ACCEPT,  /* relay to member */
    TF_SERVICE_LOOKUP,
    TF_SERVICE_INTRODUCE, /* like ACCEPT, but it begins with the record of the caller */
    TF_SERVICE_WATCH,     /* member to relay */
    TF_SERVICE_RESOLVE    /* caller to relay */
} tf_circuit_service;

typedef struct tf_circuit_name {
    tf_recent_key lookup; /* TRANSIT */
    tf_node_id member;    /* CONNECT */
    tf_circuit_service service;
    char peer[TF_PEER_NAME_MAX + 1]; /* RESOLVE */
} tf_circuit_name;

tf_slice tf_circuit_name_write(const tf_circuit_name *name, uint8_t out[TF_CHANNEL_NAME_MAX]);
bool tf_circuit_name_read(tf_slice text, tf_circuit_name *out);

/* PENDING is never sent. */
typedef enum tf_lookup_result {
    TF_LOOKUP_PENDING,
    TF_LOOKUP_FOUND,
    TF_LOOKUP_MISSING,
    TF_LOOKUP_BUSY
} tf_lookup_result;

/* A query if the result is PENDING, else an answer, which has no target and no hops. */
typedef struct tf_lookup_record {
    tf_recent_key key;
    tf_node_id target;
    tf_lookup_result result;
    uint8_t hops; /* connections that it may cross, including this one */
} tf_lookup_record;

tf_slice tf_lookup_record_write(const tf_lookup_record *record, uint8_t out[TF_LOOKUP_QUERY_LEN]);
/* The length distinguishes queries from answers. */
bool tf_lookup_record_read(tf_slice bytes, tf_lookup_record *out);

#define TF_WATCH_CONFIRMED "\001"
#define TF_CALLER_RECORD_MAX (TF_NODE_ID_LEN + 1 + TF_PEER_NAME_MAX + 2 + TF_GROUPS_TEXT_MAX)

typedef struct tf_caller_record {
    tf_node_id id;
    char name[TF_PEER_NAME_MAX + 1]; /* may be "" */
    char groups[TF_GROUPS_TEXT_MAX]; /* at least one; separated by commas */
} tf_caller_record;

tf_slice tf_caller_record_write(const tf_caller_record *record, uint8_t out[TF_CALLER_RECORD_MAX]);
/* Reads the record at the start of `bytes`, and gives its length. TF_ERR_AGAIN: it is incomplete. TF_ERR_PEER_STATE: it
 * is invalid. */
TF_MUST_CHECK tf_err tf_caller_record_read(tf_slice bytes, tf_caller_record *out, size_t *len);

#endif
