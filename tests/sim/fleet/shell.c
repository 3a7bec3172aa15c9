#include "tests/sim/fleet/shell.h"

#include "node/runtime/inspect.h"

static void run(void *ctx)
{
    shell *s = ctx;
    if (s->node == NULL) {
        return;
    }
    tf_node_run(s->node, 0);
    bool has_work = tf_node_inspect(s->node).awake;
    for (const tf_event *event; (event = tf_node_pull(s->node)) != NULL;) {
        has_work = s->has_news = true;
        if (tf_event_type(event) == TF_EVENT_CONNECTED) {
            s->is_connected = true;
        } else if (tf_event_type(event) == TF_EVENT_ACTIVITY) {
            s->command->on_message(s->command->ctx, event);
        }
    }
    if (has_work) {
        sim_host_wake_at(s->process.host, world_now());
    }
}

void shell_init(shell *s, machine *m)
{
    *s = (shell){.process = {.run = run, .ctx = s}, .machine = m};
    world_add(&s->process, NULL);
    machine_attach(m, s->process.host);
}

bool shell_run(shell *s, const shell_command *command)
{
    char key[PATH_LEN];
    char uri[128];
    tf_peer *peer = NULL;
    tf_sub *sub = NULL;
    FORMAT(key, "%s/%s.key", world_directory(), command->user);
    FORMAT(uri, "twofold://%s@127.0.0.1", s->machine->id);
    s->command = command;
    s->is_connected = false;
    sim_host_enter(s->process.host);
    REQUIRE(tf_node_open(&s->node, TF_OPTIONS("identity", key)) == TF_OK);
    const char *target = command->ticket != NULL ? command->ticket : uri;
    REQUIRE(tf_node_add_peer(s->node, target, TF_OPTIONS("routes", "stream"), &peer) == TF_OK);
    REQUIRE(command->pattern == NULL ||
            tf_peer_follow(peer, command->pattern, TF_OPTIONS("start", "first"), 0, &sub) == TF_OK);
    sim_host_wake_at(s->process.host, world_now());
    do {
        s->has_news = false;
        world_run(TF_SECOND);
    } while (s->has_news);
    sim_host_enter(s->process.host);
    tf_node_free(s->node);
    s->node = NULL;
    return s->is_connected;
}
