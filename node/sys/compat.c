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
    /* The later releases behave as the default. */
    static const char *const known[] = {"0.2", DEFAULT_RELEASE, "0.4", "0.5", "0.6", "0.7"};
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if (strcmp(release(), known[i]) == 0) {
            return TF_OK;
        }
    }
    return tf_why(why, "invalid TWOFOLD_COMPAT %s: expected 0.2, or " DEFAULT_RELEASE " for the default behavior",
                  tf_quote(tf_slice_str(release())).text);
}
