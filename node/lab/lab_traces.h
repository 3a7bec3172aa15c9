/* Loads the files that the `trace` lines of a scenario name. */
#ifndef TF_LAB_LAB_TRACES_H
#define TF_LAB_LAB_TRACES_H

#include "node/lab/scenario.h"

/* Call once: the recordings last until the program exits. Paths are relative to the directory of `scenario_file`.
 * False: the errors are on stderr. */
bool tf_lab_traces_load(tf_scenario *s, const char *scenario_file);

#endif
