/* Lets programs find a relay on their own machine without access to its files. The relay answers with its URI on an
 * abstract Unix socket that is named after its port. Like that port, the name belongs to whoever takes it first. */
#ifndef TF_NODE_SYS_LOCAL_RELAY_H
#define TF_NODE_SYS_LOCAL_RELAY_H

#include "node/sys/target.h"

/* True for local or local:PORT, with or without ?OPTIONS. */
bool tf_local_relay_is_meant(const char *text);
/* Asks the relay that such a text names. TF_ERR_AGAIN: none answers. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_local_relay_find(const char *text, char uri[TF_URI_TEXT_MAX], char why[TF_WHY_MAX]);

/* Returns a listening socket, or -1 and errno. */
int tf_local_relay_listen(uint16_t port);
/* Gives the URI to a program that is waiting there. False: the socket stays readable, for lack of descriptors. */
bool tf_local_relay_answer(int listener, const char *uri);

#endif
