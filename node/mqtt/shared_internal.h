/* Shared by shared.c (members, delivery and records), shared_relays.c (which relay of a shared store serves a group) and
 * shared_loans.c (the messages that stay with members when another relay takes over). */
#ifndef TF_NODE_MQTT_SHARED_INTERNAL_H
#define TF_NODE_MQTT_SHARED_INTERNAL_H

#include "node/mqtt/codec/trie.h"
#include "node/mqtt/shared.h"

struct tf_mqtt_groups {
    tf_mqtt_broker *broker;
    tf_mqtt_backlogs *backlogs;
    tf_mqtt_trie *trie;
    tf_list all;
    tf_time review_at;
    bool had_lease; /* in the last run */
};

typedef struct tf_mqtt_group {
    tf_mqtt_groups *groups;
    tf_list_node in_all;
    tf_mqtt_trie_entry entry;
    tf_mqtt_backlog backlog;
    tf_list members; /* the first is next in turn */
    size_t count;
    size_t online;
    size_t durable;
    size_t acking; /* members at QoS 1 */
    bool has_record;
    /* In a shared store: */
    uint64_t rank;       /* 0: it has no claim. Odd: it waits for its claim. Even: the backlog is here. */
    uint64_t saved_role; /* in its last record */
    tf_list loans;
    bool is_busy;        /* no member here is ready, so it leaves the messages to other relays */
    bool has_sent;       /* since its last record */
    bool is_standing_by; /* it keeps no backlog, because another relay does */
    bool has_warned;
    size_t text_len;
    uint8_t text[]; /* "$share/GROUP/FILTER", the key of its record */
} tf_mqtt_group;

static inline tf_slice tf_mqtt_group_text(const tf_mqtt_group *group)
{
    return tf_slice_of(group->text, group->text_len);
}

/* -- shared.c ------------------------------------------------------------------------------------------------------ */

/* It has no member. Frees it, and removes its record. */
void tf_mqtt_group_end(tf_mqtt_group *group);

/* -- shared_relays.c ----------------------------------------------------------------------------------------------- */

/* The end of its record. */
uint64_t tf_mqtt_group_role(const tf_mqtt_group *group);
/* Goes on from its own record. */
void tf_mqtt_group_resume(tf_mqtt_group *group, tf_slice record);
/* A member has come or gone. `is_first`: it is the only one online. */
void tf_mqtt_group_review_soon(tf_mqtt_group *group, bool is_first);
/* False: the message is another relay's to deliver. */
bool tf_mqtt_group_takes(const tf_mqtt_group *group, const tf_mqtt_message *message);
bool tf_mqtt_group_may_send(const tf_mqtt_group *group, const tf_mqtt_message *message);

/* -- shared_loans.c ------------------------------------------------------------------------------------------------ */

/* Ends the loans that are over. With `lends`, makes one for each message that a member has yet to acknowledge. */
void tf_mqtt_loans_update(tf_mqtt_group *group, bool lends);
void tf_mqtt_loans_clear(tf_mqtt_group *group);
/* Their part of the record, which precedes the role. */
size_t tf_mqtt_loans_record_size(const tf_mqtt_group *group);
void tf_mqtt_loans_write(const tf_mqtt_group *group, tf_writer *w);
/* Adds the loans of a record, given without its role, to `known`. Those of a dead relay count only if acknowledged. */
TF_MUST_CHECK tf_err tf_mqtt_loans_read(tf_map *known, tf_slice record, bool is_dead);
/* Holds back the backlog's messages that are lent, and drops those that were acknowledged. */
void tf_mqtt_loans_apply(tf_mqtt_group *group, const tf_map *known);
/* The rank in a record of any relay. The highest has the backlog. */
uint64_t tf_mqtt_group_rank_in(tf_slice record);

#endif
