/* An even key names a word of `settled`, and an odd one a topic's mark. node/mqtt/FORMAT.md has the stored form. */
#include "node/mqtt/bridge/receipts.h"

#include "node/base/name.h"
#include "node/hub/readers.h"
#include "node/runtime/local_inbox.h"
#include "proto/amounts.h"

#define RECEIPT_META "{\"topic\":\"\"}"
#define WORD_BITS 64u
#define RETRY_AFTER TF_SECOND

static uint64_t key_of_word(uint64_t seq)
{
    return 2 * (seq / WORD_BITS + 1);
}

static bool is_word(uint64_t key)
{
    return key % 2 == 0;
}

/* Without memory the fact is forgotten, so a message may be sent twice. */
static void put(tf_map *map, uint64_t key, uint64_t value)
{
    tf_err err = tf_map_put(map, key, value);
    (void)err;
}

void tf_mqtt_receipts_init(tf_mqtt_receipts *r, const tf_mqtt_bridge_context *context, tf_mqtt_waiting *waiting)
{
    *r = (tf_mqtt_receipts){.context = context, .waiting = waiting};
    tf_map_init(&r->settled, context->view.mem, context->view.instance);
    tf_map_init(&r->unsaved, context->view.mem, context->view.instance);
    tf_map_init(&r->saving, context->view.mem, context->view.instance);
    tf_list_init(&r->ready);
}

static void close_channel(tf_mqtt_receipts *r)
{
    tf_local_free(r->local);
    tf_list_remove(&r->inbox.in_ready);
    tf_map_clear(&r->saving);
    r->local = NULL;
}

void tf_mqtt_receipts_clear(tf_mqtt_receipts *r)
{
    close_channel(r);
    tf_map_clear(&r->settled);
    tf_map_clear(&r->unsaved);
    r->first = 0;
}

/* -- settled messages ---------------------------------------------------------------------------------------------- */

static void settle_word(tf_mqtt_receipts *r, uint64_t key, uint64_t bits)
{
    if (key >= key_of_word(r->first)) {
        put(&r->settled, key, tf_map_value(&r->settled, key) | bits);
    }
}

void tf_mqtt_receipts_read(tf_mqtt_receipts *r, tf_slice body)
{
    uint64_t key = 0;
    uint64_t value = 0;
    if (!tf_client_id_split(body, &value, &key)) {
        return;
    }
    if (is_word(key)) {
        settle_word(r, key, value);
    } else {
        tf_mqtt_waiting_add_mark(r->waiting, key, value);
    }
}

void tf_mqtt_receipts_settle(tf_mqtt_receipts *r, uint64_t seq, bool needs_receipt)
{
    settle_word(r, key_of_word(seq), (uint64_t)1 << seq % WORD_BITS);
    tf_mqtt_receipts_advance(r, 0);
    if (needs_receipt && seq > r->first) {
        put(&r->unsaved, key_of_word(seq), 0);
    }
}

uint64_t tf_mqtt_receipts_count_open(const tf_mqtt_receipts *r, uint64_t first, uint64_t end)
{
    uint64_t count = 0;
    for (uint64_t seq = tf_max(first, r->first); seq < end; seq += WORD_BITS - seq % WORD_BITS) {
        const uint64_t open = ~tf_map_value(&r->settled, key_of_word(seq)) >> seq % WORD_BITS;
        const uint64_t before_end = end - seq < WORD_BITS ? ((uint64_t)1 << (end - seq)) - 1 : UINT64_MAX;
        count += (uint64_t)__builtin_popcountll(open & before_end);
    }
    return count;
}

void tf_mqtt_receipts_advance(tf_mqtt_receipts *r, uint64_t least)
{
    uint64_t first = tf_max(r->first, least);
    while (tf_mqtt_receipts_count_open(r, first, first + 1) == 0) {
        first++;
    }
    for (uint64_t key = key_of_word(r->first); key < key_of_word(first) && r->settled.count > 0; key += 2) {
        (void)tf_map_remove(&r->settled, key);
        (void)tf_map_remove(&r->unsaved, key);
    }
    r->first = first;
}

/* -- the channel --------------------------------------------------------------------------------------------------- */

/* TF_ERR_AGAIN: enough receipts are on their way. */
static tf_err send_receipt(tf_mqtt_receipts *r, uint64_t key, uint64_t value)
{
    if (r->local == NULL) {
        const tf_slice channel = tf_slice_str(r->context->settings->refused_channel);
        const tf_err err = tf_local_open_as(r->context->host->node, channel, &tf_broker_push_owner, true, &r->local);
        if (err != TF_OK) {
            return err;
        }
        tf_inbox_init(&r->inbox, &r->ready, r);
        r->inbox.outlasts_drain = true;
        tf_local_set_inbox(r->local, &r->inbox);
    }
    uint8_t body[TF_CLIENT_ID_MAX];
    const tf_remote_send_args send = {.body = tf_slice_of(body, tf_client_id_make(value, key, body)),
                                      .meta = tf_slice_str(RECEIPT_META)};
    const tf_err err = tf_map_reserve(&r->saving, 1);
    return err != TF_OK ? err : tf_local_send(r->local, &send);
}

/* Sends the receipts of words or of marks, except for one key. */
static void send_receipts(tf_mqtt_receipts *r, const tf_map *due, uint64_t except)
{
    size_t position = 0;
    for (uint64_t key, value; tf_map_next(due, &position, &key, &value);) {
        if (key == except) {
            continue;
        }
        value = is_word(key) ? tf_map_value(&r->settled, key) : value;
        if (send_receipt(r, key, value) != TF_OK) {
            return;
        }
        put(&r->saving, key, value);
    }
}

static tf_map *due_with(tf_mqtt_receipts *r, uint64_t key)
{
    return is_word(key) ? &r->unsaved : &r->waiting->marks;
}

static void begin_saving(tf_mqtt_receipts *r, uint64_t growing)
{
    send_receipts(r, &r->waiting->marks, 0);
    send_receipts(r, &r->unsaved, growing != 0 ? key_of_word(growing) : 0);
    size_t position = 0;
    for (uint64_t key, value; tf_map_next(&r->saving, &position, &key, &value);) {
        (void)tf_map_remove(due_with(r, key), key);
    }
}

static void save_again_later(tf_mqtt_receipts *r, tf_time now)
{
    size_t position = 0;
    for (uint64_t key, value; tf_map_next(&r->saving, &position, &key, &value);) {
        put(due_with(r, key), key, tf_max(value, tf_map_value(due_with(r, key), key)));
    }
    close_channel(r);
    r->retry_at = now + RETRY_AFTER;
}

bool tf_mqtt_receipts_save(tf_mqtt_receipts *r, uint64_t growing, tf_time now, tf_time *deadline)
{
    const tf_node_event *event = NULL;
    while (r->local != NULL && (event = tf_local_peek(r->local)) != NULL && event->type == TF_EVENT_ACK) {
        tf_local_pop(r->local);
    }
    uint64_t cookie = 0;
    if (r->local != NULL && event != NULL) {
        save_again_later(r, now);
    } else if (r->local != NULL && !tf_local_oldest(r->local, &cookie)) {
        close_channel(r);
    }
    if (now < r->retry_at) {
        *deadline = tf_time_min(*deadline, r->retry_at);
    }
    if (now < r->retry_at || r->local != NULL) {
        return false;
    }
    begin_saving(r, growing);
    return r->saving.count > 0;
}

bool tf_mqtt_receipts_are_saved(const tf_mqtt_receipts *r)
{
    return r->unsaved.count == 0 && r->waiting->marks.count == 0 && r->saving.count == 0;
}
