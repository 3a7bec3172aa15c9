/* The user's programs in the text report. */
#include <inttypes.h>

#include "node/lab/report.h"

/* Enough for the summary of a test runner, and for a traceback. */
#define LINES_IF_PASSED 10u
#define LINES_IF_FAILED 60u

const char *tf_lab_outcome_text(const tf_lab_program *program, char out[TF_LAB_SENTENCE_MAX])
{
    double seconds = (double)program->elapsed / (double)TF_SECOND;
    switch (program->outcome) {
    case TF_LAB_UNFINISHED:
        return program->starts > 0 ? "was interrupted" : "did not start";
    case TF_LAB_EXITED:
        (void)snprintf(out, TF_LAB_SENTENCE_MAX, "exited with status %d after %.1f s%s", program->status, seconds,
                       program->is_background ? ", but a background command must keep running" : "");
        return out;
    case TF_LAB_STOPPED:
        if (program->is_background) {
            (void)snprintf(out, TF_LAB_SENTENCE_MAX, "ran in the background, and was stopped after %.1f s", seconds);
            return out;
        }
        (void)snprintf(out, TF_LAB_SENTENCE_MAX, "was stopped by the timeline, and exited with status %d after %.1f s",
                       program->status, seconds);
        return out;
    case TF_LAB_TIMED_OUT:
        (void)snprintf(out, TF_LAB_SENTENCE_MAX, "timed out after %.1f s; to wait longer, raise patience in [scenario]",
                       seconds);
        return out;
    }
    TF_UNREACHABLE();
}

static void put_last_lines(const tf_lab_program *program, unsigned count, FILE *out)
{
    size_t from = program->output_len;
    while (from > 0 && count > 0) {
        from--;
        count -= from > 0 && program->output[from - 1] == '\n' ? 1 : 0;
    }
    uint64_t omitted = program->output_bytes - program->output_len + from;
    if (omitted > 0) {
        (void)fprintf(out, "  (%" PRIu64 " earlier bytes are not shown; --keep preserves the log)\n", omitted);
    }
    while (from < program->output_len) {
        const uint8_t *line = program->output + from;
        const uint8_t *end = memchr(line, '\n', program->output_len - from);
        size_t len = end != NULL ? (size_t)(end - line) : program->output_len - from;
        (void)fputs("  | ", out);
        tf_lab_escape(tf_slice_of(line, len > 0 && line[len - 1] == '\r' ? len - 1 : len), TF_LAB_PLAIN, out);
        (void)fputc('\n', out);
        from += len + 1;
    }
}

void tf_lab_report_programs(const tf_lab_report *report, FILE *out)
{
    char text[TF_LAB_SENTENCE_MAX];
    for (uint32_t i = 0; i < report->s->node_count; i++) {
        const tf_scenario_node *node = &report->s->nodes[i];
        const tf_lab_program *program = &report->results->programs[i];
        if (tf_scenario_has_program(node)) {
            (void)fprintf(out, "\n%s: ", node->name);
            tf_lab_escape(tf_slice_str(node->command), TF_LAB_PLAIN, out);
            (void)fputc('\n', out);
            put_last_lines(program, tf_lab_program_has_passed(program) ? LINES_IF_PASSED : LINES_IF_FAILED, out);
            (void)fprintf(out, "%s %s\n", node->name, tf_lab_outcome_text(program, text));
        }
    }
}
