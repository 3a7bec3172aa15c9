#include "node/runtime/enroller_gate.h"

#include <openssl/sha.h>
#include <stdio.h>
#include <xxhash.h>

#include "handshake/hello.h"
#include "handshake/identity.h"
#include "node/runtime/connection.h"
#include "node/runtime/known_keys.h"
#include "node/sys/edge_mem.h"

/* In place of a hash. A list also changes without an announcement, when the registration of a relay expires. */
#define SEVERAL_LISTS 1u

/* Only failures count, so that a whole fleet can enroll at once from behind one NAT. */
static const tf_rate_limit failure_limit = {.per_second = 2, .burst = 20};

void tf_gate_set(tf_gate *gate, const tf_enroller *enroller)
{
    gate->enroller = enroller != NULL ? *enroller : (tf_enroller){0};
    for (size_t i = 0; i < TF_GATE_SOURCES; i++) {
        tf_rate_init(&gate->failures[i], &failure_limit, tf_edge_now());
    }
}

void tf_gate_prepare(const tf_gate *gate, tf_stream *stream)
{
    static const tf_tls_enrollment modes[] = {[TF_ENROLLER_CLOSED] = TF_TLS_ENROLLMENT_CLOSED,
                                              [TF_ENROLLER_OPEN] = TF_TLS_ENROLLMENT_OPEN,
                                              [TF_ENROLLER_UNSURE] = TF_TLS_ENROLLMENT_UNSURE};
    if (gate->enroller.state != NULL) {
        tf_identity_offer_enrollment(tf_stream_ssl(stream), modes[gate->enroller.state(gate->enroller.ctx)]);
    }
}

bool tf_gate_is_unsure(const tf_gate *gate)
{
    return gate->enroller.state != NULL && gate->enroller.state(gate->enroller.ctx) == TF_ENROLLER_UNSURE;
}

bool tf_gate_read(const tf_gate *gate, tf_slice hello, tf_enroll_request *out)
{
    uint8_t bytes[TF_ENROLL_REQUEST_MAX];
    size_t len = 0;
    const bool found = gate->enroller.request != NULL &&
                       tf_greeting_get_enrollment(hello, bytes, sizeof(bytes), &len) == TF_OK &&
                       tf_enroll_request_read(out, tf_slice_of(bytes, len)) == TF_OK;
    tf_wipe(bytes, sizeof(bytes));
    return found;
}

bool tf_gate_take_ticket(const tf_gate *gate, const tf_node *node, const tf_node_id *key,
                         const tf_enroll_request *request, tf_gate_ticket *out)
{
    const tf_known_key *known = tf_node_find_key(node, key);
    *out = (tf_gate_ticket){.is_present = true};
    (void)SHA256(request->secret, sizeof(request->secret), out->hash);
    if (known == NULL || known->kind == TF_KNOWN_CALLER) {
        return true;
    }
    if (known->kind != TF_KNOWN_ENROLLED) {
        return false;
    }
    const tf_ticket_use use = gate->enroller.ticket_use(gate->enroller.ctx, key, out->hash);
    /* `enroll` refuses another name by itself, and can then state both. */
    out->is_optional = !request->must_apply || use == TF_TICKET_OTHER_NAME;
    /* An unknown ticket may be one that another relay has just made. */
    return out->is_optional ? use == TF_TICKET_PENDING || use == TF_TICKET_UNKNOWN : use != TF_TICKET_USED;
}

static tf_rate *failures_of(tf_gate *gate, const tf_stream *stream)
{
    tf_endpoint source;
    tf_endpoint_from_address(&source, tf_stream_remote(stream));
    return &gate->failures[XXH3_64bits(source.host, strlen(source.host)) % TF_GATE_SOURCES];
}

uint64_t tf_gate_begin(tf_gate *gate, const tf_stream *stream, const tf_gate_ticket *ticket)
{
    bool may_ask =
        ticket->is_optional || tf_rate_wait(failures_of(gate, stream), &failure_limit, tf_edge_now(), 1) == 0;
    return may_ask ? ++gate->requests : 0;
}

void tf_gate_count_failure(tf_gate *gate, const tf_stream *stream)
{
    tf_rate_take(failures_of(gate, stream), &failure_limit, tf_edge_now(), 1);
}

void tf_gate_ask(const tf_gate *gate, const tf_gate_ticket *ticket, tf_enroller_request *completed)
{
    memcpy(completed->hash, ticket->hash, sizeof(completed->hash));
    completed->is_optional = ticket->is_optional;
    gate->enroller.request(gate->enroller.ctx, completed);
}

static const tf_known_key *find_enrolled(const tf_node *node, const tf_node_id *key)
{
    const tf_known_key *known = tf_node_find_key(node, key);
    return known != NULL && known->kind == TF_KNOWN_ENROLLED ? known : NULL;
}

static uint64_t hash_relays(const tf_enroll_answer *answer)
{
    return XXH3_64bits_withSeed(answer->changes.items, answer->changes.count * sizeof(tf_key_change),
                                tf_relay_list_hash(&answer->relays));
}

void tf_gate_welcomed(const tf_gate *gate, tf_stream *stream, const tf_node_id *key, tf_key_tags saved)
{
    if (gate->enroller.welcomed == NULL) {
        return;
    }
    if (saved.len == 0) {
        const tf_node_id dialled = tf_identity_shown_id(tf_stream_ssl(stream));
        tf_key_tags_add(&saved, &dialled);
    }
    gate->enroller.welcomed(gate->enroller.ctx, key, &saved);
}

tf_slice tf_gate_answer(tf_gate *gate, const tf_node *node, const tf_node_id *key, const tf_gate_ticket *ticket,
                        uint8_t buf[TF_ENROLL_ANSWER_MAX])
{
    tf_enroll_answer answer = {.name = ""};
    const tf_known_key *known = find_enrolled(node, key);
    if (known != NULL && gate->enroller.relays != NULL) {
        (void)snprintf(answer.name, sizeof(answer.name), "%s", known->name);
        gate->enroller.relays(gate->enroller.ctx, &answer);
        const uint64_t hash = hash_relays(&answer);
        gate->announced = gate->announced == 0 || gate->announced == hash ? hash : SEVERAL_LISTS;
    }
    if (ticket->is_present && gate->enroller.ticket_use != NULL) {
        answer.use =
            known != NULL ? gate->enroller.ticket_use(gate->enroller.ctx, key, ticket->hash) : TF_TICKET_CONFIGURED;
    }
    return tf_enroll_answer_write(&answer, buf);
}

void tf_gate_announce(tf_gate *gate, const tf_node *node)
{
    tf_enroll_answer answer = {.name = ""};
    if (gate->announced != 0 && gate->enroller.relays != NULL) {
        gate->enroller.relays(gate->enroller.ctx, &answer);
    }
    if (answer.relays.count == 0 || hash_relays(&answer) == gate->announced) {
        return;
    }
    gate->announced = hash_relays(&answer);
    TF_LOG(node->config.log, TF_LOG_INFO, "relays_announced", NULL, tf_log_uint("relays", answer.relays.count));
    for (tf_connection *c = NULL; (c = tf_connection_next(node, c)) != NULL;) {
        if (c->peer == NULL && find_enrolled(node, &c->peer_id) != NULL) {
            tf_connection_request_handshake(c);
        }
    }
}
