#include "node/mqtt/roaming_internal.h"

static const tf_mqtt_claim no_claim = {0};

static const tf_mqtt_bundle *next_bundle(const tf_mqtt_survey *survey, const tf_mqtt_bundle *after)
{
    return tf_mqtt_directory_next(&survey->roaming->directory, survey->name, after);
}

static const tf_mqtt_claim *claim_of(const tf_mqtt_survey *survey, const tf_mqtt_bundle *bundle)
{
    return bundle->relay == survey->roaming->relay ? survey->claim : &bundle->claim;
}

static void add_other(tf_mqtt_survey *survey, const tf_mqtt_bundle *other)
{
    const tf_mqtt_claim *claim = &other->claim;
    survey->has_others = true;
    if (claim->state == TF_MQTT_CLAIM_NONE) {
        return;
    }
    if (survey->top == NULL || tf_mqtt_claim_outranks(claim, other->relay, &survey->top->claim, survey->top->relay)) {
        survey->top = other;
    }
    if (claim->held > survey->basis->held) {
        survey->source = other;
        survey->basis = claim;
    }
    if (tf_mqtt_claim_outranks(claim, other->relay, survey->claim, survey->roaming->relay)) {
        survey->is_outranked = true;
        survey->is_overruled |= claim->state != TF_MQTT_CLAIM_ASKING;
    }
}

tf_mqtt_survey tf_mqtt_survey_of(const tf_mqtt_roaming *roaming, const tf_mqtt_name *name, const tf_mqtt_claim *claim)
{
    tf_mqtt_survey survey = {.roaming = roaming, .name = name, .claim = claim != NULL ? claim : &no_claim};
    survey.basis = survey.claim->held != 0 ? survey.claim : &no_claim;
    for (const tf_mqtt_bundle *at = NULL; (at = next_bundle(&survey, at)) != NULL;) {
        survey.has_state |= tf_mqtt_bundle_has_state(at);
        if (at->relay == roaming->relay) {
            survey.own = at;
        } else {
            add_other(&survey, at);
        }
    }
    if (survey.basis != &no_claim && survey.basis == survey.claim) {
        survey.source = survey.own;
    }
    return survey;
}

const tf_mqtt_entry *tf_mqtt_survey_next_unclaimed(const tf_mqtt_survey *survey, const tf_mqtt_entry *after)
{
    const tf_mqtt_bundle *bundle = after != NULL ? after->bundle : next_bundle(survey, NULL);
    for (; bundle != NULL; bundle = next_bundle(survey, bundle), after = NULL) {
        while (claim_of(survey, bundle)->held == 0 && (after = tf_mqtt_bundle_next(bundle, after)) != NULL) {
            if (tf_mqtt_entry_kind(after) == TF_MQTT_RECORD_WILL ||
                (tf_mqtt_entry_kind(after) == TF_MQTT_RECORD_SESSION && after == tf_mqtt_bundle_session(bundle))) {
                return after;
            }
        }
    }
    return NULL;
}

bool tf_mqtt_survey_covers(const tf_mqtt_survey *survey, const tf_mqtt_entry *entry)
{
    return tf_mqtt_claim_covers(survey->basis, tf_mqtt_directory_mark(&survey->roaming->directory, entry));
}

bool tf_mqtt_survey_is_final(const tf_mqtt_survey *survey, uint64_t relay)
{
    const tf_mqtt_pulse *pulse = &survey->roaming->pulse;
    return relay == survey->roaming->relay || tf_mqtt_pulse_knows_claims(pulse, relay) ||
           tf_mqtt_pulse_is_dead(pulse, relay, 0);
}

tf_mqtt_loose tf_mqtt_survey_loose(const tf_mqtt_survey *survey)
{
    tf_mqtt_loose loose = {0};
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_survey_next_unclaimed(survey, at)) != NULL;) {
        if (!tf_mqtt_survey_covers(survey, at)) {
            loose.has_any = true;
            loose.has_will |= tf_mqtt_entry_kind(at) == TF_MQTT_RECORD_WILL;
            loose.has_final |= tf_mqtt_survey_is_final(survey, at->bundle->relay);
            loose.has_own |= at->bundle == survey->own;
        }
    }
    return loose;
}

/* If the heir does not act within another term, any relay does. */
static bool inherits_from(const tf_mqtt_survey *survey, uint64_t relay)
{
    const tf_mqtt_pulse *pulse = &survey->roaming->pulse;
    return tf_mqtt_pulse_is_dead(pulse, relay, TF_MQTT_TERM) ||
           (tf_mqtt_pulse_is_dead(pulse, relay, 0) && tf_mqtt_pulse_is_heir(pulse, tf_mqtt_name_bytes(survey->name)));
}

/* A session without a will can wait where it is, so a quarter of the limit is kept for clients that connect. */
bool tf_mqtt_survey_is_orphan(const tf_mqtt_survey *survey)
{
    const tf_mqtt_broker *broker = survey->roaming->broker;
    bool is_worth_it = broker->counters.sessions < broker->limits.sessions - broker->limits.sessions / 4;
    bool is_inherited = survey->top != NULL && inherits_from(survey, survey->top->relay);
    if (!survey->has_state) {
        return false;
    }
    if (!survey->is_outranked && survey->own != NULL) {
        return true;
    }
    for (const tf_mqtt_bundle *at = NULL; (at = next_bundle(survey, at)) != NULL;) {
        is_worth_it |= tf_mqtt_bundle_next_of(at, TF_MQTT_RECORD_WILL, NULL) != NULL;
        is_inherited |= survey->top == NULL && inherits_from(survey, at->relay);
    }
    return is_worth_it && is_inherited;
}

bool tf_mqtt_survey_is_obsolete(const tf_mqtt_survey *survey, const tf_mqtt_bundle *bundle)
{
    const tf_mqtt_claim *basis = survey->basis;
    for (const tf_mqtt_entry *at = NULL; (at = tf_mqtt_survey_next_unclaimed(survey, at)) != NULL;) {
        if (at->bundle == bundle && !tf_mqtt_survey_covers(survey, at)) {
            return false;
        }
    }
    return !survey->has_state ||
           (basis->state == TF_MQTT_CLAIM_HELD && bundle != survey->source && basis->rank >= bundle->claim.rank);
}

const tf_mqtt_entry *tf_mqtt_survey_live_session(const tf_mqtt_roaming *roaming, const tf_mqtt_bundle *bundle)
{
    const tf_mqtt_entry *session = bundle->is_numbered ? NULL : tf_mqtt_bundle_session(bundle);
    if (session == NULL) {
        return NULL;
    }
    tf_mqtt_survey survey = tf_mqtt_survey_of(roaming, &bundle->name, NULL);
    if (survey.own != NULL) {
        survey = tf_mqtt_survey_of(roaming, &bundle->name, &survey.own->claim);
    }
    return tf_mqtt_survey_is_obsolete(&survey, bundle) ? NULL : session;
}
