/* Requests of the registry, with tickets and keys that are named by a number. */
#ifndef TF_TESTS_UNIT_REGISTRY_REQUESTS_H
#define TF_TESTS_UNIT_REGISTRY_REQUESTS_H

#include <stdio.h>

#include "node/fleet/registry_record.h"

#define DAY_MS 86400000u

static inline tf_node_id key_of(uint32_t number)
{
    tf_node_id key = {{1}};
    memcpy(key.bytes + 1, &number, sizeof(number));
    return key;
}

static inline tf_registry_request request_of(tf_registry_verb verb, uint32_t ticket, const char *name)
{
    tf_registry_request request = {.verb = verb, .name = tf_slice_str(name), .lifetime_ms = DAY_MS, .uses = 1};
    memcpy(request.hash, &ticket, sizeof(ticket));
    request.invitation = tf_registry_invitation_id(request.hash);
    return request;
}

static inline tf_registry_request inviting(uint32_t ticket, const char *name, uint32_t uses, const char *group)
{
    tf_registry_request request = request_of(TF_REGISTRY_INVITE, ticket, name);
    request.uses = uses;
    request.groups.count = group != NULL;
    (void)snprintf(request.groups.names[0], sizeof(request.groups.names[0]), "%s", group != NULL ? group : "");
    return request;
}

static inline tf_registry_request replacing(uint32_t ticket, const char *name, const char *group)
{
    tf_registry_request request = inviting(ticket, name, 1, group);
    request.replaces = true;
    return request;
}

static inline tf_registry_request enrolling(uint32_t ticket, uint32_t key, const char *name)
{
    tf_registry_request request = request_of(TF_REGISTRY_ENROLL, ticket, name);
    request.key = key_of(key);
    request.software = tf_slice_str("twofold test");
    return request;
}

static inline tf_registry_request revoking(uint32_t ticket)
{
    return request_of(TF_REGISTRY_REVOKE, ticket, "");
}

static inline tf_registry_request removing(const char *name)
{
    return request_of(TF_REGISTRY_REMOVE, 0, name);
}

#endif
