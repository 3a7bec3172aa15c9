/* The timeline of a scenario, played to whoever builds the routes and the nodes. */
#include "node/lab/lab.h"

static void apply_client(tf_lab_timeline *t, uint32_t node, tf_time now)
{
    for (unsigned route = 0; route < tf_scenario_faulty_route_count(&t->s->nodes[node]); route++) {
        for (int way = 0; way < TF_WAY_COUNT; way++) {
            tf_scenario_state state;
            tf_scenario_state *before = &t->states[node][route][way];
            tf_scenario_state_at(t->s, node, route, (tf_scenario_way)way, now, &state);
            if (!t->applied || memcmp(&state, before, sizeof(state)) != 0) {
                *before = state;
                t->apply(t->ctx, node, route, (tf_scenario_way)way, &state);
            }
        }
    }
}

static void apply_all(tf_lab_timeline *t, tf_time now)
{
    for (uint32_t i = 0; i < t->s->node_count; i++) {
        if (!t->s->nodes[i].is_relay && !t->s->nodes[i].is_direct) {
            apply_client(t, i, now);
        }
    }
    t->applied = true;
    t->changed = now;
}

static void perform(tf_lab_timeline *t, const tf_scenario_act *act)
{
    bool stops = act->kind == TF_ACT_KILL || act->kind == TF_ACT_TERM;
    bool is_added = act->line == TF_SCENARIO_NOW;
    if (stops && is_added) {
        t->halted.stopped |= 1u << act->node;
    } else if (stops || act->kind == TF_ACT_START) {
        t->halted.stopped &= ~(1u << act->node);
    } else if (act->kind == TF_ACT_PAUSE && is_added) {
        t->halted.paused |= 1u << act->node;
    } else if (act->kind == TF_ACT_PAUSE || act->kind == TF_ACT_GO) {
        t->halted.paused &= ~(1u << act->node);
    }
    t->act(t->ctx, act);
}

/* A paused process cannot obey `term`, for which `--now` waits. An added pause does not pass to the next process. */
static bool ends_pause(const tf_lab_timeline *t, const tf_scenario_act *act)
{
    if (act->kind == TF_ACT_TERM) {
        return act->line == TF_SCENARIO_NOW;
    }
    bool is_restart = act->kind == TF_ACT_START && (t->halted.stopped & 1u << act->node) != 0;
    bool changes_process = is_restart || act->kind == TF_ACT_KILL;
    return changes_process && (t->halted.paused & 1u << act->node) != 0;
}

void tf_lab_timeline_begin(tf_lab_timeline *t)
{
    apply_all(t, TF_NEVER);
}

tf_time tf_lab_timeline_play(tf_lab_timeline *t, tf_time now)
{
    const tf_scenario *s = t->s;
    bool is_first = t->changed == TF_NEVER;
    if (is_first || tf_scenario_next_change(s, t->changed) <= now) {
        apply_all(t, now);
    }
    for (uint32_t i = 0; is_first && i < s->node_count; i++) {
        if (s->nodes[i].is_cold || tf_scenario_has_program(&s->nodes[i])) {
            t->act(t->ctx, &(tf_scenario_act){.kind = TF_ACT_START, .node = i});
        }
    }
    while (t->next_act < s->act_count && s->acts[t->next_act].at <= now) {
        const tf_scenario_act *act = &s->acts[t->next_act++];
        bool resumes = ends_pause(t, act);
        perform(t, act);
        if (resumes) {
            perform(t, &(tf_scenario_act){.kind = TF_ACT_GO, .node = act->node});
        }
    }
    tf_time next = tf_scenario_next_change(s, now);
    return t->next_act < s->act_count ? tf_time_min(next, s->acts[t->next_act].at) : next;
}

void tf_lab_timeline_add(tf_lab_timeline *t, const tf_scenario_event *event, tf_time now)
{
    t->next_act -= event->forgotten_acts;
    apply_all(t, now);
    (void)tf_lab_timeline_play(t, now);
}

void tf_lab_timeline_heal(tf_lab_timeline *t, uint32_t nodes, tf_time now)
{
    apply_all(t, now);
    for (uint32_t i = 0; i < t->s->node_count; i++) {
        if ((t->halted.paused & nodes & 1u << i) != 0) {
            perform(t, &(tf_scenario_act){.kind = TF_ACT_GO, .node = i});
        }
        if ((t->halted.stopped & nodes & 1u << i) != 0) {
            perform(t, &(tf_scenario_act){.kind = TF_ACT_START, .node = i});
        }
    }
}
