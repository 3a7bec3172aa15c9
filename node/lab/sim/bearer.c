/* A bearer: the sessions of its two ends, and its turn. */
#include "node/lab/sim/bearer.h"

#include <stdio.h>
#include <stdlib.h>

#include "node/lab/sim/bearer_internal.h"

/* -- helpers ------------------------------------------------------------------------------------------------------- */

void *bearer_must(void *memory)
{
    if (memory == NULL) {
        (void)fprintf(stderr, "sim/bearer: out of memory\n");
        abort();
    }
    return memory;
}

tf_time bearer_now(const bearer *b)
{
    return net_now(b->net);
}

tf_time bearer_delay(bearer *b, unsigned from)
{
    return net_pipe_of(b->net, from)->delay;
}

void bearer_touch(bearer *b, unsigned end)
{
    if (b->ends[end].session->conn != NULL) {
        tf_hub_touch(tf_hub_rpc(b->ends[end].side->hub), b->ends[end].session->conn);
    }
}

void bearer_fault(bearer *b, unsigned end, const char *what)
{
    b->all->handlers.fault(b->all->handlers.ctx, b->all->first, end, what);
}

void bearer_append(bearer_bytes *to, tf_slice bytes)
{
    if (bytes.len == 0) {
        return;
    }
    if (to->len + bytes.len > to->room) {
        to->room = 2 * to->room + bytes.len;
        to->data = bearer_must(realloc(to->data, to->room));
    }
    memcpy(to->data + to->len, bytes.data, bytes.len);
    to->len += bytes.len;
}

static void tell(bearer *b, unsigned end, bearer_event_type type, const char *why)
{
    net_mix(b->net, (uint64_t)type * NET_ENDS + end);
    if (b->all->handlers.event != NULL) {
        b->all->handlers.event(b->all->handlers.ctx, b->all->first, end, type, why);
    }
}

/* -- sessions ------------------------------------------------------------------------------------------------------ */

static tf_session_limits session_limits(const tf_peer_limits *limits)
{
    return (tf_session_limits){limits->max_message, limits->max_refs, limits->max_promises, limits->max_results};
}

/* As node/runtime/connection has it. */
static tf_conn_config conn_config(bearer *b, unsigned end, const tf_agreed *agreed)
{
    const bearer_side *own = b->ends[end].side;
    const bearer_side *peer = b->ends[1 - end].side;
    return (tf_conn_config){
        .link = {.mem = own->mem,
                 .rand = own->rand,
                 .dedup = own->dedup,
                 .peer = peer->id,
                 .peer_instance = agreed->peer_instance,
                 .session = agreed->session,
                 .routes = agreed->routes,
                 .send_data = agreed->send_routes,
                 .recv_data = agreed->receive_routes,
                 .standby = own->standby != 0 ? own->standby : tf_negotiate_standby(agreed->features),
                 .copies = agreed->leg.copies,
                 .bond = agreed->leg.bond,
                 .max_delay = agreed->leg.max_delay_ms * TF_MS,
                 .flows = (agreed->features & TF_FEATURE_FLOWS) != 0,
                 .recv_window_segments = agreed->own_limits.window_segments,
                 .recv_window_bytes = agreed->own_limits.window_bytes,
                 .send_window_segments = agreed->peer_limits.window_segments,
                 .send_window_bytes = agreed->peer_limits.window_bytes,
                 .recv_max_message = agreed->own_limits.max_message,
                 .sparse = agreed->sparse,
                 .keepalive = agreed->keepalive,
                 .peer_keepalive = agreed->peer_keepalive},
        .session = {.side = agreed->dialler ? TF_SIDE_DIALLER : TF_SIDE_ACCEPTOR,
                    .local = session_limits(&agreed->own_limits),
                    .remote = session_limits(&agreed->peer_limits),
                    .refs = tf_hub_refs(own->hub),
                    .root = tf_hub_root(own->hub),
                    .without_revoke = (agreed->features & TF_FEATURE_REVOKE) == 0,
                    .sparse = agreed->sparse,
                    .hash_key = tf_rand_u64(own->rand),
                    .mem = own->mem},
        .batches = (agreed->features & TF_FEATURE_BATCH) != 0,
        .parts_limit = agreed->own_unfinished,
        .peer_parts_limit = agreed->peer_unfinished,
        .relay = peer->is_relay,
        .peer_max_in_flight = agreed->peer_limits.max_in_flight,
        .owner = b->all->first,
        .mem = own->mem,
    };
}

void bearer_begin(bearer *b, unsigned end, const tf_agreed *agreed)
{
    bearer_end *e = &b->ends[end];
    tf_conn_config config = conn_config(b, end, agreed);
    tf_err err = tf_conn_new(&e->session->conn, &config, bearer_now(b));
    if (err == TF_OK) {
        e->session->agreed = *agreed;
        err = tf_hub_attach(e->side->hub, bearer_now(b), e->session->conn);
    }
    if (err != TF_OK) {
        bearer_fault(b, end, tf_err_text(err));
        return;
    }
    e->session->closed = false;
    e->session->lost_since = bearer_now(b);
    e->session->timer_at = TF_NEVER;
    b->all->stats.sessions += end;
    tell(b, end, BEARER_OPENED, "");
}

static void clear_end(bearer_end *e)
{
    e->link = NULL;
    e->stream = false;
    e->broke = false;
    e->breaks_at = TF_NEVER;
    e->in.len = 0;
    memset(e->keys, 0, sizeof(e->keys));
    e->to = 0;
    e->candidate = 0;
    bearer_drop_packets(e);
}

void bearer_adopt(bearer *b, unsigned end, const tf_agreed *agreed)
{
    bearer_end *e = &b->ends[end];
    const tf_leg_config config = {.id = agreed->leg.id, .rank = agreed->leg.rank, .metered = agreed->leg.metered};
    bearer *before = bearer_leg_of(b, end, config.id);
    if (before != NULL && before != b) { /* its WELCOME was lost, and another uplink has won the race since */
        clear_end(&before->ends[end]);
    }
    if (tf_link_open_leg(tf_conn_link(e->session->conn), bearer_now(b), &config, &e->link) != TF_OK) {
        bearer_fault(b, end, "no memory for a leg");
        return;
    }
    e->agreed = *agreed;
    e->stream = true;
    e->stream_id = b->stream_id;
    e->broke = false;
    e->unheard = 0;
    e->tcp = (bearer_tcp){0};
    e->breaks_at = TF_NEVER;
    if (end == 1) {
        e->in.len = 0; /* of the stream before; the dialler's may have come with the WELCOME */
    }
    if (agreed->resumed) {
        b->all->stats.resumes += end;
        tell(b, end, BEARER_RESUMED, "");
    }
    tf_link_expect_rtt(e->link, net_pipe_of(b->net, 0)->delay + net_pipe_of(b->net, 1)->delay);
    tf_link_stream_up(e->link, bearer_now(b), agreed->generation);
    if ((agreed->routes & TF_ROUTES_DATAGRAM) != 0) {
        bearer_add_key(b, end, agreed);
    }
    bearer_take_bytes(b, end);
    bearer_touch(b, end);
}

static void clear_session(bearer *b, unsigned end)
{
    *b->ends[end].session = (bearer_session){.lost_since = TF_NEVER, .timer_at = TF_NEVER};
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        clear_end(&leg->ends[end]);
    }
    for (bearer *leg = b->all->first; end == 0 && leg != NULL; leg = leg->next) {
        bearer_dial_session_over(leg); /* it looks at the other legs */
    }
}

static void forget(bearer *b, unsigned end, const char *why)
{
    bearer_end *e = &b->ends[end];
    tell(b, end, BEARER_LOST, why);
    tf_hub_detach(tf_hub_rpc(e->side->hub), bearer_now(b), e->session->conn);
    tf_conn_free(e->session->conn);
    clear_session(b, end);
}

void bearer_set_aside(bearer *b)
{
    tell(b, 1, BEARER_LOST, "the peer has restarted");
    bearer_keep_older(b);
    clear_session(b, 1);
}

void bearer_over(bearer *b, unsigned end, const char *why)
{
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        if (leg->ends[end].stream && leg->ends[end].stream_id == leg->stream_id) {
            net_finish(leg->net, end);
        }
    }
    forget(b, end, why);
}

static void flush(bearer *b, unsigned end)
{
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        bearer_flush_stream(leg, end);
        bearer_flush_packets(leg, end);
    }
}

void bearer_close(bearer *b, unsigned end, tf_close_code code, const char *why)
{
    tf_link_close(tf_conn_link(bearer_conn(b, end)), bearer_now(b), code, tf_slice_str(why));
    flush(b, end);
    bearer_over(b, end, why);
}

void bearer_lose(bearer *b, unsigned end, bearer_ending how)
{
    static const size_t nothing[NET_ENDS] = {0, 0};
    static const tf_time never[NET_ENDS] = {TF_NEVER, TF_NEVER};
    bool has_session = b->ends[end].session->conn != NULL;
    switch (how) {
    case BEARER_CLOSES:
        if (has_session) {
            bearer_close(b, end, TF_CLOSE_NORMAL, "the node is shutting down");
        }
        break;
    case BEARER_KILLED:
        if (has_session) {
            bearer_over(b, end, "the node was killed");
        }
        break;
    case BEARER_VANISHES:
        for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
            net_cut(leg->net, nothing, never);
        }
        if (has_session) {
            forget(b, end, "power failure");
        }
        break;
    }
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        bearer_drop_packets(&leg->ends[end]);
        leg->ends[end].waits = false;
    }
    if (end == 1) {
        bearer_drop_older(b);
    }
}

/* -- in ------------------------------------------------------------------------------------------------------------ */

static void handle(bearer *b, const net_event *event)
{
    tf_slice bytes = tf_slice_of(event->data, event->len);
    switch (event->type) {
    case NET_PACKET:
        bearer_came_packet(b, event->end, event->generation, event->number, bytes);
        return;
    case NET_BYTES:
        bearer_came_bytes(b, event->end, event->generation, bytes);
        return;
    case NET_WRITABLE:
        if (b->ends[event->end].wants_write) {
            bearer_touch(b, event->end);
        }
        return;
    case NET_BROKEN:
        bearer_broke(b, event->end, event->generation);
        return;
    case NET_TIMER:
        return;
    }
    TF_UNREACHABLE();
}

/* What came during a pause. */
static void catch_up(bearer *b, unsigned end)
{
    bearer_end *e = &b->ends[end];
    e->waits = false;
    if (end == 0 && b->dial.state == DIAL_ANSWER) {
        bearer_dial_answered(b);
    }
    bearer_take_bytes(b, end);
    bearer_take_packets(b, end);
    if (e->broke) {
        bearer_broke(b, end, e->stream_id);
    }
}

static void tick_end(bearer *b, unsigned end)
{
    bearer_end *e = &b->ends[end];
    bearer_tick_stream(b, end);
    if (e->side->paused) {
        return;
    }
    if (e->waits) {
        catch_up(b, end);
    }
    if (e->session->conn != NULL && e->session->timer_at <= bearer_now(b)) {
        e->session->timer_at = TF_NEVER;
        tf_conn_tick(e->session->conn, bearer_now(b));
        bearer_touch(b, end);
    }
}

void bearer_move(bearer *b, tf_time now)
{
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        net_move(leg->net, now);
    }
}

void bearer_advance(bearer *b, tf_time now)
{
    net_event event;
    bearer_move(b, now);
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        while (net_next(leg->net, now, &event)) {
            handle(leg, &event);
        }
        tick_end(leg, 0);
        tick_end(leg, 1);
        bearer_dial_tick(leg);
    }
    if (!b->ends[1].side->paused) {
        bearer_tick_older(b);
    }
}

static tf_time end_deadline(const bearer *b, unsigned end)
{
    const bearer_end *e = &b->ends[end];
    tf_time at = bearer_stream_deadline(b, end);
    if (e->side->paused) {
        return at;
    }
    return e->waits ? bearer_now(b) : tf_time_min(at, e->session->timer_at);
}

tf_time bearer_deadline(const bearer *b)
{
    tf_time at = b->ends[1].side->paused ? TF_NEVER : bearer_older_deadline(b);
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        at = tf_time_min(at, tf_time_min(net_peek(leg->net), bearer_dial_deadline(leg)));
        at = tf_time_min(at, tf_time_min(end_deadline(leg, 0), end_deadline(leg, 1)));
    }
    return at;
}

/* -- out ----------------------------------------------------------------------------------------------------------- */

static void take_closed(bearer *b, unsigned end, const tf_link_event *event)
{
    char text[TF_CLOSE_REASON_MAX + 64];
    int shown = event->reason.len < TF_CLOSE_REASON_MAX ? (int)event->reason.len : (int)TF_CLOSE_REASON_MAX;
    b->ends[end].session->closed = true;
    if (event->code != TF_CLOSE_NORMAL && event->code != TF_CLOSE_DRAINING) {
        (void)snprintf(text, sizeof(text), "closed by the peer: %s: %.*s", tf_close_text(event->code), shown,
                       (const char *)event->reason.data);
        bearer_fault(b, end, text);
    }
}

static void take_event(bearer *b, unsigned end, const tf_link_event *event)
{
    net_mix(b->net, (uint64_t)event->type << 8 | (uint64_t)event->route << 4 | (uint64_t)event->verdict);
    switch (event->type) {
    case TF_LINK_EVENT_VERDICT:
        if (end == 0) {
            bearer_dial_verdict(b, event);
        }
        return;
    case TF_LINK_EVENT_RETIRED:
        bearer_drop_key(&b->ends[end], event->generation);
        return;
    case TF_LINK_EVENT_MOVED:
        bearer_decide_candidate(b, end, event->moved);
        return;
    case TF_LINK_EVENT_REDUNDANCY_LOST:
        if (end == 0 && event->route == TF_ROUTE_STREAM) {
            bearer_new_generation(b);
        } else if (end == 0) {
            bearer_reopen_now(b);
        }
        return;
    case TF_LINK_EVENT_CLOSED:
        take_closed(b, end, event);
        return;
    case TF_LINK_EVENT_CONFIRMED:
    case TF_LINK_EVENT_UNREACHABLE:
        return;
    }
    TF_UNREACHABLE();
}

static bool has_route(const bearer *b, unsigned end)
{
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        if (leg->ends[end].stream || bearer_datagram_is_live(leg->ends[end].link)) {
            return true;
        }
    }
    return false;
}

static void pull_end(bearer *b, unsigned end)
{
    bearer_end *e = &b->ends[end];
    tf_link_event event;
    flush(b, end);
    while (tf_link_next_event(tf_conn_link(e->session->conn), &event)) {
        bearer *leg = bearer_leg_of(b, end, event.leg);
        take_event(leg != NULL ? leg : b, end, &event);
    }
    if (e->session->closed) {
        bearer_over(b, end, "the peer has closed the session");
        return;
    }
    for (bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        bearer_check_tcp(leg, end);
    }
    e->session->lost_since = has_route(b, end) ? TF_NEVER : tf_time_min(e->session->lost_since, bearer_now(b));
    tf_time timeout_at = tf_time_add(e->session->lost_since, e->side->session_timeout);
    if (timeout_at <= bearer_now(b)) {
        bearer_over(b, end, "session timeout");
        return;
    }
    e->session->timer_at = tf_time_min(tf_conn_deadline(e->session->conn), timeout_at);
}

void bearer_pull(bearer *b, const tf_conn *conn, tf_time now)
{
    unsigned end = bearer_end_of(b, conn);
    if (b->ends[end].side->paused) {
        return;
    }
    bearer_move(b, now);
    if (b->ends[end].session->conn == conn) {
        pull_end(b, end);
    } else {
        bearer_pull_older(b, conn);
    }
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

bearer *bearer_leg_new(bearer_shared *all, uint64_t seed, bearer_side *const sides[NET_ENDS])
{
    bearer *b = bearer_must(calloc(1, sizeof(*b)));
    b->all = all;
    b->net = net_new(seed);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        b->ends[end] = (bearer_end){.side = sides[end], .session = &all->sessions[end], .breaks_at = TF_NEVER};
    }
    b->dial = (bearer_dial){
        .at = TF_NEVER, .stray_at = TF_NEVER, .rehandshake_at = TF_NEVER, .reopen_at = TF_NEVER, .address = 1};
    return b;
}

bearer *bearer_new(uint64_t seed, bearer_side *const sides[NET_ENDS], const bearer_handlers *handlers, void *user)
{
    const bearer_session none = {.lost_since = TF_NEVER, .timer_at = TF_NEVER};
    bearer_shared *all = bearer_must(malloc(sizeof(*all)));
    *all = (bearer_shared){.handlers = *handlers, .user = user, .sessions = {none, none}};
    all->first = bearer_leg_new(all, seed, sides);
    return all->first;
}

void bearer_free(bearer *b)
{
    if (b == NULL) {
        return;
    }
    bearer_shared *all = b->all;
    TF_ASSERT(all->sessions[0].conn == NULL && all->sessions[1].conn == NULL);
    while (all->first != NULL) {
        bearer *leg = all->first;
        all->first = leg->next;
        for (unsigned end = 0; end < NET_ENDS; end++) {
            bearer_drop_packets(&leg->ends[end]);
            free(leg->ends[end].in.data);
        }
        free(leg->dial.in.data);
        net_free(leg->net);
        free(leg);
    }
    free(all);
}

void *bearer_user(const bearer *b)
{
    return b->all->user;
}

net *bearer_net(bearer *b)
{
    return b->net;
}

void bearer_set_closed(bearer *b, bool closed)
{
    b->closed = closed;
}

tf_conn *bearer_conn(const bearer *b, unsigned end)
{
    return b->ends[end].session->conn;
}

tf_link *bearer_link(const bearer *b, unsigned end)
{
    return b->ends[end].link;
}

unsigned bearer_end_of(const bearer *b, const tf_conn *conn)
{
    return b->ends[0].session->conn == conn ? 0 : 1;
}

bool bearer_is_carrying(const bearer *b)
{
    const bearer_session *ends = b->all->sessions;
    return ends[0].conn != NULL && ends[1].conn != NULL && ends[0].agreed.session == ends[1].agreed.session &&
           tf_link_is_carrying(tf_conn_link(ends[0].conn)) && tf_link_is_carrying(tf_conn_link(ends[1].conn));
}

void bearer_get_stats(const bearer *b, bearer_stats *out)
{
    *out = b->all->stats;
    out->older = b->all->older_count;
}

uint64_t bearer_written(const bearer *b)
{
    uint64_t written = b->all->vain_bytes;
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        written += net_written(leg->net, 0) + net_written(leg->net, 1) + net_sent(leg->net, 0) + net_sent(leg->net, 1);
    }
    return written;
}

uint64_t bearer_trace(const bearer *b)
{
    uint64_t trace = 0;
    for (const bearer *leg = b->all->first; leg != NULL; leg = leg->next) {
        trace = 31 * trace + net_trace(leg->net);
    }
    return trace;
}
