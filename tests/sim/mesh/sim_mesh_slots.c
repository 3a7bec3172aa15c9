/* N5: slots prefer circuits that share no relay. Node a is the caller and b the member. */
#include "tests/sim/mesh/shape.h"
#include "tests/support/check_main.h"

static shape s;
static mesh_call *call;

static void on_failed(void *ctx, const char *what)
{
    (void)ctx;
    ck_abort_msg("%s", what);
}

static void begin(const char *text)
{
    shape_build(&s, 1, &(cluster_handlers){.failed = on_failed}, text);
    call = mesh_add_call(s.mesh, s.nodes['a'], s.nodes['b']);
    shape_start(&s);
}

/* The numbers of the legs that have a slot once the mesh has settled. */
static const char *slots(void)
{
    static char text[TF_LEGS_MAX + 1];
    size_t len = 0;
    mesh_run(s.mesh, 2 * TF_BACKOFF_MAX);
    for (unsigned leg = 0; leg < TF_LEGS_MAX; leg++) {
        const tf_link *link = mesh_call_link(call, leg);
        if (link != NULL && tf_link_has_slot(link, TF_ROUTE_STREAM)) {
            text[len++] = (char)('0' + leg);
        }
    }
    text[len] = '\0';
    return text;
}

START_TEST(n5_slots_go_to_the_first_circuits_that_share_the_fewest_relays)
{
    static const struct {
        const char *mesh, *slots;
    } rows[] = {{"a>1 a>2 a>3 b+1 b+2 b+3", "01"},
                {"a>1 a>2 1=4 2=4 b+4", "01"},         /* no choice */
                {"a>1 a>2 a>3 1=4 2=4 3=4 b+4", "01"}, /* all share one */
                {"a>1 a>2 a>3 1=4 2=4 b+4 b+3", "02"}, /* the last relay */
                {"a>1 a>2 a>3 2=1 b+1 b+3", "02"},     /* the first relay of another */
                {"a>1 a>2 a>3 1=2 2=4 3=4 b+4", "02"}, /* one instead of two */
                {"a>1 a>2 a>3 a>4 1=5 2=5 3=5 4=6 b+5 b+6", "03"},
                {"a>1 a>2 a>3 1=4 4=5 5=6 6=7 7=8 8=9 9=x x=y 2=y b+y b+3", "02"}}; /* the longest path */
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        begin(rows[i].mesh);
        const char *found = slots();
        ck_assert_msg(strcmp(found, rows[i].slots) == 0, "%s: %s", rows[i].mesh, found);
        ck_assert_uint_eq(mesh_call_live_legs(call), s.nodes['a']->peer_count);
        mesh_free(s.mesh);
    }
}
END_TEST

START_TEST(n5_slots_follow_circuits_that_are_lost_and_rebuilt)
{
    begin("a>1 a>2 a>3 1=4 2=4 b+4 b+3 b+2");
    bearer *second_join = cluster_bearer(s.cluster, 7);
    ck_assert_str_eq(slots(), "01");
    mesh_partition(second_join, true); /* leg 1 moves to relay 4 */
    ck_assert_str_eq(slots(), "02");
    cluster_crash(s.cluster, s.nodes['3']);
    ck_assert_str_eq(slots(), "01");
    cluster_start(s.cluster, s.nodes['3']);
    ck_assert_str_eq(slots(), "02");
    mesh_free(s.mesh);
}
END_TEST

START_TEST(backlog_in_a_circuit_crosses_an_uplink_once)
{
    static const uint8_t body[4000];
    const unsigned count = 200;
    shape_build(&s, 1, &(cluster_handlers){.failed = on_failed}, "a>1 b+1");
    net *uplink = bearer_net(cluster_bearer(s.cluster, 0));
    net_use_bottleneck(uplink, CONGESTION_CUBIC);
    *net_bottleneck_of(uplink, 0) = *net_bottleneck_of(uplink, 1) = (net_bottleneck){.rate = 64000, .queue = 250000};
    mesh_set_delay(cluster_bearer(s.cluster, 0), 25 * TF_MS);
    call = mesh_add_call(s.mesh, s.nodes['a'], s.nodes['b']);
    shape_start(&s);
    tf_client *client = mesh_call_client(call);
    size_t channel = 0;
    ck_assert_int_eq(tf_client_open(client, cluster_now(s.cluster), tf_slice_str("log"), &channel), TF_OK);
    mesh_run(s.mesh, 3 * TF_SECOND);
    for (unsigned i = 0; i < count; i++) {
        const tf_send send = {.body = tf_slice_of(body, sizeof(body))};
        ck_assert_int_eq(tf_client_send(client, cluster_now(s.cluster), channel, &send), TF_OK);
    }
    mesh_run(s.mesh, 20 * TF_SECOND);
    double cost = (double)net_ip_bytes(uplink) / (double)(count * sizeof(body));
    ck_assert_double_gt(cost, 1);
    ck_assert_double_lt(cost, 1.55);
    mesh_free(s.mesh);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {n5_slots_go_to_the_first_circuits_that_share_the_fewest_relays,
                                  n5_slots_follow_circuits_that_are_lost_and_rebuilt,
                                  backlog_in_a_circuit_crosses_an_uplink_once, NULL};
    return tf_test_run_suite("mesh slots", tests, 300);
}
