/* The warnings of a front end, as a JSON array of texts. NULL counts as an empty one. */
#ifndef TF_NODE_FRONT_WARNING_LIST_H
#define TF_NODE_FRONT_WARNING_LIST_H

#include "node/front/front.h"

bool tf_warning_list_has(const json_t *warnings, const json_t *warning);
/* Logs those that are not among the earlier ones. */
void tf_warning_list_log_new(tf_log *log, const char *event, const json_t *warnings, const json_t *earlier);

#endif
