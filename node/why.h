/* Forwards the include path of release 0.1. New programs include <twofold.h>. */
#include "node/sys/why.h"
