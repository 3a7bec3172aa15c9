/* Sets up the machines from the examples, and gives the operator's commands. */
#include "tests/sim/group/group.h"

#include <stdlib.h>

#define RELAY_ADDRESS 0xc0000201u /* 192.0.2.1 */
#define FILE_LEN 8192u
#define REQUEST_LEN 128u
#define INVITE "POST /api/v1/invite?groups=team"

static void copy_with_change(const char *from, const char *to, const char *before, const char *after)
{
    char changed[FILE_LEN];
    size_t len = 0;
    char *text = world_read_file(from, &len);
    const char *at = strstr(text, before);
    REQUIRE(at != NULL);
    FORMAT(changed, "%.*s%s%s", (int)(at - text), text, after, at + strlen(before));
    world_write_file(to, tf_slice_str(changed));
    free(text);
}

static void ignore_change(void *ctx)
{
    (void)ctx;
}

static void add_member(group *g, unsigned name, const json_t *invitation)
{
    char text[LABEL_LEN];
    const char *ticket = json_string_value(json_object_get(invitation, "ticket"));
    REQUIRE(ticket != NULL && g->member_count < MEMBERS_MAX);
    member *m = &g->members[g->member_count];
    *m = (member){.group = g, .index = g->member_count++, .name = name, .added_at = world_now()};
    FORMAT(text, "m%u.%u", name, m->index);
    machine_init(&m->machine, &(machine_config){text, NULL, LARGE_DISK, audit_log, ignore_change, .ctx = m});
    FORMAT(text, "[node]\nname = m%u", name);
    copy_with_change(TF_EXAMPLES "/member.conf", m->machine.file, "[node]", text);
    copy_with_change(m->machine.file, m->machine.file, "TICKET", ticket);
    if (g->keepers > 0) {
        const char *file = m->machine.file;
        copy_with_change(file, file, "[mesh]", g->keepers == 1 ? "[mesh]\nkeepers = m0" : "[mesh]\nkeepers = m0, m1");
        copy_with_change(file, file, "\"to/{peer}\"]\nread = ", "\"to/{peer}\"]\nread = keepers, ");
    }

    m->modem = sim_interface_new(m->machine.process.host, "wwan0");
    sim_interface_set_nat(m->modem, SIM_NAT_SYMMETRIC);
    m->uplink = sim_wire_new(m->modem, g->internet);
    net *n = sim_wire_net(m->uplink);
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->delay = net_pipe_of(n, end)->delay = (5 + world_draw(75)) * TF_MS;
    }
    shell_init(&m->shell, &m->machine);
    writer_init(m);
}

/* The caller owns the reply. */
static json_t *command(group *g, const char *request)
{
    const tf_time limit = world_now() + 2 * MINUTE;
    while (g->relay.relay == NULL || g->relay.is_draining || world_now() < g->relay.started_at + TF_SECOND) {
        REQUIRE(world_now() < limit);
        world_run(TF_SECOND);
    }
    world_log("%s", request);
    json_t *reply = machine_ask(&g->relay, request);
    REQUIRE(json_is_true(json_object_get(reply, "ok")));
    return reply;
}

void group_remove(member *m)
{
    char request[REQUEST_LEN];
    FORMAT(request, "POST /api/v1/enrolled/remove?name=m%u&keep_ticket=yes", m->name);
    m->is_removed = true;
    json_decref(command(m->group, request));
}

void group_invite_successor(member *m, bool replaces)
{
    char request[REQUEST_LEN];
    FORMAT(request, INVITE "&name=m%u%s", m->name, replaces ? "&replace=yes" : "");
    m->is_removed = true;
    json_t *invitation = command(m->group, request);
    add_member(m->group, m->name, invitation);
    json_decref(invitation);
}

void group_set_partition(const member *m, bool is_cut_off)
{
    net *n = sim_wire_net(m->uplink);
    const bool is_dark = is_cut_off || m->is_lost;
    world_log("%s is %s", m->machine.label, is_dark ? "cut off" : "reachable");
    for (unsigned end = 0; end < NET_ENDS; end++) {
        net_path_of(n, end)->hole = is_dark;
        if (is_dark) {
            net_pipe_of(n, end)->hole = true;
        } else if (net_pipe_of(n, end)->hole) {
            net_heal_stream(n, end);
        }
    }
}

void group_set_asleep(const member *m, bool is_asleep)
{
    world_log("%s %s", m->machine.label, is_asleep ? "sleeps" : "wakes");
    sim_host_set_state(m->machine.process.host, is_asleep ? SIM_HOST_PAUSED : SIM_HOST_RUNNING);
    sim_host_set_state(m->writer.host, is_asleep ? SIM_HOST_PAUSED : SIM_HOST_RUNNING);
    sim_interface_set_absent(m->modem, is_asleep);
    if (!is_asleep) {
        sim_wire_rebind(m->uplink);
    }
}

void group_init(group *g)
{
    machine_init(&g->relay, &(machine_config){"east", NULL, LARGE_DISK, audit_log, ignore_change, .ctx = NULL});
    copy_with_change(TF_EXAMPLES "/group-relay.conf", g->relay.file, "east.example", "192.0.2.1");
    g->internet = sim_interface_new(g->relay.process.host, "eth0");
    sim_interface_set_address(g->internet, RELAY_ADDRESS);
    json_t *invitation = command(g, INVITE "&uses=16");
    for (unsigned name = 0; name < NAMES; name++) {
        add_member(g, name, invitation);
    }
    json_decref(invitation);
}

void group_clear(group *g)
{
    for (EACH_MEMBER(m, g)) {
        writer_clear(m);
        machine_scrap(&m->machine);
    }
    machine_scrap(&g->relay);
}
