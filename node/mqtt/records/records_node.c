#include "node/mqtt/records/records_node.h"

#include <openssl/sha.h>

#include "node/hub/hub_table.h"
#include "node/mqtt/records/records_rows.h"
#include "node/runtime/inspect.h"
#include "node/runtime/own_keys.h"

static_assert(TF_MQTT_DIGEST_LEN == SHA256_DIGEST_LENGTH, "the digest is SHA-256");

struct tf_mqtt_records_node {
    const tf_mem *mem;
    const tf_hub *hub;
    tf_table_node *table;
    tf_mqtt_records *records;
    uint64_t ticket; /* the last one sent */
    bool is_loaded;
    bool is_held_back;
    void (*wake)(void *ctx);
    void *ctx;
};

static const tf_rows *rows(void *ctx)
{
    const tf_mqtt_records_node *n = ctx;
    return n->is_loaded && !n->is_held_back ? tf_table_node_rows(n->table) : NULL;
}

static tf_err request(void *ctx, tf_slice bytes, uint64_t ticket)
{
    tf_mqtt_records_node *n = ctx;
    if (tf_hub_key_tenure(n->hub) != TF_KEY_HELD) {
        return TF_ERR_AGAIN;
    }
    if (ticket == 0) {
        return tf_table_node_request(n->table, bytes, true, NULL);
    }
    n->ticket = ticket;
    return tf_table_node_request(n->table, bytes, true, (void *)(uintptr_t)(ticket << 1 | 1u));
}

/* After an outage the store asks who holds the key. A refusal would count as a stall, and a shutdown would save nothing. */
static bool is_paused(void *ctx)
{
    const tf_mqtt_records_node *n = ctx;
    return tf_hub_key_tenure(n->hub) == TF_KEY_UNCONFIRMED && !tf_hub_is_cut_off(n->hub);
}

static void digest(tf_slice key, uint8_t out[TF_MQTT_DIGEST_LEN])
{
    TF_ASSERT(SHA256(key.data, key.len, out) != NULL);
}

/* A cookie may have only 32 bits. The lowest is set for all tickets but 0. */
static void answered(void *ctx, void *cookie, tf_table_result result, uint32_t outcome)
{
    const tf_mqtt_records_node *n = ctx;
    uintptr_t behind = ((uintptr_t)(n->ticket << 1 | 1u) - (uintptr_t)cookie) >> 1;
    tf_mqtt_records_answer(n->records, cookie == NULL ? 0 : n->ticket - behind, result, outcome);
}

static void changed(void *ctx, const tf_row_change *change)
{
    const tf_mqtt_records_node *n = ctx;
    if (tf_table_take_rewind(tf_table_node_replica(n->table))) {
        tf_mqtt_records_rewound(n->records);
    }
    tf_mqtt_records_changed(n->records, change);
}

static void settled(void *ctx)
{
    tf_mqtt_records_node *n = ctx;
    if (!n->is_loaded) {
        n->is_loaded = true;
        n->wake(n->ctx);
    }
}

tf_err tf_mqtt_records_node_open(tf_mqtt_records_node **out, tf_node *node, const char *name, void (*wake)(void *ctx),
                                 void *ctx)
{
    tf_node_view view = tf_node_inspect(node);
    tf_mqtt_records_node *n = tf_alloc(view.mem, sizeof(*n));
    if (n == NULL) {
        return TF_ERR_NOMEM;
    }
    *n = (tf_mqtt_records_node){.mem = view.mem, .hub = view.hub, .wake = wake, .ctx = ctx};
    tf_table_node_config table = {.name = name,
                                  .rules = {.apply = tf_mqtt_request_apply},
                                  .changed = changed,
                                  .answered = answered,
                                  .settled = settled,
                                  .ctx = n};
    if (tf_hub_is_shared(view.hub) && strcmp(name, TF_MQTT_SESSIONS_TABLE) == 0) {
        table.rules.watched = (1u << TF_ROW_KINDS) - 1;
    } else if (tf_hub_is_shared(view.hub)) {
        table.rules.watched = 1u << TF_MQTT_ROW_RELAY;
    }
    table.rules.is_partial = !tf_hub_is_shared(view.hub) && strcmp(name, TF_MQTT_RETAINED_TABLE) == 0;
    tf_mqtt_records_config config = {view.mem,
                                     *tf_node_first_id(node),
                                     wake,
                                     ctx,
                                     {rows, request, digest, n},
                                     .is_sole_relay = !tf_hub_is_shared(view.hub),
                                     .is_paused = is_paused};
    tf_err err = tf_mqtt_records_new(&n->records, &config);
    err = err == TF_OK ? tf_table_node_open(&n->table, node, &table) : err;
    if (err != TF_OK) {
        tf_mqtt_records_node_close(n);
        return err;
    }
    if (table.rules.is_partial) {
        tf_mqtt_records_set_partial(n->records, tf_table_node_replica(n->table));
    }
    *out = n;
    return TF_OK;
}

void tf_mqtt_records_node_close(tf_mqtt_records_node *n)
{
    if (n != NULL) {
        tf_table_node_close(n->table);
        tf_mqtt_records_free(n->records);
        tf_free(n->mem, n, sizeof(*n));
    }
}

tf_mqtt_records *tf_mqtt_records_of(const tf_mqtt_records_node *n)
{
    return n->records;
}

void tf_mqtt_records_node_hold_back(tf_mqtt_records_node *n, bool is_held_back)
{
    n->is_held_back = is_held_back;
}

const char *tf_mqtt_records_node_problem(const tf_mqtt_records_node *n)
{
    if (n->is_held_back) {
        return TF_KEY_ELSEWHERE_TEXT;
    }
    if (tf_mqtt_records_are_full(n->records)) {
        return "the store is full";
    }
    const char *problem = tf_table_node_problem(n->table);
    return problem == NULL && tf_mqtt_records_are_stalled(n->records) ? "the store does not answer" : problem;
}
