/* The public part of pipes. */
#include "proto/types.h"
