/* A run as JUnit XML: one test case for the run itself, and one for each program and each expectation. */
#include "node/lab/report.h"

typedef struct test_case {
    const char *name;
    tf_time elapsed;
    const char *problem; /* "failure" or "error"; NULL: it has passed */
    const char *message;
    tf_slice output;
} test_case;

static void put_attribute(const char *name, const char *value, FILE *out)
{
    (void)fprintf(out, " %s=\"", name);
    tf_lab_escape(tf_slice_str(value), TF_LAB_XML, out);
    (void)fputc('"', out);
}

static void put_case(const char *suite, const test_case *c, FILE *out)
{
    (void)fputs("<testcase", out);
    put_attribute("classname", suite, out);
    put_attribute("name", c->name, out);
    (void)fprintf(out, " time=\"%.3f\">", (double)c->elapsed / (double)TF_SECOND);
    if (c->problem != NULL) { /* some viewers show only the text of this element */
        (void)fprintf(out, "<%s", c->problem);
        put_attribute("message", c->message, out);
        (void)fputc('>', out);
        tf_lab_escape(tf_slice_str(c->message), TF_LAB_XML, out);
        (void)fputc('\n', out);
        tf_lab_escape(c->output, TF_LAB_XML, out);
        (void)fprintf(out, "</%s>", c->problem);
    }
    if (c->output.len > 0) {
        (void)fputs("<system-out>", out);
        tf_lab_escape(c->output, TF_LAB_XML, out);
        (void)fputs("</system-out>", out);
    }
    (void)fputs("</testcase>\n", out);
}

static void put_run(const tf_lab_report *report, const char *suite, const char *error, FILE *out)
{
    tf_lab_notes notes;
    char text[sizeof(notes.lines) + 1] = "";
    size_t len = 0;
    tf_lab_report_notes(report->s, error == NULL ? report->results : NULL, &notes);
    for (size_t i = 0; i < notes.count; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "%s\n", notes.lines[i]);
    }
    const test_case c = {
        .name = "run", .problem = error != NULL ? "error" : NULL, .message = error, .output = tf_slice_of(text, len)};
    put_case(suite, &c, out);
}

static void put_program(const tf_lab_report *report, const char *suite, uint32_t node, FILE *out)
{
    char name[TF_SCENARIO_NAME_MAX + TF_SCENARIO_LINE_MAX + 2];
    char message[TF_LAB_SENTENCE_MAX];
    const tf_lab_program *program = &report->results->programs[node];
    (void)snprintf(name, sizeof(name), "%s: %s", report->s->nodes[node].name, report->s->nodes[node].command);
    const test_case c = {.name = name,
                         .elapsed = program->elapsed,
                         .problem = tf_lab_program_has_passed(program) ? NULL : "failure",
                         .message = tf_lab_outcome_text(program, message),
                         .output = tf_slice_of(program->output, program->output_len)};
    put_case(suite, &c, out);
}

static void put_expectation(const tf_lab_report *report, const char *suite, const tf_scenario_expect *expect, FILE *out)
{
    char name[TF_LAB_SENTENCE_MAX];
    char message[TF_LAB_SENTENCE_MAX];
    test_case c = {.name = tf_lab_expect_text(expect, name)};
    for (size_t i = 0; i < report->results->broken_count; i++) {
        const tf_lab_broken *broken = &report->results->broken[i];
        if (broken->expect.line == expect->line && broken->expect.key == expect->key) {
            c.problem = "failure";
            c.message = tf_lab_broken_text(broken, message);
        }
    }
    put_case(suite, &c, out);
}

void tf_lab_report_junit(const tf_lab_report *report, const char *suite, const char *error, FILE *out)
{
    const tf_lab_results *results = report->results;
    size_t tests = 1;
    size_t failures = 0;
    bool is_judged = results != NULL && error == NULL;
    if (results != NULL) {
        tests += tf_scenario_program_count(report->s) + (is_judged ? report->s->expect_count : 0);
        failures = results->failed_programs + (is_judged ? results->broken_count : 0);
    }
    char totals[TF_LAB_SENTENCE_MAX];
    (void)snprintf(totals, sizeof(totals), "tests=\"%zu\" failures=\"%zu\" errors=\"%d\" time=\"%.3f\"", tests,
                   failures, error != NULL, results != NULL ? (double)results->end / (double)TF_SECOND : 0.0);
    (void)fprintf(out, "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites %s>\n<testsuite", totals);
    put_attribute("name", suite, out);
    (void)fprintf(out, " %s skipped=\"0\">\n", totals);
    put_run(report, suite, error, out);
    for (uint32_t i = 0; results != NULL && i < report->s->node_count; i++) {
        if (tf_scenario_has_program(&report->s->nodes[i])) {
            put_program(report, suite, i, out);
        }
    }
    for (uint32_t i = 0; is_judged && i < report->s->expect_count; i++) {
        put_expectation(report, suite, &report->s->expects[i], out);
    }
    if (tf_lab_report_has_warnings(report)) {
        (void)fputs("<system-err>", out);
        tf_lab_report_warnings(report, TF_LAB_XML, out);
        (void)fputs("</system-err>\n", out);
    }
    (void)fputs("</testsuite>\n</testsuites>\n", out);
}
