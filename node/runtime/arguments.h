/* Validates the structs that a program passes to the API, so that no core meets a value that it asserts against. */
#ifndef TF_NODE_RUNTIME_ARGUMENTS_H
#define TF_NODE_RUNTIME_ARGUMENTS_H

#include "node/base/node_limits.h"
#include "node/rpc/calls.h"
#include "node/sys/target.h"
#include "node/twofold.h"

/* The given limits, with defaults for those that are 0 or not in the public struct. */
tf_limits tf_limits_resolve(const tf_node_limits *given);

/* TF_ERR_USAGE: `why` names the field. */
TF_MUST_CHECK tf_err tf_node_config_check(const tf_node_config *config, char why[TF_WHY_MAX]);
bool tf_grants_are_valid(const tf_node_grant *grants, size_t count);
bool tf_policies_are_valid(const tf_node_policies *policies);
bool tf_connect_is_valid(const tf_target *uri, const tf_connect_options *options);
bool tf_send_is_valid(const tf_remote_send_args *send);
bool tf_node_message_is_valid(const tf_node_message *message);
bool tf_answers_are_valid(const tf_answer *answers, size_t count);
/* False: not a valid position. */
bool tf_start_convert(tf_start start, uint64_t value, tf_from *out);

#endif
