/* The nodes' warnings in the report of a failed run. */
#include "node/lab/report.h"

bool tf_lab_report_has_warnings(const tf_lab_report *report)
{
    for (uint32_t i = 0; report->results != NULL && i < report->s->node_count; i++) {
        if (report->results->warnings[i].count > 0) {
            return true;
        }
    }
    return false;
}

static void put_line(const char *node, const char *text, tf_lab_format format, FILE *out)
{
    char line[TF_SCENARIO_NAME_MAX + TF_LAB_WARNING_TEXT_MAX + sizeof(": \n")];
    (void)snprintf(line, sizeof(line), "%s: %s\n", node, text);
    tf_lab_escape(tf_slice_str(line), format, out);
}

static void put_node(const char *node, const tf_lab_warnings *warnings, tf_lab_format format, FILE *out)
{
    size_t first = 0;
    if (warnings->count > TF_LAB_WARNINGS_MAX) {
        char text[TF_LAB_SENTENCE_MAX];
        first = warnings->count - TF_LAB_WARNINGS_MAX;
        (void)snprintf(text, sizeof(text), "(%zu earlier warnings are not shown; --keep preserves the log)", first);
        put_line(node, text, format, out);
    }
    for (size_t i = first; i < warnings->count; i++) {
        put_line(node, warnings->lines[i % TF_LAB_WARNINGS_MAX], format, out);
    }
}

void tf_lab_report_warnings(const tf_lab_report *report, tf_lab_format format, FILE *out)
{
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        put_node(report->s->nodes[i].name, &report->results->warnings[i], format, out);
    }
}
