/* The calling thread's last failure, which tf_error_code and tf_error_text return. */
#ifndef TF_NODE_API_ERROR_H
#define TF_NODE_API_ERROR_H

#include "node/twofold.h"

/* Each records a failure and returns err. The arguments may point into the previous failure. */
tf_err tf_fail(tf_err err, const char *format, ...) __attribute__((format(printf, 2, 3)));
tf_err tf_fail_code(tf_err err, const char *code, const char *format, ...) __attribute__((format(printf, 3, 4)));
/* With the error's standard text. TF_OK records nothing. */
tf_err tf_fail_if(tf_err err);
/* TF_ERR_USAGE. `what` is for example "channel name". */
tf_err tf_fail_name(const char *what, const char *name);

#endif
