#include "node/mqtt/codec/topic.h"
#include "node/mqtt/shared_internal.h"

typedef tf_mqtt_group group;

static bool is_store_shared(const tf_mqtt_groups *groups)
{
    return groups->broker->roaming != NULL;
}

/* -- delivery ------------------------------------------------------------------------------------------------------ */

/* A group without members here keeps its backlog for those at other relays. */
static uint8_t qos_of(const group *self, const tf_mqtt_message *message)
{
    return (self->acking > 0 || self->count == 0) && message->qos > 0;
}

static tf_mqtt_offered offer_to(const tf_mqtt_member *member, const tf_mqtt_message *message, tf_mqtt_flight *again)
{
    uint8_t id[TF_MQTT_NUMBER_PROPERTY_MAX];
    tf_writer w;
    tf_wr_init(&w, id, sizeof(id));
    if (member->id != 0) {
        tf_mqtt_property_write_number(&w, TF_MQTT_PROP_SUBSCRIPTION_ID, member->id);
    }
    tf_mqtt_grant grant = {member->qos, member->keeps_retain, tf_slice_of(id, tf_wr_len(&w))};
    return tf_mqtt_outbox_send(member->outbox, &member->group->backlog, message, &grant, again);
}

static const tf_mqtt_member *next_member(const group *self, const tf_mqtt_member *after)
{
    tf_list_node *node = after == NULL ? self->members.head.next : after->in_group.next;
    return node == &self->members.head ? NULL : TF_CONTAINER(node, tf_mqtt_member, in_group);
}

static bool has_token_of(const group *self, tf_slice user)
{
    const tf_mqtt_member *at = next_member(self, NULL);
    while (at != NULL &&
           !(at->is_online && at->outbox->proof == TF_MQTT_BY_TOKEN && tf_slice_eq(at->outbox->user, user))) {
        at = next_member(self, at);
    }
    return at != NULL;
}

/* True if only members that are away may read it. Otherwise any client could empty the backlog by joining the group.
 * Tokens of one user are taken to have the same claims. */
static bool is_for_absent_member(const group *self, const tf_mqtt_message *message)
{
    bool is_awaited = false;
    for (const tf_mqtt_member *at = NULL; self->online < self->count && (at = next_member(self, at)) != NULL;) {
        if (at->is_online && tf_mqtt_outbox_may_read(at->outbox, message)) {
            return false;
        }
        if (!at->is_online && !is_awaited) {
            is_awaited = !(at->outbox->proof == TF_MQTT_BY_TOKEN && has_token_of(self, at->outbox->user)) &&
                         tf_mqtt_outbox_may_read(at->outbox, message);
        }
    }
    return is_awaited;
}

static tf_mqtt_offered offer(tf_mqtt_backlog *backlog, const tf_mqtt_message *message, tf_mqtt_flight *again)
{
    group *self = TF_CONTAINER(backlog, group, backlog);
    uint8_t qos = qos_of(self, message);
    /* What was queued at QoS 1 is also sent to members that have since asked for QoS 0. */
    if ((message->qos == 0 && message->was_offline) ||
        !tf_mqtt_filter_matches(tf_mqtt_trie_key(&self->entry), message->topic)) {
        return TF_MQTT_SKIPPED;
    }
    if (!tf_mqtt_group_may_send(self, message)) {
        return TF_MQTT_NOT_NOW;
    }
    tf_mqtt_offered result = TF_MQTT_SKIPPED;
    for (size_t i = 0; i < self->count && result != TF_MQTT_SENT; i++) {
        tf_mqtt_member *member = TF_CONTAINER(self->members.head.next, tf_mqtt_member, in_group);
        tf_list_remove(&member->in_group);
        tf_list_append(&self->members, &member->in_group);
        tf_mqtt_offered one = member->is_online ? offer_to(member, message, again) : TF_MQTT_SKIPPED;
        result = one == TF_MQTT_SKIPPED ? result : one;
    }
    self->has_sent |= result == TF_MQTT_SENT && message->qos > 0;
    return result == TF_MQTT_SKIPPED && qos > 0 && is_for_absent_member(self, message) ? TF_MQTT_NOT_NOW : result;
}

static bool wants(tf_mqtt_backlog *backlog, const tf_mqtt_message *message)
{
    const group *self = TF_CONTAINER(backlog, group, backlog);
    const tf_mqtt_member *at = next_member(self, NULL);
    while (at != NULL && !tf_mqtt_outbox_may_read(at->outbox, message)) {
        at = next_member(self, at);
    }
    return at != NULL || self->count == 0;
}

static tf_mqtt_reach reach(const tf_mqtt_backlog *backlog, const tf_mqtt_feed *feed)
{
    return tf_mqtt_reach_of(backlog, feed, tf_mqtt_trie_key(&TF_CONST_CONTAINER(backlog, group, backlog)->entry));
}

static void abandon(tf_mqtt_backlog *backlog, tf_mqtt_flight *flight)
{
    if (!tf_list_has(&flight->in_outbox)) {
        tf_mqtt_flight_free(TF_CONTAINER(backlog, group, backlog)->groups->broker->mem, flight);
    }
}

bool tf_mqtt_groups_take(tf_mqtt_groups *groups, const tf_mqtt_message *message, size_t *work)
{
    bool is_taken = true;
    if (tf_list_is_empty(&groups->all)) {
        return true;
    }
    tf_mqtt_match match = tf_mqtt_match_start(groups->trie, message->topic);
    for (tf_mqtt_trie_entry *entry; (entry = tf_mqtt_match_next(&match)) != NULL; ++*work) {
        group *self = TF_CONTAINER(entry, group, entry);
        if (message->feed == NULL) {
            (void)offer(&self->backlog, message, NULL);
        } else if (tf_mqtt_group_takes(self, message)) {
            is_taken &= tf_mqtt_backlog_take(&self->backlog, message, qos_of(self, message));
        }
    }
    return is_taken;
}

void tf_mqtt_groups_list(tf_mqtt_groups *groups, const tf_mqtt_message *message, size_t *work)
{
    tf_mqtt_match match = tf_mqtt_match_start(groups->trie, message->topic);
    for (tf_mqtt_trie_entry *entry; (entry = tf_mqtt_match_next(&match)) != NULL; ++*work) {
        tf_mqtt_backlog_list(&TF_CONTAINER(entry, group, entry)->backlog, message, message->qos > 0);
    }
}

/* -- records: the value is the backlog, and in a shared store the loans and the role ------------------------------- */

static tf_err save(tf_mqtt_backlog *backlog)
{
    group *self = TF_CONTAINER(backlog, group, backlog);
    const tf_mqtt_broker *broker = self->groups->broker;
    size_t size = tf_mqtt_backlog_record_size(backlog) + tf_mqtt_loans_record_size(self) + sizeof(self->saved_role);
    uint8_t *value = tf_alloc(broker->mem, size);
    if (value == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_writer w;
    tf_wr_init(&w, value, size);
    tf_mqtt_backlog_write(backlog, &w);
    if (is_store_shared(self->groups)) {
        tf_mqtt_loans_write(self, &w);
        tf_wr_u64(&w, tf_mqtt_group_role(self));
    }
    tf_err err = tf_mqtt_records_put(broker->records, TF_MQTT_RECORD_SHARED, tf_mqtt_group_text(self),
                                     tf_slice_of(value, tf_wr_len(&w)));
    tf_free(broker->mem, value, size);
    if (err == TF_OK) {
        self->has_record = true;
        self->saved_role = tf_mqtt_group_role(self);
        self->has_sent = false;
        tf_mqtt_backlog_saved(backlog, false);
    }
    return err;
}

tf_err tf_mqtt_member_save_group(tf_mqtt_member *member)
{
    return member->group->has_record ? TF_OK : save(&member->group->backlog);
}

static group *find(const tf_mqtt_groups *groups, tf_slice text)
{
    tf_slice name;
    tf_slice filter;
    tf_mqtt_trie_entry *entry =
        tf_mqtt_filter_split(text, &name, &filter) ? tf_mqtt_trie_find(groups->trie, filter) : NULL;
    while (entry != NULL && !tf_slice_eq(tf_mqtt_group_text(TF_CONTAINER(entry, group, entry)), text)) {
        entry = entry->next;
    }
    return entry == NULL ? NULL : TF_CONTAINER(entry, group, entry);
}

static const tf_mqtt_backlog_kind kind = {
    .offer = offer, .wants = wants, .reach = reach, .abandon = abandon, .save = save};

static group *make(tf_mqtt_groups *groups, tf_slice text)
{
    tf_slice name;
    tf_slice filter;
    group *self = tf_alloc(groups->broker->mem, sizeof(*self) + text.len);
    if (self == NULL || !tf_mqtt_filter_split(text, &name, &filter) ||
        tf_mqtt_trie_add(groups->trie, filter, &self->entry) != TF_OK) {
        tf_free(groups->broker->mem, self, sizeof(*self) + text.len);
        return NULL;
    }
    self->groups = groups;
    self->text_len = text.len;
    memcpy(self->text, text.data, text.len);
    tf_list_init(&self->members);
    tf_list_init(&self->loans);
    tf_list_append(&groups->all, &self->in_all);
    tf_mqtt_backlog_init(&self->backlog, groups->backlogs, &kind, tf_mqtt_group_text(self));
    tf_mqtt_backlog_set_durable(&self->backlog, is_store_shared(groups));
    return self;
}

static tf_err load(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_groups *groups = ctx;
    group *self = find(groups, key);
    if (self == NULL && is_store_shared(groups)) { /* another relay may have members */
        self = make(groups, key);
    }
    if (self == NULL) {
        return tf_mqtt_records_remove(groups->broker->records, TF_MQTT_RECORD_SHARED, key);
    }
    tf_reader r;
    tf_rd_init(&r, value);
    self->has_record = true;
    tf_mqtt_group_resume(self, value);
    return tf_mqtt_backlog_read(&self->backlog, &r, NULL);
}

tf_err tf_mqtt_groups_load(tf_mqtt_groups *groups)
{
    return tf_mqtt_records_each(groups->broker->records, TF_MQTT_RECORD_SHARED, load, groups);
}

/* -- members ------------------------------------------------------------------------------------------------------- */

static void drop(group *self)
{
    tf_mqtt_loans_clear(self);
    tf_mqtt_backlog_clear(&self->backlog);
    tf_mqtt_trie_remove(self->groups->trie, &self->entry);
    tf_list_remove(&self->in_all);
    tf_free(self->groups->broker->mem, self, sizeof(*self) + self->text_len);
}

/* If this fails, the next start removes it. */
static void remove_record(group *self)
{
    if (self->has_record) {
        tf_err err =
            tf_mqtt_records_remove(self->groups->broker->records, TF_MQTT_RECORD_SHARED, tf_mqtt_group_text(self));
        (void)err;
        self->has_record = false;
    }
}

void tf_mqtt_group_end(group *self)
{
    remove_record(self);
    drop(self);
}

static void count(tf_mqtt_member *member, bool is_online, bool is_durable)
{
    group *self = member->group;
    const bool needs_record = is_store_shared(self->groups);
    if (member->is_online != is_online || member->is_durable != is_durable) {
        const bool is_first = is_online && self->online == 0;
        self->online += (size_t)is_online - (size_t)member->is_online;
        self->durable += (size_t)is_durable - (size_t)member->is_durable;
        tf_mqtt_backlog_set_online(&self->backlog, self->online > 0);
        tf_mqtt_backlog_set_durable(&self->backlog, self->durable > 0 || needs_record);
        if (member->is_online && !is_online) {
            tf_mqtt_backlog_save_soon(&self->backlog);
        }
        member->ready_at = self->groups->broker->now;
        member->is_online = is_online;
        member->is_durable = is_durable;
        tf_mqtt_group_review_soon(self, is_first);
    }
    if (self->durable == 0 && !needs_record) {
        remove_record(self);
    }
    tf_mqtt_backlog_wake(&self->backlog);
}

void tf_mqtt_member_update(tf_mqtt_member *member)
{
    count(member, member->outbox->backlog->is_online, member->outbox->backlog->is_durable);
}

void tf_mqtt_member_keep_places(const tf_mqtt_member *member)
{
    if (member->is_online && !member->group->is_standing_by) {
        tf_mqtt_backlog_keep_places(&member->group->backlog, member->outbox->client.login);
    }
}

tf_err tf_mqtt_member_join(tf_mqtt_member *member, tf_mqtt_groups *groups, tf_slice text, tf_mqtt_outbox *outbox)
{
    group *self = find(groups, text);
    self = self != NULL ? self : make(groups, text);
    if (self == NULL) {
        return TF_ERR_NOMEM;
    }
    *member = (tf_mqtt_member){.group = self, .outbox = outbox};
    tf_list_append(&self->members, &member->in_group);
    self->count++;
    tf_mqtt_group_review_soon(self, false);
    return TF_OK;
}

void tf_mqtt_member_set(tf_mqtt_member *member, uint8_t qos, bool keeps_retain, uint32_t id)
{
    member->group->acking += (size_t)(qos > 0) - (size_t)member->qos;
    member->qos = qos > 0;
    member->keeps_retain = keeps_retain;
    member->id = id;
    tf_mqtt_member_update(member);
}

void tf_mqtt_member_leave(tf_mqtt_member *member)
{
    group *self = member->group;
    count(member, false, false);
    self->acking -= member->qos;
    tf_list_remove(&member->in_group);
    if (--self->count == 0 && !is_store_shared(self->groups)) { /* otherwise a review ends it */
        drop(self);
    }
}

bool tf_mqtt_groups_exist(const tf_mqtt_groups *groups)
{
    return groups != NULL && !tf_list_is_empty(&groups->all);
}

tf_mqtt_groups *tf_mqtt_groups_new(tf_mqtt_broker *broker, tf_mqtt_backlogs *backlogs)
{
    tf_mqtt_groups *groups = tf_alloc(broker->mem, sizeof(*groups));
    if (groups == NULL || tf_mqtt_trie_new(&groups->trie, broker->mem, broker->hash_key) != TF_OK) {
        tf_free(broker->mem, groups, sizeof(*groups));
        return NULL;
    }
    groups->broker = broker;
    groups->backlogs = backlogs;
    tf_list_init(&groups->all);
    return groups;
}

void tf_mqtt_groups_free(tf_mqtt_groups *groups)
{
    if (groups == NULL) {
        return;
    }
    for (tf_list_node *node = groups->all.head.next; node != &groups->all.head;) {
        group *self = TF_CONTAINER(node, group, in_all);
        node = node->next;
        drop(self);
    }
    tf_mqtt_trie_free(groups->trie);
    tf_free(groups->broker->mem, groups, sizeof(*groups));
}
