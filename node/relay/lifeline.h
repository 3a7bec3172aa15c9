/* The lifeline is the least configuration with which operators can log in. It is generated from an accepted one, and
 * also records the address and options with which each joined peer last connected. */
#ifndef TF_NODE_RELAY_LIFELINE_H
#define TF_NODE_RELAY_LIFELINE_H

#include "node/relay/relay.h"

/* Both members are NULL if there is none. */
typedef struct tf_lifeline {
    char *text;
    tf_config *config;
} tf_lifeline;

/* These two leave *out empty after an error. TF_ERR_USAGE: the file is missing or invalid, or is for another -c. */
TF_MUST_CHECK tf_err tf_lifeline_read(tf_lifeline *out, const char *path, const tf_relay_flags *flags);
/* Joined peers keep their URIs of `previous`, except for `connected`, which is NULL or a peer of `config`. */
TF_MUST_CHECK tf_err tf_lifeline_make(tf_lifeline *out, const tf_config *config, const tf_relay_flags *flags,
                                      const tf_lifeline *previous, const tf_config_peer *connected);
/* Replaces its peers, services and `accept` by those in the text of a file. An error changes nothing. */
TF_MUST_CHECK tf_err tf_lifeline_take_access(tf_lifeline *lifeline, const char *file, const tf_relay_flags *flags);
void tf_lifeline_clear(tf_lifeline *lifeline);

/* The flags to run it with: all but those for listeners and the store. */
tf_relay_flags tf_lifeline_flags(const tf_relay_flags *flags);

typedef enum tf_uri_history {
    TF_URI_UNTRACKED, /* the peer is not joined, or comes from a flag */
    TF_URI_NEW,       /* the peer has never connected */
    TF_URI_CHANGED,   /* since the peer last connected */
    TF_URI_PROVEN
} tf_uri_history;

/* Compares a peer of any configuration with the record. Sets *kept to the URI that last connected, or the peer's own. */
tf_uri_history tf_lifeline_compare(const tf_lifeline *lifeline, const tf_config_peer *peer, tf_target *kept);
/* It has joined peers, and none has ever connected. The lifeline must exist. */
bool tf_lifeline_is_unproven(const tf_lifeline *lifeline);
/* TF_ERR_USAGE: `config` drops all services, or all joined peers that have connected. */
TF_MUST_CHECK tf_err tf_lifeline_check(const tf_lifeline *lifeline, const tf_config *config, char why[TF_WHY_MAX]);

#endif
