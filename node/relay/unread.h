/* The front end that keeps unread messages, and reports their readers in the status, the metrics and the log. */
#ifndef TF_RELAY_UNREAD_H
#define TF_RELAY_UNREAD_H

#include "node/front/front.h"

/* POST. Both answer as the routes of enrollment do. While the result has "found": true, repeat the request. */
#define TF_ROUTE_FORGET_CURSOR "/api/v1/unread/forget-cursor"   /* owner, pattern, name */
#define TF_ROUTE_FORGET_SESSION "/api/v1/unread/forget-session" /* id */

extern const tf_front_kind tf_unread_front;

#endif
