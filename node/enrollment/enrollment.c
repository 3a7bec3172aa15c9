/* Connects the registry to the node: enrolled peers become known keys, and enrollment requests go to the registry. */
#include <stdlib.h>
#include <strings.h>

#include <event2/event.h>

#include "node/base/text_in.h"
#include "node/enrollment/internal.h"
#include "node/runtime/acceptor.h"
#include "node/runtime/enroller.h"
#include "node/runtime/inspect.h"
#include "node/runtime/known_keys.h"
#include "node/sys/edge_mem.h"

_Static_assert(TF_ENROLLER_HASH_LEN == TF_REGISTRY_HASH_LEN, "both are SHA-256");

/* An enrollment that waits for the registry. */
typedef struct attempt {
    tf_list_node in_list;
    tf_registrar *registrar;
    uint64_t number;
} attempt;

/* -- addresses ----------------------------------------------------------------------------------------------------- */

bool tf_registrar_is_wildcard(const tf_endpoint *endpoint)
{
    tf_address address;
    return tf_endpoint_literal(endpoint, &address) == TF_OK && tf_address_is_any(&address);
}

/* A loopback listener counts only if there is no wildcard, because that one is meant for other machines. */
static void choose_listener(tf_registrar *r)
{
    const tf_config *config = TF_CONFIG_CHOOSE(r->host->config, r->host->flags, listen);
    const tf_address *first = tf_acceptor_address(r->host->node);
    tf_endpoint loopback = {.port = 0};
    bool has_wildcard = false;
    r->listens = first != NULL;
    for (size_t i = 0; r->listens && r->listener.port == 0 && (i == 0 || i < config->listen_count); i++) {
        tf_endpoint endpoint = config->listen[i];
        tf_address address;
        if (i == 0) {
            tf_endpoint_from_address(&endpoint, first); /* with its actual port */
        }
        if (tf_registrar_is_wildcard(&endpoint)) {
            has_wildcard = true;
        } else if (tf_endpoint_literal(&endpoint, &address) != TF_OK || !tf_address_is_loopback(&address)) {
            r->listener = endpoint;
        } else if (loopback.port == 0) {
            loopback = endpoint;
        }
    }
    r->listener = r->listener.port == 0 && !has_wildcard ? loopback : r->listener;
}

const tf_endpoint *tf_registrar_address(const tf_registrar *r)
{
    const tf_endpoint *address = &r->host->config->public_address;
    address = address->port != 0 ? address : &r->listener;
    return r->listens && address->port != 0 ? address : NULL;
}

/* An embedded store has one relay. Other entries in it came with a backup. */
void tf_registrar_relays(const tf_registrar *r, const tf_endpoint *own, tf_relay_list *out)
{
    tf_registry_relay relays[TF_REGISTRY_RELAYS_MAX];
    char why[TF_WHY_MAX];
    const tf_node_id self = tf_node_inspect(r->host->node).id;
    size_t count =
        r->store != TF_CONFIG_STORE_POSTGRES
            ? 0
            : tf_registry_relays(tf_registry_node_rows(r->registry), tf_registry_node_now_ms(r->registry), relays);
    out->count = 0;
    if (own != NULL) {
        out->items[out->count++] = (tf_uri_via){self, *own};
    }
    for (size_t i = 0; i < count && out->count < TF_TICKET_RELAYS_MAX; i++) {
        tf_uri_via *item = &out->items[out->count];
        item->node = relays[i].key;
        out->count += !tf_node_id_eq(&item->node, &self) &&
                      tf_endpoint_parse(&item->address, tf_slice_str(relays[i].address), false, why) == TF_OK;
    }
}

static void register_address(const tf_registrar *r)
{
    char text[TF_ENDPOINT_TEXT_MAX];
    const tf_endpoint *address = tf_registrar_address(r);
    tf_registry_node_set_address(r->registry, tf_slice_str(address != NULL ? tf_endpoint_format(address, text) : ""));
}

/* -- known keys ---------------------------------------------------------------------------------------------------- */

static bool lacks_keys(const tf_registrar *r)
{
    return evtimer_pending(r->retry, NULL) != 0;
}

const char *tf_registrar_problem(const tf_registrar *r)
{
    return lacks_keys(r) ? "memory ran out, so some enrolled peers are not admitted yet"
                         : tf_registry_node_problem(r->registry);
}

static void add_key(const tf_registrar *r, const tf_registry_peer *peer)
{
    char groups[TF_GROUPS_TEXT_MAX];
    const tf_known_key key = {.id = peer->key,
                              .kind = TF_KNOWN_ENROLLED,
                              .name = peer->name,
                              .groups = tf_groups_join(peer->groups.names, peer->groups.count, groups)};
    if (tf_node_add_key(r->host->node, &key) == TF_ERR_NOMEM) {
        tf_node_remove_enrolled(r->host->node, &peer->key); /* it must not keep earlier groups */
        tf_front_arm(r->retry, tf_edge_now() + TF_SECOND);
    }
}

static void on_retry(evutil_socket_t fd, short what, void *ctx)
{
    (void)fd;
    (void)what;
    const tf_registrar *r = ctx;
    tf_registry_peer peer;
    for (const tf_row *at = NULL; tf_registry_next_peer(tf_registry_node_rows(r->registry), &at, &peer);) {
        add_key(r, &peer);
    }
    tf_node_wake(r->host->node);
}

static void log_peer(const tf_registrar *r, tf_log_level level, const char *event, const tf_registry_peer *peer)
{
    char id[TF_INVITATION_ID_TEXT_MAX];
    const tf_log_peer about = {peer->name, peer->key};
    TF_LOG(r->host->log, level, event, &about, tf_log_str("invitation", tf_invitation_id_text(peer->invitation, id)));
}

static void on_peer_added(void *ctx, const tf_registry_peer *peer)
{
    const tf_registrar *r = ctx;
    if (tf_registry_node_is_loaded(r->registry)) {
        log_peer(r, TF_LOG_INFO, "peer_enrolled", peer);
    }
    add_key(r, peer);
}

static void on_peer_removed(void *ctx, const tf_registry_peer *peer)
{
    const tf_registrar *r = ctx;
    log_peer(r, TF_LOG_INFO, "peer_removed", peer);
    tf_node_remove_enrolled(r->host->node, &peer->key);
}

static bool is_reserved(void *ctx, tf_slice name)
{
    const tf_config *config = ((const tf_registrar *)ctx)->host->config;
    for (size_t i = 0; i < config->peer_count; i++) {
        const char *section = config->peers[i].name;
        if (strlen(section) == name.len && strncasecmp(section, (const char *)name.data, name.len) == 0) {
            return true;
        }
    }
    return false;
}

/* A section can be added after a peer has enrolled under its name. */
static void warn_of_shared_names(void *ctx)
{
    const tf_registrar *r = ctx;
    const tf_config *config = r->host->config;
    tf_registry_peer peer;
    for (size_t i = 0; i < config->peer_count; i++) {
        const tf_config_peer *section = &config->peers[i];
        if (tf_registry_find_name(tf_registry_node_rows(r->registry), TF_TEXT_IN(section->name), &peer) &&
            !tf_node_id_eq(&peer.key, &section->key)) {
            const tf_log_peer about = {peer.name, peer.key};
            TF_LOG(r->host->log, TF_LOG_WARN, "peer_name_conflict", &about,
                   tf_log_str("why", "a [peer] section with another key has the name of this enrolled peer; rename the "
                                     "section, or remove the peer"));
        }
    }
}

/* -- requests ------------------------------------------------------------------------------------------------------ */

/* A relay that cannot read a shared registry does not know whom the other relays have invited or enrolled. */
static tf_enroller_state enroller_state(void *ctx)
{
    const tf_registrar *r = ctx;
    if (!tf_registry_node_is_loaded(r->registry) || lacks_keys(r)) {
        return TF_ENROLLER_UNSURE;
    }
    bool is_behind = r->store == TF_CONFIG_STORE_POSTGRES && tf_registry_node_problem(r->registry) != NULL &&
                     tf_registrar_is_in_use(r);
    return is_behind                                           ? TF_ENROLLER_UNSURE
           : tf_registry_node_has_open_invitation(r->registry) ? TF_ENROLLER_OPEN
                                                               : TF_ENROLLER_CLOSED;
}

static void answer(tf_registrar *r, uint64_t number, tf_registry_outcome outcome)
{
    tf_enroller_verdict verdict = outcome == TF_REGISTRY_OK                   ? TF_ENROLLER_ADMIT
                                  : tf_registry_outcome_is_retryable(outcome) ? TF_ENROLLER_RETRY
                                                                              : TF_ENROLLER_REFUSE;
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "%s%s", tf_registry_outcome_text(outcome),
                 outcome == TF_REGISTRY_UNKNOWN_TICKET ? "; a new ticket is needed" : "");
    r->results[outcome]++;
    tf_node_answer_enrollment(r->host->node, number, verdict, reason);
}

static void on_decided(void *ctx, const tf_registry_answer *decision)
{
    attempt *a = ctx;
    bool is_missing = decision->outcome == TF_REGISTRY_OK && lacks_keys(a->registrar);
    answer(a->registrar, a->number, is_missing ? TF_REGISTRY_UNAVAILABLE : decision->outcome);
    tf_list_remove(&a->in_list);
    free(a);
}

static void on_request(void *ctx, const tf_enroller_request *request)
{
    tf_registrar *r = ctx;
    tf_registry_request enroll = {
        .verb = TF_REGISTRY_ENROLL, .key = request->key, .name = request->name, .software = request->software};
    memcpy(enroll.hash, request->hash, sizeof(enroll.hash));
    attempt *a = malloc(sizeof(*a));
    if (a == NULL || tf_registry_node_request(r->registry, &enroll, on_decided, a) != TF_OK) {
        free(a);
        answer(r, request->number, TF_REGISTRY_UNAVAILABLE);
        return;
    }
    *a = (attempt){.registrar = r, .number = request->number};
    tf_list_append(&r->attempts, &a->in_list);
}

/* An incomplete list would make peers forget relays. */
static void list_relays(void *ctx, tf_relay_list *out)
{
    const tf_registrar *r = ctx;
    if (tf_registry_node_is_loaded(r->registry)) {
        tf_registrar_relays(r, tf_registrar_address(r), out);
    }
}

static void on_relays_changed(void *ctx)
{
    const tf_registrar *r = ctx;
    tf_node_announce_relays(r->host->node);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_err start(void **front, tf_front_host *host, char why[TF_WHY_MAX])
{
    tf_registrar *r = *front = calloc(1, sizeof(*r));
    if (r == NULL) {
        return tf_why_failed(TF_ERR_NOMEM, "cannot start enrollment", why);
    }
    *r = (tf_registrar){
        .host = host, .store = host->config->store.kind, .retry = evtimer_new(tf_node_loop(host->node), on_retry, r)};
    tf_list_init(&r->attempts);
    const tf_registry_owner owner = {.peer_added = on_peer_added,
                                     .peer_removed = on_peer_removed,
                                     .relays_changed = on_relays_changed,
                                     .loaded = warn_of_shared_names,
                                     .is_reserved = is_reserved,
                                     .ctx = r};
    tf_err err = r->retry == NULL ? TF_ERR_NOMEM : tf_registry_node_open(&r->registry, host->node, &owner);
    if (err != TF_OK) {
        return tf_why_failed(err, "cannot start enrollment", why);
    }
    host->registry = r->registry;
    choose_listener(r);
    register_address(r);
    tf_node_set_enroller(host->node, &(tf_enroller){enroller_state, on_request, list_relays, r});
    return TF_OK;
}

static tf_err reload(void *front, bool is_accepted)
{
    if (is_accepted) {
        register_address(front);
        warn_of_shared_names(front);
    }
    return TF_OK;
}

static void enrollment_free(void *front)
{
    tf_registrar *r = front;
    tf_node_set_enroller(r->host->node, NULL);
    r->host->registry = NULL;
    tf_registry_node_close(r->registry);
    for (tf_list_node *at = r->attempts.head.next, *next = NULL; at != &r->attempts.head; at = next) {
        next = at->next;
        free(TF_CONTAINER(at, attempt, in_list));
    }
    if (r->retry != NULL) {
        event_free(r->retry);
    }
    free(r);
}

static const tf_front_route routes[] = {
    {TF_ROUTE_INVITE, true, tf_registrar_invite}, {TF_ROUTE_INVITATIONS, false, tf_registrar_list_invitations},
    {TF_ROUTE_REVOKE, true, tf_registrar_revoke}, {TF_ROUTE_ENROLLED, false, tf_registrar_list_peers},
    {TF_ROUTE_REMOVE, true, tf_registrar_remove}, {0},
};

const tf_front_kind tf_enrollment_front = {.name = "enrollment",
                                           .start = start,
                                           .reload = reload,
                                           .status = tf_registrar_status,
                                           .metrics = tf_registrar_metrics,
                                           .routes = routes,
                                           .free = enrollment_free};
