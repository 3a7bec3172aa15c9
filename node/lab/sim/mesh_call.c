/* An end-to-end connection: HELLO, WELCOME and then the frames of one leg on each circuit. */
#include <stdlib.h>

#include "handshake/negotiate.h"
#include "node/lab/sim/mesh_internal.h"

#define REDIAL (500 * TF_MS)
#define GREETING_MAX 1024u

/* One end of a circuit. */
typedef struct stream {
    tf_hello hello;
    tf_negotiate_session state; /* at the time of the caller's HELLO */
    tf_time give_up_at;         /* TF_NEVER once the handshake is over */
    tf_list_node in_streams;
    struct call_end *end;
    tf_pipe *pipe;
    tf_link *link; /* NULL during the handshake */
    size_t len;
    uint8_t input[TF_STREAM_RECORD];
} stream;

typedef struct call_leg {
    uint64_t generation;
    uint64_t counter;
    tf_time dial_at;
    stream *stream;
    const tf_link *link; /* outlives the stream */
} call_leg;

typedef struct call_end {
    call_leg legs[TF_LEGS_MAX];
    uint64_t session; /* 0: none */
    uint64_t attempt;
    mesh_call *call;
    mesh_place *place;
    tf_conn *conn;
    tf_list streams;
    mesh_call_watcher *watcher;
    void *watcher_ctx;
} call_end;

struct mesh_call {
    call_end caller;
    call_end member;
    uint64_t counter;
    tf_client *client;
    uint8_t index;
    bool hung_up;
};

static tf_time now_of(const call_end *e)
{
    return cluster_now(e->place->mesh->cluster);
}

static tf_rpc *rpc_of(const call_end *e)
{
    return tf_hub_rpc(e->place->node->side.hub);
}

static void close_stream(stream *s)
{
    call_leg *leg = &s->end->legs[s->hello.offer.leg.id];
    if (s->link != NULL) {
        tf_link_stream_down(s->link, now_of(s->end));
    }
    if (leg->stream == s) {
        leg->stream = NULL;
        leg->dial_at = now_of(s->end) + REDIAL;
    }
    tf_pipe_free(s->pipe);
    tf_list_remove(&s->in_streams);
    free(s);
}

/* -- sessions ------------------------------------------------------------------------------------------------------ */

static void notify(const call_end *e, bearer_event_type type)
{
    if (e->watcher != NULL && e->conn != NULL) {
        e->watcher(e->watcher_ctx, type, now_of(e));
    }
}

static void end_session(call_end *e)
{
    notify(e, BEARER_LOST);
    for (call_leg *leg = e->legs; leg < e->legs + TF_LEGS_MAX; leg++) {
        if (leg->stream != NULL && leg->stream->link != NULL) {
            close_stream(leg->stream);
        }
        leg->generation = 0;
        leg->counter = 0;
        leg->link = NULL;
    }
    if (e->conn != NULL) {
        tf_hub_detach(rpc_of(e), now_of(e), e->conn);
        tf_conn_free(e->conn);
    }
    e->conn = NULL;
    e->session = 0;
}

/* Both ends offer the default limits. */
static void begin_session(call_end *e, const tf_agreed *agreed)
{
    const sim_node *node = e->place->node;
    const tf_peer_limits *limits = &agreed->own_limits;
    /* The cluster passes every connection with output to a bearer, which ignores one that it does not have. */
    tf_conn_config config = {
        .peer_max_in_flight = limits->max_in_flight, .owner = node->dialled[0], .mem = node->side.mem};
    tf_link_config *link = &config.link;
    *link = (tf_link_config){.mem = config.mem, .rand = node->side.rand, .copies = agreed->leg.copies};
    link->peer = (agreed->dialler ? &e->call->member : &e->call->caller)->place->node->side.id;
    link->peer_instance = agreed->peer_instance;
    link->session = agreed->session;
    link->routes = link->send_data = link->recv_data = TF_ROUTES_STREAM;
    link->recv_window_segments = link->send_window_segments = limits->window_segments;
    link->recv_window_bytes = link->send_window_bytes = limits->window_bytes;
    link->recv_max_message = limits->max_message;
    link->keepalive = link->peer_keepalive = agreed->keepalive;
    config.session = (tf_session_config){.side = agreed->dialler ? TF_SIDE_DIALLER : TF_SIDE_ACCEPTOR,
                                         .refs = tf_hub_refs(node->side.hub),
                                         .root = tf_hub_root(node->side.hub),
                                         .mem = config.mem};
    config.session.local = config.session.remote =
        (tf_session_limits){limits->max_message, limits->max_refs, limits->max_promises, limits->max_results};
    config.session.sparse = link->sparse = agreed->sparse;
    config.batches = (agreed->features & TF_FEATURE_BATCH) != 0;
    config.parts_limit = agreed->own_unfinished;
    config.peer_parts_limit = agreed->peer_unfinished;
    end_session(e);
    mesh_require(e->place, tf_conn_new(&e->conn, &config, now_of(e)));
    mesh_require(e->place, tf_hub_attach(node->side.hub, now_of(e), e->conn));
    e->session = agreed->session;
    e->attempt = agreed->leg.attempt;
    if (agreed->dialler) {
        e->attempt++;
        tf_client_bind(e->call->client, now_of(e), e->conn);
        notify(e, BEARER_OPENED);
    }
}

static void adopt(stream *s, const tf_agreed *agreed)
{
    call_end *e = s->end;
    call_leg *leg = &e->legs[agreed->leg.id];
    if (e->session != agreed->session) {
        begin_session(e, agreed);
    } else if (agreed->resumed) {
        mesh_require(e->place, tf_link_resume(tf_conn_link(e->conn), now_of(e), agreed->peer_next));
    }
    if (leg->stream != NULL && leg->stream != s) {
        close_stream(leg->stream);
    }
    *leg = (call_leg){.generation = agreed->generation, .counter = agreed->leg.counter, .stream = s};
    tf_leg_config config = {.id = agreed->leg.id, .rank = agreed->leg.id, .relays = agreed->leg.relays};
    mesh_require(e->place, tf_link_open_leg(tf_conn_link(e->conn), now_of(e), &config, &s->link));
    leg->link = s->link;
    tf_link_stream_up(s->link, now_of(e), agreed->generation);
    s->give_up_at = TF_NEVER;
}

/* -- the handshake ------------------------------------------------------------------------------------------------- */

static void put(const stream *s, const uint8_t *bytes, size_t len)
{
    size_t written = 0;
    tf_err err = tf_pipe_write(s->pipe, tf_slice_of(bytes, len), &written);
    TF_ASSERT(err == TF_ERR_CLOSED || written == len);
}

static void put_greeting(const stream *s, const tf_welcome *welcome)
{
    uint8_t payload[GREETING_MAX];
    uint8_t bytes[GREETING_MAX + TF_FRAME_HEADER];
    tf_frame frame = {.type = welcome != NULL ? TF_FRAME_WELCOME : TF_FRAME_HELLO, .u.payload.data = payload};
    size_t *len = &frame.u.payload.len;
    tf_writer w;
    mesh_require(s->end->place, welcome != NULL ? tf_welcome_encode(welcome, payload, sizeof(payload), len)
                                                : tf_hello_encode(&s->hello, payload, sizeof(payload), len));
    tf_wr_init(&w, bytes, sizeof(bytes));
    mesh_require(s->end->place, tf_frame_write(&w, &frame) ? TF_OK : TF_ERR_LIMIT_BYTES);
    put(s, bytes, tf_wr_len(&w));
}

static void make_offer(const call_end *e, tf_hello *hello)
{
    tf_hello_init(hello);
    hello->offer.routes = TF_ROUTES_STREAM;
    hello->offer.data = (tf_data_routes){TF_ROUTES_STREAM, TF_ROUTES_STREAM};
    hello->offer.instance = e->place->node->side.instance;
    hello->offer.leg.present = true;
}

static tf_negotiate_session session_state(const call_end *e, const call_leg *leg)
{
    tf_negotiate_session state = {.resumable = e->conn != NULL, .session = e->session, .attempt = e->attempt};
    if (state.resumable) {
        state.last_generation = leg->generation;
        state.last_counter = leg->counter;
        state.receive_next = tf_link_next_expected(tf_conn_link(e->conn));
        state.send_floor = tf_link_send_floor(tf_conn_link(e->conn));
        state.send_next = tf_link_send_next(tf_conn_link(e->conn));
    }
    return state;
}

/* This and on_welcome return false for a handshake that has been overtaken. */
static bool on_hello(stream *s, tf_slice payload, tf_agreed *agreed)
{
    call_end *e = s->end;
    tf_hello ours;
    tf_welcome welcome;
    mesh_require(e->place, tf_hello_decode(&s->hello, payload));
    if (e->conn != NULL && tf_conn_peer_instance(e->conn) == s->hello.offer.instance) {
        s->state = session_state(e, &e->legs[s->hello.offer.leg.id]);
    }
    s->state.new_session = ++e->call->counter;
    make_offer(e, &ours);
    tf_err err = tf_negotiate_answer(&s->hello, &ours, &s->state, &welcome, agreed);
    if (err == TF_ERR_PEER_REPLAY || s->hello.offer.instance != e->call->caller.place->node->side.instance) {
        return false;
    }
    mesh_require(e->place, err);
    put_greeting(s, &welcome);
    return true;
}

static bool on_welcome(stream *s, tf_slice payload, tf_agreed *agreed)
{
    const call_end *e = s->end;
    tf_welcome welcome;
    mesh_require(e->place, tf_welcome_decode(&welcome, payload));
    s->state.send_next = session_state(e, e->legs).send_next;
    return tf_negotiate_accept(&s->hello, &welcome, &s->state, agreed) == TF_OK &&
           tf_negotiate_outcome(agreed, e->attempt, e->session) != TF_NEGOTIATED_LATE;
}

/* -- streams ------------------------------------------------------------------------------------------------------- */

/* False: the stream is to be closed. */
static bool take_input(stream *s)
{
    call_end *e = s->end;
    size_t used = 0;
    size_t more = 0;
    if (s->link == NULL) {
        tf_reader r;
        tf_frame frame;
        tf_agreed agreed;
        tf_rd_init(&r, tf_slice_of(s->input, s->len));
        tf_err err = tf_frame_read(&r, &frame);
        if (err == TF_ERR_AGAIN) {
            return true;
        }
        mesh_require(e->place, err);
        if (!(e == &e->call->caller ? on_welcome : on_hello)(s, frame.u.payload, &agreed)) {
            return false;
        }
        adopt(s, &agreed);
        used = s->len - tf_rd_left(&r);
    }
    mesh_require(e->place, tf_link_recv_stream(s->link, now_of(e), tf_slice_of(s->input + used, s->len - used), &more));
    s->len -= used + more;
    memmove(s->input, s->input + used + more, s->len);
    tf_hub_touch(rpc_of(e), e->conn);
    return true;
}

/* The first relay's report stands in for the round trip of TLS. */
static void send_hello(stream *s)
{
    call_end *e = s->end;
    tf_leg_offer *leg = &s->hello.offer.leg;
    s->state = session_state(e, &e->legs[leg->id]);
    leg->attempt = e->attempt;
    leg->counter = ++e->call->counter;
    leg->relays = *tf_pipe_relays(s->pipe);
    s->hello.offer.resume = (tf_resume){s->state.resumable, e->session, s->state.receive_next};
    put_greeting(s, NULL);
}

static void on_ready(void *user, tf_pipe *pipe)
{
    stream *s = user;
    bool keep = true;
    if (tf_pipe_relays(pipe)->len > s->hello.offer.leg.relays.len) {
        send_hello(s);
    }
    for (tf_slice in; keep && (in = tf_pipe_peek(pipe)).len > 0;) {
        size_t len = in.len < sizeof(s->input) - s->len ? in.len : sizeof(s->input) - s->len;
        memcpy(s->input + s->len, in.data, len);
        s->len += len;
        tf_pipe_consume(pipe, len);
        keep = take_input(s);
    }
    if (!keep || tf_pipe_get_info(pipe).state == TF_PIPE_FAILED) {
        close_stream(s);
    }
}

static stream *new_stream(call_end *e)
{
    stream *s = cluster_must(calloc(1, sizeof(*s)));
    s->end = e;
    s->give_up_at = now_of(e) + TF_DIAL_LIMIT;
    tf_list_append(&e->streams, &s->in_streams);
    return s;
}

void mesh_call_accept(mesh_call *call, const mesh_place *place, tf_pipe *pipe)
{
    if (place != call->member.place) {
        cluster_fail(place->mesh->cluster, place->node, NULL, "a circuit has reached the wrong member");
    }
    if (call->hung_up) {
        tf_pipe_free(pipe);
        return;
    }
    stream *s = new_stream(&call->member);
    s->pipe = pipe;
    tf_pipe_consume(pipe, 1);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){on_ready, s});
    on_ready(s, pipe);
}

static void dial(mesh_call *call, uint8_t id, tf_conn *relay)
{
    call_end *e = &call->caller;
    stream *s = new_stream(e);
    tf_pipe_owner owner = {.ready = &e->place->open.ready, {on_ready, s}};
    const tf_node_id *member = &call->member.place->node->side.id;
    mesh_require(e->place, tf_circuits_open(e->place->open.circuits, now_of(e), relay, member, &owner, &s->pipe));
    e->legs[id].stream = s;
    make_offer(e, &s->hello);
    s->hello.offer.leg = (tf_leg_offer){.present = true, .id = id, .copies = 2};
    put(s, &call->index, 1);
}

static tf_time dial_missing_legs(mesh_call *call)
{
    const sim_node *node = call->caller.place->node;
    tf_time due = TF_NEVER;
    for (size_t id = 0; id < node->peer_count && id < TF_LEGS_MAX; id++) {
        const call_leg *leg = &call->caller.legs[id];
        tf_conn *relay = bearer_conn(node->dialled[id], 0);
        if (relay != NULL && leg->stream == NULL && leg->dial_at <= now_of(&call->caller)) {
            dial(call, (uint8_t)id, relay);
        }
        if (relay != NULL) {
            due = tf_time_min(due, leg->stream == NULL ? leg->dial_at : leg->stream->give_up_at);
        }
    }
    return due;
}

static void flush(const stream *s)
{
    uint8_t bytes[TF_STREAM_RECORD];
    for (size_t len = 1; len > 0 && s->link != NULL && tf_pipe_get_info(s->pipe).room >= sizeof(bytes);) {
        len = tf_link_pull_stream(s->link, now_of(s->end), bytes, sizeof(bytes));
        put(s, bytes, len);
    }
}

static void tick(call_end *e)
{
    tf_link_event event;
    if (tf_conn_deadline(e->conn) <= now_of(e)) {
        tf_conn_tick(e->conn, now_of(e));
        tf_hub_touch(rpc_of(e), e->conn);
    }
    while (tf_link_next_event(tf_conn_link(e->conn), &event)) {
        stream *s = e->legs[event.leg].stream;
        if (s != NULL && s->link != NULL && tf_link_verdict(s->link, TF_ROUTE_STREAM) == TF_VERDICT_DOWN) {
            close_stream(s);
        }
    }
}

/* -- the call ------------------------------------------------------------------------------------------------------ */

static call_end *end_at(mesh_call *call, const mesh_place *place)
{
    call_end *e = place == call->caller.place ? &call->caller : &call->member;
    return e->place == place && !call->hung_up ? e : NULL;
}

/* Closes the streams whose time is up, and flushes the others. Returns the next such time. */
static tf_time sweep(call_end *e, tf_time until)
{
    tf_time due = TF_NEVER;
    for (tf_list_node *node = e->streams.head.next; node != &e->streams.head;) {
        stream *s = TF_CONTAINER(node, stream, in_streams);
        node = node->next;
        if (s->give_up_at <= until) {
            close_stream(s);
        } else {
            flush(s);
            due = tf_time_min(due, s->give_up_at);
        }
    }
    return due;
}

tf_time mesh_call_turn(mesh_call *call, const mesh_place *place)
{
    call_end *e = end_at(call, place);
    if (e == NULL) {
        return TF_NEVER;
    }
    if (e->conn != NULL) {
        tick(e);
    }
    tf_time due = sweep(e, now_of(e));
    due = e == &call->caller ? tf_time_min(due, dial_missing_legs(call)) : due;
    return e->conn != NULL ? tf_time_min(due, tf_conn_deadline(e->conn)) : due;
}

void mesh_call_start(mesh_call *call, const mesh_place *place)
{
    if (end_at(call, place) == &call->caller) {
        tf_client_config config = place->node->config.client;
        config.instance = place->node->side.instance;
        mesh_require(place, tf_client_new(&call->client, rpc_of(&call->caller), &config));
    }
}

void mesh_call_stop(mesh_call *call, const mesh_place *place)
{
    call_end *e = end_at(call, place);
    if (e != NULL) {
        (void)sweep(e, TF_NEVER);
        end_session(e);
    }
    if (e == &call->caller) {
        tf_client_free(call->client);
        call->client = NULL;
    }
}

void mesh_hang_up(mesh_call *call)
{
    mesh_call_stop(call, call->caller.place);
    mesh_call_stop(call, call->member.place);
    call->hung_up = true;
}

static void init_end(call_end *e, mesh_call *call, mesh *m, sim_node *node)
{
    *e = (call_end){.attempt = 1, .call = call, .place = &m->places[node->index]};
    e->place->node = node;
    tf_list_init(&e->streams);
}

mesh_call *mesh_add_call(mesh *m, sim_node *caller, sim_node *member)
{
    if (m->call_count == MESH_CALLS_MAX) {
        cluster_fail(m->cluster, caller, member, "too many end-to-end connections");
    }
    mesh_call *call = cluster_must(calloc(1, sizeof(*call)));
    init_end(&call->caller, call, m, caller);
    init_end(&call->member, call, m, member);
    call->index = (uint8_t)m->call_count;
    m->calls[m->call_count++] = call;
    return call;
}

tf_client *mesh_call_client(const mesh_call *call)
{
    return call->client;
}

const tf_link *mesh_call_link(const mesh_call *call, unsigned leg)
{
    return call->caller.legs[leg].link;
}

void mesh_call_watch(mesh_call *call, mesh_call_watcher *watcher, void *ctx)
{
    call->caller.watcher = watcher;
    call->caller.watcher_ctx = ctx;
}

unsigned mesh_call_live_legs(const mesh_call *call)
{
    unsigned count = 0;
    for (size_t id = 0; id < TF_LEGS_MAX; id++) {
        const stream *s = call->caller.legs[id].stream;
        count += s != NULL && s->link != NULL && tf_link_verdict(s->link, TF_ROUTE_STREAM) == TF_VERDICT_UP ? 1 : 0;
    }
    return count;
}

bool mesh_call_has_references(const mesh_call *call)
{
    return mesh_conn_has_references(call->caller.conn) || mesh_conn_has_references(call->member.conn);
}
