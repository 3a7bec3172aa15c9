#include "node/lab/lab_traces.h"

#include <limits.h>
#include <stdio.h>

#include "node/lab/trace_file.h"

static bool load(tf_recording *out, const tf_scenario_trace *trace, const char *scenario_file, const char *directory,
                 FILE *err)
{
    char path[PATH_MAX + sizeof(trace->file)];
    tf_recording_error error;
    (void)snprintf(path, sizeof(path), "%s%s", trace->file[0] == '/' ? "" : directory, trace->file);
    if (tf_trace_file_read(out, path, &error)) {
        return true;
    }
    (void)fprintf(err, "%s:%u: trace ", scenario_file, trace->line);
    tf_trace_file_print_error(err, path, &error);
    return false;
}

bool tf_lab_traces_load(tf_scenario *s, const char *scenario_file, const char *directory, FILE *err)
{
    static tf_recording recordings[TF_SCENARIO_TRACES_MAX];
    bool good = true;
    for (uint32_t i = 0; i < s->trace_count; i++) {
        tf_scenario_trace *trace = &s->traces[i];
        if (trace->profile != NULL) {
            continue;
        }
        uint32_t first = 0; /* lines with the same file share one copy */
        while (strcmp(s->traces[first].file, trace->file) != 0) {
            first++;
        }
        trace->recording = &recordings[first];
        if (first == i && !load(&recordings[i], trace, scenario_file, directory, err)) {
            good = false;
        }
    }
    return good;
}
