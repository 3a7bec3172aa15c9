/* A scenario is either refused with a cause, or has phases that follow each other without a gap. Input: the file.
 * The input is also tried as an event of `--now`. */
#include "node/lab/scenario.h"
#include "tests/fuzz/fuzz.h"

/* `heal` of one client ends any fault for it, and changes nothing for another. */
static void check_event(tf_slice text)
{
    static tf_scenario s;
    static tf_scenario_errors errors;
    const tf_scenario_halted none = {0};
    const uint64_t no_faults[TF_FAULT_COUNT] = {0};
    tf_scenario_event event;
    tf_scenario_state before;
    tf_scenario_state after;
    const char *nodes = "[nodes]\nrelay R\nclient A config a interfaces wlan0,wwan0 exec a\nclient B exec b\n";
    TF_ASSERT(tf_scenario_parse(&s, tf_slice_str(nodes), &errors));
    if (!tf_scenario_add_event(&s, text, 0, none, &event, &errors)) {
        TF_ASSERT(errors.count > 0 && errors.list[0].text[0] != '\0');
        return;
    }
    tf_scenario_state_at(&s, 2, TF_ROUTE_STREAM, TF_WAY_OUT, 1, &before);
    TF_ASSERT(tf_scenario_add_event(&s, tf_slice_str("heal A"), 1, none, &event, &errors));
    (void)tf_scenario_heal_routes(&s, event.healed, 1);
    tf_scenario_state_at(&s, 2, TF_ROUTE_STREAM, TF_WAY_OUT, 1, &after);
    TF_ASSERT(memcmp(before.value, after.value, sizeof(after.value)) == 0);
    tf_scenario_state_at(&s, 1, TF_ROUTE_STREAM, TF_WAY_OUT, 1, &after);
    TF_ASSERT(memcmp(no_faults, after.value, sizeof(after.value)) == 0);
    TF_ASSERT(after.condition == TF_CONDITION_HEALTHY && !tf_trace_is_set(&after.trace));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static tf_scenario scenario;
    static tf_scenario_errors errors;
    static tf_scenario_phase phases[TF_SCENARIO_PHASES_MAX];
    check_event(tf_slice_of(data, size));
    if (!tf_scenario_parse(&scenario, tf_slice_of(data, size), &errors)) {
        TF_ASSERT(errors.count > 0 && errors.list[0].text[0] != '\0');
        return 0;
    }
    for (uint32_t i = 0; i < scenario.flow_count; i++) {
        tf_time last = tf_scenario_due(&scenario, i, scenario.flows[i].count);
        TF_ASSERT(scenario.flows[i].from <= last && last <= 2 * TF_SCENARIO_TIME_MAX);
    }
    for (uint32_t i = 0; i < scenario.node_count; i++) {
        const char *command = scenario.nodes[i].command;
        TF_ASSERT(memmem(data, size, command, strlen(command)) != NULL);
    }
    for (const tf_scenario_calls *c = scenario.calls; c < scenario.calls + scenario.call_count; c++) {
        TF_ASSERT(tf_scenario_has_player(&scenario, c->server) && c->server != c->flow.client);
        TF_ASSERT(tf_scenario_flow_due(&c->flow, c->flow.count) <= tf_scenario_length(&scenario));
    }
    size_t count = tf_scenario_phases(&scenario, tf_scenario_length(&scenario), phases);
    for (size_t i = 0; i < count; i++) {
        TF_ASSERT(phases[i].from == (i == 0 ? 0 : phases[i - 1].to) && phases[i].from <= phases[i].to);
    }
    return 0;
}
