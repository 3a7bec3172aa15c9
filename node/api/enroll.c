/* Enrollment with a ticket: as a call of its own, which saves a remote, and in place of a URI. */
#include <stdio.h>

#include "node/api/error.h"
#include "node/api/text_calls.h"
#include "node/runtime/enrollment.h"
#include "node/runtime/network.h"
#include "node/runtime/peer.h"
#include "node/sys/edge_mem.h"
#include "node/sys/target.h"
#include "node/sys/uri_remotes.h"

#define OTHER_RELAYS_GRACE (2 * TF_SECOND) /* after a refusal, another relay of the ticket may still accept */
#define ROUTE_GRACE (3 * TF_SECOND)        /* for one round trip, or a few with loss */

enum { ENROLL_AS, ENROLL_NAME, ENROLL_IDENTITY, ENROLL_OPTIONS };

static const tf_named enroll_table[ENROLL_OPTIONS + 1] = {
    [ENROLL_AS] = {.name = "as"}, [ENROLL_NAME] = {.name = "name"}, [ENROLL_IDENTITY] = {.name = "identity"}};

static const char *options_of(const char *text)
{
    return text + strcspn(text, "?");
}

tf_err tf_target_read_ticket(tf_ticket *ticket, tf_target *uri, const char *text)
{
    char why[TF_WHY_MAX];
    char literal[TF_URI_TEXT_MAX];
    tf_err err = tf_ticket_parse(ticket, tf_slice_of(text, strcspn(text, "?")), why);
    err = err != TF_OK ? err : tf_relay_list_uri(&ticket->relays, options_of(text), literal, why);
    err = err != TF_OK ? err : tf_target_parse_literal(uri, literal, why);
    return err == TF_OK ? err : tf_fail(err, "%s", why);
}

static tf_err check_name(const tf_ticket *ticket, const char *name)
{
    char host[TF_PEER_NAME_MAX + 1];
    if (name != NULL && !tf_peer_name_is_valid(tf_slice_str(name))) {
        return tf_fail(TF_ERR_USAGE, "invalid name %s: expected " TF_PEER_NAME_RULE ", but not \"any\" or only dots",
                       tf_quote(tf_slice_str(name)).text);
    }
    if (name == NULL && ticket->name[0] == '\0' && !tf_host_peer_name(host)) {
        return tf_fail(TF_ERR_USAGE, "the host name is not a valid name; give a name of " TF_PEER_NAME_RULE);
    }
    return TF_OK;
}

tf_err tf_target_follow(tf_node *node, const char *text, const char *name)
{
    tf_ticket ticket;
    tf_target uri;
    if (!tf_ticket_is_meant(text)) {
        return name != NULL ? tf_fail(TF_ERR_USAGE, "name: the option needs a ticket in place of the URI")
                            : tf_fail_if(tf_node_follow_remote(node, text));
    }
    const tf_enrollment_config config = {.relays = &ticket.relays, .ticket = &ticket, .name = name};
    tf_err err = tf_target_read_ticket(&ticket, &uri, text);
    err = err != TF_OK ? err : check_name(&ticket, name);
    err = err != TF_OK ? err : tf_fail_if(tf_node_add_enrollment(node, &config, NULL));
    tf_wipe(&ticket, sizeof(ticket));
    return err;
}

/* -- tf_enroll ----------------------------------------------------------------------------------------------------- */

typedef struct job {
    tf_ticket ticket;
    tf_target uri;
    const char *remote;
    tf_saved_remote saved; /* what the remote has so far, if it exists; then what it will have */
    tf_node *node;
    tf_peer *peer;
    tf_enrollment *enrollment;
} job;

static void stop_waiting(void *node, tf_enrollment *enrollment)
{
    (void)enrollment;
    tf_node_wake(node);
}

/* Finds what would keep the remote from being saved, before the ticket is spent. A remote of the same store is
 * replaced, and keeps its options and its key. */
static tf_err plan_remote(job *j, const char *options, const char *identity)
{
    char why[TF_WHY_MAX];
    tf_relay_list relays;
    bool is_same = false;
    const bool exists = tf_remotes_find(&j->saved, &relays, j->remote);
    for (size_t i = 0; exists && i < relays.count; i++) {
        is_same = is_same || tf_relay_list_has(&j->ticket.relays, &relays.items[i].node);
    }
    tf_err err = is_same ? TF_OK : tf_remotes_check_new(j->remote, why);
    if (err == TF_OK && (!is_same || options[0] != '\0')) {
        err = tf_relay_list_uri(&j->ticket.relays, options, j->saved.uri, why);
    } else if (err == TF_OK) {
        err = tf_saved_remote_set_relays(&j->saved, &j->ticket.relays, why);
    }
    err = err != TF_OK ? err : tf_target_parse_literal(&j->uri, j->saved.uri, why);
    if (err == TF_OK && identity != NULL) {
        tf_identity *key = NULL;
        bool made = false;
        err = tf_keyfile_load_or_create(&key, identity, tf_edge_rand(), &made, why);
        tf_identity_free(key);
        err = err != TF_OK ? err : tf_saved_remote_set_identity(&j->saved, identity, why);
    }
    return err == TF_OK ? err : tf_fail(err, "%s", why);
}

static tf_err start(job *j, const char *name)
{
    const tf_connect_options options = {
        .routes = TF_ROUTES_BOTH, .connect_timeout = TF_NEVER, .stop_when_refused = true};
    const char *const key[] = {"identity", j->saved.identity, NULL};
    tf_err err = tf_node_open_checked(&j->node, NULL, j->saved.identity[0] != '\0' ? key : NULL);
    const tf_enrollment_config config = {.relays = &j->ticket.relays,
                                         .ticket = &j->ticket,
                                         .name = name,
                                         .answered = stop_waiting,
                                         .ctx = j->node,
                                         .must_apply = true};
    err = err != TF_OK ? err : tf_fail_if(tf_node_add_enrollment(j->node, &config, &j->enrollment));
    err = err != TF_OK ? err : tf_peer_dial(j->node, &j->uri, &options, &j->peer);
    if (err == TF_OK) {
        tf_network_expect_brief_session(j->peer);
    }
    return err;
}

static tf_err explain_failure(const job *j, bool is_stopped)
{
    const tf_enrollment_view *view = tf_enrollment_inspect(j->enrollment);
    tf_wait wait = {.text = tf_slice_str("no answer")};
    if (view->state == TF_ENROLLMENT_REFUSED) {
        return tf_fail_code(TF_ERR_PEER_REFUSED, "unauthorized", "refused: %s", view->reason);
    }
    if (view->state == TF_ENROLLMENT_DEFERRED && !is_stopped) {
        return tf_fail_code(TF_ERR_TIMEOUT, "unavailable", "the relay cannot enroll now: %s", view->reason);
    }
    (void)tf_peer_get_wait(j->peer, &wait);
    const char *text = wait.text.len > 0 ? (const char *)wait.text.data : "";
    if (is_stopped || wait.cause == TF_WAIT_WRONG_HOST) {
        return tf_fail_code(TF_ERR_PEER_REFUSED, "wrong_host", "the ticket's address leads to another node: %.*s",
                            (int)wait.text.len, text);
    }
    return tf_fail_code(TF_ERR_TIMEOUT, "unreachable", "cannot reach the ticket's relay: %.*s", (int)wait.text.len,
                        text);
}

static tf_err await_answer(const job *j, int timeout_ms)
{
    const tf_enrollment_view *view = tf_enrollment_inspect(j->enrollment);
    tf_time deadline = timeout_ms < 0 ? TF_NEVER : tf_edge_now() + (tf_time)timeout_ms * TF_MS;
    tf_node_event event;
    bool is_stopped = false;
    for (tf_time now = tf_edge_now(); view->state != TF_ENROLLMENT_ADMITTED; now = tf_edge_now()) {
        if (view->state == TF_ENROLLMENT_REFUSED) {
            deadline = tf_time_min(deadline, now + (j->ticket.relays.count > 1 ? OTHER_RELAYS_GRACE : 0));
        }
        if (is_stopped || now >= deadline) {
            return explain_failure(j, is_stopped);
        }
        tf_err err = tf_node_wait(j->node, (int)tf_time_min((deadline - now) / TF_MS + 1, INT32_MAX));
        if (err != TF_OK) {
            return tf_fail_code(err, "interrupted", "interrupted");
        }
        while (tf_node_next_event(j->node, &event)) {
            is_stopped = is_stopped || event.type == TF_EVENT_CONNECT_FAILED;
        }
    }
    return TF_OK;
}

static tf_err save(job *j)
{
    char why[TF_WHY_MAX];
    const tf_enrollment_view *view = tf_enrollment_inspect(j->enrollment);
    if (view->name[0] != '\0' && j->ticket.name[0] != '\0' && strcmp(view->name, j->ticket.name) != 0) {
        return tf_fail_code(TF_ERR_PEER_REFUSED, "unauthorized",
                            "refused: this key is already enrolled as %s; use another key for %s", view->name,
                            j->ticket.name);
    }
    memcpy(j->saved.enrolled, view->name, sizeof(j->saved.enrolled));
    tf_err err = tf_saved_remote_set_relays(&j->saved, &view->relays, why);
    err = err != TF_OK ? err : tf_remotes_save(j->remote, &j->saved, why);
    return err == TF_OK ? err : tf_fail(err, "the key is enrolled, but the remote was not saved; try again: %s", why);
}

/* After a handshake over UDP, the CLOSE needs the datagram route. Without it the relay would keep the session. */
static void await_route(const job *j)
{
    const tf_time deadline = tf_edge_now() + ROUTE_GRACE;
    for (tf_time now = tf_edge_now(); !tf_peer_is_online(j->peer) && now < deadline; now = tf_edge_now()) {
        tf_node_run(j->node, deadline - now);
    }
}

tf_err tf_enroll(const char *ticket, tf_options_list options, int timeout_ms)
{
    tf_named_value values[ENROLL_OPTIONS];
    job j = {.node = NULL};
    if (ticket == NULL) {
        return tf_fail_if(TF_ERR_USAGE);
    }
    if (tf_named_parse(options, enroll_table, values) != TF_OK) {
        return TF_ERR_USAGE;
    }
    j.remote = values[ENROLL_AS].text != NULL ? values[ENROLL_AS].text : "relay";
    tf_err err = tf_target_read_ticket(&j.ticket, &j.uri, ticket);
    err = err != TF_OK ? err : check_name(&j.ticket, values[ENROLL_NAME].text);
    err = err != TF_OK ? err : plan_remote(&j, options_of(ticket), values[ENROLL_IDENTITY].text);
    err = err != TF_OK ? err : start(&j, values[ENROLL_NAME].text);
    err = err != TF_OK ? err : await_answer(&j, timeout_ms);
    err = err != TF_OK ? err : save(&j);
    if (err == TF_OK) {
        await_route(&j);
    }
    tf_node_free(j.node);
    tf_wipe(&j, sizeof(j));
    return err;
}
