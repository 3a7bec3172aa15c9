#include "node/runtime/public_address.h"

#include "node/runtime/direct.h"
#include "node/sys/resolve.h"

#define LOOKUP_SPACING (60 * TF_SECOND) /* the usual lifetime of a record in dynamic DNS */

typedef struct tf_public_address {
    tf_endpoint endpoint;
    tf_resolve *lookup;
    tf_time lookup_at; /* TF_NEVER: the endpoint is a literal */
    tf_address addresses[TF_RESOLVE_ADDRESSES_MAX];
    size_t count;
} tf_public_address;

tf_err tf_public_address_set(tf_node *node, const tf_endpoint *endpoint)
{
    if (node->public_address != NULL && tf_endpoint_eq(&node->public_address->endpoint, endpoint)) {
        return TF_OK;
    }
    tf_public_address_free(node);
    if (endpoint->port == 0) {
        return TF_OK;
    }
    tf_public_address *own = tf_alloc(node->mem, sizeof(*own));
    if (own == NULL) {
        return TF_ERR_NOMEM;
    }
    own->endpoint = *endpoint;
    if (tf_endpoint_literal(endpoint, &own->addresses[0]) == TF_OK) {
        own->count = 1;
        own->lookup_at = TF_NEVER;
    }
    node->public_address = own;
    tf_direct_restart(node);
    return TF_OK;
}

/* The addresses of a partial answer are used only if there are no others. A failed lookup keeps the old ones. */
static void on_resolved(void *ctx, const tf_resolved *result)
{
    tf_node *node = ctx;
    tf_public_address *own = node->public_address;
    bool is_new = false;
    for (size_t i = 0; i < result->count; i++) {
        is_new = is_new || !tf_address_is_among(&result->addresses[i], own->addresses, own->count);
    }
    if (result->count > 0 && (result->complete || own->count == 0)) {
        memcpy(own->addresses, result->addresses, sizeof(own->addresses));
        own->count = result->count;
    }
    if (is_new) {
        tf_direct_restart(node);
    }
    if (result->complete) {
        tf_resolve_free(own->lookup);
        own->lookup = NULL;
    }
}

void tf_public_address_refresh(tf_node *node)
{
    tf_public_address *own = node->public_address;
    if (own == NULL || own->lookup != NULL || tf_edge_now() < own->lookup_at) {
        return;
    }
    const tf_resolve_config config = {.base = node->base, .mem = node->mem};
    if (tf_resolve_start(&own->lookup, &config, &own->endpoint, on_resolved, node) == TF_OK) {
        own->lookup_at = tf_edge_now() + LOOKUP_SPACING;
    }
}

const tf_address *tf_public_address_get(const tf_node *node, int family)
{
    const tf_public_address *own = node->public_address;
    for (size_t i = 0; own != NULL && i < own->count; i++) {
        if (own->addresses[i].u.any.sa_family == family) {
            return &own->addresses[i];
        }
    }
    return NULL;
}

void tf_public_address_free(tf_node *node)
{
    if (node->public_address != NULL) {
        tf_resolve_free(node->public_address->lookup);
        tf_free(node->mem, node->public_address, sizeof(*node->public_address));
        node->public_address = NULL;
    }
}
