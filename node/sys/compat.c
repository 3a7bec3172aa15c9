#include "node/sys/compat.h"

#include <stdlib.h>
#include <string.h>

#define DEFAULT_RELEASE "0.3"

static const char *release(void)
{
    const char *value = getenv("TWOFOLD_COMPAT");
    return value == NULL || value[0] == '\0' ? DEFAULT_RELEASE : value;
}

bool tf_compat_is_0_2(void)
{
    return strcmp(release(), "0.2") == 0;
}

tf_err tf_compat_check(char why[TF_WHY_MAX])
{
    bool is_later = strcmp(release(), "0.4") == 0 || strcmp(release(), "0.5") == 0; /* they behave as the default */
    if (tf_compat_is_0_2() || strcmp(release(), DEFAULT_RELEASE) == 0 || is_later) {
        return TF_OK;
    }
    return tf_why(why, "invalid TWOFOLD_COMPAT %s: expected 0.2, or " DEFAULT_RELEASE " for the default behavior",
                  tf_quote(tf_slice_str(release())).text);
}
