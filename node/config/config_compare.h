/* Compares and combines configurations for the fallback. Texts are read line by line, and need not be valid. */
#ifndef TF_NODE_CONFIG_CONFIG_COMPARE_H
#define TF_NODE_CONFIG_CONFIG_COMPARE_H

#include "node/config/config.h"

/* The file that describes a relay after it has started with `started` and reloaded `reloaded`. The settings that need a
 * restart come from `started`, and `running` is its configuration. The caller frees the text. NULL: no memory. */
char *tf_config_text_in_force(const char *started, const tf_config *running, const char *reloaded);
/* `base` with the peers, services and `accept` of `other`. The caller frees the text. NULL: no memory. */
char *tf_config_text_with_access(const char *base, const char *other);
/* A text with only the line [node] data, if there is one. The caller frees it. NULL: no memory. */
char *tf_config_text_of_data(const char *text);
/* True if the text has nothing but comments and section heads. */
bool tf_config_text_is_empty(const char *text);
/* True if `next` changes the addresses of an MQTT, WebSocket or admin listener that other machines can reach. */
bool tf_config_moves_exposed_listener(const tf_config *running, const tf_config *next);

#endif
