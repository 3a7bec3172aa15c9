/* Reads the warnings and errors in the nodes' logs, for the report of a failed run. */
#ifndef TF_NODE_LAB_LAB_WARNINGS_H
#define TF_NODE_LAB_LAB_WARNINGS_H

#include "node/lab/lab.h"

void tf_lab_warnings_collect(const tf_lab *lab, tf_lab_verdict *verdict);

#endif
