/* The names of archives (N9): the original name, "~archive." and a number. Pure. */
#ifndef TF_NODE_HUB_ARCHIVE_H
#define TF_NODE_HUB_ARCHIVE_H

#include "proto/limits.h"
#include "proto/types.h"

/* Shortens the original name if the suffix does not fit. */
tf_slice tf_archive_name(tf_slice name, uint64_t number, uint8_t out[TF_CHANNEL_NAME_MAX]);
/* The name whose rights and retention apply: an archive's without its suffix, any other unchanged. */
tf_slice tf_archive_original(tf_slice name);
bool tf_name_is_archive(tf_slice name);

#endif
