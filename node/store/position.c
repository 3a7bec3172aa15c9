#include "node/store/position.h"

#include <xxhash.h>

#include "node/base/text_in.h"

#define NUMBERS_AT offsetof(tf_position, generation)
#define NUMBERS_SIZE (TF_POSITION_NUMBERS * sizeof(uint64_t))

static_assert(TF_PEER_NAME_MAX > TF_NODE_ID_LEN, "a sender holds a node id and its prefix");
static_assert(sizeof(tf_position) == NUMBERS_AT + NUMBERS_SIZE, "only numbers follow the key");

tf_sender tf_sender_of(const char *name, const tf_node_id *key)
{
    tf_sender sender = {{'='}};
    if (name == NULL || !tf_sender_set(&sender, tf_text_in(name, TF_PEER_NAME_MAX + 1))) {
        memcpy(sender.bytes + 1, key->bytes, TF_NODE_ID_LEN);
    }
    return sender;
}

tf_slice tf_sender_bytes(const tf_sender *sender)
{
    size_t len = sizeof(sender->bytes);
    while (len > 0 && sender->bytes[len - 1] == 0) {
        len--;
    }
    return tf_slice_of(sender->bytes, len);
}

bool tf_sender_set(tf_sender *sender, tf_slice bytes)
{
    if (bytes.len == 0 || bytes.len > sizeof(sender->bytes) || bytes.data[bytes.len - 1] == 0) {
        return false;
    }
    *sender = (tf_sender){{0}};
    memcpy(sender->bytes, bytes.data, bytes.len);
    return true;
}

tf_position_key tf_position_key_of(const tf_sender *sender, tf_slice target, uint64_t source)
{
    return (tf_position_key){*sender, XXH3_64bits_withSeed(target.data, target.len, source) | 1u};
}

bool tf_position_key_eq(const tf_position_key *a, const tf_position_key *b)
{
    return a->lane == b->lane && memcmp(&a->sender, &b->sender, sizeof(a->sender)) == 0;
}

void tf_position_advance(tf_position *position, tf_bridge_mark message, int64_t now_ms)
{
    if (message.seq > position->next) {
        position->expired = tf_bridge_count_add(position->expired, message.seq - position->next);
    }
    position->last = message;
    position->next = message.seq + 1;
    position->moved_ms = (uint64_t)now_ms;
}

uint64_t tf_position_stamp(const tf_position *position)
{
    return position->generation == 0 ? 0 : position->last.hash ^ position->next ^ position->generation << 48;
}

void tf_position_get_numbers(const tf_position *position, uint64_t out[TF_POSITION_NUMBERS])
{
    memcpy(out, (const uint8_t *)position + NUMBERS_AT, NUMBERS_SIZE);
}

void tf_position_set_numbers(tf_position *position, const uint64_t numbers[TF_POSITION_NUMBERS])
{
    memcpy((uint8_t *)position + NUMBERS_AT, numbers, NUMBERS_SIZE);
}

void tf_position_key_write(tf_writer *w, const tf_position_key *key)
{
    tf_slice sender = tf_sender_bytes(&key->sender);
    tf_wr_u8(w, (uint8_t)sender.len);
    tf_wr_bytes(w, sender);
    tf_wr_u64(w, key->lane);
}

void tf_position_key_read(tf_reader *r, tf_position_key *out)
{
    bool has_sender = tf_sender_set(&out->sender, tf_rd_bytes(r, tf_rd_u8(r)));
    out->lane = tf_rd_u64(r);
    if (!has_sender || out->lane == 0) {
        tf_rd_fail(r);
    }
}

void tf_position_write(tf_writer *w, const tf_position *position)
{
    uint64_t numbers[TF_POSITION_NUMBERS];
    tf_position_get_numbers(position, numbers);
    tf_position_key_write(w, &position->key);
    for (size_t i = 0; i < TF_POSITION_NUMBERS; i++) {
        tf_wr_u64(w, numbers[i]);
    }
}

void tf_position_read(tf_reader *r, tf_position *out)
{
    uint64_t numbers[TF_POSITION_NUMBERS];
    tf_position_key_read(r, &out->key);
    for (size_t i = 0; i < TF_POSITION_NUMBERS; i++) {
        numbers[i] = tf_rd_u64(r);
    }
    tf_position_set_numbers(out, numbers);
}
