/* Mirrors (N8 to N10): follows the channels of other nodes and forwards sends to them. It uses any connection of the
 * hub to a home, whichever side dialled, and runs inside tf_hub_run. Pure. Not thread-safe. */
#ifndef TF_NODE_MESH_MIRROR_H
#define TF_NODE_MESH_MIRROR_H

#include "node/hub/hub.h"

/* Tells the home itself from a client that uses the home's key. */
typedef bool tf_mirrors_serves(const tf_conn *conn);

/* Replaces the rules, which are copied; the first match applies. TF_ERR_USAGE: an invalid pattern, or too many rules.
 * After TF_ERR_NOMEM some of the rules may apply. */
TF_MUST_CHECK tf_err tf_mirrors_set(tf_hub *hub, tf_time now, const tf_home_rule *rules, size_t count,
                                    tf_mirrors_serves *serves);
/* How long a forwarded send can be under way (S2); the default is TF_SESSION_TIMEOUT. No-op without rules. */
void tf_mirrors_set_session_timeout(tf_hub *hub, tf_time timeout);
bool tf_mirrors_has_home(const tf_hub *hub, const tf_node_id *id);

typedef enum tf_home_state { TF_HOME_UP, TF_HOME_STALLED, TF_HOME_DOWN } tf_home_state;

typedef struct tf_home_row {
    struct {
        tf_node_id id;
        const char *name; /* for the caller to set */
    } peer;
    tf_time returned_at; /* when it last came back with an archived history; 0: never */
    uint64_t channels;
    uint64_t lag; /* messages known to be at the home and not yet here */
    uint64_t forwards;
    uint64_t stalled; /* channels */
    uint64_t held;    /* channels whose sends wait for an unmetered route */
    tf_slice subject; /* the channel or pattern that the reason is about; may be empty */
    tf_slice reason;  /* why something is not copied; may be empty */
    tf_home_state state;
} tf_home_row;

typedef bool tf_mirrors_is_live(const tf_conn *conn);

/* Start with *position = NULL. The hub must not run in between. False: no more. */
bool tf_mirrors_next_home(const tf_hub *hub, tf_mirrors_is_live *is_live, void **position, tf_home_row *out);

/* Call before tf_hub_free. NULL is fine. */
void tf_mirrors_free(tf_hub *hub);

#endif
