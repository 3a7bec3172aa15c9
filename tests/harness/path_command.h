/* The commands of tf-path. */
#ifndef TF_TESTS_HARNESS_PATH_COMMAND_H
#define TF_TESTS_HARNESS_PATH_COMMAND_H

#include <stdio.h>

#include "node/lab/path.h"

/* The sources of a path's traces. */
typedef struct tf_path_traces {
    uint64_t seed;                         /* of profiles */
    tf_recording recordings[TF_PATH_WAYS]; /* the caller frees their times at the end */
} tf_path_traces;

/* One command line, split up in place; false: it is none, and nothing was changed. "stats" answers one line to out. */
bool tf_path_command(tf_path *path, tf_path_traces *traces, char *line, FILE *out);

#endif
