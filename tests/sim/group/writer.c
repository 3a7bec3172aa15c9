/* A member's local publisher. It outlives restarts of the machine, and retries each message until the ack. */
#include <stdlib.h>

#include "node/runtime/inspect.h"
#include "tests/sim/group/group.h"

#define PART_BYTES 135000u /* two of them start a leap */
#define PARTS_LEAST 3u

static void run(void *ctx)
{
    const member *m = ctx;
    if (m->client == NULL) {
        return;
    }
    tf_node_run(m->client, 0);
    bool has_work = tf_node_inspect(m->client).awake;
    for (const tf_event *event; (event = tf_node_pull(m->client)) != NULL;) {
        has_work = true;
        if (tf_event_type(event) == TF_EVENT_REFUSED) {
            world_fail("%s refuses a local message: %s", m->machine.label, tf_event_text(event, "code"));
        }
    }
    if (has_work) {
        sim_host_wake_at(m->writer.host, world_now());
    }
}

void writer_init(member *m)
{
    m->writer = (process){.run = run, .ctx = m};
    world_add(&m->writer, NULL);
    machine_attach(&m->machine, m->writer.host);
}

void writer_clear(member *m)
{
    sim_host_enter(m->writer.host);
    tf_node_free(m->client);
    m->client = NULL;
}

static void open_client(member *m)
{
    char key[PATH_LEN];
    char uri[PATH_LEN];
    FORMAT(key, "%s/writer%u.key", world_directory(), m->index);
    FORMAT(uri, "twofold://%s@127.0.0.1", m->machine.id);
    REQUIRE(tf_node_open(&m->client, TF_OPTIONS("identity", key)) == TF_OK);
    REQUIRE(tf_node_add_peer(m->client, uri, TF_OPTIONS("routes", "stream"), &m->local) == TF_OK);
}

static void publish(member *m, unsigned to, size_t size)
{
    char channel[LABEL_LEN] = "all/chat";
    if (m->machine.relay == NULL || to == m->name) {
        return;
    }
    sim_host_enter(m->writer.host);
    if (m->client == NULL) {
        open_client(m);
    }
    if (to != EVERYONE) {
        FORMAT(channel, "to/m%u", to);
    }
    const uint32_t number = m->group->message_count++;
    REQUIRE(number < MESSAGES_MAX);
    m->group->messages[number] = (message){.writer = m, .to = to, .size = size, .sent_at = world_now()};
    world_log("%s publishes %u to %s", m->machine.label, number, channel);
    void *body = world_alloc(size);
    memcpy(body, &number, sizeof(number));
    REQUIRE(tf_peer_send(m->local, channel, body, size, NULL, number) == TF_OK);
    free(body);
    sim_host_wake_at(m->writer.host, world_now());
}

void writer_publish(member *m, unsigned to)
{
    publish(m, to, sizeof(uint32_t));
}

void writer_publish_file(member *m, unsigned to)
{
    for (unsigned parts = PARTS_LEAST + world_draw(4); parts > 0; parts--) {
        publish(m, to, PART_BYTES);
    }
}
