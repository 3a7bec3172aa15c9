/* The steps of the calls that take text, for the two clients, which give one list of options to several. */
#ifndef TF_NODE_API_TEXT_CALLS_H
#define TF_NODE_API_TEXT_CALLS_H

#include <signal.h>

#include "node/api/named.h"
#include "node/base/dating.h"
#include "node/runtime/node_objects.h"
#include "node/runtime/remote.h"
#include "node/sys/ticket.h"

extern const tf_named tf_node_option_table[];
extern const tf_named tf_limit_option_table[];
extern const tf_named tf_peer_option_table[];
extern const tf_named tf_channel_option_table[];
extern const tf_named tf_send_option_table[];
extern const tf_named tf_async_send_option_table[]; /* only wait_for_room */

/* Like the public calls, but the options have passed tf_named_check. `uri` selects the default key and may be NULL. */
TF_MUST_CHECK tf_err tf_node_open_checked(tf_node **out, const char *uri, tf_options_list options);
/* With `waits`, a local relay need not run yet, whatever the options say. */
TF_MUST_CHECK tf_err tf_node_add_peer_checked(tf_node *node, const char *uri, tf_options_list options, bool waits,
                                              tf_peer **out);
/* The level of the option `log`, or TF_LOG_WARN without it. */
tf_log_level tf_node_log_level(tf_options_list options);
TF_MUST_CHECK tf_err tf_peer_channel_checked(tf_peer *peer, const char *name, tf_options_list options, tf_remote **out);

/* tf_peer_start_call, with the failure recorded. `name` is that of the message. */
TF_MUST_CHECK tf_err tf_peer_call_message(tf_peer *peer, const char *name, const tf_peer_message *message,
                                          tf_local *promise);

/* NULL stands for $TWOFOLD_URI. `key` receives the path of a remote's key, or "". Unless the caller `waits`, a local
 * relay that does not run is an error. */
TF_MUST_CHECK tf_err tf_target_read(tf_target *out, const char *uri, bool waits, char key[TF_PATH_MAX]);
/* Reads TICKET[?OPTIONS]. */
TF_MUST_CHECK tf_err tf_target_read_ticket(tf_ticket *ticket, tf_target *uri, const char *text);
/* Lets the node present the ticket in the text, or follow the relays of an enrolled remote. `name` may be NULL. */
TF_MUST_CHECK tf_err tf_target_follow(tf_node *node, const char *text, const char *name);
/* `name` receives the option of that name, or NULL. */
TF_MUST_CHECK tf_err tf_peer_options_read(tf_options_list options, tf_connect_options *out, const char **name);
TF_MUST_CHECK tf_err tf_peer_dial(tf_node *node, const tf_target *uri, const tf_connect_options *options,
                                  tf_peer **out);
/* Gives a dialled peer the spool that the options name, if any. */
TF_MUST_CHECK tf_err tf_peer_open_spool(tf_peer *peer, const tf_target *uri, tf_options_list options);

typedef struct tf_named_send {
    tf_remote_send_args args;
    tf_dating dating; /* of args.expires_ms */
    bool wants_receipt;
    uint8_t meta[TF_META_MAX];
} tf_named_send;

TF_MUST_CHECK tf_err tf_named_send_read(tf_named_send *out, tf_slice body, tf_options_list options);
/* Also makes every check of tf_peer_send that needs no peer. Any thread. */
TF_MUST_CHECK tf_err tf_named_send_check(tf_named_send *out, const char *channel, tf_slice body,
                                         tf_options_list options);
TF_MUST_CHECK tf_err tf_peer_send_checked(tf_peer *peer, const char *name, tf_options_list options,
                                          const tf_named_send *send);
/* tf_client_lasting_refusal for a send with these options. */
tf_refusal tf_peer_lasting_refusal(const tf_peer *peer, const char *name, tf_options_list options);
/* tf_remote_send, with the failure recorded. */
TF_MUST_CHECK tf_err tf_named_send_queue(tf_remote *channel, const tf_named_send *send);
/* Checks the arguments of tf_peer_follow. *out borrows from them. Any thread. */
TF_MUST_CHECK tf_err tf_follow_options_read(const char *name, tf_options_list options, tf_sub_options *out);
/* Records a TF_EVENT_CONNECT_FAILED. */
tf_err tf_fail_connection(const tf_node *node, tf_err err, const char *code, const char *text);
/* Records the result of confirming or finishing a message. */
tf_err tf_fail_confirmation(tf_err err, const char *channel);

/* Like tf_node_wait. Unless `blocked` is NULL, it is the thread's signal mask during the wait. */
tf_err tf_node_wait_masked(tf_node *node, int timeout_ms, const sigset_t *blocked);

#endif
