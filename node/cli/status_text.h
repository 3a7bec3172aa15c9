/* The status document of a relay as text. */
#ifndef TF_NODE_CLI_STATUS_TEXT_H
#define TF_NODE_CLI_STATUS_TEXT_H

#include <jansson.h>

/* The sessions of enrolled peers are shown in full only if `is_filtered`, since each peer has a row. */
void tf_status_print(const json_t *status, bool is_filtered, bool color, FILE *out);

#endif
