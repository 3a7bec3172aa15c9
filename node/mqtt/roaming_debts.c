/* What the sessions and shared subscriptions of other relays are owed, by their committed records. */
#include "node/mqtt/roaming_internal.h"
#include "node/mqtt/shared_internal.h"
#include "proto/amounts.h"

typedef struct walk {
    tf_mqtt_roaming *roaming;
    const tf_mqtt_feed *feed;
    tf_session_debt_visit *visit;
    void *ctx;
    uint64_t relay; /* whose record is being read */
} walk;

static tf_session_debt debt_of(const walk *w, tf_mqtt_record_kind kind, tf_slice key)
{
    tf_session_debt debt = tf_mqtt_merge_peek(&w->roaming->merger, w->feed, w->relay, kind, key);
    debt.is_elsewhere = w->relay != w->roaming->relay;
    if (debt.is_reader &&
        tf_mqtt_pulse_is_silent(&w->roaming->pulse, w->relay)) { /* its record lacks what came since */
        debt.messages = tf_excess(w->feed->next, debt.first);
    }
    return debt;
}

/* This relay's own record counts while the session is not in memory, as on its way to another relay. */
static tf_err visit_session(void *ctx, tf_slice key, tf_slice value)
{
    const walk *w = ctx;
    tf_slice user;
    tf_slice client_id;
    if (!tf_mqtt_session_read_owner(value, &user, &client_id)) {
        return TF_OK;
    }
    if (w->relay == w->roaming->relay && tf_mqtt_session_find(w->roaming->broker->sessions, user, client_id) != NULL) {
        return TF_OK;
    }
    tf_session_debt debt = debt_of(w, TF_MQTT_RECORD_OUTBOUND, key);
    tf_reader r;
    tf_rd_init(&r, key);
    debt.id = tf_rd_u64(&r);
    debt.name = client_id;
    debt.user = tf_mqtt_user_name(user);
    w->visit(w->ctx, &debt);
    return TF_OK;
}

static tf_err raise_rank(void *ctx, tf_slice key, tf_slice value)
{
    uint64_t *top = ctx;
    (void)key;
    *top = tf_max(*top, tf_mqtt_group_rank_in(value));
    return TF_OK;
}

/* A relay with a higher rank has copied the backlog. */
static tf_err visit_group(void *ctx, tf_slice key, tf_slice value)
{
    const walk *w = ctx;
    const tf_mqtt_records *records = w->roaming->broker->records;
    uint64_t top = 0;
    uint64_t relay = 0;
    tf_err err = tf_mqtt_records_find(records, w->roaming->relay, TF_MQTT_RECORD_SHARED, key, raise_rank, &top);
    if (err == TF_OK) {
        err = tf_mqtt_records_find_others(records, TF_MQTT_RECORD_SHARED, key, &relay, raise_rank, &top);
    }
    if (err != TF_OK || tf_mqtt_group_rank_in(value) < top) {
        return err;
    }
    tf_session_debt debt = debt_of(w, TF_MQTT_RECORD_SHARED, key);
    debt.id = tf_store_digest(key);
    debt.name = key;
    w->visit(w->ctx, &debt);
    return TF_OK;
}

bool tf_mqtt_roaming_each_debt(tf_mqtt_roaming *roaming, tf_slice channel, tf_session_debt_visit *visit, void *ctx)
{
    const tf_mqtt_feed *feed = roaming != NULL ? tf_mqtt_feeds_find_named(roaming->broker->feeds, channel) : NULL;
    if (feed == NULL) {
        return true;
    }
    const tf_mqtt_records *records = roaming->broker->records;
    walk w = {.roaming = roaming, .feed = feed, .visit = visit, .ctx = ctx};
    bool is_known = roaming->is_indexed && tf_mqtt_records_are_reported(records);
    TF_LIST_FOR_EACH (node, &roaming->directory.all) {
        const tf_mqtt_bundle *bundle = TF_CONTAINER(node, tf_mqtt_bundle, in_all);
        const tf_mqtt_entry *session = tf_mqtt_survey_live_session(roaming, bundle);
        if (session != NULL) {
            w.relay = bundle->relay;
            is_known &= tf_mqtt_records_read(records, tf_mqtt_entry_ref(session), visit_session, &w) == TF_OK;
        }
    }
    for (size_t at = 0; tf_mqtt_pulse_next_relay(&roaming->pulse, &at, &w.relay);) {
        is_known &= tf_mqtt_records_each_of(records, w.relay, TF_MQTT_RECORD_SHARED, visit_group, &w) == TF_OK;
    }
    return is_known;
}
