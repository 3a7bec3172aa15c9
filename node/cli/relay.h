/* What the files of the relay command share. */
#ifndef TF_NODE_CLI_RELAY_H
#define TF_NODE_CLI_RELAY_H

#include "node/cli/cli.h"
#include "node/relay/relay.h"

/* Fills zeroed flags, and returns an exit code. The caller frees flags->settings.values. */
int tf_relay_parse_flags(tf_relay_flags *flags, bool *print_uri, int argc, char **argv);

/* Sends a state to the service manager, as sd_notify(3) does. Without one it does nothing. */
void tf_relay_notify(const char *state);
void tf_relay_notify_reloading(void);
/* Starts the timer that feeds the service manager's watchdog. NULL: there is none. */
struct event *tf_relay_watchdog(tf_node *node);

#endif
