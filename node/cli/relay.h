/* What the files of the relay command share. */
#ifndef TF_NODE_CLI_RELAY_H
#define TF_NODE_CLI_RELAY_H

#include "node/cli/cli.h"
#include "node/front/front.h"

#define TF_RELAY_REPEATS_MAX 64u /* of --join and --allow */

typedef struct tf_relay_flags {
    tf_config_flags settings; /* the caller frees settings.values */
    const char *config_path;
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
    bool print_uri;
} tf_relay_flags;

/* Ends with NULL. */
extern const tf_front_kind *const tf_relay_fronts[];

/* Fills zeroed flags. Returns an exit code. */
int tf_relay_parse_flags(tf_relay_flags *flags, int argc, char **argv);

/* The [peer] sections, and `accept`. NOMEM. */
TF_MUST_CHECK tf_err tf_relay_set_grants(tf_node *node, const tf_config *config);
/* What the [channel] sections say, and the rates of [limits], from now on. NOMEM. */
TF_MUST_CHECK tf_err tf_relay_set_policies(tf_node *node, const tf_config *config);

/* The configuration in force of tf_front_host.relay. After changing a peer's relays or this node's enrolled name in it,
 * apply it again. */
tf_config *tf_relay_config(void *running);
void tf_relay_reapply_config(void *running);

extern const tf_front_kind tf_relay_enrollments_front;
/* Gives each [peer] section with a ticket the name and the relays that were saved in the data directory. */
void tf_relay_recall_enrollments(tf_config *config, const char *data, const tf_node_id *self);

/* Sends a state to the service manager, as sd_notify(3) does. Without one it does nothing. */
void tf_relay_notify(const char *state);
void tf_relay_notify_reloading(void);
/* Starts the timer that feeds the service manager's watchdog. NULL: there is none. */
struct event *tf_relay_watchdog(tf_node *node);

#endif
