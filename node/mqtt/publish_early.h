/* The part of a publish queue that delivers QoS 0 before it is stored, and gives up storing it when the store fails. Only
 * publish_queue.c calls it. Pure. */
#ifndef TF_NODE_MQTT_PUBLISH_EARLY_H
#define TF_NODE_MQTT_PUBLISH_EARLY_H

#include "node/mqtt/publish_queue.h"

/* The feed that delivers this publication of QoS 0 early. NULL: the message only goes to the store. */
struct tf_mqtt_feed *tf_mqtt_early_feed(const tf_mqtt_broker *broker, const tf_mqtt_publication *publication,
                                        const tf_mqtt_target *target);
/* True if this publication of QoS 0 is only delivered, to leave room for messages that must be stored. */
bool tf_mqtt_early_gives_way(const tf_mqtt_broker *broker, const tf_mqtt_publication *publication, tf_slice channel);
/* Whether QoS 0 must pass the rate limits in a lane before its delivery. */
bool tf_mqtt_early_is_paced(const tf_mqtt_broker *broker);

/* Puts a new publish behind the others of its topic. False: out of memory. */
bool tf_mqtt_early_take_turn(tf_mqtt_publish *publish);
/* True if it must not be stored yet, because its feed could then deliver it before an earlier one that is not stored. */
bool tf_mqtt_early_holds(const tf_mqtt_publish *publish);
/* The publish no longer holds up later ones of its topic, once their feed has read the messages before `end`. */
void tf_mqtt_early_end_turn(tf_mqtt_publish *publish, uint64_t end);
/* The lane has finished a publish. False: it was not delivered early. */
bool tf_mqtt_early_finish(tf_mqtt_publish *publish, const tf_mqtt_lane *lane, bool is_stored);
/* The queue is about to be cleared, with publishes that were delivered but are not stored yet. */
void tf_mqtt_early_abandon(const tf_mqtt_publish_queue *queue);
/* Delivers the waiting publishes whose turn has come. Returns the next deadline. */
tf_time tf_mqtt_early_deliver(tf_mqtt_publish_queue *queue);
/* Takes the delivered publishes out of a lane whose store has failed. Returns the next deadline. */
tf_time tf_mqtt_early_give_up(tf_mqtt_publish_queue *queue, tf_mqtt_lane *lane);
/* Before the lanes of the unsaved queue run: removes the values that were replaced. Returns the next deadline. */
tf_time tf_mqtt_early_prune(tf_mqtt_publish_queue *queue);

#endif
