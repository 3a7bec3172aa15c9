/* Two links over several uplinks in virtual time: which uplinks carry when one is alive but poor. Every test runs in
 * both directions. */
#include <inttypes.h>

#include "dedup/replay.h"
#include "node/lab/sim/net.h"
#include "paths/link_quality.h"
#include "paths/plan/reason.h"
#include "tests/support/check_main.h"

#define STEP (5 * TF_MS)
#define KBIT UINT64_C(125) /* bytes a second */
#define MBIT (1000 * KBIT)
#define VIDEO_SIZE 1316u
#define VIDEO_SPACING (TF_SECOND / 190)

typedef struct uplink {
    net *net;
    tf_link *legs[NET_ENDS];
    tf_replay replay[NET_ENDS];
    uint8_t in[NET_ENDS][4 * TF_STREAM_RECORD]; /* stream bytes that are no whole frame yet */
    size_t in_len[NET_ENDS];
    unsigned openings; /* how often it has gained a slot at the sender */
    bool open;
} uplink;

/* Messages, or datagrams of a flow, at a steady rate. Each holds the time at which it was due. */
typedef struct source {
    size_t size; /* 0: none */
    tf_time spacing;
    tf_time due;
    uint64_t offered;
    uint64_t arrived;
    tf_time worst;
} source;

typedef struct world {
    uplink uplinks[TF_LEGS_MAX];
    unsigned count;
    unsigned from;
    tf_time now;
    tf_test_random random;
    source messages;
    source video;
    bool echoes; /* each message is answered by one of its size */
    bool backlog[NET_ENDS];
    bool uses_bulk; /* for the backlog */
    uint64_t bulk_arrived;
    bool was_poor; /* the first uplink, at any time */
} world;

typedef struct setup {
    unsigned count;
    bool metered; /* the last uplink */
    tf_time max_delay;
    unsigned copies; /* 0: two */
    bool bond;
    bool bulk;
    bool circuits; /* the legs are circuits over one uplink */
    bool dialled;  /* except for the first */
} setup;

static world w;

static void set_path(unsigned index, uint64_t rate, tf_time rtt)
{
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net *n = w.uplinks[index].net;
        net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = rtt / 2;
        *net_bottleneck_of(n, end) = (net_bottleneck){.rate = rate, .queue = 150000};
    }
}

static tf_link *new_link(const setup *s, unsigned end)
{
    tf_link *link = NULL;
    const tf_link_config config = {.mem = tf_test_mem(),
                                   .rand = &w.random.rand,
                                   .peer.bytes = {(uint8_t)end},
                                   .session = 1,
                                   .routes = TF_ROUTES_BOTH,
                                   .send_data = TF_ROUTES_BOTH,
                                   .recv_data = TF_ROUTES_BOTH,
                                   .copies = s->copies != 0 ? s->copies : 2,
                                   .recv_window_segments = TF_WINDOW_SEGMENTS,
                                   .recv_window_bytes = TF_WINDOW_BYTES,
                                   .send_window_segments = TF_WINDOW_SEGMENTS,
                                   .send_window_bytes = TF_WINDOW_BYTES,
                                   .recv_max_message = TF_MESSAGE_MAX,
                                   .keepalive = 60 * TF_SECOND,
                                   .peer_keepalive = 60 * TF_SECOND,
                                   .sparse = true,
                                   .flows = true,
                                   .bond = s->bond,
                                   .bulk = s->bulk,
                                   .max_delay = s->max_delay};
    ck_assert_int_eq(tf_link_new(&link, &config, w.now), TF_OK);
    return link;
}

/* -- driving the links --------------------------------------------------------------------------------------------- */

static void require(bool holds, const char *what)
{
    if (!holds) { /* ck_assert would cost a system call at each step */
        ck_abort_msg("%s", what);
    }
}

static void pull(uplink *u, unsigned end)
{
    uint8_t buf[TF_STREAM_RECORD];
    tf_link_packet packet;
    size_t len = 0;
    tf_link_stream_shares_path(u->legs[end], w.now);
    do {
        size_t room = net_room(u->net, end);
        len = tf_link_pull_stream(u->legs[end], w.now, buf, room < sizeof(buf) ? room : sizeof(buf));
        if (len > 0) {
            net_write(u->net, end, tf_slice_of(buf, len));
        }
    } while (len > 0);
    while (tf_link_pull_packet(u->legs[end], w.now, buf, sizeof(buf), &packet)) {
        net_send(u->net, end, packet.generation, packet.number, tf_slice_of(buf, packet.len));
    }
}

static void feed(uplink *u, const net_event *e)
{
    tf_link *leg = u->legs[e->end];
    if (e->type == NET_PACKET && tf_replay_check(&u->replay[e->end], e->number) == TF_REPLAY_NEW) {
        tf_replay_commit(&u->replay[e->end], e->number);
        require(tf_link_recv_packet(leg, w.now, 1, e->number, tf_slice_of(e->data, e->len)) == TF_OK, "bad packet");
    } else if (e->type == NET_BYTES) {
        uint8_t *in = u->in[e->end];
        size_t len = u->in_len[e->end] + e->len;
        size_t used = 0;
        require(len <= sizeof(u->in[0]), "no room for stream bytes");
        memcpy(in + u->in_len[e->end], e->data, e->len);
        require(tf_link_recv_stream(leg, w.now, tf_slice_of(in, len), &used) == TF_OK, "bad frame");
        memmove(in, in + used, len - used);
        u->in_len[e->end] = len - used;
    }
}

static void arrive(source *s, const uint8_t *data)
{
    tf_time due = 0;
    memcpy(&due, data, sizeof(due));
    s->arrived += due != 0 ? 1 : 0;
    s->worst = due != 0 ? tf_time_max(s->worst, w.now - due) : s->worst;
}

static void receive(tf_link *link, unsigned end)
{
    static const uint8_t echo[4000];
    tf_slice message;
    tf_route via;
    tf_link_event event;
    while (tf_link_next_message(link, &message, &via)) {
        arrive(&w.messages, message.data);
        if (w.echoes && end != w.from) {
            require(tf_link_send(link, w.now, tf_slice_of(echo, message.len)) == TF_OK, "echo refused");
        }
    }
    while (tf_link_next_bulk(link, &message)) {
        w.bulk_arrived += message.len;
    }
    for (tf_flow_datagram *d = tf_link_flow_next(link); d != NULL; d = tf_link_flow_next(link)) {
        arrive(&w.video, d->data);
        tf_flow_datagram_unref(d);
    }
    while (tf_link_next_event(link, &event)) {
    }
}

/* Like the scheduler, it holds messages back while the link has no budget. */
static void send_due(tf_link *link, unsigned end)
{
    uint8_t body[4000] = {0};
    source *m = &w.messages;
    for (; end == w.from && m->size > 0 && m->due <= w.now && tf_link_budget_left(link) > 0; m->due += m->spacing) {
        memcpy(body, &m->due, sizeof(m->due));
        require(tf_link_send(link, w.now, tf_slice_of(body, m->size)) == TF_OK, "message refused");
    }
    for (source *v = &w.video; end == w.from && v->size > 0 && v->due <= w.now; v->due += v->spacing) {
        memcpy(body, &v->due, sizeof(v->due));
        tf_link_flow_send(link, w.now, 1, tf_flow_datagram_new(tf_test_mem(), w.now, tf_slice_of(body, v->size)));
        v->offered++;
    }
    memset(body, 0, sizeof(m->due));
    while (w.backlog[end] && tf_link_budget_left(link) > 0) {
        tf_slice piece = tf_slice_of(body, TF_PIECE_MIN);
        tf_err err = w.uses_bulk ? tf_link_send_bulk(link, w.now, piece) : tf_link_send(link, w.now, piece);
        require(err == TF_OK, "backlog refused");
    }
}

static bool carries(unsigned index)
{
    const tf_link *leg = w.uplinks[index].legs[w.from];
    return tf_link_has_slot(leg, TF_ROUTE_STREAM) || tf_link_has_slot(leg, TF_ROUTE_DATAGRAM);
}

static void step(void)
{
    net_event event;
    w.now += STEP;
    for (uplink *u = w.uplinks; u < w.uplinks + w.count; u++) {
        while (net_next(u->net, w.now, &event)) {
            feed(u, &event);
        }
    }
    for (unsigned end = 0; end < NET_ENDS; end++) {
        tf_link *link = w.uplinks[0].legs[end];
        if (tf_link_deadline(link) <= w.now) {
            tf_link_tick(link, w.now);
            require(tf_link_deadline(link) > w.now, "the deadline is not in the future after a tick");
        }
        receive(link, end);
        send_due(link, end);
        for (unsigned i = 0; i < w.count; i++) {
            pull(&w.uplinks[i], end);
        }
    }
    for (unsigned i = 0; i < w.count; i++) {
        w.uplinks[i].openings += carries(i) && !w.uplinks[i].open ? 1 : 0;
        w.uplinks[i].open = carries(i);
    }
    w.was_poor = w.was_poor || tf_link_poor_reason(w.uplinks[0].legs[w.from]) != NULL;
}

static const char *reason(unsigned index)
{
    const char *text = tf_link_poor_reason(w.uplinks[index].legs[w.from]);
    return text != NULL ? text : "";
}

static void run(unsigned seconds)
{
    for (tf_time end = w.now + seconds * TF_SECOND; w.now < end;) {
        step();
    }
}

/* Starts the figures of a phase. */
static void mark(void)
{
    w.messages.worst = w.video.worst = 0;
    w.messages.arrived = w.video.arrived = w.video.offered = 0;
}

static void stop(void)
{
    for (unsigned end = 0; w.count > 0 && end < NET_ENDS; end++) {
        tf_link_free(w.uplinks[0].legs[end]);
    }
    for (unsigned i = 0; i < w.count; i++) {
        net_free(w.uplinks[i].net);
    }
    memset(&w, 0, sizeof(w));
}

/* Each uplink has 10 Mbit/s. The first has a round trip of 20 ms, the others 50 ms. */
static void start(int from, setup s)
{
    stop();
    w.now = TF_SECOND; /* as that of a new net */
    w.count = s.count;
    w.uses_bulk = s.bulk;
    w.from = (unsigned)from;
    tf_test_random_init(&w.random, 1);
    tf_link *links[NET_ENDS] = {new_link(&s, 0), new_link(&s, 1)};
    for (unsigned i = 0; i < s.count; i++) {
        uplink *u = &w.uplinks[i];
        bool is_circuit = s.circuits && !(s.dialled && i == 0);
        const tf_leg_config config = {
            .id = i, .rank = i, .metered = s.metered && i == s.count - 1, .relayed = is_circuit};
        u->net = net_new(i + 1);
        net_use_bottleneck(u->net, CONGESTION_CUBIC);
        set_path(i, 10 * MBIT, (i == 0 ? 20 : 50) * TF_MS);
        net_open(u->net, 1);
        for (unsigned end = 0; end < NET_ENDS; end++) {
            ck_assert_int_eq(tf_link_open_leg(links[end], w.now, &config, &u->legs[end]), TF_OK);
            tf_link_stream_up(u->legs[end], w.now, 1);
            if (is_circuit) {
                tf_link_set_circuit_uplink(u->legs[end], 1, false);
            } else {
                tf_link_datagram_up(u->legs[end], w.now, 1);
            }
        }
    }
    run(2);
    for (unsigned i = 0; i < s.count; i++) {
        w.uplinks[i].openings = 0;
    }
}

static void send_messages(size_t size)
{
    w.messages = (source){.size = size, .spacing = 100 * TF_MS, .due = w.now};
}

static void send_video(void)
{
    w.video = (source){.size = VIDEO_SIZE, .spacing = VIDEO_SPACING, .due = w.now};
}

/* The round trip of the first `count` uplinks rises to `rtt` within 12 s. */
static void slow_down(unsigned count, tf_time rtt)
{
    for (tf_time began = w.now; w.now < began + 12 * TF_SECOND; step()) {
        for (unsigned i = 0; i < count; i++) {
            set_path(i, 10 * MBIT, 50 * TF_MS + (rtt - 50 * TF_MS) * (w.now - began) / (12 * TF_SECOND));
        }
    }
}

/* -- tests --------------------------------------------------------------------------------------------------------- */

static const setup wifi_and_lte = {.count = 2, .metered = true, .max_delay = 300 * TF_MS};

static void assert_video_is_whole(void)
{
    ck_assert_uint_ge(w.video.arrived + 10, w.video.offered);
    ck_assert_uint_lt(w.video.worst, 100 * TF_MS);
}

START_TEST(metered_uplink_carries_a_flow_while_wifi_is_too_narrow)
{
    start(_i, wifi_and_lte);
    send_video();
    run(2);
    ck_assert(!carries(1));
    set_path(0, 500 * KBIT, 20 * TF_MS);
    run(5);
    mark();
    run(6);
    ck_assert_str_ne(reason(0), "");
    assert_video_is_whole();
    set_path(0, 10 * MBIT, 20 * TF_MS);
    run(9);
    assert_video_is_whole();
    ck_assert(!carries(1));
    ck_assert_uint_eq(w.uplinks[1].openings, 1);
}
END_TEST

START_TEST(metered_uplink_carries_a_flow_that_wifi_loses)
{
    for (unsigned percent = 3; percent <= 25; percent += 22) {
        start(_i, wifi_and_lte);
        net_pipe_of(w.uplinks[0].net, w.from)->hole = true;
        net_path_of(w.uplinks[0].net, w.from)->loss = 10 * percent;
        w.video = (source){.size = 200, .spacing = 20 * TF_MS, .due = w.now};
        run(8);
        mark();
        run(8);
        ck_assert_str_eq(reason(0), percent > 10 ? "flows" : "");
        ck_assert_int_eq(carries(1), percent > 10);
        ck_assert_uint_ge(w.video.arrived * 100, w.video.offered * 94);
    }
}
END_TEST

START_TEST(metered_uplink_carries_steady_traffic_that_wifi_no_longer_can)
{
    start(_i, wifi_and_lte);
    send_messages(4000);
    run(5);
    set_path(0, 200 * KBIT, 20 * TF_MS);
    run(8);
    mark();
    run(20);
    ck_assert_str_eq(reason(0), "rate");
    ck_assert_uint_ge(w.messages.arrived, 199);
    ck_assert_uint_lt(w.messages.worst, 300 * TF_MS);
    set_path(0, 500 * KBIT, 20 * TF_MS);
    run(10);
    ck_assert(!carries(1));
    ck_assert_uint_lt(w.messages.worst, TF_SECOND);
    ck_assert_uint_le(w.uplinks[1].openings, 2); /* the sudden fall first looks like a stall */
}
END_TEST

START_TEST(metered_uplink_carries_while_wifi_exceeds_max_delay)
{
    for (size_t size = 100; size <= 4000; size *= 40) {
        start(_i, wifi_and_lte);
        send_messages(size);
        run(4);
        slow_down(1, 3 * TF_SECOND);
        mark();
        run(20);
        ck_assert_str_ne(reason(0), "");
        ck_assert_uint_ge(w.messages.arrived, 199);
        set_path(0, 10 * MBIT, 20 * TF_MS);
        run(4);
        ck_assert(carries(1));
        run(12);
        ck_assert(carries(0) && !carries(1));
        ck_assert_uint_lt(w.messages.worst, 100 * TF_MS);
        ck_assert_uint_eq(w.uplinks[1].openings, 1);
    }
}
END_TEST

START_TEST(metered_uplink_stays_closed_without_max_delay)
{
    start(_i, (setup){.count = 2, .metered = true});
    send_messages(100);
    slow_down(1, TF_SECOND);
    run(10);
    ck_assert_uint_ge(w.messages.worst, 500 * TF_MS);
    ck_assert_uint_eq(w.uplinks[1].openings, 0);
}
END_TEST

START_TEST(metered_uplink_stays_closed_if_it_is_no_faster)
{
    start(_i, wifi_and_lte);
    send_messages(100);
    slow_down(2, TF_SECOND);
    run(20);
    ck_assert(carries(0) && !carries(1));
}
END_TEST

START_TEST(metered_uplink_is_measured_again_when_it_is_needed)
{
    start(_i, wifi_and_lte);
    set_path(1, 10 * MBIT, 2 * TF_SECOND);
    for (unsigned i = 0; i < 8; i++) {
        tf_link_probe(w.uplinks[1].legs[w.from], w.now);
        run(3);
    }
    ck_assert_uint_ge(tf_link_path_delay(w.uplinks[1].legs[w.from]), 2 * TF_SECOND);
    set_path(1, 10 * MBIT, 50 * TF_MS);
    send_messages(100);
    slow_down(1, TF_SECOND);
    ck_assert_str_eq(reason(0), "delay");
}
END_TEST

START_TEST(metered_uplink_carries_if_wifi_is_slow_with_traffic_both_ways)
{
    for (size_t size = 250; size <= 4000; size *= 4) {
        start(_i, wifi_and_lte);
        send_messages(size);
        w.echoes = true;
        run(4);
        slow_down(1, 2 * TF_SECOND);
        mark();
        run(30);
        ck_assert_uint_eq(w.uplinks[1].openings, 1);
        ck_assert_uint_lt(w.messages.worst, 100 * TF_MS);
    }
}
END_TEST

START_TEST(steady_traffic_of_the_peer_does_not_excuse_a_delay)
{
    start(_i, wifi_and_lte);
    send_messages(500);
    w.echoes = true;
    run(4);
    slow_down(1, 450 * TF_MS);
    run(4);
    ck_assert_str_eq(reason(0), "delay");
}
END_TEST

START_TEST(slow_wifi_returns_when_its_substitute_fails)
{
    start(_i, wifi_and_lte);
    send_messages(100);
    slow_down(1, TF_SECOND);
    ck_assert(!carries(0));
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_pipe_of(w.uplinks[1].net, end)->hole = net_path_of(w.uplinks[1].net, end)->hole = true;
    }
    mark();
    run(5);
    ck_assert_uint_ge(w.messages.arrived, 44);
    ck_assert_uint_lt(w.messages.worst, 1500 * TF_MS);
}
END_TEST

START_TEST(relapses_keep_the_substitute_longer)
{
    start(_i, wifi_and_lte);
    send_messages(100);
    for (unsigned i = 0; i < 6; i++) {
        slow_down(1, TF_SECOND);
        set_path(0, 10 * MBIT, 20 * TF_MS);
        run(8);
    }
    ck_assert_uint_ge(w.uplinks[1].openings, 1);
    ck_assert_uint_le(w.uplinks[1].openings, 3);
}
END_TEST

START_TEST(backlog_stays_off_the_metered_uplink)
{
    static const uint64_t rates[] = {128 * KBIT, 256 * KBIT, 1000 * KBIT};
    for (size_t i = 0; i < 2 * sizeof(rates) / sizeof(rates[0]); i++) {
        start(_i, wifi_and_lte);
        set_path(0, rates[i / 2], 20 * TF_MS);
        set_path(1, 256 * KBIT, 50 * TF_MS);
        w.messages = (source){.size = 100, .spacing = 500 * TF_MS, .due = w.now};
        run(5);
        w.backlog[0] = true; /* so the end that is watched sends it in one run, and receives it in the other */
        w.backlog[1] = i % 2 == 1;
        run(25);
        ck_assert_msg(!w.was_poor, "row %zu", i);
        /* until the peer's first record has arrived, its burst looks like a stall, and a small message may be copied */
        uint64_t metered = tf_link_get_capacity(w.uplinks[0].legs[w.from]).metered_sent;
        ck_assert_msg(metered < TF_SEGMENT_DATA_MAX, "row %zu: %" PRIu64 " bytes", i, metered);
    }
}
END_TEST

START_TEST(backlog_on_a_narrowing_uplink_does_not_make_it_poor)
{
    start(_i, wifi_and_lte);
    set_path(1, 256 * KBIT, 50 * TF_MS);
    set_path(0, 2 * MBIT, 20 * TF_MS);
    w.backlog[0] = true;
    run(5);
    set_path(0, 200 * KBIT, 20 * TF_MS);
    run(20);
    ck_assert(!w.was_poor);
}
END_TEST

START_TEST(backlog_that_pauses_for_max_delay_says_so)
{
    start(_i, wifi_and_lte);
    set_path(0, 2 * MBIT, 20 * TF_MS);
    w.backlog[w.from] = true;
    run(3);
    set_path(0, 2 * MBIT, 600 * TF_MS);
    bool has_paused = false;
    for (tf_time end = w.now + 10 * TF_SECOND; w.now < end && !w.was_poor; step()) {
        tf_reason shown = tf_link_reason(w.uplinks[0].legs[w.from], TF_ROUTE_STREAM);
        bool has_room = tf_link_budget_left(w.uplinks[0].legs[w.from]) > 0;
        require(has_room || shown != TF_REASON_NO_BACKLOG, "the link claims to keep up");
        has_paused = has_paused || shown == TF_REASON_PAUSED;
    }
    ck_assert(has_paused);
}
END_TEST

START_TEST(much_faster_unmetered_uplink_takes_a_slot)
{
    start(_i, (setup){.count = 3});
    send_messages(100);
    ck_assert(!carries(2));
    slow_down(2, 1400 * TF_MS);
    mark();
    run(10);
    ck_assert_str_eq(reason(0), "slower");
    ck_assert(carries(0) && !carries(1) && carries(2));
    set_path(0, 10 * MBIT, 20 * TF_MS);
    set_path(1, 10 * MBIT, 150 * TF_MS);
    run(12);
    ck_assert(carries(0) && carries(1) && !carries(2));
    ck_assert_uint_lt(w.messages.worst, 50 * TF_MS);
    ck_assert_uint_eq(w.uplinks[2].openings, 1);
}
END_TEST

START_TEST(much_faster_uplink_takes_over_a_backlog)
{
    start(_i, (setup){.count = 2, .copies = 1});
    set_path(1, 256 * KBIT, 50 * TF_MS);
    w.backlog[w.from] = true;
    for (tf_time rtt = 50 * TF_MS; rtt <= 1500 * TF_MS; rtt += 50 * TF_MS) {
        set_path(0, 500 * KBIT, rtt);
        run(1);
    }
    run(10);
    ck_assert_str_eq(reason(0), "slower");
    ck_assert(!carries(0) && carries(1));
}
END_TEST

START_TEST(wifi_is_trusted_again_after_an_outage)
{
    start(_i, wifi_and_lte);
    send_messages(100);
    slow_down(1, TF_SECOND);
    ck_assert_str_eq(reason(0), "delay");
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_pipe_of(w.uplinks[0].net, end)->hole = net_path_of(w.uplinks[0].net, end)->hole = true;
    }
    run(30);
    ck_assert_str_eq(reason(0), "");
}
END_TEST

START_TEST(unmetered_uplink_carries_a_flow_that_the_first_cannot)
{
    start(_i, (setup){.count = 2, .copies = 1});
    set_path(0, 500 * KBIT, 20 * TF_MS);
    send_video();
    run(5);
    mark();
    run(3);
    assert_video_is_whole();
}
END_TEST

START_TEST(bond_gives_every_unmetered_uplink_a_slot_unless_it_is_late)
{
    for (tf_time limit = 0; limit <= 300 * TF_MS; limit += 300 * TF_MS) {
        start(_i, (setup){.count = 4, .metered = true, .bond = true, .max_delay = limit});
        send_messages(100);
        ck_assert(carries(0) && carries(1) && carries(2));
        slow_down(1, TF_SECOND);
        ck_assert_int_eq(carries(0), limit == 0);
        ck_assert(carries(1) && carries(2));
        ck_assert_uint_eq(w.uplinks[3].openings, 0);
    }
}
END_TEST

START_TEST(occasional_large_messages_of_the_peer_do_not_excuse_a_delay)
{
    start(_i, wifi_and_lte);
    set_path(0, 10 * MBIT, 450 * TF_MS);
    w.messages = (source){.size = 500, .spacing = 500 * TF_MS, .due = w.now};
    w.echoes = true;
    run(12);
    ck_assert_str_eq(reason(0), "delay");
}
END_TEST

START_TEST(delay_is_confirmed_between_rare_messages)
{
    start(_i, wifi_and_lte);
    w.messages = (source){.size = 100, .spacing = 10 * TF_SECOND, .due = w.now};
    w.echoes = true;
    set_path(0, 10 * MBIT, 250 * TF_MS);
    run(39);
    set_path(0, 10 * MBIT, 400 * TF_MS);
    run(17);
    ck_assert_str_eq(reason(0), "delay");
}
END_TEST

START_TEST(bonded_uplinks_that_keep_up_together_are_not_poor)
{
    start(_i, (setup){.count = 2, .bond = true});
    send_messages(4000);
    run(5);
    set_path(0, 200 * KBIT, 20 * TF_MS);
    run(10);
    ck_assert(!w.was_poor);
}
END_TEST

START_TEST(dip_that_stays_within_max_delay_does_not_make_wifi_poor)
{
    start(_i, (setup){.count = 2, .metered = true, .max_delay = 4 * TF_SECOND});
    send_messages(4000);
    run(5);
    set_path(0, 200 * KBIT, 20 * TF_MS);
    run(5);
    ck_assert(!w.was_poor);
}
END_TEST

START_TEST(burst_does_not_count_as_steady_traffic)
{
    start(_i, wifi_and_lte);
    send_messages(100);
    run(4);
    w.messages.size = 4000;
    run(1);
    w.messages.size = 100;
    set_path(0, 200 * KBIT, 20 * TF_MS);
    w.backlog[w.from] = true;
    run(8);
    ck_assert(!w.was_poor);
}
END_TEST

START_TEST(uplink_that_rests_during_a_backlog_is_not_poor)
{
    start(_i, (setup){.count = 2, .bulk = true});
    set_path(0, MBIT, 20 * TF_MS);
    set_path(1, 2 * MBIT, 50 * TF_MS);
    send_messages(2000);
    run(5);
    send_messages(100);
    w.backlog[w.from] = true;
    run(12);
    ck_assert(!w.was_poor);
}
END_TEST

START_TEST(inflated_round_trip_does_not_delay_a_failover)
{
    start(_i, (setup){.count = 2, .metered = true});
    send_messages(100);
    slow_down(1, 5 * TF_SECOND);
    run(5);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_pipe_of(w.uplinks[0].net, end)->hole = net_path_of(w.uplinks[0].net, end)->hole = true;
    }
    run(5);
    ck_assert(carries(1));
}
END_TEST

/* Two circuits leave by one uplink. The paths stand for their relays. */
START_TEST(slow_relay_does_not_limit_a_backlog_over_two_circuits)
{
    start(_i, (setup){.count = 2, .bulk = true, .circuits = true});
    set_path(0, 256 * KBIT, 20 * TF_MS);
    set_path(1, 128 * KBIT, 50 * TF_MS);
    w.backlog[w.from] = true;
    run(3);
    set_path(1, 2 * MBIT, 50 * TF_MS);
    run(6);
    w.bulk_arrived = 0;
    run(6);
    ck_assert_uint_gt(w.bulk_arrived / 6, 1800 * KBIT);
}
END_TEST

START_TEST(resting_circuit_repeats_the_flow_that_a_lost_relay_held)
{
    start(_i, (setup){.count = 2, .circuits = true});
    for (unsigned i = 0; i < w.count; i++) {
        tf_link_set_circuit_spans(w.uplinks[i].legs[w.from], true);
    }
    w.video = (source){.size = VIDEO_SIZE, .spacing = VIDEO_SPACING, .due = w.now};
    run(2);
    net_pipe_of(w.uplinks[0].net, w.from)->hole = true;
    run(2);
    w.video.size = 0;
    run(1);
    ck_assert_uint_eq(w.video.arrived, w.video.offered);
}
END_TEST

static uint64_t stream_bytes(unsigned index)
{
    return net_get_bottleneck_stats(w.uplinks[index].net, w.from).stream_bytes;
}

START_TEST(backlog_to_a_dialled_address_spares_the_circuits)
{
    start(_i, (setup){.count = 2, .bulk = true, .circuits = true, .dialled = true});
    set_path(1, 4 * MBIT, 50 * TF_MS);
    w.backlog[w.from] = true;
    run(2);
    uint64_t before = stream_bytes(1);
    run(3);
    ck_assert_uint_lt(stream_bytes(1) - before, w.bulk_arrived / 100);
    set_path(0, 256 * KBIT, 20 * TF_MS);
    run(1);
    w.bulk_arrived = 0;
    run(3);
    ck_assert_uint_gt(w.bulk_arrived / 3, 3 * MBIT);
}
END_TEST

START_TEST(lan_of_a_group_needs_the_circuit_only_when_it_dies)
{
    start(_i, (setup){.count = 2, .copies = 1, .circuits = true, .dialled = true});
    net *lan = w.uplinks[0].net;
    tf_link_set_lan(w.uplinks[0].legs[w.from], true);
    set_path(0, 20 * MBIT, 10 * TF_MS);
    set_path(1, 20 * MBIT, 50 * TF_MS);
    send_messages(110);
    run(5);
    w.uplinks[1].openings = 0;
    for (unsigned stall = 0; stall < 5; stall++) {
        net_pipe_of(lan, w.from)->hole = true;
        run(1);
        net_heal_stream(lan, w.from);
        run(12);
    }
    ck_assert_uint_eq(w.uplinks[1].openings, 0);
    net_pipe_of(lan, w.from)->hole = net_path_of(lan, w.from)->hole = true;
    run(2);
    ck_assert(carries(1));
    ck_assert_uint_lt(w.messages.worst, 500 * TF_MS);
}
END_TEST

START_TEST(backlog_returns_to_the_stream_if_only_datagrams_are_policed)
{
    start(_i, (setup){.count = 1, .bulk = true});
    net *n = w.uplinks[0].net;
    set_path(0, 3 * MBIT, 50 * TF_MS);
    net_bottleneck_of(n, w.from)->udp = (net_throttle){.rate = 200 * KBIT, .queue = 1500};
    w.backlog[w.from] = true;
    run(2);
    net_pipe_of(n, w.from)->hole = true;
    run(5);
    net_heal_stream(n, w.from);
    run(35); /* at first, the stall counts as a sign that TCP is policed too */
    w.bulk_arrived = 0;
    run(4);
    ck_assert_uint_gt(w.bulk_arrived / 4, 2 * MBIT);
}
END_TEST

START_TEST(paced_messages_far_below_the_rate_are_no_backlog)
{
    start(_i, (setup){.count = 1});
    set_path(0, MBIT, 100 * TF_MS);
    w.backlog[w.from] = true;
    run(6);
    w.backlog[w.from] = false;
    run(2);
    send_messages(2500);
    unsigned backlogged = 0;
    for (unsigned i = 0; i < 1000; i++) {
        step();
        backlogged += tf_link_backlog_delay(w.uplinks[0].legs[w.from], 0) != 0 ? 1 : 0;
    }
    ck_assert_uint_lt(backlogged, 200);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {metered_uplink_carries_a_flow_while_wifi_is_too_narrow,
                                  metered_uplink_carries_a_flow_that_wifi_loses,
                                  metered_uplink_carries_steady_traffic_that_wifi_no_longer_can,
                                  metered_uplink_carries_while_wifi_exceeds_max_delay,
                                  metered_uplink_stays_closed_without_max_delay,
                                  metered_uplink_stays_closed_if_it_is_no_faster,
                                  metered_uplink_is_measured_again_when_it_is_needed,
                                  metered_uplink_carries_if_wifi_is_slow_with_traffic_both_ways,
                                  steady_traffic_of_the_peer_does_not_excuse_a_delay,
                                  slow_wifi_returns_when_its_substitute_fails,
                                  relapses_keep_the_substitute_longer,
                                  backlog_stays_off_the_metered_uplink,
                                  backlog_on_a_narrowing_uplink_does_not_make_it_poor,
                                  backlog_that_pauses_for_max_delay_says_so,
                                  much_faster_unmetered_uplink_takes_a_slot,
                                  much_faster_uplink_takes_over_a_backlog,
                                  wifi_is_trusted_again_after_an_outage,
                                  unmetered_uplink_carries_a_flow_that_the_first_cannot,
                                  bond_gives_every_unmetered_uplink_a_slot_unless_it_is_late,
                                  occasional_large_messages_of_the_peer_do_not_excuse_a_delay,
                                  delay_is_confirmed_between_rare_messages,
                                  bonded_uplinks_that_keep_up_together_are_not_poor,
                                  dip_that_stays_within_max_delay_does_not_make_wifi_poor,
                                  burst_does_not_count_as_steady_traffic,
                                  uplink_that_rests_during_a_backlog_is_not_poor,
                                  inflated_round_trip_does_not_delay_a_failover,
                                  slow_relay_does_not_limit_a_backlog_over_two_circuits,
                                  backlog_to_a_dialled_address_spares_the_circuits,
                                  lan_of_a_group_needs_the_circuit_only_when_it_dies,
                                  resting_circuit_repeats_the_flow_that_a_lost_relay_held,
                                  backlog_returns_to_the_stream_if_only_datagrams_are_policed,
                                  paced_messages_far_below_the_rate_are_no_backlog};
    Suite *suite = suite_create("paths/link_quality");
    for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++) {
        TCase *tcase = tcase_create(tests[i]->name);
        tcase_set_timeout(tcase, 0);
        tcase_add_checked_fixture(tcase, NULL, stop);
        tcase_add_loop_test(tcase, tests[i], 0, NET_ENDS);
        suite_add_tcase(suite, tcase);
    }
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}
