/* What runs of a scenario came to, for people (a table, a picture) and for programs (JSON). Pure but for the stream
 * that is written to, whose errors are the caller's to look at. */
#ifndef TF_TESTS_HARNESS_REPORT_H
#define TF_TESTS_HARNESS_REPORT_H

#include <stdio.h>

#include "node/lab/verdict.h"

#define TF_LAB_SENTENCE_MAX 192u
#define TF_LAB_NOTE_TEXT_MAX (TF_SCENARIO_ERROR_TEXT_MAX + 64u) /* a warning and its prefix */
/* The warnings and their remainder, three notes on timing, and one for each program. */
#define TF_LAB_NOTES_MAX (TF_SCENARIO_ERRORS_MAX + 1u + 3u + TF_SCENARIO_NODES_MAX)

typedef struct tf_lab_report {
    const tf_scenario *s;
    const tf_lab_verdict *verdict;
    const tf_lab_results *results;
    const char *mode; /* "forwarders" and so on */
    tf_routes routes; /* that clients used at most */
} tf_lab_report;

/* With a second run (may be NULL), its figures stand beside those of the first; only the first is judged. */
void tf_lab_report_table(const tf_lab_report *report, const tf_lab_report *other, FILE *out);
/* One line, one object. If memory runs out, the program exits. */
void tf_lab_report_json(const tf_lab_report *report, FILE *out);
/* Which route delivered what, and how late it was, over time; what was wrong is shaded. An SVG document. */
void tf_lab_report_svg(const tf_lab_report *report, const tf_lab_report *other, FILE *out);
/* JUnit XML. error: why the run could not be judged, or NULL. With an error, the report may have no results. */
void tf_lab_report_junit(const tf_lab_report *report, const char *suite, const char *error, FILE *out);
/* The last output and the outcome of each program. */
void tf_lab_report_programs(const tf_lab_report *report, FILE *out);

typedef struct tf_lab_notes {
    char lines[TF_LAB_NOTES_MAX][TF_LAB_NOTE_TEXT_MAX]; /* each begins with "warning: " or "note: " */
    size_t count;
} tf_lab_notes;

/* `results` is NULL if no run was judged. */
void tf_lab_report_notes(const tf_scenario *s, const tf_lab_results *results, tf_lab_notes *out);

typedef enum tf_lab_format { TF_LAB_PLAIN, TF_LAB_XML } tf_lab_format;

bool tf_lab_report_has_warnings(const tf_lab_report *report);
/* The nodes' warnings, as lines of the form "NODE: TEXT". The report must have results. */
void tf_lab_report_warnings(const tf_lab_report *report, tf_lab_format format, FILE *out);

/* The length of the first character of a text that is not empty. 0: it is invalid in UTF-8. */
size_t tf_lab_char_length(tf_slice text);
/* Invalid UTF-8, and control characters other than newline and tab, become \xNN. */
void tf_lab_escape(tf_slice text, tf_lab_format format, FILE *out);
/* "lost = 0". */
const char *tf_lab_expect_text(const tf_scenario_expect *expect, char out[TF_LAB_SENTENCE_MAX]);
/* "lost: expected = 0, got 3". */
const char *tf_lab_broken_text(const tf_lab_broken *broken, char out[TF_LAB_SENTENCE_MAX]);
/* "exited with status 1 after 2.0 s". */
const char *tf_lab_outcome_text(const tf_lab_program *program, char out[TF_LAB_SENTENCE_MAX]);

/* "both", "stream" or "datagram". */
const char *tf_lab_routes_name(tf_routes routes);
/* "12.3 ms", "1.50 s". */
const char *tf_lab_time_text(tf_time span, char out[32]);

#endif
