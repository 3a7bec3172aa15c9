/* Asks the dialler for a new handshake when there is no stream to close (H21). Both functions take the link of one leg. */
#ifndef TF_PATHS_LINK_KEYS_H
#define TF_PATHS_LINK_KEYS_H

#include "paths/link.h"

/* Sends one request, which may be lost. */
void tf_link_request_handshake(tf_link *link, tf_time now);
/* True if a request has arrived since the last call. */
bool tf_link_take_handshake_request(tf_link *link);

#endif
