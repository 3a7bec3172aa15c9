/* Releases a forgotten reader for an operator, who needs only the admin socket. */
#ifndef TF_RELAY_RELEASE_H
#define TF_RELAY_RELEASE_H

#include "node/front/front.h"
#include "node/room/unread.h"

/* The shell command that releases the reader. */
void tf_release_command(const tf_front_host *host, const tf_unread_reader *reader, char out[TF_LOG_VALUE_MAX]);
/* The routes of unread.h. */
tf_http_reply tf_release_cursor(const tf_front_host *host, const tf_http_request *request);
tf_http_reply tf_release_session(const tf_front_host *host, const tf_http_request *request);

#endif
