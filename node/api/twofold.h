/* The include path of release 0.3, for programs that build against this tree. */
#include "proto/twofold.h"
