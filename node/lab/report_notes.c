/* The warnings and notes that every form of the report shows. They do not change the verdict. */
#include <stdarg.h>

#include "node/lab/report.h"

__attribute__((format(printf, 2, 3))) static void add(tf_lab_notes *notes, const char *format, ...)
{
    va_list arguments;
    TF_ASSERT(notes->count < TF_LAB_NOTES_MAX);
    va_start(arguments, format);
    (void)vsnprintf(notes->lines[notes->count++], sizeof(notes->lines[0]), format, arguments);
    va_end(arguments);
}

static void add_warnings(tf_lab_notes *notes, const tf_scenario_errors *warnings)
{
    for (unsigned i = 0; i < warnings->count && i < TF_SCENARIO_ERRORS_MAX; i++) {
        add(notes, "warning: --now refused an event: %s", warnings->list[i].text);
    }
    if (warnings->count > TF_SCENARIO_ERRORS_MAX) {
        add(notes, "warning: and %u more", warnings->count - TF_SCENARIO_ERRORS_MAX);
    }
}

static void add_timing(tf_lab_notes *notes, const tf_scenario *s, const tf_lab_results *results)
{
    char patience[32];
    const uint64_t *totals = results->totals;
    tf_time length = tf_scenario_length(s);
    bool is_incomplete = totals[TF_KEY_LOST] + totals[TF_KEY_UNSENT] + totals[TF_KEY_UNACKED] > 0;
    if (results->end > length + s->patience && is_incomplete) {
        add(notes,
            "note: the run stopped waiting after %s, so messages still under way count as lost, unsent or unacked; "
            "to wait longer, raise patience in [scenario]",
            tf_lab_time_text(s->patience, patience));
    }
    if (!tf_scenario_has_traffic(s) && results->end < length) {
        add(notes, "note: the programs exited before the end of the timeline at %.1f s",
            (double)length / (double)TF_SECOND);
    }
    if (tf_scenario_has_traffic(s) && s->forgotten_until != 0) {
        add(notes, "note: there were too many events to list; the phases before %.1f s lack some",
            (double)s->forgotten_until / (double)TF_SECOND);
    }
}

void tf_lab_report_notes(const tf_scenario *s, const tf_lab_results *results, tf_lab_notes *out)
{
    out->count = 0;
    add_warnings(out, &s->warnings);
    if (results == NULL) {
        return;
    }
    add_timing(out, s, results);
    for (uint32_t i = 0; i < s->node_count; i++) {
        if (results->programs[i].has_sent_nothing) {
            add(out, "note: %s sent nothing through its faults", s->nodes[i].name);
        }
    }
}
