#include "node/mqtt/bridge/renames.h"

#include <unistd.h>

#include "node/runtime/local_hub.h"
#include "node/sys/secret_file.h"

#define COMMIT_LIMIT (30 * TF_SECOND) /* a full store may take no cursor until the bridges have sent their backlogs */

/* NULL unless exactly one of the sections has the identity. */
static const char *name_in(const tf_mqtt_sections *sections, const tf_mqtt_section *like)
{
    const char *name = NULL;
    size_t count = 0;
    for (const tf_mqtt_section *s = sections->list; s < sections->list + sections->count; s++) {
        if (memcmp(&s->identity, &like->identity, sizeof(s->identity)) == 0) {
            name = s->name;
            count++;
        }
    }
    return count == 1 ? name : NULL;
}

static bool is_renamed(const tf_mqtt_renames *r, const tf_mqtt_sections *wanted, const tf_mqtt_section *section)
{
    const char *from = name_in(&r->known, section);
    const char *to = name_in(wanted, section);
    return from != NULL && to != NULL && strcmp(from, to) != 0;
}

/* A removed bridge may return under its name, or still run on another relay. And the file is outdated after a restore,
 * a run of release 0.4, or a crash during a rename. In these cases a cursor only moves back, which loses nothing. */
static bool may_advance(const tf_mqtt_renames *r, const tf_store *store, const tf_mqtt_sections *wanted,
                        const char *name)
{
    for (const tf_mqtt_section *s = r->known.list; s < r->known.list + r->known.count; s++) {
        if (strcmp(s->name, name) == 0 && !is_renamed(r, wanted, s)) {
            return false;
        }
    }
    return r->has_run && store->table->sharing == NULL;
}

/* UINT64_MAX: it has no cursor. */
static uint64_t position_of(const tf_store *store, const tf_store_channel *channel, const char *section)
{
    char name[TF_CURSOR_NAME_MAX + 1];
    tf_store_cursor cursor;
    if (store->table->cursor_find(store->ctx, channel->number, &tf_mqtt_push_cursor_owner,
                                  tf_mqtt_bridge_cursor_name(section, name), &cursor) != TF_OK) {
        return UINT64_MAX;
    }
    return cursor.epoch == channel->epoch ? cursor.next : channel->first;
}

/* The store shows the old positions until the hub has run, so two sections can swap theirs. */
static void carry(tf_mqtt_renames *r, const tf_mqtt_bridge_context *context, const char *from, const char *to,
                  bool advances)
{
    const tf_store *store = context->view.store;
    tf_hub *hub = tf_local_hub_enter(context->host->node);
    TF_LOG(context->host->log, TF_LOG_INFO, "bridge_renamed", NULL, tf_log_str("bridge", to), tf_log_str("from", from));
    for (size_t route = 0; route < tf_mqtt_routes_channel_count(context->routes); route++) {
        tf_store_channel channel;
        if (store->table->channel_find(store->ctx, tf_mqtt_routes_channel(context->routes, route), &channel) != TF_OK) {
            continue;
        }
        const uint64_t next = position_of(store, &channel, from);
        const uint64_t own = position_of(store, &channel, to);
        if (next == UINT64_MAX || next == own || (next > own && !advances)) {
            continue;
        }
        r->last.channel = tf_slice_of(memcpy(r->channel, channel.name.data, channel.name.len), channel.name.len);
        r->last.value = (tf_store_cursor){.channel = channel.number,
                                          .owner = tf_mqtt_push_cursor_owner,
                                          .name = tf_mqtt_bridge_cursor_name(to, r->cursor_name),
                                          .epoch = channel.epoch,
                                          .next = next};
        tf_lazy_cursor_moved(hub, &r->last, true);
        tf_lazy_cursor_flush(hub, &r->last);
    }
}

static void load(tf_mqtt_sections *sections, const char *path)
{
    FILE *file = fopen(path, "rbe");
    if (file != NULL) {
        sections->count = fread(sections->list, sizeof(tf_mqtt_section), TF_CONFIG_BRIDGES_MAX, file);
        (void)fclose(file);
    }
    for (size_t i = 0; i < sections->count; i++) {
        sections->list[i].name[TF_PEER_NAME_MAX] = '\0';
    }
}

static tf_slice bytes_of(const tf_mqtt_sections *sections)
{
    return tf_slice_of(sections->list, sections->count * sizeof(tf_mqtt_section));
}

bool tf_mqtt_renames_run(tf_mqtt_renames *r, const tf_mqtt_bridge_context *context, const tf_mqtt_sections *wanted,
                         bool are_stopped, tf_time now)
{
    char path[TF_PATH_MAX + 64];
    char why[TF_WHY_MAX];
    (void)snprintf(path, sizeof(path), "%s/mqtt-bridges", context->host->data);
    if (!r->has_run) {
        load(&r->known, path);
    }
    if (r->waits_until == 0 && !tf_slice_eq(bytes_of(&r->known), bytes_of(wanted))) {
        r->last.channel.len = 0;
        for (const tf_mqtt_section *s = wanted->list; s < wanted->list + wanted->count; s++) {
            if (!is_renamed(r, wanted, s)) {
                continue;
            }
            if (!are_stopped) {
                return false;
            }
            carry(r, context, name_in(&r->known, s), s->name, may_advance(r, context->view.store, wanted, s->name));
        }
        r->known = *wanted;
        r->waits_until = now + COMMIT_LIMIT;
    }
    r->has_run = true;
    if (r->waits_until == 0) {
        return true;
    }
    if (r->last.channel.len > 0 && !tf_lazy_cursor_is_stored(context->view.hub, &r->last)) {
        if (now < r->waits_until) {
            return false;
        }
        TF_LOG(context->host->log, TF_LOG_WARN, "bridge_state_not_saved", NULL,
               tf_log_str("reason", "a renamed bridge's cursor was not stored, so it may skip or repeat messages"));
    }
    r->waits_until = 0;
    if (tf_secret_file_replace(path, bytes_of(&r->known), why) != TF_OK) {
        (void)unlink(path); /* or the next start would rename again */
    }
    return tf_slice_eq(bytes_of(&r->known), bytes_of(wanted));
}
