/* One circuit in a relay: the opener's pipe, spliced to a pipe towards the member. It has no buffer of its own. */
#include <xxhash.h>

#include "node/mesh/circuit_internal.h"
#include "proto/wire.h"

/* Both relays can reach this limit and still open their lookup pipes. */
#define TRANSIT_MAX (TF_PIPES_MAX / 2 - 12)

typedef struct side {
    struct circuit *circuit;
    tf_pipe *pipe;
    tf_circuit_peer *peer; /* NULL: none yet, or it was lost */
    tf_list_node in_peer;
    tf_list_node in_throttled;
    tf_circuit_role role;
} side;

typedef struct circuit {
    tf_node_id member;
    tf_time opened_at;
    tf_circuit_timer drain;
    tf_circuits *circuits;
    tf_circuit_account *account; /* the opener's */
    tf_lookup *lookup;
    side opener;
    side onward;
    bool draining; /* a pipe is closed, and its last input is being passed on */
    bool judged;   /* see judge_path */
} circuit;

static side *opposite(const side *s)
{
    return s == &s->circuit->opener ? &s->circuit->onward : &s->circuit->opener;
}

static bool has_failed(const side *s)
{
    return s->pipe != NULL && s->pipe->info.state == TF_PIPE_FAILED;
}

static bool is_closed(const side *s)
{
    return has_failed(s) || (s->pipe != NULL && s->pipe->info.state == TF_PIPE_DONE);
}

static void attach(side *s, tf_circuit_peer *peer, tf_circuit_role role)
{
    s->peer = peer;
    s->role = role;
    tf_list_append(&peer->sides, &s->in_peer);
}

/* -- ending -------------------------------------------------------------------------------------------------------- */

static tf_slice loss_text(const side *s)
{
    if (s->role == TF_CIRCUIT_TRANSIT) {
        return LIT("the connection between two relays was lost");
    }
    return s->role == TF_CIRCUIT_MEMBER ? LIT("the relay lost its connection to the member")
                                        : LIT("the relay lost its connection to the caller");
}

void tf_circuit_abort_all(tf_circuit_peer *peer, unsigned roles)
{
    for (tf_list_node *node = peer->sides.head.next; node != &peer->sides.head;) {
        side *s = TF_CONTAINER(node, side, in_peer);
        node = node->next;
        if ((s->role & roles) != 0) {
            tf_pipe_fail(s->pipe, LIT("unreachable"),
                         s->circuit->circuits->per_peer == 0 ? TF_CIRCUITS_TURNED_OFF : loss_text(s));
            tf_list_remove(&s->in_peer);
            s->peer = NULL;
        }
    }
}

void tf_circuits_withdraw(tf_circuits *circuits, const tf_conn *conn)
{
    const tf_circuit_peer *peer = tf_circuits_find_peer(circuits, conn, TF_CIRCUIT_CALLER | TF_CIRCUIT_MEMBER);
    if (peer == NULL) {
        return;
    }
    for (tf_list_node *node = peer->sides.head.next; node != &peer->sides.head; node = node->next) {
        const side *s = TF_CONTAINER(node, side, in_peer);
        tf_pipe *other = opposite(s)->pipe; /* aborted directly, so that no queued bytes of this peer follow */
        if (s->role != TF_CIRCUIT_TRANSIT && other != NULL) {
            tf_pipe_fail(other, LIT(TF_CIRCUIT_WITHDRAWN),
                         s->role == TF_CIRCUIT_MEMBER ? LIT("the relay no longer authorizes the member")
                                                      : LIT("the relay no longer authorizes the caller"));
        }
    }
}

/* Codes that the receiver would take as a statement about this relay are replaced. */
static void pass_failure(const side *from, tf_pipe *to)
{
    const tf_pipe_info *why = &from->pipe->info;
    tf_refusal refusal = tf_refusal_find(why->code);
    if (tf_slice_eq(why->code, LIT("disconnected"))) {
        tf_pipe_fail(to, LIT("unreachable"), loss_text(from));
    } else if (tf_slice_eq(why->code, LIT("unsupported")) ||
               (refusal != TF_REFUSAL_NONE && !tf_refusal_is_retryable(refusal))) {
        tf_pipe_fail(to, LIT("refused"),
                     from->role == TF_CIRCUIT_TRANSIT ? LIT("a transit relay refused the circuit")
                                                      : LIT("the other end refused the circuit from its relay"));
    } else {
        tf_pipe_fail(to, why->code, why->text);
    }
}

static void destroy(circuit *c)
{
    tf_circuits *circuits = c->circuits;
    side *sides[] = {&c->opener, &c->onward};
    for (size_t i = 0; i < 2; i++) {
        tf_pipe *to = sides[1 - i]->pipe;
        if (has_failed(sides[i]) && to != NULL && (!to->output_ended || to->end_sent)) {
            pass_failure(sides[i], to);
        }
    }
    for (size_t i = 0; i < 2; i++) {
        tf_list_remove(&sides[i]->in_peer);
        tf_list_remove(&sides[i]->in_throttled);
        tf_pipe_free(sides[i]->pipe);
    }
    tf_lookup_free(circuits, c->lookup);
    tf_list_remove(&c->drain.node);
    *(c->draining ? &c->account->draining : &c->account->open) -= 1;
    tf_circuit_account_release(circuits, c->account);
    circuits->stats.circuits--;
    tf_free(circuits->rpc->mem, c, sizeof(*c));
}

static void on_drain_timeout(tf_circuits *circuits, tf_circuit_timer *timer)
{
    (void)circuits;
    destroy(TF_CONTAINER(timer, circuit, drain));
}

/* A relay cannot see a handshake fail. It suspects the path unless the opener ends a circuit that has lasted. */
static void judge_path(circuit *c)
{
    bool ended = c->opener.pipe->info.input_ended;
    if (c->judged || c->onward.peer == NULL || c->onward.role != TF_CIRCUIT_TRANSIT || !(ended || c->draining)) {
        return;
    }
    c->judged = true;
    if (!ended || c->circuits->rpc->now - c->opened_at < 2 * TF_HANDSHAKE_LIMIT) {
        tf_lookup_avoid(c->onward.peer, &c->member);
    }
}

/* -- moving bytes -------------------------------------------------------------------------------------------------- */

/* Moves one chunk of a side's input. TF_ERR_AGAIN: the rate limit forbids it. TF_ERR_CLOSED: nothing can be moved. */
static tf_err move_chunk(side *from)
{
    circuit *c = from->circuit;
    tf_circuits *circuits = c->circuits;
    tf_pipe *to = opposite(from)->pipe;
    uint64_t factor = c->opener.role == TF_CIRCUIT_TRANSIT ? TF_TRANSIT_FACTOR : 1;
    tf_slice bytes = tf_pipe_peek(from->pipe);
    bytes.len = tf_pipe_min(bytes.len, tf_pipe_get_info(to).room);
    if (bytes.len == 0) {
        return TF_ERR_CLOSED;
    }
    if (circuits->rate.per_second != 0) {
        bytes.len = tf_pipe_min(bytes.len, (circuits->rate.burst / 8 + 1) * factor);
    }
    uint64_t cost = (bytes.len + factor - 1) / factor;
    if (tf_rate_wait(&c->account->bytes, &circuits->rate, circuits->rpc->now, cost) != 0) {
        return TF_ERR_AGAIN;
    }
    size_t written = 0;
    if (tf_pipe_write(to, bytes, &written) != TF_OK) {
        tf_pipe_fail(to, LIT("overloaded"), LIT("the relay is out of memory"));
        return TF_ERR_CLOSED;
    }
    tf_pipe_consume(from->pipe, written);
    tf_rate_take(&c->account->bytes, &circuits->rate, circuits->rpc->now, cost);
    circuits->stats.bytes += written;
    if (c->draining) {
        tf_circuits_arm(circuits, &c->drain, TF_DELAY_DRAIN, on_drain_timeout);
    }
    return TF_OK;
}

/* Serves an account's waiting sides round-robin, so that a bulk transfer cannot starve its other circuits. */
static void serve(tf_circuits *circuits, tf_circuit_timer *refill)
{
    tf_list *queue = &TF_CONTAINER(refill, tf_circuit_account, refill)->throttled;
    for (tf_list_node *node; (node = tf_list_first(queue)) != NULL;) {
        tf_err err = move_chunk(TF_CONTAINER(node, side, in_throttled));
        if (err == TF_ERR_AGAIN) {
            tf_circuits_arm(circuits, refill, TF_DELAY_THROTTLE, serve);
            return;
        }
        tf_list_remove(node);
        if (err == TF_OK) {
            tf_list_append(queue, node);
        }
    }
}

/* True if no bytes remain to be passed on in this direction. */
static bool forward(side *from)
{
    tf_circuit_account *account = from->circuit->account;
    tf_pipe *to = opposite(from)->pipe;
    if (from->pipe->input.len > 0 && !tf_list_has(&from->in_throttled)) {
        tf_list_append(&account->throttled, &from->in_throttled);
        serve(from->circuit->circuits, &account->refill);
    }
    /* The end waits for the output to leave, or a peer that never reads could keep the freed pipe alive. */
    bool flushed = from->pipe->input.len == 0 && to->output.len == 0;
    if (flushed && from->pipe->info.input_ended && to->info.state == TF_PIPE_OPEN) {
        tf_pipe_end(to);
    }
    return flushed || has_failed(opposite(from));
}

/* -- opening ------------------------------------------------------------------------------------------------------- */

static void on_ready(void *user, tf_pipe *pipe);

static uint32_t quota(const tf_circuits *circuits, tf_circuit_role role)
{
    uint64_t transit = (uint64_t)circuits->per_peer * TF_TRANSIT_FACTOR;
    return role == TF_CIRCUIT_TRANSIT ? (uint32_t)tf_pipe_min(TRANSIT_MAX, transit) : circuits->per_peer;
}

static void refuse(tf_circuits *circuits, tf_pipe *pipe, tf_slice code, tf_slice text)
{
    circuits->stats.refused++;
    tf_pipe_fail(pipe, code, text);
}

static void extend(circuit *c, tf_circuit_peer *peer, const tf_circuit_name *name)
{
    tf_circuits *circuits = c->circuits;
    tf_pipe_owner owner = {.ready = &circuits->ready, {on_ready, c}};
    if (tf_circuits_open_pipe(circuits, peer->conn, name, &owner, &c->onward.pipe) != TF_OK) {
        refuse(circuits, c->opener.pipe, LIT("overloaded"),
               LIT("the relay has no room for more circuits to the member"));
        return;
    }
    attach(&c->onward, peer, name->service == TF_SERVICE_TRANSIT ? TF_CIRCUIT_TRANSIT : TF_CIRCUIT_MEMBER);
    circuits->stats.spliced++;
}

/* Only the relay that has authenticated the caller can name it. */
static void extend_to_member(circuit *c, tf_circuit_peer *member)
{
    const tf_circuit_directory *directory = &c->circuits->config.directory;
    tf_caller_record caller;
    bool is_named = c->opener.role == TF_CIRCUIT_CALLER && directory->ctx != NULL &&
                    directory->introduce(directory->ctx, &c->account->id, &c->member, &caller) &&
                    (member->roles & TF_CIRCUIT_NAMES) != 0;
    extend(c, member, &(tf_circuit_name){.service = is_named ? TF_SERVICE_INTRODUCE : TF_SERVICE_ACCEPT});
    if (is_named && c->onward.pipe != NULL && !tf_circuit_put_caller(c->onward.pipe, &caller)) {
        tf_pipe_fail(c->onward.pipe, LIT("overloaded"), LIT("the relay is out of memory"));
    }
}

static tf_circuit_hop look_up(circuit *c)
{
    tf_circuits *circuits = c->circuits;
    if (c->lookup == NULL && circuits->neighbour_count == 0) {
        return (tf_circuit_hop){.result = TF_LOOKUP_MISSING};
    }
    if (c->lookup == NULL && tf_circuit_account_take_lookup(c->account, circuits->rpc->now)) {
        c->lookup = tf_lookup_start(circuits, &c->member, c->opener.pipe);
    }
    if (c->lookup == NULL) {
        circuits->stats.lookups_limited++;
        return (tf_circuit_hop){.result = TF_LOOKUP_BUSY};
    }
    return tf_lookup_hop(c->lookup);
}

/* Opens the onward pipe or fails the opener's, unless a lookup is pending. */
static void route(circuit *c)
{
    tf_circuits *circuits = c->circuits;
    tf_pipe *pipe = c->opener.pipe;
    tf_circuit_peer *member = tf_circuits_find_member(circuits, &c->member);
    bool is_here = member != NULL && member->live;
    tf_circuit_hop hop = is_here ? (tf_circuit_hop){.result = TF_LOOKUP_FOUND} : look_up(c);
    if (hop.result == TF_LOOKUP_PENDING) {
        return;
    }
    tf_lookup_free(circuits, c->lookup);
    c->lookup = NULL;
    if (is_here) {
        extend_to_member(c, member);
    } else if (hop.transit != NULL && hop.transit->live) {
        extend(c, hop.transit, &(tf_circuit_name){.lookup = hop.lookup, .service = TF_SERVICE_TRANSIT});
    } else if (hop.result == TF_LOOKUP_BUSY) {
        refuse(circuits, pipe, LIT("rate_limited"), LIT("too many lookups for members of other relays"));
    } else if (member != NULL) {
        refuse(circuits, pipe, LIT("unreachable"), LIT("the member has joined the relay but is offline"));
    } else {
        refuse(circuits, pipe, LIT("unreachable"),
               circuits->neighbour_count == 0 ? LIT("the member has not joined the relay")
                                              : LIT("the member is not online at the relay or its transit peers"));
    }
}

/* Reports this relay and those behind it to the opener, once. A next relay that sends data first has no report. */
static void report_relays(const circuit *c)
{
    tf_pipe *to = c->opener.pipe;
    const tf_pipe *from = c->onward.pipe;
    if (to->relays.len > 0 || (c->onward.role == TF_CIRCUIT_TRANSIT && from->relays.len == 0 && from->received == 0)) {
        return;
    }
    const tf_node_id pair[] = {c->circuits->config.self, c->member};
    size_t behind = c->onward.role == TF_CIRCUIT_TRANSIT ? from->relays.len : 0;
    tf_writer w;
    tf_wr_init(&w, to->relays.bytes, sizeof(to->relays.bytes));
    tf_wr_u32(&w, (uint32_t)XXH3_64bits(pair, sizeof(pair)));
    tf_wr_bytes(&w, tf_slice_of(from->relays.bytes, tf_pipe_min(behind, sizeof(to->relays.bytes) - TF_RELAY_TAG_LEN)));
    to->relays.len = (uint8_t)tf_wr_len(&w);
    to->relays_due = true;
    tf_pipe_schedule(to);
}

/* An end knows only the routes on which it sends. While it mostly receives, only the relay may need its metered one. */
static bool is_reached_by_metered(const side *end)
{
    const tf_pipe *pipe = end->pipe;
    const bool has_reported = end->role != TF_CIRCUIT_TRANSIT && pipe->peer_uplink.group != 0;
    return has_reported && pipe->group != NULL && pipe->group->is_metered;
}

/* `once` concerns only the pipe on which it arrived. */
static void pass_uplink(const side *from)
{
    tf_pipe_uplink uplink = from->pipe->peer_uplink;
    uplink.once = false;
    uplink.metered = uplink.metered || is_reached_by_metered(from);
    (void)tf_pipe_report_uplink(opposite(from)->pipe, uplink);
}

/* Frees the quota. False: the opener has too many draining circuits to keep this one. */
static bool start_draining(circuit *c)
{
    c->draining = true;
    c->account->open--;
    c->account->draining++;
    tf_circuits_arm(c->circuits, &c->drain, TF_DELAY_DRAIN, on_drain_timeout);
    return c->account->draining <= quota(c->circuits, c->opener.role);
}

static void on_ready(void *user, tf_pipe *pipe)
{
    circuit *c = user;
    bool over = false;
    (void)pipe;
    if (c->onward.pipe == NULL && !has_failed(&c->opener)) {
        route(c);
    }
    if (!c->draining && (is_closed(&c->opener) || is_closed(&c->onward))) {
        over = !start_draining(c) || c->onward.pipe == NULL;
    }
    if (c->onward.pipe != NULL) {
        report_relays(c);
        pass_uplink(&c->opener);
        pass_uplink(&c->onward);
        bool flushed = forward(&c->opener);
        flushed = forward(&c->onward) && flushed;
        over = over || (c->draining && flushed) || (c->opener.pipe->output_ended && c->onward.pipe->output_ended);
        judge_path(c);
    }
    if (over) {
        destroy(c);
    }
}

static circuit *new_circuit(tf_circuits *circuits, const tf_circuit_peer *opener, tf_pipe *pipe, tf_circuit_role role)
{
    circuit *c = NULL;
    if (circuits->per_peer == 0) {
        refuse(circuits, pipe, LIT("forbidden"), TF_CIRCUITS_TURNED_OFF);
    } else if (opener == NULL) {
        refuse(circuits, pipe, LIT("forbidden"), LIT("this key may not open circuits through the relay"));
    } else if (opener->account->open >= quota(circuits, role)) {
        refuse(circuits, pipe, LIT("overloaded"),
               role == TF_CIRCUIT_TRANSIT ? LIT("too many circuits between two relays ([mesh] circuits)")
                                          : LIT("this key has too many circuits on the relay ([mesh] circuits)"));
    } else {
        c = tf_alloc(circuits->rpc->mem, sizeof(*c));
    }
    return c;
}

void tf_circuit_accept(tf_circuits *circuits, tf_circuit_peer *opener, tf_pipe *pipe, const tf_circuit_name *name)
{
    tf_circuit_role role = name->service == TF_SERVICE_CONNECT ? TF_CIRCUIT_CALLER : TF_CIRCUIT_TRANSIT;
    circuit *c = new_circuit(circuits, opener, pipe, role);
    if (c == NULL) { /* a refusal keeps its own code */
        tf_pipe_abort(pipe, LIT("overloaded"), LIT("the relay is out of memory"));
        return;
    }
    *c = (circuit){.member = name->member,
                   .opened_at = circuits->rpc->now,
                   .circuits = circuits,
                   .account = opener->account,
                   .opener = {.circuit = c, .pipe = pipe},
                   .onward = {.circuit = c}};
    c->account->open++;
    circuits->stats.circuits++;
    attach(&c->opener, opener, role);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, c});
    if (role == TF_CIRCUIT_TRANSIT) {
        c->lookup = tf_lookup_claim(circuits, opener, &name->lookup, pipe);
        if (c->lookup != NULL) {
            c->member = tf_lookup_hop(c->lookup).member;
        } else {
            refuse(circuits, pipe, LIT("unreachable"), LIT("the path to the member has expired"));
        }
    }
    on_ready(c, pipe);
}
