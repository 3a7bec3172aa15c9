/* The relay's side of enrollment, as a front end. It admits the peers of the store's registry, answers enrollment
 * requests, and serves `twofold invite` and `twofold peer` on the admin socket.
 *
 * A route answers with lines of JSON. The last one is the result, which has "ok", and "warnings" or else "error" and
 * "message". It may have "hints", which are warnings for a person at a terminal, and not for a script. */
#ifndef TF_NODE_RELAY_ENROLLMENT_ENROLLMENT_H
#define TF_NODE_RELAY_ENROLLMENT_ENROLLMENT_H

#include "node/fleet/admitter.h"
#include "node/front/front.h"

#define TF_ROUTE_INVITE "/api/v1/invite" /* POST; name, groups, uses, expires, address, replace, key */
#define TF_ROUTE_INVITATIONS "/api/v1/invitations"
#define TF_ROUTE_REVOKE "/api/v1/invitations/revoke" /* POST; invitation */
#define TF_ROUTE_ENROLLED "/api/v1/enrolled"
#define TF_ROUTE_REMOVE "/api/v1/enrolled/remove" /* POST; name, keep_ticket */
#define TF_ROUTE_SET "/api/v1/enrolled/set"       /* POST; name, groups (a lone comma for none) */
#define TF_ROUTE_RESUME "/api/v1/enrolled/resume" /* POST */

#define TF_INVITE_LIFETIME (TF_SECOND * 3600 * 24)
#define TF_INVITE_USES_MAX 1000000u
#define TF_INVITATION_ID_TEXT_MAX 17u

extern const tf_front_kind tf_enrollment_front;
/* For the host's admitter. It reserves the names of the [peer] sections. */
tf_admitter_owner tf_registrar_owner(tf_front_host *host);

/* NULL: out of memory. */
json_t *tf_registrar_invitation_json(const tf_registry_invitation *invitation);
/* Returns `out`. */
const char *tf_invitation_id_text(uint64_t id, char out[TF_INVITATION_ID_TEXT_MAX]);
/* Reads that text, or takes the id from a ticket. */
bool tf_invitation_id_parse(uint64_t *out, tf_slice text);

#endif
