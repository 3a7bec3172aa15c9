/* A login that a connection shares with its queued publishes and its will, which may outlast it. Pure. */
#ifndef TF_NODE_MQTT_ACCESS_AUTHOR_H
#define TF_NODE_MQTT_ACCESS_AUTHOR_H

#include "node/mqtt/access/access.h"
#include "node/mqtt/common/broker.h"

typedef struct tf_mqtt_author {
    tf_mqtt_broker *broker;
    tf_mqtt_login *login; /* NULL: see tf_mqtt_author_of_sender */
    size_t uses;
    uint64_t reloads;          /* the broker's, at the last check */
    const char *problem;       /* the result of that check */
    tf_mqtt_identity sender[]; /* one, in place of a login */
} tf_mqtt_author;

/* Takes over the login, which may be NULL. NULL: out of memory. */
tf_mqtt_author *tf_mqtt_author_new(tf_mqtt_broker *broker, tf_mqtt_login *login);
/* For a message that was authorized and delivered before a restart. NULL: out of memory. */
tf_mqtt_author *tf_mqtt_author_of_sender(tf_mqtt_broker *broker, const tf_node_id *sender);
tf_mqtt_author *tf_mqtt_author_hold(tf_mqtt_author *author);
/* NULL is fine. */
void tf_mqtt_author_release(tf_mqtt_author *author);

/* NULL, or why a reload has ended its admission. A token that has merely expired still covers what was received. */
const char *tf_mqtt_author_problem(tf_mqtt_author *author);
bool tf_mqtt_author_may_publish(tf_mqtt_author *author, tf_slice channel, tf_slice topic);

static inline const tf_mqtt_identity *tf_mqtt_author_identity(const tf_mqtt_author *author)
{
    return author->login == NULL ? author->sender : author->broker->access->identity(author->login);
}

#endif
