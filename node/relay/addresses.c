#include "node/relay/addresses.h"

#include <errno.h>
#include <stdlib.h>

#include "node/admin/view.h"
#include "node/runtime/loop.h"
#include "node/runtime/warnings.h"
#include "node/sys/edge_mem.h"
#include "paths/address.h"
#include "paths/netwatch.h"

#define REVIEW_EVERY (10 * TF_SECOND) /* while one is missing, since a sandbox may hide the network's changes */

typedef enum section { LISTEN, WEBSOCKET, ADMIN, MQTT, NAMED_MQTT, SECTIONS } section;

static const struct {
    const char *name;
    const char *clients;
} sections[SECTIONS] = {
    [LISTEN] = {"listen", NULL},
    [WEBSOCKET] = {"websocket", "WebSocket clients"},
    [ADMIN] = {"admin", "admin requests"},
    [MQTT] = {"mqtt", "MQTT clients"},
    [NAMED_MQTT] = {"mqtt", "MQTT clients"},
};

/* -- the addresses of a configuration ------------------------------------------------------------------------------ */

typedef struct address_list {
    const tf_config *config;
    const tf_config_flags *flags;
    section section;
} address_list;

static const char *item_at(const tf_config_list *list, size_t index)
{
    return index < list->count ? list->items[index] : NULL;
}

static const char *named_item_at(const tf_config_mqtt *mqtt, size_t index)
{
    for (size_t i = 0; i < mqtt->named_count; i++) {
        if (index < mqtt->named[i].addresses.count) {
            return mqtt->named[i].addresses.items[index];
        }
        index -= mqtt->named[i].addresses.count;
    }
    return NULL;
}

static const char *text_at(address_list list, size_t index, char room[TF_ENDPOINT_TEXT_MAX])
{
    const tf_config *config = list.config;
    switch (list.section) {
    case LISTEN:
        config = TF_CONFIG_CHOOSE(config, list.flags, listen);
        return index < config->listen_count ? tf_endpoint_format(&config->listen[index], room) : NULL;
    case WEBSOCKET:
        return item_at(&TF_CONFIG_CHOOSE(config, list.flags, gateway.addresses)->gateway.addresses, index);
    case ADMIN:
        return item_at(&TF_CONFIG_CHOOSE(config, list.flags, admin.addresses)->admin.addresses, index);
    case MQTT:
        return item_at(&TF_CONFIG_CHOOSE(config, list.flags, mqtt.unnamed.addresses)->mqtt.unnamed.addresses, index);
    case NAMED_MQTT:
        return named_item_at(&config->mqtt, index);
    case SECTIONS:
        break;
    }
    TF_UNREACHABLE();
}

/* False: there are no more. An invalid address is left unset, for its listener to report. */
static bool address_at(address_list list, size_t index, tf_address *out)
{
    char room[TF_ENDPOINT_TEXT_MAX];
    char why[TF_WHY_MAX];
    const char *text = text_at(list, index, room);
    if (text == NULL || tf_config_address_parse(out, tf_slice_str(text), why) != TF_OK) {
        *out = (tf_address){.len = 0};
    }
    return text != NULL;
}

bool tf_addresses_can_serve_peers(const tf_config *config, const tf_config_flags *flags)
{
    tf_address address;
    for (size_t i = 0; address_at((address_list){config, flags, LISTEN}, i, &address); i++) {
        if (tf_address_is_here(&address)) {
            return true;
        }
    }
    return false;
}

/* -- typos --------------------------------------------------------------------------------------------------------- */

static size_t count_host(address_list list, const tf_address *host)
{
    size_t count = 0;
    tf_address address;
    for (size_t i = 0; address_at(list, i, &address); i++) {
        count += tf_address_same_host(&address, host);
    }
    return count;
}

/* A changed port drops none. */
static bool drops_address(address_list list, address_list earlier)
{
    tf_address address;
    for (size_t i = 0; address_at(earlier, i, &address); i++) {
        if (count_host(list, &address) < count_host(earlier, &address)) {
            return true;
        }
    }
    return false;
}

static tf_err refuse(section of, const tf_address *address, char why[TF_WHY_MAX])
{
    char text[TF_ADDRESS_TEXT_MAX];
    (void)tf_address_format(address, text);
    if (of == LISTEN) {
        (void)tf_why(why, "cannot listen on %s: this machine has no such address", text);
    } else {
        (void)tf_why(why, "cannot listen for %s on %s: %s", sections[of].clients, text, strerror(EADDRNOTAVAIL));
    }
    return TF_ERR_IO;
}

static tf_err check_replaced(address_list list, const tf_config *earlier_config, char why[TF_WHY_MAX])
{
    const address_list earlier = {earlier_config, list.flags, list.section};
    if (!drops_address(list, earlier)) {
        return TF_OK;
    }
    tf_address address;
    for (size_t i = 0; address_at(list, i, &address); i++) {
        if (count_host(earlier, &address) == 0 && !tf_address_is_here(&address)) {
            return refuse(list.section, &address, why);
        }
    }
    return TF_OK;
}

tf_err tf_addresses_check_replaced(const tf_config *config, const tf_config *earlier, const tf_config_flags *flags,
                                   char why[TF_WHY_MAX])
{
    tf_err err = TF_OK;
    for (section s = 0; err == TF_OK && s < SECTIONS; s++) {
        err = check_replaced((address_list){config, flags, s}, earlier, why);
    }
    return err;
}

/* -- the front end ------------------------------------------------------------------------------------------------- */

typedef struct addresses {
    const tf_front_host *host;
    const tf_config *first_config; /* a reload changes only the named MQTT listeners */
    json_t *missing;               /* as in the status */
    tf_netwatch *watch;            /* NULL while no address can come or go */
    tf_timer timer;
} addresses;

static bool has_row(const json_t *rows, const json_t *row)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        if (json_equal(json_array_get(rows, i), row)) {
            return true;
        }
    }
    return false;
}

/* Logs a change, and adds the address to `missing` if it is. */
static void review_address(const addresses *a, section of, const tf_address *address, json_t *missing)
{
    char text[TF_ADDRESS_TEXT_MAX];
    json_t *row = json_pack("{ss ss}", "section", sections[of].name, "address", tf_address_format(address, text));
    const bool is_missing = !tf_address_is_here(address);
    if (is_missing != has_row(a->missing, row)) {
        TF_LOG(a->host->log, is_missing ? TF_LOG_WARN : TF_LOG_INFO,
               is_missing ? "address_missing" : "address_appeared", NULL, tf_log_str("section", sections[of].name),
               tf_log_str("address", text));
    }
    if (is_missing) {
        (void)json_array_append(missing, row);
    }
    json_decref(row);
}

static void review(void *ctx);

static void start_watch(addresses *a)
{
    const tf_netwatch_config config = {
        .base = tf_node_loop(a->host->node), .mem = tf_edge_mem(), .changed = review, .ctx = a};
    const int fd = tf_netwatch_socket();
    if (fd < 0 || tf_netwatch_new(&a->watch, fd, &config) != TF_OK) {
        a->watch = NULL;
    }
}

static void review(void *ctx)
{
    addresses *a = ctx;
    json_t *missing = json_array();
    for (section s = 0; s < SECTIONS; s++) {
        const address_list list = {s == NAMED_MQTT ? a->host->config : a->first_config, a->host->flags, s};
        tf_address address;
        for (size_t i = 0; address_at(list, i, &address); i++) {
            const bool is_permanent = tf_address_is_any(&address) || tf_address_is_loopback(&address);
            if (!is_permanent && a->watch == NULL) {
                start_watch(a);
            }
            review_address(a, s, &address, missing);
        }
    }
    json_decref(a->missing);
    a->missing = missing;
    const bool is_any_missing = json_array_size(missing) > 0;
    tf_node_set_warning(a->host->node, TF_WARNING_ADDRESS_MISSING, is_any_missing);
    tf_timer_set(&a->timer, is_any_missing ? tf_edge_now() + REVIEW_EVERY : TF_NEVER);
}

static tf_err start(void **front, const tf_front_host *host, char why[TF_WHY_MAX])
{
    (void)why;
    addresses *a = *front = malloc(sizeof(*a));
    if (a == NULL) {
        return TF_ERR_NOMEM;
    }
    *a = (addresses){.host = host, .first_config = host->config};
    tf_timer_init(&a->timer, host->node, review, a);
    review(a);
    return TF_OK;
}

static tf_err prepare(void *front, const tf_config *config, char why[TF_WHY_MAX])
{
    const tf_front_host *host = ((const addresses *)front)->host;
    return check_replaced((address_list){config, host->flags, NAMED_MQTT}, host->config, why);
}

static tf_err reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        review(front);
    }
    return TF_OK;
}

static json_t *status(const void *front, tf_slice match, uint64_t limit)
{
    (void)match, (void)limit;
    const addresses *a = front;
    return json_array_size(a->missing) > 0 ? json_incref(a->missing) : json_null();
}

static bool metrics(const void *front, struct evbuffer *out)
{
    const addresses *a = front;
    return tf_metrics_put(out, "twofold_missing_addresses", "Listen addresses that this machine does not have.",
                          a != NULL, a != NULL ? (int64_t)json_array_size(a->missing) : 0);
}

static void free_front(void *front)
{
    addresses *a = front;
    tf_timer_stop(&a->timer);
    tf_netwatch_free(a->watch);
    json_decref(a->missing);
    free(a);
}

const tf_front_kind tf_addresses_front = {.name = "missing_addresses",
                                          .start = start,
                                          .prepare = prepare,
                                          .reload = reload,
                                          .status = status,
                                          .metrics = metrics,
                                          .free = free_front};
