/* What the files of the relay command share. */
#ifndef TF_NODE_CLI_RELAY_H
#define TF_NODE_CLI_RELAY_H

#include <jansson.h>

#include "node/cli/cli.h"

/* What the [channel] sections say, and the rates of [limits], from now on. NOMEM. */
TF_MUST_CHECK tf_err tf_relay_set_policies(tf_node *node, const tf_config *config);
TF_MUST_CHECK tf_err tf_relay_set_services(tf_node *node, const tf_config *config, tf_pipe_handler handler);
/* True if the configurations differ in settings that a reload cannot change. Appends them to `names`, unless NULL. */
bool tf_relay_needs_restart(const tf_config *a, const tf_config *b, json_t *names);

/* Sends a state to the service manager, as sd_notify(3) does. Without one it does nothing. */
void tf_relay_notify(const char *state);
void tf_relay_notify_reloading(void);
/* Starts the timer that feeds the service manager's watchdog. NULL: there is none. */
struct event *tf_relay_watchdog(tf_node *node);

#endif
