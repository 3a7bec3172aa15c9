/* The commands of tf-path. */
#ifndef TF_TESTS_HARNESS_PATH_COMMAND_H
#define TF_TESTS_HARNESS_PATH_COMMAND_H

#include <stdio.h>

#include "node/lab/path.h"

/* One command line, split up in place; false: it is none, and nothing was changed. "stats" answers one line to out. */
bool tf_path_command(tf_path *path, char *line, FILE *out);

#endif
