/* Windows, rates and order guards of the origins that send through a port (S7). */
#ifndef TF_NODE_HUB_ORIGIN_H
#define TF_NODE_HUB_ORIGIN_H

#include "node/hub/guard.h"
#include "node/hub/port.h"

#define TF_HUB_GUARDS_MAX 16384u /* per connection */

/* What is limited of an origin: sends, and the bytes of their bodies and metas. */
typedef enum tf_rate_kind { TF_RATE_SENDS, TF_RATE_BYTES, TF_RATES } tf_rate_kind;

/* An origin of sends on one connection (S1, S7). */
typedef struct tf_origin {
    tf_chain same_hash;
    tf_node_id node;
    uint64_t instance;
    uint64_t hash;
    uint64_t serial;    /* 0: the peer itself */
    uint32_t in_flight; /* unacked sends */
    uint32_t holds;     /* guards, resends that wait */
    tf_rate rates[TF_RATES];
    tf_list_node in_idle; /* it is kept for its rates only */
} tf_origin;

typedef struct tf_who {
    tf_node_id node;
    uint64_t instance;
} tf_who;

typedef struct tf_origin_counts {
    size_t others; /* origins besides the port's own */
    size_t idle;   /* of those */
    size_t guards;
} tf_origin_counts;

bool tf_hub_origins_init(tf_port *port);
void tf_hub_origins_free(tf_port *port);
/* NULL: no memory. To be released; so long it stays where it is. */
tf_origin *tf_hub_origin_get(tf_port *port, const tf_who *who);
void tf_hub_origin_release(tf_port *port, tf_origin *origin);
/* NULL: it is down. */
tf_guard *tf_hub_guard_find(const tf_port *port, const tf_origin *origin, uint64_t channel);
/* Makes one if there is none. NULL: no memory, or too many. */
tf_guard *tf_hub_guard_get(tf_port *port, tf_origin *origin, uint64_t channel);
/* Frees it if it is down. */
void tf_hub_guard_release(tf_port *port, const tf_origin *origin, uint64_t channel);
tf_origin_counts tf_hub_origins_count(const tf_port *port);
/* How long until that send fits the rates; 0: it does now. */
tf_time tf_hub_rate_wait(const tf_port *port, const tf_origin *origin, uint64_t bytes);
void tf_hub_rate_take(tf_port *port, tf_origin *origin, uint64_t bytes);
/* Buckets are full under the new limits. */
void tf_hub_rates_changed(tf_port *port);

/* The keys under which this node may have stored its own sends before. They are borrowed. */
void tf_hub_set_former_keys(tf_hub *hub, const tf_node_id *ids, size_t count);
/* True for those, and for the present key. */
bool tf_hub_is_own_key(const tf_hub *hub, const tf_node_id *key);

#endif
