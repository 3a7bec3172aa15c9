#include "node/mqtt/roaming_internal.h"

typedef struct copying {
    tf_mqtt_records *records;
    tf_mqtt_record_kind kind;
    bool has_copied;
} copying;

typedef struct restoring {
    const tf_mqtt_hold *hold;
    const tf_mqtt_search *search;
    bool is_superseded;
} restoring;

static tf_err each_of(const tf_mqtt_hold *hold, const tf_mqtt_bundle *bundle, tf_mqtt_record_kind kind,
                      tf_mqtt_record_visit *visit, void *ctx)
{
    tf_err err = TF_OK;
    for (const tf_mqtt_entry *at = NULL; err == TF_OK && (at = tf_mqtt_bundle_next_of(bundle, kind, at)) != NULL;) {
        err = tf_mqtt_records_read(hold->roaming->broker->records, tf_mqtt_entry_ref(at), visit, ctx);
    }
    return err;
}

/* -- removing ------------------------------------------------------------------------------------------------------ */

/* A session's own record goes first: the others mean nothing without it. */
static tf_err remove_entry(const tf_mqtt_hold *hold, const tf_mqtt_entry *entry)
{
    tf_mqtt_records *records = hold->roaming->broker->records;
    const tf_mqtt_bundle *parts = tf_mqtt_entry_kind(entry) == TF_MQTT_RECORD_SESSION
                                      ? tf_mqtt_directory_parts_of(&hold->roaming->directory, entry)
                                      : NULL;
    tf_err err = tf_mqtt_records_remove_id(records, tf_mqtt_entry_ref(entry).id);
    for (const tf_mqtt_entry *at = NULL; err == TF_OK && (at = tf_mqtt_bundle_next(parts, at)) != NULL;) {
        err = tf_mqtt_records_remove_id(records, tf_mqtt_entry_ref(at).id);
    }
    return err;
}

tf_err tf_mqtt_take_remove(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey, tf_mqtt_record_kind kind)
{
    tf_mqtt_session *kept = kind == TF_MQTT_RECORD_SESSION ? tf_mqtt_hold_session(hold) : NULL;
    tf_err err = TF_OK;
    for (const tf_mqtt_entry *at = NULL;
         err == TF_OK && (at = tf_mqtt_bundle_next_of(survey->own, kind, at)) != NULL;) {
        if (kept == NULL || !tf_mqtt_session_has_key(kept, tf_mqtt_entry_key(at))) {
            err = remove_entry(hold, at);
        } else {
            const tf_mqtt_bundle *parts = tf_mqtt_directory_parts_of(&hold->roaming->directory, at);
            err = each_of(hold, parts, TF_MQTT_RECORD_FILTER, tf_mqtt_session_remove_stale_filter, kept);
        }
    }
    return err;
}

/* -- taking -------------------------------------------------------------------------------------------------------- */

/* What a running relay of release 0.3 has is taken only for a connection, which shows that its client has left there. */
static bool is_to_take(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey, const tf_mqtt_entry *unclaimed)
{
    return !tf_mqtt_survey_covers(survey, unclaimed) &&
           (tf_mqtt_hold_is_wanted(hold) || tf_mqtt_survey_is_final(survey, unclaimed->bundle->relay));
}

/* `out` may be NULL. */
static size_t list_sessions(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey, const tf_mqtt_entry **out)
{
    const tf_mqtt_entry *claimed = tf_mqtt_bundle_session(survey->source);
    size_t count = claimed != NULL;
    if (out != NULL && claimed != NULL) {
        out[0] = claimed;
    }
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_survey_next_unclaimed(survey, at)) != NULL;) {
        if (tf_mqtt_entry_kind(at) == TF_MQTT_RECORD_SESSION && is_to_take(hold, survey, at)) {
            if (out != NULL) {
                out[count] = at;
            }
            count++;
        }
    }
    return count;
}

static tf_err take_session(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    tf_mqtt_broker *broker = hold->roaming->broker;
    tf_mqtt_session *here = tf_mqtt_hold_session(hold);
    const size_t count = list_sessions(hold, survey, NULL);
    if (count == 0) {
        tf_mqtt_session_forget(here);
        return TF_OK;
    }
    const tf_mqtt_entry **sessions = tf_alloc(broker->mem, count * sizeof(*sessions));
    if (sessions == NULL) {
        return TF_ERR_NOMEM;
    }
    tf_err err = TF_OK;
    (void)list_sessions(hold, survey, sessions);
    if (count > 1 || here == NULL || sessions[0]->bundle != survey->own) {
        err = tf_mqtt_merge(&hold->roaming->merger, hold->user, hold->client_id, sessions, count);
        broker->counters.sessions_moved += err == TF_OK;
    }
    tf_free(broker->mem, sessions, count * sizeof(*sessions));
    return err;
}

static tf_err copy_record(void *ctx, tf_slice key, tf_slice value)
{
    copying *c = ctx;
    c->has_copied = true;
    return tf_mqtt_records_put(c->records, c->kind, key, value);
}

static bool has_part_in(const tf_mqtt_hold *hold, const tf_mqtt_survey *survey, const tf_mqtt_bundle *bundle)
{
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_survey_next_unclaimed(survey, at)) != NULL;) {
        if (at->bundle == bundle && is_to_take(hold, survey, at)) {
            return true;
        }
    }
    return bundle != NULL && bundle == survey->source;
}

/* A will's receipt is written before it and removed after it, or a crash in between could send the will again. */
static tf_err take_publisher(tf_mqtt_hold *hold, const tf_mqtt_survey *survey, bool keeps_any)
{
    copying c = {.records = hold->roaming->broker->records};
    const bool keeps_own = keeps_any && has_part_in(hold, survey, survey->own);
    tf_err err = keeps_own ? TF_OK : tf_mqtt_take_remove(hold, survey, TF_MQTT_RECORD_WILL);
    if (err == TF_OK && !keeps_own) {
        err = tf_mqtt_take_remove(hold, survey, TF_MQTT_RECORD_INBOUND);
    }
    for (const tf_mqtt_bundle *at = NULL;
         keeps_any && err == TF_OK &&
         (at = tf_mqtt_directory_next(&hold->roaming->directory, &hold->name, at)) != NULL;) {
        if (at != survey->own && has_part_in(hold, survey, at)) {
            c.kind = TF_MQTT_RECORD_INBOUND;
            err = each_of(hold, at, c.kind, copy_record, &c);
            c.kind = TF_MQTT_RECORD_WILL;
            err = err == TF_OK ? each_of(hold, at, c.kind, copy_record, &c) : err;
        }
    }
    hold->is_restored = !c.has_copied && !(keeps_own && tf_mqtt_bundle_has_state(survey->own));
    return err;
}

/* A client that is connected already has started afresh. */
tf_err tf_mqtt_take_records(tf_mqtt_hold *hold, const tf_mqtt_survey *survey)
{
    const bool keeps_any = tf_mqtt_hold_client(hold) == NULL;
    tf_mqtt_claim marked = {0};
    tf_err err = keeps_any ? take_session(hold, survey) : TF_OK;
    if (err != TF_OK || (err = take_publisher(hold, survey, keeps_any)) != TF_OK) {
        return err;
    }
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_survey_next_unclaimed(survey, at)) != NULL;) {
        if (at->bundle != survey->own && (tf_mqtt_survey_covers(survey, at) || is_to_take(hold, survey, at))) {
            tf_mqtt_claim_cover(&marked, tf_mqtt_directory_mark(&hold->roaming->directory, at));
        }
    }
    memcpy(hold->claim.marks, marked.marks, sizeof(marked.marks));
    hold->claim.mark_count = marked.mark_count;
    return TF_OK;
}

/* -- restoring ----------------------------------------------------------------------------------------------------- */

tf_err tf_mqtt_take_receipts(const tf_mqtt_hold *hold, tf_mqtt_record_visit *visit, void *ctx)
{
    tf_mqtt_survey survey = tf_mqtt_survey_of(hold->roaming, &hold->name, &hold->claim);
    return each_of(hold, survey.own, TF_MQTT_RECORD_INBOUND, visit, ctx);
}

static tf_err restore_receipt(void *ctx, tf_slice key, tf_slice value)
{
    const restoring *r = ctx;
    return tf_mqtt_publishers_restore_receipt(tf_mqtt_publishers_of(r->hold), r->search, key, value);
}

/* A will with a receipt may still arrive from the relay that began to send it. So it is sent now, under the same id, and
 * precedes all that its client publishes here. */
static tf_err restore_will(void *ctx, tf_slice key, tf_slice value)
{
    const restoring *r = ctx;
    const tf_mqtt_roaming *roaming = r->hold->roaming;
    const bool has_begun = tf_mqtt_records_has(roaming->broker->records, roaming->relay, TF_MQTT_RECORD_INBOUND, key);
    if (r->is_superseded && !has_begun) {
        return tf_mqtt_records_remove(roaming->broker->records, TF_MQTT_RECORD_WILL, key);
    }
    return tf_mqtt_publishers_restore_will(tf_mqtt_publishers_of(r->hold), r->search, key, value, !has_begun);
}

/* A loose will is that of a newer connection, to a relay of release 0.3. A relay that has kept the name over a restart
 * sends the will before it serves the client, as on an embedded store. */
tf_err tf_mqtt_take_restore(const tf_mqtt_hold *hold, const tf_mqtt_search *search)
{
    tf_mqtt_survey survey = tf_mqtt_survey_of(hold->roaming, &hold->name, &hold->claim);
    restoring r = {hold, search,
                   (hold->has_asked && tf_mqtt_hold_is_wanted(hold)) || tf_mqtt_survey_loose(&survey).has_will};
    tf_err err = each_of(hold, survey.own, TF_MQTT_RECORD_INBOUND, restore_receipt, &r);
    return err == TF_OK ? each_of(hold, survey.own, TF_MQTT_RECORD_WILL, restore_will, &r) : err;
}
