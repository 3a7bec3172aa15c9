/* The traffic settings. */
#include "proto/types.h"
