/* Shared subscriptions. A group has one backlog, and gives each message to the next member that has room. It has a
 * record while it has a persistent member, and always in a shared store. Pure. Not thread-safe. */
#ifndef TF_NODE_MQTT_SHARED_H
#define TF_NODE_MQTT_SHARED_H

#include "node/mqtt/outbox.h"

typedef struct tf_mqtt_groups tf_mqtt_groups;

/* A session's place in a group. Embed it, zeroed. */
typedef struct tf_mqtt_member {
    tf_list_node in_group;
    struct tf_mqtt_group *group;
    tf_mqtt_outbox *outbox;
    tf_time ready_at; /* when it last had nothing to acknowledge, or had acknowledged something */
    uint32_t id;      /* Subscription Identifier; 0: none */
    uint16_t acks;    /* of its outbox, at that time */
    uint8_t qos;
    bool keeps_retain;
    bool is_online; /* these two as the group has counted them */
    bool is_durable;
} tf_mqtt_member;

/* NULL: out of memory. */
tf_mqtt_groups *tf_mqtt_groups_new(tf_mqtt_broker *broker, tf_mqtt_backlogs *backlogs);
/* Keeps the records. Afterwards the members must not be used. NULL is fine. */
void tf_mqtt_groups_free(tf_mqtt_groups *groups);
/* Reads the records of the groups that the loaded sessions have joined. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_groups_load(tf_mqtt_groups *groups);
/* Settles with the other relays of a shared store which one serves each group. Call it once the sessions are ready, before
 * the feeds run. Returns the next deadline. */
tf_time tf_mqtt_groups_run(tf_mqtt_groups *groups);
/* NULL is fine. */
bool tf_mqtt_groups_exist(const tf_mqtt_groups *groups);
/* Gives a feed's message to each group that it matches, and adds their number to *work. False: out of memory. */
bool tf_mqtt_groups_take(tf_mqtt_groups *groups, const tf_mqtt_message *message, size_t *work);
/* A tf_mqtt_lister. */
void tf_mqtt_groups_list(tf_mqtt_groups *groups, const tf_mqtt_message *message, size_t *work);

/* `text` is a valid "$share/GROUP/FILTER". Call tf_mqtt_member_set next. TF_ERR_NOMEM. */
TF_MUST_CHECK tf_err tf_mqtt_member_join(tf_mqtt_member *member, tf_mqtt_groups *groups, tf_slice text,
                                         tf_mqtt_outbox *outbox);
void tf_mqtt_member_set(tf_mqtt_member *member, uint8_t qos, bool keeps_retain, uint32_t id);
/* The group ends with its last member at any relay. */
void tf_mqtt_member_leave(tf_mqtt_member *member);
/* Its session has come or gone, has become durable or ceased to be, or may have room again. */
void tf_mqtt_member_update(tf_mqtt_member *member);
/* Calls tf_mqtt_backlog_keep_places for its group, if it is online. */
void tf_mqtt_member_keep_places(const tf_mqtt_member *member);
/* Writes the group's record, which must precede that of a new member. An error is the records'. */
TF_MUST_CHECK tf_err tf_mqtt_member_save_group(tf_mqtt_member *member);

#endif
