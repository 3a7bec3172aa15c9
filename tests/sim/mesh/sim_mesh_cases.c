/* N5, N6: fixed cases on bare circuits. Node a is the caller and b the member. */
#include "node/mesh/circuit_wire.h"
#include "tests/sim/mesh/shape.h"
#include "tests/support/check_main.h"

#define MOMENT (100 * TF_MS)

/* One end of a circuit. It sends a pattern and checks the one that it receives. */
typedef struct tap {
    tf_pipe *pipe;
    size_t to_send;
    size_t sent;
    size_t received;
    bool deaf;
} tap;

static shape s;
static tap taps[2048];
static size_t tap_count;
static tap *accepted; /* the latest */

static void on_failed(void *ctx, const char *what)
{
    (void)ctx;
    ck_abort_msg("%s", what);
}

static void pump(void *user, tf_pipe *pipe)
{
    tap *t = user;
    uint8_t bytes[4096];
    for (size_t written = 1; written > 0 && t->sent < t->to_send; t->sent += written) {
        size_t len = t->to_send - t->sent < sizeof(bytes) ? t->to_send - t->sent : sizeof(bytes);
        for (size_t i = 0; i < len; i++) {
            bytes[i] = (uint8_t)((t->sent + i) % 251);
        }
        tf_err err = tf_pipe_write(pipe, tf_slice_of(bytes, len), &written);
        TF_ASSERT(err == TF_OK || written == 0);
    }
    for (tf_slice in; !t->deaf && (in = tf_pipe_peek(pipe)).len > 0; tf_pipe_consume(pipe, in.len)) {
        for (size_t i = 0; i < in.len; i++, t->received++) {
            TF_ASSERT(in.data[i] == t->received % 251);
        }
    }
}

static tap *new_tap(tf_pipe *pipe)
{
    TF_ASSERT(tap_count < sizeof(taps) / sizeof(taps[0]));
    taps[tap_count] = (tap){.pipe = pipe};
    return &taps[tap_count++];
}

static void on_circuit(void *user, tf_pipe *pipe)
{
    (void)user;
    accepted = new_tap(pipe);
    tf_pipe_set_handler(pipe, &(tf_pipe_handler){pump, accepted});
    pump(accepted, pipe);
}

static mesh_node *at(int name)
{
    return mesh_node_of(s.mesh, s.nodes[name]);
}

static tf_conn *conn_of(size_t index, unsigned end)
{
    return bearer_conn(cluster_bearer(s.cluster, index), end);
}

/* Nodes B and A, if present, have the keys of b and a. */
static void begin(const char *text)
{
    tap_count = 0;
    accepted = NULL;
    shape_build(&s, 1, &(cluster_handlers){.failed = on_failed}, text);
    for (size_t i = 0; i < cluster_node_count(s.cluster); i++) {
        sim_node *node = cluster_node(s.cluster, i);
        char name = node->config.name[0];
        mesh_take_circuits(s.mesh, node, (tf_pipe_handler){on_circuit, NULL});
        if (name == 'A' || name == 'B') {
            cluster_share_key(node, s.nodes[name - 'A' + 'a']);
        }
    }
    shape_start(&s);
    mesh_run(s.mesh, TF_SECOND);
}

static void drop(tap *t)
{
    tf_pipe_free(t->pipe);
    t->pipe = NULL;
}

static void finish(void)
{
    for (size_t i = 0; i < cluster_bearer_count(s.cluster); i++) {
        mesh_partition(cluster_bearer(s.cluster, i), false);
    }
    shape_start(&s);
    mesh_run(s.mesh, TF_BACKOFF_MAX);
    for (size_t i = 0; i < tap_count; i++) {
        drop(&taps[i]);
    }
    mesh_run(s.mesh, 2 * TF_LOOKUP_AGE);
    ck_assert_pstr_eq(mesh_find_leftover(s.mesh), NULL);
    mesh_free(s.mesh);
}

/* Opens a pipe on the first connection that the node dials. */
static tap *open_service(int from, const tf_circuit_name *name)
{
    uint8_t text[TF_CHANNEL_NAME_MAX];
    tap *t = new_tap(NULL);
    tf_pipe_request request = {.conn = cluster_conn(s.nodes[from], s.nodes[from]->dials[0]->to),
                               .service = tf_circuit_name_write(name, text),
                               .owner = {.ready = &at(from)->ready, .handler = {pump, t}}};
    ck_assert_int_eq(tf_pipes_open(at(from)->pipes, cluster_now(s.cluster), &request, &t->pipe), TF_OK);
    return t;
}

static tap *start_call(int from, int to)
{
    return open_service(from, &(tf_circuit_name){.member = s.nodes[to]->side.id, .service = TF_SERVICE_CONNECT});
}

static tap *call(int from, int to)
{
    tap *t = start_call(from, to);
    accepted = NULL;
    mesh_run(s.mesh, MOMENT);
    return t;
}

static void transfer(tap *t, size_t bytes, tf_time duration)
{
    t->to_send += bytes;
    pump(t, t->pipe);
    mesh_run(s.mesh, duration);
}

/* Returns the member's end. */
static tap *expect_works(tap *t)
{
    TF_ASSERT(accepted != NULL);
    transfer(t, 1000, 0);
    transfer(accepted, 1000, MOMENT);
    ck_assert_uint_eq(accepted->received, t->to_send);
    ck_assert_uint_eq(t->received, accepted->to_send);
    return accepted;
}

static void expect_failed(const tap *t, const char *code, const char *words)
{
    tf_pipe_info info = tf_pipe_get_info(t->pipe);
    char text[TF_REFUSAL_MESSAGE_MAX + 1] = {0};
    memcpy(text, info.text.data, info.text.len);
    ck_assert_msg(tf_slice_eq(info.code, tf_slice_str(code)) && strstr(text, words) != NULL,
                  "expected %s (%s), got %.*s (%s)", code, words, (int)info.code.len, (const char *)info.code.data,
                  text);
}

static bool came_through(int relay)
{
    tf_pipe_info info = tf_pipe_get_info(accepted != NULL ? accepted->pipe : NULL);
    return tf_node_id_eq(&info.peer, &s.nodes[relay]->side.id);
}

static void set_roles(int name, tf_conn *conn, unsigned roles)
{
    ck_assert_int_eq(tf_circuits_set_roles(at(name)->circuits, cluster_now(s.cluster), conn, roles), TF_OK);
}

/* -- circuits ------------------------------------------------------------------------------------------------------ */

START_TEST(n5_each_direction_ends_by_itself)
{
    begin("a>1 1=2 b+2");
    tap *a = call('a', 'b');
    tap *b = expect_works(a);
    tf_pipe_end(a->pipe);
    transfer(b, 500000, TF_SECOND);
    ck_assert(tf_pipe_get_info(b->pipe).input_ended && !tf_pipe_get_info(a->pipe).input_ended);
    tf_pipe_end(b->pipe);
    mesh_run(s.mesh, 3 * TF_SECOND);
    ck_assert_uint_eq(a->received, b->to_send);
    ck_assert(tf_pipe_get_info(a->pipe).state == TF_PIPE_DONE && tf_pipe_get_info(b->pipe).state == TF_PIPE_DONE);
    ck_assert_uint_eq(shape_totals(&s).circuits, 0);
    finish();
}
END_TEST

START_TEST(n5_bytes_precede_an_end_or_abort)
{
    for (unsigned variant = 0; variant < 8; variant++) {
        begin("a>1 1=2 b+2");
        tap *ends[2] = {call('a', 'b')};
        ends[1] = expect_works(ends[0]);
        tap *from = ends[variant & 1];
        tap *to = ends[~variant & 1];
        bool clean = (variant & 2) != 0;
        tf_circuits_set_limits(at('1')->circuits, 64, (variant & 4) != 0 ? 2000 : 0);
        from->to_send += 20000;
        pump(from, from->pipe);
        if (clean) {
            tf_pipe_end(from->pipe);
            tf_pipe_free(from->pipe);
        } else {
            tf_pipe_abort(from->pipe, tf_slice_str("alert"), tf_slice_str("bad key"));
        }
        from->pipe = NULL;
        mesh_run(s.mesh, 12 * TF_SECOND);
        ck_assert_uint_eq(to->received, from->to_send);
        ck_assert(tf_pipe_get_info(to->pipe).input_ended == clean);
        if (!clean) {
            expect_failed(to, "alert", "bad key");
        }
        finish();
    }
}
END_TEST

START_TEST(n5_only_the_first_relay_says_forbidden)
{
    begin("a>1 b+1 c>1");
    expect_failed(call('a', 'c'), "unreachable", "has not joined");
    tap *open = call('a', 'b');
    set_roles('b', conn_of(1, 0), 0);
    expect_failed(call('a', 'b'), "refused", "other end");
    set_roles('1', conn_of(2, 1), 0);
    expect_failed(call('c', 'b'), "forbidden", "may not open");
    tf_circuits_set_limits(at('1')->circuits, 0, 0);
    expect_failed(call('a', 'b'), "forbidden", "turned off");
    expect_failed(open, "unreachable", "turned off");
    finish();
    begin("a>1 1=2 b+2");
    tf_circuits_set_limits(at('2')->circuits, 0, 0);
    expect_failed(call('a', 'b'), "unreachable", "transit peers");
    finish();
}
END_TEST

START_TEST(n5_services_need_their_role)
{
    begin("a+1");
    for (unsigned service = TF_SERVICE_TRANSIT; service <= TF_SERVICE_LOOKUP; service++) {
        tap *t = open_service('a', &(tf_circuit_name){.service = (tf_circuit_service)service});
        mesh_run(s.mesh, MOMENT);
        expect_failed(t, "forbidden", "");
    }
    finish();
}
END_TEST

START_TEST(n5_the_openers_key_is_charged_until_an_abort)
{
    begin("a>1 A>1 c>1 b+1");
    tf_circuits_set_limits(at('1')->circuits, 1, 0);
    tap *a = call('a', 'b');
    expect_works(a)->deaf = true;
    transfer(a, 1000000, MOMENT);
    expect_failed(call('a', 'b'), "overloaded", "this key has too many");
    expect_failed(call('A', 'b'), "overloaded", "this key has too many");
    expect_works(call('c', 'b'));
    drop(a);
    expect_works(call('a', 'b'));
    ck_assert_uint_eq(shape_totals(&s).circuits, 3);
    mesh_run(s.mesh, TF_CIRCUIT_DRAIN);
    ck_assert_uint_eq(shape_totals(&s).circuits, 2);
    finish();
}
END_TEST

START_TEST(n5_transit_peers_have_their_own_limit)
{
    begin("a>1 1=2 b+2 c>2");
    tf_circuits_set_limits(at('2')->circuits, 1, 0);
    for (unsigned i = 0; i < TF_TRANSIT_FACTOR; i++) {
        expect_works(call('a', 'b'));
    }
    expect_failed(call('a', 'b'), "overloaded", "between two relays");
    expect_works(call('c', 'b'));
    finish();
}
END_TEST

START_TEST(n5_an_unreachable_member_loses_its_circuits_after_a_grace)
{
    begin("a>1 b+1");
    tap *a = call('a', 'b');
    for (unsigned lasting = 0; lasting < 2; lasting++) {
        expect_works(a);
        mesh_partition(cluster_bearer(s.cluster, 1), true);
        for (unsigned i = 0; tf_link_live_routes(tf_conn_link(conn_of(1, 1))) != 0; i++) {
            ck_assert_uint_lt(i, 100);
            transfer(a, 1, MOMENT);
        }
        tap *refused = start_call('a', 'b');
        mesh_run(s.mesh, MOMENT);
        expect_failed(refused, "unreachable", "offline");
        mesh_partition(cluster_bearer(s.cluster, 1), lasting != 0);
        mesh_run(s.mesh, TF_CIRCUIT_GRACE + MOMENT);
    }
    expect_failed(a, "unreachable", "connection to the member");
    ck_assert_uint_eq(shape_totals(&s).circuits, 0);
    finish();
}
END_TEST

START_TEST(failed_circuit_with_output_for_a_dead_link_is_freed)
{
    begin("a>1 b+1");
    tap *a = call('a', 'b');
    expect_works(a);
    mesh_partition(cluster_bearer(s.cluster, 1), true);
    transfer(a, 60000, TF_CIRCUIT_GRACE + 5 * TF_SECOND);
    expect_failed(a, "unreachable", "connection to the member");
    drop(a);
    mesh_run(s.mesh, TF_SECOND);
    ck_assert_ptr_nonnull(conn_of(1, 1));
    ck_assert_uint_eq(tf_pipes_count(at('1')->pipes), 0);
    finish();
}
END_TEST

START_TEST(n5_the_rate_is_shared_fairly_by_one_keys_circuits)
{
    begin("a>1 c>1 b+1");
    tf_circuits_set_limits(at('1')->circuits, 64, 100000);
    tap *up = call('a', 'b');
    tap *up_end = expect_works(up);
    tap *down = call('a', 'b');
    tap *down_end = expect_works(down);
    tap *other = call('c', 'b');
    tap *other_end = expect_works(other);
    transfer(up, 2000000, 0);
    transfer(down_end, 2000000, 0);
    transfer(other, 2000000, 10 * TF_SECOND);
    ck_assert_double_eq_tol((double)up_end->received, 500000, 35000);
    ck_assert_double_eq_tol((double)down->received, 500000, 35000);
    ck_assert_double_eq_tol((double)other_end->received, 1000000, 35000);
    tf_circuits_set_limits(at('1')->circuits, 64, 0);
    mesh_run(s.mesh, 2 * TF_SECOND);
    ck_assert_uint_eq(up_end->received, up->to_send);
    finish();
}
END_TEST

START_TEST(n5_a_circuit_that_is_never_read_stays_small)
{
    begin("a>1 c>1 b+1");
    const tf_test_heap *heap = &s.nodes['1']->heap;
    size_t idle = heap->live_bytes;
    tap *a = call('a', 'b');
    tap *b = expect_works(a);
    b->deaf = true;
    transfer(a, 4000000, 30 * TF_SECOND);
    size_t stalled = heap->live_bytes;
    ck_assert_uint_lt(stalled, idle + 300000);
    mesh_run(s.mesh, 900 * TF_SECOND);
    ck_assert_uint_le(heap->live_bytes, stalled);
    expect_works(call('a', 'b'));
    expect_works(call('c', 'b'));
    b->deaf = false;
    transfer(b, 0, 5 * TF_SECOND);
    ck_assert_uint_eq(b->received, a->to_send);
    finish();
}
END_TEST

START_TEST(n5_an_ended_circuit_that_is_never_read_is_freed)
{
    begin("a>1 b+1");
    tap *a = call('a', 'b');
    tap *b = expect_works(a);
    b->deaf = true;
    tf_pipe_end(b->pipe);
    transfer(a, 50000, TF_SECOND);
    tf_pipe_end(a->pipe);
    mesh_run(s.mesh, TF_CIRCUIT_DRAIN + TF_SECOND);
    ck_assert_uint_eq(shape_totals(&s).circuits, 0);
    expect_failed(b, "aborted", "");
    ck_assert(!tf_pipe_get_info(b->pipe).input_ended);
    finish();
}
END_TEST

START_TEST(n5_a_failed_allocation_costs_one_circuit)
{
    for (int relay = '1'; relay <= '2'; relay++) {
        bool injected = true;
        for (uint64_t n = 1; injected; n++) {
            begin("a>1 1=2 b+2");
            at(relay)->failing_allocation = n;
            tap *a = call('a', 'b');
            transfer(a, 100, MOMENT);
            injected = at(relay)->failing_allocation == 0;
            at(relay)->failing_allocation = 0;
            ck_assert_int_eq(tf_pipe_get_info(a->pipe).state, injected ? TF_PIPE_FAILED : TF_PIPE_OPEN);
            expect_works(call('a', 'b'));
            finish();
        }
    }
}
END_TEST

START_TEST(n5_an_idle_member_is_cheap)
{
    begin("a>1 b+1");
    size_t joined = s.nodes['1']->heap.live_bytes;
    ck_assert_uint_eq(shape_totals(&s).members, 1);
    set_roles('1', conn_of(1, 1), 0);
    ck_assert_uint_eq(shape_totals(&s).members, 0);
    ck_assert_uint_le(joined - s.nodes['1']->heap.live_bytes, 256);
    finish();
}
END_TEST

/* -- lookups ------------------------------------------------------------------------------------------------------- */

START_TEST(n6_only_a_live_join_answers)
{
    begin("b+2 a>1 1=2 2=3 b+3");
    expect_works(call('a', 'b'));
    ck_assert(came_through('2'));
    mesh_partition(cluster_bearer(s.cluster, 0), true);
    mesh_run(s.mesh, TF_IDLE_LIMIT + TF_SECOND);
    ck_assert_ptr_nonnull(conn_of(0, 1));
    expect_works(call('a', 'b'));
    ck_assert(came_through('3'));
    finish();
}
END_TEST

START_TEST(n6_a_lookup_goes_eight_hops)
{
    begin("a>0 0=1 1=2 2=3 3=4 4=5 5=6 6=7 7=8 8=9 b+8 c+9");
    expect_works(call('a', 'b'));
    expect_failed(call('a', 'c'), "unreachable", "transit peers");
    ck_assert_uint_eq(shape_totals(&s).queries_sent, TF_LOOKUP_HOPS + TF_LOOKUP_HOPS);
    finish();
}
END_TEST

START_TEST(n6_repeats_are_not_forwarded)
{
    begin("a>1 1=2 1=3 1=4 2=3 2=4 3=4");
    expect_failed(call('a', 'a'), "unreachable", "transit peers");
    tf_circuits_stats totals = shape_totals(&s);
    ck_assert(totals.queries_sent == 9 && totals.queries_repeated == 6 && totals.lookups == 0);
    finish();
}
END_TEST

/* Relay x always answers first, but leads to B, with which the caller's handshake would fail. */
START_TEST(n6_retries_avoid_a_lying_neighbour)
{
    static const struct {
        const char *text;
        unsigned retries;
    } cases[] = {
        {"a>1 b+4 B+x 1=x 1=2 2=3 3=4", 1}, {"a>1 b+4 B+x 2=x 1=2 2=3 3=4", 1}, {"a>1 b+4 B+x 1=x 2=x 1=2 2=3 3=4", 3}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        begin(cases[i].text);
        tap *a = call('a', 'b');
        ck_assert(came_through('x'));
        for (unsigned retry = 0; !came_through('4'); retry++) {
            ck_assert_uint_lt(retry, cases[i].retries);
            drop(a);
            a = call('a', 'b');
        }
        expect_works(a);
        finish();
    }
}
END_TEST

START_TEST(n6_a_silent_neighbour_costs_bounded_time)
{
    begin("a>1 1=2 1=3 b+2");
    drop(call('a', 'b'));
    cluster_pause(s.cluster, s.nodes['3']);
    tap *unknown = start_call('a', 'a');
    tap *again = call('a', 'b');
    mesh_run(s.mesh, 500 * TF_MS);
    expect_works(again);
    mesh_run(s.mesh, TF_LOOKUP_TIMEOUT);
    expect_failed(unknown, "unreachable", "transit peers");
    finish();
}
END_TEST

START_TEST(n6_a_callers_lookups_are_rate_limited)
{
    begin("a>1 c>1 d+1 1=2 b+2");
    tf_circuits_set_limits(at('1')->circuits, 1000, 0);
    for (unsigned i = 0; i < TF_LOOKUP_BURST; i++) {
        (void)start_call('a', 'a');
    }
    tap *limited = start_call('a', 'b');
    expect_works(call('a', 'd'));
    expect_failed(limited, "rate_limited", "lookups");
    ck_assert_uint_eq(shape_totals(&s).queries_sent, TF_LOOKUP_BURST);
    expect_works(call('c', 'b'));
    expect_works(call('a', 'b'));
    finish();
}
END_TEST

static tap *open_lookups(int from)
{
    tap *t = open_service(from, &(tf_circuit_name){.service = TF_SERVICE_LOOKUP});
    t->deaf = true;
    return t;
}

static void put(const tap *t, tf_slice bytes)
{
    size_t written = 0;
    TF_ASSERT(tf_pipe_write(t->pipe, bytes, &written) == TF_OK && written == bytes.len);
}

/* Sends the query in two parts. PENDING: no answer came. */
static tf_lookup_result query(const tap *t, const tf_lookup_record *record)
{
    uint8_t bytes[TF_LOOKUP_QUERY_LEN];
    tf_lookup_record answer;
    put(t, tf_slice_of(bytes, tf_lookup_record_write(record, bytes).len - 1));
    mesh_run(s.mesh, MOMENT);
    put(t, tf_slice_of(&bytes[sizeof(bytes) - 1], 1));
    mesh_run(s.mesh, MOMENT);
    bool answered = tf_lookup_record_read(tf_pipe_peek(t->pipe), &answer);
    tf_pipe_consume(t->pipe, SIZE_MAX);
    return answered ? answer.result : TF_LOOKUP_PENDING;
}

START_TEST(n6_lookups_are_keyed_by_sender_instance_and_seq)
{
    static const tf_recent_key keys[] = {{.seq = 0}, {.seq = 1}, {.instance = 1}, {.sender = {{1}}}};
    begin("x=1 b+1");
    tap *x = open_lookups('x');
    tf_lookup_record record = {.target = s.nodes['b']->side.id, .hops = 1};
    for (size_t i = 0; i < 8; i++) {
        record.key = keys[i % 4];
        ck_assert_int_eq(query(x, &record), i < 4 ? TF_LOOKUP_FOUND : TF_LOOKUP_MISSING);
    }
    record.hops = TF_LOOKUP_HOPS + 1;
    ck_assert_int_eq(query(x, &record), TF_LOOKUP_PENDING);
    expect_failed(x, "bad_request", "hop limit");
    finish();
}
END_TEST

START_TEST(n6_an_answer_admits_one_circuit_so_none_can_loop)
{
    begin("x=1 y=1 b+1");
    tf_lookup_record record = {.target = s.nodes['b']->side.id, .hops = 1};
    tf_circuit_name name = {.lookup = record.key, .service = TF_SERVICE_TRANSIT};
    ck_assert_int_eq(query(open_lookups('x'), &record), TF_LOOKUP_FOUND);
    tap *stranger = open_service('y', &name);
    mesh_run(s.mesh, MOMENT);
    tap *first = open_service('x', &name);
    tap *second = open_service('x', &name);
    mesh_run(s.mesh, MOMENT);
    expect_works(first);
    expect_failed(second, "unreachable", "expired");
    expect_failed(stranger, "unreachable", "expired");
    finish();
}
END_TEST

START_TEST(n6_a_neighbours_lookups_are_rate_limited)
{
    uint8_t bytes[TF_LOOKUP_QUERY_LEN];
    begin("x=1 1=2 3=1 a>3 b+2");
    tap *x = open_lookups('x');
    for (uint64_t seq = 1; seq <= 5000; seq++) { /* in one second, and without reading the answers */
        put(x, tf_lookup_record_write(&(tf_lookup_record){.key.seq = seq, .hops = 2}, bytes));
        if (seq % 100 == 0) {
            mesh_run(s.mesh, 20 * TF_MS);
        }
    }
    ck_assert_uint_ge(tf_circuits_get_stats(at('1')->circuits).lookups_limited,
                      5000 - TF_LOOKUP_TRANSIT_BURST - TF_LOOKUP_TRANSIT_RATE);
    expect_works(call('a', 'b'));
    finish();
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {n5_each_direction_ends_by_itself,
                                  n5_bytes_precede_an_end_or_abort,
                                  n5_only_the_first_relay_says_forbidden,
                                  n5_services_need_their_role,
                                  n5_the_openers_key_is_charged_until_an_abort,
                                  n5_transit_peers_have_their_own_limit,
                                  n5_an_unreachable_member_loses_its_circuits_after_a_grace,
                                  failed_circuit_with_output_for_a_dead_link_is_freed,
                                  n5_the_rate_is_shared_fairly_by_one_keys_circuits,
                                  n5_a_circuit_that_is_never_read_stays_small,
                                  n5_an_ended_circuit_that_is_never_read_is_freed,
                                  n5_a_failed_allocation_costs_one_circuit,
                                  n5_an_idle_member_is_cheap,
                                  n6_only_a_live_join_answers,
                                  n6_a_lookup_goes_eight_hops,
                                  n6_repeats_are_not_forwarded,
                                  n6_retries_avoid_a_lying_neighbour,
                                  n6_a_silent_neighbour_costs_bounded_time,
                                  n6_a_callers_lookups_are_rate_limited,
                                  n6_lookups_are_keyed_by_sender_instance_and_seq,
                                  n6_an_answer_admits_one_circuit_so_none_can_loop,
                                  n6_a_neighbours_lookups_are_rate_limited,
                                  NULL};
    return tf_test_run_suite("mesh", tests, 300);
}
