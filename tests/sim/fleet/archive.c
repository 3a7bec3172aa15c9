/* A life with --readers ends with more video than the depot's max_size. keep_for lists the archive, and a test client never
 * returns. In a random order, the archive reads, changes its pattern and is rewound, and the depot restarts. */
#include <inttypes.h>

#include "handshake/node_id.h"
#include "node/runtime/inspect.h"
#include "tests/sim/fleet/fleet.h"

#define FRAME_BYTES (128u * KIB)
#define FRAMES_PER_STEP 16u
#define STEPS 14u
#define BURST (8192u * KIB) /* what arrives in one turn can pass the limit; the steps add up to more than both */
#define LAST_READS 60u      /* they outlast the longest pause of a refused sender */

enum { FRAMES, POSITIONS, DEBUG_LOG, CHANNELS };
static const char *const channels[CHANNELS] = {"bulk/main/video", "bulk/main/gps", "bulk/debug"};
/* Only the first includes DEBUG_LOG, and the archive never returns to it. */
static const char *const patterns[] = {"bulk/*", "bulk/main/*", "bulk/m*"};

typedef struct program {
    archive *archive;
    process process;
    tf_node *node; /* NULL: it does not run */
    tf_peer *peer;
    tf_sub *sub;
} program;

struct archive {
    fleet *fleet;
    machine *depot;
    program camera;
    program reader;
    unsigned pattern;
    bool has_news;
    char owner[TF_NODE_ID_TEXT_LEN + 1];
    uint64_t recorded[CHANNELS];
    uint64_t sent[CHANNELS];
    uint64_t position[CHANNELS]; /* the seq after which the reader must continue */
    uint64_t archived[CHANNELS]; /* the highest that it has had */
};

static circumstances given(const archive *a)
{
    return fleet_circumstances(a->fleet, NAMES_MAX) | BIT(AT_DEPOT);
}

/* -- the programs -------------------------------------------------------------------------------------------------- */

static unsigned channel_of(const tf_event *event)
{
    unsigned index = 0;
    while (strcmp(channels[index], tf_event_text(event, "channel")) != 0) {
        REQUIRE(++index < CHANNELS);
    }
    return index;
}

static void take_message(archive *a, const tf_event *event)
{
    const unsigned index = channel_of(event);
    const uint64_t seq = tf_event_number(event, "seq");
    if (seq != ++a->position[index]) {
        found(seq < a->position[index] ? REPEATED : NOT_DELIVERED, given(a), "%s: seq %" PRIu64 " in place of %" PRIu64,
              channels[index], seq, a->position[index]);
    }
    if (seq > a->archived[index]) {
        a->archived[index] = seq;
    }
    REQUIRE(tf_sub_confirm_name(a->reader.sub, channels[index], seq) == TF_OK);
}

/* A rewind may come too late for a trim that has begun. */
static void take_gap(archive *a, const tf_event *event)
{
    const unsigned index = channel_of(event);
    a->position[index] = tf_event_number(event, "seq") - 1;
    if (a->position[index] > a->archived[index]) {
        found(UNREAD_DELETED, given(a), "%s up to seq %" PRIu64, channels[index], a->position[index]);
    }
}

/* True if it has sent any. */
static bool send_recorded(archive *a)
{
    static const uint8_t frame[FRAME_BYTES];
    bool has_sent = false;
    for (unsigned i = 0; i < CHANNELS; i++) {
        const size_t size = i == FRAMES ? sizeof(frame) : 1;
        while (a->sent[i] < a->recorded[i] &&
               tf_peer_send(a->camera.peer, channels[i], frame, size, NULL, 0) == TF_OK) {
            a->sent[i]++;
            has_sent = true;
        }
    }
    return has_sent;
}

static void run(void *ctx)
{
    program *p = ctx;
    archive *a = p->archive;
    if (p->node == NULL) {
        return;
    }
    tf_node_run(p->node, 0);
    bool has_work = tf_node_inspect(p->node).awake;
    for (const tf_event *event; (event = tf_node_pull(p->node)) != NULL;) {
        has_work = a->has_news = true;
        REQUIRE(tf_event_type(event) != TF_EVENT_REFUSED);
        if (tf_event_type(event) == TF_EVENT_ACTIVITY) {
            take_message(a, event);
        } else if (tf_event_type(event) == TF_EVENT_GAP) {
            take_gap(a, event);
        }
    }
    if ((p == &a->camera && send_recorded(a)) || has_work) {
        sim_host_wake_at(p->process.host, world_now());
    }
}

static void init_program(archive *a, program *p)
{
    *p = (program){.archive = a, .process = {.run = run, .ctx = p}};
    world_add(&p->process, NULL);
    machine_attach(a->depot, p->process.host);
}

static void start(program *p)
{
    char key[PATH_LEN];
    char uri[128];
    FORMAT(key, "%s/alice.key", world_directory());
    FORMAT(uri, "twofold://%s@127.0.0.1", p->archive->depot->id);
    sim_host_enter(p->process.host);
    REQUIRE(tf_node_open(&p->node, TF_OPTIONS("identity", key)) == TF_OK);
    REQUIRE(tf_node_add_peer(p->node, uri, TF_OPTIONS("routes", "stream"), &p->peer) == TF_OK);
    const tf_node_view view = tf_node_inspect(p->node);
    tf_node_id_format(&view.id, p->archive->owner);
    sim_host_wake_at(p->process.host, world_now());
}

static void stop(program *p)
{
    sim_host_enter(p->process.host);
    tf_node_free(p->node);
    p->node = NULL;
    world_run(TF_SECOND);
}

/* -- the steps ----------------------------------------------------------------------------------------------------- */

static void record(archive *a)
{
    a->recorded[FRAMES] += FRAMES_PER_STEP;
    a->recorded[POSITIONS]++;
    a->recorded[DEBUG_LOG]++;
    sim_host_wake_at(a->camera.process.host, world_now());
    world_run(world_draw(3000) * TF_MS);
}

static void read_as(archive *a, const char *name)
{
    program *p = &a->reader;
    start(p);
    REQUIRE(tf_peer_follow(p->peer, patterns[a->pattern], TF_OPTIONS("start", "first", "durable", name), 0, &p->sub) ==
            TF_OK);
    do {
        a->has_news = false;
        world_run(2 * TF_SECOND);
    } while (a->has_news);
    stop(p);
}

/* The operator then releases the former pattern, as the status says. */
static void change_pattern(archive *a)
{
    char request[256];
    FORMAT(request, "POST /api/v1/unread/forget-cursor?owner=%s&pattern=%s&name=archive&keep_used=yes", a->owner,
           patterns[a->pattern]);
    a->pattern = a->pattern == 1 ? 2 : 1;
    read_as(a, "archive");
    readers_repeat_until_gone(a->depot, request);
}

static void take_step(archive *a, bool is_away)
{
    const unsigned channel = world_draw(DEBUG_LOG);
    switch (world_draw(is_away ? 2 : 4)) {
    case 0:
        machine_restart(a->depot, world_draw(2) == 0 ? DISK_CRASH : DISK_STOP, 0);
        do {
            world_run(TF_SECOND);
        } while (a->depot->relay == NULL || a->depot->is_draining);
        break;
    case 1:
        if (a->archived[channel] > 0) {
            a->position[channel] -= readers_rewind(a->depot, channels[channel], "archive");
        }
        break;
    case 2:
        change_pattern(a);
        break;
    default:
        read_as(a, "archive");
    }
}

static void check_size(const archive *a)
{
    json_t *status = machine_ask(a->depot, "GET /api/v1/status?match=bulk/main/video");
    const double bytes =
        json_number_value(json_object_get(json_array_get(json_object_get(status, "channels"), 0), "bytes"));
    if (bytes > ARCHIVE_LIMIT + BURST) {
        found(READ_NOT_DELETED, given(a), "%.0f bytes of video exceed max_size", bytes);
    }
    json_decref(status);
}

static bool is_complete(const archive *a)
{
    return a->position[FRAMES] == a->recorded[FRAMES] && a->position[POSITIONS] == a->recorded[POSITIONS];
}

void archive_run(fleet *f)
{
    archive *a = f->archive = world_alloc(sizeof(*a));
    *a = (archive){.fleet = f, .depot = &f->depots[0].machine};
    world_log("== video fills the depot");
    files_write_depot(&f->depots[0]);
    machine_reload(a->depot);
    init_program(a, &a->camera);
    init_program(a, &a->reader);
    read_as(a, "test");
    read_as(a, "archive");
    start(&a->camera);
    const unsigned leaves_at = world_draw(2) == 0 ? world_draw(STEPS / 2) : STEPS;
    for (unsigned step = 0; step < STEPS; step++) {
        record(a);
        take_step(a, step >= leaves_at);
        check_size(a);
    }
    world_run(MINUTE);
    check_size(a);
    change_pattern(a);
    for (unsigned reads = 0; reads < LAST_READS && !is_complete(a); reads++) {
        read_as(a, "archive");
    }
    if (!is_complete(a)) {
        found(STAYS_FULL, given(a), "the archive has %" PRIu64 " frames", a->position[FRAMES]);
    }
    stop(&a->camera);
}
