#include "node/mqtt/bridge/names.h"

#include <dirent.h>
#include <stdlib.h>

#include "node/fleet/table_node.h"
#include "node/hub/readers.h"
#include "node/mqtt/bridge/ledger.h"
#include "node/runtime/local_hub.h"
#include "node/sys/data_dir.h"

#define ROWS_MAX (2 * (size_t)TF_CONFIG_BRIDGES_MAX) /* of each kind */
#define LOADED_MAX (3 * ROWS_MAX)
#define REQUEST_MAX (2 + 2 * sizeof(uint64_t) + 2 * (size_t)TF_PEER_NAME_MAX)
#define SAVE_AGAIN_AFTER (10 * TF_SECOND)

/* Whether the last configuration had the section. */
typedef enum row_kind { PRESENT, REMOVED } row_kind;

typedef struct record {
    char stored_name[TF_PEER_NAME_MAX + 1];
    char name[TF_PEER_NAME_MAX + 1];
    row_kind kind;
    uint64_t address;
    uint64_t rules_hash;
    uint64_t session; /* instead of those two, if only a ledger is known, as after an upgrade from 0.8 */
    bool is_taken;
} record;

struct tf_mqtt_names {
    const tf_mqtt_bridge_context *context;
    tf_table_node *table;
    bool is_loaded;
    bool is_asking;
    tf_time ask_at;
    size_t saved; /* the records before this index */
    size_t count;
    record records[LOADED_MAX + TF_CONFIG_BRIDGES_MAX]; /* those of a kind oldest first */
};

/* -- the table ----------------------------------------------------------------------------------------------------- */

static uint32_t apply(tf_rows *rows, tf_slice request, int64_t time_ms)
{
    (void)time_ms;
    uint8_t other[1 + TF_PEER_NAME_MAX];
    tf_reader r;
    tf_rd_init(&r, request);
    const tf_slice key = tf_rd_bytes(&r, tf_rd_u8(&r));
    const tf_slice value = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || !tf_row_is_valid(key, value) || key.len > sizeof(other) || key.data[0] > REMOVED) {
        return 0;
    }
    const unsigned kind = key.data[0];
    memcpy(other, key.data, key.len);
    other[0] = kind == PRESENT ? REMOVED : PRESENT;
    tf_rows_remove(rows, tf_slice_of(other, key.len));
    tf_rows_put(rows, key, value);
    if (tf_rows_count(rows, kind) > ROWS_MAX) {
        tf_rows_remove(rows, tf_row_key(tf_rows_next(rows, kind, NULL)));
    }
    return 0;
}

static void on_answered(void *ctx, void *cookie, tf_table_result result, uint32_t outcome)
{
    (void)cookie, (void)outcome;
    tf_mqtt_names *names = ctx;
    names->is_asking = false;
    names->ask_at = result == TF_TABLE_APPLIED ? 0 : names->ask_at;
    (void)tf_local_hub_enter(names->context->host->node);
}

static void on_settled(void *ctx)
{
    tf_mqtt_names *names = ctx;
    if (!names->is_loaded) {
        names->is_loaded = true;
        (void)tf_local_hub_enter(names->context->host->node);
    }
}

tf_mqtt_names *tf_mqtt_names_new(const tf_mqtt_bridge_context *context)
{
    tf_mqtt_names *names = calloc(1, sizeof(*names));
    const tf_table_node_config config = {.name = TF_BROKERS_TABLE,
                                         .rules = {.apply = apply},
                                         .answered = on_answered,
                                         .settled = on_settled,
                                         .ctx = names};
    if (names == NULL || tf_table_node_open(&names->table, context->host->node, &config) != TF_OK) {
        free(names);
        return NULL;
    }
    names->context = context;
    return names;
}

void tf_mqtt_names_free(tf_mqtt_names *names)
{
    if (names != NULL) {
        tf_table_node_close(names->table);
        free(names);
    }
}

/* Empty: the table needs no change. */
static tf_slice request_for(const tf_mqtt_names *names, const record *r, uint8_t room[REQUEST_MAX])
{
    const size_t key_len = 1 + strlen(r->stored_name);
    tf_writer w;
    tf_wr_init(&w, room, REQUEST_MAX);
    tf_wr_u8(&w, (uint8_t)key_len);
    tf_wr_u8(&w, (uint8_t)r->kind);
    tf_wr_bytes(&w, tf_slice_str(r->stored_name));
    tf_wr_u64(&w, r->address);
    tf_wr_u64(&w, r->rules_hash);
    tf_wr_bytes(&w, tf_slice_str(r->name));
    const tf_slice value = tf_slice_of(room + 1 + key_len, tf_wr_len(&w) - 1 - key_len);
    const tf_row *row = tf_rows_find(tf_table_node_rows(names->table), tf_slice_of(room + 1, key_len));
    const bool is_saved = r->session != 0 || (row != NULL && tf_slice_eq(tf_row_value(row), value));
    return tf_slice_of(room, is_saved ? 0 : tf_wr_len(&w));
}

/* Each record is saved once, so relays whose files differ during a rolling change do not compete for its row. */
void tf_mqtt_names_save(tf_mqtt_names *names, tf_time now, tf_time *deadline)
{
    while (!names->is_asking && names->saved < names->count) {
        uint8_t room[REQUEST_MAX];
        const tf_slice request = request_for(names, &names->records[names->saved], room);
        if (request.len == 0) {
            names->saved++;
        } else if (now >= names->ask_at) {
            names->ask_at = now + SAVE_AGAIN_AFTER;
            names->is_asking = tf_table_node_request(names->table, request, true, NULL) == TF_OK;
        } else {
            *deadline = tf_time_min(*deadline, names->ask_at);
            return;
        }
    }
}

/* -- the records --------------------------------------------------------------------------------------------------- */

static bool is_in_use(const tf_mqtt_names *names, tf_slice stored_name)
{
    bool found = false;
    for (size_t i = 0; !found && i < names->count; i++) {
        found = tf_slice_eq(tf_slice_str(names->records[i].stored_name), stored_name);
    }
    return found;
}

static void load_record(tf_mqtt_names *names, tf_slice stored_name, tf_slice name, record r)
{
    if (names->count < LOADED_MAX && tf_peer_name_is_valid(stored_name) && tf_peer_name_is_valid(name) &&
        !is_in_use(names, stored_name)) {
        memcpy(r.stored_name, stored_name.data, stored_name.len);
        memcpy(r.name, name.data, name.len);
        names->records[names->count++] = r;
    }
}

static void load_rows(tf_mqtt_names *names, row_kind kind)
{
    const tf_rows *rows = tf_table_node_rows(names->table);
    for (const tf_row *row = NULL; (row = tf_rows_next(rows, kind, row)) != NULL;) {
        const tf_slice key = tf_row_key(row);
        tf_reader r;
        tf_rd_init(&r, tf_row_value(row));
        const uint64_t address = tf_rd_u64(&r);
        const uint64_t rules_hash = tf_rd_u64(&r);
        load_record(names, tf_slice_of(key.data + 1, key.len - 1), tf_rd_bytes(&r, tf_rd_left(&r)),
                    (record){.kind = kind, .address = address, .rules_hash = rules_hash});
    }
}

static void load_ledgers(tf_mqtt_names *names)
{
    const char *data = names->context->host->data;
    DIR *entries = opendir(data);
    if (entries == NULL) {
        return;
    }
    for (const struct dirent *entry; (entry = readdir(entries)) != NULL;) {
        if (strncmp(entry->d_name, TF_MQTT_BRIDGE_FILES, strlen(TF_MQTT_BRIDGE_FILES)) != 0) {
            continue;
        }
        const char *name = entry->d_name + strlen(TF_MQTT_BRIDGE_FILES);
        const uint64_t session = tf_mqtt_ledger_read_session(data, name);
        if (session != 0) {
            load_record(names, tf_slice_str(name), tf_slice_str(name), (record){.kind = REMOVED, .session = session});
        }
    }
    (void)closedir(entries);
}

/* On a shared store, the ledger of a bridge of 0.8 may be at another relay. Its cursor shows that it has kept its name. */
static void load_cursor(tf_mqtt_names *names, tf_slice name)
{
    const tf_store *store = names->context->view.store;
    char wanted[TF_CURSOR_NAME_MAX + 1];
    tf_store_channel channel;
    tf_store_cursor cursor;
    tf_cursor_name_bridge(name, tf_slice_str(""), wanted);
    for (uint64_t at = 0; !is_in_use(names, name) && store->table->channel_next(store->ctx, &at, &channel);) {
        if (store->table->cursor_find(store->ctx, channel.number, &tf_broker_push_owner, tf_slice_str(wanted),
                                      &cursor) == TF_OK) {
            load_record(names, name, name, (record){.kind = REMOVED});
        }
    }
}

/* -- binding ------------------------------------------------------------------------------------------------------- */

typedef enum likeness { SAME_NAME, SAME_ADDRESS_AND_RULES, SAME_ADDRESS } likeness;

typedef struct pass {
    row_kind kind;
    likeness likeness;
} pass;

/* The second comes before the third so that a section can take over the name of one that was removed earlier. */
static const pass passes[] = {{PRESENT, SAME_NAME},    {PRESENT, SAME_ADDRESS_AND_RULES},
                              {REMOVED, SAME_NAME},    {REMOVED, SAME_ADDRESS_AND_RULES},
                              {PRESENT, SAME_ADDRESS}, {REMOVED, SAME_ADDRESS}};

static uint64_t address_of(const tf_mqtt_bridge_settings *section)
{
    return XXH3_64bits(section->uri, strlen(section->uri));
}

static bool matches(const tf_mqtt_names *names, const pass *p, const record *r, const tf_mqtt_bridge_settings *section)
{
    if (r->is_taken || r->kind != p->kind || section->stored_name[0] != '\0') {
        return false;
    }
    if (p->likeness == SAME_NAME) {
        return strcmp(r->name, section->name) == 0;
    }
    if (r->session != 0) {
        return p->likeness == SAME_ADDRESS &&
               r->session == tf_mqtt_bridge_session_as(section, r->stored_name, &names->context->owner);
    }
    return r->address == address_of(section) && (p->likeness == SAME_ADDRESS || r->rules_hash == section->rules_hash);
}

/* The newest record that matches, or NULL. An address alone counts only if it leaves no choice on either side. */
static record *find_record(tf_mqtt_names *names, const pass *p, tf_mqtt_bridge_settings *const *sections, size_t count,
                           size_t at)
{
    record *found = NULL;
    size_t rivals = 0;
    for (record *r = names->records; r < names->records + names->count; r++) {
        if (matches(names, p, r, sections[at])) {
            rivals += found != NULL;
            found = r;
        }
    }
    for (size_t i = 0; found != NULL && i < count; i++) {
        rivals += i != at && matches(names, p, found, sections[i]);
    }
    return p->likeness == SAME_ADDRESS && rivals > 0 ? NULL : found;
}

/* For a new bridge. Its stored name gets a number if a renamed bridge has the section's name. */
static record *add_record(tf_mqtt_names *names, const tf_mqtt_bridge_settings *section)
{
    record r = {.kind = PRESENT};
    memcpy(r.stored_name, section->name, sizeof(r.stored_name));
    for (uint16_t number = 2; is_in_use(names, tf_slice_str(r.stored_name)); number++) {
        (void)snprintf(r.stored_name, sizeof(r.stored_name), "%.34s-%u", section->name, (unsigned)number);
    }
    names->records[names->count] = r;
    return &names->records[names->count++];
}

static void take_record(const tf_mqtt_names *names, record *r, tf_mqtt_bridge_settings *section)
{
    memcpy(r->name, section->name, sizeof(r->name));
    r->address = address_of(section);
    r->rules_hash = section->rules_hash;
    r->session = 0;
    r->is_taken = true;
    tf_mqtt_bridge_settings_bind(section, r->stored_name, &names->context->owner);
}

void tf_mqtt_names_bind(tf_mqtt_names *names, tf_mqtt_bridge_settings *const *sections, size_t count)
{
    if (!names->is_loaded) {
        return;
    }
    if (names->saved == names->count || names->count > LOADED_MAX) { /* otherwise the records are ahead of the table */
        names->count = 0;
        load_rows(names, REMOVED);
        load_rows(names, PRESENT);
        load_ledgers(names);
        for (size_t i = 0; i < count; i++) {
            load_cursor(names, tf_slice_str(sections[i]->name));
        }
    }
    for (const pass *p = passes; p < passes + sizeof(passes) / sizeof(passes[0]); p++) {
        for (size_t i = 0; i < count; i++) {
            record *r = find_record(names, p, sections, count, i);
            if (r != NULL) {
                take_record(names, r, sections[i]);
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (sections[i]->stored_name[0] == '\0') {
            take_record(names, add_record(names, sections[i]), sections[i]);
        }
    }
    for (record *r = names->records; r < names->records + names->count; r++) {
        r->kind = r->is_taken ? PRESENT : REMOVED;
        r->is_taken = false;
    }
    names->saved = 0;
}
