/* The rows of a table. Pure. */
#ifndef TF_NODE_FLEET_TABLE_ROWS_H
#define TF_NODE_FLEET_TABLE_ROWS_H

#include "proto/types.h"

typedef struct tf_rows tf_rows;
typedef struct tf_row tf_row;

#endif
