/* The commands of tf-forwarder, and the sockets on which it accepts them. */
#ifndef TF_TESTS_HARNESS_FORWARDER_CONTROL_H
#define TF_TESTS_HARNESS_FORWARDER_CONTROL_H

#include "node/lab/forwarder.h"

typedef struct tf_fwd_control tf_fwd_control;

/* Commands, one a line; each is answered by one line: "ok", "error: ..." or what was asked for. */
typedef struct tf_fwd_target {
    tf_fwd_common *common;
    tf_fwd_tcp *tcp;
    tf_fwd_udp *udp;
} tf_fwd_target;

/* False when the command is none. Writes one line to answer, if that is not NULL. The line is split up in place. */
bool tf_fwd_command(const tf_fwd_target *target, char *line, FILE *answer);
/* Listens on the unix stream socket at path (NULL: none; an old socket there is replaced) and, if asked for, on stdin,
 * whose end then ends the program. NULL on failure. */
tf_fwd_control *tf_fwd_control_new(const tf_fwd_target *target, const char *path, bool from_stdin);
void tf_fwd_control_free(tf_fwd_control *control);

#endif
