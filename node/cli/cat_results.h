/* cat --results: asks the relay for its time and its peers, and prints the rows. */
#ifndef TF_NODE_CLI_CAT_RESULTS_H
#define TF_NODE_CLI_CAT_RESULTS_H

#include "node/cli/cli.h"
#include "node/cli/outcomes.h"

/* The time by the relay's clock, by which it has stored the commands. With a relay of 0.8, the own clock serves. */
uint64_t tf_cat_relay_time(const tf_cli *cli);
/* Prints at most `count` rows, or all if that is 0. Returns TF_EXIT_OK, or the code to exit with. */
int tf_cat_print_outcomes(tf_cli *cli, tf_outcomes *outcomes, uint64_t count);

#endif
