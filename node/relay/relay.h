/* The relay that `twofold relay` runs: a node, its store and its front ends, made from a configuration. Its type is
 * tf_daemon, because tf_relay is the blocking client.
 *
 * It has no process-wide state, handles no signals and writes only to its log, so one process may run many. Sockets,
 * timers and clocks come from tf_os. The configuration, the key and the other files of the data directory are real
 * files. A relay belongs to one thread. */
#ifndef TF_NODE_RELAY_RELAY_H
#define TF_NODE_RELAY_RELAY_H

#include "node/config/config_keys.h"
#include "node/twofold.h"

#define TF_RELAY_REPEATS_MAX 64u /* of --join and --allow */
#define TF_RELAY_DRAIN_LIMIT (10 * TF_SECOND)

struct tf_node_env;
typedef struct tf_daemon tf_daemon;

/* The configuration file, and what the command line adds to it. All are optional. */
typedef struct tf_relay_flags {
    const char *config_path; /* a reload reads it again */
    tf_config_flags settings;
    char store_url[TF_CONFIG_URL_MAX];
    const char *joins[TF_RELAY_REPEATS_MAX];
    size_t join_count;
    tf_node_id allow[TF_RELAY_REPEATS_MAX];
    size_t allow_count;
    const char *services[TF_CONFIG_SERVICES_MAX];
    size_t service_count;
    const char *groups[TF_RELAY_REPEATS_MAX]; /* of --allow, without "group:" */
    size_t group_count;
    tf_ticket ticket; /* without relays if there is no --enroll */
} tf_relay_flags;

typedef enum tf_daemon_step {
    TF_DAEMON_OPENING_STORE, /* recovery may take long */
    TF_DAEMON_NODE_CREATED,  /* nothing listens or dials yet */
    TF_DAEMON_RELOADING,
    TF_DAEMON_RELOADED,
    TF_DAEMON_RELOAD_FAILED,
    TF_DAEMON_FREEING_NODE /* also after a failed open; the owner frees its events on the node's loop */
} tf_daemon_step;

typedef enum tf_fallback_mode {
    TF_FALLBACK_OFF,
    TF_FALLBACK_IF_JOINED, /* a relay that joins a peer keeps its last good file, and runs it if the file fails */
    TF_FALLBACK_STRICT     /* any relay does, and also refuses a valid file that would lock operators out */
} tf_fallback_mode;

/* It is copied. What its pointers refer to must outlive the relay. */
typedef struct tf_daemon_options {
    tf_relay_flags flags;
    tf_log *log; /* required, and not shared; the configuration sets its level and format */
    /* Optional parts of the node. Its store replaces the one of [store]. Its limits are ignored. */
    const struct tf_node_env *env;
    tf_fallback_mode fallback;
    bool no_admin_socket;                                              /* admin.sock needs the real system */
    void (*on_step)(void *ctx, tf_daemon *relay, tf_daemon_step step); /* optional */
    void *ctx;
} tf_daemon_options;

typedef enum tf_daemon_stage {
    TF_DAEMON_FLAGS,
    TF_DAEMON_CONFIG,
    TF_DAEMON_IDENTITY, /* the data directory and the key */
    TF_DAEMON_STORE,
    TF_DAEMON_LISTENERS,
    TF_DAEMON_PEERS,
    TF_DAEMON_FRONTS
} tf_daemon_stage;

typedef struct tf_daemon_failure {
    tf_daemon_stage stage;
    unsigned line;  /* of the first error in the file, or 0 */
    bool is_logged; /* true for errors in the file, and for a log in JSON; otherwise the caller reports it */
    char why[TF_WHY_MAX];
} tf_daemon_failure;

/* Reads the configuration, opens the store, listens and dials. After an error there is nothing to free. */
TF_MUST_CHECK tf_err tf_daemon_open(tf_daemon **out, const tf_daemon_options *options, tf_daemon_failure *failure);
/* One turn of the event loop, as tf_node_run. It discards the node's events, which are in the log. */
void tf_daemon_run(tf_daemon *relay, tf_time timeout);
/* Reads the configuration again. False: the previous one stays in force, and the log says why. */
bool tf_daemon_reload(tf_daemon *relay);
/* True if the relay runs without its store or on the lifeline, and would not if it were opened again. */
bool tf_daemon_needs_restart(const tf_daemon *relay);
/* Takes no new work. Keep running the relay until it is drained. A second call does nothing. */
void tf_daemon_drain(tf_daemon *relay);
/* True once the accepted work is done, or TF_RELAY_DRAIN_LIMIT after tf_daemon_drain. */
bool tf_daemon_is_drained(const tf_daemon *relay);
/* Closes everything, drained or not. NULL is fine. */
void tf_daemon_free(tf_daemon *relay);

tf_node *tf_daemon_node(const tf_daemon *relay);
/* The configuration in force. A reload invalidates it. */
const tf_config *tf_daemon_config(const tf_daemon *relay);
/* Returns a socket of tf_os that is served like a connection to admin.sock, or -1. The caller closes it. */
int tf_daemon_connect_admin(tf_daemon *relay);

#endif
