/* A request is a relay's node id followed by the key of a row: a zero byte and the bridge's name. The row's value is
 * the holder's node id and the end of its lease in milliseconds since 1970 (8 bytes). */
#include "node/mqtt/bridge/lease.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/config/config_bridge.h"
#include "node/fleet/table_node.h"
#include "node/runtime/inspect.h"
#include "node/runtime/local_hub.h"
#include "proto/wire.h"

#define TERM_MS 12000u
#define USED_FOR (10 * TF_SECOND) /* from when it was asked for */
#define ASK_EVERY (3 * TF_SECOND)
#define LEASES_MAX (2 * (size_t)TF_CONFIG_BRIDGES_MAX)

typedef struct lease {
    char name[TF_PEER_NAME_MAX + 1];
    bool is_asking;
    bool is_elsewhere;
    tf_time asked_at;
    tf_time held_until;
} lease;

struct tf_mqtt_leases {
    tf_node *node;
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
    l->is_elsewhere = result == TF_TABLE_APPLIED && outcome == 0;
    if (result == TF_TABLE_APPLIED) {
        l->held_until = outcome == 1 ? l->asked_at + USED_FOR : 0;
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
    return leases;
}

void tf_mqtt_leases_free(tf_mqtt_leases *leases)
{
    if (leases != NULL) {
        tf_table_node_close(leases->table);
        free(leases);
    }
}

/* A new name takes the place that was asked for longest ago. NULL: all are waiting for an answer. */
static lease *lease_of(tf_mqtt_leases *leases, const char *name)
{
    lease *oldest = NULL;
    for (lease *l = leases->all; l < leases->all + LEASES_MAX; l++) {
        if (strcmp(l->name, name) == 0) {
            return l;
        }
        oldest = !l->is_asking && (oldest == NULL || l->asked_at < oldest->asked_at) ? l : oldest;
    }
    if (oldest != NULL) {
        *oldest = (lease){.asked_at = 0};
        (void)snprintf(oldest->name, sizeof(oldest->name), "%s", name);
    }
    return oldest;
}

static void ask(tf_mqtt_leases *leases, lease *l, tf_time now)
{
    uint8_t request[TF_NODE_ID_LEN + 1 + TF_PEER_NAME_MAX];
    tf_node_id self = tf_node_inspect(leases->node).id;
    tf_writer w;
    tf_wr_init(&w, request, sizeof(request));
    tf_wr_bytes(&w, tf_slice_of(self.bytes, TF_NODE_ID_LEN));
    tf_wr_u8(&w, 0);
    tf_wr_bytes(&w, tf_slice_str(l->name));
    l->asked_at = now;
    l->is_asking = tf_table_node_request(leases->table, tf_slice_of(request, tf_wr_len(&w)), true, l) == TF_OK;
}

tf_mqtt_lease_state tf_mqtt_leases_keep(tf_mqtt_leases *leases, const char *name, tf_time now, tf_time *deadline)
{
    lease *l = lease_of(leases, name);
    if (l == NULL) {
        return TF_MQTT_LEASE_UNKNOWN;
    }
    if (!l->is_asking && (l->asked_at == 0 || now >= l->asked_at + ASK_EVERY)) {
        ask(leases, l, now);
    }
    *deadline = tf_time_min(*deadline, l->is_asking ? TF_NEVER : l->asked_at + ASK_EVERY);
    if (now < l->held_until) {
        *deadline = tf_time_min(*deadline, l->held_until);
        return TF_MQTT_LEASE_HELD;
    }
    return l->is_elsewhere ? TF_MQTT_LEASE_ELSEWHERE : TF_MQTT_LEASE_UNKNOWN;
}
