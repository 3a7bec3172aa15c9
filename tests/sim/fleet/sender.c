/* A program at the depot whose clock is wrong, and steps between its messages. It connects while it has some to send. */
#include "node/runtime/inspect.h"
#include "tests/sim/fleet/fleet.h"

static void run(void *ctx)
{
    sender *s = ctx;
    if (s->node == NULL) {
        return;
    }
    tf_node_run(s->node, 0);
    bool has_work = tf_node_inspect(s->node).awake;
    for (const tf_event *event; (event = tf_node_pull(s->node)) != NULL;) {
        has_work = true;
        if (tf_event_type(event) == TF_EVENT_ACK) {
            s->fleet->ledger.messages[tf_event_number(event, "cookie")].acked_at = world_now();
        }
    }
    if (has_work) {
        sim_host_wake_at(s->process.host, world_now());
    } else if (tf_peer_unacked(s->peer) == 0) {
        tf_node_free(s->node);
        s->node = NULL;
    }
}

void sender_init(sender *s, fleet *f)
{
    *s = (sender){.fleet = f, .process = {.run = run, .ctx = s}};
    world_add(&s->process, NULL);
    machine_attach(&f->depots[RECALL % f->depot_count].machine, s->process.host);
}

void sender_publish(sender *s, uint32_t number, tf_slice body)
{
    static const int64_t errors_ms[] = {-3650 * DAY_MS, DAY_MS, -DAY_MS / 144, DAY_MS / 8};
    char key[PATH_LEN];
    char uri[128];
    char channel[64];
    char meta[64];
    char ttl[32];
    const message *m = &s->fleet->ledger.messages[number];
    FORMAT(key, "%s/alice.key", world_directory());
    FORMAT(uri, "twofold://%s@127.0.0.1", s->fleet->depots[RECALL % s->fleet->depot_count].machine.id);
    FORMAT(channel, "cmd/car%u", m->name);
    FORMAT(meta, "{\"topic\":\"%s\"}", streams[m->stream].topic);
    FORMAT(ttl, "%us", (unsigned)(LIFETIME / TF_SECOND));
    sim_host_set_clock_offset(s->process.host, errors_ms[number % (sizeof(errors_ms) / sizeof(errors_ms[0]))]);
    sim_host_enter(s->process.host);
    if (s->node == NULL) {
        REQUIRE(tf_node_open(&s->node, TF_OPTIONS("identity", key)) == TF_OK);
        REQUIRE(tf_node_add_peer(s->node, uri, TF_OPTIONS("routes", "stream"), &s->peer) == TF_OK);
    }
    REQUIRE(tf_peer_send(s->peer, channel, body.data, body.len, TF_OPTIONS("meta", meta, "ttl", ttl), number) == TF_OK);
    sim_host_wake_at(s->process.host, world_now());
}
