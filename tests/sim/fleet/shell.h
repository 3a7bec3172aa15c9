/* An operator's login on a machine, which reads channels as `twofold sub --from first` does. */
#ifndef TF_TESTS_SIM_FLEET_SHELL_H
#define TF_TESTS_SIM_FLEET_SHELL_H

#include "tests/sim/fleet/machine.h"

typedef struct shell_command {
    const char *user;    /* selects the key */
    const char *ticket;  /* NULL: connect to the machine's relay */
    const char *pattern; /* NULL: only connect */
    void (*on_message)(void *ctx, const tf_event *message);
    void *ctx;
} shell_command;

typedef struct shell {
    process process;
    machine *machine;
    const shell_command *command;
    tf_node *node;
    bool is_connected;
    bool has_news;
} shell;

void shell_init(shell *s, machine *m);
/* Runs the world until nothing more arrives. False: the relay did not admit the user. */
bool shell_run(shell *s, const shell_command *command);

#endif
