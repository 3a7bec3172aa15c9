/* The life of a relayed group in virtual time; see README.md. */
#include <inttypes.h>

#include "tests/sim/group/group.h"
#include "tests/sim/seeds.h"

#define ROUNDS 2u
#define INCIDENTS 8u  /* in a round */
#define BURST 6u      /* messages before each incident, so that it meets some in flight */
#define NAPS 3u       /* after the rounds */
#define LEAP_MS 2000u /* an incident within this time can meet each step of a leap */

enum { PARTITION, HEAL, RESTART_MEMBER, RESTART_RELAY, RETIRE, SLEEP, INCIDENT_KINDS };
enum { REMOVE, REMOVE_AND_INVITE, REPLACE, LOSE_AND_REPLACE, RETIREMENT_KINDS };

static member *draw_member(group *g)
{
    return &g->members[world_draw(g->member_count)];
}

static void restart(machine *m)
{
    static const disk_end ends[] = {DISK_STOP, DISK_KILL, DISK_CRASH};
    const disk_end how = ends[world_draw(COUNT(ends))];
    machine_restart(m, how, (1 + world_draw(10)) * TF_SECOND);
}

static bool can_retire(const member *m)
{
    unsigned current = 0;
    for (EACH_MEMBER(other, m->group)) {
        current += !other->is_removed;
    }
    return m->has_joined && !m->is_removed && current > 2 && m->group->member_count < MEMBERS_MAX;
}

static void retire(member *m)
{
    const unsigned kind = world_draw(RETIREMENT_KINDS);
    const bool replaces = kind == REPLACE || kind == LOSE_AND_REPLACE;
    if (kind == LOSE_AND_REPLACE) {
        m->is_lost = true;
        group_set_partition(m, true);
        machine_restart(&m->machine, DISK_CRASH, TF_SECOND);
    }
    if (!replaces) {
        group_remove(m);
    }
    if (kind != REMOVE) {
        group_invite_successor(m, replaces);
    }
}

/* Some of the others write to it meanwhile, and so notice its absence at once. */
static void sleep_for(member *m, tf_time span)
{
    group_set_asleep(m, true);
    for (EACH_MEMBER(other, m->group)) {
        if (other != m && world_draw(2) == 0) {
            writer_publish(other, m->name);
        }
    }
    world_run(span);
    group_set_asleep(m, false);
}

static void cause_incident(group *g)
{
    member *m = draw_member(g);
    const unsigned kind = world_draw(INCIDENT_KINDS);
    if (kind == PARTITION || kind == HEAL) {
        group_set_partition(m, kind == PARTITION);
    } else if (kind == RETIRE && can_retire(m)) {
        retire(m);
    } else if (kind == SLEEP && m->machine.relay != NULL) {
        sleep_for(m, (1 + world_draw(200)) * TF_SECOND);
    } else {
        restart(kind == RESTART_RELAY ? &g->relay : &m->machine);
    }
}

static void run_round(group *g)
{
    /* From within a handshake to beyond a session's timeout. */
    static const unsigned pauses_ms[] = {100, 1000, 3000, 10000, 20000, 200000};
    const unsigned file_at = g->keepers > 0 ? world_draw(INCIDENTS) : INCIDENTS;
    for (unsigned i = 0; i < INCIDENTS; i++) {
        if (i == file_at) {
            member *m = draw_member(g);
            writer_publish_file(m, world_draw(2) == 0 ? EVERYONE : world_draw(NAMES));
            world_run(world_draw(LEAP_MS) * TF_MS);
        }
        for (unsigned k = 0; k < BURST; k++) {
            member *m = draw_member(g);
            writer_publish(m, world_draw(2) == 0 ? EVERYONE : world_draw(NAMES));
            world_run(world_draw(100) * TF_MS);
        }
        cause_incident(g);
        world_run(world_draw(pauses_ms[world_draw(COUNT(pauses_ms))]) * TF_MS);
    }
    for (EACH_MEMBER(m, g)) {
        group_set_partition(m, false);
        writer_publish(m, EVERYONE);
    }
    audit_round(g);
}

static void run_nap(group *g)
{
    /* From unnoticed to beyond a session's timeout. */
    static const unsigned spans_s[] = {2, 20, 60, 180, 500, 1500};
    const unsigned longest_ms = 1000 * spans_s[world_draw(COUNT(spans_s))];
    const tf_time span = (longest_ms - world_draw(longest_ms / 2)) * TF_MS;
    member *m = draw_member(g);
    g->keeps_sessions = span < TF_SESSION_TIMEOUT;
    sleep_for(m, span);
    if (world_draw(2) == 0) {
        writer_publish(m, EVERYONE);
    }
    audit_wake(g);
    world_run(world_draw(60) * TF_SECOND);
}

/* NULL: it was removed. */
static member *find_current(group *g, unsigned name)
{
    for (EACH_MEMBER(m, g)) {
        if (m->name == name && !m->is_removed) {
            return m;
        }
    }
    return NULL;
}

/* The writer and the reader are never awake together. */
static void run_handover(group *g)
{
    member *writer = find_current(g, NAMES - 1);
    member *reader = find_current(g, NAMES - 2);
    if (writer == NULL || reader == NULL || find_current(g, 0) == NULL) {
        return;
    }
    g->keeps_sessions = false;
    group_set_asleep(reader, true);
    writer_publish_file(writer, world_draw(2) == 0 ? EVERYONE : reader->name);
    writer_publish(writer, EVERYONE);
    writer_publish(writer, reader->name);
    audit_handover(writer);
    group_set_asleep(writer, true);
    world_run(world_draw(1000) * TF_SECOND);
    group_set_asleep(reader, false);
    audit_delivery(writer, reader);
    group_set_asleep(writer, false);
    writer_publish(writer, EVERYONE);
    writer_publish(writer, reader->name);
    world_run(world_draw(LEAP_MS) * TF_MS);
    if (world_draw(2) == 0) {
        restart(&draw_member(g)->machine);
    }
    audit_round(g);
}

int main(int argc, char **argv)
{
    seeds range = {.first = 1, .last = 1};
    const int has_keepers = argc > 1 && strcmp(argv[argc - 1], "--keepers") == 0;
    if (!seeds_parse(&range, "sim_group", argc - has_keepers, argv)) {
        return 2;
    }
    for (uint64_t seed = range.first; seed <= range.last; seed++) {
        char replay[64];
        FORMAT(replay, "sim_group --seeds %" PRIu64 "%s", seed, has_keepers ? " --keepers" : "");
        (void)printf("%s: ", replay); /* first, in case a node crashes */
        (void)fflush(stdout);
        world_begin(seed, replay, range.verbose);
        group *g = world_alloc(sizeof(*g));
        g->keepers = has_keepers ? 1 + (unsigned)(seed % 2) : 0;
        group_init(g);
        for (unsigned i = 0; i < ROUNDS; i++) {
            run_round(g);
        }
        for (unsigned i = 0; i < NAPS; i++) {
            run_nap(g);
        }
        if (has_keepers) {
            run_handover(g);
        }
        group_clear(g);
        (void)printf("%u machines, %u messages, trace %016" PRIx64 "\n", g->member_count, g->message_count,
                     world_end());
        free(g);
    }
    return 0;
}
