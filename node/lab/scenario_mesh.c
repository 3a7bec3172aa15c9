/* Parses and validates who dials whom: in a mesh, and among relays that share a store. */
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

static bool is_listed(const uint32_t *list, uint32_t count, uint32_t node)
{
    bool found = false;
    for (uint32_t i = 0; i < count; i++) {
        found = found || list[i] == node;
    }
    return found;
}

void tf_scenario_parse_relays(tf_scenario_parser *p, uint32_t list[TF_LEGS_MAX], uint32_t *count)
{
    for (const char *text = tf_scenario_next(p); text != NULL;) {
        char name[TF_SCENARIO_NAME_MAX + 1]; /* a truncated name is too long to match */
        size_t len = strcspn(text, ",");
        (void)snprintf(name, sizeof(name), "%.*s", (int)len, text);
        text = text[len] == ',' ? text + len + 1 : NULL;
        uint32_t relay = tf_scenario_node_of(p->s, name);
        if (relay == UINT32_MAX || !p->s->nodes[relay].is_relay || p->s->nodes[relay].is_member) {
            tf_scenario_error(p, "'%s': not a relay defined earlier in [nodes]", name);
        } else if (is_listed(list, *count, relay)) {
            tf_scenario_error(p, "'%s': relay listed twice", name);
        } else if (*count == TF_LEGS_MAX) {
            tf_scenario_error(p, "too many relays in the list: the maximum is %u", TF_LEGS_MAX);
            return;
        } else {
            list[(*count)++] = relay;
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

static void check_mesh_node(tf_scenario_parser *p, const tf_scenario_node *node)
{
    uint32_t reaching = relays_to_member(p->s);
    if (node->is_member && node != &p->s->nodes[p->s->relay]) {
        tf_scenario_error(p, "member %s: only one member is allowed", node->name);
    } else if (node->via_count == 0 && (node->is_member || !node->is_relay)) {
        tf_scenario_error(p, "%s: needs '%s RELAY,...' in a mesh", node->name, node->is_member ? "join" : "via");
    }
    if (node->shares_store || node->alternative_count > 0 || node->has_address_per_uplink) {
        tf_scenario_error(p, "'shares', 'or' and 'address-per-uplink' are not supported in a mesh");
    }
    for (uint32_t i = 0; i < p->s->expect_count && node->metered != 0; i++) {
        if (p->s->expects[i].key == TF_KEY_METERED) {
            tf_scenario_error(p, "%s: metered-copies is not counted in a mesh", node->name);
        }
    }
    for (uint32_t i = 0; i < node->via_count && !node->is_relay; i++) {
        if ((reaching & 1u << node->vias[i]) == 0) {
            tf_scenario_error(p, "via %s: no 'join' or 'transit' connects this relay to the member",
                              p->s->nodes[node->vias[i]].name);
        }
    }
}

static void check_plain_node(tf_scenario_parser *p, const tf_scenario_node *node)
{
    const tf_scenario_node *first = p->s->relay != UINT32_MAX ? &p->s->nodes[p->s->relay] : NULL;
    if (node->is_relay && node != first && tf_scenario_has_config(node)) {
        tf_scenario_error(p, "%s: for a vehicle with its own relay, write 'client %s config FILE'", node->name,
                          node->name);
    } else if (node->is_relay && node != first && !node->shares_store) {
        tf_scenario_error(p, "%s: more than one relay needs a line 'member NAME join RELAY,...', or 'shares %s'",
                          node->name, first->name);
    } else if (node->via_count > 0) {
        tf_scenario_error(p, "%s: '%s' needs a line 'member NAME join RELAY,...'", node->name,
                          node->is_relay ? "transit" : "via");
    } else if (is_listed(node->alternatives, node->alternative_count, p->s->relay)) {
        tf_scenario_error(p, "or %s: every client dials this relay first; list only the others", first->name);
    }
}

/* True if the relay or member has a [peer] section for the node. */
static bool has_peer(const tf_scenario *s, uint32_t relay, uint32_t index)
{
    const tf_scenario_node *own = &s->nodes[relay];
    const tf_scenario_node *node = &s->nodes[index];
    return is_listed(own->vias, own->via_count, index) || is_listed(node->vias, node->via_count, relay) ||
           is_listed(node->alternatives, node->alternative_count, relay) || (relay == s->relay && !node->is_relay);
}

static void check_revoke(tf_scenario_parser *p, const tf_scenario_act *act)
{
    bool has_effect = false;
    for (uint32_t i = 0; i < p->s->node_count; i++) {
        bool is_meant = p->s->nodes[i].is_relay && (act->on == UINT32_MAX || act->on == i);
        has_effect = has_effect || (is_meant && has_peer(p->s, i, act->node));
    }
    if (!has_effect) {
        p->line = act->line;
        tf_scenario_error(p, "%s: no %srelay or member has this node as a peer", act->text,
                          act->on != UINT32_MAX ? "such " : "");
    }
}

void tf_scenario_check_mesh(tf_scenario_parser *p)
{
    for (const tf_scenario_node *node = p->s->nodes; node < p->s->nodes + p->s->node_count; node++) {
        p->line = node->line;
        if (tf_scenario_is_mesh(p->s)) {
            check_mesh_node(p, node);
        } else {
            check_plain_node(p, node);
        }
        if (node->via_count == 0 && (node->is_mutual || node->has_direct_route)) {
            tf_scenario_error(p, "%s", node->is_mutual ? "'mutual' needs 'transit'" : "'direct-route' needs 'via'");
        }
    }
    for (uint32_t i = 0; i < p->s->act_count; i++) {
        if (p->s->acts[i].kind == TF_ACT_REVOKE) {
            check_revoke(p, &p->s->acts[i]);
        }
    }
}
