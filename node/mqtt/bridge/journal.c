#include "node/mqtt/bridge/journal.h"

#include <stdlib.h>

#include "node/fleet/table_node.h"
#include "node/hub/hub_table.h"
#include "node/hub/readers.h"
#include "node/runtime/local_hub.h"

#define ENTRY_LEN 13u

static_assert(TF_MQTT_EXCHANGES_SAVED <= TF_ROW_VALUE_MAX / ENTRY_LEN, "one row holds them");

typedef enum request_kind { READ, REPLACE } request_kind;

struct tf_mqtt_journal {
    const tf_mqtt_bridge_context *context;
    tf_mqtt_outflow *outflow;
    tf_table_node *table;
    bool is_loaded;
    bool is_busy;
    bool has_failed;
    uint64_t saved_steps;
    uint64_t saving_steps;
    char cursor_name[TF_CURSOR_NAME_MAX + 1];
    char table_name[sizeof(TF_EXCHANGES_TABLES) + TF_PEER_NAME_MAX];
};

static const uint8_t row_key[] = {0};

static uint32_t apply(tf_rows *rows, tf_slice request, int64_t time_ms)
{
    (void)time_ms;
    const tf_slice key = tf_slice_of(row_key, sizeof(row_key));
    tf_reader r;
    tf_rd_init(&r, request);
    const uint8_t kind = tf_rd_u8(&r);
    const tf_slice value = tf_rd_bytes(&r, tf_rd_left(&r));
    if (kind == REPLACE && tf_row_is_valid(key, value)) {
        tf_rows_put(rows, key, value);
    }
    return 0;
}

static uint64_t steps_of(const tf_mqtt_journal *journal)
{
    return tf_mqtt_outflow_get_counts(journal->outflow).qos2_steps;
}

/* The broker has the message, and no later process reads it again. */
static bool is_obsolete(const tf_mqtt_journal *journal, const tf_mqtt_exchange *exchange)
{
    const tf_store *store = journal->context->view.store;
    tf_store_cursor cursor;
    return exchange->id == 0 &&
           store->table->cursor_find(store->ctx, exchange->channel, &tf_broker_push_owner,
                                     tf_slice_str(journal->cursor_name), &cursor) == TF_OK &&
           tf_mqtt_exchange_is_before(exchange, cursor.next);
}

static void load(const tf_mqtt_journal *journal)
{
    const tf_row *row = tf_rows_find(tf_table_node_rows(journal->table), tf_slice_of(row_key, sizeof(row_key)));
    tf_reader r;
    tf_rd_init(&r, row != NULL ? tf_row_value(row) : tf_slice_of(NULL, 0));
    while (tf_rd_left(&r) >= ENTRY_LEN) {
        tf_mqtt_exchange exchange;
        exchange.channel = tf_rd_u32(&r);
        exchange.epoch = tf_rd_u32(&r);
        exchange.seq = tf_rd_u32(&r);
        exchange.id = tf_rd_u8(&r);
        if (!is_obsolete(journal, &exchange)) {
            tf_mqtt_outflow_inherit(journal->outflow, &exchange);
        }
    }
}

static void write_exchanges(const tf_mqtt_journal *journal, tf_writer *w)
{
    tf_mqtt_exchange all[TF_MQTT_EXCHANGES_LISTED];
    const size_t count = tf_mqtt_outflow_list_exchanges(journal->outflow, all);
    for (size_t i = 0; i < count && tf_wr_left(w) >= ENTRY_LEN; i++) {
        if (!is_obsolete(journal, &all[i])) {
            tf_wr_u32(w, all[i].channel);
            tf_wr_u32(w, all[i].epoch);
            tf_wr_u32(w, all[i].seq);
            tf_wr_u8(w, all[i].id);
        }
    }
}

/* The first request changes nothing. Its answer shows that the row includes all that another relay has written. */
static void ask(tf_mqtt_journal *journal)
{
    uint8_t request[1 + TF_MQTT_EXCHANGES_SAVED * ENTRY_LEN];
    tf_writer w;
    tf_wr_init(&w, request, sizeof(request));
    tf_wr_u8(&w, journal->is_loaded ? REPLACE : READ);
    if (journal->is_loaded) {
        write_exchanges(journal, &w);
    }
    journal->saving_steps = steps_of(journal);
    journal->is_busy =
        tf_table_node_request(journal->table, tf_slice_of(request, tf_wr_len(&w)), journal->is_loaded, NULL) == TF_OK;
    journal->has_failed = journal->has_failed || !journal->is_busy;
}

/* While a shared store fails, the bridge sends nothing anyway, and soon loses its lease. */
static void on_answered(void *ctx, void *cookie, tf_table_result result, uint32_t outcome)
{
    (void)cookie, (void)outcome;
    tf_mqtt_journal *journal = ctx;
    const bool has_failed = result != TF_TABLE_APPLIED && result != TF_TABLE_ABSENT;
    journal->is_busy = false;
    if (has_failed && tf_hub_is_shared(journal->context->view.hub)) {
        ask(journal);
    }
    if (journal->is_busy) {
        return;
    }
    if (!journal->is_loaded) {
        load(journal);
        journal->is_loaded = true;
    }
    journal->has_failed = has_failed;
    journal->saved_steps = journal->saving_steps;
    (void)tf_local_hub_enter(journal->context->host->node);
}

static void on_settled(void *ctx)
{
    (void)ctx;
}

tf_mqtt_journal *tf_mqtt_journal_new(const tf_mqtt_bridge_context *context, tf_mqtt_outflow *outflow)
{
    tf_mqtt_journal *journal = calloc(1, sizeof(*journal));
    if (journal == NULL) {
        return NULL;
    }
    const char *stored_name = context->settings->stored_name;
    const tf_table_node_config config = {.name = journal->table_name,
                                         .rules = {.apply = apply},
                                         .answered = on_answered,
                                         .settled = on_settled,
                                         .ctx = journal};
    journal->context = context;
    journal->outflow = outflow;
    tf_cursor_name_bridge(tf_slice_str(stored_name), tf_slice_str(""), journal->cursor_name);
    (void)snprintf(journal->table_name, sizeof(journal->table_name), TF_EXCHANGES_TABLES "%s", stored_name);
    if (tf_table_node_open(&journal->table, context->host->node, &config) == TF_OK) {
        ask(journal);
    }
    if (!journal->is_busy) {
        tf_mqtt_journal_free(journal);
        return NULL;
    }
    return journal;
}

void tf_mqtt_journal_free(tf_mqtt_journal *journal)
{
    if (journal != NULL) {
        tf_table_node_close(journal->table);
        free(journal);
    }
}

bool tf_mqtt_journal_is_loaded(const tf_mqtt_journal *journal)
{
    return journal->is_loaded;
}

bool tf_mqtt_journal_is_behind(const tf_mqtt_journal *journal)
{
    return !journal->has_failed && journal->saved_steps != steps_of(journal);
}

bool tf_mqtt_journal_is_busy(const tf_mqtt_journal *journal)
{
    return journal->is_busy;
}

void tf_mqtt_journal_save(tf_mqtt_journal *journal)
{
    if (journal->saved_steps != steps_of(journal)) {
        ask(journal);
    }
}
