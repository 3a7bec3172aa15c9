/* The command syntax that tf-forwarder and tf-path share. */
#ifndef TF_TESTS_HARNESS_COMMAND_H
#define TF_TESTS_HARNESS_COMMAND_H

#include "node/lab/sim/fault.h"

#define TF_COMMAND_WORDS_MAX 3
#define TF_COMMAND_MS_MAX 60000u

typedef struct tf_command {
    const char *word[TF_COMMAND_WORDS_MAX];
    size_t count;
} tf_command;

/* Each has its own names for faults and directions. */
typedef enum tf_carrier { TF_CARRIER_PATH, TF_CARRIER_UDP, TF_CARRIER_TCP, TF_CARRIER_COUNT } tf_carrier;

/* Splits the line in place. A line with too many words gives none. */
tf_command tf_command_split(char *line);
bool tf_command_is(const tf_command *c, size_t at, const char *text);
/* The second word as a number from 0 to max, times scale. */
bool tf_command_number(const tf_command *c, double max, double scale, uint64_t *value);
/* The direction in the third word as bit 0 or 1, and both bits without that word. 0: it is not a direction. */
unsigned tf_command_directions(const tf_command *c, tf_carrier carrier);
/* Reads "FAULT NUMBER [DIRECTION]". Returns the directions, or 0 if it is not such a command of this carrier. */
unsigned tf_command_fault(const tf_command *c, tf_carrier carrier, tf_scenario_fault *fault, uint64_t *value);

#endif
