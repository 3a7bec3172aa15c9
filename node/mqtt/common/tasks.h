/* Runs the clients and publishers that were woken or whose timer is due. It allocates nothing. Pure. */
#ifndef TF_NODE_MQTT_COMMON_TASKS_H
#define TF_NODE_MQTT_COMMON_TASKS_H

#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_task tf_mqtt_task;

/* Embed it, zeroed except for `run`, which may free it. A run may come early, and must then set the timer again. */
struct tf_mqtt_task {
    void (*run)(tf_mqtt_task *task);
    tf_list_node in_ready;
    tf_time due;
    tf_mqtt_task *child; /* the timers are a pairing heap */
    tf_mqtt_task *next;
    tf_mqtt_task *prev; /* the previous sibling, or the parent */
};

typedef struct tf_mqtt_tasks {
    tf_mqtt_broker *broker;
    tf_list ready;
    tf_list_node end; /* during a run, it follows the tasks of this turn in `ready` */
    tf_mqtt_task *earliest;
} tf_mqtt_tasks;

void tf_mqtt_tasks_init(tf_mqtt_tasks *tasks, tf_mqtt_broker *broker);
/* Returns the next deadline. A task that is woken meanwhile runs in the next turn. */
tf_time tf_mqtt_tasks_run(tf_mqtt_tasks *tasks);

void tf_mqtt_task_wake(tf_mqtt_tasks *tasks, tf_mqtt_task *task);
/* Asks for a run at this time, unless an earlier timer is set. TF_NEVER does nothing. */
void tf_mqtt_task_wake_at(tf_mqtt_tasks *tasks, tf_mqtt_task *task, tf_time due);
void tf_mqtt_task_cancel(tf_mqtt_tasks *tasks, tf_mqtt_task *task);

#endif
