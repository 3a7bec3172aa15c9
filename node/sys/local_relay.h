/* Lets programs find a relay on their own machine without access to its files. The relay answers with its URI on an
 * abstract Unix socket that is named after its port. Like that port, the name belongs to whoever takes it first. */
#ifndef TF_NODE_SYS_LOCAL_RELAY_H
#define TF_NODE_SYS_LOCAL_RELAY_H

#include "node/sys/target.h"

#define TF_LOCAL_RELAY_POLL TF_SECOND /* no event comes if the relay tells its key, but refuses ours */
#define TF_LOCAL_RELAY_ABSENT                                                                                          \
    "no relay on this machine answers for port %u; start it, as with 'twofold relay --accept owner', or name its "     \
    "port as local:PORT"

/* True for local or local:PORT, with or without ?OPTIONS. */
bool tf_local_relay_is_meant(const char *text);
/* The port that such a text names. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_local_relay_port(uint16_t *out, const char *text, char why[TF_WHY_MAX]);
/* Asks for the relay's URI. TF_ERR_AGAIN: none answers, and the URI has the placeholder for its key. */
TF_MUST_CHECK tf_err tf_local_relay_find(uint16_t port, char uri[TF_URI_TEXT_MAX], char why[TF_WHY_MAX]);
/* The same for an event loop. *question is -1 at first, and holds a socket while the relay has yet to answer.
 * False: there is no answer yet. */
bool tf_local_relay_ask(int *question, uint16_t port, int wait_ms, char uri[TF_URI_TEXT_MAX]);
void tf_local_relay_stop_asking(int *question);
/* Asks for the id of the relay's previous_key. False: it has none, or does not answer. */
bool tf_local_relay_find_previous(uint16_t port, tf_node_id *out);
/* Stands for the key of a relay that has not answered yet. It is never dialled. Spools store it. */
tf_node_id tf_local_relay_placeholder(uint16_t port);
/* The local:PORT that a placeholder contains. NULL: this is a real key. */
const char *tf_local_relay_placeholder_name(const tf_node_id *id);
/* True while the target has the placeholder, as its own key or as that of its relay. */
bool tf_local_relay_is_awaited(const tf_target *uri);

/* Returns a listening socket, or -1 and errno. */
int tf_local_relay_listen(uint16_t port);
/* Gives the URI, and the previous id unless that is NULL, to a program that is waiting there.
 * False: the socket stays readable, for lack of descriptors. */
bool tf_local_relay_answer(int listener, const char *uri, const tf_node_id *previous);

#endif
