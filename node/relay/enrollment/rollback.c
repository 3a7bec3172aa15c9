/* Each step compares one row of the copy with the registry, and asks for nothing that the registry has or has superseded.
 * So the steps can start over after a crash, and the relays of a shared store can take them in any order. */
#include "node/relay/enrollment/rollback.h"

#include <stdlib.h>

#include "node/fleet/admitter.h"
#include "node/fleet/registry_record.h"
#include "node/hub/hub_table.h"
#include "node/relay/enrollment/copy.h"
#include "node/runtime/inspect.h"
#include "node/runtime/loop.h"
#include "node/sys/edge_mem.h"

#define REQUEST_RETRY TF_SECOND
#define SAVE_RETRY (10 * TF_SECOND)

typedef enum phase {
    PHASE_LOADING, /* changes are not copied until the registry has settled */
    PHASE_REPEATING,
    PHASE_FOLLOWING
} phase;

struct tf_rollback {
    const tf_front_host *host;
    tf_registry_copy *copy;
    tf_registry_listener listener;
    tf_timer retry;
    phase phase;
    tf_table_mark mark; /* as last seen; at the start, that of the copy */
    bool was_absent;    /* the registry, in this run */
    bool has_save_failed;

    /* PHASE_REPEATING: */
    bool must_hold;
    size_t step;
    const tf_row *row; /* of the copy, which does not change meanwhile; the last that this step has taken */
    size_t unanswered;
    bool must_retry;
    uint64_t repeated;
};

static const tf_rows *stored_rows(const tf_rollback *r)
{
    return tf_registry_node_rows(r->host->registry);
}

/* -- the steps ----------------------------------------------------------------------------------------------------- */

static void on_answer(void *ctx, const tf_registry_answer *answer);

static void ask(tf_rollback *r, const tf_registry_request *request)
{
    if (tf_registry_node_request(r->host->registry, request, on_answer, r) == TF_OK) {
        r->unanswered++;
    } else {
        r->must_retry = true;
    }
}

/* A key that has replaced another gets its ticket again, so that it inherits the unread messages. So does a key that was
 * admitted again after its removal. Other tickets from after the backup stay lost. */
static void repeat_invitation(tf_rollback *r, const tf_registry_peer *copied)
{
    const tf_rows *rows = stored_rows(r);
    const tf_rows *copy = tf_registry_copy_rows(r->copy);
    const tf_slice name = tf_slice_str(copied->name);
    tf_registry_peer stored;
    tf_registry_invitation ticket;
    if (tf_registry_find_peer(rows, &copied->key, &stored) ||
        tf_registry_find_invitation(rows, copied->invitation, &ticket) ||
        !tf_registry_find_invitation(copy, copied->invitation, &ticket) || ticket.name[0] == '\0') {
        return;
    }
    const bool was_removed = tf_registry_find_former(rows, &copied->key, &stored);
    if (was_removed && stored.seen_ms > ticket.created_ms) {
        return; /* the copy is older than the registry */
    }
    const bool is_name_taken = tf_registry_find_name(rows, name, &stored);
    if (is_name_taken ? !ticket.replaces || !tf_registry_is_removed(copy, &stored.key) : !was_removed) {
        return;
    }
    tf_registry_request request = {.verb = TF_REGISTRY_INVITE,
                                   .name = name,
                                   .groups = ticket.groups,
                                   .uses = 1,
                                   .lifetime_ms = UINT64_MAX, /* the last step closes it if it stays unused */
                                   .replaces = ticket.replaces};
    memcpy(request.hash, ticket.hash, sizeof(request.hash));
    ask(r, &request);
}

/* The peer could do this itself, if its ticket were not about to be closed again. */
static void repeat_enrollment(tf_rollback *r, const tf_registry_peer *copied)
{
    tf_registry_peer stored;
    tf_registry_invitation ticket;
    if (tf_registry_find_peer(stored_rows(r), &copied->key, &stored) ||
        !tf_registry_find_invitation(stored_rows(r), copied->invitation, &ticket)) {
        return;
    }
    tf_registry_request request = {.verb = TF_REGISTRY_ENROLL,
                                   .key = copied->key,
                                   .name = tf_slice_str(copied->name),
                                   .software = tf_slice_str(copied->software)};
    memcpy(request.hash, ticket.hash, sizeof(request.hash));
    ask(r, &request);
}

static void repeat_removal(tf_rollback *r, const tf_registry_peer *copied)
{
    tf_registry_peer stored;
    if (tf_registry_find_peer(stored_rows(r), &copied->key, &stored)) {
        if (!tf_registry_has_enrolled_since(stored_rows(r), &stored, copied->invitation)) {
            ask(r, &(tf_registry_request){.verb = TF_REGISTRY_REMOVE, .name = tf_slice_str(stored.name)});
        }
    } else if (!tf_registry_find_former(stored_rows(r), &copied->key, &stored) || stored.seen_ms < copied->seen_ms) {
        /* It has also enrolled after the backup, and must not use another ticket. */
        ask(r, &(tf_registry_request){.verb = TF_REGISTRY_KEEP_OUT,
                                      .key = copied->key,
                                      .name = tf_slice_str(copied->name),
                                      .groups = copied->groups,
                                      .invitation = copied->invitation,
                                      .time_ms = copied->seen_ms});
    }
}

/* The groups of a removed peer matter to the key that replaces it. They keep their date, so that a relay with a newer copy
 * corrects them, and one with an older copy leaves them. */
static void repeat_groups(tf_rollback *r, const tf_registry_peer *copied)
{
    const tf_rows *rows = stored_rows(r);
    tf_registry_peer stored;
    const bool is_enrolled = tf_registry_find_peer(rows, &copied->key, &stored);
    if (!is_enrolled && !(tf_registry_find_removed(rows, TF_TEXT_IN(copied->name), &stored) &&
                          tf_node_id_eq(&stored.key, &copied->key))) {
        return;
    }
    const int64_t date = tf_registry_groups_date(tf_registry_copy_rows(r->copy), &copied->key);
    const int64_t stored_date = tf_registry_groups_date(rows, &copied->key);
    if (date > stored_date || (date == stored_date && !tf_registry_groups_eq(&stored.groups, &copied->groups))) {
        ask(r, &(tf_registry_request){.verb = TF_REGISTRY_SET_GROUPS,
                                      .name = tf_slice_str(stored.name),
                                      .groups = copied->groups,
                                      .replaces = !is_enrolled});
        ask(r, &(tf_registry_request){.verb = TF_REGISTRY_DATE_GROUPS, .key = copied->key, .time_ms = date});
    }
}

static void repeat_closing(tf_rollback *r, uint64_t id)
{
    tf_registry_invitation stored;
    if (tf_registry_find_invitation(stored_rows(r), id, &stored) &&
        tf_registry_invitation_state(&stored, 0) == TF_REGISTRY_OK) {
        ask(r, &(tf_registry_request){.verb = TF_REGISTRY_REVOKE, .invitation = id});
    }
}

/* Replacements precede removals, because a name without a key holds no messages. Other enrollments may need one first. */
static const struct {
    tf_registry_kind kind;
    void (*take)(tf_rollback *r, const tf_registry_peer *copied); /* NULL: the rows are tickets */
} steps[] = {
    {TF_KIND_PEER, repeat_invitation},
    {TF_KIND_PEER, repeat_enrollment},
    {TF_KIND_REMOVED, repeat_removal},
    {TF_KIND_REMOVED, repeat_groups},
    {TF_KIND_PEER, repeat_enrollment},
    {TF_KIND_PEER, repeat_groups},
    {TF_KIND_CLOSED, NULL},
};

/* False: all steps are done. */
static bool take_next_row(tf_rollback *r)
{
    tf_registry_peer peer;
    tf_registry_invitation ticket;
    bool waits = false;
    if (r->step == sizeof(steps) / sizeof(steps[0])) {
        return false;
    }
    r->row = tf_rows_next(tf_registry_copy_rows(r->copy), steps[r->step].kind, r->row);
    if (r->row == NULL) {
        r->step++;
    } else if (steps[r->step].take == NULL) {
        if (tf_registry_invitation_read(r->row, &ticket)) {
            repeat_closing(r, ticket.id);
        }
    } else if (tf_registry_peer_read(r->row, &peer, &waits)) {
        steps[r->step].take(r, &peer);
    }
    return true;
}

/* -- following the registry ---------------------------------------------------------------------------------------- */

static void save(tf_rollback *r)
{
    char why[TF_WHY_MAX];
    if (r->mark.epoch == 0) { /* there is no registry */
        return;
    }
    const tf_copy_state state = {r->mark.epoch, r->mark.seq, tf_registry_is_held(stored_rows(r))};
    const bool has_failed = tf_registry_copy_save(r->copy, state, why) != TF_OK;
    if (has_failed && !r->has_save_failed) {
        TF_LOG(r->host->log, TF_LOG_WARN, "registry_not_copied", NULL, tf_log_str("reason", why),
               tf_log_str("hint", "until this succeeds, a restore needs `twofold peer resume`"));
    }
    r->has_save_failed = has_failed;
    tf_timer_set(&r->retry, r->has_save_failed ? tf_edge_now() + SAVE_RETRY : TF_NEVER);
}

static void follow(tf_rollback *r)
{
    r->phase = PHASE_FOLLOWING;
    tf_registry_copy_take_all(r->copy, stored_rows(r));
    save(r);
    if (r->mark.is_restored) { /* a relay that joins later has no copy, and needs no hold */
        tf_registry_node_post(r->host->registry, &(tf_registry_note){.type = TF_NOTE_REAPPLIED});
    }
    tf_admitter_pause(r->host->admitter, false);
}

static void start_over(tf_rollback *r)
{
    tf_registry_node_cancel(r->host->registry, r);
    r->step = 0;
    r->row = NULL;
    r->unanswered = 0;
    r->must_retry = false;
}

static void proceed(tf_rollback *r)
{
    if (r->unanswered > 0 || tf_timer_is_set(&r->retry)) {
        return;
    }
    r->must_hold = r->must_hold && !tf_registry_is_held(stored_rows(r));
    if (r->must_hold && !r->must_retry) {
        ask(r, &(tf_registry_request){.verb = TF_REGISTRY_HOLD});
    }
    while (r->unanswered == 0 && !r->must_retry) {
        if (!take_next_row(r)) {
            if (r->repeated > 0) {
                TF_LOG(r->host->log, TF_LOG_INFO, "registry_reapplied", NULL, tf_log_uint("requests", r->repeated));
            }
            follow(r);
            return;
        }
    }
    if (r->must_retry) {
        start_over(r);
        tf_timer_set(&r->retry, tf_edge_now() + REQUEST_RETRY);
    }
}

/* A copy that has followed this registry knows each of its peers. A new server may have that of another. */
static bool is_copy_of(const tf_registry_copy *copy, const tf_rows *restored)
{
    const tf_rows *rows = tf_registry_copy_rows(copy);
    tf_registry_peer peer;
    tf_registry_peer copied;
    for (const tf_row *at = NULL; tf_registry_next_peer(restored, &at, &peer);) {
        if (!tf_registry_find_peer(rows, &peer.key, &copied) && !tf_registry_find_former(rows, &peer.key, &copied)) {
            return false;
        }
    }
    return tf_registry_copy_is_complete(copy);
}

static bool needs_hold(const tf_registry_copy *copy, const tf_rows *restored, bool is_restored)
{
    const bool has_gaps = (is_restored && !is_copy_of(copy, restored)) || tf_registry_copy_state(copy).is_held;
    tf_registry_invitation open;
    return has_gaps && (tf_registry_peer_count(restored) > 0 ||
                        tf_registry_next_invitation(restored, 0, &(const tf_row *){NULL}, &open));
}

/* It runs before the admitter learns of a change. */
static void notice_rollback(tf_rollback *r)
{
    const tf_table_mark mark = tf_registry_node_mark(r->host->registry);
    const bool has_gone_back = mark.epoch != r->mark.epoch || mark.seq < r->mark.seq;
    const bool is_new = r->was_absent && !mark.is_restored;
    r->mark = mark;
    r->was_absent = mark.epoch == 0;
    if (!has_gone_back) {
        return;
    }
    start_over(r);
    tf_timer_stop(&r->retry);
    r->repeated = 0;
    r->must_hold = !is_new && (r->must_hold || needs_hold(r->copy, stored_rows(r), mark.is_restored));
    const bool has_work = r->must_hold || tf_rows_bytes(tf_registry_copy_rows(r->copy)) > 0;
    r->phase = has_work && !is_new && !r->was_absent ? PHASE_REPEATING : PHASE_LOADING;
    tf_admitter_pause(r->host->admitter, r->phase == PHASE_REPEATING);
}

static void on_changed(void *ctx, const tf_row_change *change)
{
    tf_rollback *r = ctx;
    notice_rollback(r);
    if (r->phase == PHASE_FOLLOWING && change->after != NULL) {
        tf_registry_copy_take(r->copy, change->after);
    }
}

/* It precedes the answer to a command, so a change that was confirmed is in the copy. */
static void on_settled(void *ctx)
{
    tf_rollback *r = ctx;
    notice_rollback(r);
    switch (r->phase) {
    case PHASE_LOADING:
        follow(r);
        return;
    case PHASE_REPEATING:
        proceed(r);
        return;
    case PHASE_FOLLOWING:
        if (!r->has_save_failed) {
            save(r);
        }
        return;
    }
    TF_UNREACHABLE();
}

static void on_wake(void *ctx)
{
    tf_rollback *r = ctx;
    notice_rollback(r);
    if (r->phase == PHASE_REPEATING) {
        proceed(r);
    } else if (r->phase == PHASE_FOLLOWING) {
        save(r);
    }
}

static void on_answer(void *ctx, const tf_registry_answer *answer)
{
    tf_rollback *r = ctx;
    r->unanswered--;
    r->must_retry |= tf_registry_outcome_is_retryable(answer->outcome);
    r->repeated += answer->outcome == TF_REGISTRY_OK && !r->must_hold;
    r->must_hold = r->must_hold && r->must_retry;
    on_wake(r);
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

tf_rollback *tf_rollback_new(const tf_front_host *host)
{
    tf_rollback *r = malloc(sizeof(*r));
    tf_registry_copy *copy = tf_registry_copy_open(host->data);
    if (r == NULL || copy == NULL) {
        tf_registry_copy_free(copy);
        free(r);
        return NULL;
    }
    const tf_copy_state state = tf_registry_copy_state(copy);
    *r = (tf_rollback){.host = host,
                       .copy = copy,
                       .listener = {.changed = on_changed, .settled = on_settled, .ctx = r},
                       .mark = {.epoch = state.epoch, .seq = state.seq}};
    tf_timer_init(&r->retry, host->node, on_wake, r);
    tf_registry_node_listen(host->registry, &r->listener);
    const tf_hub *hub = tf_node_inspect(host->node).hub;
    if (!tf_hub_is_shared(hub) && !tf_hub_has_table(hub, tf_slice_str(TF_REGISTRY_TABLE))) {
        on_settled(r); /* there is nothing to load */
    }
    return r;
}

void tf_rollback_free(tf_rollback *rollback)
{
    if (rollback != NULL) {
        tf_registry_node_cancel(rollback->host->registry, rollback);
        tf_list_remove(&rollback->listener.in_list);
        tf_timer_stop(&rollback->retry);
        tf_registry_copy_free(rollback->copy);
        free(rollback);
    }
}

bool tf_rollback_will_hold(const char *directory, const tf_rows *restored)
{
    tf_registry_copy *copy = tf_registry_copy_open(directory);
    const bool holds = copy == NULL || tf_registry_is_held(restored) || needs_hold(copy, restored, true);
    tf_registry_copy_free(copy);
    return holds;
}
