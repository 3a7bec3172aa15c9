/* Each run of a hold looks at the committed records and takes one step. It waits for the commit of its own changes, so it
 * has then seen all that other relays wrote before. Only leaving does not wait. */
#include <xxhash.h>

#include "node/base/keep.h"
#include "node/hub/hub_defer.h"
#include "node/mqtt/roaming_internal.h"

#define FINISH TF_SECOND         /* for the unread packets of a client that has moved */
#define DRAIN (2 * TF_SECOND)    /* the same, and for its publishes to be stored */
#define PATIENCE (5 * TF_SECOND) /* with a relay that beats but does not release; half a client's timeout */
#define CONTEST (3 * TF_SECOND)  /* that a guest leaves to a higher request, before its own is made again */
#define SOON TF_MS               /* for work that is done later in this turn or the next */
#define POLL (20 * TF_MS)
#define RETRY (100 * TF_MS)
#define FREED ((tf_time)0) /* in place of a deadline */

static tf_mqtt_broker *broker_of(const tf_mqtt_hold *hold)
{
    return hold->roaming->broker;
}

static tf_mqtt_survey survey_of(const tf_mqtt_hold *hold)
{
    return tf_mqtt_survey_of(hold->roaming, &hold->name, &hold->claim);
}

static tf_time after(const tf_mqtt_hold *hold, tf_time span)
{
    return broker_of(hold)->now + span;
}

static bool is_busy(const tf_mqtt_hold *hold)
{
    return tf_mqtt_records_backlog(broker_of(hold)->records) > TF_MQTT_ROAMING_BUSY;
}

static bool is_active(tf_mqtt_claim_state state)
{
    return state != TF_MQTT_CLAIM_NONE && state != TF_MQTT_CLAIM_RELEASED;
}

static bool is_kept_for_retry(const tf_mqtt_hold *hold)
{
    return hold->claim.awaits_retry && broker_of(hold)->now < hold->kept_until;
}

static bool has_will_record(const tf_mqtt_survey *survey)
{
    return tf_mqtt_bundle_next_of(survey->own, TF_MQTT_RECORD_WILL, NULL) != NULL;
}

void tf_mqtt_hold_wake(tf_mqtt_hold *hold)
{
    tf_mqtt_task_wake(&hold->roaming->tasks, &hold->task);
}

static void on_committed(tf_mqtt_waiter *waiter, bool is_committed)
{
    (void)is_committed;
    tf_mqtt_hold_wake(TF_CONTAINER(waiter, tf_mqtt_hold, waiter));
}

static void await_commit(tf_mqtt_hold *hold)
{
    tf_mqtt_records_wait(broker_of(hold)->records, &hold->waiter, TF_MQTT_UNTIL_COMMITTED, on_committed);
}

/* Returns the next deadline. After an error the claim is unchanged. */
static tf_time enter(tf_mqtt_hold *hold, tf_mqtt_claim_state state, uint64_t rank)
{
    tf_mqtt_claim claim = hold->claim;
    claim.state = state;
    claim.rank = rank;
    if (state == TF_MQTT_CLAIM_HELD) {
        claim.held = rank;
    }
    if (tf_mqtt_claim_put(broker_of(hold)->records, &hold->name, &claim) != TF_OK) {
        return after(hold, RETRY);
    }
    hold->claim = state == TF_MQTT_CLAIM_NONE ? (tf_mqtt_claim){0} : claim;
    hold->since = broker_of(hold)->now;
    hold->leaving = TF_MQTT_STAYING;
    hold->is_taken = false;
    await_commit(hold);
    return TF_NEVER;
}

static void wake_guests(const tf_mqtt_hold *hold)
{
    for (tf_list_node *at = hold->guests.head.next; at != &hold->guests.head; at = at->next) {
        tf_mqtt_client_wake(TF_CONTAINER(at, tf_mqtt_client, in_hold));
    }
}

/* -- leaving ------------------------------------------------------------------------------------------------------- */

static void begin_leaving(tf_mqtt_hold *hold)
{
    if (hold->leaving == TF_MQTT_STAYING) {
        hold->leaving = TF_MQTT_FINISHING;
        hold->claim.takeovers = 0;
        hold->since = broker_of(hold)->now;
    }
    tf_list_remove(&hold->in_search);
}

/* The will keeps its record, for the next holder to send or drop. */
static void close_client(tf_mqtt_hold *hold)
{
    tf_mqtt_client *client = tf_mqtt_hold_client(hold);
    if (client == NULL) {
        return;
    }
    if (client->state != TF_MQTT_ENDING && hold->has_lapsed) {
        tf_mqtt_client_cut(client, TF_MQTT_SERVER_BUSY, "the relay has lost the database");
    }
    const uint32_t takeovers = tf_mqtt_takeover_cut(client, client, hold->since);
    hold->claim.takeovers = takeovers < UINT8_MAX ? (uint8_t)takeovers : UINT8_MAX;
    if (client->is_accepted && !client->has_left) {
        tf_mqtt_will_free(client->will);
        client->will = NULL;
    }
    tf_mqtt_client_close(client);
}

/* A guest that has just got the session is served first, or two at different relays could starve each other. */
static bool has_business(const tf_mqtt_hold *hold)
{
    const tf_mqtt_client *client = tf_mqtt_hold_client(hold);
    return (client != NULL && tf_mqtt_takeover_must_wait(client, hold->since)) ||
           (!tf_list_is_empty(&hold->guests) && tf_mqtt_hold_is_open(hold));
}

static tf_time leave(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const tf_time spent = broker_of(hold)->now - hold->since;
    const bool may_wait = !survey->is_overruled && !hold->has_lapsed;
    if (hold->leaving == TF_MQTT_FINISHING) {
        if (may_wait && spent < FINISH && has_business(hold)) {
            return after(hold, SOON + spent / 4);
        }
        close_client(hold);
        hold->leaving = TF_MQTT_DRAINING;
    }
    tf_mqtt_session *session = tf_mqtt_hold_session(hold);
    if (hold->leaving == TF_MQTT_DRAINING) {
        const tf_mqtt_publisher *publisher =
            tf_mqtt_publishers_find(tf_mqtt_publishers_of(hold), hold->user, hold->client_id);
        if (may_wait && spent < DRAIN && publisher != NULL && tf_mqtt_publisher_queued(publisher) > 0) {
            tf_hub_hurry(broker_of(hold)->hub);
            return after(hold, SOON + spent / 4);
        }
        close_client(hold); /* a plain one may have come meanwhile */
        tf_mqtt_publishers_abandon(tf_mqtt_publishers_of(hold), hold->user, hold->client_id);
        session = tf_mqtt_hold_session(hold);
        if (session != NULL) {
            tf_mqtt_session_save_soon(session);
        }
        hold->leaving = TF_MQTT_SAVING;
    }
    if (session != NULL && !tf_mqtt_session_is_saved(session)) {
        return after(hold, is_busy(hold) ? RETRY : SOON);
    }
    return enter(hold, TF_MQTT_CLAIM_RELEASED, hold->claim.rank);
}

bool tf_mqtt_hold_lapse(tf_mqtt_hold *hold)
{
    const tf_mqtt_survey survey = survey_of(hold);
    const tf_mqtt_client *client = tf_mqtt_hold_client(hold);
    const bool needs_lease =
        has_will_record(&survey) || (client != NULL && (client->will != NULL || client->asked_for_expiry));
    if (needs_lease && hold->claim.state == TF_MQTT_CLAIM_HELD) {
        hold->has_lapsed = true;
        begin_leaving(hold);
        tf_mqtt_hold_wake(hold);
        return true;
    }
    return false;
}

/* Removes all that this relay has of the name. */
static tf_time clean_up(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    static const tf_mqtt_record_kind kinds[] = {TF_MQTT_RECORD_SESSION, TF_MQTT_RECORD_WILL, TF_MQTT_RECORD_INBOUND};
    tf_mqtt_session_forget(tf_mqtt_hold_session(hold));
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if (tf_mqtt_take_remove(hold, survey, kinds[i]) != TF_OK) {
            return after(hold, RETRY);
        }
    }
    return enter(hold, TF_MQTT_CLAIM_NONE, 0);
}

/* -- without the name ---------------------------------------------------------------------------------------------- */

static tf_time ask(tf_mqtt_hold *hold, const tf_mqtt_survey *survey, bool is_for_guest)
{
    uint64_t highest = survey->is_outranked ? survey->top->claim.rank : hold->claim.rank;
    hold->has_asked = true;
    hold->is_for_guest = is_for_guest;
    hold->has_lapsed = false;
    return enter(hold, TF_MQTT_CLAIM_ASKING, tf_mqtt_claim_next_rank(highest, is_for_guest));
}

/* After an outage, the clients that it closed have a term to come back before their wills are sent. */
static tf_time adopt(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const tf_mqtt_pulse *pulse = &hold->roaming->pulse;
    if (!pulse->has_lease) {
        return after(hold, hold->roaming->has_lapsed ? TF_SECOND : POLL);
    }
    if (hold->has_lapsed && broker_of(hold)->now < pulse->leased_since + TF_MQTT_TERM) {
        return pulse->leased_since + TF_MQTT_TERM;
    }
    return broker_of(hold)->now < hold->roaming->adopts_at ? hold->roaming->adopts_at : ask(hold, survey, false);
}

static tf_time stand_by(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const tf_mqtt_claim_state theirs = survey->is_outranked ? survey->top->claim.state : TF_MQTT_CLAIM_NONE;
    if (broker_of(hold)->is_draining) {
        return TF_NEVER;
    }
    if (tf_mqtt_hold_is_wanted(hold)) {
        const bool is_contested = hold->claim.state == TF_MQTT_CLAIM_RELEASED &&
                                  (theirs == TF_MQTT_CLAIM_ASKING || theirs == TF_MQTT_CLAIM_TAKING);
        return is_contested && broker_of(hold)->now < hold->since + CONTEST ? hold->since + CONTEST
                                                                            : ask(hold, survey, true);
    }
    if (is_busy(hold)) {
        return after(hold, RETRY);
    }
    const bool is_replaced = theirs == TF_MQTT_CLAIM_HELD && !tf_mqtt_survey_loose(survey).has_own;
    if (!is_replaced && !survey->has_state && is_kept_for_retry(hold)) {
        return hold->kept_until;
    }
    if (survey->own != NULL && (is_replaced || !survey->has_state)) {
        return clean_up(hold, survey);
    }
    if (tf_mqtt_survey_is_orphan(survey)) {
        return adopt(hold, survey);
    }
    if (survey->own == NULL) {
        tf_mqtt_session_forget(tf_mqtt_hold_session(hold));
        tf_mqtt_hold_free(hold);
        return FREED;
    }
    return TF_NEVER;
}

/* -- getting the name ---------------------------------------------------------------------------------------------- */

static tf_time take(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    if (!hold->is_taken) {
        tf_err err =
            is_busy(hold) && !tf_mqtt_hold_is_wanted(hold) ? TF_ERR_LIMIT_BYTES : tf_mqtt_take_records(hold, survey);
        if (err != TF_OK) {
            return after(hold, err == TF_ERR_AGAIN ? POLL : RETRY);
        }
        hold->is_taken = true;
    }
    const tf_mqtt_session *session = tf_mqtt_hold_session(hold);
    if (session != NULL && !tf_mqtt_session_is_saved(session)) {
        return after(hold, is_busy(hold) ? RETRY : SOON);
    }
    if (tf_mqtt_take_remove(hold, survey, TF_MQTT_RECORD_SESSION) != TF_OK) {
        return after(hold, RETRY);
    }
    if (!tf_list_is_empty(&hold->guests)) {
        TF_CONTAINER(hold->guests.head.next, tf_mqtt_client, in_hold)->takeovers = survey->basis->takeovers;
    }
    hold->claim.awaits_retry = survey->basis->awaits_retry;
    wake_guests(hold);
    return enter(hold, TF_MQTT_CLAIM_HELD, hold->claim.rank);
}

static tf_time await_releases(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const tf_mqtt_roaming *roaming = hold->roaming;
    bool is_free = true;
    for (const tf_mqtt_bundle *at = NULL;
         (at = tf_mqtt_directory_next(&roaming->directory, &hold->name, at)) != NULL;) {
        if (at == survey->own || !is_active(at->claim.state)) {
            continue;
        }
        if (!tf_mqtt_pulse_is_silent(&roaming->pulse, at->relay) && broker_of(hold)->now < hold->since + PATIENCE) {
            return after(hold, RETRY);
        }
        is_free = false;
    }
    return is_free ? take(hold, survey) : enter(hold, TF_MQTT_CLAIM_TAKING, hold->claim.rank);
}

/* -- with the name ------------------------------------------------------------------------------------------------- */

void tf_mqtt_hold_searched(tf_mqtt_hold *hold, const tf_mqtt_search *search)
{
    hold->is_restored = tf_mqtt_take_restore(hold, search) == TF_OK;
    await_commit(hold);
    wake_guests(hold);
}

static tf_err find_unfinished(void *ctx, tf_slice key, tf_slice value)
{
    tf_mqtt_receipt receipt;
    *(bool *)ctx |= tf_mqtt_receipt_read(key, value, &receipt) && receipt.state == TF_MQTT_RECEIPT_SENDING;
    return TF_OK;
}

static tf_time restore(tf_mqtt_hold *hold)
{
    bool has_unfinished = false;
    if (tf_list_has(&hold->in_search) || broker_of(hold)->is_draining) {
        return TF_NEVER;
    }
    if (tf_mqtt_take_receipts(hold, find_unfinished, &has_unfinished) != TF_OK) {
        return after(hold, RETRY);
    }
    if (has_unfinished) {
        tf_list_append(&hold->roaming->unsearched, &hold->in_search);
    } else {
        tf_mqtt_hold_searched(hold, NULL);
    }
    return TF_NEVER;
}

/* What is loose is merged by leaving the name and asking for it again. */
static bool must_merge(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const tf_mqtt_loose loose = tf_mqtt_survey_loose(survey);
    const bool is_connected = tf_mqtt_hold_client(hold) != NULL;
    return (loose.has_any && !tf_list_is_empty(&hold->guests)) || (loose.has_final && !is_connected) ||
           (loose.has_will && (is_connected || has_will_record(survey)));
}

bool tf_mqtt_hold_is_open(const tf_mqtt_hold *hold)
{
    const tf_mqtt_survey survey = survey_of(hold);
    return hold->claim.state == TF_MQTT_CLAIM_HELD && hold->is_restored && hold->leaving <= TF_MQTT_FINISHING &&
           !hold->has_lapsed && !tf_mqtt_survey_loose(&survey).has_any;
}

/* The claim outlasts the session while other relays have records that it overrides. */
static tf_time keep(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    if (!hold->is_restored) {
        return restore(hold);
    }
    if (must_merge(hold, survey)) {
        begin_leaving(hold);
        return leave(hold, survey);
    }
    if (is_kept_for_retry(hold)) {
        return hold->kept_until;
    }
    if (!survey->has_others && tf_list_is_empty(&hold->guests) && tf_mqtt_hold_session(hold) == NULL &&
        tf_mqtt_publishers_find(tf_mqtt_publishers_of(hold), hold->user, hold->client_id) == NULL) {
        return clean_up(hold, survey);
    }
    return TF_NEVER;
}

/* -- upsets -------------------------------------------------------------------------------------------------------- */

void tf_mqtt_hold_upset(tf_mqtt_hold *hold, tf_mqtt_records_upsets upsets)
{
    const tf_mqtt_survey survey = survey_of(hold);
    const bool is_purged = upsets.were_purged && survey.own == NULL && hold->claim.held != 0;
    if (is_purged && tf_mqtt_hold_client(hold) == NULL) {
        tf_list_remove(&hold->in_search);
        tf_mqtt_publishers_abandon(tf_mqtt_publishers_of(hold), hold->user, hold->client_id);
        tf_mqtt_session_discard(tf_mqtt_hold_session(hold));
        (void)enter(hold, TF_MQTT_CLAIM_NONE, 0);
    }
    hold->must_rewrite |= upsets.were_lost || is_purged;
    tf_mqtt_hold_wake(hold);
}

/* Wills that the store has got back were cancelled or sent. */
static tf_err rewrite_records(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    tf_mqtt_session *session = tf_mqtt_hold_session(hold);
    const tf_mqtt_client *client = tf_mqtt_hold_client(hold);
    if (session != NULL) {
        tf_mqtt_session_rewrite(session);
    }
    tf_err err = tf_mqtt_take_remove(hold, survey, TF_MQTT_RECORD_SESSION);
    if (err != TF_OK || hold->claim.state != TF_MQTT_CLAIM_HELD || !hold->is_restored) {
        return err;
    }
    err = tf_mqtt_take_remove(hold, survey, TF_MQTT_RECORD_WILL);
    if (err == TF_OK && client != NULL && client->will != NULL) {
        err = tf_mqtt_will_put(client->will);
    }
    return err == TF_OK ? tf_mqtt_publishers_rewrite(tf_mqtt_publishers_of(hold), hold->user, hold->client_id) : err;
}

/* The claim comes last: until then, other relays go by the records that the store has kept. */
static tf_time rewrite(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    if (is_busy(hold) || rewrite_records(hold, survey) != TF_OK) {
        return after(hold, RETRY);
    }
    tf_time deadline = enter(hold, hold->claim.state, hold->claim.rank);
    hold->must_rewrite = deadline != TF_NEVER;
    return deadline;
}

/* -- life ---------------------------------------------------------------------------------------------------------- */

static tf_time step(tf_mqtt_hold *hold)
{
    const tf_mqtt_survey survey = survey_of(hold);
    const tf_mqtt_claim_state state = hold->claim.state;
    if (state == TF_MQTT_CLAIM_ASKING && hold->is_for_guest && hold->claim.held == 0 && !hold->is_taken &&
        hold->leaving == TF_MQTT_STAYING && !tf_mqtt_hold_is_wanted(hold)) {
        return enter(hold, TF_MQTT_CLAIM_NONE, 0); /* committed late, it would evict a newer connection */
    }
    if (is_active(state) && (survey.is_outranked || hold->leaving != TF_MQTT_STAYING)) {
        begin_leaving(hold);
        return leave(hold, &survey);
    }
    if (tf_mqtt_waiter_is_waiting(&hold->waiter)) {
        return TF_NEVER;
    }
    if (!tf_mqtt_records_are_reported(broker_of(hold)->records) || !hold->roaming->is_indexed) {
        return after(hold, SOON);
    }
    if (hold->must_rewrite && state != TF_MQTT_CLAIM_NONE) {
        return rewrite(hold, &survey);
    }
    hold->must_rewrite = false;
    switch (state) {
    case TF_MQTT_CLAIM_NONE:
    case TF_MQTT_CLAIM_RELEASED:
        return stand_by(hold, &survey);
    case TF_MQTT_CLAIM_ASKING:
        return await_releases(hold, &survey);
    case TF_MQTT_CLAIM_TAKING:
        return take(hold, &survey);
    case TF_MQTT_CLAIM_HELD:
        return keep(hold, &survey);
    }
    TF_UNREACHABLE();
}

static void run(tf_mqtt_task *task)
{
    tf_mqtt_hold *hold = TF_CONTAINER(task, tf_mqtt_hold, task);
    tf_time deadline = step(hold);
    if (deadline != FREED) {
        tf_mqtt_task_wake_at(&hold->roaming->tasks, task, deadline);
    }
}

static uint64_t hash_of(const tf_mqtt_roaming *roaming, const tf_mqtt_name *name)
{
    return XXH3_64bits_withSeed(name->bytes, sizeof(name->bytes), roaming->broker->hash_key);
}

tf_mqtt_hold *tf_mqtt_hold_find(const tf_mqtt_roaming *roaming, const tf_mqtt_name *name)
{
    for (tf_chain *at = tf_chain_first(&roaming->by_name, hash_of(roaming, name)); at != NULL; at = at->next) {
        tf_mqtt_hold *hold = TF_CONTAINER(at, tf_mqtt_hold, same_hash);
        if (memcmp(&hold->name, name, sizeof(*name)) == 0) {
            return hold;
        }
    }
    return NULL;
}

/* Only at the start is a stored session also in memory. Any other stored claim is released, and then judged anew. */
tf_mqtt_hold *tf_mqtt_hold_new(tf_mqtt_roaming *roaming, const tf_mqtt_name *name, tf_slice user, tf_slice client_id)
{
    const size_t size = sizeof(tf_mqtt_hold) + user.len + client_id.len;
    const tf_mqtt_bundle *own = tf_mqtt_survey_of(roaming, name, NULL).own;
    tf_mqtt_hold *hold = tf_alloc(roaming->broker->mem, size);
    if (hold == NULL || tf_chain_add(&roaming->by_name, hash_of(roaming, name), &hold->same_hash) != TF_OK) {
        tf_free(roaming->broker->mem, hold, size);
        return NULL;
    }
    uint8_t *at = hold->bytes;
    hold->user = tf_keep(&at, user);
    hold->client_id = tf_keep(&at, client_id);
    hold->task.run = run;
    hold->roaming = roaming;
    hold->name = *name;
    if (own != NULL) {
        hold->claim = own->claim;
    }
    if (is_active(hold->claim.state) && (hold->claim.state != TF_MQTT_CLAIM_HELD || roaming->is_started)) {
        begin_leaving(hold);
    }
    tf_list_init(&hold->guests);
    tf_list_append(&roaming->holds, &hold->in_all);
    tf_mqtt_hold_wake(hold);
    return hold;
}

void tf_mqtt_hold_free(tf_mqtt_hold *hold)
{
    tf_mqtt_roaming *roaming = hold->roaming;
    tf_mqtt_task_cancel(&roaming->tasks, &hold->task);
    tf_mqtt_waiter_cancel(&hold->waiter);
    tf_chain_remove(&roaming->by_name, hash_of(roaming, &hold->name), &hold->same_hash);
    tf_list_remove(&hold->in_all);
    tf_list_remove(&hold->in_search);
    tf_free(roaming->broker->mem, hold, sizeof(*hold) + hold->user.len + hold->client_id.len);
}
