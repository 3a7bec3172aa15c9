/* Runs the dial policy for a bearer, and simulates the round trips of each dial. */
#include <stdlib.h>

#include "node/lab/sim/bearer_internal.h"
#include "proto/frame.h"

/* The trips of a dial: even ones go to the acceptor. The WELCOME comes as bytes of the stream. */
#define TRIP_CONNECT 0u /* this and the next: the kernels make a connection */
#define TRIP_HELLO 4u   /* those between are TLS */
#define AGAIN_CONNECT (1 * TF_SECOND) /* what is lost goes again after so long */
#define AGAIN (200 * TF_MS)
#define STRAY_SPAN (10 * TF_SECOND) /* an abandoned HELLO is retransmitted once within this time */

/* -- when to dial -------------------------------------------------------------------------------------------------- */

static tf_dial_view view_of(const bearer *b)
{
    const bearer_end *e = &b->ends[0];
    return (tf_dial_view){.now = bearer_now(b), .rand = e->side->rand, .link = e->link, .in_use = !bearer_is_costly(b)};
}

/* Gives up the dial if the old stream still makes progress, since a new one would only queue behind it. */
static bool keep_stream(bearer *b)
{
    bearer_check_tcp(b, 0);
    if (!bearer_is_crawling(b, 0)) {
        return false;
    }
    tf_dial_view view = view_of(b);
    b->dial.state = DIAL_WAITING;
    tf_dial_failed(&b->dial.policy, &view);
    return true;
}

static void begin_dial(bearer *b)
{
    bearer_dial *d = &b->dial;
    tf_dial_view view = view_of(b);
    tf_dial_begin(&d->policy, &view);
    if (keep_stream(b)) {
        return;
    }
    b->all->stats.dials++;
    d->state = DIAL_TRIPS;
    d->trip = TRIP_CONNECT;
    d->departed = false;
    d->refused = false;
    d->in.len = 0;
    d->at = view.now;
    d->limit_at = view.now + tf_dial_limit(&d->policy, &view);
}

void bearer_new_generation(bearer *b)
{
    if (b->ends[0].session->conn != NULL) {
        (void)tf_dial_renew(&b->dial.policy, bearer_now(b));
    }
}

/* The socket that it has made so far is closed. */
static void drop_dial(bearer *b)
{
    if (b->dial.state == DIAL_ANSWER && b->dial.stream_id == b->stream_id) {
        net_finish(b->net, 0);
    }
    b->dial.in.len = 0;
}

bool bearer_has_sent_hello(const bearer *b)
{
    return b->dial.state == DIAL_ANSWER || (b->dial.state == DIAL_TRIPS && b->dial.trip >= TRIP_HELLO);
}

void bearer_dial_failed(bearer *b)
{
    bearer_dial *d = &b->dial;
    if (bearer_has_uplinks(b) && d->state == DIAL_TRIPS && d->trip == TRIP_HELLO && !d->refused) {
        d->stray = d->hello;
        d->stray_to = d->accepted;
        d->stray_at = bearer_now(b) + tf_test_random_below(net_random(b->net), STRAY_SPAN);
    }
    b->all->stats.failed_dials++;
    net_mix(b->net, b->all->stats.failed_dials);
    drop_dial(b);
    tf_dial_view view = view_of(b);
    b->dial.state = DIAL_WAITING;
    tf_dial_failed(&b->dial.policy, &view);
}

static void hurry_dials(bearer *b)
{
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        if (leg->dial.policy.at != TF_NEVER) {
            (void)tf_dial_soon(&leg->dial.policy, bearer_now(b));
        }
    }
}

static void set_dialling(bearer *b, bool on)
{
    bearer_dial *d = &b->dial;
    drop_dial(b);
    d->policy = (tf_dial){.at = bearer_now(b) + bearer_head_start(b)};
    d->stray_at = TF_NEVER;
    d->state = on ? DIAL_WAITING : DIAL_OFF;
    d->rehandshake_at = TF_NEVER;
    d->reopen_at = TF_NEVER;
    d->reopens = 0;
}

void bearer_set_dialling(bearer *b, bool on)
{
    b->all->attempt = 0;
    b->all->legs_known = false;
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        set_dialling(leg, on);
    }
}

/* -- what the session tells ---------------------------------------------------------------------------------------- */

void bearer_dial_stream_ended(bearer *b)
{
    tf_dial_view view = view_of(b);
    tf_dial_lost(&b->dial.policy, &view);
}

void bearer_dial_verdict(bearer *b, const tf_link_event *event)
{
    tf_dial_view view = view_of(b);
    if (event->route == TF_ROUTE_DATAGRAM) {
        bearer_datagram_verdict(b, event->verdict);
    }
    (void)tf_dial_verdict(&b->dial.policy, &view, event);
    if (event->verdict == TF_VERDICT_DOWN && b->all->uplinks.metered != 0 && !bearer_is_online(b)) {
        hurry_dials(b);
    }
}

void bearer_dial_session_over(bearer *b)
{
    bearer_dial *d = &b->dial;
    tf_dial_view view = view_of(b);
    view.link = NULL;
    d->rehandshake_at = TF_NEVER;
    d->reopen_at = TF_NEVER;
    d->reopens = 0;
    tf_dial_lost(&d->policy, &view);
}

/* -- HELLO and WELCOME --------------------------------------------------------------------------------------------- */

static void make_hello(const bearer_side *side, tf_hello *hello)
{
    tf_hello_init(hello);
    tf_offer *offer = &hello->offer;
    offer->features = TF_FEATURE_REVOKE | TF_FEATURE_BATCH | TF_FEATURE_FLOWS | TF_FEATURE_PARTS;
    offer->routes = (side->routes & TF_ROUTES_DATAGRAM) != 0 ? TF_ROUTES_BOTH : TF_ROUTES_STREAM;
    offer->data = (tf_data_routes){side->routes, side->routes};
    while (offer->datagram.connection_id == 0) {
        offer->datagram.connection_id = tf_rand_u64(side->rand);
    }
    offer->limits.max_in_flight = tf_hub_max_in_flight(side->hub);
    offer->limits.max_message = side->max_message;
    offer->limits.window_bytes = side->window_bytes;
    offer->limits.window_segments = side->window_segments;
    offer->keepalive_ms = (uint32_t)(side->keepalive / TF_MS);
    offer->instance = side->instance;
}

static tf_negotiate_session state_of(const bearer *b, unsigned end, unsigned id)
{
    const bearer_session *s = b->ends[end].session;
    const bearer *leg = bearer_leg_of(b, end, id);
    if (s->conn == NULL) {
        return (tf_negotiate_session){0};
    }
    const tf_link *link = tf_conn_link(s->conn);
    return (tf_negotiate_session){.resumable = true,
                                  .session = s->agreed.session,
                                  .attempt = s->agreed.leg.attempt,
                                  .last_generation = leg != NULL ? leg->ends[end].agreed.generation : 0,
                                  .last_counter = leg != NULL ? leg->ends[end].agreed.leg.counter : 0,
                                  .receive_next = tf_link_next_expected(link),
                                  .send_floor = tf_link_send_floor(link),
                                  .send_next = tf_link_send_next(link)};
}

static void write_hello(bearer *b)
{
    const bearer_end *e = &b->ends[0];
    make_hello(e->side, &b->dial.hello);
    b->dial.hello.offer.features |= tf_negotiate_standby_features(e->side->standby);
    b->dial.hello.offer.leg = bearer_leg_offer(b);
    b->dial.hello_state = state_of(b, 0, b->dial.hello.offer.leg.id);
    if (e->session->conn != NULL) {
        b->dial.hello.offer.resume = (tf_resume){true, e->session->agreed.session, b->dial.hello_state.receive_next};
    }
}

/* The session that is agreed on: the one that there is, or a new one. */
static void begin_or_resume(bearer *b, unsigned end, const tf_agreed *agreed)
{
    bearer_end *e = &b->ends[end];
    if (e->session->agreed.session == agreed->session) {
        tf_err err =
            agreed->resumed ? tf_link_resume(tf_conn_link(e->session->conn), bearer_now(b), agreed->peer_next) : TF_OK;
        if (err != TF_OK) {
            bearer_fault(b, end, tf_err_text(err));
        }
        return;
    }
    if (e->session->conn != NULL) {
        bearer_close(b, end, TF_CLOSE_NORMAL, end == 0 ? "the peer has forgotten this session"
                                                       : "a new session replaces this one");
    }
    bearer_begin(b, end, agreed);
}

static void write_welcome(bearer *b, const tf_welcome *welcome)
{
    uint8_t payload[4096];
    uint8_t buf[sizeof(payload) + TF_FRAME_HEADER];
    size_t len = 0;
    tf_writer w;
    tf_err err = tf_welcome_encode(welcome, payload, sizeof(payload), &len);
    tf_frame frame = {.type = TF_FRAME_WELCOME, .u.payload = tf_slice_of(payload, len)};
    tf_wr_init(&w, buf, sizeof(buf));
    if (err != TF_OK || !tf_frame_write(&w, &frame) || net_room(b->net, 1) < tf_wr_len(&w)) {
        bearer_fault(b, 1, "WELCOME cannot be written");
        return;
    }
    net_write(b->net, 1, tf_slice_of(buf, tf_wr_len(&w)));
}

/* The only stream of the net from now on; of one before, nothing more arrives. */
static void open_stream(bearer *b)
{
    static const size_t nothing[NET_ENDS] = {0, 0};
    if (net_is_open(b->net)) {
        const tf_time learns[NET_ENDS] = {bearer_delay(b, 1), 0};
        net_cut(b->net, nothing, learns);
    }
    b->stream_id++;
    net_open(b->net, b->stream_id);
}

/* The HELLO has come. False: it is refused. */
static bool answer(bearer *b, const tf_hello *theirs)
{
    bearer_end *e = &b->ends[1];
    tf_hello ours;
    tf_welcome welcome;
    tf_agreed agreed;
    bool known = e->session->conn != NULL && e->session->agreed.peer_instance == theirs->offer.instance;
    if (!known && !bearer_has_room_for_instance(b)) {
        return false;
    }
    tf_negotiate_session state = known ? state_of(b, 1, theirs->offer.leg.id) : (tf_negotiate_session){0};
    state.new_session = b->all->session + 1;
    make_hello(e->side, &ours);
    ours.offer.features |= tf_negotiate_standby_features(TF_ROUTES_BOTH);
    ours.offer.leg.present = true;
    tf_err err = tf_negotiate_answer(theirs, &ours, &state, &welcome, &agreed);
    if (err != TF_OK) {
        b->all->stats.late_hellos += err == TF_ERR_PEER_REPLAY ? 1 : 0;
        return false;
    }
    b->all->stats.joins += agreed.joined ? 1 : 0;
    if (e->session->conn != NULL && !known) {
        bearer_set_aside(b);
    }
    begin_or_resume(b, 1, &agreed);
    b->all->session = agreed.session;
    open_stream(b);
    write_welcome(b, &welcome);
    bearer_adopt(b, 1, &agreed);
    return true;
}

static void plan_rehandshake(bearer *b)
{
    tf_time early = tf_rand_u64(b->ends[0].side->rand) % (TF_REHANDSHAKE_AGE / 10 + 1);
    b->dial.rehandshake_at = tf_time_add(bearer_now(b), TF_REHANDSHAKE_AGE - early);
}

static void welcomed(bearer *b, const tf_agreed *agreed)
{
    bearer_dial *d = &b->dial;
    bearer_end *e = &b->ends[0];
    tf_negotiated outcome = tf_negotiate_outcome(agreed, b->all->attempt, e->session->agreed.session);
    if (outcome == TF_NEGOTIATED_LATE) {
        bearer_dial_failed(b);
        return;
    }
    begin_or_resume(b, 0, agreed);
    bearer_bytes rest = d->in;
    d->in = e->in;
    d->in.len = 0;
    e->in = rest;
    d->state = DIAL_WAITING;
    tf_dial_joined(&d->policy, bearer_now(b), false);
    plan_rehandshake(b);
    bearer_adopt(b, 0, agreed);
    bearer_find_datagram(b);
    b->all->legs_known = true;
    if (outcome == TF_NEGOTIATED_NEW) {
        b->all->attempt++;
        hurry_dials(b);
    }
}

void bearer_dial_answered(bearer *b)
{
    bearer_dial *d = &b->dial;
    tf_reader r;
    tf_frame frame;
    tf_welcome welcome;
    tf_agreed agreed;
    tf_rd_init(&r, tf_slice_of(d->in.data, d->in.len));
    tf_err err = tf_frame_read(&r, &frame);
    if (err == TF_ERR_AGAIN) {
        return;
    }
    if (err == TF_OK) {
        err = frame.type == TF_FRAME_WELCOME ? tf_welcome_decode(&welcome, frame.u.payload) : TF_ERR_PEER_STATE;
    }
    if (d->hello_state.resumable &&
        b->ends[0].session->agreed.session == d->hello_state.session) { /* more went out meanwhile */
        d->hello_state.send_next = tf_link_send_next(tf_conn_link(bearer_conn(b, 0)));
    }
    if (err == TF_OK) {
        err = tf_negotiate_accept(&d->hello, &welcome, &d->hello_state, &agreed);
    }
    if (err != TF_OK) {
        bearer_fault(b, 0, tf_err_text(err));
        return;
    }
    size_t left = tf_rd_left(&r);
    memmove(d->in.data, d->in.data + (d->in.len - left), left);
    d->in.len = left;
    welcomed(b, &agreed);
}

/* -- the trips ----------------------------------------------------------------------------------------------------- */

/* Whose process has to go on at the end of a trip; what the kernels do alone goes on in a pause. */
static bool waits_for_process(const bearer *b)
{
    const bearer_dial *d = &b->dial;
    if (d->trip == TRIP_CONNECT || !d->departed) {
        return false;
    }
    return b->ends[d->trip % 2 == 0 ? 1 : 0].side->paused;
}

static void depart(bearer *b)
{
    bearer_dial *d = &b->dial;
    unsigned from = d->trip % 2;
    const net_pipe *pipe = net_pipe_of(b->net, from);
    tf_time again = d->trip <= TRIP_CONNECT + 1 ? AGAIN_CONNECT : AGAIN;
    unsigned of = pipe->of == 0 ? 1000 : pipe->of;
    bool lost = pipe->loss > 0 && tf_test_random_chance(net_random(b->net), pipe->loss, of);
    d->departed = !pipe->hole && !lost && !b->ends[1].side->dark;
    d->at = tf_time_add(bearer_now(b), d->departed ? bearer_delay(b, from) : again);
}

/* What happens at the acceptor at the end of a trip. */
static void at_acceptor(bearer *b)
{
    bearer_dial *d = &b->dial;
    const bearer_side *side = b->ends[1].side;
    if (d->trip == TRIP_CONNECT) {
        d->accepted = side->instance;
        d->refused = d->refused || b->closed;
    }
    d->refused =
        d->refused || (b->portal && d->trip != TRIP_CONNECT) || side->hub == NULL || side->instance != d->accepted;
    if (d->trip == TRIP_HELLO && !d->refused) {
        d->refused = !answer(b, &d->hello);
        d->state = d->refused ? DIAL_TRIPS : DIAL_ANSWER;
        d->stream_id = b->stream_id;
    }
}

/* What happens at the dialler. */
static void at_dialler(bearer *b)
{
    if (b->dial.refused || (b->dial.trip + 1 == TRIP_HELLO && !bearer_take_turn(b))) {
        bearer_dial_failed(b);
    } else if (b->dial.trip + 1 == TRIP_HELLO && !keep_stream(b)) {
        tf_dial_view view = view_of(b);
        tf_time rtt = tf_time_min(bearer_delay(b, 0) + bearer_delay(b, 1), view.now - b->dial.policy.began_at);
        b->dial.limit_at = view.now + tf_dial_hello(&b->dial.policy, &view, rtt, bearer_has_uplinks(b));
        write_hello(b);
    }
}

static void make_trip(bearer *b)
{
    bearer_dial *d = &b->dial;
    if (!d->departed) {
        depart(b);
        return;
    }
    if (d->trip % 2 == 0) {
        at_acceptor(b);
    } else {
        at_dialler(b);
    }
    if (d->state == DIAL_TRIPS) {
        d->trip++;
        d->departed = false;
        depart(b);
    }
}

static void deliver_stray(bearer *b)
{
    const bearer_side *side = b->ends[1].side;
    bool passes = !net_pipe_of(b->net, 0)->hole && !b->portal;
    b->dial.stray_at = TF_NEVER;
    if (passes && side->hub != NULL && !side->paused && side->instance == b->dial.stray_to &&
        answer(b, &b->dial.stray)) {
        net_finish(b->net, 0);
    }
}

void bearer_dial_tick(bearer *b)
{
    bearer_dial *d = &b->dial;
    tf_time now = bearer_now(b);
    if (b->ends[0].side->paused) {
        return;
    }
    if (d->rehandshake_at <= now) {
        d->rehandshake_at = TF_NEVER;
        bearer_new_generation(b);
    }
    if (d->stray_at <= now) {
        deliver_stray(b);
    }
    if (d->reopen_at <= now) {
        bearer_reopen(b);
    }
    if (d->state == DIAL_WAITING && d->policy.at <= now && !b->absent) {
        begin_dial(b);
    }
    if (d->state == DIAL_TRIPS && d->at <= now && !waits_for_process(b)) {
        make_trip(b);
    }
    if ((d->state == DIAL_TRIPS || d->state == DIAL_ANSWER) && d->limit_at <= now) {
        bearer_dial_failed(b);
    }
}

tf_time bearer_dial_deadline(const bearer *b)
{
    const bearer_dial *d = &b->dial;
    tf_time at = tf_time_min(d->stray_at, tf_time_min(d->rehandshake_at, d->reopen_at));
    if (b->ends[0].side->paused) {
        return TF_NEVER;
    }
    switch (d->state) {
    case DIAL_OFF:
        return TF_NEVER;
    case DIAL_WAITING:
        return b->absent ? at : tf_time_min(at, d->policy.at);
    case DIAL_TRIPS:
        return tf_time_min(at, waits_for_process(b) ? d->limit_at : tf_time_min(d->at, d->limit_at));
    case DIAL_ANSWER:
        return tf_time_min(at, d->limit_at);
    }
    TF_UNREACHABLE();
}
