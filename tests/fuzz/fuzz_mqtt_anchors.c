/* node/mqtt/bridge/anchors: any input is read within bounds and written back unchanged. A slow store is polled less and
 * less often, and only anchors that match it remain. Input: the end of a ledger's file. */
#include <stdlib.h>

#include "node/mqtt/bridge/anchors.h"
#include "node/mqtt/codec/packet.h"
#include "node/sys/edge_mem.h"
#include "tests/fuzz/fuzz.h"

#define EPOCH 1u
#define HEAD 9 /* of every channel; a message's timestamp is its seq */

static tf_err channel_find(void *ctx, tf_slice name, tf_store_channel *out)
{
    (void)ctx;
    *out = (tf_store_channel){.name = name, .epoch = EPOCH, .first = 1, .head = HEAD, .timestamp_ms = HEAD};
    return TF_OK;
}

static tf_store_presence read_message(void *is_stalled, uint64_t channel, uint64_t seq, tf_stored *out)
{
    (void)channel;
    TF_ASSERT(seq >= 1 && seq <= HEAD);
    *out = (tf_stored){.epoch = EPOCH, .seq = seq, .timestamp_ms = (int64_t)seq};
    return *(const bool *)is_stalled ? TF_STORE_LATER : TF_STORE_HERE;
}

static tf_slice written(const tf_mqtt_anchors *anchors, uint8_t *room, size_t size)
{
    tf_writer w;
    tf_wr_init(&w, room, size);
    tf_mqtt_anchors_write(anchors, &w);
    TF_ASSERT(tf_wr_ok(&w) && tf_wr_len(&w) <= TF_MQTT_ANCHORS_SIZE(anchors->by_name.count));
    return tf_slice_of(room, tf_wr_len(&w));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const tf_store_table table = {.channel_find = channel_find, .read = read_message};
    bool is_stalled = true;
    bool has_broken = false;
    tf_store store = {.table = &table, .ctx = &is_stalled};
    uint8_t *room = malloc(size + 1);
    tf_mqtt_anchors anchors;
    tf_reader r;
    TF_ASSERT(room != NULL);
    tf_mqtt_anchors_init(&anchors, tf_edge_mem(), tf_edge_rand(), &store);
    tf_rd_init(&r, tf_slice_of(data, size));
    bool is_whole = tf_mqtt_anchors_read(&anchors, &r);
    tf_slice before = written(&anchors, room, size);
    TF_ASSERT(is_whole == tf_slice_eq(before, tf_slice_of(data, size)));

    tf_time wait = 0;
    for (int i = 0; i < 12; i++) {
        wait = tf_mqtt_anchors_verify(&anchors, &has_broken);
    }
    TF_ASSERT(wait == 0 || wait == TF_SECOND);
    is_stalled = false;
    TF_ASSERT(tf_mqtt_anchors_verify(&anchors, &has_broken) == 0);

    tf_rd_init(&r, written(&anchors, room, size));
    TF_ASSERT(has_broken == (tf_rd_left(&r) < before.len));
    while (tf_rd_left(&r) > 0) {
        uint64_t tag = 0;
        TF_ASSERT(tf_mqtt_anchors_find(&anchors, tf_mqtt_rd_binary(&r), &tag) && tf_rd_u64(&r) == tag);
        TF_ASSERT(tf_rd_u64(&r) == EPOCH);
        uint64_t seq = tf_rd_u64(&r);
        TF_ASSERT(seq <= HEAD && tf_rd_u64(&r) == seq);
    }
    tf_mqtt_anchors_clear(&anchors);
    free(room);
    return 0;
}
