/* Reads recordings (sim/recording.h) from files. */
#ifndef TF_LAB_TRACE_FILE_H
#define TF_LAB_TRACE_FILE_H

#include <stdio.h>

#include "node/lab/sim/recording.h"

#define TF_TRACE_FILE_MIB_MAX 64u /* half an hour at 50 Mbit/s */

/* Refuses anything but a regular file, and so never blocks. The caller frees out->times. False: see *error, whose line
 * is 0 if the file could not be read; *out is unchanged. */
bool tf_trace_file_read(tf_recording *out, const char *path, tf_recording_error *error);
/* Writes "PATH:LINE: cause" and a newline. */
void tf_trace_file_print_error(FILE *out, const char *path, const tf_recording_error *error);

#endif
