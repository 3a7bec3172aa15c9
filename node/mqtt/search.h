/* After a crash, finds out which of the sends that the receipts call unfinished were stored. It reads the ends of their
 * channels, because the hub may have forgotten their client ids while the relay or the client was away. Pure. */
#ifndef TF_NODE_MQTT_SEARCH_H
#define TF_NODE_MQTT_SEARCH_H

#include "node/mqtt/receipt.h"

typedef struct tf_mqtt_search tf_mqtt_search;

/* NULL: out of memory. */
tf_mqtt_search *tf_mqtt_search_new(tf_mqtt_broker *broker);
/* A visitor of receipts, whose context is a search that has not run yet. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_search_add(void *ctx, tf_slice key, tf_slice value);
/* NULL is fine. */
void tf_mqtt_search_free(tf_mqtt_search *search);
/* Returns the next deadline. It retries while the store is away. */
tf_time tf_mqtt_search_run(tf_mqtt_search *search);
bool tf_mqtt_search_is_done(const tf_mqtt_search *search);
/* NULL has found nothing. */
bool tf_mqtt_search_has_found(const tf_mqtt_search *search, tf_mqtt_id id);

#endif
