/* Decides when the records of backlogs and the positions of feeds are written: on request, and in checkpoints. */
#include "node/mqtt/backlog_internal.h"

#define SAVES_PER_RUN 1024u
#define CHECKPOINT (5 * TF_SECOND)
#define SAVE_RETRY (100 * TF_MS)

void tf_mqtt_saves_init(tf_mqtt_saves *saves)
{
    *saves = (tf_mqtt_saves){.checkpoint_at = TF_NEVER};
    tf_list_init(&saves->changed);
    tf_list_init(&saves->to_save);
}

void tf_mqtt_backlog_touch(tf_mqtt_backlog *backlog)
{
    tf_mqtt_backlogs *backlogs = backlog->backlogs;
    if (backlog->is_durable && !tf_list_has(&backlog->in_saves)) {
        tf_list_append(&backlogs->saves.changed, &backlog->in_saves);
        if (backlogs->saves.checkpoint_at == TF_NEVER) {
            tf_mqtt_wake(backlogs->broker);
        }
    }
}

void tf_mqtt_backlog_save_soon(tf_mqtt_backlog *backlog)
{
    if (backlog->is_durable && !backlog->is_urgent) {
        backlog->is_urgent = true;
        tf_list_remove(&backlog->in_saves);
        tf_list_append(&backlog->backlogs->saves.to_save, &backlog->in_saves);
        tf_mqtt_wake(backlog->backlogs->broker);
    }
}

void tf_mqtt_backlog_set_durable(tf_mqtt_backlog *backlog, bool is_durable)
{
    tf_mqtt_backlogs *backlogs = backlog->backlogs;
    bool had_any = backlogs->saves.durable_count > 0;
    backlogs->saves.durable_count += (size_t)is_durable - (size_t)backlog->is_durable;
    backlogs->saves.feeds_are_due |= had_any != (backlogs->saves.durable_count > 0);
    backlog->is_durable = is_durable;
    if (!is_durable) {
        backlog->is_urgent = false;
        tf_list_remove(&backlog->in_saves);
    }
}

void tf_mqtt_backlog_saved(tf_mqtt_backlog *backlog, bool has_flights)
{
    backlog->has_debt_saved = has_flights || tf_mqtt_backlog_has_debt(backlog);
}

static tf_err save_feeds(tf_mqtt_backlogs *backlogs)
{
    tf_err err =
        backlogs->saves.feeds_are_due ? tf_mqtt_feeds_save(backlogs->feeds, backlogs->saves.durable_count > 0) : TF_OK;
    backlogs->saves.feeds_are_due = err != TF_OK;
    return err;
}

void tf_mqtt_saves_touch_feeds(tf_mqtt_backlogs *backlogs, bool is_urgent)
{
    backlogs->saves.feeds_are_due = true;
    if (is_urgent) {
        (void)save_feeds(backlogs); /* the next run tries again */
    }
}

/* A backlog that is owed nothing, now and in its record, is covered by the positions of the feeds. */
static void begin_checkpoint(tf_mqtt_backlogs *backlogs)
{
    tf_mqtt_feeds_cut(backlogs->feeds);
    backlogs->saves.is_cut = true;
    backlogs->saves.checkpoint_at = TF_NEVER;
    for (tf_list_node *node; (node = tf_list_first(&backlogs->saves.changed)) != NULL;) {
        const tf_mqtt_backlog *backlog = TF_CONTAINER(node, tf_mqtt_backlog, in_saves);
        tf_list_remove(node);
        if (backlog->has_debt_saved || tf_mqtt_backlog_has_debt(backlog)) {
            tf_list_append(&backlogs->saves.to_save, node);
        }
    }
}

/* One that has begun may have passed the changes in question. */
uint64_t tf_mqtt_saves_hurry(tf_mqtt_backlogs *backlogs)
{
    backlogs->saves.checkpoint_at = backlogs->broker->now;
    tf_mqtt_wake(backlogs->broker);
    return backlogs->saves.checkpoints + 1 + backlogs->saves.is_cut;
}

bool tf_mqtt_saves_have_reached(const tf_mqtt_backlogs *backlogs, uint64_t checkpoint)
{
    return backlogs->saves.checkpoints >= checkpoint && !backlogs->saves.feeds_are_due;
}

static bool has_changes(const tf_mqtt_backlogs *backlogs)
{
    return !tf_list_is_empty(&backlogs->saves.changed) || tf_mqtt_feeds_have_moved(backlogs->feeds);
}

tf_time tf_mqtt_saves_run(tf_mqtt_backlogs *backlogs)
{
    const tf_mqtt_broker *broker = backlogs->broker;
    if (!backlogs->saves.is_cut && (backlogs->saves.checkpoint_at <= broker->now || broker->is_draining)) {
        backlogs->saves.checkpoint_at = TF_NEVER;
        if (!tf_mqtt_records_are_stalled(broker->records)) {
            begin_checkpoint(backlogs);
        }
    }
    tf_err err = save_feeds(backlogs);
    tf_list_node *node = NULL;
    for (size_t i = 0; err == TF_OK && (node = tf_list_first(&backlogs->saves.to_save)) != NULL; i++) {
        tf_mqtt_backlog *backlog = TF_CONTAINER(node, tf_mqtt_backlog, in_saves);
        if (i == SAVES_PER_RUN) {
            return broker->now;
        }
        err = backlog->kind->save(backlog);
        if (err == TF_OK) {
            backlog->is_urgent = false;
            tf_list_remove(node);
        }
    }
    if (err == TF_OK && backlogs->saves.is_cut) {
        tf_mqtt_feeds_end_cut(backlogs->feeds);
        backlogs->saves.is_cut = false;
        backlogs->saves.checkpoints++;
        backlogs->saves.feeds_are_due = true;
        err = save_feeds(backlogs);
    }
    if (backlogs->saves.checkpoint_at == TF_NEVER && has_changes(backlogs)) {
        backlogs->saves.checkpoint_at = broker->now + CHECKPOINT;
    }
    return err == TF_OK ? backlogs->saves.checkpoint_at : broker->now + SAVE_RETRY;
}

bool tf_mqtt_backlogs_are_saved(const tf_mqtt_backlogs *backlogs)
{
    return tf_mqtt_records_are_stalled(backlogs->broker->records) ||
           (tf_list_is_empty(&backlogs->saves.to_save) && !backlogs->saves.feeds_are_due && !has_changes(backlogs));
}
