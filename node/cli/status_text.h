/* The status document of a relay as text. */
#ifndef TF_NODE_CLI_STATUS_TEXT_H
#define TF_NODE_CLI_STATUS_TEXT_H

#include <jansson.h>

void tf_status_print(const json_t *status, bool color, FILE *out);

#endif
