/* The checks that README.md lists. */
#include "tests/sim/group/group.h"

#define RECOVERY_MAX (7 * MINUTE) /* the longest pause between dials, and two keepalives */
#define POLL (20 * TF_SECOND)
#define WAKE_MAX (5 * TF_SECOND)

/* One pass over a member's store. */
typedef struct reading {
    const member *reader;
    uint32_t next[MEMBERS_MAX][NAMES + 1]; /* the least number that may follow, by writer and addressee */
} reading;

/* -- logs ---------------------------------------------------------------------------------------------------------- */

/* NULL: the line is about no member. */
static const member *find_subject(group *g, const char *line)
{
    char key[LABEL_LEN];
    for (EACH_MEMBER(m, g)) {
        FORMAT(key, ":%.8s", m->machine.id);
        if (m->machine.id[0] != '\0' && strstr(line, key) != NULL) {
            return m;
        }
    }
    return NULL;
}

static const member *subject_of(group *g, const char *line)
{
    const member *subject = find_subject(g, line);
    if (subject == NULL) {
        world_fail("an unknown key is listed: %s", line);
    }
    return subject;
}

static void check_new_session(const member *m, const char *line)
{
    const member *other = find_subject(m->group, line);
    if (m->group->keeps_sessions && other != NULL && !other->is_removed && !m->is_removed) {
        world_fail("%s has lost its session with %s", m->machine.label, other->machine.label);
    }
}

void audit_log(void *ctx, const char *line)
{
    static const char *const errors[] = {"=session_failed", "=store_damaged", "=group_not_", "=key_conflict"};
    member *m = ctx;
    for (size_t i = 0; i < COUNT(errors); i++) {
        if (strstr(line, errors[i]) != NULL) {
            world_fail("a node has logged: %s", line);
        }
    }
    if (m != NULL && strstr(line, "=session_started ") != NULL) {
        check_new_session(m, line);
    }
    if (strstr(line, "=member_removed ") != NULL) {
        const member *other = subject_of(m->group, line);
        REQUIRE(other->is_removed || m->is_removed);
        m->removals[other->index] = (removal){world_now(), other->machine.relay == NULL};
    } else if (strstr(line, "=member_added ") != NULL) {
        m->has_joined = true;
        if (m->removals[subject_of(m->group, line)->index].heard_at != 0) {
            world_fail("%s lists a removed key again: %s", m->machine.label, line);
        }
    }
}

/* -- stores -------------------------------------------------------------------------------------------------------- */

static bool is_for(const message *sent, const member *reader)
{
    return sent->writer->name != reader->name && (sent->to == EVERYONE || sent->to == reader->name);
}

static bool knew_of_removal(const removal *known, const message *sent, const tf_event *event)
{
    const tf_time stored_at = (tf_event_number(event, "timestamp_ms") - SIM_EPOCH_MS) * TF_MS;
    return known->heard_at != 0 && (known->was_off ? stored_at : sent->sent_at) > known->heard_at;
}

/* Every member that could have given the message had heard of the reader's removal. */
static bool follows_removal(const message *sent, const member *reader, const tf_event *event)
{
    for (EACH_MEMBER(m, reader->group)) {
        const bool is_source = m == sent->writer || (m != reader && m->name < m->group->keepers);
        if (is_source && !knew_of_removal(&m->removals[reader->index], sent, event)) {
            return false;
        }
    }
    return true;
}

static const char *find_violation(const reading *r, uint32_t number, const tf_event *event)
{
    char channel[LABEL_LEN];
    const message *sent = &r->reader->group->messages[number];
    FORMAT(channel, sent->to == EVERYONE ? "from/m%u/chat" : "inbox/m%u", sent->writer->name);
    if (!is_for(sent, r->reader) || strcmp(channel, tf_event_text(event, "channel")) != 0) {
        return "is misdirected";
    }
    if (number < r->next[sent->writer->index][sent->to]) {
        return "is repeated or out of order";
    }
    if (follows_removal(sent, r->reader, event)) {
        return "was given to a removed key";
    }
    if (r->reader->group->keepers > 0) { /* its predecessor may have fetched the message from only one source */
        return NULL;
    }
    const bool predates_reader = sent->settled_at != 0 && sent->settled_at <= r->reader->added_at;
    return sent->to != EVERYONE && predates_reader ? "was already fetched by a predecessor" : NULL;
}

static void on_stored(void *ctx, const tf_event *event)
{
    reading *r = ctx;
    group *g = r->reader->group;
    uint32_t number = 0;
    size_t len = 0;
    const void *body = tf_event_bytes(event, "body", &len);
    REQUIRE(len >= sizeof(number));
    memcpy(&number, body, sizeof(number));
    REQUIRE(number < g->message_count);
    message *sent = &g->messages[number];
    REQUIRE(len == sent->size);
    const char *channel = tf_event_text(event, "channel");
    const bool is_source = strcmp(channel, "all/chat") == 0 || strncmp(channel, "to/", strlen("to/")) == 0;
    char kept[LABEL_LEN];
    FORMAT(kept, "kept/m%u/inbox/m%u", sent->to, sent->writer->name);
    const bool is_kept = r->reader->name < g->keepers && strcmp(channel, kept) == 0;
    if ((is_source && sent->writer == r->reader) || is_kept) {
        return;
    }
    const char *violation = find_violation(r, number, event);
    if (violation != NULL) {
        world_fail("message %u of %s at %s %s", number, sent->writer->machine.label, r->reader->machine.label,
                   violation);
    }
    r->next[sent->writer->index][sent->to] = number + 1;
    sent->is_stored[r->reader->index] = true;
}

static void read_store(member *m)
{
    reading r = {.reader = m};
    for (uint32_t i = 0; i < m->group->message_count; i++) {
        m->group->messages[i].is_stored[m->index] = false;
    }
    REQUIRE(
        shell_run(&m->shell, &(shell_command){.user = "auditor", .pattern = "*", .on_message = on_stored, .ctx = &r}));
}

/* -- convergence --------------------------------------------------------------------------------------------------- */

static bool is_owed(const message *sent, const member *reader)
{
    if (!is_for(sent, reader) || sent->writer->is_removed || reader->is_removed) {
        return false;
    }
    for (unsigned i = 0; sent->to != EVERYONE && i < reader->index; i++) {
        if (sent->is_stored[i]) {
            return false;
        }
    }
    return !sent->is_stored[reader->index];
}

static bool is_text(const json_t *object, const char *key, const char *expected)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != NULL && strcmp(text, expected) == 0;
}

static bool is_online(const json_t *rows, const member *m)
{
    for (size_t i = 0; i < json_array_size(rows); i++) {
        if (is_text(json_array_get(rows, i), "id", m->machine.id)) {
            return is_text(json_array_get(rows, i), "state", "online");
        }
    }
    return false;
}

static bool sees_group(member *m)
{
    json_t *status = machine_ask(&m->machine, "GET /api/v1/status");
    const json_t *list = json_object_get(status, "group");
    const json_t *rows = json_object_get(list, "members");
    bool sees = is_text(list, "state", "current");
    size_t others = 0;
    for (EACH_MEMBER(other, m->group)) {
        if (other != m && !other->is_removed) {
            sees &= is_online(rows, other);
            others++;
        }
    }
    sees &= json_array_size(rows) == others;
    json_decref(status);
    return sees;
}

static const char *find_unfinished(group *g)
{
    static char text[128];
    for (EACH_MEMBER(m, g)) {
        if (m->machine.relay == NULL || (!m->is_removed && !sees_group(m))) {
            FORMAT(text, "%s does not see the current members", m->machine.label);
            return text;
        }
    }
    for (EACH_MEMBER(m, g)) {
        read_store(m);
        for (uint32_t i = 0; i < g->message_count; i++) {
            if (is_owed(&g->messages[i], m)) {
                FORMAT(text, "%s lacks message %u of %s", m->machine.label, i, g->messages[i].writer->machine.label);
                return text;
            }
        }
    }
    return NULL;
}

static bool has_handed_over(member *writer)
{
    json_t *status = machine_ask(&writer->machine, "GET /api/v1/status");
    const json_t *rows = json_object_get(json_object_get(status, "group"), "members");
    bool is_safe = false;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        is_safe |= json_is_true(json_object_get(json_array_get(rows, i), "has_all"));
    }
    json_decref(status);
    return is_safe;
}

void audit_handover(member *writer)
{
    const tf_time limit = world_now() + POLL;
    do {
        REQUIRE(world_now() < limit);
        world_run(TF_SECOND);
    } while (!has_handed_over(writer));
}

void audit_delivery(const member *writer, member *reader)
{
    const group *g = reader->group;
    world_run(POLL);
    read_store(reader);
    for (uint32_t i = 0; i < g->message_count; i++) {
        if (is_owed(&g->messages[i], reader)) {
            world_fail("%s lacks message %u while %s sleeps", reader->machine.label, i, writer->machine.label);
        }
    }
}

void audit_wake(group *g)
{
    world_run(WAKE_MAX);
    const char *unfinished = find_unfinished(g);
    if (unfinished != NULL) {
        world_fail("the group is slow to recover from a sleep: %s", unfinished);
    }
}

void audit_round(group *g)
{
    const tf_time limit = world_now() + RECOVERY_MAX;
    const char *unfinished = NULL;
    do {
        world_run(POLL);
        unfinished = find_unfinished(g);
    } while (unfinished != NULL && world_now() < limit);
    if (unfinished != NULL) {
        world_fail("the group does not converge: %s", unfinished);
    }
    world_run(POLL); /* the last confirmations become durable */
    for (message *sent = g->messages; sent < g->messages + g->message_count; sent++) {
        for (EACH_MEMBER(m, g)) {
            const bool are_current = !m->is_removed && !sent->writer->is_removed;
            if (sent->settled_at == 0 && sent->is_stored[m->index] && are_current) {
                sent->settled_at = world_now();
            }
        }
    }
}
