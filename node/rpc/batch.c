#include "node/rpc/batch.h"

#include "node/base/name.h"
#include "proto/mp.h"

#define HEAD 3u /* an array with a 16-bit count, which grows in place */
#define DIGITS_MAX 20u
#define VALUE_MIN 4u /* a reference to a shorter value would save nothing */

/* The number of elements of a follower that ends with this one. */
enum { WITH_BODY = 3, WITH_META, WITH_EXPIRES, WITH_DELAY, WITH_SENDER };

/* An item after the first. */
typedef struct follower {
    tf_slice client_id;
    tf_slice body;
    tf_slice meta;
    uint64_t expires_ms;
    uint64_t delay_ms;
    tf_slice sender; /* empty: unchanged */
} follower;

void tf_batch_init(tf_batch *batch, size_t size)
{
    TF_ASSERT(size <= sizeof(batch->bytes));
    tf_wr_init(&batch->w, batch->bytes, size);
    tf_wr_u8(&batch->w, 0xdc);
    tf_wr_u16(&batch->w, 0);
    batch->count = 0;
}

static size_t elements_of(const follower *item)
{
    if (item->sender.len > 0) {
        return WITH_SENDER;
    }
    if (item->delay_ms != 0) {
        return WITH_DELAY;
    }
    if (item->expires_ms != 0) {
        return WITH_EXPIRES;
    }
    return item->meta.len > 0 ? WITH_META : WITH_BODY;
}

static size_t shared_prefix(const tf_batch *batch, tf_slice id)
{
    size_t most = id.len < batch->client_id_len ? id.len : batch->client_id_len;
    size_t len = 0;
    while (len + 8 <= most && memcmp(id.data + len, batch->client_id + len, 8) == 0) {
        len += 8;
    }
    while (len < most && id.data[len] == batch->client_id[len]) {
        len++;
    }
    return len;
}

static void write_follower(tf_writer *w, const tf_batch *batch, const follower *item)
{
    size_t elements = elements_of(item);
    size_t shared = shared_prefix(batch, item->client_id);
    tf_mp_wr_array(w, elements);
    tf_mp_wr_uint(w, shared);
    tf_mp_wr_str(w, tf_slice_of(item->client_id.data + shared, item->client_id.len - shared));
    tf_mp_wr_bin(w, item->body);
    if (elements >= WITH_META) {
        tf_mp_wr_bin(w, item->meta);
    }
    if (elements >= WITH_EXPIRES) {
        tf_mp_wr_uint(w, item->expires_ms);
    }
    if (elements >= WITH_DELAY) {
        tf_mp_wr_uint(w, item->delay_ms);
    }
    if (elements >= WITH_SENDER) {
        tf_mp_wr_bin(w, item->sender);
    }
}

static bool may_add(const tf_batch *batch, tf_slice client_id, size_t size, uint64_t expires_ms)
{
    size_t room = batch->count == 0 ? tf_wr_left(&batch->w) / 2 : tf_wr_left(&batch->w);
    return batch->count < TF_BATCH_ITEMS && size < room && client_id.len > 0 && client_id.len <= TF_CLIENT_ID_MAX &&
           expires_ms <= INT64_MAX;
}

/* Keeps the item that was written with a copy of the batch's writer, if it fitted. */
static bool keep(tf_batch *batch, const tf_writer *w, tf_slice client_id)
{
    if (!tf_wr_ok(w)) {
        return false;
    }
    batch->w.at = w->at;
    batch->bytes[HEAD - 1] = (uint8_t)++batch->count;
    batch->client_id_len = client_id.len;
    memcpy(batch->client_id, client_id.data, client_id.len);
    return true;
}

bool tf_batch_add_send(tf_batch *batch, const tf_args_send *send)
{
    tf_writer w = batch->w;
    if (!may_add(batch, send->client_id, send->body.len + send->meta.len, send->expires_ms)) {
        return false;
    }
    if (batch->count == 0) {
        tf_args_send_write(&w, send);
    } else {
        write_follower(&w, batch, &(follower){send->client_id, send->body, send->meta, send->expires_ms, 0, {NULL, 0}});
    }
    return keep(batch, &w, send->client_id);
}

bool tf_batch_add_activity(tf_batch *batch, const tf_activity *activity)
{
    tf_writer w = batch->w;
    if (!may_add(batch, activity->client_id, activity->body.len + activity->meta.len, activity->expires_ms) ||
        (batch->count > 0 && activity->timestamp_ms < batch->timestamp_ms)) {
        return false;
    }
    if (batch->count == 0) {
        tf_activity_write(&w, activity);
    } else {
        bool same_sender = tf_node_id_eq(&activity->sender, &batch->sender);
        follower item = {.client_id = activity->client_id,
                         .body = activity->body,
                         .meta = activity->meta,
                         .expires_ms = activity->expires_ms,
                         .delay_ms = activity->timestamp_ms - batch->timestamp_ms,
                         .sender = tf_slice_of(activity->sender.bytes, same_sender ? 0 : TF_NODE_ID_LEN)};
        write_follower(&w, batch, &item);
    }
    if (!keep(batch, &w, activity->client_id)) {
        return false;
    }
    batch->timestamp_ms = activity->timestamp_ms;
    batch->sender = activity->sender;
    return true;
}

tf_slice tf_batch_args(const tf_batch *batch)
{
    TF_ASSERT(batch->count > 0);
    size_t skipped = batch->count == 1 ? HEAD : 0;
    return tf_slice_of(batch->bytes + skipped, tf_wr_len(&batch->w) - skipped);
}

bool tf_batch_load(tf_batch *batch, tf_slice args)
{
    if (args.len < HEAD || args.data[0] != 0xdc || args.len > sizeof(batch->bytes)) {
        return false;
    }
    tf_wr_init(&batch->w, batch->bytes, args.len);
    tf_wr_bytes(&batch->w, args);
    batch->count = args.data[HEAD - 1];
    return true;
}

size_t tf_batch_cost(const tf_batch *batch)
{
    return tf_batch_args(batch).len + (batch->count - 1) * TF_BATCH_CREDIT;
}

static void note_value(tf_reader *r, tf_slice args, tf_batch_values *out)
{
    size_t at = args.len - tf_rd_left(r);
    if (tf_mp_rd_bin(r, args.len).len >= VALUE_MIN && out->count < TF_BATCH_VALUES) {
        out->items[out->count++] = (tf_batch_value){(uint16_t)at, (uint16_t)(args.len - tf_rd_left(r) - at)};
    }
}

static void find_in_follower(tf_reader *r, tf_slice args, tf_batch_values *out)
{
    size_t elements = tf_mp_rd_array(r, WITH_SENDER);
    (void)tf_mp_rd_uint(r);
    (void)tf_mp_rd_str(r, TF_CLIENT_ID_MAX);
    (void)tf_mp_rd_bin(r, args.len);
    for (size_t element = WITH_META; element <= elements; element++) {
        if (element == WITH_META || element == WITH_SENDER) {
            note_value(r, args, out);
        } else {
            (void)tf_mp_rd_uint(r);
        }
    }
}

void tf_batch_find_values(tf_slice args, tf_batch_values *out)
{
    tf_reader r;
    out->count = 0;
    if (args.len < HEAD || args.data[0] != 0xdc || args.len > TF_BATCH_LARGE) {
        return;
    }
    tf_rd_init(&r, args);
    size_t items = tf_mp_rd_array(&r, TF_BATCH_ITEMS);
    for (size_t pairs = tf_mp_rd_map(&r, args.len); pairs > 0 && tf_rd_ok(&r); pairs--) {
        tf_slice key = tf_mp_rd_str(&r, args.len);
        if (tf_slice_eq(key, tf_slice_str("meta")) || tf_slice_eq(key, tf_slice_str("sender"))) {
            note_value(&r, args, out);
        } else {
            tf_mp_skip(&r);
        }
    }
    for (size_t i = 1; i < items; i++) {
        find_in_follower(&r, args, out);
    }
}

/* `before` is the previous client id. The new one is assembled in `id`. */
static bool read_follower(tf_reader *r, size_t elements_max, tf_slice before, uint8_t *id, follower *out)
{
    const tf_slice none = {NULL, 0};
    size_t elements = tf_mp_rd_array(r, elements_max);
    uint64_t shared = tf_mp_rd_uint(r);
    tf_slice rest = tf_mp_rd_str(r, TF_CLIENT_ID_MAX);
    out->body = tf_mp_rd_bin(r, TF_MESSAGE_MAX);
    out->meta = elements >= WITH_META ? tf_mp_rd_bin(r, TF_MESSAGE_MAX) : none;
    out->expires_ms = elements >= WITH_EXPIRES ? tf_mp_rd_uint(r) : 0;
    out->delay_ms = elements >= WITH_DELAY ? tf_mp_rd_uint(r) : 0;
    out->sender = elements >= WITH_SENDER ? tf_mp_rd_bin(r, TF_NODE_ID_LEN) : none;
    if (!tf_rd_ok(r) || elements < WITH_BODY || shared > before.len || shared + rest.len > TF_CLIENT_ID_MAX ||
        out->expires_ms > INT64_MAX || (elements >= WITH_SENDER && out->sender.len != TF_NODE_ID_LEN)) {
        return false;
    }
    memcpy(id, before.data, (size_t)shared);
    memcpy(id + shared, rest.data, rest.len);
    out->client_id = tf_slice_of(id, (size_t)shared + rest.len);
    return true;
}

tf_err tf_sends_read(tf_slice in, tf_sends *out)
{
    tf_reader r;
    tf_rd_init(&r, in);
    out->count = tf_mp_rd_array(&r, TF_BATCH_ITEMS);
    if (out->count < 2 || tf_args_send_read(tf_mp_rd_raw(&r), &out->items[0]) != TF_OK) {
        return TF_ERR_PEER_SYNTAX;
    }
    for (size_t i = 1; i < out->count; i++) {
        tf_args_send *send = &out->items[i];
        follower item;
        if (!read_follower(&r, WITH_EXPIRES, send[-1].client_id, out->client_ids[i], &item)) {
            return TF_ERR_PEER_SYNTAX;
        }
        *send = out->items[0];
        send->client_id = item.client_id;
        send->body = item.body;
        send->meta = item.meta;
        send->expires_ms = item.expires_ms;
    }
    return tf_rd_end(&r);
}

/* Finds the length of the id without the seq at its end. False: a run cannot start with this id and seq. */
static bool find_stem(tf_slice id, uint64_t seq, size_t *stem)
{
    uint8_t digits[DIGITS_MAX];
    size_t len = tf_decimal(seq, digits);
    if (id.len < len || id.len - len > TF_ACTIVITY_ID_MAX - DIGITS_MAX || seq > INT64_MAX) {
        return false;
    }
    *stem = id.len - len;
    return memcmp(id.data + *stem, digits, len) == 0;
}

static tf_slice make_id(tf_slice first, size_t stem, uint64_t seq, uint8_t id[TF_ACTIVITY_ID_MAX])
{
    memcpy(id, first.data, stem);
    return tf_slice_of(id, stem + tf_decimal(seq, id + stem));
}

/* Mostly only the last digit differs from the previous id, which is in a buffer of the same size unless it is the first. */
static tf_slice next_id(size_t stem, size_t i, tf_activities *out)
{
    const tf_activity *before = &out->items[i - 1];
    if (i == 1 || before->seq % 10 == 9) {
        return make_id(out->items[0].id, stem, before->seq + 1, out->ids[i]);
    }
    memcpy(out->ids[i], out->ids[i - 1], TF_ACTIVITY_ID_MAX);
    out->ids[i][before->id.len - 1] = (uint8_t)('1' + before->seq % 10);
    return tf_slice_of(out->ids[i], before->id.len);
}

static bool read_next_activity(tf_reader *r, size_t stem, size_t i, tf_activities *out)
{
    const tf_activity *before = &out->items[i - 1];
    size_t left = tf_rd_left(r);
    follower item;
    if (!read_follower(r, WITH_SENDER, before->client_id, out->client_ids[i], &item) ||
        item.delay_ms > INT64_MAX - before->timestamp_ms) {
        return false;
    }
    out->items[i] = (tf_activity){.epoch = before->epoch,
                                  .seq = before->seq + 1,
                                  .id = next_id(stem, i, out),
                                  .sender = before->sender,
                                  .client_id = item.client_id,
                                  .timestamp_ms = before->timestamp_ms + item.delay_ms,
                                  .body = item.body,
                                  .meta = item.meta,
                                  .expires_ms = item.expires_ms};
    if (item.sender.len > 0) {
        memcpy(out->items[i].sender.bytes, item.sender.data, TF_NODE_ID_LEN);
    }
    size_t len = left - tf_rd_left(r);
    out->costs[0] -= len;
    out->costs[i] = len + TF_BATCH_CREDIT;
    out->cost += TF_BATCH_CREDIT;
    return true;
}

tf_err tf_activities_read(tf_slice method, tf_slice in, tf_activities *out)
{
    tf_activity *first = &out->items[0];
    tf_reader r;
    size_t stem = 0;
    out->cost = out->costs[0] = in.len;
    if (tf_slice_eq(method, tf_slice_str("activity"))) {
        out->count = 1;
        return tf_activity_read(in, first);
    }
    tf_rd_init(&r, in);
    out->count = tf_mp_rd_array(&r, TF_BATCH_ITEMS);
    bool valid = tf_slice_eq(method, tf_slice_str("activities")) && out->count >= 2 &&
                 tf_activity_read(tf_mp_rd_raw(&r), first) == TF_OK && find_stem(first->id, first->seq, &stem);
    for (size_t i = 1; valid && i < out->count; i++) {
        valid = read_next_activity(&r, stem, i, out);
    }
    return valid ? tf_rd_end(&r) : TF_ERR_PEER_SYNTAX;
}

void tf_outcome_write(tf_writer *w, const tf_outcome *outcome)
{
    tf_mp_wr_array(w, 3);
    tf_mp_wr_uint(w, outcome->index);
    tf_mp_wr_uint(w, outcome->is_refusal ? 0 : outcome->count);
    if (outcome->is_refusal) {
        tf_result_refusal_write(w, &outcome->refusal);
    } else {
        tf_result_ack_write(w, &outcome->ack);
    }
}

tf_err tf_outcome_read(tf_slice in, tf_outcome *out)
{
    tf_reader r;
    tf_rd_init(&r, in);
    size_t elements = tf_mp_rd_array(&r, 3);
    uint64_t index = tf_mp_rd_uint(&r);
    uint64_t acks = tf_mp_rd_uint(&r);
    tf_slice map = tf_rd_bytes(&r, tf_rd_left(&r));
    if (!tf_rd_ok(&r) || elements != 3 || index >= TF_BATCH_ITEMS || acks > TF_BATCH_ITEMS - index) {
        return TF_ERR_PEER_SYNTAX;
    }
    *out = (tf_outcome){.index = (size_t)index, .count = acks == 0 ? 1 : (size_t)acks, .is_refusal = acks == 0};
    tf_err err = out->is_refusal ? tf_result_refusal_read(map, &out->refusal) : tf_result_ack_read(map, &out->ack);
    return err == TF_OK && acks > 1 && !find_stem(out->ack.id, out->ack.seq, &out->id_stem) ? TF_ERR_PEER_SYNTAX : err;
}

tf_result_ack tf_outcome_ack(const tf_outcome *outcome, size_t offset, uint8_t id[TF_ACTIVITY_ID_MAX])
{
    tf_result_ack ack = outcome->ack;
    if (offset > 0) {
        ack.seq += offset;
        ack.id = make_id(ack.id, outcome->id_stem, ack.seq, id);
    }
    return ack;
}
