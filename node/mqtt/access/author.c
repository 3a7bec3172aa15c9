#include "node/mqtt/access/author.h"

tf_mqtt_author *tf_mqtt_author_new(tf_mqtt_broker *broker, tf_mqtt_login *login)
{
    tf_mqtt_author *author = login == NULL ? NULL : tf_alloc(broker->mem, sizeof(*author));
    if (author == NULL) {
        broker->access->release(login);
        return NULL;
    }
    *author = (tf_mqtt_author){.broker = broker, .login = login, .uses = 1, .reloads = broker->reloads};
    return author;
}

tf_mqtt_author *tf_mqtt_author_of_sender(tf_mqtt_broker *broker, const tf_node_id *sender)
{
    tf_mqtt_author *author = tf_alloc(broker->mem, sizeof(*author) + sizeof(tf_mqtt_identity));
    if (author != NULL) {
        *author = (tf_mqtt_author){.broker = broker, .uses = 1};
        author->sender[0] = (tf_mqtt_identity){.id = *sender, .user = tf_slice_str(""), .client_id = tf_slice_str("")};
    }
    return author;
}

tf_mqtt_author *tf_mqtt_author_hold(tf_mqtt_author *author)
{
    author->uses++;
    return author;
}

void tf_mqtt_author_release(tf_mqtt_author *author)
{
    if (author != NULL && --author->uses == 0) {
        const size_t size = sizeof(*author) + (author->login == NULL ? sizeof(tf_mqtt_identity) : 0);
        author->broker->access->release(author->login);
        tf_free(author->broker->mem, author, size);
    }
}

const char *tf_mqtt_author_problem(tf_mqtt_author *author)
{
    const tf_mqtt_broker *broker = author->broker;
    if (author->reloads != broker->reloads && author->problem == NULL) {
        author->problem = broker->access->recheck(author->login);
    }
    author->reloads = broker->reloads;
    return author->problem;
}

bool tf_mqtt_author_may_publish(tf_mqtt_author *author, tf_slice channel, tf_slice topic)
{
    if (author->login == NULL) {
        return true;
    }
    return tf_mqtt_author_problem(author) == NULL && author->broker->access->may_publish(author->login, channel, topic);
}
