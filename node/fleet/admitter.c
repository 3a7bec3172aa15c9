#include "node/fleet/admitter.h"

#include "node/base/list.h"
#include "node/fleet/registry_record.h"
#include "node/hub/hub_table.h"
#include "node/runtime/enroller.h"
#include "node/runtime/inspect.h"
#include "node/runtime/known_keys.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

_Static_assert(TF_ENROLLER_HASH_LEN == TF_REGISTRY_HASH_LEN, "both are SHA-256");

struct tf_admitter {
    tf_admitter_owner owner;
    tf_node *node;
    tf_node_view view;
    tf_registry_node *registry;
    tf_endpoint address; /* port 0: none */
    tf_timer retry;      /* set while the node lacks the key of an enrolled peer */
    tf_list attempts;
    uint64_t results[TF_REGISTRY_OUTCOME_COUNT];
};

/* An enrollment that waits for the registry. */
typedef struct attempt {
    tf_list_node in_list;
    tf_admitter *admitter;
    uint64_t number;
} attempt;

/* -- addresses ----------------------------------------------------------------------------------------------------- */

void tf_admitter_set_address(tf_admitter *admitter, const tf_endpoint *address)
{
    char text[TF_ENDPOINT_TEXT_MAX];
    admitter->address = address != NULL ? *address : (tf_endpoint){.port = 0};
    tf_registry_node_set_address(admitter->registry,
                                 tf_slice_str(address != NULL ? tf_endpoint_format(address, text) : ""));
    tf_node_announce_relays(admitter->node); /* the registry may never report this change, if it is undone first */
}

/* An embedded store has one relay. Other entries in it came with a backup. */
void tf_admitter_relays(const tf_admitter *admitter, const tf_endpoint *own, tf_relay_list *out)
{
    tf_registry_relay relays[TF_REGISTRY_RELAYS_MAX];
    char why[TF_WHY_MAX];
    const int64_t now_ms = tf_registry_node_now_ms(admitter->registry);
    size_t count = tf_hub_is_shared(admitter->view.hub)
                       ? tf_registry_relays(tf_registry_node_rows(admitter->registry), now_ms, relays)
                       : 0;
    out->count = 0;
    if (own != NULL) {
        out->items[out->count++] = (tf_uri_via){admitter->view.id, *own};
    }
    for (size_t i = 0; i < count && out->count < TF_TICKET_RELAYS_MAX; i++) {
        tf_uri_via *item = &out->items[out->count];
        item->node = relays[i].key;
        out->count += !tf_node_id_eq(&item->node, &admitter->view.id) &&
                      tf_endpoint_parse(&item->address, tf_slice_str(relays[i].address), false, why) == TF_OK;
    }
}

/* -- known keys ---------------------------------------------------------------------------------------------------- */

static bool lacks_keys(const tf_admitter *admitter)
{
    return tf_timer_is_set(&admitter->retry);
}

const char *tf_admitter_problem(const tf_admitter *admitter)
{
    return lacks_keys(admitter) ? "memory ran out, so some enrolled peers are not admitted yet"
                                : tf_registry_node_problem(admitter->registry);
}

static void add_key(tf_admitter *admitter, const tf_registry_peer *peer)
{
    char groups[TF_GROUPS_TEXT_MAX];
    const tf_known_key key = {.id = peer->key,
                              .kind = TF_KNOWN_ENROLLED,
                              .name = peer->name,
                              .groups = tf_groups_join(peer->groups.names, peer->groups.count, groups)};
    if (tf_node_add_key(admitter->node, &key) == TF_ERR_NOMEM) {
        tf_node_remove_enrolled(admitter->node, &peer->key); /* it must not keep earlier groups */
        tf_timer_set(&admitter->retry, tf_edge_now() + TF_SECOND);
    }
}

static void on_retry(void *ctx)
{
    tf_admitter *admitter = ctx;
    tf_registry_peer peer;
    for (const tf_row *at = NULL; tf_registry_next_peer(tf_registry_node_rows(admitter->registry), &at, &peer);) {
        add_key(admitter, &peer);
    }
    tf_node_wake(admitter->node);
}

static void log_peer(const tf_admitter *admitter, tf_log_level level, const char *event, const tf_registry_peer *peer)
{
    char id[17] = "";
    tf_hex16(peer->invitation, (uint8_t *)id);
    const tf_log_peer about = {peer->name, peer->key};
    TF_LOG(admitter->view.log, level, event, &about, tf_log_str("invitation", id));
}

static void on_peer_added(void *ctx, const tf_registry_peer *peer)
{
    tf_admitter *admitter = ctx;
    if (tf_registry_node_is_loaded(admitter->registry)) {
        log_peer(admitter, TF_LOG_INFO, "peer_enrolled", peer);
    }
    add_key(admitter, peer);
}

static void on_peer_removed(void *ctx, const tf_registry_peer *peer)
{
    const tf_admitter *admitter = ctx;
    log_peer(admitter, TF_LOG_INFO, "peer_removed", peer);
    tf_node_remove_enrolled(admitter->node, &peer->key);
}

/* -- requests ------------------------------------------------------------------------------------------------------ */

bool tf_admitter_is_in_use(const tf_admitter *admitter)
{
    const tf_rows *rows = tf_registry_node_rows(admitter->registry);
    return tf_rows_count(rows, TF_KIND_OPEN) > 0 || tf_rows_count(rows, TF_KIND_CLOSED) > 0;
}

uint64_t tf_admitter_results(const tf_admitter *admitter, tf_registry_outcome outcome)
{
    return admitter->results[outcome];
}

/* A relay that cannot read a shared registry does not know whom the other relays have invited or enrolled. */
static tf_enroller_state enroller_state(void *ctx)
{
    const tf_admitter *admitter = ctx;
    if (!tf_registry_node_is_loaded(admitter->registry) || lacks_keys(admitter)) {
        return TF_ENROLLER_UNSURE;
    }
    bool is_behind = tf_hub_is_shared(admitter->view.hub) && tf_registry_node_problem(admitter->registry) != NULL &&
                     tf_admitter_is_in_use(admitter);
    return is_behind                                                  ? TF_ENROLLER_UNSURE
           : tf_registry_node_has_open_invitation(admitter->registry) ? TF_ENROLLER_OPEN
                                                                      : TF_ENROLLER_CLOSED;
}

static void answer(tf_admitter *admitter, uint64_t number, tf_registry_outcome outcome)
{
    tf_enroller_verdict verdict = outcome == TF_REGISTRY_OK                   ? TF_ENROLLER_ADMIT
                                  : tf_registry_outcome_is_retryable(outcome) ? TF_ENROLLER_RETRY
                                                                              : TF_ENROLLER_REFUSE;
    char reason[TF_WHY_MAX];
    (void)tf_why(reason, "%s%s", tf_registry_outcome_text(outcome),
                 outcome == TF_REGISTRY_UNKNOWN_TICKET ? "; a new ticket is needed" : "");
    admitter->results[outcome]++;
    tf_node_answer_enrollment(admitter->node, number, verdict, reason);
}

static void free_attempt(attempt *a)
{
    tf_list_remove(&a->in_list);
    tf_free(a->admitter->view.mem, a, sizeof(*a));
}

static void on_decided(void *ctx, const tf_registry_answer *decision)
{
    attempt *a = ctx;
    bool is_missing = decision->outcome == TF_REGISTRY_OK && lacks_keys(a->admitter);
    answer(a->admitter, a->number, is_missing ? TF_REGISTRY_UNAVAILABLE : decision->outcome);
    free_attempt(a);
}

static void on_request(void *ctx, const tf_enroller_request *request)
{
    tf_admitter *admitter = ctx;
    tf_registry_request enroll = {
        .verb = TF_REGISTRY_ENROLL, .key = request->key, .name = request->name, .software = request->software};
    memcpy(enroll.hash, request->hash, sizeof(enroll.hash));
    attempt *a = tf_alloc(admitter->view.mem, sizeof(*a));
    if (a == NULL || tf_registry_node_request(admitter->registry, &enroll, on_decided, a) != TF_OK) {
        tf_free(admitter->view.mem, a, sizeof(*a));
        answer(admitter, request->number, TF_REGISTRY_UNAVAILABLE);
        return;
    }
    *a = (attempt){.admitter = admitter, .number = request->number};
    tf_list_append(&admitter->attempts, &a->in_list);
}

/* An incomplete list would make peers forget relays. */
static void list_relays(void *ctx, tf_relay_list *out)
{
    const tf_admitter *admitter = ctx;
    if (tf_registry_node_is_loaded(admitter->registry)) {
        tf_admitter_relays(admitter, admitter->address.port != 0 ? &admitter->address : NULL, out);
    }
}

static void on_relays_changed(void *ctx)
{
    const tf_admitter *admitter = ctx;
    tf_node_announce_relays(admitter->node);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static void on_loaded(void *ctx)
{
    const tf_admitter *admitter = ctx;
    if (admitter->owner.loaded != NULL) {
        admitter->owner.loaded(admitter->owner.ctx);
    }
}

static bool is_reserved(void *ctx, tf_slice name)
{
    const tf_admitter *admitter = ctx;
    return admitter->owner.is_reserved != NULL && admitter->owner.is_reserved(admitter->owner.ctx, name);
}

tf_err tf_admitter_open(tf_admitter **out, tf_node *node, const tf_admitter_owner *owner)
{
    const tf_node_view view = tf_node_inspect(node);
    tf_admitter *admitter = tf_alloc(view.mem, sizeof(*admitter));
    if (admitter == NULL) {
        return TF_ERR_NOMEM;
    }
    *admitter = (tf_admitter){.owner = *owner, .node = node, .view = view};
    tf_timer_init(&admitter->retry, node, on_retry, admitter);
    tf_list_init(&admitter->attempts);
    const tf_registry_owner handlers = {.peer_added = on_peer_added,
                                        .peer_removed = on_peer_removed,
                                        .relays_changed = on_relays_changed,
                                        .loaded = on_loaded,
                                        .is_reserved = is_reserved,
                                        .ctx = admitter};
    tf_err err = tf_registry_node_open(&admitter->registry, node, &handlers);
    if (err != TF_OK) {
        tf_admitter_close(admitter);
        return err;
    }
    tf_node_set_enroller(node, &(tf_enroller){enroller_state, on_request, list_relays, admitter});
    *out = admitter;
    return TF_OK;
}

void tf_admitter_close(tf_admitter *admitter)
{
    if (admitter == NULL) {
        return;
    }
    tf_node_set_enroller(admitter->node, NULL);
    tf_registry_node_close(admitter->registry);
    for (tf_list_node *first; (first = tf_list_first(&admitter->attempts)) != NULL;) {
        free_attempt(TF_CONTAINER(first, attempt, in_list));
    }
    tf_timer_stop(&admitter->retry);
    tf_free(admitter->view.mem, admitter, sizeof(*admitter));
}

tf_registry_node *tf_admitter_registry(const tf_admitter *admitter)
{
    return admitter->registry;
}
