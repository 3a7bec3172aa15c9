/* The keys that a node knows, what follows from their standing, and their names in the log. */
#ifndef TF_NODE_RUNTIME_GRANTS_H
#define TF_NODE_RUNTIME_GRANTS_H

#include "node/base/standing.h"
#include "node/runtime/known_keys.h"
#include "node/sys/log.h"
#include "node/twofold.h"

typedef struct tf_grant {
    tf_node_id id;
    bool relay;
    tf_routes standby;
    tf_routes always;
    char name[64 + 1];
    bool transit;
    bool limited;
} tf_grant;

void tf_grants_free(tf_node *node);
/* All grants, sorted by id. Valid until they change. */
const tf_grant *tf_grants_list(const tf_node *node, size_t *count);
const tf_grant *tf_node_grant_of(const tf_node *node, const tf_node_id *id); /* NULL: none */
const tf_roster *tf_node_roster(const tf_node *node);
/* True if the key is on the list of this node's group. Its absence is then no fault. */
bool tf_node_has_member(const tf_node *node, const tf_node_id *id);
/* True if the key is admitted from any address. */
bool tf_node_allows(const tf_node *node, const tf_node_id *id);
/* `is_local`: it connects from loopback, and not through a circuit. If its standing is TF_STANDING_OWNER, each of its
 * handshakes must also come from an owner's socket. */
bool tf_node_admits(const tf_node *node, const tf_node_id *id, bool is_local);
/* False if the key is only a caller, and has not come by a circuit of a peer that named it. via may be NULL. */
bool tf_node_admits_via(const tf_node *node, const tf_node_id *id, bool is_local, const tf_peer *via);
/* The TLS server for such a connection. */
const struct tf_stream_env *tf_node_server_for(const tf_node *node, bool is_local);
/* True if a local session of the key is admitted only because it is local, and so must stay on loopback. */
bool tf_node_confines(const tf_node *node, const tf_node_id *id);
bool tf_node_trusts_as_relay(const tf_node *node, const tf_node_id *id);
tf_standing tf_node_standing(const tf_node *node, const tf_node_id *id, bool is_local);
/* Call it when the key is refused a right. Without rules, it logs once which line would grant that. */
void tf_node_explain_refusal(tf_node *node, const tf_node_id *id, unsigned right, tf_slice channel);
/* The standby route for our copies to the key: that of its grant, or else the one that it wishes. */
tf_routes tf_node_standby(const tf_node *node, const tf_node_id *id, tf_routes wish);
/* Applies changed grants, policies services or joins to all sessions, pipes and names. */
void tf_node_review_rights(tf_node *node);

/* The key with its name, which is valid until the known keys change. */
tf_log_peer tf_node_log_peer(const tf_node *node, const tf_node_id *id);
/* Logs an event about a key. */
void tf_node_log(const tf_node *node, const tf_node_id *id, tf_log_level level, const char *event,
                 const tf_log_field *fields, size_t count);
#define TF_LOG_ABOUT(node, id, level, event, ...)                                                                      \
    tf_node_log(node, id, level, event, (const tf_log_field[]){__VA_ARGS__},                                           \
                sizeof((const tf_log_field[]){__VA_ARGS__}) / sizeof(tf_log_field))

#endif
