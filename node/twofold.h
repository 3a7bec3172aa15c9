/* The whole public API, for the code of this tree. The installed <twofold.h> is proto/twofold.h. */
#include "node/twofold_compat.h"
