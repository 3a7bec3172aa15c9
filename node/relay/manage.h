/* Trims, closes and deletes channels for an operator, who needs only the admin socket and no manage right. */
#ifndef TF_RELAY_MANAGE_H
#define TF_RELAY_MANAGE_H

#include "node/front/front.h"

/* POST, with `channel` and `action`: trim with `before`, close, delete, refill, or forget-keys with `older_than_ms`.
 * The answer follows the commit. That of a trim has "first". */
#define TF_ROUTE_MANAGE "/api/v1/channel/manage"

tf_http_reply tf_manage_serve(const tf_front_host *host, const tf_http_request *request);

#endif
