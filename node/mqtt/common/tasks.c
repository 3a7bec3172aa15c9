#include "node/mqtt/common/tasks.h"

/* Joins two heaps, either of which may be empty. */
static tf_mqtt_task *meld(tf_mqtt_task *a, tf_mqtt_task *b)
{
    if (a == NULL || b == NULL) {
        return a != NULL ? a : b;
    }
    tf_mqtt_task *parent = b->due < a->due ? b : a;
    tf_mqtt_task *child = parent == a ? b : a;
    child->prev = parent;
    child->next = parent->child;
    if (parent->child != NULL) {
        parent->child->prev = child;
    }
    parent->child = child;
    return parent;
}

static tf_mqtt_task *take_first(tf_mqtt_task **siblings)
{
    tf_mqtt_task *first = *siblings;
    if (first != NULL) {
        *siblings = first->next;
        first->next = first->prev = NULL;
    }
    return first;
}

static tf_mqtt_task *meld_siblings(tf_mqtt_task *siblings)
{
    tf_mqtt_task *pairs = NULL;
    tf_mqtt_task *root = NULL;
    for (tf_mqtt_task *first; (first = take_first(&siblings)) != NULL;) {
        tf_mqtt_task *pair = meld(first, take_first(&siblings));
        pair->next = pairs;
        pairs = pair;
    }
    while (pairs != NULL) {
        root = meld(root, take_first(&pairs));
    }
    return root;
}

static void stop_timer(tf_mqtt_tasks *tasks, tf_mqtt_task *task)
{
    if (task == tasks->earliest) {
        tasks->earliest = NULL;
    } else if (task->prev != NULL) {
        *(task->prev->child == task ? &task->prev->child : &task->prev->next) = task->next;
    }
    if (task->next != NULL) {
        task->next->prev = task->prev;
    }
    tasks->earliest = meld(tasks->earliest, meld_siblings(task->child));
    task->child = task->next = task->prev = NULL;
}

static void make_ready(tf_mqtt_tasks *tasks, tf_mqtt_task *task)
{
    if (!tf_list_has(&task->in_ready)) {
        tf_list_append(&tasks->ready, &task->in_ready);
    }
}

void tf_mqtt_tasks_init(tf_mqtt_tasks *tasks, tf_mqtt_broker *broker)
{
    *tasks = (tf_mqtt_tasks){.broker = broker};
    tf_list_init(&tasks->ready);
}

tf_time tf_mqtt_tasks_run(tf_mqtt_tasks *tasks)
{
    for (tf_mqtt_task *task; (task = tasks->earliest) != NULL && task->due <= tasks->broker->now;) {
        stop_timer(tasks, task);
        make_ready(tasks, task);
    }
    tf_list_append(&tasks->ready, &tasks->end);
    for (tf_list_node *node = NULL; node != &tasks->end;) {
        node = tasks->ready.head.next;
        tf_list_remove(node);
        if (node != &tasks->end) {
            tf_mqtt_task *task = TF_CONTAINER(node, tf_mqtt_task, in_ready);
            task->run(task);
        }
    }
    return tasks->earliest != NULL ? tasks->earliest->due : TF_NEVER;
}

void tf_mqtt_task_wake(tf_mqtt_tasks *tasks, tf_mqtt_task *task)
{
    make_ready(tasks, task);
    tf_mqtt_wake(tasks->broker);
}

void tf_mqtt_task_wake_at(tf_mqtt_tasks *tasks, tf_mqtt_task *task, tf_time due)
{
    bool is_set = task == tasks->earliest || task->prev != NULL;
    if (due != TF_NEVER && (!is_set || due < task->due)) {
        stop_timer(tasks, task);
        task->due = due;
        tasks->earliest = meld(tasks->earliest, task);
    }
}

void tf_mqtt_task_cancel(tf_mqtt_tasks *tasks, tf_mqtt_task *task)
{
    stop_timer(tasks, task);
    tf_list_remove(&task->in_ready);
}
