/* The uplinks of one dialled leg: the binding of each route, its fallback, and the interface that it really uses.
 *
 * A plain struct to embed. Other modules read it, and report to `listed` through node/base/uplinks.h. */
#ifndef TF_NODE_RUNTIME_BINDING_H
#define TF_NODE_RUNTIME_BINDING_H

#include "node/base/uplinks.h"
#include "node/runtime/host.h"
#include "paths/egress.h"

typedef struct tf_binding {
    const tf_peer *peer;
    bool is_via;
    tf_bind binds[TF_ROUTE_COUNT];
    bool fallback[TF_ROUTE_COUNT];             /* the route uses the other route's binding */
    char interfaces[TF_ROUTE_COUNT][IFNAMSIZ]; /* "": unknown */
    tf_uplinks listed;                         /* of uplinks=; `binds` then follows the placement of the routes */
    tf_bind planned[TF_UPLINKS_MAX];           /* for the current dial, in order */
} tf_binding;

/* The first leg takes the bindings of the URI, and logs those that are missing. TF_ERR_USAGE. */
TF_MUST_CHECK tf_err tf_binding_init(tf_binding *b, const tf_peer *peer, unsigned leg);
/* Finds the interfaces of uplinks= that lead to the host, and lists their names with metered ones last. False: the
 * system could not be asked. */
bool tf_binding_scan(const tf_host *host, tf_egress_set *found, const char *names[TF_EGRESS_MAX]);
/* Fills `planned` and returns its length, which may be 0. live and returning: of the leg and its dial policy. */
size_t tf_binding_plan(tf_binding *b, tf_routes live, bool returning);
/* The same for a dial of another relay, with every uplink that the URI allows. */
size_t tf_binding_plan_other(const tf_binding *b, const tf_host *host, tf_bind out[TF_UPLINKS_MAX]);
/* The leg takes over such a dial. */
void tf_binding_adopt_plan(tf_binding *b, const tf_bind planned[TF_UPLINKS_MAX]);
/* Records the uplink of a welcomed stream. */
void tf_binding_place_stream(tf_binding *b, const tf_stream *stream, bool returning);
/* Selects another uplink of the list for the datagram route. */
void tf_binding_move_datagram(tf_binding *b, bool fresh);
void tf_binding_set_datagram_fallback(tf_binding *b, bool fallback);
/* Finds the route's interface and logs a change. */
void tf_binding_note(tf_binding *b, tf_route route, const tf_address *to);

/* The binding in use. */
const tf_bind *tf_binding_get(const tf_binding *b, tf_route route);
/* True if a route may use the other route's binding. */
bool tf_binding_has_fallback(const tf_binding *b);
/* True if the route is on the other route's uplink although the URI provides for two. */
bool tf_binding_is_on_fallback(const tf_binding *b, tf_route route);
/* True if two different bindings lead to the same interface. */
bool tf_binding_coincides(const tf_binding *b);
/* True if the datagram route will leave by the same uplink as this newly dialled stream. */
bool tf_binding_is_shared(const tf_binding *b, const tf_stream *stream);
/* True if all its uplinks are metered and the session works without it. */
bool tf_binding_is_costly(const tf_binding *b);

#endif
