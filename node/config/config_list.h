/* The value of a key that takes several words. */
#ifndef TF_NODE_CONFIG_CONFIG_LIST_H
#define TF_NODE_CONFIG_CONFIG_LIST_H

#include <stddef.h>

typedef struct tf_config_list {
    char **items;
    size_t count;
} tf_config_list;

#endif
