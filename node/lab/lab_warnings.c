#include "node/lab/lab_warnings.h"

#include <stdlib.h>

/* The lab's empty password file causes this warning. The report has each refused login instead. */
#define NO_PASSWORDS "nobody can log in except with a token"

static bool is_warning(const char *line)
{
    static const char *const starts[] = {"level=warn ",
                                         "level=error ",
                                         "\"level\":\"warn\"",
                                         "\"level\":\"error\"",
                                         "level=info event=mqtt_refused ",
                                         "\"level\":\"info\",\"event\":\"mqtt_refused\""};
    const char *end_of_time = strpbrk(line, " ,"); /* the level is the second field, in text and in JSON */
    for (size_t i = 0; end_of_time != NULL && i < sizeof(starts) / sizeof(starts[0]); i++) {
        if (strncmp(end_of_time + 1, starts[i], strlen(starts[i])) == 0) {
            return true;
        }
    }
    return false;
}

static void read_log(const tf_lab *lab, uint32_t node, tf_lab_verdict *verdict)
{
    char path[TF_LAB_PATH_MAX];
    FILE *file = fopen(tf_lab_path(lab, node, ".log", path), "re");
    if (file == NULL) {
        return;
    }
    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, file) > 0) {
        if (is_warning(line) && strstr(line, NO_PASSWORDS) == NULL) {
            tf_lab_verdict_warning(verdict, node, tf_slice_of(line, strcspn(line, "\n")));
        }
    }
    free(line);
    (void)fclose(file);
}

void tf_lab_warnings_collect(const tf_lab *lab, tf_lab_verdict *verdict)
{
    for (uint32_t i = 0; i < lab->s->node_count; i++) {
        if (lab->s->nodes[i].is_relay || tf_scenario_is_vehicle(&lab->s->nodes[i])) {
            read_log(lab, i, verdict);
        }
    }
}
