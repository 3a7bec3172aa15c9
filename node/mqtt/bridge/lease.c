/* A request is a relay's node id followed by the key of a row: a zero byte and the bridge's stored name. The row's
 * value is the holder's node id and the end of its lease in milliseconds since 1970 (8 bytes).
 *
 * These rules go by the store's clock. So that a step of that clock neither ends nor
 * extends a lease, a relay asks for another's only after it has seen no renewal for the term, and renews in the
 * holder's name one that ends too late. */
#include "node/mqtt/bridge/lease.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/config/config_bridge.h"
#include "node/fleet/table_node.h"
#include "node/hub/hub_table.h"
#include "node/rpc/peer_clock.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "node/runtime/own_keys.h"
#include "node/sys/edge_mem.h"
#include "proto/wire.h"

#define TERM_MS 12000u
#define USED_FOR (10 * TF_SECOND) /* from when it was asked for */
#define ASK_EVERY (3 * TF_SECOND)
#define ASK_AGAIN (500 * TF_MS) /* for a lease that should have ended */
#define LEASES_MAX (2 * (size_t)TF_CONFIG_BRIDGES_MAX)

typedef struct lease {
    char name[TF_PEER_NAME_MAX + 1];
    bool is_asking;
    bool is_elsewhere;
    bool is_for_holder; /* the last request */
    int64_t ends_ms;    /* in the row, as last seen */
    tf_time lapses_at;  /* unless the row changes */
    tf_time wanted_at;
    tf_time asked_at;
    tf_time held_until;
} lease;

struct tf_mqtt_leases {
    tf_node *node;
    tf_node_view view; /* only its constant fields are used */
    tf_table_node *table;
    lease all[LEASES_MAX];
};

/* Returns 1 if the lease is granted. */
static uint32_t apply(tf_rows *rows, tf_slice request, int64_t time_ms)
{
    uint8_t value[TF_NODE_ID_LEN + sizeof(uint64_t)];
    tf_reader r;
    tf_rd_init(&r, request);
    tf_slice asker = tf_rd_bytes(&r, TF_NODE_ID_LEN);
    tf_slice key = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || !tf_row_is_valid(key, tf_slice_of(NULL, 0))) {
        return 0;
    }
    const tf_row *row = tf_rows_find(rows, key);
    if (row != NULL) {
        tf_rd_init(&r, tf_row_value(row));
        if (!tf_slice_eq(tf_rd_bytes(&r, TF_NODE_ID_LEN), asker) && tf_rd_u64(&r) > (uint64_t)time_ms) {
            return 0;
        }
    }
    tf_writer w;
    tf_wr_init(&w, value, sizeof(value));
    tf_wr_bytes(&w, asker);
    tf_wr_u64(&w, (uint64_t)time_ms + TERM_MS);
    tf_rows_put(rows, key, tf_slice_of(value, sizeof(value)));
    return 1;
}

static void on_answered(void *ctx, void *cookie, tf_table_result result, uint32_t outcome)
{
    const tf_mqtt_leases *leases = ctx;
    lease *l = cookie;
    l->is_asking = false;
    l->is_elsewhere = result == TF_TABLE_APPLIED && (outcome == 0 || l->is_for_holder);
    if (result == TF_TABLE_APPLIED) {
        l->held_until = l->is_elsewhere ? 0 : l->asked_at + USED_FOR;
    }
    (void)tf_local_hub_enter(leases->node);
}

static void on_settled(void *ctx)
{
    (void)ctx;
}

tf_mqtt_leases *tf_mqtt_leases_new(tf_node *node)
{
    tf_mqtt_leases *leases = calloc(1, sizeof(*leases));
    tf_table_node_config config = {
        .name = "$bridges", .rules = {.apply = apply}, .answered = on_answered, .settled = on_settled, .ctx = leases};
    if (leases == NULL || tf_table_node_open(&leases->table, node, &config) != TF_OK) {
        free(leases);
        return NULL;
    }
    leases->node = node;
    leases->view = tf_node_inspect(node);
    return leases;
}

void tf_mqtt_leases_free(tf_mqtt_leases *leases)
{
    if (leases != NULL) {
        tf_table_node_close(leases->table);
        free(leases);
    }
}

/* A new name takes the place that was wanted longest ago. NULL: all are waiting for an answer. */
static lease *lease_of(tf_mqtt_leases *leases, const char *name)
{
    lease *oldest = NULL;
    for (lease *l = leases->all; l < leases->all + LEASES_MAX; l++) {
        if (strcmp(l->name, name) == 0) {
            return l;
        }
        oldest = !l->is_asking && (oldest == NULL || l->wanted_at < oldest->wanted_at) ? l : oldest;
    }
    if (oldest != NULL) {
        *oldest = (lease){.asked_at = 0};
        (void)snprintf(oldest->name, sizeof(oldest->name), "%s", name);
    }
    return oldest;
}

static tf_slice own_id(const tf_mqtt_leases *leases)
{
    return tf_slice_of(tf_node_first_id(leases->node)->bytes, TF_NODE_ID_LEN);
}

static void ask(tf_mqtt_leases *leases, lease *l, tf_slice holder, tf_time now)
{
    uint8_t request[TF_NODE_ID_LEN + 1 + TF_PEER_NAME_MAX];
    tf_writer w;
    tf_wr_init(&w, request, sizeof(request));
    tf_wr_bytes(&w, holder);
    tf_wr_u8(&w, 0);
    tf_wr_bytes(&w, tf_slice_str(l->name));
    l->asked_at = now;
    l->is_for_holder = !tf_slice_eq(holder, own_id(leases));
    l->is_asking = tf_table_node_request(leases->table, tf_slice_of(request, tf_wr_len(&w)), true, l) == TF_OK;
}

/* Follows the row. Returns when the next request is due, and in whose name. */
static tf_time plan(const tf_mqtt_leases *leases, lease *l, tf_time now, tf_slice *asker)
{
    char key[1 + sizeof(l->name)] = "";
    memcpy(key + 1, l->name, sizeof(l->name));
    const tf_row *row = tf_rows_find(tf_table_node_rows(leases->table), tf_slice_of(key, 1 + strlen(l->name)));
    tf_reader r;
    tf_rd_init(&r, row != NULL ? tf_row_value(row) : tf_slice_of(NULL, 0));
    const tf_slice holder = tf_rd_bytes(&r, TF_NODE_ID_LEN);
    const int64_t ends_ms = (int64_t)tf_rd_u64(&r);
    *asker = own_id(leases);
    if (!tf_rd_ok(&r) || tf_slice_eq(holder, *asker) || l->asked_at == 0) {
        return l->asked_at == 0 ? now : l->asked_at + ASK_EVERY;
    }
    if (ends_ms != l->ends_ms) {
        l->ends_ms = ends_ms;
        l->lapses_at = now + TERM_MS * TF_MS;
        l->held_until = 0;
        l->is_elsewhere = true;
    }
    if (ends_ms > tf_hub_store_time(leases->view.hub, tf_edge_wall_ms()) + TERM_MS + TF_CLOCK_STEP_MS) {
        *asker = holder;
        return l->asked_at + ASK_AGAIN;
    }
    return tf_time_max(l->lapses_at, l->asked_at + ASK_AGAIN);
}

tf_mqtt_lease_state tf_mqtt_leases_keep(tf_mqtt_leases *leases, const char *name, tf_time now, tf_time *deadline)
{
    lease *l = lease_of(leases, name);
    if (l == NULL) {
        return TF_MQTT_LEASE_UNKNOWN;
    }
    tf_slice asker;
    tf_time due = plan(leases, l, now, &asker);
    l->wanted_at = now;
    if (!l->is_asking && now >= due) {
        ask(leases, l, asker, now);
        due = now + ASK_AGAIN;
    }
    *deadline = tf_time_min(*deadline, l->is_asking ? TF_NEVER : due);
    if (now < l->held_until) {
        *deadline = tf_time_min(*deadline, l->held_until);
        return TF_MQTT_LEASE_HELD;
    }
    return l->is_elsewhere ? TF_MQTT_LEASE_ELSEWHERE : TF_MQTT_LEASE_UNKNOWN;
}
