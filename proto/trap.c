/* The only output of the pure cores: the location of a failed assertion. */
#include <stdio.h>

#include "proto/err.h"

void tf_trap(const char *file, int line)
{
    (void)fprintf(stderr, "twofold: internal error at %s:%d\n", file, line);
    (void)fflush(stderr);
    __builtin_trap();
}
