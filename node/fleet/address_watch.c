#include "node/fleet/address_watch.h"

#include "node/fleet/registry_record.h"
#include "node/runtime/inspect.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define TICK TF_SECOND /* as often as the store checks its connection */

struct tf_address_watch {
    tf_node_view view;
    tf_registry_node *registry;
    const tf_presence_node *presence;
    tf_timer timer;
    int64_t settled_ms; /* the last registration of this relay that has replaced all that it should */
    bool is_reported;
};

static void report_sharing(tf_address_watch *watch, const tf_presence_relay *self)
{
    tf_presence_relay other;
    bool is_shared = false;
    for (const tf_row *at = NULL; !is_shared && tf_presence_node_next_relay(watch->presence, &at, &other);) {
        is_shared = other.is_live && strcmp(other.name, self->name) == 0 && !tf_node_id_eq(&other.key, &self->key);
    }
    if (is_shared && !watch->is_reported) {
        TF_LOG(watch->view.log, TF_LOG_WARN, "relay_address_shared", NULL, tf_log_str("address", self->name),
               tf_log_node("key", &other.key),
               tf_log_str("reason", "a running relay with another key has this address too; give each relay its own "
                                    "public_address for TCP and UDP"));
    }
    watch->is_reported = is_shared;
}

static bool has_run_since(const tf_address_watch *watch, const tf_node_id *registered, int64_t time_ms)
{
    tf_presence_relay relay;
    tf_node_id key = *registered;
    (void)tf_registry_find_successor(tf_registry_node_rows(watch->registry), registered, &key);
    for (const tf_row *at = NULL; tf_presence_next_relay(tf_presence_node_rows(watch->presence), &at, &relay);) {
        if (tf_node_id_eq(&relay.key, &key) && relay.seen_ms > time_ms - TF_PRESENCE_SILENT_MS) {
            return true;
        }
    }
    return false;
}

/* Only a registration replaces keys, so a restart keeps the key of a relay that is restarting too. */
static void withdraw_replaced(tf_address_watch *watch, const tf_presence_relay *self)
{
    tf_registry_relay own;
    tf_registry_relay other;
    const bool is_new = tf_registry_node_has_registered(watch->registry, &own) && own.seen_ms != watch->settled_ms;
    if (!is_new || self->seen_ms < own.seen_ms + TF_PRESENCE_SILENT_MS) {
        return;
    }
    const tf_rows *rows = tf_registry_node_rows(watch->registry);
    for (const tf_row *row = NULL; (row = tf_rows_next(rows, TF_KIND_RELAY, row)) != NULL;) {
        if (!tf_registry_relay_read(row, &other) || strcmp(other.address, own.address) != 0) {
            continue;
        }
        if (tf_node_id_eq(&other.key, &own.key)) { /* the rest have registered later */
            break;
        }
        if (!has_run_since(watch, &other.key, own.seen_ms)) {
            tf_registry_node_withdraw(watch->registry, &other.key);
            return;
        }
    }
    watch->settled_ms = own.seen_ms;
}

/* This relay's stored heartbeat shows that the table is current, and that it has dropped the runs that ended earlier. */
static void on_tick(void *ctx)
{
    tf_address_watch *watch = ctx;
    tf_presence_relay self;
    const uint64_t run = tf_presence_node_self(watch->presence)->run;
    if (tf_presence_find_relay(tf_presence_node_rows(watch->presence), run, &self) && self.name[0] != '\0') {
        report_sharing(watch, &self);
        withdraw_replaced(watch, &self);
    }
    tf_timer_set(&watch->timer, tf_edge_now() + TICK);
}

tf_address_watch *tf_address_watch_new(tf_node *node, tf_registry_node *registry, const tf_presence_node *presence)
{
    const tf_node_view view = tf_node_inspect(node);
    tf_address_watch *watch = tf_alloc(view.mem, sizeof(*watch));
    if (watch != NULL) {
        *watch = (tf_address_watch){.view = view, .registry = registry, .presence = presence};
        tf_timer_init(&watch->timer, node, on_tick, watch);
        tf_timer_set(&watch->timer, tf_edge_now() + TICK);
    }
    return watch;
}

void tf_address_watch_free(tf_address_watch *watch)
{
    if (watch != NULL) {
        tf_timer_stop(&watch->timer);
        tf_free(watch->view.mem, watch, sizeof(*watch));
    }
}
