/* A scenario is either refused with a cause, or has phases that follow each other without a gap. Input: the file. */
#include "node/lab/scenario.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static tf_scenario scenario;
    static tf_scenario_errors errors;
    static tf_scenario_phase phases[TF_SCENARIO_PHASES_MAX];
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
