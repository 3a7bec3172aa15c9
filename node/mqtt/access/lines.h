/* The lines of a password or ACL file. */
#ifndef TF_NODE_MQTT_ACCESS_LINES_H
#define TF_NODE_MQTT_ACCESS_LINES_H

#include "proto/types.h"

/* Start with only `rest` set. */
typedef struct tf_mqtt_lines {
    tf_slice rest;
    unsigned number; /* of the last line that was taken */
} tf_mqtt_lines;

/* Takes the next line that is neither blank nor a comment, without a byte order mark and the blanks around it. */
bool tf_mqtt_lines_next(tf_mqtt_lines *lines, tf_slice *line);
/* Takes the text up to the first of these characters. Both parts lose the blanks around them. */
tf_slice tf_mqtt_lines_cut(tf_slice *text, const char *separators);
/* An order of names, for qsort and bsearch. */
int tf_mqtt_lines_compare(tf_slice a, tf_slice b);

#endif
