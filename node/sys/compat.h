/* TWOFOLD_COMPAT selects the behavior of an earlier release where no behavior suits all of them. The differences are
 * listed in deploy/docs/upgrading.md. */
#ifndef TF_NODE_SYS_COMPAT_H
#define TF_NODE_SYS_COMPAT_H

#include "node/sys/why.h"

/* TF_ERR_USAGE: the variable has an unknown value. */
TF_MUST_CHECK tf_err tf_compat_check(char why[TF_WHY_MAX]);
bool tf_compat_is_0_2(void);

#endif
