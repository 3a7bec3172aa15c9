/* Parses and validates the connections of a mesh: a member behind relays, and clients that call it through them. */
#include <stdio.h>

#include "node/lab/scenario_internal.h"

bool tf_scenario_is_mesh(const tf_scenario *s)
{
    return s->relay != UINT32_MAX && s->nodes[s->relay].is_member;
}

uint32_t tf_scenario_via_set(const tf_scenario_node *node)
{
    uint32_t set = 0;
    for (uint32_t i = 0; i < node->via_count; i++) {
        set |= 1u << node->vias[i];
    }
    return set;
}

void tf_scenario_parse_vias(tf_scenario_parser *p, tf_scenario_node *node)
{
    for (const char *list = tf_scenario_next(p); list != NULL;) {
        char name[TF_SCENARIO_NAME_MAX + 1]; /* a truncated name is too long to match */
        size_t len = strcspn(list, ",");
        (void)snprintf(name, sizeof(name), "%.*s", (int)len, list);
        list = list[len] == ',' ? list + len + 1 : NULL;
        uint32_t via = tf_scenario_node_of(p->s, name);
        if (via == UINT32_MAX || !p->s->nodes[via].is_relay || p->s->nodes[via].is_member) {
            tf_scenario_error(p, "'%s': not a relay defined earlier in [nodes]", name);
        } else if ((tf_scenario_via_set(node) & 1u << via) != 0) {
            tf_scenario_error(p, "'%s': relay listed twice", name);
        } else if (node->via_count == TF_LEGS_MAX) {
            tf_scenario_error(p, "too many relays in the list: the maximum is %u", TF_LEGS_MAX);
            return;
        } else {
            node->vias[node->via_count++] = via;
        }
    }
}

/* The relays that the member joins, and all that are connected to those by transit. */
static uint32_t relays_to_member(const tf_scenario *s)
{
    uint32_t set = tf_scenario_via_set(&s->nodes[s->relay]);
    for (uint32_t before = 0; before != set;) {
        before = set;
        for (uint32_t i = 0; i < s->node_count; i++) {
            uint32_t group = tf_scenario_via_set(&s->nodes[i]) | 1u << i;
            set |= s->nodes[i].is_relay && (group & set) != 0 ? group : 0;
        }
    }
    return set;
}

static void check_node(tf_scenario_parser *p, const tf_scenario_node *node)
{
    uint32_t reaching = relays_to_member(p->s);
    if (node->is_member && node != &p->s->nodes[p->s->relay]) {
        tf_scenario_error(p, "member %s: only one member is allowed", node->name);
    } else if (node->via_count == 0 && (node->is_member || !node->is_relay)) {
        tf_scenario_error(p, "%s: needs '%s RELAY,...' in a mesh", node->name, node->is_member ? "join" : "via");
    }
    if ((node->uplink_count | node->standby | node->keepalive | node->session_timeout | node->max_in_flight) != 0) {
        tf_scenario_error(p,
                          "uplinks, standby, keepalive, session-timeout and max-in-flight are not supported in a mesh");
    }
    for (uint32_t i = 0; i < node->via_count && !node->is_relay; i++) {
        if ((reaching & 1u << node->vias[i]) == 0) {
            tf_scenario_error(p, "via %s: no 'join' or 'transit' connects this relay to the member",
                              p->s->nodes[node->vias[i]].name);
        }
    }
}

void tf_scenario_check_mesh(tf_scenario_parser *p)
{
    const tf_scenario *s = p->s;
    for (uint32_t i = 0; i < s->node_count; i++) {
        const tf_scenario_node *node = &s->nodes[i];
        p->line = node->line;
        if (tf_scenario_is_mesh(s)) {
            check_node(p, node);
        } else if (node->via_count > 0 || (node->is_relay && i != s->relay)) {
            tf_scenario_error(p, "%s: %s needs a line 'member NAME join RELAY,...'", node->name,
                              node->is_relay ? "more than one relay" : "'via'");
        }
    }
    for (uint32_t i = 0; i < s->act_count && tf_scenario_is_mesh(s); i++) {
        if (s->acts[i].kind == TF_ACT_TERM && s->nodes[s->acts[i].node].is_relay) {
            p->line = s->acts[i].line;
            tf_scenario_error(p, "term: not supported for a relay or member of a mesh; use kill");
        }
    }
}
