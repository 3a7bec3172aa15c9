/* Moves a reader back for an operator. A rewind waits for lookups and commits, so it is a job that the command polls.
 * One runs at a time. */
#ifndef TF_RELAY_REWIND_H
#define TF_RELAY_REWIND_H

#include "node/front/front.h"

typedef struct tf_rewind tf_rewind;

/* NULL: out of memory. */
tf_rewind *tf_rewind_new(const tf_front_host *host);
/* NULL is fine. */
void tf_rewind_free(tf_rewind *rewind);
/* The route of unread.h. */
tf_http_reply tf_rewind_serve(tf_rewind *rewind, const tf_http_request *request);

#endif
